//! The controller's improvements of a deployment that works: primaries with right clocks, and an even spread over the zones.

use super::{Controller, ControllerEffect};
use crate::entry::TopologyEntry;
use crate::event::HaEvent;
use crate::fact::Fact;
use crate::ids::Process;
use crate::message::HandoverRequest;
use crate::ranking::{FailoverCandidate, best};
use crate::spread;
use crate::time::{Time, TimeSpan};
use crate::topology::ControlFormat;

/// The moves between zones that the settings allow.
#[derive(Debug, Clone, Copy, Default)]
pub struct SpreadPolicy {
    /// `cluster-allow-replica-migration`.
    pub moves_replicas: bool,
    /// `cluster-auto-rebalance`.
    pub moves_primaries: bool,
    /// True if a shard may have a single copy during a move, because that copy would survive a crash.
    pub may_leave_one: bool,
}

/// The pace of moves between zones.
#[derive(Debug, Default)]
pub(super) struct SpreadTimer {
    next: Time,
    /// True from one move until no other is needed. Only the first waits for a long calm.
    is_moving: bool,
}

impl Controller {
    /// Judges the members' clocks, and proposes the verdict so that all nodes know it.
    pub(super) fn decide_clocks(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        self.wrong_clocks =
            self.clocks.wrong(&self.topology, self.timing.node_timeout.max(TimeSpan::millis(2000)));
        if self.wrong_clocks != self.topology.wrong_clocks && self.topology.format > ControlFormat::V1 {
            let entry = TopologyEntry::Fact(Fact::WrongClocks(self.wrong_clocks.clone()));
            self.once(now, ControllerEffect::Propose(entry), effects);
        }
    }

    /// Returns the `chosen` candidate, unless its clock is wrong and one of the `others` can take writes.
    pub(super) fn prefer_right_clock(
        &self,
        chosen: FailoverCandidate,
        others: impl Iterator<Item = FailoverCandidate>,
    ) -> FailoverCandidate {
        let is_wrong = |one: &FailoverCandidate| self.wrong_clocks.contains(&one.process.node);
        best(
            others
                .filter(|other| is_wrong(&chosen) && !is_wrong(other) && other.writable && other.may_lead()),
            false,
        )
        .unwrap_or(chosen)
    }

    /// Puts the next move off, because the topology has changed.
    pub(super) fn delay_spreading(&mut self, now: Time) {
        self.spreading.next =
            now.plus(if self.spreading.is_moving { self.timing.retry } else { self.timing.replace });
    }

    /// Takes one step towards a better spread, while all members are healthy and in sync.
    pub(super) fn decide_spread(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let (topology, policy) = (self.topology.clone(), self.policy);
        if now < self.spreading.next || topology.shard_count() < 2 {
            return;
        }
        self.spreading.next = now.plus(self.timing.retry);
        let process = |node| Process { node, incarnation: topology.members[&node].incarnation };
        let is_well = |process| {
            self.is_fit(now, process)
                && self.is_writable(process)
                && topology.shard_of(process.node).is_some_and(|(_, shard)| shard.is_in_sync(process))
        };
        if !topology.members.keys().copied().map(process).all(is_well)
            || !topology.departures.is_empty()
            || !topology.draining().is_empty()
        {
            return;
        }
        let replica =
            policy.moves_replicas.then(|| spread::replica_move(&topology, policy.may_leave_one)).flatten();
        let primary = || {
            policy
                .moves_primaries
                .then(|| spread::primary_move(&topology, |node| !self.wrong_clocks.contains(&node)))?
        };
        let step = replica.or_else(primary);
        // A handover that fails has held writes, so it is not repeated soon.
        self.spreading =
            SpreadTimer { next: now.plus(self.timing.replace.times(3)), is_moving: step.is_some() };
        let Some((node, shard)) = step else { return };
        let (primary, epoch) = (topology.shards[&shard].primary, topology.shards[&shard].epoch);
        effects.push(ControllerEffect::Event(HaEvent::Spreading(node, shard)));
        effects.push(match replica {
            Some(_) => ControllerEffect::Propose(TopologyEntry::Resettle { process: process(node), shard }),
            None => ControllerEffect::HandOver(HandoverRequest { primary, epoch, to: Some(node) }),
        });
    }
}
