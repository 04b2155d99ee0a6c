//! A node's verdict on its own fitness (docs/decisions/0066-fitness.md).
//!
//! Each node judges itself and sends the verdict with its heartbeats. Every choice of a primary or of a Raft leader compares the
//! [`Grade`]s of these verdicts, and so do readiness and the planner. A verdict only ranks the nodes: among equally unfit nodes, the
//! roles stay where they are. They also stay while the disks of too many voters hang, because nothing could be agreed then.

use crate::time::{Time, TimeSpan, Timing};
use serde::{Deserialize, Serialize};

/// The verdict of a node on itself: fit, or the cause why it is not. With several causes, the first one of this list counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub enum Verdict {
    /// The node can do all its work.
    #[default]
    Fit,
    /// The process can open no file and no connection.
    NoDescriptors,
    /// The disk is full, read-only or broken.
    DiskRefuses,
    /// The process can start no thread.
    NoThreads,
    /// A write to the disk does not end.
    DiskHangs,
    /// The node reaches the client port of no other node, although they reach each other.
    CannotDial,
    /// No other node reaches its client port.
    CannotAccept,
    /// Its TLS certificate has expired.
    CertificateExpired,
    /// The periodic jobs, such as expiry and rewrites, do not run.
    JobsHang,
    /// A cause that only a later version knows.
    Other,
    /// One command holds its workers, or keeps it from applying the primary's writes.
    Busy,
    /// Its time of day is far from that of the majority.
    ClockWrong,
    /// Its system clock has stepped, and the other nodes have not confirmed the new time yet.
    ClockStepped,
}

/// The rank of a verdict. A lower one is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Grade {
    Fit,
    /// The node serves its clients and keeps its copy, but another should be the primary.
    Impaired,
    /// Nobody should rely on the node.
    Unfit,
}

/// The facts about one verdict.
struct VerdictRow {
    verdict: Verdict,
    /// Its number in heartbeats, which is never used again.
    number: u8,
    name: &'static str,
    grade: Grade,
    /// True if the node could follow a new primary.
    can_follow: bool,
    /// True if the cause is known to last, or clients get errors, so that the node gives up its roles without a delay. Other causes may
    /// strike all nodes within a moment, as a pause of a shared disk does.
    is_urgent: bool,
    /// True if the node can still commit Raft entries.
    commits: bool,
    /// The cause and the remedy, without a comma.
    problem: &'static str,
}

const UNFIT: VerdictRow = VerdictRow {
    verdict: Verdict::Other,
    number: u8::MAX,
    name: "other",
    grade: Grade::Unfit,
    can_follow: true,
    is_urgent: false,
    commits: false,
    problem: "It runs a later version. Ask that node for the cause.",
};

const VERDICTS: [VerdictRow; 13] = [
    VerdictRow { verdict: Verdict::Fit, number: 0, name: "fit", grade: Grade::Fit, problem: "", ..UNFIT },
    VerdictRow {
        verdict: Verdict::NoDescriptors,
        number: 1,
        name: "no-descriptors",
        can_follow: false,
        commits: true,
        problem: "It can open no file and no connection. Raise its limit on open files.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::DiskRefuses,
        number: 3,
        name: "disk-refuses",
        is_urgent: true,
        problem: "Its disk is full or refuses writes. Make space or replace the disk.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::NoThreads,
        number: 2,
        name: "no-threads",
        can_follow: false,
        problem: "It cannot start a thread. Raise its limit on processes and threads.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::DiskHangs,
        number: 4,
        name: "disk-hangs",
        problem: "A write to its disk does not end. Check the disk.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::CannotDial,
        number: 5,
        name: "cannot-dial",
        can_follow: false,
        is_urgent: true,
        commits: true,
        problem: "It reaches no other node's client port. Check its firewall and the MTU of its network.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::CannotAccept,
        number: 6,
        name: "cannot-accept",
        is_urgent: true,
        commits: true,
        problem: "No other node reaches its client port. Check its firewall and the MTU of its network.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::CertificateExpired,
        number: 7,
        name: "certificate-expired",
        can_follow: false,
        problem: "Its TLS certificate has expired and new connections fail. Renew the certificate.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::JobsHang,
        number: 8,
        name: "jobs-hang",
        problem: "Its periodic jobs such as expiry and rewrites do not run. Restart it if that lasts.",
        ..UNFIT
    },
    UNFIT,
    VerdictRow {
        verdict: Verdict::Busy,
        number: 9,
        name: "busy",
        grade: Grade::Impaired,
        problem: "A long command holds it up. Look for a script or a large value there.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::ClockWrong,
        number: 10,
        name: "clock-wrong",
        grade: Grade::Impaired,
        is_urgent: true,
        problem: "Its clock is wrong. Check its time service.",
        ..UNFIT
    },
    VerdictRow {
        verdict: Verdict::ClockStepped,
        number: 11,
        name: "clock-stepped",
        grade: Grade::Impaired,
        problem: "Its clock has stepped. It keeps the former time until the other nodes confirm the new one.",
        ..UNFIT
    },
];

