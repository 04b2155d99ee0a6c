//! Memory in use, for `maxmemory` and INFO.
//!
//! Each byte is in one account (docs/decisions/0060-memory-accounts.md). Those of the stream and of work in progress are `Buffers`, and do
//! not count. The rest, which is the base, the data and the clients, does.
//!
//! jemalloc counts allocated and freed bytes per thread at no cost. Where there is a limit, each worker publishes the difference
//! since its last report, so that the sum is exact up to what workers did since. Without one nobody reports: the sum is what the
//! allocator said last, and a thread that reports again must not add what that had in it (`readings`).

use bytes::Bytes;
use redoubt_locks::Mutex;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Instant;

/// Sizes in bytes of the buffers that `maxmemory` does not count: they shrink when drained, not when keys
/// are evicted. Each buffer's owner reports its size here.
#[derive(Debug, Default)]
pub struct Buffers {
    /// Bytes of the backlog.
    pub replicas: AtomicUsize,
    /// Bytes queued for the append-only file.
    pub append_only: AtomicUsize,
    /// Bytes that a snapshot keeps: those that it has encoded and not yet written, and the former state of what commands have changed.
    pub snapshot: AtomicUsize,
    /// Bytes of the values that full syncs, rewinds and slot moves keep until they have sent them, of the recorded replies of
    /// forwarded calls, and of links between nodes. Each adds its own.
    pub copies: AtomicUsize,
}

impl Buffers {
    /// Records the size of one buffer. Skips the store if it is unchanged, as it mostly is.
    #[inline]
    pub fn note(counter: &AtomicUsize, bytes: usize) {
        if counter.load(Relaxed) != bytes {
            counter.store(bytes, Relaxed);
        }
    }

    /// Returns the bytes of all buffers.
    pub fn bytes(&self) -> usize {
        [&self.replicas, &self.append_only, &self.snapshot, &self.copies]
            .iter()
            .map(|counter| counter.load(Relaxed))
            .sum()
    }
}

/// The bytes that one link between nodes, or one piece of a snapshot, has in `Buffers::copies`, until this is dropped.
#[derive(Debug, Default)]
pub struct BookedBytes {
    buffers: Arc<Buffers>,
    bytes: usize,
}

impl BookedBytes {
    /// Begins with no bytes.
    pub fn new(memory: &Memory) -> BookedBytes {
        BookedBytes { buffers: Arc::clone(&memory.buffers), bytes: 0 }
    }

    /// Sets the bytes that its owner has now.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            // The sum wraps to a subtraction if they have shrunk.
            self.buffers
                .copies
                .fetch_add(bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes)), Relaxed);
        }
    }
}

impl Drop for BookedBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Bytes that are booked for as long as anybody has them.
struct BookedCopy {
    bytes: Box<[u8]>,
    _booking: BookedBytes,
}

