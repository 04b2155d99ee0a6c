//! Collects what the data of a restore or a copy need from their target, and checks the target without changing it.

use super::nodes::{RemoteShard, refuse_moving_slots, shards};
use crate::connection::{InfoFacts, RefusalKind, RemoteServer, probe_key};
use redoubt_client::remote::{Frame, slot_of};
use redoubt_persistence::rdb::{self, VERSION_DEFAULT, VERSION_MAX, VERSION_MIN_WRITTEN, VERSION_VALKEY};
use redoubt_store::EncodingLimits;
use std::collections::{BTreeMap, BTreeSet};

/// The type byte of a DUMP payload that a module's id of nine bytes follows.
const MODULE_TYPE: u8 = 7;

/// The way in which a value is sent to the target.
#[derive(Clone, Copy)]
pub(crate) enum ValueTransfer<'v> {
    /// With SET or APPEND.
    Text { bytes: usize, expires: bool },
    /// With RESTORE and this payload.
    Payload(&'v [u8]),
    /// With the commands of its type, some elements at a time.
    Parts { bytes: usize },
}

/// A call that writes nothing, and that the target refuses if it would refuse the key.
struct TrialCall {
    command: &'static str,
    key: Vec<u8>,
    arguments: Vec<Vec<u8>>,
    /// Size of the key's value.
    bytes: usize,
}

/// The needs of the keys that go to one shard.
#[derive(Default)]
struct ShardRequirements {
    databases: BTreeSet<u64>,
    /// One call for each format of values, with the smallest value.
    trials: BTreeMap<Vec<u8>, TrialCall>,
    /// Size of all names and values.
    bytes: u64,
    /// Size of the longest argument or string.
    longest: usize,
    /// Size and key of the longest payload.
    longest_payload: (usize, Vec<u8>),
}

/// The checks that the operator's options relax.
#[derive(Clone, Copy, Default)]
pub(crate) struct CheckExemptions {
    /// The target is emptied first, so it may be out of memory now.
    pub(crate) is_emptied: bool,
    pub(crate) ignores_maxmemory: bool,
    pub(crate) skips_unknown: bool,
    /// The target has a fence that the real run would lift.
    pub(crate) may_be_fenced: bool,
}

/// The shards of a target, each with the needs of its keys.
pub(crate) struct TargetRequirements(Vec<(RemoteShard, ShardRequirements)>);

impl TargetRequirements {
    pub(crate) fn new(target: &mut RemoteServer) -> Result<TargetRequirements, String> {
        refuse_moving_slots(target)?;
        Ok(TargetRequirements(
            shards(target)?.into_iter().map(|shard| (shard, ShardRequirements::default())).collect(),
        ))
    }

    /// Adds a key. Fails if no shard has its slot.
    pub(crate) fn add(&mut self, db: u64, key: &[u8], value: ValueTransfer<'_>) -> Result<(), String> {
        let slot = slot_of(key);
        let owner = self
            .0
            .iter_mut()
            .find(|((_, slots), _)| slots.iter().any(|(first, last)| (*first..=*last).contains(&slot)));
        let (_, shard) = owner.ok_or_else(|| format!("no node of the target has slot {slot}"))?;
        shard.databases.insert(db);
        shard.bytes += key.len() as u64;
        // XX needs a key that exists, and an absolute TTL of 1 ms is in the past.
        match value {
            ValueTransfer::Text { bytes, expires: false } => {
                shard.add(b"text", "SET", key, &[b"", b"XX"], bytes)
            }
            ValueTransfer::Text { bytes, expires: true } => {
                shard.add(b"expiring", "SET", key, &[b"", b"XX", b"PXAT", b"1"], bytes)
            }
            ValueTransfer::Payload(payload) => {
                if payload.len() > shard.longest_payload.0 {
                    shard.longest_payload = (payload.len(), key.to_vec());
                }
                shard.add(&format_of(payload), "RESTORE", key, &[b"1", payload, b"ABSTTL"], payload.len())
            }
            ValueTransfer::Parts { bytes } => shard.bytes += bytes as u64,
        }
        Ok(())
    }

