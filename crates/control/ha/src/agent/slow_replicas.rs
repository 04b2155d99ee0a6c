//! The replicas that a primary has found slow, and whether its shard can do without them.

use crate::fitness::Verdict;
use crate::ids::{NodeId, Process};
use crate::time::{Time, TimeSpan, Timing};
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};

/// The time for which a replica has to keep up before it returns, and when that will be over.
#[derive(Clone, Copy, Debug)]
struct Probation {
    length: TimeSpan,
    until: Time,
}

/// The slow replicas of one epoch.
#[derive(Debug, Default)]
pub(super) struct SlowReplicas {
    probations: BTreeMap<Process, Probation>,
    /// Until then all copies are needed, because a node is about to stop.
    pub(super) recalled_until: Time,
    /// The nodes of the shard that are silent or unfit.
    pub(super) unfit: BTreeSet<NodeId>,
    /// The verdicts of the shard's nodes that are not fit.
    pub(super) ailing: BTreeMap<NodeId, Verdict>,
}

impl SlowReplicas {
    /// Notes a verdict. The probation doubles for a replica that is slow again soon, so that the set does not flap.
    pub(super) fn note(&mut self, now: Time, process: Process, shard: &Shard, timing: &Timing) {
        let (shortest, longest) = (timing.node_timeout.times(2), timing.node_timeout.times(64));
        let length = match self.probations.get(&process) {
            Some(last) if now < last.until => last.length,
            // A replica that catches up is always behind the others.
            _ if !shard.is_in_sync(process) => return,
            Some(last) if now.since(last.until) < longest => last.length.times(2).min(longest),
            _ => shortest,
        };
        self.probations.insert(process, Probation { length, until: now.plus(length) });
    }

    /// Forgets the processes that have ended.
    pub(super) fn retain_current(&mut self, topology: &Topology) {
        self.probations.retain(|process, _| topology.is_current(*process));
    }

    /// Returns all that were slow in this epoch.
    pub(super) fn known(&self) -> impl Iterator<Item = Process> {
        self.probations.keys().copied()
    }

    /// Returns the replicas that are to be outside of the in-sync set now: all on probation, or none if they are needed.
    pub(super) fn spared(&self, now: Time, topology: &Topology, shard: &Shard) -> Vec<Process> {
        let slow = Vec::from_iter(self.known().filter(|process| now < self.probations[process].until));
        if slow.is_empty() || now < self.recalled_until {
            return Vec::new();
        }
        let leaving = topology.draining();
        let is_sound = |process: &Process| {
            let node = process.node;
            !slow.contains(process)
                && !self.unfit.contains(&node)
                && !leaving.contains(&node)
                && topology.departure_of(node).is_none()
        };
        let sound = Vec::from_iter(topology.current_in_sync(shard).filter(is_sound));
        let may_succeed = |process: &Process| {
            *process != shard.primary
                && topology.members[&process.node].announcement.priority != 0
                && !self.ailing.contains_key(&process.node)
        };
        let is_in_other_zone =
            |process: &Process| topology.zone_of(process.node) != topology.zone_of(shard.primary.node);
        let is_enough = sound.len() > topology.min_replicas(shard).max(1)
            && sound.iter().any(may_succeed)
            && (sound.iter().any(is_in_other_zone) || !slow.iter().any(is_in_other_zone));
        if is_enough { slow } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::TopologyEntry;
    use crate::ids::{Incarnation, ShardId};
    use crate::topology::Announcement;

    fn process(node: u64) -> Process {
        Process { node: NodeId(node), incarnation: Incarnation(1) }
    }

    /// Three nodes in sync, with these zones and priorities. Node 0 is the primary.
    fn three(nodes: [(&str, u32); 3]) -> (Topology, Shard) {
        let mut topology = Topology::default();
        for (node, (zone, priority)) in (0..).zip(nodes) {
            let announcement = Announcement { zone: zone.into(), priority, ..Announcement::default() };
            topology
                .apply(
                    &TopologyEntry::Announce { process: process(node), announcement },
                    crate::SafetyRules::default(),
                )
                .unwrap();
        }
        let replicas = (0..3).map(NodeId).collect();
        let entry = TopologyEntry::CreateShard {
            mandate: topology.mandate,
            shard: ShardId(0),
            primary: process(0),
            replicas,
            slots: Vec::new(),
        };
        topology.apply(&entry, crate::SafetyRules::default()).unwrap();
        let in_sync = (0..3).map(|node| (NodeId(node), Incarnation(1))).collect();
        let shard = Shard { in_sync, ..topology.shards[&ShardId(0)].clone() };
        (topology, shard)
    }

    #[test]
    fn a_slow_replica_is_needed_unless_the_other_can_replace_it() {
        for (other, slow, unfit, spared) in [
            (("b", 1), 2..3, None, 1),
            (("a", 1), 2..3, None, 0),
            (("b", 0), 2..3, None, 0),
            (("b", 1), 1..3, None, 0),
            (("b", 1), 2..3, Some(1), 0),
        ] {
            let (topology, shard) = three([("a", 1), other, ("c", 1)]);
            let mut replicas =
                SlowReplicas { unfit: unfit.map(NodeId).into_iter().collect(), ..SlowReplicas::default() };
            slow.for_each(|node| replicas.note(Time(0), process(node), &shard, &Timing::default()));
            assert_eq!(replicas.spared(Time(1), &topology, &shard).len(), spared, "{other:?} {unfit:?}");
        }
    }

    #[test]
    fn a_replica_that_is_slow_every_five_seconds_soon_stays_out() {
        let ((topology, shard), mut replicas) = (three([("", 1); 3]), SlowReplicas::default());
        let removals = (0..100).map(|round| Time(round * 5_000_000)).filter(|now| {
            let was_in = replicas.spared(*now, &topology, &shard).is_empty();
            replicas.note(*now, process(2), &shard, &Timing::default());
            was_in
        });
        assert_eq!(removals.count(), 4);
    }
}