impl Verdict {
    fn row(self) -> &'static VerdictRow {
        &VERDICTS[self as usize]
    }

    /// Returns its name in INFO and in the metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the cause and the remedy, as sentences about the node that have no comma. They are empty for `Fit`.
    #[must_use]
    pub fn problem(self) -> &'static str {
        self.row().problem
    }

    /// True if a node with this verdict ranks below one with the other.
    #[must_use]
    pub fn is_worse_than(self, other: Verdict) -> bool {
        self.grade() > other.grade()
    }

    /// True if writes can go on with this node after another is lost.
    #[must_use]
    pub fn counts_as_survivor(self) -> bool {
        self.grade() < Grade::Unfit && self != Verdict::Busy
    }

    /// True if a primary with this verdict should hand over to a replica with the other one.
    ///
    /// A better grade decides, with two exceptions. A node with a wrong clock would let keys expire early, so it gets the role only from a
    /// primary that fails its clients. A primary whose disk refuses takes no write at all, so an unfit node that takes writes is better.
    pub(crate) fn yields_to(self, other: Verdict) -> bool {
        match (self, other) {
            (_, Verdict::ClockWrong) => self.grade() == Grade::Unfit && self.row().is_urgent,
            (Verdict::DiskRefuses, _) => {
                other.grade() < Grade::Unfit || !(other.row().is_urgent || other == Verdict::DiskHangs)
            }
            _ => other.grade() < self.grade(),
        }
    }

    pub(crate) fn grade(self) -> Grade {
        self.row().grade
    }

    pub(crate) fn can_follow(self) -> bool {
        self.row().can_follow
    }

    /// Returns the time for which a better node must have been there before a node with this verdict gives up a role.
    pub(crate) fn patience(self, timing: &Timing) -> TimeSpan {
        if self.row().is_urgent { TimeSpan(0) } else { timing.handover }
    }

    /// Returns that time for the Raft leadership. A leader that can still commit first hands over as a primary: the next leader could
    /// do that only when the present leases are over.
    pub(crate) fn patience_as_leader(self, timing: &Timing) -> TimeSpan {
        TimeSpan(self.patience(timing).0 + if self.row().commits { timing.reachable.0 } else { 0 })
    }
}

impl From<u8> for Verdict {
    fn from(number: u8) -> Verdict {
        VERDICTS.iter().find(|row| row.number == number).map_or(Verdict::Other, |row| row.verdict)
    }
}

impl From<Verdict> for u8 {
    fn from(verdict: Verdict) -> u8 {
        verdict.row().number
    }
}

/// The verdict of a member, and its consequence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberFitness {
    /// The member's last verdict.
    pub verdict: Verdict,
    /// True if the member is unfit while a better copy of its shard runs. It is not ready then, and the planner does not count it.
    pub is_stood_down: bool,
}

/// The outcomes of a node's recent work, as its driver has seen them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HealthSigns {
    /// True if the last attempt to open a file has failed for lack of descriptors.
    pub lacks_descriptors: bool,
    /// True if the last attempt to start a thread has failed.
    pub lacks_threads: bool,
    /// True if the last write to any of its files has failed.
    pub disk_refuses: bool,
    /// The age of the oldest write to the disk that has not ended.
    pub disk_busy_for: TimeSpan,
    /// True if its TLS certificate has expired.
    pub certificate_expired: bool,
    /// The time since the periodic jobs last ran.
    pub jobs_idle_for: TimeSpan,
    /// True while it does not follow a step of its system clock.
    pub clock_stepped: bool,
}

/// All that a node knows about its own fitness at a tick.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FitnessEvidence {
    pub(crate) signs: HealthSigns,
    pub(crate) cannot_dial: bool,
    pub(crate) cannot_accept: bool,
    pub(crate) has_wrong_clock: bool,
    /// The time for which its data threads have made no progress. It is 0 on a primary, whose replicas would be as busy with the
    /// same command, and which rule 10 judges.
    pub(crate) stalled_for: TimeSpan,
}

