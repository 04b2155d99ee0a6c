//! The way for servers that feed no replicas, as managed services are: keys are read there and written here, first all of them, then
//! those that keyspace events name. It cannot promise what a replica can: see `LIMITS`.

use super::indexes;
use super::nodes::{ClusterWriter, TRIES_MAX, primaries};
use super::server::{RemoteServer, databases};
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::persistence::rdb::{RestoreCall, RestoreExpiry};
use redoubt_server::remote::{Client, text};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Warning about the limits of copying key by key.
pub(super) const LIMITS: &str = "\
Keys are copied one by one, so the new server never has them as they were at one moment. A change arrives when its event does, and \
events are lost if that connection breaks. Stop writing to the old server before the new one takes over. Scripts that clients call by \
their digest (EVALSHA) are not copied: libraries send them again when they are missing. Search indexes are created as FT.INFO \
    shows them.";
/// Keys read in one go.
const BATCH: usize = 200;
/// Timeout of waiting for an event, after which the stop flag is checked.
const LISTEN: Duration = Duration::from_millis(200);
/// Time between two lines.
const LINE: Duration = Duration::from_secs(5);
/// Classes of events without which changes are missed.
const EVENTS: &str = "KA";
/// The setting that has them.
const EVENTS_SETTING: &str = "notify-keyspace-events";

/// Part of the answer to a value that cannot be read.
const UNKNOWN: &str = "Bad data format";
/// Keys that are named of those left out.
const UNKNOWN_NAMED: usize = 100;

/// Database number and name of a key on the server that is migrated from.
type SourceKey = (u32, Vec<u8>);

/// The keys that have changed on the old server since a migration copied them, shared with the listener that collects them.
#[derive(Default)]
struct ChangedKeys {
    keys: Mutex<BTreeSet<SourceKey>>,
    ends: AtomicBool,
    /// The connection broke: some are missing.
    is_broken: AtomicBool,
}

impl ChangedKeys {
    fn take(&self) -> Vec<SourceKey> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *keys).into_iter().collect()
    }

    fn note(&self, key: SourceKey) {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).insert(key);
    }

    /// Records the keys named by keyspace events until it is told to end. Sets `is_broken` and returns if the
    /// connection fails.
    fn listen(&self, mut client: Client) {
        while !self.ends.load(Relaxed) {
            match client.receive() {
                Ok(message) => changed(&message).into_iter().for_each(|key| self.note(key)),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
                Err(_) => return self.is_broken.store(true, Relaxed),
            }
        }
    }
}

/// Returns the database and key of a keyspace event: `pmessage`, pattern, `__keyspace@<db>__:<key>`, event.
fn changed(message: &OwnedFrame) -> Option<SourceKey> {
    let OwnedFrame::Array(parts) = message else { return None };
    let OwnedFrame::BulkString(channel) = parts.get(2)? else { return None };
    let rest = channel.strip_prefix(b"__keyspace@")?;
    let end = rest.windows(3).position(|part| part == b"__:")?;
    Some((std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?, rest[end + 3..].to_vec()))
}

/// Copies keys from one source server to the target of a migration.
struct Copier<'s> {
    from: Client,
    to: ClusterWriter<'s>,
    db: Option<u32>,
    /// Keys that have changed on the old server since they were copied.
    changes: Arc<ChangedKeys>,
    /// Keys of types that the new server does not know; none where they are an error.
    left_out: Option<BTreeSet<SourceKey>>,
}

