//! Strings copied under the lock of their partition.

use crate::entry::{KeyEntry, Str};
use crate::keyspace::CutKey;
use crate::value::ValueRef;

/// Strings that are longer are saved where they are, bytes.
const TEXT_BYTES_MAX: usize = 16 * 1024;

/// The value of a `CopiedString`: an integer, or the length of its text in the shared buffer.
enum CopiedValue {
    Int(i64),
    /// As many bytes, behind those of the key.
    Bytes(usize),
}

/// One string key copied for a snapshot: its key length, value and metadata. The bytes are in `CopiedStrings`.
struct CopiedString {
    key: usize,
    text: CopiedValue,
    expire_ms: Option<i64>,
    access: u32,
    is_blessed: bool,
}

/// String keys and their values, copied under the partition's lock so that a snapshot can save them after unlocking.
#[derive(Default)]
pub(super) struct CopiedStrings {
    rows: Vec<CopiedString>,
    /// Keys and texts, row by row.
    bytes: Vec<u8>,
}

impl CopiedStrings {
    /// Copies a short string entry into this buffer and returns the number of bytes copied, at least 1. Returns `None`
    /// for a long string or another type.
    pub(super) fn take(&mut self, entry: KeyEntry) -> Option<usize> {
        let string = entry.as_str()?;
        let text = match string {
            Str::Int(value) => CopiedValue::Int(value),
            Str::Bytes(bytes) if bytes.len() > TEXT_BYTES_MAX => return None,
            Str::Bytes(bytes) => CopiedValue::Bytes(bytes.len()),
        };
        let before = self.bytes.len();
        let key = entry.key();
        self.bytes.extend_from_slice(key);
        if let Str::Bytes(bytes) = string {
            self.bytes.extend_from_slice(bytes);
        }
        let (expire_ms, access, is_blessed) = (entry.expire_ms(), entry.clock(), entry.is_blessed());
        self.rows.push(CopiedString { key: key.len(), text, expire_ms, access, is_blessed });
        // At least what a key takes in a file.
        Some((self.bytes.len() - before).max(1))
    }

    /// Calls `show` with each copied key and value, giving 0 as its database.
    pub(super) fn each(&self, mut show: impl FnMut(CutKey<'_>)) {
        let mut rest = self.bytes.as_slice();
        for row in &self.rows {
            let (key, behind) = rest.split_at(row.key);
            let (string, behind) = match row.text {
                CopiedValue::Int(value) => (Str::Int(value), behind),
                CopiedValue::Bytes(len) => (Str::Bytes(&behind[..len]), &behind[len..]),
            };
            rest = behind;
            let CopiedString { expire_ms, access, is_blessed, .. } = *row;
            show(CutKey { db: 0, key, value: ValueRef::Str(string), expire_ms, access, is_blessed });
        }
    }

    /// Number of copied strings.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Forgets all, keeping the memory.
    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.bytes.clear();
    }
}
