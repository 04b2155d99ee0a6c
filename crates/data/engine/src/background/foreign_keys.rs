//! Removes keys that belong to another server: keys of migrated slots, of aborted migrations, and keys sent there.

use crate::admission::situation::Situation;
use crate::background::expiry::settle;
use crate::commit::permit::UpkeepPermit;
use crate::core::Core;
use redoubt_clock::unix_ms;
use redoubt_store::{Class, Key, Txn};

/// Keys a partition may lose before its lock is let go.
const SLICE: usize = 256;

/// Returns the slots that contain keys, among those that `wanted` accepts.
pub fn filled_slots(core: &Core, mut wanted: impl FnMut(u16) -> bool) -> Vec<u16> {
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    let mut found = Vec::new();
    for partition in 0..core.keyspace.partitions() {
        let slots = core.keyspace.slots_of(partition).map(|slot| slot as u16);
        let slots: Vec<u16> = slots.filter(|slot| wanted(*slot)).collect();
        if slots.is_empty() {
            continue;
        }
        txn.acquire_one(partition);
        for db in 0..core.keyspace.databases() {
            txn.set_db(db);
            found.extend(slots.iter().copied().filter(|slot| txn.held_slot_len(*slot) > 0));
        }
        txn.release();
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Removes some keys of a slot, and tells the replicas. True if more are left. While writes are paused or handed over, it
/// waits if `waits` is set, and returns false otherwise.
pub fn remove_slice(core: &Core, slot: u16, waits: bool) -> bool {
    let partition = core.keyspace.partition_of(slot);
    for db in 0..core.keyspace.databases() {
        let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
        txn.set_db(db);
        // Disables expiry, so that only the slot's new owner publishes `expired` events for these keys.
        txn.judge_nothing();
        let permit = UpkeepPermit::lock(core, &mut txn, partition, waits);
        let Some(permit) = permit.filter(|_| !core.follows()) else { return false };
        let names = txn.held_slot_keys(slot, SLICE);
        for name in &names {
            let key = txn.key(name);
            txn.unlink_key(&key);
            // Invalidates WATCH and tracking: the new owner may delete the key and move the slot back.
            txn.modified(&key);
            txn.effect(&[b"UNLINK", name]);
        }
        settle(core, permit, txn);
        if !names.is_empty() {
            return true;
        }
    }
    false
}

/// Removes a key if `may_go` returns true, and replicates the removal. The key is locked meanwhile. Returns the result
/// of `may_go`, or `None` if this server is not the primary any more.
pub fn remove_if(
    core: &Core,
    db: usize,
    name: &[u8],
    may_go: impl FnOnce(&mut Txn<'_>, &Key<'_>) -> bool,
) -> Option<bool> {
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    txn.set_db(db);
    let key = txn.key(name);
    let partition = core.keyspace.partition_of(key.slot);
    let permit = UpkeepPermit::lock(core, &mut txn, partition, true);
    let permit = permit.filter(|_| !core.conditions().intersects(Situation::READ_ONLY))?;
    let goes = may_go(&mut txn, &key);
    if goes && txn.unlink_key(&key) {
        txn.effect(&[b"DEL", name]);
        txn.changed(&key, Class::Generic, "del");
    }
    settle(core, permit, txn);
    Some(goes)
}
