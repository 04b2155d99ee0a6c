//! State that all threads share to run requests: data, log, settings, clients and statistics.

mod client_totals;
mod fatal_calls;
pub mod uncounted;
pub mod vital;

use crate::admission::acl::Acl;
use crate::admission::gate::Gate;
use crate::admission::pause::Pause;
use crate::admission::refusal::Refusal;
use crate::admission::renames::Renames;
use crate::admission::situation::{SharedSituation, Situation};
use crate::admission::slots::OwnedSlots;
use crate::client::{Client, ClientTotals, DrainLimits, Mail, flag};
use crate::data::garbage::{LazyFreeQueue, LazyFreed};
use crate::data::loading::Loading;
use crate::data::local_expiries::LocalExpiries;
use crate::data::memory::{self, Memory};
use crate::log::Log;
use crate::monitoring::defrag_stats::DefragStats;
use crate::monitoring::hotkeys::HotKeys;
use crate::monitoring::latency::LatencyMonitor;
use crate::monitoring::rates::Rates;
use crate::monitoring::slowlog::SlowLog;
use crate::monitoring::stats::Stats;
use crate::pool::CallPool;
use crate::pubsub::{Delivery, Hub, Tracking};
use crate::scripting::scripts::Scripts;
use dashmap::DashMap;
use redoubt_acl::Users;
use redoubt_clock::unix_ms;
use redoubt_config::{Config, Values};
use redoubt_locks::{Mutex, RwLock};
use redoubt_store::{CallKind, EvictionPolicy, EvictionPool, Garbage, Keyspace, PartitionSet, Txn};
use redoubt_threads::JobPool;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Instant, SystemTime};
use tokio::sync::{mpsc, oneshot, watch};

/// Locks over the keyspace; see docs/decisions/0003-partitions.md.
const PARTITIONS: usize = 64;

/// A function that is called with the new settings before anybody else sees them.
type SettingsCallback = Box<dyn Fn(&Values) + Send + Sync>;

/// A channel for waiting until a worker has finished its current batch of requests. The worker answers between two batches.
pub type Barrier = mpsc::UnboundedSender<oneshot::Sender<()>>;

/// Time and memory use at the last check for clients to evict because `maxmemory` was exceeded.
#[derive(Debug, Default)]
pub(crate) struct ClientEvictionCheck {
    /// By `steady_ms`.
    pub(crate) at_ms: AtomicI64,
    /// Bytes in use then.
    pub(crate) used: AtomicU64,
}

