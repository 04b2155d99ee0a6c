//! Asks a running server about itself. Only commands that read, and none that takes long there.

use crate::connection::{InfoFacts, RemoteError, RemoteServer};
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_client::remote::text;
use redoubt_config::{Config, Source};
use redoubt_persistence::{Error, ErrorKind, rdb};
use redoubt_status::ServerInfo;
use redoubt_store::{EncodingLimits, ValueRef};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Settings that change what clients see, or what a crash costs, and that the new server should therefore have, too.
pub(super) const CARRIED: [&str; 9] = [
    "maxmemory",
    "maxmemory-policy",
    "notify-keyspace-events",
    "databases",
    "proto-max-bulk-len",
    "client-output-buffer-limit",
    "appendonly",
    "appendfsync",
    "save",
];

/// Keys whose types are looked at, in calls of so many, and for how long at most.
const KEYS_MAX: usize = 20_000;
const KEYS_PER_CALL: usize = 500;
const KEYS_WITHIN: Duration = Duration::from_secs(5);
/// Number of these keys whose value is read, and the largest such value in bytes.
const VALUES_PER_CALL: usize = 100;
const VALUE_BYTES_MAX: i64 = 8192;

/// Facts about a server that is inspected before a migration: INFO, settings, modules, key types, users and
/// replication. Anything that it does not report is absent.
#[derive(Debug, Default)]
pub(super) struct ServerProfile {
    /// All fields of INFO.
    pub(super) info: ServerInfo,
    /// Settings; none where CONFIG is forbidden.
    pub(super) settings: Option<BTreeMap<String, String>>,
    /// Names of modules.
    pub(super) modules: Vec<String>,
    /// Types of the keys that were looked at: how many have each, and the name of one.
    pub(super) types: BTreeMap<String, (usize, String)>,
    /// The same for keys of types that are known, whose values nobody here can read.
    pub(super) unreadable: BTreeMap<String, (usize, String)>,
    /// Users beside `default` that the new server lacks.
    pub(super) users: Vec<String>,
    /// True if it forbids to list them.
    pub(super) hides_users: bool,
    /// Sentinels that watch it.
    pub(super) sentinels: u64,
    /// The gaps of a new server that is not Redoubt.
    pub(super) lacking: Option<TargetGaps>,
}

/// The types and commands in use at the old server that a Redis or Valkey lacks as the new one.
#[derive(Debug, Default)]
pub(super) struct TargetGaps {
    pub(super) types: Vec<&'static str>,
    /// A text about a hash whose fields expire, if the new server has no such expiries.
    pub(super) timed_hash: Option<String>,
    pub(super) commands: Vec<String>,
}

/// Returns the new server's values of the settings that are compared with the old one's, without those it does not report.
pub(super) fn settings(to: &mut RemoteServer) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    for name in CARRIED.into_iter().chain(["ha-enabled", "ha-follow-users", "ha-one-server", "ha-route"]) {
        // `save` may be empty, and then it is told all the same.
        if let OwnedFrame::Array(pair) = to.call(&["CONFIG", "GET", name])?
            && let Some(value) = pair.get(1)
        {
            all.insert(name.to_owned(), text(value));
        }
    }
    all.extend(to.is_cluster()?.then(|| ("cluster-enabled".into(), "yes".into())));
    Ok(all)
}

/// Removes the users that the new server has from the profile.
pub(super) fn drop_present_users(profile: &mut ServerProfile, to: &mut RemoteServer) -> Result<(), String> {
    if let OwnedFrame::Array(present) = to.call(&["ACL", "USERS"])? {
        profile.users.retain(|user| present.iter().all(|own| text(own) != *user));
    }
    Ok(())
}

