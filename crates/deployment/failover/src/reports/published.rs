//! The last published state of a node, and the changes since.

use crate::reports::events::name;
use redoubt_clock::unix_ms;
use redoubt_ha::event::FailoverCause;
use redoubt_ha::topology::Topology;
use redoubt_ha::{DeploymentFacts, EpochCause, MemberFitness, NodeId, Process, Time};
use redoubt_node::view::{Failover, Role};
use std::collections::BTreeMap;

/// The role that the failover driver last published in its `View`, and when, with facts that the node's state machine
/// does not keep, such as past failovers.
#[derive(Debug)]
pub(crate) struct LastPublished {
    pub(crate) role: Role,
    pub(crate) awaits_first_sync: bool,
    /// Time of the last publication.
    pub(crate) at: Option<Time>,
    /// True if something other than the role may need to be published again.
    pub(crate) may_differ: bool,
    /// The members that were not fit at the last tick.
    pub(crate) ailing: BTreeMap<NodeId, MemberFitness>,
    pub(crate) failover: Option<Failover>,
    pub(crate) failovers: u64,
    /// Number of failovers that no command had asked for.
    pub(crate) unplanned: u64,
    /// The log says that a majority is lost, and not yet that it is back.
    pub(crate) lost_majority: bool,
    /// The log has been read up to where this process came to the deployment: what is before is history.
    pub(crate) is_there: bool,
}

impl Default for LastPublished {
    fn default() -> LastPublished {
        LastPublished {
            role: Role::Nobody,
            awaits_first_sync: true,
            at: None,
            may_differ: true,
            ailing: BTreeMap::new(),
            failover: None,
            failovers: 0,
            unplanned: 0,
            lost_majority: false,
            is_there: false,
        }
    }
}

impl LastPublished {
    pub(crate) fn may_differ(&mut self) {
        self.may_differ = true;
    }

    /// Notes a change of primary that this process saw, for INFO and the log.
    pub(crate) fn note_change(&mut self, me: Process, before: &Topology, facts: &DeploymentFacts) {
        let after = &*facts.topology;
        self.may_differ = true;
        self.is_there |= after.is_current(me);
        if !self.is_there {
            return;
        }
        for (id, shard) in &after.shards {
            let old = before.shards.get(id);
            if let Some(old) = old.filter(|old| old.epoch == shard.epoch) {
                for (from, to, verb) in
                    [(old, shard, "left"), (shard, old, "joined")].into_iter().filter(|_| shard.primary == me)
                {
                    for node in from.in_sync.keys().filter(|node| !to.in_sync.contains_key(node)) {
                        tracing::info!("Replica {} has {verb} the in-sync set", name(before, *node));
                    }
                }
                continue;
            }
            let (from, to) = (old.map(|old| old.primary.node), shard.primary.node);
            let cause = facts.cause(*id).expect("the shard exists");
            tracing::info!("New primary {} in epoch {} (cause: {cause})", name(after, to), shard.epoch);
            if old.is_some() {
                self.failovers += 1;
                self.unplanned += u64::from(shard.cause != FailoverCause::Planned);
                let failover = Failover { at_ms: unix_ms(), from, to, cause, took_ms: None };
                self.failover = Some(failover);
            }
        }
    }

    /// Records and logs the duration of the failover that promoted this node, once it serves.
    pub(crate) fn note_recovery(&mut self, me: NodeId, role: Role) {
        let Some(failover) = &mut self.failover else { return };
        if failover.took_ms.is_none()
            && failover.to == me
            && matches!(role, Role::Primary { serving: true, .. })
        {
            let took = u64::try_from(unix_ms() - failover.at_ms).unwrap_or(0) + silence_ms(failover.cause);
            failover.took_ms = Some(took);
            tracing::info!(
                "Failover complete: this node accepts writes, {took} ms after the last contact with the old primary"
            );
        }
    }
}

/// Returns how long the old primary was silent before the failover was decided, milliseconds.
fn silence_ms(cause: EpochCause) -> u64 {
    use FailoverCause::{Blocked, Silent, Stalled};
    if let EpochCause::Failover(Silent(span) | Stalled(span) | Blocked(span)) = cause {
        span.0 / 1000
    } else {
        0
    }
}
