//! Reads a value back that was put together from parts, and compares its content with the backup's.

use crate::connection::{RefusalKind, RemoteError, RemoteServer};
use redoubt_client::remote::{Frame, text};
use redoubt_persistence::rdb::KeyRecord;
use redoubt_store::{StreamId, ValueRef};
use std::time::{SystemTime, UNIX_EPOCH};

/// Most elements, and most bytes beyond the last element, that one call reads.
const PAGE_ELEMENTS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// One element of a value in the backup, or one piece of a string.
struct SavedElement {
    /// The field, member or id by which it is read, or its position.
    name: Vec<u8>,
    /// The reply that shows it.
    reply: Frame,
    bytes: usize,
    expire_ms: Option<i64>,
}

impl SavedElement {
    fn new(name: Vec<u8>, content: Vec<u8>, expire_ms: Option<i64>) -> SavedElement {
        SavedElement { bytes: name.len() + content.len(), name, reply: Frame::BulkString(content), expire_ms }
    }
}

pub(super) fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// Returns the time at which a key is gone: by its own expiry, or with the last of its fields or members.
pub(super) fn end_of(record: &KeyRecord) -> Option<i64> {
    let last = match record.value.as_ref() {
        ValueRef::Hash(hash) if hash.next_expiry().is_some() => {
            hash.timed_fields().try_fold(0, |last, (.., at)| Some(at?.max(last)))
        }
        ValueRef::Set(set) if set.expiries().count() == set.len() => set.expiries().map(|(_, at)| at).max(),
        _ => None,
    };
    record.expire_ms.into_iter().chain(last).min()
}

/// Returns the time by which a server lets keys expire, or this machine's if the server does not tell it.
pub(super) fn time_of(server: &mut RemoteServer) -> Result<i64, RemoteError> {
    let Frame::Array(parts) = server.call(&["TIME"])? else { return Ok(unix_ms()) };
    let numbers = Vec::from_iter(parts.iter().filter_map(|part| text(part).parse::<i64>().ok()));
    Ok(if let [seconds, micros] = numbers[..] { seconds * 1000 + micros / 1000 } else { unix_ms() })
}

fn elements(value: ValueRef<'_>) -> Box<dyn Iterator<Item = SavedElement> + '_> {
    let position = |at: usize| at.to_string().into_bytes();
    match value {
        ValueRef::Str(_) | ValueRef::Extension(_) => Box::new(std::iter::empty()),
        ValueRef::List(list) => Box::new(
            list.iter()
                .enumerate()
                .map(move |(at, item)| SavedElement::new(position(at), item.to_vec(), None)),
        ),
        ValueRef::Hash(hash) => Box::new(
            hash.timed_fields()
                .map(|(field, value, at)| SavedElement::new(field.to_vec(), value.to_vec(), at)),
        ),
        ValueRef::Set(set) => Box::new(set.iter().map(move |member| {
            let name = member.to_vec();
            SavedElement {
                bytes: name.len(),
                reply: Frame::Integer(1),
                expire_ms: set.expiry_of(&name).flatten(),
                name,
            }
        })),
        ValueRef::SortedSet(set) => Box::new(
            set.iter()
                .map(|(member, score)| SavedElement::new(member.to_vec(), score.to_string().into(), None)),
        ),
        ValueRef::Stream(stream) => Box::new(stream.range(StreamId::MIN, StreamId::MAX).map(|entry| {
            let name = format!("{}-{}", entry.id.ms, entry.id.seq).into_bytes();
            let words =
                Vec::from_iter(entry.fields.flat_map(|(name, value)| [name.to_vec(), value.to_vec()]));
            let bytes = words.iter().map(Vec::len).sum();
            let fields = Frame::Array(words.into_iter().map(Frame::BulkString).collect());
            SavedElement {
                reply: Frame::Array(vec![Frame::BulkString(name.clone()), fields]),
                name,
                bytes,
                expire_ms: None,
            }
        })),
    }
}

/// Compares the value of a key with that of the backup.
pub(super) struct ValueCheck<'c> {
    pub(super) server: &'c mut RemoteServer,
    pub(super) key: &'c [u8],
    pub(super) saved: ValueRef<'c>,
}

