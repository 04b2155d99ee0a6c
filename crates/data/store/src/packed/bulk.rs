//! Sequences made of many entries at once, such as those of a listpack in a file.

use super::format::{EncodedEntry, PackedValue, parse_int};
use super::{Packed, PackedSequence};
use crate::buffer::Buffer;

impl<const BACK: bool> PackedSequence<BACK> {
    /// Builds a sequence of these values, reserving `bytes` bytes for them.
    pub fn from_values<'v>(values: impl Iterator<Item = PackedValue<'v>>, bytes: usize) -> Self {
        let (mut entries, mut count) = (Vec::with_capacity(bytes), 0);
        for value in values {
            let entry = match value {
                PackedValue::Int(int) => EncodedEntry::int(int),
                PackedValue::Bytes(text) => EncodedEntry::new(text),
            };
            entry.with_back_if(BACK).append(&mut entries);
            count += 1;
        }
        Self::from_parts(Buffer::Own(entries), count)
    }
}

impl Packed {
    /// Builds a sequence by copying listpack entries (no header, no end mark) that decode to exactly `values`. Returns
    /// `None` unless each is encoded as it would be here, since entries are found by comparing their encodings.
    pub fn from_encoded(entries: &[u8], values: &[PackedValue<'_>]) -> Option<Packed> {
        let mut at = 0;
        for value in values {
            let entry = match value {
                PackedValue::Int(int) => EncodedEntry::int(*int),
                PackedValue::Bytes(text) if parse_int(text).is_some() => return None,
                PackedValue::Bytes(text) => EncodedEntry::bytes(text),
            };
            let found = entries.get(at..at + entry.len())?;
            let (head, rest) = found.split_at(entry.head_len as usize);
            let back = &rest[entry.payload.len()..];
            if head != &entry.head[..head.len()] || back != &entry.back[..back.len()] {
                return None;
            }
            at += entry.len();
        }
        (at == entries.len()).then(|| Packed::from_parts(Buffer::Own(entries.to_vec()), values.len()))
    }
}