/// Returns the default values of the compared settings.
pub(super) fn defaults() -> BTreeMap<String, String> {
    Config::new().get(&CARRIED).into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Inspects a server. The error is for the operator.
pub(super) fn inspect(from: &Source) -> Result<ServerProfile, String> {
    let failed = |error: RemoteError| format!("{} could not be looked at: {error}", from.shown());
    let mut client = RemoteServer::primary_of(from).open().map_err(failed)?;
    let mut profile =
        ServerProfile { info: client.info("everything").map_err(failed)?, ..ServerProfile::default() };
    ask(&mut client, &mut profile).map_err(failed)?;
    Ok(profile)
}

fn ask(client: &mut RemoteServer, profile: &mut ServerProfile) -> Result<(), RemoteError> {
    if let OwnedFrame::Array(pairs) = client.call(&["CONFIG", "GET", "*"])? {
        let pairs = pairs.as_chunks::<2>().0.iter().map(|pair| (text(&pair[0]), text(&pair[1])));
        profile.settings = Some(pairs.collect());
    }
    if let OwnedFrame::Array(modules) = client.call(&["MODULE", "LIST"])? {
        let name = |module: &OwnedFrame| match module {
            OwnedFrame::Array(fields) => fields.get(1).map(text),
            _ => None,
        };
        profile.modules = modules.iter().filter_map(name).collect();
    }
    match client.call(&["ACL", "USERS"])? {
        OwnedFrame::Array(users) => {
            profile.users = users.iter().map(text).filter(|user| user != "default").collect()
        }
        // Versions before 6 have no users.
        _ => profile.hides_users = profile.info.major() >= 6,
    }
    profile.sentinels = super::sentinels::count(client)?;
    let databases = Vec::from_iter(profile.info.databases().map(|(db, _)| db));
    for db in &databases {
        // The user may be limited to some databases.
        if *db == 0 || !matches!(client.call(&["SELECT", &db.to_string()])?, OwnedFrame::Error(_)) {
            sample_types(client, profile, databases.len())?;
        }
    }
    Ok(())
}

fn count(found: &mut BTreeMap<String, (usize, String)>, kind: String, key: &[u8]) {
    let shown = || (0, String::from_utf8_lossy(key).into_owned());
    found.entry(kind).or_insert_with(shown).0 += 1;
}

/// True if the server has values that TYPE does not tell apart: sets of redis 8.12 whose members expire.
fn has_kinds_of_sets(info: &ServerInfo) -> bool {
    let mut numbers = info.get("redis_version").split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= (8, 12)
}

/// Dumps some small values, and records in `profile` those of a known type whose encoding Redoubt cannot read.
fn sample_values(
    client: &mut RemoteServer,
    keys: &[Vec<u8>],
    kinds: &[String],
    profile: &mut ServerProfile,
) -> Result<(), RemoteError> {
    let some = || keys.iter().zip(kinds).take(VALUES_PER_CALL);
    for (key, _) in some() {
        client.send(&[b"MEMORY".as_slice(), b"USAGE", key])?;
    }
    let mut small = Vec::new();
    for (key, kind) in some() {
        let reply = client.receive()?;
        if matches!(reply, OwnedFrame::Integer(bytes) if bytes <= VALUE_BYTES_MAX) {
            small.push((key, kind));
        }
    }
    for (key, _) in &small {
        client.send(&[b"DUMP".as_slice(), key])?;
    }
    for (key, kind) in small {
        if let OwnedFrame::BulkString(value) = client.receive()? {
            let read = rdb::restore(&value, &EncodingLimits::default());
            // Types that are not known are named as such.
            if let Err(Error { kind: ErrorKind::UnknownType(_), .. }) = read
                && ValueRef::type_names().any(|known| known == kind)
            {
                count(&mut profile.unreadable, kind.clone(), key);
            }
        }
    }
    Ok(())
}

/// Samples the types of keys in the selected database, which is one of so many.
fn sample_types(
    client: &mut RemoteServer,
    profile: &mut ServerProfile,
    databases: usize,
) -> Result<(), RemoteError> {
    let (mut cursor, mut seen) = ("0".to_owned(), 0);
    let end = Instant::now() + KEYS_WITHIN / databases as u32;
    while seen * databases < KEYS_MAX && Instant::now() < end {
        let scanned = client.call(&["SCAN", &cursor, "COUNT", &KEYS_PER_CALL.to_string()])?;
        let OwnedFrame::Array(parts) = scanned else { return Ok(()) };
        let [next, OwnedFrame::Array(keys)] = &parts[..] else { return Ok(()) };
        let name = |key: &OwnedFrame| match key {
            OwnedFrame::BulkString(bytes) => bytes.clone(),
            _ => Vec::new(),
        };
        let keys: Vec<Vec<u8>> = keys.iter().map(name).collect();
        for key in &keys {
            client.send(&[b"TYPE".as_slice(), key])?;
        }
        let mut kinds = Vec::new();
        for key in &keys {
            let kind = text(&client.receive()?);
            kinds.push(kind.clone());
            count(&mut profile.types, kind, key);
        }
        if has_kinds_of_sets(&profile.info) {
            sample_values(client, &keys, &kinds, profile)?;
        }
        seen += keys.len();
        cursor = text(next);
        if cursor == "0" {
            break;
        }
    }
    // It expired in between.
    profile.types.remove("none");
    Ok(())
}
