//! The whole keyspace of a small server, read back by type.

use crate::client::TestClient;
use crate::reply::TestReply;
use anyhow::{Result, bail};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// Databases that sequences touch (MOVE goes up to 10).
const DATABASES: u32 = 11;
/// Tolerated difference between two servers' expiries of one key.
const EXPIRY_TOLERANCE_MS: i64 = 5000;

/// A key's value, as text that is equal when the values are, and its expiry in Unix milliseconds or -1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpedValue {
    value: String,
    expires_ms: i64,
}

/// All keys of all databases.
pub type KeyspaceDump = BTreeMap<(u32, Vec<u8>), DumpedValue>;

fn ask<W: AsRef<[u8]>>(client: &mut TestClient, words: &[W]) -> Result<TestReply> {
    let reply = client.try_call(words)?;
    if reply.is_error() { bail!("{reply}") } else { Ok(reply) }
}

/// Reads everything. Leaves the connection in database 0.
///
/// # Errors
/// When the server does not answer, or with an error (it loads its data), or a key has a type that is not known here.
pub fn read(client: &mut TestClient) -> Result<KeyspaceDump> {
    let mut state = KeyspaceDump::new();
    for database in 0..DATABASES {
        ask(client, &["SELECT", &database.to_string()])?;
        let keys = read_selected(client)?.into_iter();
        state.extend(keys.map(|((_, key), entry)| ((database, key), entry)));
    }
    ask(client, &["SELECT", "0"])?;
    Ok(state)
}

/// Reads the selected database, as database 0.
///
/// # Errors
/// As `read`.
pub fn read_selected(client: &mut TestClient) -> Result<KeyspaceDump> {
    let mut state = KeyspaceDump::new();
    for key in ask(client, &["KEYS", "*"])?.list() {
        let TestReply::Bulk(key) = key else { bail!("KEYS answered with {key}") };
        // A key may expire between the two calls.
        if let Some(entry) = read_key(client, &key)? {
            state.insert((0, key), entry);
        }
    }
    Ok(state)
}

fn read_key(client: &mut TestClient, key: &[u8]) -> Result<Option<DumpedValue>> {
    let kind = ask(client, &[b"TYPE", key])?.text();
    let (call, group): (&[&[u8]], usize) = match kind.as_str() {
        "none" => return Ok(None),
        "string" => (&[b"GET", key], 0),
        "list" => (&[b"LRANGE", key, b"0", b"-1"], 0),
        "set" => (&[b"SMEMBERS", key], 1),
        "ReJSON-RL" => (&[b"JSON.GET", key], 0),
        "hash" => (&[b"HGETALL", key], 2),
        "zset" => (&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"], 0),
        "stream" => (&[b"XRANGE", key, b"-", b"+"], 0),
        "array" => (&[b"ARSCAN", key, b"0", b"18446744073709551614"], 0),
        "CMSk-TYPE" => (&[b"CMS.INFO", key], 0),
        "TopK-TYPE" => (&[b"TOPK.LIST", key, b"WITHCOUNT"], 0),
        // What is between them depends on when numbers were joined.
        "TDIS-TYPE" => (&[b"TDIGEST.QUANTILE", key, b"0", b"1"], 0),
        "MBbloom--" => (&[b"BF.SCANDUMP", key, b"0"], 0),
        "MBbloomCF" => (&[b"CF.SCANDUMP", key, b"0"], 0),
        "TSDB-TYPE" => (&[b"TS.RANGE", key, b"-", b"+", b"LATEST"], 0),
        "vectorset" => (&[b"DUMP", key], 0),
        other => bail!("a key of type {other}"),
    };
    let reply = ask(client, call)?;
    let mut value = format!("{kind} {reply}");
    if group > 0 {
        let list = reply.list();
        let mut groups: Vec<String> = list.chunks(group).map(|group| format!("{group:?}")).collect();
        groups.sort();
        value = format!("{kind} {groups:?}");
    } else if kind == "zset" {
        value = format!("{kind} {:?}", scores(&reply.list()));
    }
    if let Some(command) = call[0].strip_suffix(b"SCANDUMP").map(|_| call[0]) {
        value += &pieces(client, command, key)?;
    }
    if let Some(document) =
        serde_json::from_str::<serde_json::Value>(&text_of(&reply)).ok().filter(|_| kind == "ReJSON-RL")
    {
        // Members come in their alphabetical order: that of a document is not the same everywhere.
        value = format!("{kind} {document}");
    }
    if kind == "stream" {
        value += &format!(" {}", ask::<&[u8]>(client, &[b"XINFO", b"GROUPS", key])?);
    }
    let expires_ms = ask(client, &[b"PEXPIRETIME", key])?.int();
    // -2: it has expired between the calls.
    Ok((expires_ms != -2).then_some(DumpedValue { value, expires_ms }))
}

/// Returns all bits of a filter, as its SCANDUMP command gives them.
fn pieces(client: &mut TestClient, command: &[u8], key: &[u8]) -> Result<String> {
    let (mut all, mut iterator) = (String::new(), 1);
    while iterator != 0 {
        let reply = ask(client, &[command, key, iterator.to_string().as_bytes()])?;
        all += &format!(" {reply}");
        iterator = reply.list().first().map_or(0, TestReply::int);
    }
    Ok(all)
}

fn text_of(reply: &TestReply) -> String {
    if let TestReply::Bulk(text) = reply { String::from_utf8_lossy(text).into_owned() } else { String::new() }
}

/// Members and scores; scores as numbers, because versions print their last digits differently.
fn scores(list: &[TestReply]) -> Vec<(String, f64)> {
    let score = |reply: &TestReply| reply.text().parse().unwrap_or(f64::NAN);
    list.as_chunks::<2>().0.iter().map(|pair| (format!("{:?}", pair[0]), score(&pair[1]))).collect()
}

/// The first key two states disagree on, in words.
pub fn difference(ours: &KeyspaceDump, reference: &KeyspaceDump) -> Option<String> {
    let keys = ours.keys().chain(reference.keys());
    for key in keys {
        let (left, right) = (ours.get(key), reference.get(key));
        let same = match (left, right) {
            (Some(left), Some(right)) => {
                left.value == right.value && same_expiry(left.expires_ms, right.expires_ms)
            }
            // One was asked before it expired, the other after it had.
            (Some(entry), None) | (None, Some(entry)) => has_expired(entry),
            (None, None) => true,
        };
        if !same {
            let name = String::from_utf8_lossy(&key.1);
            return Some(format!("database {} key {name}: ours {left:?}, reference {right:?}", key.0));
        }
    }
    None
}

fn has_expired(entry: &DumpedValue) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    entry.expires_ms > 0 && entry.expires_ms <= now.as_millis() as i64
}

fn same_expiry(left: i64, right: i64) -> bool {
    left == right || (left > 0 && right > 0 && (left - right).abs() < EXPIRY_TOLERANCE_MS)
}
