//! Finds the end of a key and its value without decoding them, so that one thread reads a file and others decode it.

use super::extension::format_with_byte;
use super::{RdbDialect, kind, mark};
use redoubt_store::Extension;
use redoubt_store::datatype::rdb::RdbSkip;
use std::ops::Range;

/// The reason why the end of a key's record in an RDB file could not be found without decoding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SplitError {
    /// The record extends past the available bytes.
    Short,
    /// The record is not a key, or is damaged; the decoder will tell which.
    Other,
}

/// Result of skipping over a part of an RDB record without decoding it.
type SplitResult<T> = Result<T, SplitError>;

/// The byte ranges of a key and its undecoded value in RDB data, with the type byte, expiry and eviction metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Spans {
    pub(super) kind: u8,
    pub(super) key: Range<usize>,
    pub(super) value: Range<usize>,
    pub(super) expire_ms: Option<i64>,
    pub(super) idle_s: Option<u64>,
    pub(super) frequency: Option<u8>,
}

/// Finds the key record that begins at `at` without decoding its value. Returns its metadata and the byte ranges of key
/// and value.
pub(super) fn split(bytes: &[u8], at: usize, dialect: RdbDialect) -> SplitResult<Spans> {
    let mut cursor = SplitCursor { bytes, at };
    let mut spans = Spans::default();
    loop {
        match cursor.byte()? {
            mark::EXPIRE_MS => spans.expire_ms = Some(i64::from_le_bytes(cursor.array()?)),
            mark::EXPIRE_S => {
                spans.expire_ms = Some(i64::from(i32::from_le_bytes(cursor.array()?)) * 1000);
            }
            mark::IDLE => spans.idle_s = Some(cursor.length()?),
            mark::FREQUENCY => spans.frequency = Some(cursor.byte()?),
            // A slot and how many keys it has: of use for nothing here.
            mark::SLOT_INFO => cursor.lengths(3)?,
            byte if byte >= mark::NOT_EVICTED => return Err(SplitError::Other),
            byte => {
                spans.kind = dialect.kind(byte);
                break;
            }
        }
    }
    let start = cursor.at;
    cursor.string()?;
    spans.key = start..cursor.at;
    cursor.value(spans.kind)?;
    spans.value = spans.key.end..cursor.at;
    Ok(spans)
}

/// Returns the contents of an RDB string without its length prefix, or `None` if it is compressed or integer-encoded.
pub(super) fn plain(string: &[u8]) -> Option<&[u8]> {
    let mut cursor = SplitCursor { bytes: string, at: 0 };
    if string.first()? >> 6 == 3 {
        return None;
    }
    cursor.length().ok()?;
    string.get(cursor.at..)
}

/// A position in RDB bytes, for skipping over a key and its value without decoding them.
struct SplitCursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl RdbSkip for SplitCursor<'_> {
    type Error = SplitError;

    #[inline]
    fn skip(&mut self, len: u64) -> SplitResult<()> {
        let left = self.bytes.len() - self.at;
        if len > left as u64 {
            return Err(SplitError::Short);
        }
        self.at += len as usize;
        Ok(())
    }

    #[inline]
    fn length(&mut self) -> SplitResult<u64> {
        let first = self.byte()?;
        self.length_after(first)
    }

    #[inline]
    fn string(&mut self) -> SplitResult<()> {
        let first = self.byte()?;
        match first {
            0xC0 => self.skip(1),
            0xC1 => self.skip(2),
            0xC2 => self.skip(4),
            0xC3 => {
                let packed = self.length()?;
                self.length()?;
                self.skip(packed)
            }
            _ => {
                let len = self.length_after(first)?;
                self.skip(len)
            }
        }
    }
}

