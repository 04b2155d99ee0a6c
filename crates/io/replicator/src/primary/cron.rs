//! Replication's periodic work. It takes no partition, so a slow command delays none of it, but it looks at the backlog, which is
//! locked while large values are copied: so it has a thread of its own.

use super::full_sync;
use crate::{Feed, Replicated, Replication};
use redoubt_config::Values;
use redoubt_engine::core::vital::VitalThread;
use redoubt_engine::log::frame;
use redoubt_replication::WritePacer;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Time between two rounds. Without replicas there is less to look at.
const TICK: Duration = Duration::from_millis(50);
/// The same in a deployment, while nothing is written and the replicas have everything.
const CAUGHT_UP: Duration = Duration::from_millis(250);
const SECOND: Duration = Duration::from_secs(1);
/// Replicas that ask for a snapshot within this time of each other share it, if `repl-diskless-sync-delay` allows any.
/// A snapshot costs no fork here, so nobody is kept waiting for long.
const GATHER: Duration = Duration::from_millis(100);

/// Starts the thread. It ends with the server.
pub fn start(shared: Arc<Replicated>) -> std::io::Result<JoinHandle<()>> {
    let vital = VitalThread::new(&shared, "the thread of replication");
    redoubt_os::runtime::start("replication", &Arc::clone(&shared), || async move {
        let _vital = vital;
        run(shared).await;
    })
}

async fn run(shared: Arc<Replicated>) {
    let mut rounds = ReplicationTimers::new();
    loop {
        let replication = &shared.replication;
        let is_idle = replication.primary.feeds.read().is_empty() && !replication.failover.is_running();
        let pause = match () {
            () if is_idle && replication.primary.gathering.lock().is_empty() => SECOND,
            () if rounds.is_caught_up(&shared) => CAUGHT_UP,
            () => TICK,
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = replication.primary.hurry.notified() => tokio::time::sleep(TICK).await,
        }
        rounds.tick(&shared);
        shared.replication.step_failover(&shared).await;
    }
}

/// State of replication's periodic work: when it last did its checks and pinged the replicas, since when replicas wait
/// for a snapshot, the write pacer and the last end of the log.
struct ReplicationTimers {
    second: Instant,
    ping: Instant,
    gathering: Option<Instant>,
    pace: WritePacer,
    /// End of the log in the last round.
    end: u64,
    /// The end of the log that becomes `PrimarySide::aged_end` next, and its time.
    aging: (u64, Instant),
}

impl ReplicationTimers {
    fn new() -> ReplicationTimers {
        ReplicationTimers {
            second: Instant::now(),
            ping: Instant::now(),
            gathering: None,
            pace: WritePacer::default(),
            end: 0,
            aging: (0, Instant::now()),
        }
    }

    /// True on a node of a deployment whose replicas have everything, if nothing was written since the last call.
    fn is_caught_up(&mut self, shared: &Replicated) -> bool {
        let end = shared.log.end();
        let has_all = |feed: &Arc<Feed>| feed.is_online() && feed.standing().offset >= end;
        std::mem::replace(&mut self.end, end) == end
            && shared.replication.is_watched()
            && !shared.replication.primary.has_spared.load(Relaxed)
            && shared.replication.feeds().iter().all(has_all)
    }

    fn tick(&mut self, shared: &Arc<Replicated>) {
        let values = shared.values();
        let replication = &shared.replication;
        self.gather(shared, &values);
        if self.aging.1.elapsed() >= values.ha.timing.heartbeat.into() {
            let (aged, _) = std::mem::replace(&mut self.aging, (shared.log.end(), Instant::now()));
            replication.primary.aged_end.store(aged, Relaxed);
            replication.wake_spared();
        }
        replication.keep_pace(shared, &values, &mut self.pace);
        replication.close_laggards(shared, &values, &self.pace);
        if self.second.elapsed() >= SECOND {
            self.second = Instant::now();
            replication.feeds().iter().for_each(|feed| feed.keep_alive());
            replication.count_replicas();
            replication.backlog.trim();
            replication.drop_unwanted_backlog(shared, &values);
        }
        // A failover waits for a replica to be at the very end.
        if replication.failover.is_running() || shared.gate.as_ref().is_some_and(|gate| gate.is_barred()) {
            return;
        }
        if self.ping.elapsed() >= values.replication.repl_ping_replica_period {
            self.ping = Instant::now();
            replication.ping(shared);
        }
    }

