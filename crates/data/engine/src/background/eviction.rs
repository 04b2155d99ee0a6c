//! Making room when `maxmemory` or `maxmemory-clients` is exceeded. <https://redis.io/docs/latest/develop/reference/eviction/>

use crate::admission::situation::Situation;
use crate::client::flag;
use crate::commit;
use crate::commit::permit::UpkeepPermit;
use crate::commit::stages::{CallStage, reach};
use crate::core::Core;
use redoubt_clock::{steady_ms, unix_ms};
use redoubt_config::Values;
use redoubt_store::{Candidate, EvictionPolicy, Txn};
use std::sync::Arc;
use std::sync::atomic::{Ordering::Acquire, Ordering::Relaxed};

/// Rounds of sampling before the call gives up: candidates go, or are used again, at any time.
const ATTEMPTS_MAX: usize = 8;
/// Keys that go at most before a write, and otherwise, so that no command stalls for long.
const REMOVALS_MAX: (usize, usize) = (1024, 128);
/// The same for a write while memory grows far above its limit. Otherwise large values would come in faster than small keys go.
const REMOVALS_GROWING_MAX: usize = 64 * 1024;

/// Time for which `maxmemory` must be exceeded before keys go although no command asks for memory, microseconds.
const LASTING_MICROS: u64 = 200_000;

/// Evicts keys until memory is within its limit or nothing more may go. Nothing is held before or after. Returns true if it
/// has stopped before that, so as not to take long.
pub fn make_room(core: &Core, txn: &mut Txn<'_>, values: &Values, worker: usize, for_write: bool) -> bool {
    // What this pipeline has deleted may be room enough.
    txn.garbage.drain(..).for_each(|garbage| core.free_lazily(garbage));
    // A flushed database gives its memory back in a moment: no key goes for that, and no write is refused.
    if core.lazy_freed.databases.load(Acquire) > 0 {
        core.memory.note_exhausted(false);
        return false;
    }
    core.memory.confirm_excess();
    let policy = Core::eviction_policy(values);
    if policy == EvictionPolicy::NoEviction {
        core.memory.note_exhausted(true);
        return false;
    }
    txn.lazy = values.lazy();
    let started = core.start_latency(values);
    let db = txn.db();
    let mut removed = 0;
    let mut is_exhausted = false;
    let usual = if for_write { REMOVALS_MAX.0 } else { REMOVALS_MAX.1 };
    let goes_on = |removed| match removed < usual {
        true => core.memory.is_over(),
        false => for_write && removed < REMOVALS_GROWING_MAX && core.memory.grows_far_over(),
    };
    while goes_on(removed) && !is_exhausted {
        is_exhausted = !evict_one(core, txn, policy, values);
        removed += usize::from(!is_exhausted);
        txn.garbage.drain(..).for_each(|garbage| core.free_lazily(garbage));
        core.memory.report();
    }
    core.memory.note_progress();
    // Behind a call that holds every key nothing is known: writes wait for it, and make room then.
    let is_locked_out = || core.pool.read(|queue| queue.claimed(true)) == core.keyspace.all_partitions();
    core.memory.note_exhausted(is_exhausted && !is_locked_out());
    core.stats.evicted(worker, removed as u64);
    txn.set_db(db);
    core.note_latency("eviction-cycle", started);
    !is_exhausted && core.memory.is_over()
}

/// True if keys may be evicted here now. During a pause or a handover the data stays as it is, and a replica has what its primary has.
pub fn is_allowed(core: &Core, values: &Values) -> bool {
    is_allowed_in(core.write_conditions(), values)
}

fn is_allowed_in(situation: Situation, values: &Values) -> bool {
    let ignores_maxmemory =
        values.replication.replica_ignore_maxmemory && situation.intersects(Situation::FOLLOWS);
    !situation.intersects(Situation::STANDS_STILL) && !ignores_maxmemory
}

/// Evicts keys if memory has stayed above `maxmemory` although no command asks for any, as after the limit was lowered.
/// Returns true if more keys have to go.
pub fn make_room_idle(core: &Core, values: &Values) -> bool {
    let serves = core.gate.as_ref().is_none_or(|gate| gate.is_serving());
    if !core.memory.is_over() || core.loading.is_on() || !serves || !is_allowed(core, values) {
        return false;
    }
    // Replies that a client is about to take, or that cost it its connection, cost no keys.
    if core.memory.exceeded_micros().1 < LASTING_MICROS {
        core.memory.note_exceeded(true);
        return false;
    }
    evict_clients_first(core, values.maxmemory_clients);
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    txn.clock.lfu = values.commands.lfu;
    txn.clock.decay_minutes = values.lfu_decay_time;
    let is_behind = make_room(core, &mut txn, values, core.stats.background(), false);
    core.log.wake_reader();
    is_behind
}