impl SplitCursor<'_> {
    #[inline]
    fn byte(&mut self) -> SplitResult<u8> {
        let byte = self.bytes.get(self.at).copied().ok_or(SplitError::Short)?;
        self.at += 1;
        Ok(byte)
    }

    fn array<const N: usize>(&mut self) -> SplitResult<[u8; N]> {
        let bytes = self.bytes[self.at..].first_chunk::<N>().ok_or(SplitError::Short)?;
        self.at += N;
        Ok(*bytes)
    }

    #[inline]
    fn length_after(&mut self, first: u8) -> SplitResult<u64> {
        Ok(match (first >> 6, first) {
            (0, _) => first.into(),
            (1, _) => u64::from(first & 0x3F) << 8 | u64::from(self.byte()?),
            (_, 0x80) => u32::from_be_bytes(self.array()?).into(),
            (_, 0x81) => u64::from_be_bytes(self.array()?),
            _ => return Err(SplitError::Other),
        })
    }

    fn lengths(&mut self, count: u64) -> SplitResult<()> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    fn strings(&mut self, count: u64) -> SplitResult<()> {
        (0..count).try_for_each(|_| self.string())
    }

    /// Calls `skip` as often as the length here says.
    fn each(&mut self, skip: impl Fn(&mut Self) -> SplitResult<()>) -> SplitResult<()> {
        let count = self.length()?;
        (0..count).try_for_each(|_| skip(self))
    }

    fn value(&mut self, kind: u8) -> SplitResult<()> {
        match kind {
            kind::STRING
            | kind::HASH_ZIPMAP
            | kind::LIST_ZIPLIST
            | kind::SET_INTSET
            | kind::ZSET_ZIPLIST
            | kind::HASH_ZIPLIST
            | kind::HASH_LISTPACK
            | kind::ZSET_LISTPACK
            | kind::SET_LISTPACK
            | kind::HASH_TIMED_LISTPACK_OLD => self.string(),
            kind::LIST | kind::SET | kind::LIST_OF_ZIPLISTS => self.each(SplitCursor::string),
            kind::HASH => self.each(|cursor| cursor.strings(2)),
            kind::ZSET => self.each(|cursor| {
                cursor.string()?;
                cursor.skip(8)
            }),
            kind::ZSET_TEXT => self.each(|cursor| {
                cursor.string()?;
                let len = cursor.byte()?;
                if len < 253 { cursor.skip(len.into()) } else { Ok(()) }
            }),
            kind::LIST_OF_LISTPACKS => self.each(|cursor| {
                cursor.length()?;
                cursor.string()
            }),
            kind::STREAM_1 | kind::STREAM_2 | kind::STREAM_3 | kind::STREAM_4 | kind::STREAM_5 => {
                self.stream(kind)
            }
            kind::HASH_TIMED | kind::HASH_TIMED_OLD => {
                if kind == kind::HASH_TIMED {
                    self.skip(8)?;
                }
                self.each(|cursor| {
                    cursor.length()?;
                    cursor.strings(2)
                })
            }
            kind::VALKEY_HASH_TIMED => self.each(|cursor| {
                cursor.strings(2)?;
                cursor.skip(8)
            }),
            kind::HASH_TIMED_LISTPACK => {
                self.skip(8)?;
                self.string()
            }
            _ => format_with_byte(kind)
                .and_then(|format| Extension::skip(self, format))
                .unwrap_or(Err(SplitError::Other)),
        }
    }

    fn stream(&mut self, kind: u8) -> SplitResult<()> {
        self.each(|cursor| cursor.strings(2))?;
        // Length and last id; then the first id, the greatest deleted one, and how many entries there ever were.
        self.lengths(if kind == kind::STREAM_1 { 3 } else { 8 })?;
        self.each(|cursor| {
            cursor.string()?;
            cursor.lengths(if kind == kind::STREAM_1 { 2 } else { 3 })?;
            // Pending entries: id, time, deliveries.
            cursor.each(|cursor| {
                cursor.skip(24)?;
                cursor.length().map(drop)
            })?;
            // Consumers: name, times, ids.
            cursor.each(|cursor| {
                cursor.string()?;
                cursor.skip(if kind >= kind::STREAM_3 { 16 } else { 8 })?;
                cursor.each(|cursor| cursor.skip(16))
            })?;
            // Released entries: ids.
            if kind == kind::STREAM_5 { cursor.each(|cursor| cursor.skip(16)) } else { Ok(()) }
        })?;
        if kind >= kind::STREAM_4 { self.producers() } else { Ok(()) }
    }

    /// Splits off the remembered messages of idempotent producers: two limits, ids by producer, two counters.
    fn producers(&mut self) -> SplitResult<()> {
        self.lengths(2)?;
        self.each(|cursor| {
            cursor.string()?;
            cursor.each(|cursor| {
                cursor.string()?;
                cursor.lengths(2)
            })
        })?;
        self.lengths(2)
    }
}