impl FitnessEvidence {
    /// Returns the verdict that the evidence calls for. `before` is the present one.
    fn verdict(&self, before: Verdict, timing: &Timing) -> Verdict {
        // A healthy machine under load can take this long, whatever the timeouts are.
        let slow = timing.replica_timeout.max(TimeSpan::millis(1000));
        // The slack for slow disks grows with a write that hangs, which must not make the node fit again.
        let disk_limit = if before == Verdict::DiskHangs { slow } else { timing.with_slack(slow) };
        let signs = &self.signs;
        let causes = [
            (Verdict::NoDescriptors, signs.lacks_descriptors),
            (Verdict::DiskRefuses, signs.disk_refuses),
            (Verdict::NoThreads, signs.lacks_threads),
            (Verdict::DiskHangs, signs.disk_busy_for >= disk_limit),
            (Verdict::CannotDial, self.cannot_dial),
            (Verdict::CannotAccept, self.cannot_accept),
            (Verdict::CertificateExpired, signs.certificate_expired),
            (Verdict::JobsHang, signs.jobs_idle_for > timing.stall_timeout.max(slow.times(10))),
            (Verdict::Busy, self.stalled_for >= slow),
            (Verdict::ClockWrong, self.has_wrong_clock),
            (Verdict::ClockStepped, signs.clock_stepped),
        ];
        causes.into_iter().find(|(_, applies)| *applies).map_or(Verdict::Fit, |(verdict, _)| verdict)
    }
}

/// The state machine that turns evidence into a verdict that does not flap.
///
/// An unfit node stays unfit for two node timeouts after the last sign of its cause. If it falls ill again soon, that time doubles, up
/// to twenty node timeouts. For example, a disk that is full for a moment in each rewrite soon leaves its node unfit between them too.
#[derive(Debug, Default)]
pub(crate) struct FitnessJudge {
    verdict: Verdict,
    /// The time for which the last unfit verdict was to outlast its cause.
    probation: TimeSpan,
    probation_ends: Option<Time>,
}

impl FitnessJudge {
    pub(crate) fn verdict(&self) -> Verdict {
        self.verdict
    }

    pub(crate) fn review(&mut self, now: Time, evidence: &FitnessEvidence, timing: &Timing) {
        let (found, was_unfit) =
            (evidence.verdict(self.verdict, timing), self.verdict.grade() == Grade::Unfit);
        let (shortest, longest) = (timing.node_timeout.times(2), timing.node_timeout.times(20));
        if found.grade() == Grade::Unfit {
            if !was_unfit {
                let is_relapse = self.probation_ends.is_some_and(|ended| now.since(ended) < longest);
                self.probation = if is_relapse { self.probation.times(2).min(longest) } else { shortest };
            }
            self.probation_ends = Some(now.plus(self.probation));
        } else if was_unfit && self.probation_ends.is_some_and(|ends| now < ends) {
            return;
        }
        self.verdict = found;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_verdict_has_its_own_row_and_number() {
        for (at, row) in VERDICTS.iter().enumerate() {
            assert_eq!(row.verdict as usize, at);
            assert_eq!(Verdict::from(u8::from(row.verdict)), row.verdict);
            assert!(!row.problem.contains(','), "INFO separates the parts of a line by commas");
        }
        assert_eq!(Verdict::from(200), Verdict::Other);
        assert!(VERDICTS[1..].is_sorted_by_key(|row| std::cmp::Reverse(row.grade)), "the worst cause counts");
    }

    /// Returns the number of changes of the verdict in a minute in which the disk refuses for 100 ms of each period.
    fn changes(period_ms: u64) -> usize {
        let (mut judge, timing, mut verdicts) = (FitnessJudge::default(), Timing::default(), Vec::new());
        for ms in (0..60_000).step_by(50) {
            let signs = HealthSigns { disk_refuses: ms % period_ms < 100, ..HealthSigns::default() };
            judge.review(Time(ms * 1000), &FitnessEvidence { signs, ..FitnessEvidence::default() }, &timing);
            verdicts.push(judge.verdict());
        }
        assert_eq!(verdicts[0], Verdict::DiskRefuses);
        verdicts.windows(2).filter(|pair| pair[0] != pair[1]).count()
    }

    #[test]
    fn a_fault_that_comes_and_goes_soon_leaves_the_node_unfit() {
        assert_eq!(changes(60_000), 1, "one fault is forgiven");
        assert_eq!(changes(500), 0);
        assert_eq!(changes(3000), 4);
        assert_eq!(changes(9000), 8);
    }

    #[test]
    fn a_disk_that_is_known_to_be_slow_gets_more_time() {
        let signs = HealthSigns { disk_busy_for: TimeSpan::millis(1200), ..HealthSigns::default() };
        let evidence = FitnessEvidence { signs, ..FitnessEvidence::default() };
        assert_eq!(evidence.verdict(Verdict::Fit, &Timing::default()), Verdict::DiskHangs);
        let slow = Timing { retry: TimeSpan::millis(3000), ..Timing::default() };
        assert_eq!(evidence.verdict(Verdict::Fit, &slow), Verdict::Fit);
        assert_eq!(
            evidence.verdict(Verdict::DiskHangs, &slow),
            Verdict::DiskHangs,
            "the same write still hangs"
        );
    }
}
