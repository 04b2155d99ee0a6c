//! Sends keys to a server that clients may be writing to: many at a time, and large values in parts.

use super::large_values::{ValueCheck, end_of, time_of, unix_ms};
use crate::connection::{RefusalKind, RemoteServer, probe_key};
use crate::migrate::requirements::{TargetRequirements, ValueTransfer, payload_version, readable_payload};
use redoubt_client::remote::{Frame, slot_of, text};
use redoubt_engine::log::frame;
use redoubt_persistence::PartPlace;
use redoubt_persistence::aof::write_key_part;
use redoubt_persistence::rdb::{KeyRecord, RestoreCall, VERSION_MIN_WRITTEN, dump, dump_as};
use redoubt_store::ValueRef;
use redoubt_store::search::OwnedCall;
use std::io::Write;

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
    /// The same for a call about a key that may have expired since it was sent.
    DoneUnlessGone,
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

/// The form in which a server reads values.
#[derive(Clone, Copy)]
pub(super) struct TargetFormat {
    /// True for Redoubt, which reads exact dumps. Others get the oldest version that has the value.
    is_redoubt: bool,
    /// The version of a server that is no Redoubt. Valkey has its own for hashes whose fields expire.
    version: Option<u32>,
}

impl TargetFormat {
    pub(super) fn of(server: &mut RemoteServer) -> Result<TargetFormat, String> {
        Ok(TargetFormat { is_redoubt: server.is_redoubt()?, version: payload_version(server)? })
    }
}

/// A pipelined connection that sends the keys of a restore to one server, with its unsent commands and awaited replies.
pub(super) struct KeySender {
    client: RemoteServer,
    existing: ExistingKeyPolicy,
    format: TargetFormat,
    db: u64,
    out: Vec<u8>,
    awaited: std::collections::VecDeque<ExpectedReply>,
    /// Bytes that were sent for those.
    bytes: usize,
    /// The databases that have no parts of an interrupted restore.
    swept: std::collections::BTreeSet<u64>,
    /// Keys that the server had, and that stayed.
    pub(super) kept: u64,
}

