//! Sends keys to a server that clients may be writing to: many at a time, and large values in parts.

use crate::connection::{RefusalKind, RemoteServer, probe_key};
use crate::migrate::requirements::{TargetRequirements, ValueTransfer};
use redoubt_server::log::frame;
use redoubt_server::persistence::PartPlace;
use redoubt_server::persistence::aof::write_key_part;
use redoubt_server::persistence::rdb::{KeyRecord, RestoreCall, VERSION_MIN_WRITTEN, dump, dump_as};
use redoubt_server::remote::{Frame, slot_of, text};
use redoubt_server::store::ValueRef;
use redoubt_server::store::search::OwnedCall;
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

/// Calls that are sent before the first answer is read, and bytes.
const AHEAD: usize = 2048;
const AHEAD_BYTES: usize = 8 << 20;
/// Bytes that are gathered before they are sent.
const SEND_BYTES: usize = 64 << 10;
/// Bytes of a value that is sent in one call. A longer one would hold up other clients, and replicas.
const VALUE_BYTES: usize = 4 << 20;

/// The start of the name under which a large value is put together.
const PART_PREFIX: &str = "restore";

/// Treatment of a restored key that already exists on the target server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ExistingKeyPolicy {
    /// There must be none.
    #[default]
    Refused,
    /// They stay.
    Kept,
    /// They get the value of the file.
    Replaced,
}

/// Kind of reply that a restore expects to a pipelined command.
enum ExpectedReply {
    /// Anything but an error is good.
    Done,
    /// This key of this database was sent: it is there now, or was there before.
    Key(u64, Vec<u8>),
}

/// Result of restoring one key: sent to the server, or skipped because it has expired.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RestoreOutcome {
    Restored,
    /// The key has expired since it was saved.
    Expired,
}

/// A pipelined connection that sends the keys of a restore to one server, with its unsent commands and awaited replies.
pub(super) struct KeySender {
    client: RemoteServer,
    existing: ExistingKeyPolicy,
    /// True if the server is Redoubt, which reads exact dumps. Others get the oldest version.
    is_redoubt: bool,
    db: u64,
    out: Vec<u8>,
    awaited: std::collections::VecDeque<ExpectedReply>,
    /// Bytes that were sent for those.
    bytes: usize,
    /// The definitions of indexes that were sent. The files of all shards have the same ones.
    defined: std::collections::BTreeSet<OwnedCall>,
    /// The databases that have no parts of an interrupted restore.
    swept: std::collections::BTreeSet<u64>,
    /// Keys that the server had, and that stayed.
    pub(super) kept: u64,
}

impl KeySender {
    pub(super) fn new(client: RemoteServer, existing: ExistingKeyPolicy, is_redoubt: bool) -> KeySender {
        let (out, awaited) = (Vec::new(), std::collections::VecDeque::new());
        KeySender {
            client,
            existing,
            is_redoubt,
            db: 0,
            out,
            awaited,
            bytes: 0,
            defined: Default::default(),
            swept: Default::default(),
            kept: 0,
        }
    }

    /// Sends the commands that restore one key, unless it has expired. The result says which of the two happened.
    pub(super) fn restore(&mut self, record: &KeyRecord) -> Result<RestoreOutcome, String> {
        if has_expired(record) {
            return Ok(RestoreOutcome::Expired);
        }
        if self.db != record.db {
            self.db = record.db;
            self.call(&[b"SELECT", record.db.to_string().as_bytes()])?;
        }
        self.restore_value(record)?;
        if record.is_blessed {
            self.call(&[b"BLESS", b"SET", &record.key, b"NO-EVICT"])?;
        }
        Ok(RestoreOutcome::Restored)
    }

    /// Creates search indexes and their aliases. The first shard names those that exist already. Returns the number of
    /// definitions that were refused.
    pub(super) fn define_indexes(&mut self, calls: &[OwnedCall], is_first: bool) -> Result<usize, String> {
        if std::mem::take(&mut self.db) != 0 {
            self.call(&[b"SELECT", b"0"])?;
        }
        self.settle(0)?;
        let calls =
            &Vec::from_iter(calls.iter().filter(|call| self.defined.insert((*call).clone())).cloned());
        if is_first {
            crate::migrate::indexes::name_existing(&mut self.client, calls)?;
        }
        Ok(crate::migrate::indexes::define(&mut self.client, calls)?)
    }

