//! The clusters that the plan is tried on.

use crate::draining::DRAIN;
use crate::ids::{Epoch, Incarnation, NodeId, Process, SetVersion, ShardId};
use crate::topology::{
    Announcement, ControlFormat, MIN_REPLICAS, SHARDS, Shard, SlotAssignment, Topology, TopologyMember,
};
use fastrand::Rng;

/// Slots of each shard. All 16,384 would only make the runs slow.
const SHARD_SLOTS: u16 = 12;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeCase {
    pub(super) zone: u8,
    /// True with `replica-priority 0`.
    pub(super) never_leads: bool,
    pub(super) leaves: bool,
    pub(super) is_dead: bool,
    /// True without persistence.
    pub(super) is_cache: bool,
    /// True if an operator has chosen its shard, or made it the primary.
    pub(super) is_pinned: bool,
    /// True for a replica that runs, and never gets its shard's data.
    pub(super) never_syncs: bool,
}

#[derive(Clone)]
pub(super) struct ClusterCase {
    /// The first node of each is its primary.
    pub(super) shards: Vec<Vec<NodeCase>>,
    pub(super) joining: Vec<NodeCase>,
    pub(super) copies: usize,
    pub(super) min_replicas: Option<usize>,
    /// The number of shards that have the memory for all data.
    pub(super) shards_min: usize,
    /// True for a cluster that was made by hand.
    pub(super) is_manual: bool,
    /// True if the last shard has no slots.
    pub(super) has_lost_shard: bool,
    /// `cluster-auto-rebalance`.
    pub(super) rebalances: bool,
    /// Decides the order in which the nodes act.
    pub(super) seed: u64,
}

impl Default for ClusterCase {
    fn default() -> ClusterCase {
        let (shards, joining) = (Vec::new(), Vec::new());
        ClusterCase {
            shards,
            joining,
            copies: 2,
            min_replicas: None,
            shards_min: 1,
            is_manual: false,
            has_lost_shard: false,
            rebalances: true,
            seed: 0,
        }
    }
}

impl std::fmt::Debug for ClusterCase {
    /// A node is its zone, as a capital if it leaves. 0 is that priority, + dead, ~ without persistence, ! pinned, and ? never in sync.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let node = |node: &NodeCase| {
            let zone = char::from(if node.leaves { b'A' } else { b'a' } + node.zone);
            let marks = [
                (true, zone),
                (node.never_leads, '0'),
                (node.is_dead, '+'),
                (node.is_cache, '~'),
                (node.is_pinned, '!'),
                (node.never_syncs, '?'),
            ];
            String::from_iter(marks.into_iter().filter_map(|(is, mark)| is.then_some(mark)))
        };
        let word = |nodes: &Vec<NodeCase>| String::from_iter(nodes.iter().map(node));
        let ClusterCase { copies, min_replicas, shards_min, is_manual, rebalances, seed, .. } = self;
        let shards = Vec::from_iter(self.shards.iter().map(word)).join(" ");
        write!(
            f,
            "[{shards}] + [{}], copies {copies}, min {min_replicas:?}, shards {shards_min}, manual {is_manual}, rebalances {rebalances}, seed {seed}",
            word(&self.joining)
        )
    }
}

