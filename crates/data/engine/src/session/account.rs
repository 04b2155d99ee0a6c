//! Setup and cleanup of a batch, and the statistics of its commands.

use super::open_call::BlockedCall;
use super::{Batch, Origin, RunStatus, Session, StatsSlot};
use crate::admission::situation::Situation;
use crate::client::flag;
use crate::monitoring::hotkeys::CallCost;
use crate::monitoring::slowlog::{SlowLog, SlowLogLimits, without_secrets};
use crate::pubsub::Caller;
use crate::session::local::PlannedRequest;
use redoubt_clock::unix_ms;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::Flags;
use redoubt_commands::table::Command;
use redoubt_config::Values;
use redoubt_store::{Counters, Txn};
use std::sync::atomic::Ordering::Relaxed;

/// From here on a command may interest the latency monitor, whose unit is the millisecond.
const SLOWEST_UNWATCHED_NANOS: u64 = 1_000_000;

/// Returns the duration in nanoseconds from which a command is checked for the slow log and the latency monitor.
#[inline]
pub(super) fn noted_nanos(values: &Values) -> u64 {
    match u64::try_from(values.slowlog_log_slower_than) {
        Ok(micros) => micros.saturating_mul(1000).min(SLOWEST_UNWATCHED_NANOS),
        Err(_) => SLOWEST_UNWATCHED_NANOS,
    }
}

/// Returns the smaller of COMMANDLOG's size thresholds for requests and replies, in bytes.
#[inline]
pub(super) fn noted_bytes(values: &Values) -> u64 {
    let [request, reply] = values.large_calls.larger_than;
    request.min(reply)
}

/// Upper bound on the framing bytes of a call with few words, used to avoid counting them for each call.
const FRAME_BYTES: u64 = 64;

/// Estimates a request's size in bytes from the addresses of its first and last word in the read buffer.
#[inline]
pub(super) fn about_bytes(args: &Args<'_>) -> u64 {
    let words = args.words();
    let (first, last) = (words[0], words[words.len() - 1]);
    let end = last.as_ptr() as usize + last.len();
    end.saturating_sub(first.as_ptr() as usize) as u64 + FRAME_BYTES
}

/// Returns the size of a call in RESP, bytes.
fn request_bytes(args: &Args<'_>) -> u64 {
    let header = |number: usize| number.max(1).ilog10() as usize + 4;
    let word = |word: &&[u8]| header(word.len()) + word.len() + 2;
    (header(args.len()) + args.words().iter().map(word).sum::<usize>()) as u64
}

impl Session {
    /// Shows the running call in the client's own line of CLIENT LIST, as Redis does; without words, it is shown no more.
    pub fn show_call(&self, args: Option<&Args<'_>>) {
        self.client.query_bytes.store(args.map_or(0, request_bytes) as usize, Relaxed);
        let words = args.map_or(0, |args| args.words().iter().map(|word| word.len()).sum());
        self.client.argv_bytes.store(words, Relaxed);
    }

    /// Configures a batch's transaction for this client: database, access clock, recording of effects, lazy freeing and
    /// expiry.
    pub(super) fn prepare(&mut self, txn: &mut Txn<'_>, values: &Values) {
        txn.set_db(self.db);
        txn.clock.lfu = values.commands.lfu;
        txn.clock.lrm = values.commands.lrm;
        txn.clock.log_factor = values.lfu_log_factor;
        txn.clock.decay_minutes = values.lfu_decay_time;
        txn.clock.touch = !self.client.has(flag::NO_TOUCH);
        // A client that listens keeps its view, because it has not waited for the messages of the other nodes.
        if self.client.has(flag::SERVICE)
            && self.client.has(flag::ONE_SERVER) != values.ha.one_server
            && !self.subscriber.listens()
        {
            self.client.set(flag::ONE_SERVER, values.ha.one_server);
        }
        txn.scans_one_range = self.client.has(flag::ONE_SERVER);
        self.record(txn);
        txn.lazy = values.lazy();
        // A replica's data expire when its primary says so. Admission decides this anew for each call of a client.
        let situation = &self.core.situation;
        let follows = situation.any(Situation::FOLLOWS);
        txn.keep_expired = follows || values.import_mode;
        if self.repeats() || (values.import_mode && self.client.has(flag::IMPORT_SOURCE)) {
            txn.judge_nothing();
        } else if follows {
            txn.own_expiries = situation.any(Situation::OWN_WRITES).then(Vec::new);
        }
    }