    fn restore_value(&mut self, record: &KeyRecord) -> Result<(), String> {
        if let ValueRef::Str(text) = record.value.as_ref()
            && !needs_payload(record, text.len())
            && text.len() <= VALUE_BYTES
        {
            self.set(record, text.as_bytes(&mut itoa::Buffer::new()));
            return self.sent(ExpectedReply::Key(record.db, record.key.clone()));
        }
        let (value, is_whole) = payload(record, self.is_redoubt)?;
        if !is_whole {
            drop(value);
            return self.restore_in_parts(record);
        }
        let call = RestoreCall {
            replace: self.existing == ExistingKeyPolicy::Replaced,
            idle_s: record.idle_s,
            frequency: record.frequency,
            ..RestoreCall::replacing(&record.key, &value, record.expire_ms)
        };
        call.with_words(|words| frame(&mut self.out, words));
        self.sent(ExpectedReply::Key(record.db, record.key.clone()))
    }

    /// Queues a SET that restores a string key. Most keys are strings, and SET needs no payload with a checksum.
    fn set(&mut self, record: &KeyRecord, text: &[u8]) {
        let expiry = record.expire_ms.map(|at| at.to_string());
        let mut words: Vec<&[u8]> = vec![b"SET", &record.key, text];
        if let Some(expiry) = &expiry {
            words.extend([b"PXAT", expiry.as_bytes()]);
        }
        if self.existing != ExistingKeyPolicy::Replaced {
            words.push(b"NX");
        }
        frame(&mut self.out, &words);
    }

    /// Restores a large value in parts under a new name in the same hash slot, checks its size, and renames it.
    /// An existing key is replaced only if the policy says so.
    fn restore_in_parts(&mut self, record: &KeyRecord) -> Result<(), String> {
        if self.existing != ExistingKeyPolicy::Refused && self.swept.insert(self.db) {
            self.remove_old_parts()?;
        }
        let name =
            String::from_utf8_lossy(&probe_key(PART_PREFIX.as_bytes(), slot_of(&record.key))).into_owned();
        let made = self.send_parts(record, name.as_bytes()).and_then(|()| self.settle(0));
        let made = made.and_then(|()| self.check_size(record, &name));
        let rename: &[u8] =
            if self.existing == ExistingKeyPolicy::Replaced { b"RENAME" } else { b"RENAMENX" };
        let renamed = made.and_then(|()| {
            frame(&mut self.out, &[rename, name.as_bytes(), &record.key]);
            self.sent(ExpectedReply::Key(record.db, record.key.clone()))?;
            self.settle(0)
        });
        // Gone already, unless something went wrong or the key was there.
        let removed = self.call(&[b"UNLINK", name.as_bytes()]).and_then(|()| self.settle(0));
        renamed.and(removed)
    }

    /// Deletes the unfinished values that an interrupted restore has left in the selected database. A user who may not scan keeps them.
    fn remove_old_parts(&mut self) -> Result<(), String> {
        self.settle(0)?;
        let (pattern, mut cursor) = (format!("{PART_PREFIX}:probe:[0-9a-f]*:[0-9]*"), "0".to_owned());
        while let Frame::Array(reply) =
            self.client.call(&["SCAN", &cursor, "MATCH", &pattern, "COUNT", "10000"])?
            && let [next, Frame::Array(names)] = &reply[..]
        {
            names.iter().try_for_each(|name| self.client.order(&["UNLINK", &text(name)]))?;
            cursor = text(next);
            if cursor == "0" {
                break;
            }
        }
        Ok(())
    }