/// Like `evict_clients`, for when `maxmemory` is exceeded, so that oversized clients cause no eviction of keys.
/// Scanning all clients is slow, so it is repeated only after some time or growth in memory.
pub fn evict_clients_first(core: &Core, limit: u64) {
    const LOOK_EVERY_MS: i64 = 10;
    if limit == 0 {
        return;
    }
    let (looked, now) = (&core.clients_looked_at, steady_ms());
    let has_grown = core.memory.used() > looked.used.load(Relaxed) + limit / 16;
    if has_grown || now - looked.at_ms.load(Relaxed) >= LOOK_EVERY_MS {
        looked.at_ms.store(now, Relaxed);
        // Their own threads free it in a moment. The next calibration makes the sum right again.
        core.memory.credit(evict_clients(core, limit) as i64);
        looked.used.store(core.memory.used(), Relaxed);
    }
}

/// Closes the clients that take the most memory until all together take no more than `limit` bytes (0: no limit), save
/// those with CLIENT NO-EVICT. Returns how many bytes those take that it has closed.
pub fn evict_clients(core: &Core, limit: u64) -> u64 {
    if limit == 0 {
        return 0;
    }
    let mut used = 0;
    let mut clients = Vec::new();
    for client in &core.clients {
        // What links take has limits of its own.
        if client.has(flag::PRIMARY) || client.has(flag::REPLICA) || client.has(flag::FILLS_SLOTS) {
            continue;
        }
        let bytes = client.memory_bytes() as u64;
        used += bytes;
        if !client.has(flag::NO_EVICT) {
            clients.push((bytes, Arc::clone(client.value())));
        }
    }
    let all = used;
    clients.sort_unstable_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    for (bytes, client) in clients {
        if used <= limit {
            break;
        }
        tracing::warn!(
            "closing client {} {}: it takes {bytes} bytes, maxmemory-clients",
            client.id,
            client.addr
        );
        client.note_over_limit();
        core.kill(&client);
        core.stats.evicted_clients.fetch_add(1, Relaxed);
        used -= bytes;
    }
    all - used
}

/// Evicts the best candidate. False if there is none.
fn evict_one(core: &Core, txn: &mut Txn<'_>, policy: EvictionPolicy, values: &Values) -> bool {
    for _ in 0..ATTEMPTS_MAX {
        if !sample(core, txn, policy, values) {
            return false;
        }
        loop {
            let Some(candidate) = core.evictable.lock().pop() else { break };
            if evict(core, txn, policy, values, &candidate) {
                return true;
            }
        }
    }
    false
}

/// Evicts a candidate, unless it is gone, was used since, or is locked for long.
fn evict(
    core: &Core,
    txn: &mut Txn<'_>,
    policy: EvictionPolicy,
    values: &Values,
    candidate: &Candidate,
) -> bool {
    let slot = txn.key(&candidate.key).slot;
    let partition = core.keyspace.partition_of(slot);
    // The role may have changed since the first key of this cycle.
    let upkeep = UpkeepPermit::request(core, partition)
        .ok()
        .filter(|upkeep| is_allowed_in(upkeep.permit.situation(), values) && !core.may_have_left(slot));
    reach(CallStage::Admitted, "eviction");
    let Some(upkeep) = upkeep.filter(|_| txn.acquire_one_in_time(partition)) else { return false };
    txn.effects.enable(core.log.is_active());
    let started = core.start_latency(values);
    reach(CallStage::Locked, "eviction");
    let evicted = txn.evict_candidate(policy, candidate);
    reach(CallStage::Written, "eviction");
    core.note_latency("eviction-del", started);
    commit::by_server(core, upkeep.permit, txn);
    reach(CallStage::Committed, "eviction");
    evicted
}

/// Adds candidates of one partition to the pool. False if no partition has any, or none can be locked in time.
fn sample(core: &Core, txn: &mut Txn<'_>, policy: EvictionPolicy, values: &Values) -> bool {
    let count = core.keyspace.partitions();
    let first = core.evictable.lock().draw_partition(&core.keyspace, policy, &mut txn.rng);
    (first..first + count).any(|partition| {
        txn.acquire_one_in_time(partition % count) && {
            let is_any = txn.sample(policy, values.maxmemory_samples, &mut core.evictable.lock());
            txn.release();
            is_any
        }
    })
}
