//! The last published state of a node, and the changes since.

use crate::reports::events::name;
use redoubt_clock::unix_ms;
use redoubt_ha::event::FailoverCause;
use redoubt_ha::topology::Topology;
use redoubt_ha::{DeploymentFacts, EpochCause, NodeId, Process, Time};
use redoubt_node::view::{Failover, Role};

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
    pub(crate) failover: Option<Failover>,
    pub(crate) failovers: u64,
    /// Number of failovers that no command had asked for.
    pub(crate) unplanned: u64,
    /// The log says that a majority is lost, and not yet that it is back.
    pub(crate) lost_majority: bool,
    /// The log has been read up to where this process came to the deployment: what is before is history.
    pub(crate) is_there: bool,
}

/// The causes of those failovers in INFO that the released `Failover` has no variant for, by their time and new primary.
#[derive(Default)]
pub(crate) struct FailoverCauses(redoubt_locks::Mutex<std::collections::BTreeMap<(i64, NodeId), EpochCause>>);

impl FailoverCauses {
    fn note(&self, failover: &Failover, cause: EpochCause) {
        if cause != EpochCause::Failover(failover.cause) {
            self.0.lock().insert((failover.at_ms, failover.to), cause);
        }
    }

    pub(crate) fn of(&self, failover: &Failover) -> EpochCause {
        let noted = self.0.lock().get(&(failover.at_ms, failover.to)).copied();
        noted.unwrap_or(EpochCause::Failover(failover.cause))
    }
}

impl Default for LastPublished {
    fn default() -> LastPublished {
        LastPublished {
            role: Role::Nobody,
            awaits_first_sync: true,
            at: None,
            may_differ: true,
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
    pub(crate) fn note_change(
        &mut self,
        me: Process,
        before: &Topology,
        facts: &DeploymentFacts,
        causes: &FailoverCauses,
    ) {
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
                let failover = Failover { at_ms: unix_ms(), from, to, cause: shard.cause, took_ms: None };
                causes.note(&failover, cause);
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
fn silence_ms(cause: FailoverCause) -> u64 {
    match cause {
        FailoverCause::Silent(span) | FailoverCause::Stalled(span) | FailoverCause::Blocked(span) => {
            span.0 / 1000
        }
        FailoverCause::First | FailoverCause::Restarted | FailoverCause::Forgotten => 0,
        FailoverCause::Planned | FailoverCause::AllRestarted | FailoverCause::Unwritable => 0,
    }
}
