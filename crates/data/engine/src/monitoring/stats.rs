//! Counters of the whole server. Each worker writes its own, without contention; readers add them up.

use crate::client::Client;
use crate::monitoring::histogram::{Distribution, Histogram};
use dashmap::DashMap;
use redoubt_commands::table;
use redoubt_locks::Mutex;
use redoubt_resp::ProtocolError;
use redoubt_store::Counters;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// Error codes told apart: a client could make up codes without end (scripts may answer any).
const ERROR_CODES_MAX: usize = 128;
/// Name under which all further error codes are counted.
const ERRORS_OVERFLOW: &str = "ERRORSTATS_OVERFLOW";

/// Counts of one command on one worker, on one cache line: each call writes there.
#[repr(align(64))]
#[derive(Default)]
pub struct CommandStats {
    /// Times it ran.
    pub calls: AtomicU64,
    /// Clock ticks it took (`quanta`'s raw clock).
    pub ticks: AtomicU64,
    /// Times it was refused before it ran.
    pub rejected: AtomicU64,
    /// Times it ran and answered with an error.
    pub failed: AtomicU64,
    /// Latency histogram, allocated at the first call.
    times: OnceLock<Histogram>,
}

/// The counters of one worker, alone on their cache lines: per-command statistics, hits, misses, expiries, evictions
/// and changes.
#[repr(align(128))]
#[derive(Default)]
struct WorkerStats {
    commands: Vec<CommandStats>,
    hits: AtomicU64,
    misses: AtomicU64,
    expired: AtomicU64,
    expired_fields: AtomicU64,
    evicted: AtomicU64,
    dirty: AtomicU64,
    /// In the background slot, the lock by which its several writers take turns.
    writer: Option<Mutex<()>>,
}

/// The server's statistics for INFO: a set of counters for each worker, and server-wide ones for connections, errors
/// and expiry.
pub struct Stats {
    workers: Vec<WorkerStats>,
    /// Error replies by code ("ERR", "WRONGTYPE").
    pub errors: DashMap<String, u64>,
    /// `total_connections_received`.
    pub connections: AtomicU64,
    /// `rejected_connections`.
    pub rejected_connections: AtomicU64,
    /// `client_query_buffer_limit_disconnections`.
    pub query_buffer_disconnections: AtomicU64,
    /// `client_output_buffer_limit_disconnections`.
    pub output_buffer_disconnections: AtomicU64,
    /// `evicted_clients`.
    pub evicted_clients: AtomicU64,
    /// Number of active expiry cycles that hit their time limit.
    pub expiry_cuts: AtomicU64,
    /// Time that the removal of expired keys took, microseconds.
    pub expiry_micros: AtomicU64,
    /// Of 10,000 keys with an expiry, how many were expired and still there lately.
    pub expired_stale: AtomicU64,
    /// Malformed requests.
    pub protocol_errors: AtomicU64,
    /// Errors that commands of the primary's stream were answered with.
    pub stream_errors: AtomicU64,
    /// Calls that have left their worker because they take long.
    pub long_calls: AtomicU64,
    /// Panics caught.
    pub panics: AtomicU64,
    /// `blocked_clients`.
    pub blocked: AtomicI64,
    /// Bytes read from and written to clients that are gone.
    net_in: AtomicU64,
    net_out: AtomicU64,
    /// Histograms as they were at the last reset, by command; each has one writer, so they cannot be cleared.
    times_before: Mutex<Vec<[Distribution; 2]>>,
}

#[inline]
fn add(counter: &AtomicU64, by: u64) {
    // One writer: a plain add would do, but relaxed atomics keep readers sound at the same price.
    counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed);
}

impl Stats {
    /// Zeroes for `workers` workers (two more slots serve the background threads and the thread that applies a stream).
    pub fn new(workers: usize) -> Stats {
        let commands = || (0..table::table().len()).map(|_| CommandStats::default()).collect();
        Stats {
            workers: (0..workers + 2)
                .map(|slot| WorkerStats {
                    commands: commands(),
                    writer: (slot > workers).then(Mutex::default),
                    ..WorkerStats::default()
                })
                .collect(),
            errors: DashMap::new(),
            connections: AtomicU64::new(0),
            rejected_connections: AtomicU64::new(0),
            query_buffer_disconnections: AtomicU64::new(0),
            output_buffer_disconnections: AtomicU64::new(0),
            evicted_clients: AtomicU64::new(0),
            expiry_cuts: AtomicU64::new(0),
            expiry_micros: AtomicU64::new(0),
            expired_stale: AtomicU64::new(0),
            protocol_errors: AtomicU64::new(0),
            stream_errors: AtomicU64::new(0),
            long_calls: AtomicU64::new(0),
            panics: AtomicU64::new(0),
            blocked: AtomicI64::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            times_before: Mutex::new(vec![Default::default(); table::table().len()]),
        }
    }

    /// Returns the index of the statistics slot for threads that are not workers.
    pub fn background(&self) -> usize {
        self.workers.len() - 1
    }

