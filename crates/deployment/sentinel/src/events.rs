//! Sentinel events, derived from the difference between two snapshots of the deployment.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#pubsub-messages>

use super::{ReportTime, SentinelView, run_id};
use redoubt_config::join_host_port;
use redoubt_ha::{Epoch, Incarnation, NodeId, Time};
use redoubt_node::{Endpoint, View};
use std::collections::BTreeMap;

/// The kind of event published on the Sentinel port, such as `+monitor`, `+sdown` or `+switch-master`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventKind {
    /// There is a primary, for the first time.
    Monitor,
    /// Everything is announced anew.
    ResetMaster,
    /// A replica is known.
    Slave,
    /// Another node is known.
    Sentinel,
    /// A node began another life.
    Reboot,
    /// This node finds an instance down.
    Sdown,
    /// This node no longer considers the instance down.
    NotSdown,
    /// The primary is down, and there is somebody who will act on it.
    Odown,
    /// The primary is no longer objectively down.
    NotOdown,
    /// The shard's epoch.
    NewEpoch,
    /// This replica leads from now on.
    PromotedSlave,
    /// Clients are to go elsewhere.
    SwitchMaster,
    /// The failover is over.
    FailoverEnd,
    /// A replica has the new primary's stream.
    SlaveReconfDone,
    /// The former primary has the new primary's stream.
    ConvertToSlave,
}

impl EventKind {
    /// Returns the channel on which the event is published.
    pub(super) fn channel(self) -> &'static str {
        match self {
            EventKind::Monitor => "+monitor",
            EventKind::ResetMaster => "+reset-master",
            EventKind::Slave => "+slave",
            EventKind::Sentinel => "+sentinel",
            EventKind::Reboot => "+reboot",
            EventKind::Sdown => "+sdown",
            EventKind::NotSdown => "-sdown",
            EventKind::Odown => "+odown",
            EventKind::NotOdown => "-odown",
            EventKind::NewEpoch => "+new-epoch",
            EventKind::PromotedSlave => "+promoted-slave",
            EventKind::SwitchMaster => "+switch-master",
            EventKind::FailoverEnd => "+failover-end",
            EventKind::SlaveReconfDone => "+slave-reconf-done",
            EventKind::ConvertToSlave => "+convert-to-slave",
        }
    }
}

/// A Sentinel event with the text of its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SentinelEvent {
    pub(super) kind: EventKind,
    pub(super) text: String,
}

/// One node in a `DeploymentSnapshot`, as Sentinel events see it: its address, incarnation, liveness and copy of the data.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Instance {
    endpoint: Endpoint,
    incarnation: Incarnation,
    /// True for this node.
    own: bool,
    /// True if the member is assigned a copy of the data.
    copies: bool,
    down: bool,
    /// Epoch of the last record it was heard to hold; none while it loads or resyncs.
    held: Option<Epoch>,
}

/// A snapshot of the deployment from which Sentinel events are derived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeploymentSnapshot {
    name: String,
    epoch: Epoch,
    primary: Option<Endpoint>,
    /// The previous primary, if this process saw one.
    former: Option<NodeId>,
    primary_down: bool,
    agreed: bool,
    /// Nodes that are heard, and how many must agree.
    usable: (usize, usize),
    instances: BTreeMap<NodeId, Instance>,
}

impl DeploymentSnapshot {
    pub(super) fn of(view: &View, now: Time) -> DeploymentSnapshot {
        let sentinels =
            SentinelView { view, at: ReportTime { now, unix_ms: 0, up_ms: 0, failing_over: false } };
        let copies = view.shard().map(|shard| &shard.replicas);
        let instances = view.topology.members.iter().filter_map(|(&node, member)| {
            let own = node == view.me.node;
            let instance = Instance {
                endpoint: view.endpoint(node)?,
                incarnation: member.incarnation,
                own,
                copies: copies.is_some_and(|copies| copies.contains(&node)),
                down: view.is_down(node, now),
                held: view.heard.get(&node).and_then(|heard| heard.position).map(|held| held.epoch),
            };
            Some((node, instance))
        });
        DeploymentSnapshot {
            name: view.name.clone(),
            epoch: view.shard().map_or(Epoch(0), |shard| shard.epoch),
            primary: view.primary(),
            former: view.failover.and_then(|failover| failover.from),
            primary_down: view.shard().is_some() && sentinels.is_primary_down(),
            agreed: view.shard().is_some() && sentinels.is_agreed(),
            usable: (sentinels.usable(), sentinels.quorum()),
            instances: instances.collect(),
        }
    }

    /// Forgets the replicas and the other nodes, so that they count as newly discovered.
    pub(super) fn forget_instances(&mut self) {
        self.instances.clear();
    }

    fn is_primary(&self, node: NodeId) -> bool {
        self.primary.as_ref().is_some_and(|primary| primary.node == node)
    }

    fn master(&self) -> Option<String> {
        let primary = self.primary.as_ref()?;
        Some(format!("{} {} {}", self.name, primary.host, primary.port))
    }

    fn slave(&self, endpoint: &Endpoint) -> Option<String> {
        let (host, port) = (&endpoint.host, endpoint.port);
        Some(format!("slave {} {host} {port} @ {}", join_host_port(host, port), self.master()?))
    }

    fn sentinel(&self, endpoint: &Endpoint) -> Option<String> {
        let (host, port) = (&endpoint.host, endpoint.port);
        Some(format!("sentinel {} {host} {port} @ {}", run_id(endpoint.node), self.master()?))
    }