    /// Enables recording of effects if the log has a consumer. Checked again with every lock, so that a consumer that
    /// attaches and then locks all partitions misses no later change.
    #[inline]
    pub fn record(&self, txn: &mut Txn<'_>) {
        txn.effects.enable(self.stream.is_none() && self.core.log.is_active());
    }

    /// Finishes a batch: wakes the clients that it sent messages to and the log's reader, adds its counts to the
    /// statistics, and hands its garbage to the lazy-free thread.
    pub(super) fn settle(&self, batch: &mut Batch<'_>, commands: usize) {
        if let Some(delivery) = self.delivery.borrow_mut().as_mut() {
            delivery.wake_all();
        }
        if self.core.log.is_read() {
            self.core.log.wake_reader();
        }
        let txn = &mut batch.ctx.txn;
        self.tally(txn, batch.worker);
        if std::mem::take(&mut txn.counters.emptied) > 0 {
            self.core.own_keys.clear();
            // The replies leave only when the files are empty too.
            if let Some(host) = &batch.host {
                host.emptied();
            }
        }
        if let Some(expiries) = txn.own_expiries.take() {
            self.core.own_keys.note(expiries);
        }
        txn.garbage.drain(..).for_each(|garbage| self.core.free_lazily(garbage));
        // The replies leave only when this has returned.
        txn.garbage_of_caller.clear();
        self.client.active_ms.store(txn.now_ms(), Relaxed);
        self.client.commands.store(self.client.commands.load(Relaxed) + commands as u64, Relaxed);
        // This worker frees replies beyond the client's limit with the connection. Until then no other worker is to evict keys for them.
        let limit = batch.values.client_output_buffer_limit.normal.hard_bytes;
        if limit == 0 || batch.output.pending() as u64 <= limit || !batch.ctx.on_worker {
            self.core.memory.report_if_limited();
        } else {
            self.core.memory.forget_unreported();
        }
    }

    /// True if the session replays commands that another server has run. That server decides what has expired.
    #[inline]
    pub(super) fn repeats(&self) -> bool {
        self.stream.is_some() || self.client.has(flag::FILLS_SLOTS)
    }