    /// Returns the index of the slot for the thread that applies a command stream.
    pub fn stream(&self) -> usize {
        self.workers.len() - 2
    }

    /// Changes the counters of a slot.
    #[inline(always)]
    fn write(&self, worker: usize, change: impl FnOnce(&WorkerStats)) {
        let stats = &self.workers[worker];
        let Some(writer) = &stats.writer else { return change(stats) };
        let _turn = writer.lock();
        change(stats);
    }

    /// Counts one call of a command and its duration in `ticks`. Adds `nanos`, if given (`latency-tracking`), to its
    /// histogram.
    #[inline]
    pub fn ran(&self, worker: usize, command: usize, ticks: u64, nanos: Option<u64>) {
        self.write(worker, |stats| {
            let stats = &stats.commands[command];
            add(&stats.calls, 1);
            add(&stats.ticks, ticks);
            if let Some(nanos) = nanos {
                stats.times.get_or_init(Histogram::default).record(nanos);
            }
        });
    }

    /// Returns the latency distribution of a command since the last reset.
    pub fn latency(&self, command: usize) -> Distribution {
        self.latency_of(command, true)
    }

    /// Like `latency`. The commands that a replica applies count only `with_stream`.
    pub fn latency_of(&self, command: usize, with_stream: bool) -> Distribution {
        let mut times = self.latency_ever(command, with_stream);
        times.subtract(&self.times_before.lock()[command][usize::from(with_stream)]);
        times
    }

    fn latency_ever(&self, command: usize, with_stream: bool) -> Distribution {
        let mut times = Distribution::default();
        let histograms = self.slots(with_stream).filter_map(|worker| worker.commands[command].times.get());
        histograms.for_each(|histogram| histogram.add_to(&mut times));
        times
    }

    fn slots(&self, with_stream: bool) -> impl Iterator<Item = &WorkerStats> {
        let slots = self.workers.iter().enumerate();
        slots.filter(move |(slot, _)| with_stream || *slot != self.stream()).map(|(_, worker)| worker)
    }

    /// Forgets how long commands took.
    pub fn reset_latency(&self) {
        let mut before = self.times_before.lock();
        for (command, before) in before.iter_mut().enumerate() {
            *before = [false, true].map(|with_stream| self.latency_ever(command, with_stream));
        }
    }

    /// Adds the bytes read from and written to a disconnected client to the totals.
    pub fn closed(&self, client: &Client) {
        self.net_in.fetch_add(client.net_in.load(Relaxed), Relaxed);
        self.net_out.fetch_add(client.net_out.load(Relaxed), Relaxed);
    }

    /// Returns the total bytes read from and written to disconnected clients. After a reset they may have wrapped
    /// around, to offset what the connected clients had counted before.
    pub fn closed_bytes(&self) -> (u64, u64) {
        (self.net_in.load(Relaxed), self.net_out.load(Relaxed))
    }

    /// Counts a refused call: its error code, and the rejected calls of `command` if that is known.
    pub fn rejected(&self, worker: usize, command: Option<usize>, text: &str) {
        if let Some(command) = command {
            self.write(worker, |stats| add(&stats.commands[command].rejected, 1));
        }
        self.error(text);
    }

    /// Counts an error reply: its error code, and the failed calls of the command.
    pub fn failed(&self, worker: usize, command: usize, text: &str) {
        self.failed_call(worker, command);
        self.error(text);
    }

    /// Counts a failed call of a command, without its error code.
    pub(crate) fn failed_call(&self, worker: usize, command: usize) {
        self.write(worker, |stats| add(&stats.commands[command].failed, 1));
    }

    /// Counts an error by its code: the first word, or ERR if it has no other.
    #[cold]
    pub(crate) fn error(&self, text: &str) {
        // Scripts choose their codes, and Redis looks for one in the first 32 bytes of the reply.
        let code = text.split_once(' ').map(|(code, _)| code).filter(|code| code.len() < 31).unwrap_or("ERR");
        if let Some(mut count) = self.errors.get_mut(code) {
            *count += 1;
            return;
        }
        let code = if self.errors.len() < ERROR_CODES_MAX { code } else { ERRORS_OVERFLOW };
        *self.errors.entry(code.to_owned()).or_default() += 1;
    }

    /// Adds a batch's counts.
    pub fn add(&self, worker: usize, counters: &Counters) {
        self.write(worker, |stats| {
            add(&stats.hits, counters.hits);
            add(&stats.misses, counters.misses);
            if counters.dirty != 0 || counters.expired != 0 || counters.expired_fields != 0 {
                add(&stats.expired, counters.expired);
                add(&stats.expired_fields, counters.expired_fields);
                add(&stats.dirty, counters.dirty);
            }
        });
    }

    /// Adds `keys` to the `evicted_keys` counter.
    pub fn evicted(&self, worker: usize, keys: u64) {
        self.write(worker, |stats| add(&stats.evicted, keys));
    }