impl Copier<'_> {
    fn select(&mut self, db: u32) -> Result<(), String> {
        if self.db != Some(db) {
            // A cluster has only the first.
            for client in [&mut self.from, self.to.client(0)] {
                if let OwnedFrame::Error(error) =
                    client.call(&["SELECT", &db.to_string()]).map_err(in_words)?
                {
                    return Err(format!("database {db}: {error}"));
                }
            }
            self.db = Some(db);
        }
        Ok(())
    }

    /// Copies keys of one database to the target, following MOVED redirects. Keys that the source lacks are deleted there.
    fn copy(&mut self, db: u32, keys: &[Vec<u8>]) -> Result<(), String> {
        let mut rest = self.try_copy(db, keys)?;
        for _ in 0..TRIES_MAX {
            if rest.is_empty() {
                return Ok(());
            }
            rest = self.try_copy(db, &rest)?;
        }
        Err(format!("'{}': no node takes it", String::from_utf8_lossy(&rest[0])))
    }

    /// Makes one attempt to copy keys to the target. Returns those that were redirected to another node and must be
    /// sent again.
    fn try_copy(&mut self, db: u32, keys: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, String> {
        self.select(db)?;
        let connections: Vec<usize> = keys.iter().map(|key| self.to.connection_of(key)).collect();
        for key in keys {
            self.from.send(&[b"PTTL".as_slice(), key]).map_err(in_words)?;
            self.from.send(&[b"DUMP".as_slice(), key]).map_err(in_words)?;
        }
        for (key, connection) in keys.iter().zip(&connections) {
            let to = self.to.client(*connection);
            let expires_in = text(&self.from.receive().map_err(in_words)?);
            match self.from.receive().map_err(in_words)? {
                OwnedFrame::BulkString(value) => {
                    // 0 means that it never expires.
                    let ttl = match expires_in.parse::<i64>().map_err(|_| format!("PTTL: {expires_in}"))? {
                        0 => 1,
                        ttl => ttl.max(0),
                    };
                    let expiry = RestoreExpiry::After(ttl);
                    RestoreCall { expiry, replace: true, ..RestoreCall::new(key, &value) }
                        .with_words(|words| to.send(words))
                }
                OwnedFrame::Error(error) => return Err(format!("DUMP: {error}")),
                _ => to.send(&[b"DEL".as_slice(), key]),
            }
            .map_err(in_words)?;
        }
        let (mut elsewhere, mut unknown) = (Vec::new(), Vec::new());
        for (key, connection) in keys.iter().zip(connections) {
            match self.to.client(connection).receive().map_err(in_words)? {
                OwnedFrame::Error(error) if self.to.learn(&error)? => elsewhere.push(key.clone()),
                // What was there under this name is not what is there now.
                OwnedFrame::Error(error) if self.left_out.is_some() && error.contains(UNKNOWN) => {
                    unknown.push((key, connection));
                }
                OwnedFrame::Error(error) => {
                    let hint = if error.contains("DUMP payload version") {
                        "\nOlder servers read what Redoubt has after CONFIG SET rdb-version 10 there."
                    } else if error.contains(UNKNOWN) {
                        "\nThe new server may not know its type: --skip-unknown leaves such keys out."
                    } else {
                        ""
                    };
                    return Err(format!("'{}': {error}{hint}", String::from_utf8_lossy(key)));
                }
                _ => {}
            }
        }
        for (key, connection) in unknown {
            self.to.client(connection).send(&[b"DEL".as_slice(), key]).map_err(in_words)?;
            self.to.client(connection).receive().map_err(in_words)?;
            let left_out = self.left_out.get_or_insert_default();
            if left_out.insert((db, key.clone())) && left_out.len() <= UNKNOWN_NAMED {
                println!("'{}' of database {db} is left out: its type is not known", key.escape_ascii());
            }
        }
        Ok(elsewhere)
    }

    /// Copies what is in a database now. `told` hears how many keys each batch had.
    fn copy_all(&mut self, db: u32, mut told: impl FnMut(usize)) -> Result<(), String> {
        let mut cursor = "0".to_owned();
        loop {
            self.select(db)?;
            let found = self.from.call(&["SCAN", &cursor, "COUNT", &BATCH.to_string()]).map_err(in_words)?;
            let OwnedFrame::Array(parts) = found else { return Err(format!("SCAN: {}", text(&found))) };
            let [next, OwnedFrame::Array(keys)] = &parts[..] else { return Err("SCAN: no answer".into()) };
            let keys: Vec<Vec<u8>> = keys.iter().filter_map(bytes).collect();
            self.copy(db, &keys)?;
            told(keys.len());
            cursor = text(next);
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    /// Copies keys that have changed. Returns how many there were.
    fn catch_up(&mut self) -> Result<usize, String> {
        let keys = self.changes.take();
        for same_db in keys.chunk_by(|one, other| one.0 == other.0) {
            for batch in same_db.chunks(BATCH) {
                let names: Vec<Vec<u8>> = batch.iter().map(|(_, key)| key.clone()).collect();
                self.copy(batch[0].0, &names)?;
            }
        }
        Ok(keys.len())
    }
}

fn bytes(frame: &OwnedFrame) -> Option<Vec<u8>> {
    match frame {
        OwnedFrame::BulkString(bytes) => Some(bytes.clone()),
        _ => None,
    }
}

#[allow(clippy::needless_pass_by_value, reason = "an error is turned into another")]
fn in_words(error: io::Error) -> String {
    error.to_string()
}

/// Defines the search indexes of the source on each primary of the target.
fn copy_indexes(from: &RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    let definitions = indexes::definitions(&mut from.open()?).map_err(in_words)?;
    indexes::name_existing(&mut to.open()?, &definitions).map_err(in_words)?;
    for primary in primaries(to)? {
        indexes::define(&mut primary.open()?, &definitions).map_err(in_words)?;
    }
    Ok(())
}

/// Copies all functions, indexes and keys to the new server, then keeps copying changed keys until `wait` has returned.
pub(super) fn run(
    from: &mut RemoteServer,
    to: &mut RemoteServer,
    skips_unknown: bool,
    wait: impl FnOnce() + Send + 'static,
) -> Result<(), String> {
    println!("{LIMITS}\n");
    let mut sources = primaries(from)?;
    copy_functions(from, to)?;
    copy_indexes(from, to)?;
    let (mut copiers, mut listens, mut total) = (Vec::new(), true, 0);
    let (mut events, mut flushed) = (Vec::new(), Vec::new());
    for source in &mut sources {
        flushed.push(flushes(source)?);
        let changes = Arc::new(ChangedKeys::default());
        let (tells, before) = listen(source, &changes)?;
        listens &= tells;
        events.push(before);
        let left_out = skips_unknown.then(BTreeSet::new);
        let (from, to) = (source.open()?, ClusterWriter::new(to)?);
        copiers.push(Copier { from, to, db: None, changes, left_out });
        total += source.keys()?;
    }
    let (mut copied, mut line) = (0, Instant::now());
    for (source, copier) in sources.iter_mut().zip(&mut copiers) {
        for (db, _) in databases(&source.info("keyspace")?) {
            copier.copy_all(db.parse().map_err(|_| "INFO names no database")?, |keys| {
                copied += keys;
                if line.elapsed() >= LINE {
                    line = Instant::now();
                    println!("{copied} of {total} keys");
                }
            })?;
        }
    }
    println!("{copied} keys copied");
    let outcome = match listens {
        true => follow(&mut copiers, wait),
        false => {
            println!(
                "The old server tells of no changes (notify-keyspace-events): what was written meanwhile is missing."
            );
            Ok(())
        }
    };
    copiers.iter().for_each(|copier| copier.changes.ends.store(true, Relaxed));
    for (source, before) in sources.iter_mut().zip(events) {
        if let Some(before) = before {
            // As it was: the events cost time there.
            let _ = source.call(&["CONFIG", "SET", EVENTS_SETTING, &before]);
        }
    }
    for (source, before) in sources.iter_mut().zip(flushed) {
        if flushes(source)? != before {
            return Err(format!(
                "FLUSHDB or FLUSHALL was called at {} meanwhile. Nobody tells which keys that has deleted: they are at the new server still. \
                 Begin again with --replace",
                source.address.shown()
            ));
        }
    }
    let left_out: usize =
        copiers.iter().filter_map(|copier| copier.left_out.as_ref()).map(BTreeSet::len).sum();
    if left_out > 0 {
        println!("{left_out} keys were left out, whose types the new server does not know");
    }
    outcome
}

/// Turns on keyspace events and starts a thread that records the changed keys. Returns a flag that is false if the
/// server is known to send no events, and the former `notify-keyspace-events` if it had to be changed.
fn listen(from: &mut RemoteServer, changes: &Arc<ChangedKeys>) -> Result<(bool, Option<String>), String> {
    let tells = |setting: &str| EVENTS.chars().all(|class| setting.contains(class));
    // Nothing is told where CONFIG is forbidden.
    let before = from.setting(EVENTS_SETTING).unwrap_or_default();
    let mut changed = None;
    if !tells(&before) {
        // Where CONFIG is forbidden the service has a setting of its own. Others may listen to what is on already.
        let set = from.call(&["CONFIG", "SET", EVENTS_SETTING, &format!("{before}{EVENTS}")])?;
        changed = (!matches!(set, OwnedFrame::Error(_))).then_some(before);
    }
    let setting = from.setting(EVENTS_SETTING).unwrap_or_default();
    let mut client = from.open_with(LISTEN)?;
    client.call(&["PSUBSCRIBE", "__keyspace@*__:*"]).map_err(in_words)?;
    let own = Arc::clone(changes);
    std::thread::spawn(move || own.listen(client));
    // Without CONFIG nobody knows; events may come.
    Ok((setting.is_empty() || tells(&setting), changed))
}

/// Loads the functions of the old server into all primaries of the new one. Versions before 7 have none.
fn copy_functions(from: &mut RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    let mut client = from.open()?;
    let OwnedFrame::BulkString(all) = client.call(&["FUNCTION", "DUMP"]).map_err(in_words)? else {
        return Ok(());
    };
    for primary in primaries(to)? {
        let words: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &all, b"REPLACE"];
        if let OwnedFrame::Error(error) = primary.open()?.call(&words).map_err(in_words)? {
            return Err(format!("functions: {error}"));
        }
    }
    Ok(())
}

/// Number of FLUSHALL and FLUSHDB calls so far. No event tells of them.
fn flushes(from: &mut RemoteServer) -> Result<u64, String> {
    let calls = from.info("commandstats")?;
    let count = |name: &str| {
        let calls = calls.get(name)?.split(',').find_map(|part| part.strip_prefix("calls="))?;
        calls.parse::<u64>().ok()
    };
    Ok(["cmdstat_flushdb", "cmdstat_flushall"].iter().filter_map(|name| count(name)).sum())
}

/// Keeps copying changed keys until `wait` has returned and no more changes arrive.
fn follow(copiers: &mut [Copier<'_>], wait: impl FnOnce() + Send + 'static) -> Result<(), String> {
    let is_enough = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&is_enough);
    // If copying fails, nobody waits for the word any more.
    std::thread::spawn(move || {
        wait();
        told.store(true, Relaxed);
    });
    loop {
        let is_last = is_enough.load(Relaxed);
        // What was written a moment ago is on its way.
        std::thread::sleep(LISTEN);
        let mut count = 0;
        for copier in &mut *copiers {
            count += copier.catch_up()?;
        }
        if copiers.iter().any(|copier| copier.changes.is_broken.load(Relaxed)) {
            return Err("the connection with the events broke: changes may be missing. Begin again".into());
        }
        if is_last && count == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_name_keys() {
        let event = |channel: &[u8]| {
            let parts = [b"pmessage".as_slice(), b"__keyspace@*__:*", channel, b"set"];
            changed(&OwnedFrame::Array(parts.map(|part| OwnedFrame::BulkString(part.to_vec())).to_vec()))
        };
        assert_eq!(event(b"__keyspace@3__:a__:b"), Some((3, b"a__:b".to_vec())));
        assert_eq!(event(b"__keyspace@3__:\xff"), Some((3, vec![0xff])));
        assert_eq!(event(b"__keyspace@x__:a"), None);
        assert_eq!(event(b"news"), None);
    }
}
