//! The verdict on each other member: can this node work with it? It covers both directions and both ports
//! (docs/decisions/0050-contact.md).

use crate::ids::{NodeId, Process};
use crate::time::{Time, TimeSpan, Timing};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The reason why two nodes cannot work together, as one of them sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContactFault {
    /// The other node's heartbeats do not arrive.
    Silent,
    /// The other node reports that this one's do not.
    Unheard,
    /// This node gets no connection to the other's client port.
    PortBlocked,
    /// The other node reports that it gets none to this one's.
    OwnPortBlocked,
}

impl ContactFault {
    /// Returns its name in INFO.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            ContactFault::Silent => "silent",
            ContactFault::Unheard => "unheard",
            ContactFault::PortBlocked => "port-blocked",
            ContactFault::OwnPortBlocked => "own-port-blocked",
        }
    }
}

/// The connections that a fault has ended by now. Those that cost more to make again outlast a longer pause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severed {
    /// The connections work.
    #[default]
    Nothing,
    /// Those of forwarded clients, whose blocked calls would take elements that nobody gets.
    Forwarding,
    /// All but a full sync.
    Streams,
    /// A full sync too.
    All,
}

/// The verdict on one other node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Contact {
    /// The worst fault, if there is one.
    pub fault: Option<ContactFault>,
    /// For the connections that this node dials.
    pub outgoing: Severed,
    /// For those that the other node dials.
    pub incoming: Severed,
    /// True if that node works with most others in both directions, so that the fault counts as this node's.
    pub is_well_elsewhere: bool,
}

impl Contact {
    /// True if heartbeats arrive in both directions.
    #[must_use]
    pub fn has_heartbeats(self) -> bool {
        !matches!(self.fault, Some(ContactFault::Silent | ContactFault::Unheard))
    }
}

/// The part of a heartbeat that names the nodes which its sender misses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContactReport {
    /// The nodes whose heartbeats should arrive, and do not.
    pub(crate) silent: BTreeSet<NodeId>,
    /// The nodes whose client ports take no connection.
    pub(crate) blocked: BTreeSet<NodeId>,
    /// True if the sender hears no Raft leader, in a cluster that is too large for it to know whom it misses.
    pub(crate) lacks_leader: bool,
}

impl ContactReport {
    /// True if leases and entries of this Raft leader do not reach the sender.
    pub(crate) fn misses_leader(&self, leader: NodeId) -> bool {
        self.lacks_leader || self.silent.contains(&leader)
    }
}

/// The way in which this node learns that another is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LivenessSource {
    Heartbeats,
    /// The Raft leader's list of silent members.
    Leader,
    /// That list does not arrive, so silence means nothing.
    Unavailable,
}

/// The evidence about one member at a tick.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContactEvidence {
    pub(crate) node: NodeId,
    pub(crate) heard: Option<(Process, Time)>,
    pub(crate) source: LivenessSource,
}

/// The timers of one pair. They stand still while this process does.
#[derive(Debug, Default)]
struct PairTimers {
    heard: Option<(Process, Time)>,
    silent: TimeSpan,
    outgoing: Option<TimeSpan>,
    incoming: Option<TimeSpan>,
}

/// The state machine that judges the contact with all other members.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    pairs: BTreeMap<NodeId, PairTimers>,
    /// The faults that other nodes report about this one, each with the time of its last report.
    complaints: BTreeMap<NodeId, (ContactFault, Time)>,
    /// The nodes that each node has last reported as silent or blocked, with the time of that report.
    missed: BTreeMap<NodeId, (BTreeSet<NodeId>, Time)>,
    reviewed: Option<Time>,
    pub(crate) report: ContactReport,
    /// The verdicts that have a fault.
    pub(crate) faulty: BTreeMap<NodeId, Contact>,
}

/// Returns the silence that is a fault. Calls of a node have ended by the time that it counts as down, after a lease.
pub(crate) fn silence_limit(timing: &Timing) -> TimeSpan {
    TimeSpan(timing.lease.0 - timing.heartbeat.0)
}

/// Advances the timer of one direction.
fn severed(timer: &mut Option<TimeSpan>, is_faulty: bool, passed: TimeSpan, timing: &Timing) -> Severed {
    *timer = is_faulty.then(|| TimeSpan(timer.map_or(0, |lasted| lasted.0 + passed.0)));
    match *timer {
        None => Severed::Nothing,
        Some(lasted) if lasted < timing.retry => Severed::Forwarding,
        Some(lasted) if lasted < timing.replace => Severed::Streams,
        Some(_) => Severed::All,
    }
}

