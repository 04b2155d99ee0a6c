//! A plan in words, for INFO, `status`, `remove-node` and the log.

use super::draft::{DraftShard, count_zones};
use super::protection::{NodeKind, Protection, ProtectionScale};
use super::{LayoutPlan, LayoutSettings, LayoutStep};
use crate::automatic::AutomaticStep;
use crate::ids::{Process, ShardId};
use crate::rules::SafetyRules;
use std::collections::BTreeSet;

/// Most steps that a summary names.
const NAMED_MAX: usize = 4;

impl LayoutPlan {
    /// Returns the steps that are left, the layout in which they end, and what the next one waits for. `None` if nothing is left.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let name = |node| self.start.name(node);
        let joins = |(to, node)| format!("{} joins shard {to}", name(node));
        let mut steps = Vec::from_iter(self.placements().into_iter().map(joins));
        steps.extend(self.end.steps.iter().map(|step| match *step {
            LayoutStep::Move { node, to, .. } => format!("{} moves to shard {to}", name(node)),
            LayoutStep::HandOver { shard, to, .. } => format!("{} takes over shard {shard}", name(to)),
            LayoutStep::Empty(shard) => format!("shard {shard} gives its slots away"),
        }));
        let leads = |shard: &&DraftShard| shard.primary.is_some_and(|node| !self.end.nodes[node].kind.stays);
        let led = self.end.kept().filter(leads);
        steps.extend(led.map(|shard| format!("shard {} gets another primary", shard.id)));
        if !self.drains() && (self.end.kept().any(|shard| shard.is_new) || !self.transfers().is_empty()) {
            steps.push("the slots are evened out".into());
        }
        if steps.len() > NAMED_MAX + 1 {
            let more = steps.drain(NAMED_MAX..).len();
            steps.push(format!("{more} more steps"));
        }
        let leaving = Vec::from_iter(self.leaving.iter().map(|node| self.start.name(*node))).join(", ");
        steps.extend(self.drains().then(|| format!("{leaving} can stop")));
        let sizes = self.end.kept().map(|shard| self.end.kinds(shard).filter(|kind| kind.stays).count());
        let (shards, least, most) = (sizes.clone().count(), sizes.clone().min()?, sizes.max()?);
        let nodes = if least == most { least.to_string() } else { format!("{least} to {most}") };
        let wait = self.wait().map(|wait| format!(". Waiting until {wait}")).unwrap_or_default();
        let steps = Some(steps.join(", then ")).filter(|steps| !steps.is_empty())?;
        Some(format!("{steps}. Shards in the end: {shards}, nodes in each: {nodes}{wait}"))
    }

    /// Returns the condition that holds up the next step.
    fn wait(&self) -> Option<String> {
        let topology = self.topology();
        if let Some(node) = self.awaited() {
            return Some(format!("{} is in sync", self.start.name(node)));
        }
        if let Some(&LayoutStep::Move { node, to, .. }) = self.steps().first() {
            let incarnation = topology.members[&node].incarnation;
            let step = AutomaticStep::Resettle(Process { node, incarnation }, to);
            let why = topology.entry_for(step, self.copies(), SafetyRules::default()).err()?;
            return Some(format!("dead nodes are back or removed. Now {why}"));
        }
        let blocked = self.transfers().into_iter().find(|(_, from, to)| !self.is_ready_for(*from, *to));
        if let Some((_, from, to)) = blocked {
            let cause = |id| self.wait_of(id).or_else(|| self.dead_node_of(id));
            let otherwise = format!("shard {to} takes writes and has its copies in sync and on disk");
            return cause(to).or_else(|| cause(from)).or(Some(otherwise));
        }
        let needed = self.leaving.iter().filter(|node| self.needs(**node));
        let homes = needed.filter_map(|node| Some(topology.shard_of(*node)?.0));
        homes.filter(|id| topology.has_slots(*id)).find_map(|id| self.wait_of(id))
    }

    /// Returns the condition that a shard has yet to meet before its live nodes protect it.
    fn wait_of(&self, id: ShardId) -> Option<String> {
        let shard = self.start.shard(id)?;
        match shard.primary {
            Some(_) => self.lagging(shard).map(|node| format!("{} is in sync", self.start.name(node))),
            None => Some(format!("shard {id} has a primary")),
        }
    }

    fn dead_node_of(&self, id: ShardId) -> Option<String> {
        let dead = self.start.members(self.start.shard(id)?).find(|node| !node.is_live && node.kind.stays)?;
        Some(format!("{} is back or removed", self.start.name(dead.id)))
    }

    /// Returns the reason why the leaving nodes cannot go, if there is one.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        self.obstacle.as_ref().filter(|_| self.needed() > 0).map(ToString::to_string)
    }

    /// Returns the protection that the final layout lacks. While nodes leave that is what its slots have now, and otherwise what the
    /// nodes could give.
    #[must_use]
    pub fn shortfall(&self) -> Option<String> {
        if self.obstacle().is_some() {
            None
        } else if self.drains() {
            self.loss_by_drain()
        } else if self.topology().shard_count() > 1 {
            self.lack_at_rest()
        } else {
            None
        }
    }

    fn loss_by_drain(&self) -> Option<String> {
        // The zones of the leaving nodes count too, because the drain may take the last node of one.
        let zones = count_zones(self.topology(), &BTreeSet::new());
        let former = ProtectionScale::new(self.start.scale.full.copies, self.start.scale.min_replicas, zones);
        let memory =
            if self.topology().kept_shards > 0 { ", because fewer shards would lack memory" } else { "" };
        let mut is_weak_on_the_way = self.end.has_weak_targets || self.end.has_sacrifice;
        for last in self.end.kept() {
            let has = real_protection(self.end.scale, self.end.kinds(last).filter(|kind| kind.stays));
            // The slots of a shard that ends go to all others.
            let is_source =
                |own: &&DraftShard| own.id == last.id || self.end.shard(own.id).is_some_and(|own| own.ends);
            for first in self.start.shards.iter().filter(|own| own.slots > 0).filter(is_source) {
                let had = real_protection(former, self.start.kinds(first));
                if let Some(lack) = describe_lack(last.id, has, had) {
                    return Some(lack + memory);
                }
                // The search counts no writes after the loss of a zone for a shard that lacks copies.
                let target = real_protection(former, self.start.kinds(self.start.shard(last.id)?));
                is_weak_on_the_way |=
                    had.copies < former.full.copies && had.survives_zone && !target.survives_zone;
            }
        }
        // They empty in any order, so their nodes may end elsewhere than planned.
        let ending = self.end.steps.iter().filter(|step| matches!(step, LayoutStep::Empty(_))).count();
        if ending > self.leaving.len() {
            return Some(format!("{ending} shards end, because there are too few nodes for their copies"));
        }
        is_weak_on_the_way.then(|| "some slots are less protected on the way".into())
    }

    fn lack_at_rest(&self) -> Option<String> {
        let live = self.start.nodes.iter().filter(|node| node.is_live).map(|node| node.kind);
        let possible = self.start.scale.measure(live.clone());
        // The reports of dead nodes name their shards.
        for shard in self.end.kept().filter(|shard| shard.dead.is_empty()) {
            let has = real_protection(self.end.scale, self.end.kinds(shard));
            if let Some(lack) = describe_lack(shard.id, has, possible) {
                let remedy = if has.copies < possible.copies { ", and waits for a new node" } else { "" };
                return Some(lack + remedy);
            }
        }
        let LayoutSettings { rebalances, moves_replicas, .. } = self.inputs.settings;
        let fills_another = live.clone().count() / self.start.scale.full.copies > self.end.kept().count();
        let zones = BTreeSet::from_iter(live.map(|kind| kind.zone)).len();
        let lack = format!("another shard would be worse protected than these, with nodes in {zones} zones");
        (rebalances && moves_replicas && fills_another).then_some(lack)
    }
}

/// Returns the protection that these nodes give, with `min-replicas-to-write auto` as it is for so many nodes.
fn real_protection(scale: ProtectionScale, nodes: impl Iterator<Item = NodeKind> + Clone) -> Protection {
    let min_replicas = scale.min_replicas.or(Some(usize::from(nodes.clone().count() >= 3)));
    ProtectionScale { min_replicas, ..scale }.measure(nodes)
}

/// Names the most important protection that a shard lacks.
fn describe_lack(id: ShardId, has: Protection, due: Protection) -> Option<String> {
    let lack = if has.copies < due.copies {
        format!("has {} of {} copies", has.copies, due.copies)
    } else if has.leaders < due.leaders {
        "has no replica that may lead".into()
    } else if has.stored < due.stored {
        format!("has {} of {} copies with persistence", has.stored, due.stored)
    } else if has.zones < due.zones {
        format!("is in {} of {} zones", has.zones, due.zones)
    } else if !has.covers(due) {
        "does not survive the loss of every zone".into()
    } else {
        return None;
    };
    Some(format!("shard {id} {lack}"))
}
