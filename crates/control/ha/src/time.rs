//! Time as the state machines see it, and every duration of the control plane, derived from one setting.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A moment on one node's clock: microseconds since an origin that means nothing to others. The clock must go on while
/// the machine sleeps and must not be set (`CLOCK_BOOTTIME`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Time(pub u64);

/// A length of time in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct TimeSpan(pub u64);

impl Time {
    /// Later than every other: a lease that never ends.
    pub const NEVER: Time = Time(u64::MAX);

    /// The moment `span` later.
    #[must_use]
    pub fn plus(self, span: TimeSpan) -> Time {
        Time(self.0.saturating_add(span.0))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Time) -> TimeSpan {
        TimeSpan(self.0.saturating_sub(earlier.0))
    }
}

impl TimeSpan {
    /// Returns a span of `count` milliseconds.
    #[must_use]
    pub const fn millis(count: u64) -> TimeSpan {
        TimeSpan(count * 1000)
    }

    /// Returns this span multiplied by `factor`.
    #[must_use]
    pub const fn times(self, factor: u64) -> TimeSpan {
        TimeSpan(self.0 * factor)
    }

    /// Returns this span multiplied by `numerator / denominator`.
    #[must_use]
    pub const fn part(self, numerator: u64, denominator: u64) -> TimeSpan {
        TimeSpan(self.0 * numerator / denominator)
    }
}

impl From<TimeSpan> for Duration {
    fn from(span: TimeSpan) -> Duration {
        Duration::from_micros(span.0)
    }
}

impl From<Duration> for TimeSpan {
    fn from(duration: Duration) -> TimeSpan {
        TimeSpan(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }
}

/// The measured times that a commit waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Latency {
    /// One sync to the disk.
    pub sync: TimeSpan,
    /// A message to another node, and its answer.
    pub round_trip: TimeSpan,
}

impl Latency {
    /// Returns the time of one commit. It is limited, because a disk that has hung for a while is no measure.
    #[must_use]
    pub fn commit(self) -> TimeSpan {
        TimeSpan(self.sync.0.saturating_add(self.round_trip.0)).min(TimeSpan::millis(3000))
    }

    /// Returns the time that a decision gets beyond its timeout: it takes two commits, and each may wait for another.
    #[must_use]
    pub fn slack(self) -> TimeSpan {
        self.commit().times(4)
    }
}

impl fmt::Display for TimeSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0 / 1000)
    }
}

/// Every duration of the control plane. [`Timing::new`] derives them from `ha-node-timeout`; operators may set the last
/// three on their own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// `ha-node-timeout`, T.
    pub node_timeout: TimeSpan,
    /// Between two heartbeats of a node, and of the Raft leader: T/10.
    pub heartbeat: TimeSpan,
    /// Shortest random part of an election timeout: 3T/10.
    pub election_min: TimeSpan,
    /// Longest random part of an election timeout, and Raft's own leader lease: 6T/10.
    pub election_max: TimeSpan,
    /// Duration of a lease, from the sending of the granter's last heartbeat that a quorum answered, and of a voter's
    /// refusal to vote after hearing a leader: 9T/10. They must be equal, or a lease could outlive its granter.
    pub lease: TimeSpan,
    /// A node that was not heard for this long is no candidate: 5T/10.
    pub reachable: TimeSpan,
    /// Delay before a proposal that was not seen applied is repeated: 2T.
    pub retry: TimeSpan,
    /// Longest time for which a handover may hold writes before it is aborted: 4T.
    pub handover: TimeSpan,
    /// A voter that was silent this long is replaced by a learner: 20T.
    pub replace: TimeSpan,
    /// `ha-replica-timeout`: a member of the in-sync set that lags this long is removed; 2T.
    pub replica_timeout: TimeSpan,
    /// A member that is this far behind another replica is removed, if it can be spared: 7T/100. None if `ha-replica-timeout` is set.
    pub holdup: Option<TimeSpan>,
    /// `ha-stall-timeout`: data threads without progress this long are hung; 20T, well above the longest sensible script.
    pub stall_timeout: TimeSpan,
    /// `ha-forget-timeout`: a member silent this long is forgotten; none: never.
    pub forget_timeout: Option<TimeSpan>,
}

impl Timing {
    /// Derives all durations from `ha-node-timeout`.
    #[must_use]
    pub fn new(node_timeout: TimeSpan) -> Timing {
        let tenths = |count| node_timeout.part(count, 10);
        Timing {
            node_timeout,
            heartbeat: tenths(1),
            election_min: tenths(3),
            election_max: tenths(6),
            lease: tenths(9),
            reachable: tenths(5),
            retry: tenths(20),
            handover: tenths(40),
            replace: tenths(200),
            replica_timeout: tenths(20),
            holdup: Some(node_timeout.part(7, 100)),
            stall_timeout: tenths(200),
            forget_timeout: None,
        }
    }

    /// Returns the time without a word from a Raft leader after which a node counts as cut off.
    #[must_use]
    pub fn cut_off_after(&self) -> TimeSpan {
        self.with_slack(self.lease.times(2))
    }

    /// Lengthens the waits for decisions by the time that they take on these disks and links. The times for noticing a failure stay.
    #[must_use]
    pub fn allowing_for(&self, latency: Latency) -> Timing {
        let (unchanged, slack) = (Timing::new(self.node_timeout), latency.slack().0);
        let (retry, handover) =
            (TimeSpan(unchanged.retry.0 + slack), TimeSpan(unchanged.handover.0 + 2 * slack));
        Timing { retry, handover, ..self.clone() }
    }

    /// Returns `span` with the time that `allowing_for` has added to a decision.
    #[must_use]
    pub fn with_slack(&self, span: TimeSpan) -> TimeSpan {
        TimeSpan(span.0 + self.retry.0.saturating_sub(Timing::new(self.node_timeout).retry.0))
    }

    /// Returns the time between two heartbeats of an idle node: T/5.
    #[must_use]
    pub fn idle_heartbeat(&self) -> TimeSpan {
        self.heartbeat.times(2)
    }

    /// Returns the longest time that writes wait for a silent in-sync member: one lease, as long as a silent primary leads,
    /// or `ha-replica-timeout` if that was set.
    #[must_use]
    pub fn silence(&self) -> TimeSpan {
        let is_derived = self.replica_timeout == Timing::new(self.node_timeout).replica_timeout;
        if is_derived { self.lease } else { self.replica_timeout }
    }
}

impl Default for Timing {
    fn default() -> Timing {
        Timing::new(TimeSpan::millis(500))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_of_the_design() {
        let timing = Timing::default();
        assert_eq!(timing.heartbeat, TimeSpan::millis(50));
        assert_eq!(
            (timing.election_min, timing.election_max),
            (TimeSpan::millis(150), TimeSpan::millis(300))
        );
        assert_eq!(timing.lease, TimeSpan::millis(450));
        assert_eq!(
            (timing.replica_timeout, timing.silence()),
            (TimeSpan::millis(1000), TimeSpan::millis(450))
        );
        let patient = Timing { replica_timeout: TimeSpan::millis(5000), ..timing.clone() };
        assert_eq!(patient.silence(), TimeSpan::millis(5000));
        // The earliest candidacy of who heard the leader is Raft's lease and the shortest random part.
        assert_eq!(TimeSpan(timing.election_max.0 + timing.election_min.0), timing.lease);
    }

    #[test]
    fn time_saturates() {
        assert_eq!(Time(3).since(Time(5)), TimeSpan(0));
        assert_eq!(Time::NEVER.plus(TimeSpan(1)), Time::NEVER);
    }
}
