//! Periodic work: active expiry, memory figures, `maxmemory-clients`. On a thread of its own, since it waits for
//! partitions that a slow command may hold for long; it holds none for long itself.

use crate::drain::ShownRoles;
use crate::info::{AllocatorStats, resident_bytes};
use crate::state::Shared;
use redoubt_cluster::{LibraryFetcher, announce_name, clean, rebalance, reconcile_indexes};
use redoubt_config::Values;
use redoubt_engine::background::defrag::Defragmenter;
use redoubt_engine::background::eviction::{evict_clients, make_room_idle};
use redoubt_engine::background::expiry::{expire_own_key, expire_slice, sample_ttls};
use redoubt_engine::background::indexes::build_if_due;
use redoubt_engine::core::vital::VitalThread;
use redoubt_failover::key_use::KeyUseSender;

use redoubt_replicator::ImportFileKeeper;
use redoubt_store::Txn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Share of the time that active expiry may take, as in Redis: 25% at effort 1, 2% more for each further step.
const EXPIRE_SHARE: f64 = 0.25;

/// Time of expiry or eviction without a break, and the length of the break.
const BURST: (Duration, Duration) = (Duration::from_micros(400), Duration::from_micros(30));

/// Time between two looks at idle connections.
const SHRINK_EVERY: Duration = Duration::from_secs(1);

/// The longest turn of the table of outcomes (docs/decisions/0053-exactly-once.md).
const OUTCOMES_TURN: Duration = Duration::from_secs(5);

/// Starts the cron thread. It ends when the server stops, at once if it is unparked then.
pub(crate) fn start(shared: Arc<Shared>) -> std::io::Result<JoinHandle<()>> {
    let vital = VitalThread::new(&shared, "the thread of periodic work");
    redoubt_threads::spawn("cron", move || {
        let _vital = vital;
        run(&shared);
    })
}

/// Counts the cron rounds without a command or a change of the log, so that an idle server can skip most of its
/// periodic work.
#[derive(Default)]
struct IdleDetector {
    /// Commands run, and the end of the log.
    seen: (u64, u64),
    /// Rounds since they were others.
    rounds: u32,
}

impl IdleDetector {
    /// True if the server has been idle for some rounds. Returns false once per second regardless.
    fn is_idle(&mut self, shared: &Shared, hertz: u32) -> bool {
        let now = (shared.stats.commands_processed(), shared.log.end());
        self.rounds = if now == self.seen { self.rounds.wrapping_add(1) } else { 0 };
        self.seen = now;
        self.rounds > 2 && !self.rounds.is_multiple_of(hertz.max(1))
    }
}

/// Asks for a handover to this replica if it has the snapshot of an import that has stopped.
fn complete_import(shared: &Shared, import_file: &mut ImportFileKeeper) {
    if let Some(ha) = &shared.ha
        && import_file.should_lead(shared)
        && ha.fail_over(Some(ha.view().me.node)).is_ok()
    {
        tracing::warn!("This node asks to lead, to complete an interrupted import from its stored snapshot");
    }
}

/// True while the data stay as they are, because clients are paused or nothing is committed, and while they are loaded.
fn keeps_expired(shared: &Shared, values: &Values) -> bool {
    let lacks_copies = shared.gate.as_ref().is_some_and(|gate| gate.refuses_writes());
    shared.is_paused() || lacks_copies || shared.loading.is_on() || values.import_mode
}

fn run(shared: &Arc<Shared>) {
    let (mut shrunk, mut aged) = (Instant::now(), Instant::now());
    let (mut defragmenter, mut key_use) = (Defragmenter::default(), KeyUseSender::default());
    let (mut quiet, mut libraries) = (IdleDetector::default(), LibraryFetcher::default());
    let (mut import_file, mut roles) = (ImportFileKeeper::default(), ShownRoles::default());
    // Whether the last look found anything that will expire.
    let (mut may_expire, mut totals) = (true, shared.totals());
    while !*shared.stop.borrow() {
        shared.ha.iter().for_each(redoubt_node::Ha::note_jobs_run);
        let values = shared.values();
        let period = Duration::from_millis(1000 / u64::from(values.hz.max(1)));
        let is_quiet = quiet.is_idle(shared, values.hz);
        if !is_quiet {
            shared.measure_memory();
        }
        if redoubt_store::free_replaced_arrays() {
            redoubt_engine::data::memory::flush_thread_cache();
        }
        redoubt_os::process::grown_to(shared.memory.used());
        // Roles change. What the system refuses has been logged.
        let _ = redoubt_os::process::keep_oom_score(&values, shared.follows());
        roles.close_stale_clients(shared);
        redoubt_durability::aof::rewrite::look(shared);
        shared.aof.bound(shared);
        build_if_due(shared);
        if let Some(node) = &shared.node {
            reconcile_indexes(&node.cluster);
            libraries.fetch_if_due(&node.cluster);
            key_use.start_if_due(&node.failover);
            redoubt_failover::start_due_checks(&node.failover);
        }
        complete_import(shared, &mut import_file);
        shared.keyspace.indexes().cursors().expire(redoubt_clock::unix_ms());
        if defragmenter.start_if_due(shared) {
            redoubt_os::process::end_huge_pages();
        }
        // No command may come for a while.
        let is_behind = evict(shared, period);
        if !shared.memory.is_over() {
            shared.memory.note_exceeded(false);
        }
        evict_clients(shared, values.maxmemory_clients);
        if shrunk.elapsed() >= SHRINK_EVERY {
            shrunk = Instant::now();
            each_second(shared, &values, &mut aged);
        }
        shared.snapshots.saves.look(shared, &values);
        shared.rates.sample(Instant::now(), || {
            if !is_quiet {
                totals = shared.totals();
            }
            totals
        });
        if shared.active_expire.load(Relaxed) && !keeps_expired(shared, &values) {
            let share = EXPIRE_SHARE + 0.02 * f64::from(values.active_expire_effort - 1);
            let budget = period.mul_f64(share);
            if shared.follows() {
                expire_own(shared, &values, budget);
            } else if may_expire || !is_quiet {
                if !is_quiet {
                    sample_ttls(shared);
                }
                may_expire = expire_cycle(shared, &values, budget);
            }
        }
        // A timer of Tokio would wake the thread twice for this.
        std::thread::park_timeout(if is_behind { Duration::ZERO } else { period });
    }
}