/// The engine's state that all threads share to run requests: keyspace, log, settings, clients, pub/sub and statistics.
pub struct Core {
    /// The data.
    pub keyspace: Keyspace,
    /// The configuration; `values` is its typed copy.
    pub config: RwLock<Config>,
    /// Locked while a change of the settings takes effect, so that changes follow each other. Nothing else waits for this
    /// lock.
    pub changing: Mutex<()>,
    values: RwLock<Arc<Values>>,
    followers: RwLock<Vec<SettingsCallback>>,
    /// Rises whenever running batches must end early (`renew`).
    pub generation: AtomicU64,
    /// The replication log: all changes in the order of their commits.
    pub log: Log,
    /// Reasons why some commands may be refused now, as bits of one word.
    pub situation: Arc<SharedSituation>,
    /// The lease without which no reply may leave; none where failover is switched off.
    pub gate: Option<Arc<Gate>>,
    /// The hash slots that this server has; none where it is no part of a cluster.
    pub slots: Option<OwnedSlots>,
    /// Disk errors because of which writes are refused, if any.
    pub refusal: Refusal,
    /// State and progress of loading data.
    pub loading: Loading,
    /// Connections by id.
    pub clients: DashMap<u64, Arc<Client>>,
    /// The result of the last `count_clients`.
    pub(crate) counted_clients: Mutex<ClientTotals>,
    /// The last check for clients to evict because `maxmemory` was exceeded.
    pub(crate) clients_looked_at: ClientEvictionCheck,
    /// Keys that go next if `maxmemory` is exceeded.
    pub(crate) evictable: Mutex<EvictionPool>,
    /// Port that clients come to; 0: none.
    pub port: AtomicUsize,
    /// Number of connections, those being set up included, and without those of other nodes.
    pub connected: AtomicUsize,
    next_client: AtomicU64,
    next_order: AtomicU64,
    /// Users and what they may do.
    pub acl: Acl,
    /// CLIENT PAUSE.
    pub pause: Pause,
    /// Number of `WriteHold`s.
    pub(crate) write_holds: Mutex<isize>,
    /// Number of `FlushHold`s.
    pub(crate) flush_holds: Mutex<isize>,
    /// The calls that have left their workers.
    pub pool: Arc<CallPool>,
    /// Background work that may block.
    pub background: JobPool<8>,
    /// Memory figures.
    pub memory: Memory,
    /// Figures of active defragmentation.
    pub defrag: DefragStats,
    /// Lua scripts.
    pub scripts: Scripts,
    bin: LazyFreeQueue,
    /// Counts of the values that the lazy-free thread has yet to drop, and has dropped.
    pub lazy_freed: Arc<LazyFreed>,
    /// Average time to live of the keys that expire, milliseconds, by database; an estimate from samples.
    pub average_ttl: Box<[AtomicI64]>,
    /// Keys that expire here although this server is a replica.
    pub own_keys: LocalExpiries,
    /// Operations and bytes per second of the last moments.
    pub rates: Rates,
    /// Statistics.
    pub stats: Stats,
    /// SLOWLOG.
    pub slowlog: SlowLog,
    /// HOTKEYS.
    pub hotkeys: HotKeys,
    /// Large requests, and large replies (COMMANDLOG).
    pub large_calls: [SlowLog; 2],
    /// LATENCY.
    pub latency: LatencyMonitor,
    /// 40 hex digits, new for every start (`run_id`).
    pub run_id: String,
    /// Start time of the server.
    pub started: SystemTime,
    /// Tells the control thread to stop.
    pub stop: watch::Sender<bool>,
    /// The fatal error that stops the server, if any.
    failure: OnceLock<String>,
    on_crash: OnceLock<fatal_calls::CrashListener>,
    /// Active expiry may be switched off by DEBUG.
    pub active_expire: AtomicBool,
    barriers: Mutex<Vec<Barrier>>,
    /// Channels and their subscribers, MONITOR.
    pub hub: Hub,
    /// Clients that keep copies of values.
    pub tracking: Tracking,
    /// Commands by their configured names, when `rename-command` changed some.
    pub renamed: Option<Renames>,
}

impl Core {
    /// Creates the state of a server without data.
    pub fn new(
        config: Config,
        garbage: std::sync::mpsc::Sender<Garbage>,
        workers: usize,
        gate: Option<Arc<Gate>>,
    ) -> Core {
        let (values, memory) = (config.values(), Memory::default());
        let (acl, mut rng) = (Acl::new(&values.requirepass), fastrand::Rng::new());
        let run_id = (0..40).map(|_| char::from(b"0123456789abcdef"[rng.usize(0..16)])).collect();
        let (databases, slots) = (values.databases, values.ha.cluster.enabled.then(OwnedSlots::default));
        let bin = LazyFreeQueue::new(garbage);
        let keyspace = Keyspace::new(databases, PARTITIONS, rng.u64(..)).tracking_writes(values.ha.enabled);
        if gate.is_some() {
            keyspace.let_grow();
        }
        // Each node of a deployment counts from another place, so ids are unique among them. They stay exact in a double.
        let first_client = if gate.is_some() { rng.u64(1 << 32..1 << 52) } else { 1 };
        Core {
            keyspace,
            values: RwLock::new(Arc::new(values)),
            renamed: Renames::new(config.renames()),
            config: RwLock::new(config),
            followers: RwLock::default(),
            changing: Mutex::new(()),
            generation: AtomicU64::new(1),
            log: Log::reporting_to(&memory.buffers),
            situation: Arc::default(),
            gate,
            slots,
            refusal: Refusal::default(),
            loading: Loading::default(),
            clients: DashMap::new(),
            counted_clients: Mutex::default(),
            clients_looked_at: ClientEvictionCheck::default(),
            evictable: Mutex::default(),
            port: AtomicUsize::new(0),
            connected: AtomicUsize::new(0),
            next_client: AtomicU64::new(first_client),
            next_order: AtomicU64::new(1),
            acl,
            pause: Pause::default(),
            write_holds: Mutex::new(0),
            flush_holds: Mutex::new(0),
            pool: CallPool::new(workers),
            background: JobPool::default(),
            memory,
            defrag: DefragStats::default(),
            scripts: Scripts::default(),
            lazy_freed: Arc::clone(bin.freed()),
            bin,
            average_ttl: (0..databases).map(|_| AtomicI64::new(0)).collect(),
            own_keys: LocalExpiries::default(),
            rates: Rates::default(),
            stats: Stats::new(workers),
            slowlog: SlowLog::default(),
            hotkeys: HotKeys::default(),
            large_calls: Default::default(),
            latency: LatencyMonitor::default(),
            run_id,
            started: SystemTime::now(),
            stop: watch::Sender::new(false),
            failure: OnceLock::new(),
            on_crash: OnceLock::new(),
            active_expire: AtomicBool::new(true),
            barriers: Mutex::default(),
            hub: Hub::default(),
            tracking: Tracking::default(),
        }
    }