    /// Fails if a shard would refuse one of its keys.
    pub(crate) fn check(self, exemptions: CheckExemptions) -> Result<(), String> {
        self.0.into_iter().try_for_each(|((mut server, _), shard)| {
            check_databases(&server, shard.databases.iter().copied())?;
            shard.check_sizes(&mut server, exemptions)?;
            shard.check_peak(&mut server, exemptions)?;
            shard.trials.values().try_for_each(|trial| trial.check(&mut server, exemptions))
        })
    }
}

impl ShardRequirements {
    fn add(&mut self, format: &[u8], command: &'static str, key: &[u8], arguments: &[&[u8]], bytes: usize) {
        self.bytes += bytes as u64;
        self.longest = self.longest.max(bytes).max(key.len());
        if self.trials.get(format).is_none_or(|known| bytes < known.bytes) {
            let arguments = arguments.iter().map(|word| word.to_vec()).collect();
            self.trials.insert(format.to_vec(), TrialCall { command, key: key.to_vec(), arguments, bytes });
        }
    }

    /// Fails if the longest RESTORE would take more memory than the machine of a Redoubt has. Beside the value, the server has the request,
    /// its expanded form and the call for its log, and a primary also the stream for its replicas.
    fn check_peak(&self, server: &mut RemoteServer, exemptions: CheckExemptions) -> Result<(), String> {
        let (bytes, key) = (self.longest_payload.0 as u64, self.longest_payload.1.escape_ascii());
        if exemptions.ignores_maxmemory || !server.is_redoubt()? {
            return Ok(());
        }
        let (memory, copies) = (server.info("memory")?, if server.is_deployment()? { 5 } else { 3 });
        let peak = self.bytes + copies * bytes;
        // In a container, `total_system_memory` is that of the host.
        let machine = memory.number("redoubt_memory_limit").or_else(|| memory.number("total_system_memory"));
        match machine.filter(|machine| (1..peak).contains(machine) && self.bytes < *machine) {
            Some(machine) => Err(format!(
                "'{key}' has {bytes} bytes and is sent in one call, for which {} needs about {peak} bytes. Its machine has {machine}. \
                 Give it more memory, or start it from a snapshot that has the key",
                server.shown()
            )),
            None => Ok(()),
        }
    }

    fn check_sizes(&self, server: &mut RemoteServer, exemptions: CheckExemptions) -> Result<(), String> {
        let shown = server.address.shown();
        let limit = server.info("memory")?.number("maxmemory").unwrap_or(0);
        if limit != 0 && self.bytes > limit && !exemptions.ignores_maxmemory {
            return Err(format!(
                "{shown} may use {limit} bytes (maxmemory), and the data have {}",
                self.bytes
            ));
        }
        // A managed service forbids CONFIG.
        match server.setting("proto-max-bulk-len").unwrap_or_default().parse::<usize>() {
            Ok(limit) if self.longest > limit => Err(format!(
                "{shown} takes values of {limit} bytes (proto-max-bulk-len), and one has {}",
                self.longest
            )),
            _ => Ok(()),
        }
    }
}

impl TrialCall {
    fn check(&self, server: &mut RemoteServer, exemptions: CheckExemptions) -> Result<(), String> {
        let name = probe_key(&self.key, slot_of(&self.key));
        let mut words = vec![self.command.as_bytes(), &name];
        words.extend(self.arguments.iter().map(Vec::as_slice));
        let Frame::Error(error) = server.call(&words)? else { return Ok(()) };
        match RefusalKind::of(&error) {
            RefusalKind::OutOfMemory if exemptions.is_emptied => Ok(()),
            RefusalKind::NoWrites if exemptions.may_be_fenced => Ok(()),
            RefusalKind::UnknownFormat if exemptions.skips_unknown => Ok(()),
            _ => Err(format!(
                "{} would refuse '{}': {}",
                server.shown(),
                self.key.escape_ascii(),
                with_hint(&error)
            )),
        }
    }
}

