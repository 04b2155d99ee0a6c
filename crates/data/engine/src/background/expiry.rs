//! Active expiry: removes expired keys that no client accesses. Each step locks one partition briefly.

use crate::commit;
use crate::commit::permit::UpkeepPermit;
use crate::commit::stages::{CallStage, reach};
use crate::core::Core;
use redoubt_clock::unix_ms;
use redoubt_config::Values;
use redoubt_store::Txn;
use std::sync::atomic::Ordering::Relaxed;

/// Keys of a database that are looked at for its average time to live.
const TTL_SAMPLES: usize = 20;
/// Keys one partition may lose before its lock is let go.
const EXPIRE_SLICE: usize = 256;

/// Updates the average time to live of each database from a few of its keys, weighting old and new as Redis does.
pub fn sample_ttls(core: &Core) {
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    let mut is_sampled = vec![false; core.average_ttl.len()];
    let first = txn.rng.usize(0..core.keyspace.partitions());
    for step in 0..core.keyspace.partitions() {
        if !txn.acquire_one_in_time((first + step) % core.keyspace.partitions()) {
            return;
        }
        for db in txn.databases().filter(|db| *db < core.average_ttl.len()) {
            let (count, sum) = if is_sampled[db] { (0, 0) } else { txn.sample_ttl(db, TTL_SAMPLES) };
            if count > 0 {
                let now = sum / count;
                let average = |before| Some(if before == 0 { now } else { before / 50 * 49 + now / 50 });
                let _ = core.average_ttl[db].try_update(Relaxed, Relaxed, average);
                is_sampled[db] = true;
            }
        }
        txn.release();
    }
    let unknown = core.average_ttl.iter().zip(is_sampled).filter(|(_, is_sampled)| !is_sampled);
    unknown.for_each(|(ttl, _)| ttl.store(0, Relaxed));
}

/// Result of one step of active expiry in one partition: how much was removed, and whether more is or will be due.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryStep {
    /// Keys and fields that were due.
    pub removed: usize,
    /// Keys of the partition that had an expiry.
    pub volatile: usize,
    /// Keys or fields of hashes may be due later.
    pub waits: bool,
    /// Some may be left.
    pub more: bool,
}

/// Removes due keys of one partition, not many at once.
pub fn expire_slice(core: &Core, values: &Values, partition: usize, rng: fastrand::Rng) -> ExpiryStep {
    let mut txn = Txn::new(&core.keyspace, unix_ms(), rng);
    txn.lazy = values.lazy();
    let permit = UpkeepPermit::lock(core, &mut txn, partition, false);
    let Some(permit) = permit.filter(|_| !core.hands_slots_over(partition)) else {
        return ExpiryStep { waits: true, ..ExpiryStep::default() };
    };
    // DEBUG SET-ACTIVE-EXPIRE may have come while the lock was waited for.
    if core.follows() || !core.active_expire.load(Relaxed) {
        return ExpiryStep::default();
    }
    let volatile = txn.databases().map(|db| txn.expires(db)).sum();
    let waits = volatile > 0 || txn.databases().any(|db| txn.expiring_hashes(db) > 0);
    // In Redis the whole cycle holds clients up, here a slice of it those of one partition.
    let started = core.start_latency(values);
    let name = if volatile > 0 { "expiry" } else { "" };
    reach(CallStage::Locked, name);
    let (removed, more) = txn.expire_partition(partition, EXPIRE_SLICE);
    reach(CallStage::Written, name);
    settle(core, permit, txn);
    reach(CallStage::Committed, name);
    core.note_latency("expire-cycle", started);
    ExpiryStep { removed, volatile, waits, more }
}

/// Removes the next key that a replica's own clients have given an expiry, if it is due. False if none may be due.
pub fn expire_own_key(core: &Core, values: &Values) -> bool {
    let Some((db, name)) = core.own_keys.take_due(unix_ms()) else { return false };
    if let Some(later) = expire_if_due(core, values, db, &name) {
        core.own_keys.add(db, name, later);
    }
    true
}

/// On a replica, removes the key if it has expired, and otherwise returns its expiry time, if it has one. Does nothing
/// and returns `None` on a primary or while loading.
fn expire_if_due(core: &Core, values: &Values, db: usize, name: &[u8]) -> Option<i64> {
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    txn.lazy = values.lazy();
    txn.set_db(db);
    let key = txn.key(name);
    let partition = core.keyspace.partition_of(key.slot);
    let Some(permit) = UpkeepPermit::lock(core, &mut txn, partition, false) else {
        return Some(txn.now_ms() + 1);
    };
    // Whoever leads looks after all keys; what is being taken over is not ours.
    if !core.follows() || core.situation.any(crate::admission::situation::Situation::LOADING) {
        return None;
    }
    let later = txn.expire_at(&key).flatten();
    settle(core, permit, txn);
    later
}

/// Commits the expirations, unlocks the partition, and frees the removed values.
pub(crate) fn settle(core: &Core, upkeep: UpkeepPermit, mut txn: Txn<'_>) {
    commit::by_server(core, upkeep.permit, &mut txn);
    core.log.wake_reader();
    let counters = std::mem::take(&mut txn.counters);
    core.stats.add(core.stats.background(), &counters);
    txn.garbage.drain(..).for_each(|garbage| core.free_lazily(garbage));
}