impl ClusterCase {
    /// Returns the nodes in the order of their ids.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeCase> {
        self.shards.iter().flatten().chain(&self.joining).copied()
    }

    /// Visits all clusters of so many nodes, but for the order of nodes and shards and the names of zones.
    pub(super) fn for_each(nodes: usize, visit: &mut dyn FnMut(&ClusterCase)) {
        ClusterCase::default().complete(nodes, visit);
    }

    fn complete(&mut self, left: usize, visit: &mut dyn FnMut(&ClusterCase)) {
        if left == 0 {
            return self.visit_settings(visit);
        }
        let zones = self.nodes().map(|node| node.zone + 2).max().unwrap_or(1).min(3);
        let may_die = self.nodes().all(|node| !node.is_dead);
        for (zone, bits) in
            (0..zones).flat_map(|zone| (0..if may_die { 8 } else { 4 }).map(move |bits| (zone, bits)))
        {
            let node = NodeCase {
                zone,
                never_leads: bits & 1 != 0,
                leaves: bits & 2 != 0,
                is_dead: bits & 4 != 0,
                ..NodeCase::default()
            };
            let is_next = |nodes: &[NodeCase]| nodes.last().is_none_or(|last| *last <= node);
            if !(self.shards.is_empty() || node.leaves || node.is_dead) && is_next(&self.joining) {
                self.joining.push(node);
                self.complete(left - 1, visit);
                self.joining.pop();
            }
            if !self.joining.is_empty() {
                continue;
            }
            if !node.never_leads && self.shards.last().is_none_or(|last| last[0] <= node) {
                self.shards.push(vec![node]);
                self.complete(left - 1, visit);
                self.shards.pop();
            }
            if let Some(last) =
                self.shards.len().checked_sub(1).filter(|last| is_next(&self.shards[*last][1..]))
            {
                self.shards[last].push(node);
                self.complete(left - 1, visit);
                self.shards[last].pop();
            }
        }
    }

    fn visit_settings(&mut self, visit: &mut dyn FnMut(&ClusterCase)) {
        let memories = if self.nodes().any(|node| node.leaves) { self.shards.len() } else { 1 };
        for (copies, min_replicas) in
            (1..=3).flat_map(|copies| [None, Some(0), Some(1), Some(2)].map(|min| (copies, min)))
        {
            for shards_min in 1..=memories {
                (self.copies, self.min_replicas, self.shards_min) = (copies, min_replicas, shards_min);
                visit(self);
            }
        }
    }

    /// Visits all clusters of so many live nodes that may lead and whose shards have their copies, with the spares dealt out evenly.
    /// Any of the nodes may leave.
    pub(super) fn for_each_regular(nodes: usize, visit: &mut dyn FnMut(&ClusterCase)) {
        for copies in (2..=3).filter(|copies| nodes >= *copies) {
            let count = nodes / copies;
            let sizes = Vec::from_iter((0..count).map(|shard| (nodes + shard) / count));
            ClusterCase { copies, shards_min: 1, ..ClusterCase::default() }.fill(&sizes, visit);
        }
    }

    fn fill(&mut self, sizes: &[usize], visit: &mut dyn FnMut(&ClusterCase)) {
        let Some(at) =
            (0..sizes.len()).find(|at| self.shards.get(*at).is_none_or(|nodes| nodes.len() < sizes[*at]))
        else {
            return [self]
                .into_iter()
                .filter(|case| case.has_least_zone_names())
                .for_each(|case| visit(case));
        };
        self.shards.resize(at + 1, Vec::new());
        for (zone, leaves) in (0..3).flat_map(|zone| [(zone, false), (zone, true)]) {
            self.shards[at].push(NodeCase { zone, leaves, ..NodeCase::default() });
            let (own, before) =
                (&self.shards[at], at.checked_sub(1).filter(|before| sizes[*before] == sizes[at]));
            if own[1..].is_sorted() && before.is_none_or(|before| self.shards[before][..own.len()] <= own[..])
            {
                self.fill(sizes, visit);
            }
            self.shards.truncate(at + 1);
            self.shards[at].pop();
        }
    }

    /// True unless other names for the zones give a cluster that comes earlier.
    fn has_least_zone_names(&self) -> bool {
        let renamed = |names: [u8; 3]| {
            let mut shards = self.shards.clone();
            shards.iter_mut().flatten().for_each(|node| node.zone = names[usize::from(node.zone)]);
            shards.iter_mut().for_each(|nodes| nodes[1..].sort());
            shards.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
            shards
        };
        [[0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]]
            .into_iter()
            .all(|names| self.shards <= renamed(names))
    }

    /// Draws a cluster, mostly one whose shards have about the copies that they should have.
    pub(super) fn draw(nodes: usize, rng: &mut Rng) -> ClusterCase {
        let (zones, copies) = (rng.u8(1..=3), [1, 2, 2, 2, 3, 3, 4][rng.usize(..7)]);
        let (readers, leavers) = ([0, 0, 2, 4][rng.usize(..4)], [0, 1, 3, 5][rng.usize(..4)]);
        let dead = rng.bool().then(|| rng.usize(..2 * nodes));
        let (joining, is_even) = ([0, 0, rng.usize(..nodes / 2)][rng.usize(..3)], rng.u8(..4) > 0);
        let placed = nodes - joining;
        let shards = if is_even { (placed / copies).max(1) } else { rng.usize(1..=placed) };
        let min_replicas = [None, None, None, Some(0), Some(1), Some(copies - 1)][rng.usize(..6)];
        let shards_min = if rng.u8(..4) == 0 { rng.usize(1..=shards) } else { 1 };
        let (caches, pins) = ([0, 0, 0, 3][rng.usize(..4)], [0, 0, 0, 2][rng.usize(..4)]);
        let mut case = ClusterCase {
            is_manual: joining == 0 && leavers > 0 && rng.u8(..5) == 0,
            shards: vec![Vec::new(); shards],
            copies,
            min_replicas,
            shards_min,
            joining: Vec::new(),
            has_lost_shard: false,
            rebalances: rng.u8(..8) > 0,
            seed: rng.u64(..1000),
        };
        let stuck = (rng.u8(..5) == 0).then(|| rng.usize(shards..=placed));
        // Both nodes of a shard without slots have died.
        let has_lost_shard = rng.u8(..20) == 0;
        for number in 0..nodes {
            let node = NodeCase {
                zone: rng.u8(..zones),
                never_leads: number >= shards && rng.u8(..10) < readers,
                leaves: number < placed && rng.u8(..10) < leavers,
                is_dead: number < placed && dead == Some(number),
                is_cache: rng.u8(..10) < caches,
                is_pinned: number < placed && rng.u8(..10) < pins,
                never_syncs: number < placed && stuck == Some(number),
            };
            let shard = if is_even || number < shards { number % shards } else { rng.usize(..shards) };
            if number < placed { &mut case.shards[shard] } else { &mut case.joining }.push(node);
        }
        if has_lost_shard {
            case.shards.push(vec![NodeCase { is_dead: true, ..NodeCase::default() }; 2]);
            case.has_lost_shard = true;
        }
        case
    }

    pub(super) fn topology(&self) -> Topology {
        let (mut topology, incarnation) =
            (Topology { format: ControlFormat::NEWEST, ..Topology::default() }, Incarnation(1));
        for (id, node) in (0..).map(NodeId).zip(self.nodes()) {
            let (zone, priority) = (node.zone.to_string(), if node.never_leads { 0 } else { 100 });
            let announcement =
                Announcement { clients: format!("n{}", id.0), zone, priority, ..Announcement::default() };
            topology.members.insert(id, TopologyMember { incarnation, announcement });
            topology.caches.extend(node.is_cache.then_some(id));
        }
        let mut ids = (0..).map(NodeId);
        for (number, cases) in (0..).zip(&self.shards) {
            let (nodes, first) = (Vec::from_iter(ids.by_ref().take(cases.len())), number * SHARD_SLOTS);
            for (at, id) in nodes.iter().enumerate().filter(|(at, _)| cases[*at].is_pinned) {
                if at == 0 { &mut topology.pins.primaries } else { &mut topology.pins.replicas }.insert(*id);
            }
            let shard = Shard {
                epoch: Epoch(1),
                version: SetVersion(1),
                primary: Process { node: nodes[0], incarnation },
                in_sync: nodes
                    .iter()
                    .zip(cases)
                    .filter(|(_, case)| !case.never_syncs)
                    .map(|(node, _)| (*node, incarnation))
                    .collect(),
                replicas: nodes.into_iter().collect(),
                cause: crate::event::FailoverCause::First,
                recoveries: 0,
            };
            topology.shards.insert(ShardId(number.into()), shard);
            topology.slots.push(SlotAssignment {
                first,
                last: first + SHARD_SLOTS - 1,
                shard: ShardId(number.into()),
            });
        }
        topology.slots.truncate(self.shards.len() - usize::from(self.has_lost_shard));
        let leaving = (0u64..).zip(self.nodes()).filter(|(_, node)| node.leaves);
        topology
            .settings
            .insert(DRAIN.into(), Vec::from_iter(leaving.map(|(id, _)| format!("{id:016x}"))).join(" "));
        let shards = if self.is_manual { 0 } else { self.shards.len().min(2) };
        topology.settings.insert(SHARDS.into(), shards.to_string());
        topology.settings.extend(self.min_replicas.map(|count| (MIN_REPLICAS.into(), count.to_string())));
        topology
    }
}