impl AsRef<[u8]> for BookedCopy {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Room for data that `maxmemory` leaves in any case, if it is not itself lower, bytes.
const DATA_MIN: u64 = 4 << 20;

/// Size that a buffer may reach however little memory `maxmemory` leaves, bytes.
const BUFFER_MIN: u64 = 4 << 20;

/// Bytes that a thread frees between two looks at the allocator's unused pages, and the fewest of those that are worth a purge.
const PURGE_BYTES: u64 = 8 << 20;

/// An excess of up to this part of `maxmemory` is acted on without asking the allocator, as in a cache that is full.
const UNCONFIRMED_EXCESS_PART: u64 = 64;
/// Time for which the allocator's confirmation of a larger excess holds, microseconds.
const CONFIRMED_MICROS: u64 = 2_000;

/// Time after a write has last waited for a snapshot during which it counts as waiting, microseconds.
const AWAITED_MICROS: u64 = 200_000;

/// Returns the bytes in use up to which work in progress may grow: half of the memory that `maxmemory` leaves in the machine, and at
/// least seven eighths of the machine. The rest is for what `used_memory` does not show, such as the allocator's waste. For example,
/// a machine of 256 MB with `maxmemory 75%` has a ceiling of 224 MB.
fn ceiling(limit: u64, available: u64) -> u64 {
    if available == 0 {
        return u64::MAX;
    }
    let left = if (1..available).contains(&limit) { available - limit } else { available };
    available - left.min(available / 4) / 2
}

/// The default budget of a call in an empty server follows `maxmemory` within these bounds, bytes.
const CALL_BYTES: (u64, u64) = (128 << 20, 512 << 20);
/// The default budget of a call however little memory is free, and before it is measured, bytes.
const CALL_BYTES_MIN: u64 = 16 << 20;

/// Returns the default of `maxmemory-per-call`. It grows with the data, so that a client can read all of them, but not beyond a
/// third of the free memory, since a growing buffer is copied. The buffers of clients are no data: each large reply would
/// allow a larger one.
fn default_per_call(used: Option<u64>, of_clients: u64, limit: u64, available: u64) -> u64 {
    let [limit, available] = [limit, available].map(|bytes| if bytes == 0 { u64::MAX } else { bytes });
    let usual = used.map_or(u64::MAX, |used| {
        limit.clamp(CALL_BYTES.0, CALL_BYTES.1) + 4 * used.saturating_sub(of_clients).min(limit)
    });
    usual.min(available.saturating_sub(used.unwrap_or(0)) / 3)
}

/// Tracks the server's memory use against `maxmemory`.
#[derive(Debug, Default)]
pub struct Memory {
    used: AtomicI64,
    peak: AtomicI64,
    /// By how much the sum was found to be too low at the last calibration.
    off: AtomicI64,
    /// Time at which `confirm_excess` has last asked the allocator, by `micros`.
    confirmed: AtomicU64,
    /// Number of times the sum was replaced by the allocator's own figure.
    readings: AtomicU64,
    startup: AtomicU64,
    /// Buffers that `maxmemory` does not count.
    pub buffers: Arc<Buffers>,
    /// `maxmemory`, bytes; 0 = none.
    pub limit: AtomicU64,
    /// Bytes that the machine or container has; 0 = not known.
    available: AtomicU64,
    /// `default_per_call` at the last calibration.
    per_call: AtomicU64,
    /// Bytes of the buffers of clients, at their last count.
    of_clients: AtomicU64,
    /// Held from a measurement until its budget is stored, so that an older one never replaces a newer one.
    measuring: Mutex<()>,
    /// The limit in place of `maxmemory` after a takeover from a primary with a higher one; 0 = none.
    taken_over: AtomicU64,
    /// The limit that holds on this replica's primary, or `u64::MAX` if that has none; 0 = not known.
    primary_limit: AtomicU64,
    /// The fewest bytes that have counted against `maxmemory` at its last change, or after an eviction since.
    lowest: AtomicU64,
    /// Time since which `maxmemory` has been exceeded, by `micros`; 0 = not exceeded.
    exceeded_since: AtomicU64,
    /// Total length of earlier periods above `maxmemory`, microseconds.
    exceeded: AtomicU64,
    /// True if the last eviction found no key that may go.
    exhausted: AtomicBool,
    /// True while a snapshot's thread has buffers that are in no account.
    is_encoding: AtomicBool,
    /// Time at which a write has last waited for a snapshot, by `micros`; 0 = never.
    snapshot_awaited: AtomicU64,
    /// Time since which writes have waited for it and none has run, by `micros`; 0 = one has run.
    writes_stopped: AtomicU64,
    /// The names of jemalloc's figures that add up to the memory in use, if that is not the whole process's.
    own_figures: OnceLock<Vec<String>>,
}

thread_local! {
    /// This thread's allocated minus freed bytes at its last report, and `readings` at that time.
    static REPORTED: Cell<(i64, u64)> = const { Cell::new((0, 0)) };
    /// The bytes that this thread had freed at its last look at the allocator's unused pages.
    static FREED_AT_LOOK: Cell<u64> = const { Cell::new(0) };
}

/// Returns a monotonic time in microseconds, which is never 0.
fn micros() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_micros() as u64 + 1
}