    /// Starts the snapshot that replicas wait for, once no more of them are expected.
    fn gather(&mut self, shared: &Arc<Replicated>, values: &Values) {
        let count = shared.replication.primary.gathering.lock().len();
        if count == 0 {
            self.gathering = None;
            return;
        }
        let most = values.replication.repl_diskless_sync_max_replicas;
        let timeout = values.replication.repl_diskless_sync_delay.unwrap_or_default().min(GATHER);
        let since = *self.gathering.get_or_insert_with(Instant::now);
        if since.elapsed() >= timeout || (most != 0 && count >= most) {
            full_sync::start(shared);
        }
    }
}

impl Replication {
    /// Appends a command that is meant only for replicas to the replication stream. Does nothing if no replica is
    /// attached, or if this server is itself a replica, since it then passes on its primary's stream unchanged.
    fn send_to_replicas(&self, shared: &Replicated, words: &[&[u8]]) {
        if self.follows() || self.primary.feeds.read().is_empty() {
            return;
        }
        let mut frames = Vec::new();
        frame(&mut frames, words);
        // The role may have changed since it was looked at.
        shared.log.append_word(&frames);
        shared.log.wake_reader();
    }

    fn ping(&self, shared: &Replicated) {
        self.send_to_replicas(shared, &[b"PING"]);
    }

    /// Asks the replicas to acknowledge their offsets.
    pub fn ask_acks(&self, shared: &Replicated) {
        self.send_to_replicas(shared, &[b"REPLCONF", b"GETACK", b"*"]);
    }

    /// Tells the replicas that the keys of slots are about to be removed which have left up to this index of the Raft log. Redis
    /// ignores the argument of GETACK.
    pub fn announce_removal(&self, shared: &Replicated, index: u64) {
        let mut frames = Vec::new();
        frame(&mut frames, &[b"REPLCONF", b"GETACK", index.to_string().as_bytes()]);
        // Also for replicas that will resume from the backlog.
        shared.log.append_word(&frames);
    }

    /// Closes replicas that are silent or too far behind.
    fn close_laggards(&self, shared: &Replicated, values: &Values, pace: &WritePacer) {
        let now = self.now_ms();
        let limit = values.client_output_buffer_limit.replica;
        // A replica may always be as far behind as the backlog is long.
        let at_least =
            |bytes: u64| if bytes == 0 { 0 } else { bytes.max(values.replication.repl_backlog_size) };
        let soft = (at_least(limit.soft_bytes), limit.soft_seconds * 1000);
        // Writes wait for a node of the deployment, as long as it gets on.
        let is_awaited =
            |feed: &Feed| feed.peer().member.is_some() && !pace.has_stopped(now, feed.client().id);
        for feed in self.feeds() {
            let hard = match feed.peer().member {
                Some(_) if limit.hard_bytes != 0 => shared.member_lag_max(values),
                _ => at_least(limit.hard_bytes),
            };
            if feed.silent_ms(now) > values.replication.repl_timeout.as_millis() as u64 {
                tracing::warn!("Disconnecting timedout replica {}", feed.name());
                shared.kill(feed.client());
            } else if !is_awaited(&feed) && feed.is_over(hard, soft, now) {
                shared.stats.output_buffer_limit(feed.client());
                shared.kill(feed.client());
            }
        }
    }

    fn drop_unwanted_backlog(&self, shared: &Replicated, values: &Values) {
        let Some(ttl) = values.replication.repl_backlog_ttl else { return };
        let is_unused = self.primary.no_replica_since.lock().is_some_and(|since| since.elapsed() > ttl);
        if is_unused && !self.follows() && !self.is_watched() && shared.log.is_read() {
            tracing::info!(
                "Replication backlog freed after {} seconds without connected replicas.",
                ttl.as_secs()
            );
            *self.primary.no_replica_since.lock() = None;
            self.close_backlog(shared);
        }
    }
}