impl Contacts {
    /// Notes what a heartbeat of the node `from` says about this one.
    pub(crate) fn take_report(&mut self, now: Time, (from, me): (NodeId, NodeId), report: &ContactReport) {
        self.missed.insert(from, (&report.silent | &report.blocked, now));
        match (report.silent.contains(&me), report.blocked.contains(&me)) {
            (true, _) => self.complaints.insert(from, (ContactFault::Unheard, now)),
            (false, true) => self.complaints.insert(from, (ContactFault::OwnPortBlocked, now)),
            (false, false) => self.complaints.remove(&from),
        };
    }

    /// True if this node has not reached the client port of another for so long that the others would have noticed it too, while
    /// most of them report no fault of that port.
    pub(crate) fn fails_to_dial(&self, (me, node): (NodeId, NodeId), timing: &Timing) -> bool {
        let others = || self.missed.iter().filter(|(from, _)| ![me, node].contains(from));
        self.faulty.get(&node).is_some_and(|contact| contact.fault == Some(ContactFault::PortBlocked))
            && self.pairs.get(&node).is_some_and(|pair| pair.outgoing >= Some(timing.handover))
            && 2 * others().filter(|(_, (missed, _))| missed.contains(&node)).count() < others().count()
    }

    /// True if another node has long reported that it does not reach this node's client port, while it works with most others.
    pub(crate) fn fails_to_accept(&self, node: NodeId, timing: &Timing) -> bool {
        self.complaints.get(&node).is_some_and(|(fault, _)| *fault == ContactFault::OwnPortBlocked)
            && self.faulty.get(&node).is_some_and(|contact| contact.is_well_elsewhere)
            && self.pairs.get(&node).is_some_and(|pair| pair.incoming >= Some(timing.handover))
    }

    /// Drops the timers of nodes that are no members any more.
    pub(crate) fn retain(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.pairs.retain(|node, _| is_member(node));
    }

