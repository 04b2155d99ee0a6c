//! Writing big values a part at a time.

use super::extension::write_framed;
use super::kind;
use super::output::RdbOutput;
use super::write_file::{KeyInfo, Writer};
use super::write_stream::write_stream_part;
use super::write_value::{kind_of, write_node, write_value};
use crate::Error;
use crate::part_cursor::{BYTES, ELEMENTS, PartPlace};
use redoubt_store::datatype::text_part::text_part;
use redoubt_store::{Hash, List, SortedSet, Str, ValueRef};

/// Members of a set between two looks at how much was written.
const MEMBERS: usize = 16;

/// An RDB writer into memory, for one part of a big value.
type PartOutput = RdbOutput<Vec<u8>>;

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
        let kind = kind_of(value, self.version());
        let first = !std::mem::replace(&mut progress.begun, true);
        if first {
            self.beside(value)?;
            self.head(key, kind, info)?;
        }
        let out = self.output();
        match (kind, value) {
            (kind::STRING, ValueRef::Str(Str::Bytes(text))) => text_part(out, text, &mut progress.text),
            (kind::LIST_OF_LISTPACKS, ValueRef::List(list)) => list_part(out, list, first, progress),
            (kind::SET, ValueRef::Set(set)) => {
                if first {
                    out.length(set.len() as u64);
                }
                scanned(out, progress, |out, cursor, failed| {
                    set.scan(cursor, MEMBERS, |member| note(failed, out.value(member)))
                })
            }
            (kind::HASH, ValueRef::Hash(hash)) => {
                if first {
                    out.length(hash.len() as u64);
                }
                scanned(out, progress, |out, cursor, failed| {
                    hash.scan(cursor, i64::MIN, |field, value| {
                        note(failed, out.value(field).and_then(|()| out.value(value)));
                    })
                })
            }
            (kind::HASH_TIMED, ValueRef::Hash(hash)) => timed_part(out, hash, first, progress),
            (kind::VALKEY_HASH_TIMED, ValueRef::Hash(hash)) => {
                if first {
                    out.length(hash.len() as u64);
                }
                scanned(out, progress, |out, cursor, failed| {
                    hash.scan_timed(cursor, |field, value, expiry| {
                        note(failed, out.value(field).and_then(|()| out.value(value)));
                        out.millis(expiry.unwrap_or(-1));
                    })
                })
            }
            (kind::ZSET, ValueRef::SortedSet(zset)) => sorted_set_part(out, zset, first, progress),
            (_, ValueRef::Extension(value)) => {
                write_framed(out, value, first, |out| value.write_part(out, &mut progress.extension))
            }
            (_, ValueRef::Stream(stream)) => write_stream_part(out, kind, stream, progress),
            // Flat encodings, which settings keep small.
            _ => write_value(out, kind, value).map(|()| false),
        }
    }
}

fn sorted_set_part(
    out: &mut PartOutput,
    zset: &SortedSet,
    first: bool,
    progress: &mut PartPlace,
) -> Result<bool, Error> {
    if first {
        out.length(zset.len() as u64);
    }
    // From the highest down, as a whole one is written.
    let left = zset.len().saturating_sub(progress.at as usize);
    let limit = out.position() + BYTES;
    for (member, score) in zset.range(left.saturating_sub(ELEMENTS)..left, true) {
        out.value(member)?;
        out.raw(&score.to_le_bytes())?;
        progress.at += 1;
        if out.position() >= limit {
            break;
        }
    }
    Ok((progress.at as usize) < zset.len())
}

fn note(failed: &mut Option<Error>, result: Result<(), Error>) {
    if let Err(error) = result {
        failed.get_or_insert(error);
    }
}

/// Calls `scan` with successive cursors until one part's worth is written. Saves the cursor in `progress` and returns
/// true if there is more.
fn scanned(
    out: &mut PartOutput,
    progress: &mut PartPlace,
    mut scan: impl FnMut(&mut PartOutput, u64, &mut Option<Error>) -> u64,
) -> Result<bool, Error> {
    let (mut failed, end) = (None, out.position() + BYTES);
    let (mut cursor, mut steps) = (progress.at, 0);
    loop {
        cursor = scan(out, cursor, &mut failed);
        steps += 1;
        if cursor == 0 || steps == ELEMENTS || out.position() >= end {
            break;
        }
    }
    match failed {
        Some(error) => Err(error),
        None => Ok(progress.go(cursor)),
    }
}

fn list_part(
    out: &mut PartOutput,
    list: &List,
    first: bool,
    progress: &mut PartPlace,
) -> Result<bool, Error> {
    let nodes = list.nodes().count() as u64;
    if first {
        out.length(nodes);
    }
    let end = out.position() + BYTES;
    for node in list.nodes().skip(progress.at as usize) {
        write_node(out, node)?;
        progress.at += 1;
        if out.position() >= end {
            break;
        }
    }
    Ok(progress.at < nodes)
}

fn timed_part(
    out: &mut PartOutput,
    hash: &Hash,
    first: bool,
    progress: &mut PartPlace,
) -> Result<bool, Error> {
    let least = hash.next_expiry().unwrap_or(0);
    if first {
        out.millis(least);
        out.length(hash.len() as u64);
    }
    scanned(out, progress, |out, cursor, failed| {
        hash.scan_timed(cursor, |field, value, expiry| {
            out.length(expiry.map_or(0, |at| at.abs_diff(least) + 1));
            note(failed, out.value(field).and_then(|()| out.value(value)));
        })
    })
}