    /// Fails unless the value under `name` has as many bytes or elements as the record. Those that expire may be gone.
    fn check_size(&mut self, record: &KeyRecord, name: &str) -> Result<(), String> {
        let (command, size, may_shrink) = match record.value.as_ref() {
            ValueRef::Str(text) => ("STRLEN", text.len() as u64, false),
            ValueRef::List(list) => ("LLEN", list.len() as u64, false),
            ValueRef::Hash(hash) => ("HLEN", hash.len() as u64, hash.next_expiry().is_some()),
            ValueRef::Set(set) => ("SCARD", set.len() as u64, set.next_expiry().is_some()),
            ValueRef::SortedSet(set) => ("ZCARD", set.len() as u64, false),
            ValueRef::Stream(stream) => ("XLEN", stream.len(), false),
            ValueRef::Extension(_) => ("EXISTS", 1, false),
        };
        let reply = text(&self.client.call(&[command, name])?);
        if RefusalKind::of(&reply) == RefusalKind::Forbidden {
            eprintln!("The size of '{}' was not checked: {reply}", record.key.escape_ascii());
            return Ok(());
        }
        match reply.parse::<u64>() {
            Ok(found) if found == size || (may_shrink && found < size) => Ok(()),
            found => Err(format!(
                "'{}' has not arrived whole: {command} is {}, and {size} in the backup. What was sent before stays",
                record.key.escape_ascii(),
                found.unwrap_or(0)
            )),
        }
    }

    fn send_parts(&mut self, record: &KeyRecord, name: &[u8]) -> Result<(), String> {
        if let ValueRef::Str(text) = record.value.as_ref() {
            let mut digits = itoa::Buffer::new();
            for part in text.as_bytes(&mut digits).chunks(VALUE_BYTES) {
                self.call(&[b"APPEND", name, part])?;
            }
            return match record.expire_ms {
                Some(at) => self.call(&[b"PEXPIREAT", name, at.to_string().as_bytes()]),
                None => Ok(()),
            };
        }
        let mut progress = PartPlace::default();
        loop {
            let from = self.out.len();
            let more =
                write_key_part(&mut self.out, name, record.value.as_ref(), record.expire_ms, &mut progress);
            for _ in 0..calls(&self.out[from..]) {
                self.awaited.push_back(ExpectedReply::Done);
            }
            self.pace()?;
            if !more {
                return Ok(());
            }
        }
    }

    /// Makes a call whose answer only matters if it is an error.
    fn call(&mut self, words: &[&[u8]]) -> Result<(), String> {
        frame(&mut self.out, words);
        self.sent(ExpectedReply::Done)
    }

    fn sent(&mut self, awaited: ExpectedReply) -> Result<(), String> {
        self.awaited.push_back(awaited);
        self.pace()
    }

    /// Sends the queued commands once there are enough of them, and reads replies if too many are outstanding.
    fn pace(&mut self) -> Result<(), String> {
        if self.out.len() < SEND_BYTES && self.awaited.len() < AHEAD {
            return Ok(());
        }
        self.flush()?;
        if self.bytes > AHEAD_BYTES {
            self.settle(0)
        } else if self.awaited.len() >= AHEAD {
            self.settle(AHEAD / 2)
        } else {
            Ok(())
        }
    }

    fn flush(&mut self) -> Result<(), String> {
        self.bytes += self.out.len();
        let sent = self.client.send_calls(&self.out).map_err(String::from);
        self.out.clear();
        self.out.shrink_to(2 * SEND_BYTES);
        sent
    }

    /// Sends the queued commands, and reads replies until at most `most` are outstanding. Fails if the server refused one.
    pub(super) fn settle(&mut self, most: usize) -> Result<(), String> {
        self.flush()?;
        let mut refusal = None;
        while self.awaited.len() > if refusal.is_none() { most } else { 0 } {
            let reply = self.client.receive()?;
            let exists = match &reply {
                // So RENAMENX and SET say that there is such a key.
                Frame::Integer(0) | Frame::Null => true,
                Frame::Error(error) => RefusalKind::of(error) == RefusalKind::KeyExists,
                _ => false,
            };
            match self.awaited.pop_front() {
                Some(ExpectedReply::Key(db, key)) if exists && self.existing == ExistingKeyPolicy::Kept => {
                    self.kept += 1;
                    // The restore goes on if the reader has gone.
                    let _ = writeln!(
                        std::io::stdout(),
                        "'{}' of database {db} is there already and stays as it is",
                        key.escape_ascii()
                    );
                }
                Some(ExpectedReply::Key(..)) if exists => {
                    refusal.get_or_insert_with(|| "BUSYKEY Target key name already exists.".to_owned());
                }
                _ if matches!(reply, Frame::Error(_)) => refusal = refusal.or(Some(text(&reply))),
                _ => {}
            }
        }
        self.bytes = 0;
        let Some(why) = refusal else { return Ok(()) };
        let hint = match RefusalKind::of(&why) == RefusalKind::KeyExists {
            true => ". Somebody writes there: add --merge to keep such keys, or --replace to replace them",
            false => "",
        };
        Err(format!("the server refuses: {why}{hint}. What was sent before stays"))
    }
}