    /// True if the commands come from a file being loaded, and so do not count as this server's activity.
    #[inline]
    pub(super) fn is_loaded(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.origin == Origin::Loading)
    }

    /// Moves the transaction's counters into the server's statistics, except for `emptied`. Discards them while a file
    /// is loaded.
    #[inline]
    pub(super) fn tally(&self, txn: &mut Txn<'_>, worker: usize) {
        let Counters { hits, misses, expired, expired_fields, dirty, emptied } = txn.counters;
        if hits | misses | expired | expired_fields | dirty == 0 {
            return;
        }
        if !self.is_loaded() {
            self.core.stats.add(worker, &txn.counters);
        }
        txn.counters = Counters { emptied, ..Counters::default() };
    }

    /// Counts the command that ran, if one did (`ran`); returns the time at which the next one starts.
    #[inline(always)]
    pub(super) fn account(&mut self, args: &Args<'_>, started: u64, batch: &Batch<'_>) -> u64 {
        let now = batch.clock.raw();
        let Some(command) = self.ran.take() else { return now };
        if self.is_loaded() {
            return now;
        }
        self.client.last_command.store(command.id + 1, Relaxed);
        if self.core.hub.is_monitored() {
            self.show(command, args, Caller::Client);
        }
        if let Some(blocked) = self.open.blocked_mut() {
            // Counted when it ends.
            blocked.spent = now.saturating_sub(started);
            return now;
        }
        let nanos = batch.clock.delta_as_nanos(started, now);
        let counted = batch.values.latency_tracking.then_some(nanos);
        self.core.stats.ran(batch.worker, command.id, now.saturating_sub(started), counted);
        if nanos >= batch.noted_nanos {
            self.note_slow(command, args, nanos);
        }
        now
    }

    /// Adds a call to COMMANDLOG if its request or its reply of `reply` bytes reaches the size threshold.
    #[cold]
    pub(super) fn note_large(&self, command: Option<&'static Command>, args: &Args<'_>, reply: u64) {
        let values = self.core.values().large_calls;
        let is_logged = |command: &Command| !command.spec.flags.has(Flags::SKIP_SLOWLOG);
        let Some(command) = command.filter(|command| is_logged(command) && self.stream.is_none()) else {
            return;
        };
        for (at, size) in [request_bytes(args), reply].into_iter().enumerate() {
            if size >= values.larger_than[at] {
                let words = without_secrets(command.full_name, args.words());
                self.core.large_calls[at].push_call(&self.client, size, &words, values.max_len[at].into());
            }
        }
    }

    /// Reports a call's keys to HOTKEYS, with its duration and the size of its request and reply.
    #[cold]
    pub(super) fn note_hot(&self, plan: &PlannedRequest<'_>, reply: u64, nanos: u64, now_ms: i64) {
        let Some(command) = plan.command.filter(|_| self.stream.is_none()) else { return };
        let mut positions = KeyList::new();
        // Of a call that is wrong, those keys that were found count.
        let _ = keys_of(command.spec, &plan.args, &mut positions);
        let keys: Vec<&[u8]> = positions.iter().map(|position| plan.args.get(position.index)).collect();
        self.core.hotkeys.note(&keys, CallCost { nanos, bytes: request_bytes(&plan.args) + reply }, now_ms);
    }

    /// Counts a parked call that has ended, with an error if `failed`. The time it waited is not counted.
    pub(super) fn account_parked(
        &self,
        blocked: &BlockedCall,
        failed: Option<&str>,
        stats_slot: StatsSlot<'_>,
    ) {
        let BlockedCall { call, spent, .. } = blocked;
        let StatsSlot { worker, values, clock } = stats_slot;
        let (stats, id) = (&self.core.stats, call.command.id);
        let nanos = clock.delta_as_nanos(0, *spent);
        stats.ran(worker, id, *spent, values.latency_tracking.then_some(nanos));
        if let Some(text) = failed {
            stats.failed(worker, id, text);
        }
        if nanos >= noted_nanos(values) {
            call.with_args(|args| self.note_slow(call.command, args, nanos));
        }
    }

    /// Sends a command to the MONITOR clients, unless it came through the Sentinel API.
    #[cold]
    pub(super) fn show(&self, command: &'static Command, args: &Args<'_>, caller: Caller) {
        if !self.is_sentinel() {
            let mut delivery = self.delivery();
            self.core.hub.show(&mut delivery, (&self.client, caller), self.db, command, args.words());
        }
    }

    /// Records a command in the slow log and in the latency monitor, in each only if its duration reaches that one's
    /// threshold.
    #[cold]
    fn note_slow(&self, command: &Command, args: &Args<'_>, nanos: u64) {
        // As they are now: what slow means may be what it has set.
        let values = self.core.values();
        let now = unix_ms() / 1000;
        let fast = command.spec.flags.has(Flags::FAST);
        let event = if fast { "fast-command" } else { "command" };
        self.core.latency.record(event, nanos / 1_000_000, values.latency_monitor_threshold, now);
        let logged = !command.spec.flags.has(Flags::SKIP_SLOWLOG) && !self.client.has(flag::INTERNAL);
        if logged && SlowLog::is_slow(values.slowlog_log_slower_than, nanos / 1000) {
            let limits = SlowLogLimits {
                entries: values.slowlog_max_len,
                args: values.slowlog_args_max,
                arg_bytes: values.slowlog_arg_bytes_max,
            };
            let words = without_secrets(command.full_name, args.words());
            self.core.slowlog.push_call(&self.client, nanos / 1000, &words, limits);
        }
    }

    /// Counts and logs the error of a command from a replication stream or a file. Returns `Close` if the stream must
    /// stop there.
    #[cold]
    pub(super) fn fault(&mut self, args: &Args<'_>, text: &str, refused: bool) -> RunStatus {
        let Some(stream) = &mut self.stream else { return RunStatus::Done };
        if stream.origin == Origin::Primary {
            self.core.stats.stream_errors.fetch_add(1, Relaxed);
        }
        if stream.note_fault(args, text, refused) { RunStatus::Close } else { RunStatus::Done }
    }
}