fn each_second(shared: &Arc<Shared>, values: &Values, aged: &mut Instant) {
    if aged.elapsed() >= OUTCOMES_TURN {
        *aged = Instant::now();
        shared.log.age_outcomes();
    }
    if redoubt_os::process::has_huge_pages() && has_filled_holes() {
        redoubt_os::process::end_huge_pages();
    }
    shared.shrink_idle();
    Txn::new(&shared.keyspace, 0, fastrand::Rng::new()).trim_databases();
    shared.count_clients();
    shared.tls.follow_files(&values.tls);
    shared.limit_tracking(values.tracking_table_max);
    shared.snapshots.kept.look(shared, values);
    let Some(node) = &shared.node else { return };
    clean(&node.cluster);
    redoubt_forwarding::subscribers::follow_members(&node.forwarding);
    redoubt_forwarding::listening::follow_clients(&node.forwarding);
    rebalance(&node.cluster);
    announce_name(&node.cluster);
}

/// True if the process has clearly more memory than its allocator: the kernel has made huge pages of ranges that were given back in part.
fn has_filled_holes() -> bool {
    /// Bytes of the program and of stacks, and the share of the rest that is tolerated.
    const OTHER_BYTES: u64 = 64 << 20;
    const TOLERATED_PART: u64 = 50;
    let own = AllocatorStats::read().resident;
    resident_bytes() > own + own / TOLERATED_PART + OTHER_BYTES
}

/// Takes a break if the work has gone on for a while `since` the last one. Clients may wait for the core or the partition.
fn give_way(since: &mut Instant) {
    if since.elapsed() >= BURST.0 {
        std::thread::sleep(BURST.1);
        *since = Instant::now();
    }
}

/// Evicts keys for about `budget`. Returns true if more have to go.
fn evict(shared: &Shared, budget: Duration) -> bool {
    let (started, mut burst) = (Instant::now(), Instant::now());
    while make_room_idle(shared, &shared.values()) {
        give_way(&mut burst);
        if started.elapsed() > budget {
            return true;
        }
    }
    false
}

/// Removes expired keys, partition by partition, within `budget`. Returns true if the time ran out or more keys may become
/// due.
fn expire_cycle(shared: &Shared, values: &Values, budget: Duration) -> bool {
    let (started, mut burst) = (Instant::now(), Instant::now());
    let (mut removed, mut volatile, mut waits) = (0, 0, false);
    let mut rng = fastrand::Rng::new();
    let first = rng.usize(0..shared.keyspace.partitions());
    for step in 0..shared.keyspace.partitions() {
        let partition = (first + step) % shared.keyspace.partitions();
        let mut is_first = true;
        loop {
            let step = expire_slice(shared, values, partition, rng.fork());
            give_way(&mut burst);
            removed += step.removed;
            waits |= step.waits;
            volatile += if std::mem::take(&mut is_first) { step.volatile } else { 0 };
            if !step.more {
                break;
            }
            if started.elapsed() > budget {
                shared.stats.expiry_cuts.fetch_add(1, Relaxed);
                note_expiry(shared, started, removed, volatile);
                return true;
            }
        }
    }
    note_expiry(shared, started, removed, volatile);
    waits
}

/// Notes how long a cycle took, and what part of the keys with an expiry it found expired, averaged as Redis does.
fn note_expiry(shared: &Shared, started: Instant, removed: usize, volatile: usize) {
    let stats = &shared.stats;
    stats.expiry_micros.fetch_add(started.elapsed().as_micros() as u64, Relaxed);
    let now = (removed * 10_000).checked_div(volatile).unwrap_or(0).min(10_000) as u64;
    let before = stats.expired_stale.load(Relaxed);
    stats.expired_stale.store((now * 5 + before * 95) / 100, Relaxed);
}

/// On a replica, removes expired keys whose expiry was set by the replica's own clients, within `budget`. Keys that the
/// primary wrote expire only on the primary's command.
fn expire_own(shared: &Shared, values: &Values, budget: Duration) {
    let started = Instant::now();
    while expire_own_key(shared, values) && started.elapsed() <= budget {}
}
