//! Publishes this node's view of its deployment.

use crate::driver::HaDriver;
use crate::reports::published::LastPublished;
use redoubt_ha::NodeId;
use redoubt_node::view::{Heard, Role, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// True if the same processes were heard from, ignoring when.
fn is_heard_alike(before: &BTreeMap<NodeId, Heard>, now: &BTreeMap<NodeId, Heard>) -> bool {
    let alike = |one: &Heard, other: &Heard| {
        one.process == other.process && one.position.is_some() == other.position.is_some()
    };
    before.len() == now.len()
        && before.iter().zip(now).all(|((one, heard), (other, again))| one == other && alike(heard, again))
}

impl HaDriver {
    fn role(&self) -> Role {
        let agent = self.node.agent();
        if let Some(epoch) = agent.leads() {
            return Role::Primary { epoch, serving: self.ha().gate.is_serving() };
        }
        agent.follows().map_or(Role::Nobody, |(primary, epoch)| Role::Replica { primary, epoch })
    }

    /// Publishes a new view if anything has changed.
    pub(crate) fn publish(&mut self) {
        let (role, awaits_first_sync) = (self.role(), self.node.awaits_first_sync());
        let has_changed = self.shown.role != role || self.shown.awaits_first_sync != awaits_first_sync;
        if !std::mem::take(&mut self.shown.may_differ) && !has_changed {
            return;
        }
        (self.shown.role, self.shown.awaits_first_sync) = (role, awaits_first_sync);
        let me = self.node.me();
        self.shown.note_recovery(me.node, role);
        let (cluster, is_cut_off) = (self.group.cluster(), self.node.is_lonely());
        let (topology, standing, heard) = (self.node.topology(), self.node.standing(), self.node.heard());
        let cannot_follow = self.node.cannot_follow(redoubt_consensus::now());
        let slow = self.node.slow_replicas();
        let LastPublished { failover, failovers, unplanned, .. } = self.shown;
        let old = self.ha().view();
        let same = Arc::ptr_eq(&old.facts, self.node.facts()) && old.ailing == self.shown.ailing
            && (old.role, old.is_cut_off, old.me) == (role, is_cut_off, me)
            && (old.cluster, old.failover, old.awaits_first_sync) == (cluster, failover, awaits_first_sync)
            && old.cannot_follow == cannot_follow && old.slow == slow
            && old.faulty_contacts == *self.node.faulty_contacts()
            && old.standing.is_like(standing)
            && is_heard_alike(&old.heard, heard)
            // When nodes were heard is looked at in lengths of a lease.
            && self.shown.at.is_some_and(|at| redoubt_consensus::now().since(at) < old.timing.heartbeat.part(3, 2));
        if same {
            return;
        }
        self.shown.at = Some(redoubt_consensus::now());
        if is_cut_off && !old.is_cut_off {
            self.shown.lost_majority = true;
            crate::reports::events::log_majority(&old, true);
        } else if !is_cut_off && std::mem::take(&mut self.shown.lost_majority) {
            crate::reports::events::log_majority(&old, false);
        }
        let view = View {
            me,
            own: Some(self.node.agent().announcement().clone()),
            cluster,
            facts: Arc::clone(self.node.facts()),
            topology: Arc::clone(topology),
            ailing: self.shown.ailing.clone(),
            role,
            standing: standing.clone(),
            is_cut_off,
            began: self.began,
            heard: heard.clone(),
            faulty_contacts: self.node.faulty_contacts().clone(),
            cannot_follow,
            slow,
            awaits_first_sync,
            failover,
            failovers,
            unplanned,
            name: old.name.clone(),
            timing: self.timing.clone(),
        };
        self.ha().note_service(&view, &self.context.server.values().ha.cluster);
        self.ha().show(view);
    }
}