/// Returns the bytes that this thread has allocated, and those that it has freed.
fn thread_totals() -> (u64, u64) {
    use tikv_jemalloc_ctl::thread;
    thread_local! {
        static POINTERS: Option<(thread::ThreadLocal<u64>, thread::ThreadLocal<u64>)> =
            thread::allocatedp::read().ok().zip(thread::deallocatedp::read().ok());
    }
    POINTERS.with(|pointers| pointers.map_or((0, 0), |(allocated, freed)| (allocated.get(), freed.get())))
}

/// Bytes this thread has allocated less those it freed.
fn thread_balance() -> i64 {
    let (allocated, freed) = thread_totals();
    allocated as i64 - freed as i64
}

/// True if the program allocates with jemalloc. Otherwise memory use is unknown and `maxmemory` has no effect.
pub fn is_measured() -> bool {
    static IS_MEASURED: LazyLock<bool> = LazyLock::new(|| {
        let before = thread_balance();
        let taken = std::hint::black_box(vec![0u8; 4096]);
        let is_counted = thread_balance() != before;
        drop(taken);
        is_counted
    });
    *IS_MEASURED
}

impl Memory {
    /// Publishes what this thread allocated and freed since its last report.
    pub fn report(&self) {
        let (now, readings) = (thread_balance(), self.readings.load(Relaxed));
        let (before, counted) = REPORTED.replace((now, readings));
        let delta = now - before;
        // What it did since the allocator was asked is a batch at most, and the next calibration finds it.
        if delta != 0 && counted == readings {
            let used = self.used.fetch_add(delta, Relaxed) + delta;
            self.peak.fetch_max(used, Relaxed);
        }
    }

    /// True if `maxmemory` is set.
    #[inline]
    pub fn is_limited(&self) -> bool {
        self.limit.load(Relaxed) != 0
    }

    /// Calls `report` only if `maxmemory` is set.
    #[inline]
    pub fn report_if_limited(&self) {
        if self.is_limited() {
            self.report();
        }
    }

    /// Counts bytes as given back that another thread is about to give back. That thread does not report, so nothing is
    /// counted twice; the next calibration replaces the sum anyway.
    pub fn credit(&self, bytes: i64) {
        self.used.fetch_sub(bytes, Relaxed);
    }

    /// Runs `work` on a thread that does not report its memory use, and subtracts the bytes that it frees from the total.
    pub fn credit_freed(&self, work: impl FnOnce()) {
        let before = thread_balance();
        work();
        self.credit(before - thread_balance());
    }

