//! FAILOVER: hands the role over to a replica that has everything, without losing a write.
//!
//! <https://redis.io/docs/latest/commands/failover/>

use crate::{Feed, Replicated, Replication};
use redoubt_commands::CommandError;
use redoubt_engine::commit::drain::WriteHold;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Acquire, Ordering::Release};
use std::time::{Duration, Instant};

/// The answer where FAILOVER names somebody else.
pub const NOT_A_REPLICA: &str = "ERR FAILOVER target HOST and PORT is not a replica.";

/// Least time that FAILOVER waits for running calls, whatever its TIMEOUT is.
const DRAIN_MIN: Duration = Duration::from_secs(1);

/// Parsed arguments of FAILOVER.
#[derive(Clone, Debug, Default)]
pub struct FailoverArgs {
    /// The replica to hand over to; none: whichever is first to have everything.
    pub target: Option<(String, i64)>,
    /// Hand over when the time is up, even to a replica that lacks something.
    pub force: bool,
    /// Longest wait for a replica to catch up.
    pub timeout: Option<Duration>,
}

/// The stage of a running FAILOVER command: waiting for the replica to catch up, or handing over to it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FailoverStage {
    /// Writes wait; the replica catches up.
    Waits,
    /// This server has become the replica of the one it hands over to, which has not taken over yet.
    Hands,
}

/// A FAILOVER command in progress: its arguments, deadline and stage.
struct RunningFailover {
    request: FailoverArgs,
    deadline: Option<Instant>,
    stage: FailoverStage,
    /// True once the commands from before the pause have ended and the replicas were asked for their offsets.
    asked: bool,
    /// Tells this failover from a later one.
    began: Instant,
    _hold: WriteHold,
}

/// State of the FAILOVER command in progress, if any.
#[derive(Default)]
pub(crate) struct ManualFailover {
    running: Mutex<Option<RunningFailover>>,
    /// The link asks its primary to take over.
    takes_over: AtomicBool,
    /// True if the target refused to take over.
    refused: AtomicBool,
}

impl ManualFailover {
    /// Returns the value of `master_failover_state` for INFO.
    pub(crate) fn state(&self) -> &'static str {
        match self.running.lock().as_ref().map(|running| running.stage) {
            None => "no-failover",
            Some(FailoverStage::Waits) => "waiting-for-sync",
            Some(FailoverStage::Hands) => "failover-in-progress",
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.lock().is_some()
    }

    /// True if the link must ask its primary to take over.
    pub(crate) fn takes_over(&self) -> bool {
        self.takes_over.load(Acquire)
    }

    /// Records that the target replica has refused to take over, if it was being asked to.
    pub(crate) fn refuse(&self) {
        self.refused.store(self.takes_over(), Release);
    }
}

impl Replication {
    /// Begins a failover: from now on writes wait. It goes on once the returned function has drained the running ones,
    /// which blocks, and is called off if that fails.
    ///
    /// # Errors
    /// With Redis's answers.
    pub fn begin_failover(
        &self,
        shared: &Arc<Replicated>,
        request: FailoverArgs,
    ) -> Result<impl FnOnce() -> Result<(), CommandError> + use<>, CommandError> {
        let error = |text| Err(CommandError::text(text));
        let mut running = self.failover.running.lock();
        if running.is_some() {
            return error("ERR FAILOVER already in progress.");
        }
        if self.follows() {
            return error("ERR FAILOVER is not valid when server is a replica.");
        }
        let feeds = self.feeds();
        if feeds.is_empty() {
            return error("ERR FAILOVER requires connected replicas.");
        }
        if request.force && (request.timeout.is_none() || request.target.is_none()) {
            return error("ERR FAILOVER with force option requires both a timeout and target HOST and IP.");
        }
        if let Some(target) = &request.target {
            let Some(feed) = feeds.iter().find(|feed| is_at(feed, target)) else {
                return error(NOT_A_REPLICA);
            };
            if !feed.is_online() {
                return error("ERR FAILOVER target replica is not online.");
            }
        }
        let (began, limit) = (Instant::now(), request.timeout.map(|timeout| timeout.max(DRAIN_MIN)));
        let (deadline, _hold) = (request.timeout.map(|timeout| began + timeout), WriteHold::new(shared));
        *running = Some(RunningFailover {
            request,
            deadline,
            stage: FailoverStage::Waits,
            asked: false,
            began,
            _hold,
        });
        let shared = Arc::clone(shared);
        Ok(move || shared.replication.drain_for_failover(&shared, began, limit))
    }

