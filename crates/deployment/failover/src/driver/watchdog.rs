//! Rule 10: whether the threads that serve clients make progress. Each is asked now and then, and answers between two
//! batches of requests.

use crate::FailoverContext;
use crate::network::peers::HaRaftGroup;
use redoubt_ha::{Time, TimeSpan, Timing};
use std::time::Duration;
use tokio::sync::oneshot;

/// Detects a hung worker thread by probing the workers periodically; holds the probes that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    asked: Vec<(Time, oneshot::Receiver<()>)>,
    last: Option<Time>,
}

impl Watchdog {
    /// Returns how long the slowest worker has left a probe unanswered. Once all have answered, probes them again every
    /// `period`.
    pub(crate) fn stalled_for(&mut self, context: &FailoverContext, period: TimeSpan) -> TimeSpan {
        let now = redoubt_consensus::now();
        self.asked.retain_mut(|(_, answer)| answer.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        if self.asked.is_empty() {
            if self.last.is_some_and(|last| now.since(last) < period) {
                return TimeSpan(0);
            }
            self.last = Some(now);
            self.asked = context.server.ask_workers().into_iter().map(|answer| (now, answer)).collect();
            return TimeSpan(0);
        }
        self.asked.iter().map(|(at, _)| now.since(*at)).max().unwrap_or_default()
    }
}

/// Returns the time for which this node's disk has held it up. A node that cannot write its Raft log learns no more decisions, and a replica
/// whose append-only file hangs makes no good primary. A full disk is reported in another way.
pub(crate) fn waits_for_disk(context: &FailoverContext, group: &HaRaftGroup, timing: &Timing) -> TimeSpan {
    let aof = &context.server.aof;
    let busy = [
        (!group.lacks_space()).then(|| group.disk_busy_for()),
        (!context.ha.gate.leads()).then(|| aof.busy_for()),
    ];
    let hung = busy.into_iter().flatten().filter(|time| *time >= timing.replica_timeout.into());
    hung.fold(aof.hung_for(), Duration::max).into()
}