    /// Runs `work` on a thread of an embedding program, and counts what it allocates. A worker frees those bytes and subtracts them, so
    /// the sum would otherwise fall with each call.
    pub fn count_lent<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = thread_balance();
        let outcome = work();
        let bytes = thread_balance() - before;
        if bytes != 0 && self.is_limited() {
            self.used.fetch_add(bytes, Relaxed);
            // The thread may be a worker, which must not report them again.
            let (reported, readings) = REPORTED.get();
            REPORTED.set((reported + bytes, readings));
        }
        outcome
    }

    /// Returns a copy that does not count for `maxmemory`.
    pub fn booked_copy(&self, bytes: &[u8]) -> Bytes {
        let mut booking = BookedBytes::new(self);
        booking.set(bytes.len());
        Bytes::from_owner(BookedCopy { bytes: bytes.into(), _booking: booking })
    }

    /// Notes that the server is ready: what is in use now is not data.
    pub fn mark_startup(&self) {
        self.startup.store(self.used(), Relaxed);
    }

    /// Bytes in use when the server was ready.
    pub fn startup(&self) -> u64 {
        self.startup.load(Relaxed)
    }

    /// Bytes in use, as reported.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed).max(0) as u64
    }

    /// Most bytes ever in use.
    pub fn peak(&self) -> u64 {
        self.peak.load(Relaxed).max(0) as u64
    }

    /// Bytes in use, as the allocator counts them now; threads that never report are in it too.
    pub fn measured(&self) -> u64 {
        if tikv_jemalloc_ctl::epoch::advance().is_err() {
            return self.used();
        }
        let allocated = match self.own_figures.get() {
            Some(names) => names.iter().map(|name| figure(name.as_bytes())).sum(),
            // The allocator takes the free blocks in the caches of threads for used. They vary with the work that a thread has done.
            None => figure(b"stats.allocated\0").saturating_sub(figure(b"stats.arenas.4096.tcache_bytes\0")),
        };
        self.peak.fetch_max(allocated as i64, Relaxed);
        allocated as u64
    }

    /// Makes `measured` count only these arenas of jemalloc.
    pub fn count_arenas(&self, arenas: &[u32]) {
        let names = |arena| ["small", "large"].map(|size| format!("stats.arenas.{arena}.{size}.allocated\0"));
        self.own_figures.get_or_init(|| arenas.iter().flat_map(names).collect());
    }

    /// Replaces the sum by the allocator's own figure.
    pub fn recalibrate(&self) {
        self.readings.fetch_add(1, Relaxed);
        let measured = self.measured();
        self.used.store(measured as i64, Relaxed);
        // What the start has freed since must not be taken for room under a small limit.
        self.startup.fetch_min(measured, Relaxed);
        self.follow_use(self.used());
    }

    /// Corrects the sum toward the allocator's own figure. That figure includes unreported allocations and both copies
    /// of a growing buffer. Such spikes must not evict keys, so only a difference seen by two consecutive calls is
    /// applied.
    pub fn calibrate(&self) {
        let _measuring = self.measuring.lock();
        if self.limit.load(Relaxed) == 0 {
            return self.recalibrate();
        }
        let was_encoding = self.is_encoding.load(Relaxed);
        let off = self.measured() as i64 - self.used.load(Relaxed);
        let off = if was_encoding || self.is_encoding.load(Relaxed) { off.min(0) } else { off };
        let before = self.off.swap(off, Relaxed);
        self.used.fetch_add(lasting(before, off), Relaxed);
        self.follow_use(self.used());
    }

    /// Lowers the sum to the allocator's own figure before a large excess over `maxmemory` costs keys or refuses writes.
    ///
    /// A calibration cannot tell data from memory that a worker has not reported yet. For example, two in a row each meet a reply of
    /// 20 MB and add that to the sum. The worker frees the reply without ever having reported it, and the sum stays 20 MB too high.
    pub(crate) fn confirm_excess(&self) {
        let limit = self.limit.load(Relaxed).max(self.taken_over.load(Relaxed));
        let is_large = self.counted() > limit.saturating_add(limit / UNCONFIRMED_EXCESS_PART);
        if !is_large || micros().saturating_sub(self.confirmed.load(Relaxed)) < CONFIRMED_MICROS {
            return;
        }
        let _measuring = self.measuring.lock();
        self.used.fetch_min(self.measured() as i64, Relaxed);
        self.confirmed.store(micros(), Relaxed);
    }

    /// Notes that a worker is about to free memory which it has not reported. What the last calibration has seen of it does not last.
    pub(crate) fn forget_unreported(&self) {
        self.off.fetch_min(0, Relaxed);
    }

    /// Runs a step of a snapshot. Encoding one long element takes several times its size for longer than two calibrations, which must
    /// not take that for data.
    pub fn while_encoding<T>(&self, step: impl FnOnce() -> T) -> T {
        self.is_encoding.store(true, Relaxed);
        let result = step();
        self.report_if_limited();
        self.is_encoding.store(false, Relaxed);
        result
    }

    fn follow_use(&self, used: u64) {
        let [of_clients, limit, available] =
            [&self.of_clients, &self.limit, &self.available].map(|bytes| bytes.load(Relaxed));
        self.per_call
            .store(default_per_call(is_measured().then_some(used), of_clients, limit, available), Relaxed);
    }

    /// Notes the bytes of all buffers of clients, for the next calibration.
    pub(crate) fn note_clients(&self, bytes: usize) {
        self.of_clients.store(bytes as u64, Relaxed);
    }

    /// Computes the default budget again after a call has exceeded it. A calibration during that call has taken its memory for data.
    pub(crate) fn forget_refused_call(&self) {
        let _measuring = self.measuring.lock();
        self.follow_use(self.measured());
    }

    /// Returns the bytes that one call may build, given the value of `maxmemory-per-call`.
    #[inline]
    pub fn per_call(&self, setting: u64) -> usize {
        let bytes = if setting == 0 { self.per_call.load(Relaxed).max(CALL_BYTES_MIN) } else { setting };
        bytes.min(isize::MAX as u64) as usize
    }

    /// Returns the bytes in use that do not count against `maxmemory`: buffers that drain by themselves, and as much of
    /// an empty server's memory as is needed to leave room for data under a small limit.
    pub fn not_counted(&self) -> u64 {
        let (limit, startup) = (self.limit.load(Relaxed), self.startup());
        let allowance = if limit == 0 { 0 } else { (startup + limit.min(DATA_MIN)).saturating_sub(limit) };
        allowance + self.buffers.bytes() as u64
    }

    /// True if memory use exceeds `maxmemory`.
    #[inline]
    pub fn is_over(&self) -> bool {
        let limit = self.limit.load(Relaxed);
        limit != 0 && self.used() > limit && self.counted() > limit.max(self.taken_over.load(Relaxed))
    }

    /// True if memory use exceeds `maxmemory`, and the lowest use since that was set, by more than an eighth of `maxmemory`.
    pub(crate) fn grows_far_over(&self) -> bool {
        let limit = self.limit.load(Relaxed);
        let level = limit.max(self.taken_over.load(Relaxed)).max(self.lowest.load(Relaxed));
        self.is_over() && self.counted() > level.saturating_add(limit / 8)
    }

    /// Notes how far eviction has come.
    pub(crate) fn note_progress(&self) {
        if self.counted() < self.lowest.load(Relaxed) {
            self.lowest.store(self.counted(), Relaxed);
        }
    }

    fn counted(&self) -> u64 {
        self.used().saturating_sub(self.not_counted())
    }

    /// Sets `maxmemory` and returns the previous limit.
    pub fn set_limit(&self, limit: u64) -> u64 {
        self.available.store(redoubt_config::available_memory().unwrap_or(0), Relaxed);
        let before = self.limit.swap(limit, Relaxed);
        if before != limit {
            self.taken_over.store(0, Relaxed);
            self.primary_limit.store(0, Relaxed);
            // A new limit holds at once, for what INFO says is in use.
            self.recalibrate();
            self.lowest.store(self.counted(), Relaxed);
        }
        self.follow_use(self.used());
        before
    }

    /// Returns the size at which a buffer that `maxmemory` does not count must stop growing: `usual`, or less if the process
    /// could be killed for it. Several such buffers and the allocator's waste share the memory beyond `maxmemory`.
    pub fn buffer_max(&self, usual: u64) -> u64 {
        let limit = self.limit.load(Relaxed);
        match self.available.load(Relaxed).saturating_sub(limit) {
            headroom if headroom == 0 || limit == 0 => usual,
            headroom => usual.min((headroom / 4).max(BUFFER_MIN)),
        }
    }

    /// Returns the bytes that work in progress may still take, or `None` if it has too many. All of it shares the room between the data
    /// and the `ceiling`.
    pub fn room(&self) -> Option<u64> {
        let ceiling = ceiling(self.limit.load(Relaxed), self.available.load(Relaxed));
        // With another allocator, only the buffers are known.
        ceiling.checked_sub(self.used().max(self.buffers.bytes() as u64))
    }

    /// True if the bytes in use are nearer to the size of the machine than to the `ceiling`. The append-only queue and the backlog may each
    /// take their part even when a snapshot has filled the room, and the two parts together are all that the machine has left.
    pub fn is_running_out(&self) -> bool {
        let available = self.available.load(Relaxed);
        self.used() > ceiling(self.limit.load(Relaxed), available).midpoint(available)
    }

    /// Returns the allocator's unused pages to the system if they take half of the room below the ceiling. The allocator keeps them
    /// for ten seconds, and in that time a start or a replica that catches up replays the writes of hours. For example, a document that
    /// grows to 25 MB leaves 200 MB of outgrown buffers behind.
    pub(crate) fn limit_unused_pages(&self) {
        let (_, freed) = thread_totals();
        if freed - FREED_AT_LOOK.get() < PURGE_BYTES {
            return;
        }
        FREED_AT_LOOK.set(freed);
        let _ = tikv_jemalloc_ctl::epoch::advance();
        let unused = (figure(b"stats.arenas.4096.pdirty\0") * figure(b"arenas.page\0")) as u64;
        let ceiling = ceiling(self.limit.load(Relaxed), self.available.load(Relaxed));
        if unused >= PURGE_BYTES && figure(b"stats.resident\0") as u64 + unused > ceiling {
            purge();
        }
    }

    /// Like `room`, for a snapshot. That may always keep a little, so that it can go on.
    pub(crate) fn snapshot_room(&self) -> Option<usize> {
        let least = BUFFER_MIN.checked_sub(self.buffers.snapshot.load(Relaxed) as u64);
        self.room().max(least).map(|bytes| bytes.min(isize::MAX as u64) as usize)
    }

    /// Notes that a write waits for the running snapshot.
    pub(crate) fn note_snapshot_awaited(&self) {
        if !self.is_snapshot_awaited() || self.writes_stopped.load(Relaxed) == 0 {
            self.writes_stopped.store(micros(), Relaxed);
        }
        self.snapshot_awaited.store(micros(), Relaxed);
    }

    /// Notes that a write runs beside the running snapshot.
    pub(crate) fn note_write_beside_snapshot(&self) {
        if self.writes_stopped.load(Relaxed) != 0 {
            self.writes_stopped.store(0, Relaxed);
        }
    }

    /// Returns the time for which all writes have waited for the running snapshot, milliseconds.
    pub fn writes_stopped_ms(&self) -> u64 {
        match self.writes_stopped.load(Relaxed) {
            0 => 0,
            since => self.snapshot_awaited.load(Relaxed).saturating_sub(since) / 1000,
        }
    }

    /// True if writes wait for the running snapshot.
    pub fn is_snapshot_awaited(&self) -> bool {
        let at = self.snapshot_awaited.load(Relaxed);
        at != 0 && micros().saturating_sub(at) < AWAITED_MICROS
    }

    /// Returns the default of `ha-backlog-max`. Replaying more than half of the data's size is little quicker than a full sync.
    pub fn backlog_max(&self) -> u64 {
        let (data, available) = (self.counted(), self.available.load(Relaxed));
        let free = if available == 0 { u64::MAX } else { available.saturating_sub(data) };
        self.buffer_max((data / 2).max(32 << 20)).min((free / 4).max(BUFFER_MIN))
    }

    /// Notes the limit that holds on the primary that this server follows; 0 if it has none.
    pub fn note_primary_limit(&self, limit: u64) {
        self.primary_limit.store(if limit == 0 { u64::MAX } else { limit }, Relaxed);
    }

    /// Called when this server takes over as primary. If the former one had a higher limit, and the data exceed this server's,
    /// exempts them from eviction and returns their bytes.
    pub fn take_over(&self) -> Option<u64> {
        self.take_over_data(
            self.measured().saturating_sub(self.not_counted() + self.of_clients.load(Relaxed)),
        )
    }

    fn take_over_data(&self, data: u64) -> Option<u64> {
        let (limit, former) = (self.limit.load(Relaxed), self.primary_limit.load(Relaxed));
        let is_smaller = (1..former.min(data)).contains(&limit);
        // With room for clients.
        let taken_over = if is_smaller { (data + limit / 8).min(former) } else { 0 };
        self.taken_over.store(taken_over, Relaxed);
        // The next primary takes this over, and may hand it back before it has been asked.
        self.primary_limit.store(taken_over, Relaxed);
        is_smaller.then_some(data)
    }

    /// Returns the limit that holds in place of `maxmemory` since a takeover, if there is one.
    pub fn taken_over(&self) -> Option<u64> {
        Some(self.taken_over.load(Relaxed)).filter(|bytes| *bytes != 0)
    }

    /// True if more is in use than `maxmemory` allows and nothing is left to evict.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        self.exhausted.load(Relaxed) && self.is_over()
    }

    /// Notes whether an eviction found no key that may go.
    pub fn note_exhausted(&self, is_exhausted: bool) {
        if self.exhausted.load(Relaxed) != is_exhausted {
            self.exhausted.store(is_exhausted, Relaxed);
        }
    }

    /// Notes whether more is in use than `maxmemory` allows, once what may be evicted was.
    #[inline]
    pub fn note_exceeded(&self, is_over: bool) {
        if is_over != (self.exceeded_since.load(Relaxed) != 0) {
            self.turn_exceeded(is_over);
        }
    }

    #[cold]
    fn turn_exceeded(&self, is_over: bool) {
        if is_over {
            // Another worker may have noted it a moment ago.
            let _ = self.exceeded_since.compare_exchange(0, micros(), Relaxed, Relaxed);
            return;
        }
        let since = self.exceeded_since.swap(0, Relaxed);
        if since != 0 {
            self.exceeded.fetch_add(micros().saturating_sub(since), Relaxed);
        }
    }

    /// Returns the time above `maxmemory` (total, current period), microseconds.
    pub fn exceeded_micros(&self) -> (u64, u64) {
        let now = match self.exceeded_since.load(Relaxed) {
            0 => 0,
            since => micros().saturating_sub(since),
        };
        (self.exceeded.load(Relaxed) + now, now)
    }

    /// Resets the time above `maxmemory` (CONFIG RESETSTAT).
    pub fn reset_exceeded(&self) {
        self.exceeded.store(0, Relaxed);
        self.exceeded_since.store(0, Relaxed);
    }
}