impl ValueCheck<'_> {
    /// Returns the first difference. Fields and members that have expired may be gone. A user who may not read is told so.
    pub(super) fn difference(mut self, shown: &[u8]) -> Result<Option<String>, RemoteError> {
        match self.compare() {
            Err(error) if error.refusal() == Some(RefusalKind::Forbidden) => {
                eprintln!("The content of '{}' was not checked: {error}", shown.escape_ascii());
                Ok(None)
            }
            outcome => outcome,
        }
    }

    fn compare(&mut self) -> Result<Option<String>, RemoteError> {
        let (count, read) = match self.saved {
            ValueRef::Str(saved) => return self.compare_text(saved.as_bytes(&mut itoa::Buffer::new())),
            ValueRef::List(_) => ("LLEN", "LRANGE"),
            ValueRef::Hash(_) => ("HLEN", "HMGET"),
            ValueRef::Set(_) => ("SCARD", "SMISMEMBER"),
            ValueRef::SortedSet(_) => ("ZCARD", "ZMSCORE"),
            ValueRef::Stream(_) => ("XLEN", "XRANGE"),
            ValueRef::Extension(_) => unreachable!("these values are sent whole, with a checksum"),
        };
        let (mut page, mut bytes, mut total) = (Vec::new(), 0, 0);
        let mut elements = elements(self.saved).peekable();
        while let Some(element) = elements.next() {
            (bytes, total) = (bytes + element.bytes, total + 1);
            page.push(element);
            if page.len() == PAGE_ELEMENTS || bytes >= PAGE_BYTES || elements.peek().is_none() {
                if let Some(difference) = self.compare_page(read, &std::mem::take(&mut page))? {
                    return Ok(Some(difference));
                }
                bytes = 0;
            }
        }
        // All elements of the backup are there, so only a surplus is left to find.
        Ok(match self.server.run(&[count.as_bytes(), self.key])? {
            Frame::Integer(found) if found <= total => None,
            found => Some(format!("{count} is {}, and {total} in the backup", text(&found))),
        })
    }

    fn compare_text(&mut self, saved: &[u8]) -> Result<Option<String>, RemoteError> {
        for (number, piece) in saved.chunks(PAGE_BYTES).enumerate() {
            let first = number * PAGE_BYTES;
            // The last call reads on to the end, so that it shows a surplus.
            let last = if first + piece.len() == saved.len() { -1 } else { (first + piece.len() - 1) as i64 };
            let (first_word, last_word) = (first.to_string(), last.to_string());
            let found =
                self.server.run(&[b"GETRANGE", self.key, first_word.as_bytes(), last_word.as_bytes()])?;
            if !matches!(found, Frame::BulkString(found) if found == piece) {
                return Ok(Some(format!("the bytes from {first} on differ")));
            }
        }
        Ok(None)
    }

    fn compare_page(&mut self, command: &str, page: &[SavedElement]) -> Result<Option<String>, RemoteError> {
        let mut call = vec![command.as_bytes(), self.key];
        match self.saved {
            ValueRef::List(_) | ValueRef::Stream(_) => {
                call.extend([&page[0], &page[page.len() - 1]].map(|end| &*end.name))
            }
            _ => call.extend(page.iter().map(|element| &*element.name)),
        }
        let Frame::Array(found) = self.server.run(&call)? else {
            return Ok(Some(format!("{command} has no list")));
        };
        let has_scores = matches!(self.saved, ValueRef::SortedSet(_));
        let mut now = None;
        for (at, element) in page.iter().enumerate() {
            let found = found.get(at).unwrap_or(&Frame::Null);
            let is_same = match has_scores {
                true => text(found).parse::<f64>() == text(&element.reply).parse(),
                false => *found == element.reply,
            };
            let has_expired = match element.expire_ms {
                Some(at) if !is_same && matches!(found, Frame::Null | Frame::Integer(0)) => {
                    at <= *now.insert(now.map_or_else(|| time_of(self.server), Ok)?)
                }
                _ => false,
            };
            if !is_same && !has_expired {
                let name = element.name[..element.name.len().min(100)].escape_ascii();
                return Ok(Some(format!("the element '{name}' differs or is missing")));
            }
        }
        Ok(None)
    }
}
