//! The source's side of the comparison with the target. A second walk compares every key once the copy is complete, in slices
//! between which clients go on. Keys that they change meanwhile are compared again, the last ones during the handover.

use super::coverage::{MigratingKey, SlotWalk};
use super::digest::{ComparedKeys, count_keys};
use crate::slot_stream::SlotStream;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_replication::NodeCommand;
use redoubt_store::Txn;
use std::collections::BTreeMap;

/// Elements from which on only the outline of a changed value is compared again, so that clients do not wait for its digest.
const OUTLINED_FROM: usize = 128;
/// The work of comparing a key and an element, as a number of bytes.
const KEY_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 8;

/// The progress of comparing migrating slots with their copy.
pub(super) struct SlotComparison {
    slots: SlotBounds,
    walk: SlotWalk,
    /// Number of keys in the slots at the last step.
    keys: usize,
}

impl SlotComparison {
    pub(super) fn new(slots: SlotBounds, databases: usize) -> SlotComparison {
        SlotComparison { slots, walk: SlotWalk::new(slots, databases), keys: 0 }
    }

    /// True once the walk has ended.
    pub(super) fn is_complete(&self) -> bool {
        self.walk.next().is_none()
    }

    /// Adds the digests of the `changed` keys and of the walk's next `slice` bytes to what the link sends. The partition is
    /// held, and the link has all changes so far.
    pub(super) fn step(
        &mut self,
        txn: &mut Txn<'_>,
        changed: impl Iterator<Item = MigratingKey>,
        slice: usize,
        link: &mut SlotStream,
    ) {
        let (mut due, mut work) = (BTreeMap::<usize, ComparedKeys>::new(), 0);
        while let Some((db, slot, cursor)) = self.walk.next().filter(|_| work < slice) {
            txn.set_db(db);
            self.walk.advance(txn.walk_slot(slot, cursor, 0, |key, _, _| {
                work += KEY_BYTES + key.bytes.len() + ELEMENT_BYTES * txn.elements(key);
                due.entry(db).or_default().whole.push(key.bytes.into());
            }));
        }
        for (db, name) in changed {
            txn.set_db(db);
            let (is_long, keys) =
                (txn.elements(&txn.key(&name)) >= OUTLINED_FROM, due.entry(db).or_default());
            if is_long { &mut keys.outlined } else { &mut keys.whole }.push(name);
        }
        for (db, keys) in due {
            let keys = ComparedKeys { db, ..keys };
            let numbers =
                [db as u64, keys.digest(txn), keys.whole.len() as u64].map(|number| number.to_string());
            let words: Vec<&[u8]> = numbers.iter().map(String::as_bytes).chain(keys.names()).collect();
            link.add_node_command(NodeCommand::SlotsDigest, &words);
        }
        link.allow_for(work);
        self.keys = count_keys(txn, self.slots);
    }

    /// Adds the command with which the target confirms that it has no other keys, and that it keeps these.
    pub(super) fn seal(&self, link: &mut SlotStream) {
        link.add_node_command(NodeCommand::SlotsSeal, &[self.keys.to_string().as_bytes()]);
    }
}