fn has_expired(record: &KeyRecord) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    record.expire_ms.is_some_and(|at| at <= now)
}

/// True if a string of so many bytes is sent with RESTORE, to keep its idle time or frequency.
fn needs_payload(record: &KeyRecord, bytes: usize) -> bool {
    bytes <= VALUE_BYTES && (record.idle_s.is_some() || record.frequency.is_some())
}

/// Returns the DUMP payload of a value, and true if it is sent in one call.
fn payload(record: &KeyRecord, is_redoubt: bool) -> Result<(Vec<u8>, bool), String> {
    let value = match is_redoubt {
        true => dump(record.value.as_ref()),
        false => dump_as(record.value.as_ref(), VERSION_MIN_WRITTEN),
    };
    let value = value.map_err(|error| error.to_string())?;
    let whole_bytes = match record.value.as_ref() {
        ValueRef::Extension(value) if !value.rewrites_in_steps() => usize::MAX,
        _ => VALUE_BYTES,
    };
    let is_whole = value.len() <= whole_bytes;
    Ok((value, is_whole))
}

/// Adds what `KeySender::restore` will need for this key to the requirements.
pub(super) fn require(
    record: &KeyRecord,
    is_redoubt: bool,
    requirements: &mut TargetRequirements,
) -> Result<(), String> {
    let mut add = |value: ValueTransfer<'_>| requirements.add(record.db, &record.key, value);
    match record.value.as_ref() {
        _ if has_expired(record) => Ok(()),
        ValueRef::Str(text) if !needs_payload(record, text.len()) => {
            add(ValueTransfer::Text { bytes: text.len(), expires: record.expire_ms.is_some() })
        }
        value => {
            let (payload, is_whole) = payload(record, is_redoubt)?;
            // Only a payload shows whether another server has the module.
            let is_tried = is_whole || (!is_redoubt && matches!(value, ValueRef::Extension(_)));
            add(if is_tried {
                ValueTransfer::Payload(&payload)
            } else {
                ValueTransfer::Parts { bytes: payload.len() }
            })
        }
    }
}

/// Counts the calls in these bytes.
fn calls(mut bytes: &[u8]) -> usize {
    let mut count = 0;
    while let Some((words, mut rest)) = number(bytes, b'*') {
        for _ in 0..words {
            let Some((length, text)) = number(rest, b'$') else { return count };
            rest = text.get(length + 2..).unwrap_or_default();
        }
        (count, bytes) = (count + 1, rest);
    }
    count
}

/// Parses a RESP header line that begins with `mark`. Returns its number and the bytes after the line.
fn number(bytes: &[u8], mark: u8) -> Option<(usize, &[u8])> {
    let end = memchr::memchr(b'\n', bytes)?;
    let digits = bytes.get(1..end.checked_sub(1)?)?;
    (bytes.first() == Some(&mark)).then_some(())?;
    Some((std::str::from_utf8(digits).ok()?.parse().ok()?, &bytes[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted() {
        let mut out = Vec::new();
        for words in [&[&b"SET"[..], b"*1\r\n", b""][..], &[b"PING"], &[b"APPEND", b"k", b"\r\n$1"]] {
            frame(&mut out, words);
        }
        assert_eq!((calls(&out), calls(b"")), (3, 0));
    }
}