    /// Judges all other members anew.
    pub(crate) fn review(
        &mut self,
        now: Time,
        timing: &Timing,
        members: impl Iterator<Item = ContactEvidence>,
    ) {
        let passed = now.since(self.reviewed.replace(now).unwrap_or(now)).min(timing.heartbeat.times(3));
        self.complaints.retain(|_, (_, at)| now.since(*at) <= timing.node_timeout);
        self.missed.retain(|_, (_, at)| now.since(*at) <= timing.node_timeout);
        self.faulty.clear();
        self.report.silent.clear();
        for ContactEvidence { node, heard, source } in members {
            let pair = self.pairs.entry(node).or_default();
            if pair.heard.map(|(process, _)| process) != heard.map(|(process, _)| process) {
                *pair = PairTimers::default();
            }
            pair.silent = match heard {
                Some((_, at)) if heard != pair.heard => now.since(at).min(passed),
                _ if source == LivenessSource::Unavailable && pair.silent <= silence_limit(timing) => {
                    TimeSpan(0)
                }
                _ => TimeSpan(pair.silent.0 + passed.0),
            };
            pair.heard = heard;
            let is_silent = pair.silent > silence_limit(timing);
            self.report.silent.extend((is_silent && source == LivenessSource::Heartbeats).then_some(node));
            let complaint = self.complaints.get(&node).map(|(fault, _)| *fault);
            let own = match complaint {
                _ if is_silent => Some(ContactFault::Silent),
                Some(ContactFault::Unheard) => complaint,
                _ => self.report.blocked.contains(&node).then_some(ContactFault::PortBlocked),
            };
            let others = || self.missed.keys().copied().filter(|from| *from != node);
            let misses = |from, to| self.missed.get(&from).is_some_and(|(missed, _)| missed.contains(&to));
            let is_cut = |other: &NodeId| misses(*other, node) || misses(node, *other);
            let contact = Contact {
                fault: own.or(complaint),
                is_well_elsewhere: own.or(complaint).is_some()
                    && 2 * others().filter(is_cut).count() < others().count(),
                outgoing: severed(&mut pair.outgoing, own.is_some(), passed, timing),
                incoming: severed(&mut pair.incoming, is_silent || complaint.is_some(), passed, timing),
            };
            self.faulty.extend(contact.fault.map(|_| (node, contact)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    /// Two nodes that tick every 25 ms.
    #[derive(Default)]
    struct TwoNodes {
        now: Time,
        sides: [Contacts; 2],
        heard: [Option<(Process, Time)>; 2],
    }

    impl TwoNodes {
        /// Runs while the heartbeats to each side arrive or not, and returns both verdicts.
        fn run(&mut self, ms: u64, arrive: [bool; 2], source: LivenessSource) -> [Contact; 2] {
            for side in (0..2).cycle().take(ms as usize / 25 * 2) {
                self.now = self.now.plus(TimeSpan(12_500));
                let (me, node) = (NodeId(side as u64), NodeId(1 - side as u64));
                if arrive[side] {
                    let report = self.sides[1 - side].report.clone();
                    self.sides[side].take_report(self.now, (node, me), &report);
                    self.heard[side] = Some((Process { node, incarnation: Incarnation(1) }, self.now));
                }
                let evidence = ContactEvidence { node, heard: self.heard[side], source };
                self.sides[side].review(self.now, &Timing::default(), [evidence].into_iter());
            }
            self.sides.each_ref().map(|side| side.faulty.values().copied().next().unwrap_or_default())
        }
    }

    #[test]
    fn both_nodes_come_to_the_same_verdict_on_each_direction() {
        for cuts in 0..16 {
            let (mut pair, is_cut) = (TwoNodes::default(), |bit: usize| cuts >> bit & 1 == 1);
            pair.run(100, [true; 2], LivenessSource::Heartbeats);
            for side in (0..2).filter(|side| is_cut(2 + side)) {
                pair.sides[side].report.blocked.insert(NodeId(1 - side as u64));
            }
            for (ms, stage) in [(475, Severed::Forwarding), (1000, Severed::Streams), (9000, Severed::All)] {
                let verdicts = pair.run(ms, [!is_cut(0), !is_cut(1)], LivenessSource::Heartbeats);
                for side in 0..2 {
                    let expected =
                        if is_cut(0) || is_cut(1) || is_cut(2 + side) { stage } else { Severed::Nothing };
                    assert_eq!(
                        [verdicts[side].outgoing, verdicts[1 - side].incoming],
                        [expected; 2],
                        "{cuts:04b}"
                    );
                }
            }
            pair.sides.iter_mut().for_each(|side| side.report.blocked.clear());
            assert_eq!(pair.run(50, [true; 2], LivenessSource::Heartbeats), [Contact::default(); 2]);
        }
    }

    #[test]
    fn a_port_that_most_others_reach_is_this_nodes_fault() {
        for (missing, is_own) in [(0, true), (1, true), (2, false)] {
            let (mut contacts, now, timing) = (Contacts::default(), Time::default(), Timing::default());
            let (me, node) = (NodeId(0), NodeId(5));
            contacts.report.blocked.insert(node);
            for from in 1..5 {
                let report = if from <= missing { contacts.report.clone() } else { ContactReport::default() };
                contacts.take_report(now, (NodeId(from), me), &report);
            }
            let evidence = ContactEvidence { node, heard: None, source: LivenessSource::Heartbeats };
            contacts.review(now, &timing, [evidence].into_iter());
            contacts.pairs.entry(node).or_default().outgoing = Some(timing.handover);
            assert_eq!(contacts.fails_to_dial((me, node), &timing), is_own);
        }
    }

    #[test]
    fn a_node_that_reaches_nobody_is_not_well_elsewhere() {
        for (blocked, is_well) in [(0..1, true), (0..5, false)] {
            let (mut contacts, now, node) = (Contacts::default(), Time::default(), NodeId(5));
            (1..5).for_each(|from| {
                contacts.take_report(now, (NodeId(from), NodeId(0)), &ContactReport::default())
            });
            let report = ContactReport { blocked: blocked.map(NodeId).collect(), ..ContactReport::default() };
            contacts.take_report(now, (node, NodeId(0)), &report);
            let evidence = ContactEvidence { node, heard: None, source: LivenessSource::Heartbeats };
            contacts.review(now, &Timing::default(), [evidence].into_iter());
            assert_eq!(contacts.faulty[&node].is_well_elsewhere, is_well);
        }
    }

    #[test]
    fn silence_counts_only_while_this_node_could_have_heard() {
        let mut pair = TwoNodes::default();
        pair.run(100, [true; 2], LivenessSource::Heartbeats);
        pair.now = pair.now.plus(TimeSpan::millis(60_000));
        assert_eq!(pair.run(100, [false; 2], LivenessSource::Heartbeats), [Contact::default(); 2]);
        assert_eq!(pair.run(5000, [false; 2], LivenessSource::Unavailable), [Contact::default(); 2]);
        assert_eq!(pair.run(450, [false; 2], LivenessSource::Leader)[0].fault, Some(ContactFault::Silent));
        assert!(pair.sides[0].report.silent.is_empty(), "it says nothing about this pair");
        assert_eq!(
            pair.run(100, [false; 2], LivenessSource::Unavailable)[0].fault,
            Some(ContactFault::Silent)
        );
    }
}