    /// Increments the counter of accepted connections.
    pub fn connection(&self) {
        self.connections.fetch_add(1, Relaxed);
    }

    /// Increments the `rejected_connections` counter.
    pub fn rejected_connection(&self) {
        self.rejected_connections.fetch_add(1, Relaxed);
    }

    /// Counts and logs a client's malformed request.
    pub fn protocol_error(&self, client: &Client, error: &ProtocolError) {
        self.protocol_errors.fetch_add(1, Relaxed);
        tracing::debug!("protocol error from client {} {}: {error}", client.id, client.addr);
    }

    /// Counts and logs the disconnection of a client that exceeded `client-query-buffer-limit`.
    pub fn query_buffer_limit(&self, client: &Client) {
        self.query_buffer_disconnections.fetch_add(1, Relaxed);
        tracing::warn!(
            "closing client {} {}: query buffer limit reached (client-query-buffer-limit)",
            client.id,
            client.addr
        );
    }

    /// Counts and logs the disconnection of a client that exceeded `client-output-buffer-limit`.
    pub fn output_buffer_limit(&self, client: &Client) {
        client.note_over_limit();
        self.output_buffer_disconnections.fetch_add(1, Relaxed);
        tracing::warn!(
            "closing client {} {}: output buffer limit reached (client-output-buffer-limit)",
            client.id,
            client.addr
        );
    }

    /// Increments the counter of caught panics.
    pub fn panic(&self) {
        self.panics.fetch_add(1, Relaxed);
    }

    /// Adds `delta` to the number of blocked clients.
    pub fn parked(&self, delta: i64) {
        self.blocked.fetch_add(delta, Relaxed);
    }

    fn sum(&self, of: impl Fn(&WorkerStats) -> u64) -> u64 {
        self.workers.iter().map(of).sum()
    }

    /// Returns the `keyspace_hits` counter.
    pub fn hits(&self) -> u64 {
        self.sum(|worker| worker.hits.load(Relaxed))
    }

    /// Returns the `keyspace_misses` counter.
    pub fn misses(&self) -> u64 {
        self.sum(|worker| worker.misses.load(Relaxed))
    }

    /// Returns the `expired_subkeys` counter.
    pub fn expired_fields(&self) -> u64 {
        self.sum(|worker| worker.expired_fields.load(Relaxed))
    }

    /// Returns the `expired_keys` counter.
    pub fn expired(&self) -> u64 {
        self.sum(|worker| worker.expired.load(Relaxed))
    }

    /// Returns the `evicted_keys` counter.
    pub fn evicted_keys(&self) -> u64 {
        self.sum(|worker| worker.evicted.load(Relaxed))
    }

    /// Returns the number of changes to the data since the start, from which `rdb_changes_since_last_save` is computed.
    pub fn dirty(&self) -> u64 {
        self.sum(|worker| worker.dirty.load(Relaxed))
    }

    /// Returns a command's totals over all workers: calls, clock ticks spent, rejected calls and failed calls.
    pub fn command(&self, id: usize) -> (u64, u64, u64, u64) {
        self.command_of(id, true)
    }

    /// Like `command`. The commands that a replica applies count only `with_stream`.
    pub fn command_of(&self, id: usize, with_stream: bool) -> (u64, u64, u64, u64) {
        let of = |pick: fn(&CommandStats) -> &AtomicU64| -> u64 {
            self.slots(with_stream).map(|worker| pick(&worker.commands[id]).load(Relaxed)).sum()
        };
        (of(|c| &c.calls), of(|c| &c.ticks), of(|c| &c.rejected), of(|c| &c.failed))
    }

    /// Returns the `total_commands_processed` counter.
    pub fn commands_processed(&self) -> u64 {
        self.sum(|worker| worker.commands.iter().map(|command| command.calls.load(Relaxed)).sum())
    }

    /// Resets the statistics (CONFIG RESETSTAT). `net_in` and `net_out` are the bytes that the connected clients have
    /// counted so far, which are subtracted from later totals.
    pub fn reset(&self, net_in: u64, net_out: u64) {
        for worker in &self.workers {
            for counter in
                [&worker.hits, &worker.misses, &worker.expired, &worker.expired_fields, &worker.evicted]
            {
                counter.store(0, Relaxed);
            }
            for command in &worker.commands {
                for counter in [&command.calls, &command.ticks, &command.rejected, &command.failed] {
                    counter.store(0, Relaxed);
                }
            }
        }
        self.errors.clear();
        self.reset_latency();
        for counter in [
            &self.connections,
            &self.rejected_connections,
            &self.query_buffer_disconnections,
            &self.output_buffer_disconnections,
            &self.evicted_clients,
            &self.expiry_cuts,
            &self.expiry_micros,
            &self.expired_stale,
            &self.protocol_errors,
            &self.stream_errors,
            &self.long_calls,
        ] {
            counter.store(0, Relaxed);
        }
        self.net_in.store(0u64.wrapping_sub(net_in), Relaxed);
        self.net_out.store(0u64.wrapping_sub(net_out), Relaxed);
    }
}
