//! From a file to a server, key by key: any node of a deployment will do, and clients see it grow.

use super::plan::{BackupReader, CheckedRestore};
use super::sender::{ExistingKeyPolicy, KeySender, RestoreOutcome};
use super::shard_files::FileOrigin;
use super::{ProgressLine, RestoreOptions, connect};
use crate::connection::RemoteServer;
use crate::migrate::nodes::{primaries, shards};
use crate::migrate::requirements::without_evictions;
use crate::migrate::{indexes, libraries};
use redoubt_server::config::Source;
use redoubt_server::persistence::rdb::Record;
use redoubt_server::remote::slot_of;
use redoubt_server::store::search::OwnedCall;
use redoubt_server::store::search::codec::{DEFINITIONS_FIELD, UNREADABLE_FIELD, decode};

/// Keys that are named of those left out.
const UNKNOWN_NAMED: u64 = 100;

pub(super) fn run(server: &Source, options: &RestoreOptions) -> Result<(), String> {
    let plan = CheckedRestore::check(server, options).map_err(|why| format!("{why}. Nothing was changed"))?;
    let existing = options.existing();
    let mut target = RestoreTarget::open(server, existing)?;
    without_evictions(&RemoteServer::new(server), || {
        load_libraries(&plan, server, existing)?;
        plan.read(|name, reader| {
            if options.common.file().is_some_and(|given| given != name) || !options.more.is_empty() {
                eprintln!("{name}:");
            }
            restore(&mut target, reader)
        })
    })?;
    // After the keys, since the settings or the users may forbid this program to write.
    plan.setup
        .apply(&RemoteServer::new(server))
        .map_err(|why| format!("all keys have arrived, but not all users and settings: {why}"))?;
    indexes::require_all(target.refused_indexes, options.skip_unknown)?;
    match plan.lacking {
        Some(lacking) if !options.partial => Err(format!(
            "only the keys of these files were restored: {lacking}. Repeat the command with a snapshot of each shard, or add --partial"
        )),
        lacking => {
            lacking
                .iter()
                .for_each(|lacking| eprintln!("Only the keys of these files were restored: {lacking}."));
            Ok(())
        }
    }
}

fn load_libraries(plan: &CheckedRestore, server: &Source, existing: ExistingKeyPolicy) -> Result<(), String> {
    for mut shard in primaries(&mut RemoteServer::new(server))? {
        let mut wanted = plan.libraries().clone();
        if existing == ExistingKeyPolicy::Kept && !wanted.is_empty() {
            for (name, code) in libraries::read(&mut shard)? {
                if wanted.remove(&name).is_some_and(|saved| saved != code) {
                    eprintln!("The function library '{name}' is there already and stays as it is.");
                }
            }
        }
        libraries::load(&mut shard, &wanted)?;
    }
    Ok(())
}

fn restore(target: &mut RestoreTarget, reader: BackupReader<'_>) -> Result<(), String> {
    let (mut count, mut expired, mut unknown, mut progress) = (0u64, 0u64, 0u64, ProgressLine::new());
    let (mut origin, mut stray) = (FileOrigin::default(), 0u64);
    let so_far = |count: u64| format!("{count} keys restored");
    for record in reader {
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                // What was sent is done before anybody reads that it went wrong.
                target.settle()?;
                return Err(format!("{error}. {} before that", so_far(count)));
            }
        };
        match record {
            Record::Key(record) if origin.is_stray(&record.key) => stray += 1,
            Record::Key(record) => match target.shard_of(&record.key).restore(&record)? {
                RestoreOutcome::Restored => count += 1,
                RestoreOutcome::Expired => expired += 1,
            },
            Record::Unknown { db, key, what } => {
                unknown += 1;
                if unknown <= UNKNOWN_NAMED {
                    eprintln!("'{}' of database {db} is left out: {what}", key.escape_ascii());
                }
            }
            Record::Aux(name, value) if name == DEFINITIONS_FIELD => {
                let calls: Vec<OwnedCall> = decode(&value).map_err(|error| error.to_string())?;
                for (at, shard) in target.shards.iter_mut().enumerate() {
                    target.refused_indexes += shard.define_indexes(&calls, at == 0)?;
                }
            }
            Record::Aux(name, why) if name == UNREADABLE_FIELD => {
                eprintln!("Search indexes are left out: {}", why.escape_ascii())
            }
            Record::Aux(name, value) => origin.note(&name, &value),
            Record::Function(_) | Record::Select(_) | Record::Resize { .. } | Record::End => {}
        }
        progress.tell(|| so_far(count));
    }
    target.settle()?;
    let kept: u64 = target.shards.iter_mut().map(|shard| std::mem::take(&mut shard.kept)).sum();
    let stayed = if kept > 0 { format!(", {kept} were there already") } else { String::new() };
    count -= kept;
    let gone = if expired > 0 { format!(", {expired} had expired") } else { String::new() };
    let left = if unknown > 0 { format!(", {unknown} of unknown types left out") } else { String::new() };
    let moved =
        if stray > 0 { format!(", {stray} in slots of other shards left out") } else { String::new() };
    progress.end(&format!("{}{stayed}{gone}{left}{moved}", so_far(count)));
    Ok(())
}

/// Connections to the server being restored, or to the primaries of a cluster.
struct RestoreTarget {
    shards: Vec<KeySender>,
    /// Ranges of slots, and which shard has them.
    slots: Vec<((u16, u16), usize)>,
    refused_indexes: usize,
}

impl RestoreTarget {
    /// Connects to every shard of the target.
    fn open(server: &Source, existing: ExistingKeyPolicy) -> Result<RestoreTarget, String> {
        let mut target = RestoreTarget { shards: Vec::new(), slots: Vec::new(), refused_indexes: 0 };
        for (number, (mut shard, slots)) in shards(&mut RemoteServer::new(server))?.into_iter().enumerate() {
            target.shards.push(KeySender::new(connect(&shard.address)?, existing, shard.is_redoubt()?));
            target.slots.extend(slots.into_iter().map(|slots| (slots, number)));
        }
        Ok(target)
    }

    fn shard_of(&mut self, key: &[u8]) -> &mut KeySender {
        let slot = slot_of(key);
        let has = |((first, last), _): &&((u16, u16), usize)| (*first..=*last).contains(&slot);
        let number = self.slots.iter().find(has).map_or(0, |(_, number)| *number);
        &mut self.shards[number]
    }

    fn settle(&mut self) -> Result<(), String> {
        self.shards.iter_mut().try_for_each(|shard| shard.settle(0))
    }
}