impl KeySender {
    pub(super) fn new(client: RemoteServer, existing: ExistingKeyPolicy, format: TargetFormat) -> KeySender {
        let (out, awaited) = (Vec::new(), std::collections::VecDeque::new());
        KeySender {
            client,
            existing,
            format,
            db: 0,
            out,
            awaited,
            bytes: 0,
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
        let outcome = self.restore_value(record)?;
        if record.is_blessed {
            frame(&mut self.out, &[b"BLESS", b"SET", &record.key, b"NO-EVICT"]);
            self.sent(ExpectedReply::DoneUnlessGone)?;
        }
        Ok(outcome)
    }

    /// Creates a compaction rule of a time series, after all keys. Redoubt has got it with the series, and a key that was kept is not changed.
    pub(super) fn create_rule(&mut self, call: &OwnedCall) -> Result<(), String> {
        let why = match self.existing {
            _ if self.format.is_redoubt => return Ok(()),
            ExistingKeyPolicy::Kept => "--merge adds no rules on this server".to_owned(),
            _ => match self.client.call(call)? {
                Frame::Error(why) => why,
                _ => return Ok(()),
            },
        };
        eprintln!(
            "The rule from '{}' to '{}' is left out: {why}",
            call[1].escape_ascii(),
            call[2].escape_ascii()
        );
        Ok(())
    }

    fn restore_value(&mut self, record: &KeyRecord) -> Result<RestoreOutcome, String> {
        if let ValueRef::Str(text) = record.value.as_ref()
            && !needs_payload(record, text.len())
            && text.len() <= VALUE_BYTES
        {
            self.set(record, text.as_bytes(&mut itoa::Buffer::new()));
            return self.sent_key(record);
        }
        let (value, is_whole) = payload(record, self.format)?;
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
        self.sent_key(record)
    }

    fn sent_key(&mut self, record: &KeyRecord) -> Result<RestoreOutcome, String> {
        self.sent(ExpectedReply::Key(record.db, record.key.clone())).map(|()| RestoreOutcome::Restored)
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

    /// Restores a large value in parts under a new name in the same hash slot, checks its content, and renames it.
    /// An existing key is replaced only if the policy says so.
    fn restore_in_parts(&mut self, record: &KeyRecord) -> Result<RestoreOutcome, String> {
        if self.existing != ExistingKeyPolicy::Refused && self.swept.insert(self.db) {
            self.remove_old_parts()?;
        }
        let name =
            String::from_utf8_lossy(&probe_key(PART_PREFIX.as_bytes(), slot_of(&record.key))).into_owned();
        let made = self.send_parts(record, name.as_bytes()).and_then(|()| self.settle(0));
        let renamed =
            made.and_then(|()| self.check_content(record, &name)).and_then(|()| self.rename(record, &name));
        // Gone already, unless something went wrong or the key was there.
        let removed = self.call(&[b"UNLINK", name.as_bytes()]).and_then(|()| self.settle(0));
        renamed.and_then(|outcome| removed.map(|()| outcome))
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

    fn check_content(&mut self, record: &KeyRecord, name: &str) -> Result<(), String> {
        let check =
            ValueCheck { server: &mut self.client, key: name.as_bytes(), saved: record.value.as_ref() };
        match check.difference(&record.key)? {
            None => Ok(()),
            Some(difference) => Err(format!(
                "'{}' has not arrived whole: {difference}. What was sent before stays",
                record.key.escape_ascii()
            )),
        }
    }

    /// Gives a checked value its expiry and its name. It may expire on the way, and then nothing is left to rename.
    fn rename(&mut self, record: &KeyRecord, name: &str) -> Result<RestoreOutcome, String> {
        if let Some(at) = record.expire_ms {
            self.client.order(&["PEXPIREAT", name, &at.to_string()])?;
        }
        let rename: &[u8] =
            if self.existing == ExistingKeyPolicy::Replaced { b"RENAME" } else { b"RENAMENX" };
        let reply = self.client.call(&[rename, name.as_bytes(), &record.key])?;
        if let (true, Some(end)) = (is_no_such_key(&reply), end_of(record))
            && end <= time_of(&mut self.client)?
        {
            return Ok(RestoreOutcome::Expired);
        }
        let refusal = self.judge(ExpectedReply::Key(record.db, record.key.clone()), &reply);
        refusal.map_or(Ok(RestoreOutcome::Restored), |why| Err(with_remedy(&why)))
    }

    fn send_parts(&mut self, record: &KeyRecord, name: &[u8]) -> Result<(), String> {
        if let ValueRef::Str(text) = record.value.as_ref() {
            let mut digits = itoa::Buffer::new();
            let mut parts = text.as_bytes(&mut digits).chunks(VALUE_BYTES);
            return parts.try_for_each(|part| self.call(&[b"APPEND", name, part]));
        }
        let mut progress = PartPlace::default();
        loop {
            let from = self.out.len();
            let more = write_key_part(&mut self.out, name, record.value.as_ref(), None, &mut progress);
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
            let expected = self.awaited.pop_front().expect("a reply is awaited");
            refusal = refusal.or(self.judge(expected, &reply));
        }
        self.bytes = 0;
        refusal.map_or(Ok(()), |why| Err(with_remedy(&why)))
    }

    /// Returns the refusal that a reply means, if any, and names a key that stays.
    fn judge(&mut self, expected: ExpectedReply, reply: &Frame) -> Option<String> {
        let exists = match reply {
            // So RENAMENX and SET say that there is such a key.
            Frame::Integer(0) | Frame::Null => true,
            Frame::Error(error) => RefusalKind::of(error) == RefusalKind::KeyExists,
            _ => false,
        };
        match expected {
            ExpectedReply::Key(db, key) if exists && self.existing == ExistingKeyPolicy::Kept => {
                self.kept += 1;
                // The restore goes on if the reader has gone.
                let _ = writeln!(
                    std::io::stdout(),
                    "'{}' of database {db} is there already and stays as it is",
                    key.escape_ascii()
                );
                None
            }
            ExpectedReply::Key(..) if exists => Some("BUSYKEY Target key name already exists.".to_owned()),
            ExpectedReply::DoneUnlessGone if is_no_such_key(reply) => None,
            _ => matches!(reply, Frame::Error(_)).then(|| text(reply)),
        }
    }
}

fn is_no_such_key(reply: &Frame) -> bool {
    matches!(reply, Frame::Error(error) if RefusalKind::of(error) == RefusalKind::NoSuchKey)
}

/// Returns the error of a restore for a refusal of the server.
fn with_remedy(why: &str) -> String {
    let hint = match RefusalKind::of(why) == RefusalKind::KeyExists {
        true => ". Somebody writes there: add --merge to keep such keys, or --replace to replace them",
        false => "",
    };
    format!("the server refuses: {why}{hint}. What was sent before stays")
}

fn has_expired(record: &KeyRecord) -> bool {
    end_of(record).is_some_and(|at| at <= unix_ms())
}

/// True if a string of so many bytes is sent with RESTORE, to keep its idle time or frequency.
fn needs_payload(record: &KeyRecord, bytes: usize) -> bool {
    bytes <= VALUE_BYTES && (record.idle_s.is_some() || record.frequency.is_some())
}

/// Returns the DUMP payload of a value, and true if it is sent in one call.
fn payload(record: &KeyRecord, format: TargetFormat) -> Result<(Vec<u8>, bool), String> {
    let value = match format.is_redoubt {
        true => dump(record.value.as_ref()),
        false => dump_as(record.value.as_ref(), VERSION_MIN_WRITTEN),
    };
    let value = readable_payload(value.map_err(|error| error.to_string())?, format.version);
    // No commands build the same vector set or time series, and a JSON document would be packed anew for each part.
    let is_whole = value.len() <= VALUE_BYTES || matches!(record.value.as_ref(), ValueRef::Extension(_));
    Ok((value, is_whole))
}

/// Adds what `KeySender::restore` will need for this key to the requirements.
pub(super) fn require(
    record: &KeyRecord,
    format: TargetFormat,
    requirements: &mut TargetRequirements,
) -> Result<(), String> {
    let mut add = |value: ValueTransfer<'_>| requirements.add(record.db, &record.key, value);
    match record.value.as_ref() {
        _ if has_expired(record) => Ok(()),
        ValueRef::Str(text) if !needs_payload(record, text.len()) => {
            add(ValueTransfer::Text { bytes: text.len(), expires: record.expire_ms.is_some() })
        }
        value => {
            let (payload, is_whole) = payload(record, format)?;
            let has_expiring_parts = match value {
                ValueRef::Hash(hash) => hash.next_expiry().is_some(),
                ValueRef::Set(set) => set.next_expiry().is_some(),
                _ => false,
            };
            // Only a payload shows whether another server has such expiries.
            add(if is_whole || (has_expiring_parts && !format.is_redoubt) {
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