    fn drain_for_failover(
        &self,
        shared: &Replicated,
        began: Instant,
        limit: Option<Duration>,
    ) -> Result<(), CommandError> {
        let drained = shared.drain(shared.keyspace.all_partitions(), limit);
        self.ask_acks(shared);
        let mut running = self.failover.running.lock();
        // The failover may have been aborted meanwhile.
        if let Some(own) = running.as_mut().filter(|running| running.began == began) {
            own.asked = true;
            if let Err(error) = &drained {
                tracing::warn!("Failover aborted: {error}");
                *running = None;
            }
        }
        drained
    }

    /// Cancels the running FAILOVER, for FAILOVER ABORT.
    ///
    /// # Errors
    /// When there is none to abort.
    pub fn abort_failover(&self, shared: &Arc<Replicated>) -> Result<(), CommandError> {
        let Some(running) = self.failover.running.lock().take() else {
            return Err(CommandError::text("ERR No failover in progress."));
        };
        let back = running.stage == FailoverStage::Hands;
        self.end_failover(shared, running, back);
        Ok(())
    }

    /// True while a FAILOVER is in progress.
    pub fn is_failing_over(&self) -> bool {
        self.failover.is_running()
    }

    /// Ends the FAILOVER. With `back`, this server becomes the primary again. Writes go on after that.
    fn end_failover(&self, shared: &Arc<Replicated>, running: RunningFailover, back: bool) {
        self.failover.takes_over.store(false, Release);
        self.failover.refused.store(false, Release);
        if back {
            self.lead(shared);
            shared.note("replicaof", "no one");
        }
        drop(running);
    }

    /// Takes the running failover a step on.
    pub(crate) async fn step_failover(&self, shared: &Arc<Replicated>) {
        let Some((stage, asked)) = self.failover.running.lock().as_ref().map(|run| (run.stage, run.asked))
        else {
            return;
        };
        match stage {
            FailoverStage::Waits if !asked => {}
            FailoverStage::Waits => self.await_replica(shared),
            FailoverStage::Hands => self.await_takeover(shared).await,
        }
    }

    fn await_replica(&self, shared: &Arc<Replicated>) {
        let mut guard = self.failover.running.lock();
        let Some(running) = &mut *guard else { return };
        let end = shared.log.end();
        let wanted = |feed: &&Arc<Feed>| match &running.request.target {
            Some(target) => is_at(feed, target),
            None => true,
        };
        let feeds = self.feeds();
        let complete = feeds
            .iter()
            .filter(wanted)
            .find(|feed| feed.is_online() && feed.standing().offset >= end)
            .map(|feed| (feed.ip().to_owned(), feed.peer().port));
        let late = running.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let forced = running.request.target.clone().filter(|_| late && running.request.force);
        match complete.or(forced) {
            Some((host, port)) => {
                tracing::info!("Failover target is {host}:{port}, handing over");
                running.stage = FailoverStage::Hands;
                drop(guard);
                self.hand_over(shared, &host, port as u16);
            }
            None if late => {
                *guard = None;
                tracing::warn!("Failover timed out before a replica had everything, aborting");
            }
            None => {}
        }
    }

    fn hand_over(&self, shared: &Arc<Replicated>, host: &str, port: u16) {
        self.failover.takes_over.store(true, Release);
        match self.follow_settled(shared, host, port) {
            Ok(_) => shared.note("replicaof", &format!("{host} {port}")),
            Err(error) => {
                tracing::error!("failover: the link could not be started: {error}");
                self.failover.refused.store(true, Release);
            }
        }
    }

    async fn await_takeover(&self, shared: &Arc<Replicated>) {
        let up = !self.is_cut_off();
        let refused = self.failover.refused.load(Acquire);
        if !up && !refused {
            return;
        }
        let running = self.failover.running.lock().take();
        if let Some(running) = running {
            tracing::info!("Failover {}", if up { "completed" } else { "was refused, aborting" });
            let own = Arc::clone(shared);
            // It waits for partitions, which this thread never does.
            let ended = shared
                .in_background("failover-end", move || own.replication.end_failover(&own, running, !up));
            // A panic in it has been logged.
            let _ = ended.await;
        }
    }
}

fn is_at(feed: &Feed, (host, port): &(String, i64)) -> bool {
    feed.ip().eq_ignore_ascii_case(host) && feed.peer().port == *port
}
