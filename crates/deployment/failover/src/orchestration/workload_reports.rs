//! The reports by which a node without an answer of its orchestrator learns what the others know.

use crate::FailoverContext;
use redoubt_ha::NodeId;
use redoubt_node::{Ha, View};
use redoubt_replication::NodeCommand;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The nodes that an orchestrator runs. Each announces a host name that begins with `<name>-<ordinal>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeWorkload {
    /// The common part of the nodes' names.
    pub name: String,
    /// The ordinals that are wanted.
    pub ordinals: Range<u64>,
    /// The number of nodes that a new deployment begins with.
    pub founders: usize,
    /// False if a node that stops comes back with an empty folder.
    pub keeps_disks: bool,
}

/// The last answer of the orchestrator to this node, for the others.
#[derive(Default)]
pub(crate) struct SharedWorkload {
    /// True if another node has asked since.
    pub(crate) is_wanted: bool,
    /// The last workload, and the time at which it was requested.
    pub(crate) answer: Option<(Instant, NodeWorkload)>,
}

impl FailoverContext {
    /// Returns this node's answer to `NodeCommand::Workload`, and has the orchestrator asked for the next one.
    pub fn workload_report(&self) -> String {
        let head = format!("{} {}", self.ha.view().me.node.0, self.ha.is_stopping.load(Relaxed));
        let mut shared = self.workload.lock();
        shared.is_wanted = true;
        let Some((at, NodeWorkload { name, ordinals, founders, keeps_disks })) = &shared.answer else {
            return head;
        };
        format!(
            "{head} {} {name} {} {} {founders} {keeps_disks}",
            at.elapsed().as_millis(),
            ordinals.start,
            ordinals.end
        )
    }
}

/// For each node that has answered, whether it stops.
#[derive(Default)]
pub(crate) struct PeerReports(BTreeMap<NodeId, bool>);

impl PeerReports {
    /// Asks the other nodes. Returns the workloads that their orchestrator has told them within `age`.
    pub(crate) fn ask(&mut self, ha: &Ha, age: Duration) -> Vec<NodeWorkload> {
        let read = |report: Vec<u8>| {
            let mut words = str::from_utf8(&report).ok()?.split(' ');
            self.0.insert(NodeId(words.next()?.parse().ok()?), words.next()?.parse().ok()?);
            (Duration::from_millis(words.next()?.parse().ok()?) < age).then_some(())?;
            Some(NodeWorkload {
                name: words.next()?.to_owned(),
                ordinals: words.next()?.parse().ok()?..words.next()?.parse().ok()?,
                founders: words.next()?.parse().ok()?,
                keeps_disks: words.next()?.parse().ok()?,
            })
        };
        ha.ask_others(NodeCommand::Workload, &[]).into_iter().filter_map(read).collect()
    }

    /// Returns the other members that have not said that they stop.
    pub(crate) fn may_stay(&self, view: &View) -> impl Iterator<Item = NodeId> {
        view.topology
            .members
            .keys()
            .copied()
            .filter(|node| *node != view.me.node && self.0.get(node) != Some(&true))
    }

    /// Returns those of `may_stay` that are up.
    pub(crate) fn running(&self, view: &View) -> Vec<NodeId> {
        self.may_stay(view).filter(|node| !view.is_down(*node, redoubt_consensus::now())).collect()
    }

    /// True if the running nodes lack a copy of this node's slots, or a majority without its vote.
    pub(crate) fn need_this_node(&self, view: &View) -> bool {
        let (running, topology, voters) = (self.running(view), &view.topology, &view.standing.voters);
        let has_last_copy = topology.shard_of(view.me.node).is_some_and(|(id, shard)| {
            topology.slots.iter().any(|range| range.shard == id)
                && !topology.current_in_sync(shard).any(|process| running.contains(&process.node))
        });
        has_last_copy
            || (voters.contains(&view.me.node)
                && running.iter().filter(|node| voters.contains(node)).count() <= voters.len() / 2)
    }
}