    /// The instance that a member is: the master, or a slave.
    fn instance(&self, node: NodeId, instance: &Instance) -> Option<String> {
        if self.is_primary(node) {
            return Some(format!("master {}", self.master()?));
        }
        self.slave(&instance.endpoint).filter(|_| instance.copies)
    }
}

/// A list that collects Sentinel events for publishing. Events about instances that cannot be named yet are left out.
#[derive(Default)]
struct EventList(Vec<SentinelEvent>);

impl EventList {
    fn add(&mut self, kind: EventKind, text: Option<String>) {
        self.0.extend(text.map(|text| SentinelEvent { kind, text }));
    }
}

/// Returns the events of SENTINEL RESET.
pub(super) fn reset(snapshot: &DeploymentSnapshot) -> Vec<SentinelEvent> {
    let mut events = EventList::default();
    events.add(EventKind::ResetMaster, snapshot.master().map(|master| format!("master {master}")));
    events.0
}

/// Returns the events between two snapshots, in Sentinel's order.
pub(super) fn between(before: &DeploymentSnapshot, after: &DeploymentSnapshot) -> Vec<SentinelEvent> {
    let mut events = EventList::default();
    let moved = match (&before.primary, &after.primary) {
        (Some(old), Some(new)) => (&old.host, old.port) != (&new.host, new.port),
        _ => false,
    };
    // What was found of the old primary was found of the deployment as it was.
    let named = if moved { before } else { after };
    downs(before, after, named, &mut events);
    if after.epoch > before.epoch {
        events.add(EventKind::NewEpoch, Some(after.epoch.to_string()));
    }
    if before.primary.is_none() {
        let quorum = after.usable.1;
        events
            .add(EventKind::Monitor, after.master().map(|master| format!("master {master} quorum {quorum}")));
    }
    if moved {
        switch(before, after, &mut events);
    }
    arrivals(before, after, moved, &mut events);
    lives(before, after, &mut events);
    events.0
}

fn downs(
    before: &DeploymentSnapshot,
    after: &DeploymentSnapshot,
    named: &DeploymentSnapshot,
    events: &mut EventList,
) {
    for (node, instance) in &after.instances {
        let was_down = before.instances.get(node).is_some_and(|instance| instance.down);
        let kind = match (was_down, instance.down) {
            (false, true) => EventKind::Sdown,
            (true, false) => EventKind::NotSdown,
            _ => continue,
        };
        // Whoever is seen for the first time is announced before it is found down.
        if before.instances.contains_key(node) {
            events.add(kind, named.instance(*node, instance));
            events.add(kind, named.sentinel(&instance.endpoint));
        }
    }
    // Only a primary that is cut off finds itself down.
    if let Some(own) = after.primary.as_ref().and_then(|primary| after.instances.get(&primary.node))
        && own.own
        && before.is_primary(own.endpoint.node)
        && before.primary_down != after.primary_down
    {
        let kind = if after.primary_down { EventKind::Sdown } else { EventKind::NotSdown };
        events.add(kind, after.master().map(|master| format!("master {master}")));
    }
    let same = before.primary.as_ref().map(|old| old.node) == after.primary.as_ref().map(|new| new.node);
    if same && before.agreed != after.agreed {
        let (kind, end) = match after.agreed {
            true => (EventKind::Odown, format!(" #quorum {}/{}", after.usable.0, after.usable.1)),
            false => (EventKind::NotOdown, String::new()),
        };
        events.add(kind, after.master().map(|master| format!("master {master}{end}")));
    }
}

/// Adds the events for a new primary, or a new address of the same one.
fn switch(before: &DeploymentSnapshot, after: &DeploymentSnapshot, events: &mut EventList) {
    let (Some(old), Some(new)) = (&before.primary, &after.primary) else { return };
    if old.node != new.node {
        events.add(EventKind::PromotedSlave, before.slave(new));
        events.add(EventKind::FailoverEnd, before.master().map(|master| format!("master {master}")));
    }
    let text = format!("{} {} {} {} {}", after.name, old.host, old.port, new.host, new.port);
    events.add(EventKind::SwitchMaster, Some(text));
}

/// Adds the events for new replicas and nodes, and after a switch for all replicas.
fn arrivals(before: &DeploymentSnapshot, after: &DeploymentSnapshot, moved: bool, events: &mut EventList) {
    for (node, instance) in &after.instances {
        let old = before.instances.get(node);
        if instance.copies && !after.is_primary(*node) && (moved || old.is_none_or(|old| !old.copies)) {
            events.add(EventKind::Slave, after.slave(&instance.endpoint));
            if instance.down {
                events.add(EventKind::Sdown, after.slave(&instance.endpoint));
            }
        }
        if old.is_none() && !instance.own {
            events.add(EventKind::Sentinel, after.sentinel(&instance.endpoint));
            if instance.down {
                events.add(EventKind::Sdown, after.sentinel(&instance.endpoint));
            }
        }
    }
}

/// Adds the events for restarts, and for replicas that now follow the new primary.
fn lives(before: &DeploymentSnapshot, after: &DeploymentSnapshot, events: &mut EventList) {
    for (node, instance) in &after.instances {
        let Some(old) = before.instances.get(node) else { continue };
        if old.incarnation != instance.incarnation {
            events.add(EventKind::Reboot, after.instance(*node, instance));
        }
        let replica = instance.copies && !after.is_primary(*node);
        let caught = instance.held == Some(after.epoch) && old.held != instance.held;
        if replica && caught && after.former == Some(*node) {
            events.add(EventKind::ConvertToSlave, after.slave(&instance.endpoint));
        } else if replica && caught && old.held.is_some() {
            events.add(EventKind::SlaveReconfDone, after.slave(&instance.endpoint));
        }
    }
}

#[cfg(test)]
mod tests;