    /// True if this server owns the hash slot. Always true outside a cluster.
    #[inline]
    pub fn has_slot(&self, slot: u16) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.has(slot))
    }

    /// True if another shard owns the hash slot, or may own it already.
    pub fn may_have_left(&self, slot: u16) -> bool {
        // In this order: a slot that has moved is hidden before it is released.
        self.slots.as_ref().is_some_and(|slots| slots.is_held(slot) || self.keyspace.hidden().has(slot))
    }

    /// True while slots of this partition change their owner. The new one expires the keys that it has got.
    pub(crate) fn hands_slots_over(&self, partition: usize) -> bool {
        let mut own = self.keyspace.slots_of(partition);
        self.slots
            .as_ref()
            .is_some_and(|slots| slots.holds_any() && own.any(|slot| slots.is_held(slot as u16)))
    }

    /// The settings as they are now.
    pub fn values(&self) -> Arc<Values> {
        Arc::clone(&self.values.read())
    }

    /// Calls the function whenever settings are published.
    pub fn on_settings(&self, follower: impl Fn(&Values) + Send + Sync + 'static) {
        self.followers.write().push(Box::new(follower));
    }

    /// Publishes the settings after the configuration changed.
    pub fn publish(&self, config: &Config) {
        let values = Arc::new(config.values());
        self.configure(&values);
        // Before the followers are told: a part that begins too late for them finds the new settings by itself.
        *self.values.write() = Arc::clone(&values);
        self.followers.read().iter().for_each(|follower| follower(&values));
        self.renew();
    }

    /// Records the value of a setting that was changed by another way than CONFIG SET.
    pub fn note(&self, name: &str, value: &str) {
        let mut config = self.config.write();
        config.note(name, value);
        self.publish(&config);
    }

    /// Applies new settings to the parts of this state.
    fn configure(&self, values: &Values) {
        self.keyspace.set_events(Hub::event_classes(values));
        self.hub.configure(values);
        self.acl.follow_password(&values.requirepass);
        self.acl.limit_log(values.acl_log_max);
        self.log.hand_copies(values.maxmemory != 0);
        let limit = self.memory.set_limit(values.maxmemory);
        if limit == 0 && values.maxmemory != 0 && !memory::is_measured() {
            tracing::warn!(
                "maxmemory has no effect in this program: its allocator is not jemalloc, which says what is in use"
            );
        }
    }

    /// Changes the users, effective from the next request. Disconnects clients whose user was removed or has lost
    /// access to a subscribed channel. `own`: the requesting client, which gets its reply first.
    pub fn change_users<R>(&self, own: Option<u64>, change: impl FnOnce(&mut Users) -> R) -> R {
        let outcome = self.acl.change(change);
        self.renew();
        let users = self.acl.users();
        let others = self.clients.iter().filter(|client| own != Some(client.id));
        let (gone, there): (Vec<_>, Vec<_>) = others
            .filter(|client| !client.has(flag::EMBEDDING) && !client.has(flag::PRIMARY))
            .map(|client| Arc::clone(client.value()))
            .partition(|client| users.get(&client.user.lock()).is_none());
        gone.iter().for_each(|client| self.kill(client));
        let listens = |client: &&Arc<Client>| client.has(flag::PUBSUB);
        there.iter().filter(listens).for_each(|client| client.mailbox.post(Mail::Rights));
        outcome
    }

    /// Enforces `tracking-table-max-keys`.
    pub fn limit_tracking(&self, keys: usize) {
        let mut delivery = Delivery::default();
        self.tracking.keep_within(&mut delivery, &self.clients, keys);
        delivery.wake_all();
    }

    /// Makes every running batch end after its present request, because something has changed that a batch looks at only
    /// when it begins.
    pub fn renew(&self) {
        self.generation.fetch_add(1, Relaxed);
    }

    /// Ends CLIENT PAUSE and wakes all clients, so that those it held up continue.
    pub fn end_pause(&self) {
        self.pause.until_ms.store(0, Relaxed);
        self.renew();
        self.wake_clients();
    }

    /// Wakes all clients, so that those who wait check whether they still have to.
    pub fn wake_clients(&self) {
        self.clients.iter().for_each(|client| client.mailbox.wake());
    }

    /// True while CLIENT PAUSE or a `WriteHold` makes writes wait.
    pub fn is_paused(&self) -> bool {
        self.pause.is_on() || self.situation.any(Situation::WRITES_PAUSED)
    }

    /// Returns the server-wide conditions, with those of CLIENT PAUSE and of the gate.
    #[inline(always)]
    pub(crate) fn conditions(&self) -> Situation {
        let mut now = self.situation.now();
        if self.pause.is_on() {
            now |= if self.pause.writes_only.load(Relaxed) {
                Situation::WRITES_PAUSED
            } else {
                Situation::PAUSED
            };
        }
        if now.intersects(Situation::GATED) {
            now |= self.gate.as_ref().map_or(Situation::empty(), |gate| gate.situation());
        }
        now
    }

    /// As `conditions`, for changes that no new request asks for. These do not wait for replicas to catch up.
    pub(crate) fn write_conditions(&self) -> Situation {
        let mut now = self.conditions();
        now.set(Situation::HANDOVER, self.gate.as_ref().is_some_and(|gate| gate.holds_writes()));
        now
    }

    /// Closes a connection from outside. CLIENT LIST shows it no more, even if its task has yet to end.
    pub fn kill(&self, client: &Client) {
        client.note_killed();
        client.interrupt(Mail::Kill);
        client.cut();
        if self.clients.remove(&client.id).is_some() {
            self.stats.closed(client);
        }
    }

    /// Closes the chosen clients as a stop does: each gets the replies to its whole pipeline, and the end of its connection with them.
    /// It gets no further message.
    pub fn send_away(&self, is_chosen: impl Fn(&Client) -> bool) {
        self.close_within(
            self.values().ha.drain_timeout,
            "messages or invalidations for them may be missing",
            is_chosen,
        );
    }

    /// Like `send_away`, but no request begins after `time`. Zero is for clients whose requests cannot or must not run.
    /// The log says `why`.
    pub fn close_within(&self, time: std::time::Duration, why: &str, is_chosen: impl Fn(&Client) -> bool) {
        let (now, grace) =
            (std::time::Instant::now(), std::time::Duration::from(self.values().ha.timing.handover));
        let mut exempt = flag::SENTINEL | flag::REPLICA | flag::INTERNAL | flag::SHUTS_DOWN;
        exempt |= if time.is_zero() { 0 } else { flag::DRAINING };
        let mut count = 0;
        for client in self.clients.iter().filter(|client| !client.has(exempt) && is_chosen(client)) {
            count += 1;
            // Another node sends no pipeline on a connection on which it listens.
            let deadline = if client.has(flag::NODE) { now } else { now + time };
            client.inbox.seal();
            client.set(flag::DRAINING, true);
            client.mailbox.post(Mail::Drain(DrainLimits { deadline, give_up: deadline + grace }));
        }
        if count > 0 {
            tracing::info!("Closing {count} clients: {why}");
        }
    }

    /// Invalidates all keys for the tracking clients.
    pub fn invalidate_caches(&self) {
        let mut delivery = Delivery::default();
        self.tracking.tell_emptied(&mut delivery, &self.clients);
        delivery.wake_all();
    }

    /// Closes the clients that get messages or invalidations, because this node has missed some.
    pub fn close_listeners(&self) {
        // The target of a redirection may be no subscriber, or on another node.
        self.invalidate_caches();
        self.send_away(|client| client.has(flag::PUBSUB | flag::TRACKING));
    }

    /// Returns the total bytes read from and written to the currently connected clients.
    pub fn live_bytes(&self) -> (u64, u64) {
        let (mut net_in, mut net_out) = (0, 0);
        for client in &self.clients {
            net_in += client.net_in.load(Relaxed);
            net_out += client.net_out.load(Relaxed);
        }
        (net_in, net_out)
    }

    /// True if this server is a replica, whose keys expire only on the primary's command.
    #[inline]
    pub fn follows(&self) -> bool {
        self.situation.any(Situation::FOLLOWS)
    }

    /// True while data is being loaded from disk or from a primary.
    pub fn is_loading(&self) -> bool {
        self.loading.is_on() || self.situation.any(Situation::LOADING)
    }

    /// Passes a large value to the thread that frees values.
    pub fn free_lazily(&self, garbage: Garbage) {
        // It gives its memory back later, and counts as given back now: no key is evicted and no write refused for it.
        self.memory.credit(garbage.memory() as i64);
        self.bin.add(garbage);
    }

    /// Calls `look` with the slot's partition locked. Expired keys are hidden but not removed.
    pub fn look_at<T>(&self, slot: u16, db: usize, look: impl FnOnce(&mut Txn<'_>) -> T) -> T {
        let mut txn = Txn::new(&self.keyspace, unix_ms(), fastrand::Rng::new());
        txn.keep_expired = true;
        txn.set_db(db);
        txn.acquire_one(self.keyspace.partition_of(slot));
        look(&mut txn)
    }

    /// Returns the number of keys in all databases.
    pub fn count_keys(&self) -> usize {
        self.while_all_held(|txn| txn.databases().map(|db| txn.len(db)).sum())
    }

    /// Calls the function while all partitions are locked, that is between two commands.
    pub fn while_all_held<T>(&self, work: impl FnOnce(&mut Txn<'_>) -> T) -> T {
        let mut txn = Txn::new(&self.keyspace, unix_ms(), fastrand::Rng::new());
        txn.acquire(self.keyspace.all_partitions());
        work(&mut txn)
    }

    /// Does short work on these partitions: at once, or, while somebody holds them for long, in the pool.
    pub(crate) fn with_locked(
        self: &Arc<Core>,
        partitions: PartitionSet,
        work: impl FnOnce(&mut Txn<'_>) + Send + 'static,
    ) {
        let (core, mut work) = (Arc::clone(self), Some(work));
        let mut is_left = move || {
            let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::with_seed(0));
            let is_locked = txn.acquire_in_time(partitions);
            work.take_if(|_| is_locked).map(|work| work(&mut txn)).is_none()
        };
        if is_left() {
            let ticket = self.pool.enter(CallKind::Cleanup, partitions);
            self.pool.submit(ticket.id(), Box::new(move || (is_left(), &ticket).0));
        }
    }

    /// Runs a job in the pool, and logs if no thread can be started for it. The receiver gets its result, and may be dropped.
    pub fn in_background<T: Send + 'static>(
        &self,
        kind: &'static str,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        if let Err(error) = self.background.run(kind, move || drop(done.send(job()))) {
            tracing::error!("could not start a thread ({kind}): {error}");
        }
        result
    }

    /// Registers a worker, so that `drain` waits for it.
    pub fn add_worker(&self, barrier: Barrier) {
        self.barriers.lock().push(barrier);
    }

    /// Asks every worker to answer when it is between two batches of requests.
    pub fn ask_workers(&self) -> Vec<oneshot::Receiver<()>> {
        let ask = |worker: &Barrier| {
            let (done, waits) = oneshot::channel();
            worker.send(done).ok().map(|()| waits)
        };
        self.barriers.lock().iter().filter_map(ask).collect()
    }

    /// The present time, if the latency monitor is on.
    pub fn start_latency(&self, values: &Values) -> Option<Instant> {
        (values.latency_monitor_threshold > 0).then(Instant::now)
    }

    /// Reports to the latency monitor how long something took that began at `started`.
    pub fn note_latency(&self, event: &'static str, started: impl Into<Option<Instant>>) {
        let Some(started) = started.into() else { return };
        let threshold = self.values().latency_monitor_threshold;
        self.latency.record(event, started.elapsed().as_millis() as u64, threshold, unix_ms() / 1000);
    }

    /// Allocates and returns the next client id.
    pub fn next_client_id(&self) -> u64 {
        self.next_client.fetch_add(1, Relaxed)
    }

    /// Returns the next sequence number for ordering blocked clients.
    pub fn next_order(&self) -> u64 {
        self.next_order.fetch_add(1, Relaxed)
    }

    /// Converts the setting `maxmemory-policy` to an `EvictionPolicy`.
    pub fn eviction_policy(values: &Values) -> EvictionPolicy {
        match values.maxmemory_policy {
            "allkeys-lru" => EvictionPolicy::AllkeysLru,
            "allkeys-lfu" => EvictionPolicy::AllkeysLfu,
            "allkeys-lrm" => EvictionPolicy::AllkeysLrm,
            "allkeys-random" => EvictionPolicy::AllkeysRandom,
            "volatile-lru" => EvictionPolicy::VolatileLru,
            "volatile-lfu" => EvictionPolicy::VolatileLfu,
            "volatile-lrm" => EvictionPolicy::VolatileLrm,
            "volatile-random" => EvictionPolicy::VolatileRandom,
            "volatile-ttl" => EvictionPolicy::VolatileTtl,
            _ => EvictionPolicy::NoEviction,
        }
    }

    /// Asks the server to end. Returns at once.
    pub fn request_stop(&self) {
        self.stop.send_replace(true);
        self.pool.close();
    }

    /// Ends the server because it cannot go on. The first reason is kept.
    pub fn fail(&self, why: &str) {
        if self.failure.set(why.to_owned()).is_ok() {
            tracing::error!("The server ends: {why}");
        }
        self.request_stop();
    }

    /// Returns the fatal error that stopped the server, if any.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Removes a connection that has ended from the list of clients.
    pub fn forget(&self, id: u64) {
        self.memory.report();
        if let Some((_, client)) = self.clients.remove(&id) {
            self.stats.closed(&client);
        }
        self.connected.fetch_sub(1, Relaxed);
    }

    /// Marks a connection as another node's, or unmarks it. `maxclients` does not count marked ones. It counts again
    /// when it ends.
    pub fn note_node(&self, client: &Client, is_node: bool) {
        if client.has(flag::NODE) == is_node {
            return;
        }
        client.set(flag::NODE, is_node);
        match is_node {
            true => self.connected.fetch_sub(1, Relaxed),
            false => self.connected.fetch_add(1, Relaxed),
        };
    }

    /// Asks each connection that has become idle to free its buffers. One that only receives messages is asked again while it has much.
    pub fn shrink_idle(&self) {
        /// Time without a request after which a connection is idle, milliseconds.
        const IDLE_MS: i64 = 1000;
        /// Memory that only a connection with work to do may keep for its buffers, bytes.
        const BUSY_BYTES: usize = 40 * 1024;
        let before = unix_ms() - IDLE_MS;
        for client in &self.clients {
            let active_ms = client.active_ms.load(Relaxed);
            if active_ms < before && (client.note_idle(active_ms) || client.memory.load(Relaxed) > BUSY_BYTES)
            {
                client.mailbox.post(Mail::Shrink);
            }
        }
    }
}