/// Returns the value closer to zero, or 0 if the signs differ.
fn lasting(before: i64, now: i64) -> i64 {
    match before.signum() == now.signum() {
        true => before.abs().min(now.abs()) * now.signum(),
        false => 0,
    }
}

/// Returns the bytes of jemalloc's muzzy pages: offered back to the system, which may or may not have taken them. 0
/// without jemalloc.
pub fn muzzy_bytes() -> usize {
    figure(b"stats.arenas.4096.pmuzzy\0") * figure(b"arenas.page\0")
}

/// Reads one of jemalloc's figures of the C type size_t; 0 without jemalloc. All arenas together have the number 4096.
fn figure(name: &[u8]) -> usize {
    // SAFETY: the callers name only figures of that type, and their names end with a zero byte.
    #[allow(unsafe_code)]
    unsafe { tikv_jemalloc_ctl::raw::read::<usize>(name) }.unwrap_or(0)
}

/// Empties this thread's cache of freed blocks. For threads that free much once and then rest.
pub fn flush_thread_cache() {
    switch_thread_cache(switch_thread_cache(false));
}

/// Switches this thread's cache of blocks on or off, and returns whether it was on.
pub(crate) fn switch_thread_cache(on: bool) -> bool {
    // SAFETY: this control has the C type bool, and the name ends with a zero byte.
    #[allow(unsafe_code)]
    unsafe { tikv_jemalloc_ctl::raw::update(b"thread.tcache.enabled\0", on) }.unwrap_or(false)
}

/// Makes the allocator return unused pages to the system (MEMORY PURGE). Without jemalloc nothing happens.
pub fn purge() {
    // A second thread would take the first one's decay time of 0 for the one to restore.
    static PURGING: Mutex<()> = Mutex::new(());
    let _purging = PURGING.lock();
    let arenas = tikv_jemalloc_ctl::arenas::narenas::read().unwrap_or(0);
    for arena in 0..arenas {
        for kind in ["dirty", "muzzy"] {
            let name = format!("arena.{arena}.{kind}_decay_ms\0");
            // A decay time of 0 purges at once; then the time that held before holds again.
            // SAFETY: this control has the C type ssize_t, and the name ends with a zero byte.
            #[allow(unsafe_code)]
            let before = unsafe { tikv_jemalloc_ctl::raw::update::<isize>(name.as_bytes(), 0) };
            if let Ok(before) = before {
                // SAFETY: as above.
                #[allow(unsafe_code)]
                let _ = unsafe { tikv_jemalloc_ctl::raw::write::<isize>(name.as_bytes(), before) };
            }
        }
    }
}

#[cfg(test)]
mod tests;
