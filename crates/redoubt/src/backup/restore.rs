//! From a file to a server, key by key: any node of a deployment will do, and clients see it grow.

use super::sender::{ExistingKeyPolicy, KeySender, RestoreOutcome};
use super::series::{StoredBackup, is_series};
use super::{ProgressLine, connect, info, of_shard};
use crate::migrate::nodes::shards;
use crate::migrate::server::RemoteServer;
use redoubt_server::config::Source;
use redoubt_server::persistence::rdb::{Reader, Record};
use redoubt_server::remote::slot_of;
use redoubt_server::store::EncodingLimits;
use redoubt_server::store::search::OwnedCall;
use redoubt_server::store::search::codec::{DEFINITIONS_FIELD, UNREADABLE_FIELD, decode};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

/// Keys that are named of those left out.
const UNKNOWN_NAMED: u64 = 100;

pub(super) fn run(
    server: &Source,
    file: Option<&str>,
    skips_unknown: bool,
    existing: ExistingKeyPolicy,
) -> Result<(), String> {
    let mut target = RestoreTarget::open(server, existing)?;
    let Some(path) = file else { return restore(&mut target, Box::new(io::stdin().lock()), skips_unknown) };
    if is_series(path) {
        let backup = StoredBackup::find(path)?;
        // The connections may have timed out while the files were checked.
        target = RestoreTarget::open(server, existing)?;
        return backup.files.iter().try_for_each(|file| {
            eprintln!("{file}:");
            restore(&mut target, backup.read(file)?, skips_unknown)
        });
    }
    let open = |path: &str| File::open(path).map_err(|error| format!("{path}: {error}"));
    let whole = open(path);
    let mut shards =
        (1..).map(|number| of_shard(path, number)).take_while(|file| Path::new(file).exists()).peekable();
    if whole.is_ok() || shards.peek().is_none() {
        return restore(&mut target, Box::new(whole?), skips_unknown);
    }
    shards.try_for_each(|file| {
        eprintln!("{file}:");
        restore(&mut target, Box::new(open(&file)?), skips_unknown)
    })
}

fn restore(target: &mut RestoreTarget, source: Box<dyn Read>, skips_unknown: bool) -> Result<(), String> {
    let reader = Reader::new(BufReader::new(source), EncodingLimits::default());
    let mut reader = reader.map_err(|error| format!("this is no RDB file: {error}"))?;
    reader.skip_unknown(skips_unknown);
    let (mut count, mut expired, mut unknown, mut progress) = (0u64, 0u64, 0u64, ProgressLine::new());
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
            Record::Function(library) => {
                let load = |shard: &mut KeySender| shard.call(&[b"FUNCTION", b"LOAD", b"REPLACE", &library]);
                target.shards.iter_mut().try_for_each(load)?;
            }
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
                (0..)
                    .zip(&mut target.shards)
                    .try_for_each(|(at, shard)| shard.define_indexes(&calls, at == 0))?;
            }
            Record::Aux(name, why) if name == UNREADABLE_FIELD => {
                eprintln!("Search indexes are left out: {}", why.escape_ascii())
            }
            Record::Aux(..) | Record::Select(_) | Record::Resize { .. } | Record::End => {}
        }
        progress.tell(|| so_far(count));
    }
    target.settle()?;
    let kept: u64 = target.shards.iter_mut().map(|shard| std::mem::take(&mut shard.kept)).sum();
    let stayed = if kept > 0 { format!(", {kept} were there already") } else { String::new() };
    count -= kept;
    let gone = if expired > 0 { format!(", {expired} had expired") } else { String::new() };
    let left = if unknown > 0 { format!(", {unknown} of unknown types left out") } else { String::new() };
    progress.end(&format!("{}{stayed}{gone}{left}", so_far(count)));
    Ok(())
}

/// Connections to the server being restored, or to the primaries of a cluster.
struct RestoreTarget {
    shards: Vec<KeySender>,
    /// Ranges of slots, and which shard has them.
    slots: Vec<((u16, u16), usize)>,
}

impl RestoreTarget {
    /// Connects to every shard of the target. Fails if one has keys, unless the policy is to keep or replace existing keys.
    fn open(server: &Source, existing: ExistingKeyPolicy) -> Result<RestoreTarget, String> {
        // Whoever is not there is not waited for.
        connect(server)?;
        let mut target = RestoreTarget { shards: Vec::new(), slots: Vec::new() };
        for (number, (shard, slots)) in shards(&mut RemoteServer::new(server))?.into_iter().enumerate() {
            let mut client = connect(&shard.address)?;
            let keys = info(&mut client, "keyspace")?;
            if let Some((db, found)) = keys.iter().next().filter(|_| existing == ExistingKeyPolicy::Refused) {
                return Err(format!(
                    "{} has data already ({db}: {found}). Nothing was changed. --merge adds the keys that it lacks, --replace also \
                     gives the others the values of the file",
                    shard.address.shown()
                ));
            }
            let is_redoubt = info(&mut client, "server")?.contains_key("redoubt_version");
            target.shards.push(KeySender::new(client, existing, is_redoubt));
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
