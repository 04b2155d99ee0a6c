//! The deployment in the words of SENTINEL MASTER, REPLICAS and SENTINELS.
//!
//! What a Sentinel knows by asking, a node knows by heartbeats: `last-ping-reply` and its kin say how long ago the last
//! one came. There are no links that could have pending commands, and no votes of Sentinels.

use crate::Sentinel;
use redoubt_clock::unix_ms;
use redoubt_config::join_host_port;
use redoubt_engine::core::Core;
use redoubt_ha::topology::TopologyMember;
use redoubt_ha::{NodeId, Time, TimeSpan};
use redoubt_node::run_id;
use redoubt_node::{Endpoint, Role, View};

/// Field names and values of a SENTINEL reply, in Redis Sentinel's order.
pub type SentinelFields = Vec<(&'static str, String)>;

/// Clock readings and failover status at the time of a Sentinel reply.
#[derive(Clone, Copy, Debug)]
pub struct ReportTime {
    /// On the clock of leases.
    pub now: Time,
    /// Unix time, milliseconds.
    pub unix_ms: i64,
    /// Since the start of this process, milliseconds.
    pub up_ms: u64,
    /// A failover that was asked for at this node is under way.
    pub failing_over: bool,
}

impl ReportTime {
    /// Reads the clocks and the failover status.
    pub fn now(core: &Core, sentinel: Option<&Sentinel>, view: &View) -> ReportTime {
        let now = redoubt_consensus::now();
        ReportTime {
            now,
            unix_ms: unix_ms(),
            up_ms: core.started.elapsed().map_or(0, |up| up.as_millis() as u64),
            failing_over: sentinel.is_some_and(|sentinel| sentinel.is_failing_over(view, now)),
        }
    }
}

/// Presents a view of the deployment in Sentinel's terms.
#[derive(Clone, Copy)]
pub struct SentinelView<'v> {
    /// This node's view of the deployment.
    pub view: &'v View,
    /// The time for which answers are given.
    pub at: ReportTime,
}

