//! A plan in words, for INFO, `status`, `remove-node` and the log.

use super::draft::DraftShard;
use super::protection::Protection;
use super::shards::DrainObstacle;
use super::{LayoutPlan, LayoutStep};
use crate::automatic::AutomaticStep;
use crate::ids::{NodeId, Process, ShardId};
use crate::rules::SafetyRules;
use std::collections::BTreeSet;

/// Most steps that a summary names.
const NAMED_MAX: usize = 4;

impl LayoutPlan {
    fn name(&self, node: NodeId) -> String {
        self.start.topology.members[&node].announcement.clients.clone()
    }

    /// Returns the steps that are left, the layout in which they end, and what the next one waits for. `None` if nothing is left.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let mut steps = Vec::from_iter(
            self.placements().into_iter().map(|(to, node)| format!("{} joins shard {to}", self.name(node))),
        );
        steps.extend(self.end.steps.iter().map(|step| match *step {
            LayoutStep::Move { node, to, .. } => format!("{} moves to shard {to}", self.name(node)),
            LayoutStep::HandOver { shard, to, .. } => format!("{} takes over shard {shard}", self.name(to)),
            LayoutStep::Empty(shard) => format!("shard {shard} gives its slots away"),
        }));
        let leads = |shard: &&DraftShard| shard.primary.is_some_and(|node| !self.end.nodes[node].kind.stays);
        steps.extend(
            self.end.kept().filter(leads).map(|shard| format!("shard {} gets another primary", shard.id)),
        );
        if !self.drains() && (self.end.kept().any(|shard| shard.is_new) || !self.transfers().is_empty()) {
            steps.push("the slots are evened out".into());
        }
        if steps.len() > NAMED_MAX + 1 {
            let more = steps.drain(NAMED_MAX..).len();
            steps.push(format!("{more} more steps"));
        }
        let leaving = Vec::from_iter(self.leaving.iter().map(|node| self.name(*node))).join(", ");
        steps.extend(self.drains().then(|| format!("{leaving} can stop")));
        let sizes = self
            .end
            .kept()
            .map(|shard| shard.live.iter().filter(|node| self.end.nodes[**node].kind.stays).count());
        let (shards, least, most) = (sizes.clone().count(), sizes.clone().min()?, sizes.max()?);
        let nodes = if least == most { least.to_string() } else { format!("{least} to {most}") };
        let wait = self.wait().map(|wait| format!(". Waiting until {wait}")).unwrap_or_default();
        (!steps.is_empty()).then(|| {
            format!("{}. Shards in the end: {shards}, nodes in each: {nodes}{wait}", steps.join(", then "))
        })
    }

    /// Returns the condition that holds up the next step.
    fn wait(&self) -> Option<String> {
        let (topology, in_sync) = (self.topology(), |node| format!("{} is in sync", self.name(node)));
        if let Some(node) = self.awaited() {
            return Some(in_sync(node));
        }
        if let Some(&LayoutStep::Move { node, to, .. }) = self.steps().first() {
            let step = AutomaticStep::Resettle(
                Process { node, incarnation: topology.members[&node].incarnation },
                to,
            );
            let why = topology.entry_for(step, self.copies(), SafetyRules::default()).err()?;
            return Some(format!("dead nodes are back or removed. Now {why}"));
        }
        let blocked = self.transfers().into_iter().filter(|(_, from, to)| !self.is_ready_for(*from, *to));
        let mut shards = Vec::from_iter(blocked.flat_map(|(_, from, to)| [to, from]));
        let is_blocked = shards.first().copied();
        shards.extend(
            self.leaving
                .iter()
                .filter(|node| self.needs(**node))
                .filter_map(|node| Some(topology.shard_of(*node)?.0)),
        );
        let cause = |id: ShardId| {
            let shard = self.start.shard(id).filter(|shard| shard.slots > 0 || Some(id) == is_blocked)?;
            let dead = || shard.dead.iter().map(|node| self.start.nodes[*node]).find(|node| node.kind.stays);
            (shard.primary.is_none().then(|| format!("shard {id} has a primary")))
                .or_else(|| self.lagging(shard).map(in_sync))
                .or_else(|| {
                    dead()
                        .filter(|_| is_blocked.is_some())
                        .map(|node| format!("{} is back or removed", self.name(node.id)))
                })
        };
        shards.into_iter().find_map(cause).or_else(|| {
            is_blocked.map(|id| format!("shard {id} takes writes and has its copies in sync and on disk"))
        })
    }

    /// Returns the reason why the leaving nodes cannot go, if there is one.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        let obstacle = self.obstacle.filter(|_| self.needed() > 0);
        Some(match obstacle? {
            DrainObstacle::TooFewNodes(1) => "no node would be left".into(),
            DrainObstacle::TooFewNodes(needed) => {
                format!("min-replicas-to-write needs {needed} nodes, and fewer would be left")
            }
            DrainObstacle::NoLeader => "no node with a replica-priority above 0 would be left".into(),
            DrainObstacle::NodeDown(node) => {
                format!("{} is down and is needed. Start it, or remove it too", self.name(node))
            }
            DrainObstacle::NoPrimary(shard) => format!("shard {shard} has no primary"),
            DrainObstacle::Memory(shards) => {
                format!("fewer than {shards} shards lack memory, and the remaining nodes cannot form so many")
            }
            DrainObstacle::NoSafeSteps => {
                "slots would have to go to a shard with too few copies, or too few with persistence. Add a node first".into()
            }
        })
    }

    /// Returns the protection that the final layout lacks. While nodes leave that is what its slots have now, and otherwise what the
    /// nodes could give.
    #[must_use]
    pub fn shortfall(&self) -> Option<String> {
        let topology = self.topology();
        if self.obstacle.is_some() || !(self.drains() || topology.shard_count() > 1) {
            return None;
        }
        let live = self.start.staying().filter(|node| node.is_live);
        let together = self.start.scale.measure(live.clone().map(|node| node.kind));
        // The slots of a shard that ends go to all others.
        let had = |shard: &DraftShard| {
            let former = self.start.shards.iter().filter(|own| {
                own.slots > 0 && (own.id == shard.id || self.end.shard(own.id).is_some_and(|own| own.ends))
            });
            former
                .map(|own| self.start.present(own).common(together))
                .find(|had| !self.end.lasting(shard).covers(*had))
        };
        let lack = |shard: &DraftShard| {
            let (has, id) = (self.end.lasting(shard), shard.id);
            let due = if self.drains() { had(shard)? } else { together };
            let Protection { copies, leaders, stored, zones, .. } = has;
            Some(match () {
                // The reports of dead nodes say that.
                () if !self.drains() && !shard.dead.is_empty() => return None,
                () if copies < due.copies => format!("shard {id} has {copies} of {} copies", due.copies),
                () if leaders < due.leaders => format!("shard {id} has no replica that may lead"),
                () if stored < due.stored => {
                    format!("shard {id} has {stored} of {} copies with persistence", due.stored)
                }
                () if zones < due.zones => format!("shard {id} is in {zones} of {} zones", due.zones),
                () if !has.covers(due) => format!("shard {id} does not survive the loss of every zone"),
                () => return None,
            })
        };
        let (shards, zones) =
            (self.end.kept().count(), BTreeSet::from_iter(live.clone().map(|node| node.kind.zone)).len());
        let could_grow = !self.drains()
            && self.settings.rebalances
            && self.settings.moves_replicas
            && live.count() >= (shards + 1) * self.copies();
        let memory = if self.drains() && topology.kept_shards > 0 {
            ", because fewer shards would lack memory"
        } else {
            ""
        };
        let growth =
            || format!("another shard would be worse protected than these, with nodes in {zones} zones");
        let phase = || "some slots are less protected on the way".to_owned();
        let lack = self.end.kept().find_map(lack).map(|lack| lack + memory);
        lack.or_else(|| self.has_weak_phase().then(phase)).or_else(|| could_grow.then(growth))
    }
}