/// Adds the remedy to a target's refusal of a value, if one is known.
pub(super) fn with_hint(reply: &str) -> String {
    let hint = match RefusalKind::of(reply) {
        RefusalKind::LaterFormat => {
            ". The target is too old for this value. Fields of hashes that expire need Redis 7.4 or Valkey 9"
        }
        RefusalKind::UnknownFormat => {
            ". The target may not know its type: migrate --skip-unknown leaves such keys out"
        }
        _ => "",
    };
    format!("{reply}{hint}")
}

/// Returns the version in which `rdb::dump_as` has to write payloads for a server. `None` for Redoubt, which reads all versions, and
/// for a server that does not name its release. The trial calls show whether the server does read them.
pub(crate) fn payload_version(target: &mut RemoteServer) -> Result<Option<u32>, String> {
    let info = target.info("server")?;
    let release = |name: &str| {
        let mut numbers = info.field(name)?.split('.').map(|number| number.parse::<u32>().ok());
        numbers.next()?.zip(numbers.next()?)
    };
    if info.has("redoubt_version") {
        return Ok(None);
    }
    if release("valkey_version") >= Some((9, 0)) {
        return Ok(Some(VERSION_VALKEY));
    }
    Ok(release("redis_version").map(|release| match release {
        (8.., _) | (7, 4..) => VERSION_MAX,
        (7, 2..) => VERSION_DEFAULT,
        _ => VERSION_MIN_WRITTEN,
    }))
}

/// Returns a DUMP payload in the `payload_version` of a target, if the target cannot read its present one. A payload that cannot be
/// read here stays as it is.
pub(crate) fn readable_payload(payload: Vec<u8>, version: Option<u32>) -> Vec<u8> {
    let own = payload.last_chunk::<10>().map(|end| u32::from(u16::from_le_bytes([end[0], end[1]])));
    let Some((own, version)) = own.zip(version) else { return payload };
    let is_readable = match version {
        // Valkey has parted from Redis after version 11.
        VERSION_VALKEY => !(VERSION_MAX..VERSION_VALKEY).contains(&own),
        // Later releases of Redis read later versions too.
        VERSION_MAX => own < VERSION_VALKEY,
        _ => own <= version,
    };
    if is_readable {
        return payload;
    }
    let value = rdb::restore(&payload, &EncodingLimits::default());
    value.and_then(|value| rdb::dump_as(value.as_ref(), version)).unwrap_or(payload)
}

/// Returns the bytes of a DUMP payload that name its type and its version.
fn format_of(payload: &[u8]) -> Vec<u8> {
    let kind = payload.iter().take(if payload.first() == Some(&MODULE_TYPE) { 10 } else { 1 });
    kind.chain(payload.iter().rev().skip(8).take(2)).copied().collect()
}

/// Fails unless the server has all these databases.
pub(super) fn check_databases(
    server: &RemoteServer,
    databases: impl Iterator<Item = u64>,
) -> Result<(), String> {
    let mut own = RemoteServer::new(&server.address);
    databases.filter(|db| *db != 0).try_for_each(|db| {
        own.order(&["SELECT", &db.to_string()])
            .map_err(|why| format!("there are keys in database {db}, and {why}"))
    })
}

/// Runs `write`, and fails if the target has evicted keys meanwhile.
pub(crate) fn without_evictions(
    target: &RemoteServer,
    write: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let evicted = || -> Result<u64, String> {
        let count = |(shard, _): RemoteShard| {
            Ok(shard.data_node().info("stats")?.number("evicted_keys").unwrap_or(0))
        };
        shards(&mut RemoteServer::new(&target.address))?.into_iter().map(count).sum()
    };
    let before = evicted()?;
    write()?;
    match evicted()?.saturating_sub(before) {
        0 => Ok(()),
        count => {
            Err(format!("{} has evicted {count} keys meanwhile: raise its maxmemory", target.address.shown()))
        }
    }
}