impl SentinelView<'_> {
    /// Nodes that must agree: a majority of those who vote.
    pub fn quorum(&self) -> usize {
        let voters = self.view.standing.voters.len();
        // Before the group is known, nobody can agree on anything.
        if voters == 0 { self.view.topology.members.len() / 2 + 1 } else { voters / 2 + 1 }
    }

    /// Nodes that can vote and are heard, this one included.
    pub fn usable(&self) -> usize {
        let voters = self.view.standing.voters.iter();
        voters.filter(|node| !self.view.is_down(**node, self.at.now)).count()
    }

    /// True if this node considers the primary down (SDOWN).
    pub fn is_primary_down(&self) -> bool {
        let Some(primary) = self.view.shard().map(|shard| shard.primary.node) else { return true };
        if primary == self.view.me.node {
            // Cut off from the others it serves nobody.
            return self.view.is_cut_off && !matches!(self.view.role, Role::Primary { serving: true, .. });
        }
        self.view.is_down(primary, self.at.now)
    }

    /// True if the primary is down and another node is Raft leader, which can be expected to agree (ODOWN).
    pub fn is_agreed(&self) -> bool {
        let primary = self.view.shard().map(|shard| shard.primary.node);
        let leader = self.view.standing.leader;
        self.is_primary_down() && !self.view.is_cut_off && leader.is_some() && leader != primary
    }

    /// True if a replica could take over now.
    pub fn has_candidate(&self) -> bool {
        self.view.replicas().any(|(node, member)| {
            let fit = member.announcement.priority != 0 && self.view.is_in_sync(node);
            fit && !self.view.is_down(node, self.at.now)
        })
    }

    /// Returns the primary's address; `?` and 0 before there is one.
    pub fn primary(&self) -> Endpoint {
        let unknown = || Endpoint { node: NodeId(0), host: "?".into(), port: 0 };
        self.view.primary().unwrap_or_else(unknown)
    }

    /// Replicas that have addresses.
    pub fn replica_nodes(&self) -> impl Iterator<Item = (Endpoint, &TopologyMember)> {
        self.view.replicas().filter_map(|(node, member)| Some((self.view.endpoint(node)?, member)))
    }

    /// The other nodes.
    pub fn other_nodes(&self) -> impl Iterator<Item = Endpoint> {
        let others = self.view.topology.members.keys().filter(|node| **node != self.view.me.node);
        others.filter_map(|node| self.view.endpoint(*node))
    }

    /// True if the node is alive and reports records of the primary's epoch.
    pub(crate) fn is_linked(&self, node: NodeId) -> bool {
        let epoch = self.view.shard().map(|shard| shard.epoch);
        let position = self.view.heard.get(&node).and_then(|heard| heard.position);
        !self.view.is_down(node, self.at.now) && position.map(|position| position.epoch) == epoch
    }

    /// Returns the fields of SENTINEL MASTER.
    pub fn master(&self) -> SentinelFields {
        let primary = self.primary();
        let down = self.is_primary_down();
        let in_progress = self.at.failing_over || (self.is_agreed() && self.view.standing.leads);
        let flags = [
            (down, "s_down"),
            (self.is_agreed(), "o_down"),
            (true, "master"),
            (down && primary.node != self.view.me.node, "disconnected"),
            (in_progress, "failover_in_progress"),
            (self.at.failing_over, "force_failover"),
        ];
        let mut fields = vec![("name", self.view.name.clone())];
        self.begin(&mut fields, &primary, &flags);
        if in_progress {
            let state = if self.at.failing_over { "wait_promotion" } else { "select_slave" };
            fields.push(("failover-state", state.into()));
        }
        self.pings(&mut fields, primary.node, down, self.is_agreed());
        self.reported(&mut fields, primary.node, "master");
        let epoch = self.view.shard().map_or(0, |shard| shard.epoch.0);
        let timing = &self.view.timing;
        let replicas = self.replica_nodes().count();
        fields.extend([
            ("config-epoch", epoch.to_string()),
            ("num-slaves", replicas.to_string()),
            ("num-other-sentinels", self.other_nodes().count().to_string()),
            ("quorum", self.quorum().to_string()),
            ("failover-timeout", millis(timing.handover).to_string()),
            // All follow the new primary at once.
            ("parallel-syncs", replicas.max(1).to_string()),
        ]);
        fields
    }

    /// Returns the fields of each replica, for SENTINEL REPLICAS.
    pub fn replicas(&self) -> Vec<SentinelFields> {
        self.replica_nodes().map(|(endpoint, member)| self.replica(&endpoint, member)).collect()
    }

    fn replica(&self, endpoint: &Endpoint, member: &TopologyMember) -> SentinelFields {
        let node = endpoint.node;
        let down = self.view.is_down(node, self.at.now);
        let linked = self.is_linked(node);
        let mut fields = vec![("name", join_host_port(&endpoint.host, endpoint.port))];
        self.begin(&mut fields, endpoint, &[(down, "s_down"), (true, "slave"), (down, "disconnected")]);
        self.pings(&mut fields, node, down, false);
        self.reported(&mut fields, node, "slave");
        let primary = self.primary();
        let offset =
            self.view.heard.get(&node).and_then(|heard| heard.position).map_or(0, |held| held.offset);
        fields.extend([
            ("master-link-down-time", if linked { 0 } else { self.role_ms() }.to_string()),
            ("master-link-status", if linked { "ok" } else { "err" }.into()),
            ("master-host", primary.host),
            ("master-port", primary.port.to_string()),
            ("slave-priority", member.announcement.priority.to_string()),
            ("slave-repl-offset", offset.to_string()),
            ("replica-announced", "1".into()),
        ]);
        fields
    }

    /// Returns the fields of each other node, for SENTINEL SENTINELS. Nodes are named by their client port, where they
    /// answer SENTINEL as well as at any other.
    pub fn others(&self) -> Vec<SentinelFields> {
        self.others_at(|_| None)
    }

    /// As `others`, with the port that `port_of` returns for a node.
    pub fn others_at(&self, port_of: impl Fn(NodeId) -> Option<u16>) -> Vec<SentinelFields> {
        let at_port = |at: Endpoint| Endpoint { port: port_of(at.node).unwrap_or(at.port), ..at };
        self.other_nodes().map(|endpoint| self.other(&at_port(endpoint))).collect()
    }

    fn other(&self, endpoint: &Endpoint) -> SentinelFields {
        let node = endpoint.node;
        let down = self.view.is_down(node, self.at.now);
        let mut fields = vec![("name", run_id(node))];
        self.begin(&mut fields, endpoint, &[(down, "s_down"), (true, "sentinel"), (down, "disconnected")]);
        self.pings(&mut fields, node, down, false);
        fields.extend([
            ("last-hello-message", self.silent_ms(node).to_string()),
            ("voted-leader", "?".into()),
            ("voted-leader-epoch", "0".into()),
        ]);
        fields
    }

    /// Appends the fields from `ip` to those about links.
    fn begin(&self, fields: &mut SentinelFields, endpoint: &Endpoint, flags: &[(bool, &str)]) {
        let flags: Vec<&str> = flags.iter().filter(|(set, _)| *set).map(|(_, name)| *name).collect();
        let known = self.view.topology.members.contains_key(&endpoint.node);
        fields.extend([
            ("ip", endpoint.host.clone()),
            ("port", endpoint.port.to_string()),
            ("runid", if known { run_id(endpoint.node) } else { String::new() }),
            ("flags", flags.join(",")),
            ("link-pending-commands", "0".into()),
            ("link-refcount", "1".into()),
        ]);
    }

    /// Appends the fields from `last-ping-sent` to `down-after-milliseconds`.
    fn pings(&self, fields: &mut SentinelFields, node: NodeId, down: bool, agreed: bool) {
        let silent = self.silent_ms(node);
        fields.extend([
            ("last-ping-sent", if down { silent } else { 0 }.to_string()),
            ("last-ok-ping-reply", silent.to_string()),
            ("last-ping-reply", silent.to_string()),
        ]);
        if down {
            fields.push(("s-down-time", self.down_ms(node).to_string()));
        }
        if agreed {
            fields.push(("o-down-time", self.down_ms(node).to_string()));
        }
        fields.push(("down-after-milliseconds", millis(self.view.timing.lease).to_string()));
    }

    /// Appends the fields from `info-refresh` to `role-reported-time`.
    fn reported(&self, fields: &mut SentinelFields, node: NodeId, role: &str) {
        fields.extend([
            ("info-refresh", self.silent_ms(node).to_string()),
            ("role-reported", role.into()),
            ("role-reported-time", self.role_ms().to_string()),
        ]);
    }

    /// Returns the milliseconds since the node was heard, or since the start if it never was.
    pub fn silent_ms(&self, node: NodeId) -> u64 {
        if node == self.view.me.node {
            return 0;
        }
        self.view.silent_ms(node, self.at.now).unwrap_or(self.at.up_ms)
    }

    /// Returns the milliseconds since the node began to count as down.
    fn down_ms(&self, node: NodeId) -> u64 {
        self.silent_ms(node).saturating_sub(millis(self.view.timing.lease))
    }

    /// Returns the milliseconds since the last failover that this process saw, or since its start.
    fn role_ms(&self) -> u64 {
        let since = self.view.failover.map(|failover| self.at.unix_ms.saturating_sub(failover.at_ms));
        since.and_then(|ms| u64::try_from(ms).ok()).unwrap_or(self.at.up_ms)
    }
}

pub(super) fn millis(span: TimeSpan) -> u64 {
    span.0 / 1000
}

#[cfg(test)]
mod tests;
