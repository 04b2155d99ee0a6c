//! Writing big values a part at a time.

use super::extension::write_framed;
use super::kind;
use super::write_file::{KeyInfo, Writer};
use super::write_value::{kind_of, table_hash_kind, write_items, write_value};
use crate::Error;
use crate::part_cursor::PartPlace;
use redoubt_store::datatype::text_part::text_part_from;
use redoubt_store::{Str, ValueCursor, ValueRef};

impl Writer<Vec<u8>> {
    /// Writes the part of a key that begins at `place`, and moves that on. Returns whether there is more. The value must
    /// be the same from the first part to the last. Nothing else may be written between two parts, but another writer of
    /// records may write them. A part is some 64 KB, but not less than an element.
    ///
    /// # Errors
    /// As `key`.
    pub fn key_part(
        &mut self,
        key: &[u8],
        value: ValueRef<'_>,
        info: KeyInfo,
        progress: &mut PartPlace,
    ) -> Result<bool, Error> {
        progress
            .with_cursor(value, |cursor, progress| self.key_part_from(key, (value, cursor), info, progress))
    }

    /// Like `key_part`, for a value that may change between two parts, and is read through the cursor that follows it.
    ///
    /// # Errors
    /// As `key`.
    pub fn key_part_from(
        &mut self,
        key: &[u8],
        (value, cursor): (ValueRef<'_>, &mut ValueCursor),
        info: KeyInfo,
        progress: &mut PartPlace,
    ) -> Result<bool, Error> {
        let kind = kind_at_start(value, cursor, self.version());
        let is_first = !std::mem::replace(&mut progress.begun, true);
        if is_first {
            match cursor.stream_outline() {
                Some(outline) => self.beside(ValueRef::Stream(outline))?,
                None if cursor.follows_changes() => {}
                None => self.beside(value)?,
            }
            self.head(key, kind, info)?;
        }
        let out = self.output();
        match value {
            ValueRef::Str(text) if cursor.follows_changes() => {
                // If the string is a number by now, the cursor has kept all of it.
                let text = if let Str::Bytes(text) = text { text } else { &[] };
                let len = cursor.count();
                text_part_from(out, len, &mut progress.text, |range, is_last| {
                    cursor.read_text(text, range, is_last)
                })
            }
            ValueRef::Extension(value) => {
                write_framed(out, value, is_first, |out| value.write_part(out, &mut progress.extension))
            }
            _ if has_items(kind) => write_items(out, kind, (value, cursor), is_first),
            // Flat encodings, which settings keep small.
            _ => write_value(out, kind, value).map(|()| false),
        }
    }
}

/// Returns the type that a value is written as, for the state that it had when the cursor began.
fn kind_at_start(value: ValueRef<'_>, cursor: &ValueCursor, version: u32) -> u8 {
    match value {
        ValueRef::Hash(_) if cursor.follows_changes() => table_hash_kind(cursor.soonest_expiry(), version),
        ValueRef::Set(_) if cursor.follows_changes() => kind::SET,
        ValueRef::SortedSet(_) if cursor.follows_changes() => kind::ZSET,
        _ => kind_of(value, version),
    }
}

/// True for the types that are written item by item.
fn has_items(kind: u8) -> bool {
    use kind::{
        HASH, HASH_TIMED, LIST_OF_LISTPACKS, SET, STREAM_2, STREAM_3, STREAM_4, VALKEY_HASH_TIMED, ZSET,
    };
    matches!(
        kind,
        LIST_OF_LISTPACKS
            | SET
            | ZSET
            | HASH
            | HASH_TIMED
            | VALKEY_HASH_TIMED
            | STREAM_2
            | STREAM_3
            | STREAM_4
    )
}
