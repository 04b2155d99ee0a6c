//! CLUSTERSCAN: SCAN over a whole cluster. <https://valkey.io/commands/clusterscan/>
//!
//! A cursor is `fingerprint-{tag}-place`. Clients and nodes send it where the slot of its tag is, as if it were a key. The place is within the
//! slot, and holds only for the process that gave it: another begins the slot again.

use super::{ServerCall, slot};
use redoubt_commands::{CommandError, Cursor};
use redoubt_node::View;
use redoubt_store::{SLOTS, glob, slot_of};
use std::sync::OnceLock;

/// Returns a table that has, for each slot, a number whose decimal digits hash to that slot, for use as a hash tag.
fn tags() -> &'static [u32] {
    static TAGS: OnceLock<Vec<u32>> = OnceLock::new();
    TAGS.get_or_init(|| {
        let (mut tags, mut missing) = (vec![None; SLOTS], SLOTS);
        for number in 0.. {
            let tag = &mut tags[usize::from(slot_of(itoa::Buffer::new().format(number).as_bytes()))];
            if tag.is_none() {
                (*tag, missing) = (Some(number), missing - 1);
            }
            if missing == 0 {
                break;
            }
        }
        tags.into_iter().flatten().collect()
    })
}

/// Decoded cursor of CLUSTERSCAN: a slot, and the position in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClusterCursor {
    slot: usize,
    at: u64,
}

impl ClusterCursor {
    fn parse(word: &[u8], fingerprint: u32) -> Option<ClusterCursor> {
        if word == b"0" {
            return Some(ClusterCursor { slot: 0, at: 0 });
        }
        let text = std::str::from_utf8(word).ok()?;
        let (mark, rest) = text.split_once("-{")?;
        let (_, at) = rest.split_once("}-")?;
        let (mark, at) = (u32::from_str_radix(mark, 16).ok()?, at.parse().ok()?);
        Some(ClusterCursor { slot: slot_of(word).into(), at: if mark == fingerprint { at } else { 0 } })
    }

    /// Formats the cursor for the reply; "0" once all slots are scanned.
    fn cursor(self, fingerprint: u32) -> String {
        match tags().get(self.slot) {
            Some(tag) => format!("{fingerprint:08x}-{{{tag}}}-{}", self.at),
            None => "0".to_owned(),
        }
    }
}

/// Parsed options of CLUSTERSCAN: MATCH, TYPE, COUNT and SLOT.
struct ClusterScanOptions<'a> {
    pattern: Option<&'a [u8]>,
    kind: Option<&'a [u8]>,
    count: usize,
    slot: Option<usize>,
}

impl<'a> ClusterScanOptions<'a> {
    fn parse(call: &ServerCall<'a, '_>) -> Result<ClusterScanOptions<'a>, CommandError> {
        let mut options = ClusterScanOptions { pattern: None, kind: None, count: 10, slot: None };
        let mut words: Cursor<'a> = call.args.cursor(2);
        while !words.is_done() {
            if words.remaining() < 2 {
                return Err(CommandError::Syntax);
            } else if words.token("match") {
                options.pattern = Some(words.word()?);
            } else if words.token("type") {
                options.kind = Some(words.word()?);
            } else if words.token("count") {
                let count = usize::try_from(words.int()?).ok().filter(|count| *count > 0);
                options.count = count.ok_or(CommandError::Syntax)?;
            } else if words.token("slot") {
                options.slot = Some(slot(call.args, words.position())?.into());
                words.word()?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
pub(super) fn run(call: &mut ServerCall<'_, '_>, view: &View) -> Result<(), CommandError> {
    let options = ClusterScanOptions::parse(call)?;
    let txn = &mut call.batch.ctx.txn;
    if !txn.held().is_empty() {
        return Err(CommandError::text("ERR CLUSTERSCAN is not allowed inside a transaction"));
    }
    let fingerprint = txn.key(b"").hash as u32;
    let begins = call.args.get(1) == b"0";
    let mut position = ClusterCursor::parse(call.args.get(1), fingerprint).ok_or(CommandError::BAD_CURSOR)?;
    if let Some(only) = options.slot {
        if !begins && position.slot != only {
            return Err(CommandError::BAD_CURSOR);
        }
        position.slot = only;
    }
    let own_shard = view.topology.shard_of(view.me.node).map(|(id, _)| id);
    let is_other = |slot: &usize| own_shard.is_none() || view.topology.owner_of(*slot as u16) != own_shard;
    // Where others go on, or nobody has to.
    let end = match options.slot {
        Some(only) => only + 1,
        None => (position.slot..SLOTS).find(is_other).unwrap_or(SLOTS),
    };
    let mut found: Vec<Box<[u8]>> = Vec::new();
    if position.slot < end && !is_other(&position.slot) {
        let next = txn.scan(position.at << 14 | position.slot as u64, options.count, |key, value| {
            let fits = usize::from(slot_of(key)) < end
                && options.pattern.is_none_or(|pattern| glob::matches(pattern, key))
                && options.kind.is_none_or(|kind| value.type_name().as_bytes().eq_ignore_ascii_case(kind));
            if fits {
                found.push(key.into());
            }
        });
        txn.release();
        // Those that have expired go when somebody looks for them.
        txn.lapsed.clear();
        position = ClusterCursor { slot: (next & 0x3fff) as usize, at: next >> 14 };
        if next == 0 || position.slot >= end {
            position = ClusterCursor { slot: if options.slot.is_some() { SLOTS } else { end }, at: 0 };
        }
    }
    let cursor = position.cursor(fingerprint);
    let mut reply = call.reply();
    reply.array(2);
    reply.bulk(cursor.as_bytes());
    reply.bulk_array(&found);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_in_the_slots_that_they_name() {
        for slot in [0, 1, 5000, SLOTS - 1] {
            let position = ClusterCursor { slot, at: 77 };
            let cursor = position.cursor(0xab);
            assert_eq!(ClusterCursor::parse(cursor.as_bytes(), 0xab), Some(position), "{cursor}");
            assert_eq!(
                ClusterCursor::parse(cursor.as_bytes(), 0xac),
                Some(ClusterCursor { slot, at: 0 }),
                "{cursor}"
            );
        }
        assert_eq!(ClusterCursor { slot: SLOTS, at: 0 }.cursor(1), "0");
        for wrong in ["", "1", "x-{1}-0", "1-{1}-x", "1-1-0"] {
            assert_eq!(ClusterCursor::parse(wrong.as_bytes(), 1), None, "{wrong}");
        }
    }
}
