//! From a file to a server, key by key: any node of a deployment will do, and clients see it grow.

use super::plan::{BackupReader, CheckedRestore};
use super::sender::{ExistingKeyPolicy, KeySender, RestoreOutcome, TargetFormat};
use super::shard_files::FileOrigin;
use super::{ProgressLine, RestoreOptions, connect};
use crate::connection::RemoteServer;
use crate::holdings::{HoldingKind, ServerHoldings, indexes};
use crate::migrate::nodes::{primaries, shards};
use crate::migrate::requirements::without_evictions;
use redoubt_client::remote::slot_of;
use redoubt_config::Source;
use redoubt_persistence::rdb::Record;
use redoubt_store::search::codec::UNREADABLE_FIELD;

/// Keys that are named of those left out.
const UNKNOWN_NAMED: u64 = 100;

pub(super) fn run(server: &Source, options: &RestoreOptions) -> Result<(), String> {
    let mut plan =
        CheckedRestore::check(server, options).map_err(|why| format!("{why}. Nothing was changed"))?;
    let existing = options.existing();
    let mut target = RestoreTarget::open(server, existing)?;
    let (rules, mut refused) = (plan.holdings.take(HoldingKind::Rules), 0);
    without_evictions(&RemoteServer::new(server), || {
        refused = give_holdings(&plan.holdings, server, existing)?;
        plan.read(|name, reader| {
            if options.common.file().is_some_and(|given| given != name) || !options.more.is_empty() {
                eprintln!("{name}:");
            }
            restore(&mut target, reader)
        })
    })?;
    rules.calls().try_for_each(|call| target.shard_of(&call[1]).create_rule(call))?;
    // After the keys, since the settings or the users may forbid this program to write.
    plan.setup
        .apply(&RemoteServer::new(server))
        .map_err(|why| format!("all keys have arrived, but not all users and settings: {why}"))?;
    indexes::require_all(refused, options.skip_unknown)?;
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

/// Gives each primary the libraries and the definitions of search. Returns the number of definitions that were refused.
fn give_holdings(
    holdings: &ServerHoldings,
    server: &Source,
    existing: ExistingKeyPolicy,
) -> Result<usize, String> {
    let (mut server, mut refused) = (RemoteServer::new(server), 0);
    holdings.name_existing(&mut server)?;
    for mut shard in primaries(&mut server)? {
        let mut wanted = holdings.clone();
        if existing == ExistingKeyPolicy::Kept {
            wanted.spare_libraries(&mut shard)?;
        }
        refused += wanted.give_to(&mut shard)?;
    }
    Ok(refused)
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
}

impl RestoreTarget {
    /// Connects to every shard of the target.
    fn open(server: &Source, existing: ExistingKeyPolicy) -> Result<RestoreTarget, String> {
        let mut target = RestoreTarget { shards: Vec::new(), slots: Vec::new() };
        for (number, (mut shard, slots)) in shards(&mut RemoteServer::new(server))?.into_iter().enumerate() {
            target.shards.push(KeySender::new(
                connect(&shard.address)?,
                existing,
                TargetFormat::of(&mut shard)?,
            ));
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
