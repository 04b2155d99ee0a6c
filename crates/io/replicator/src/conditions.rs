//! Admission conditions that follow from the role, the links and the settings of replication.
//!
//! Several threads change these inputs: CONFIG SET, a change of role, the link to the primary and the periodic job. Each of them
//! changes only its own input, and the conditions are derived from all inputs under the same lock. So a thread cannot undo
//! another's change. For example, a link that fails during `CONFIG SET replica-serve-stale-data no` leaves `STALE` set.

use redoubt_config::Values;
use redoubt_engine::admission::situation::{SharedSituation, Situation};
use redoubt_locks::Mutex;
use redoubt_replication::{ReplicaAck, good_replicas};
use std::sync::Arc;

/// Conditions that only this module sets and clears.
const DERIVED: Situation = Situation::FOLLOWS
    .union(Situation::READ_ONLY)
    .union(Situation::OWN_WRITES)
    .union(Situation::STALE)
    .union(Situation::FEW_REPLICAS);

/// Everything that the conditions depend on.
#[derive(Default)]
struct Inputs {
    follows: bool,
    /// The control plane of a deployment decides the role.
    is_member: bool,
    /// There is a link to a primary, and it is down.
    is_cut_off: bool,
    /// The acknowledgements of the online replicas at `counted_at_ms`.
    replicas: Vec<ReplicaAck>,
    counted_at_ms: u64,
    replica_read_only: bool,
    replica_serve_stale_data: bool,
    min_replicas_to_write: usize,
    min_replicas_max_lag: u64,
}

impl Inputs {
    fn good_replicas(&self) -> usize {
        good_replicas(self.replicas.iter().copied(), self.min_replicas_max_lag, self.counted_at_ms)
    }

    fn conditions(&self) -> Situation {
        let is_read_only = self.replica_read_only || self.is_member;
        let has_few = self.min_replicas_max_lag != 0 && self.good_replicas() < self.min_replicas_to_write;
        let mut conditions = Situation::empty();
        conditions.add_if(self.follows, Situation::FOLLOWS);
        conditions.add_if(self.follows && is_read_only, Situation::READ_ONLY);
        conditions.add_if(self.follows && !is_read_only, Situation::OWN_WRITES);
        conditions.add_if(self.is_cut_off && !self.replica_serve_stale_data, Situation::STALE);
        conditions.add_if(!self.follows && has_few, Situation::FEW_REPLICAS);
        conditions
    }
}

/// Keeps the server's conditions up to date with their inputs. Its lock is the last one that a thread takes.
pub(crate) struct Conditions {
    situation: Arc<SharedSituation>,
    inputs: Mutex<Inputs>,
}

impl Conditions {
    pub(crate) fn new(situation: Arc<SharedSituation>, values: &Values) -> Conditions {
        let conditions = Conditions { situation, inputs: Mutex::default() };
        conditions.configure(values);
        conditions
    }

    fn update<T>(&self, change: impl FnOnce(&mut Inputs) -> T) -> T {
        let mut inputs = self.inputs.lock();
        let result = change(&mut inputs);
        let conditions = inputs.conditions();
        // New refusals begin before the former ones end, so that no call slips through in between.
        self.situation.set(conditions, true);
        self.situation.set(DERIVED - conditions, false);
        result
    }

    pub(crate) fn configure(&self, values: &Values) {
        self.update(|inputs| {
            inputs.replica_read_only = values.replication.replica_read_only;
            inputs.replica_serve_stale_data = values.replication.replica_serve_stale_data;
            inputs.min_replicas_to_write = values.replication.min_replicas_to_write;
            inputs.min_replicas_max_lag = values.replication.min_replicas_max_lag;
        });
    }

    /// Makes this server a node of a deployment. It begins as a replica, and as a replica it never takes writes.
    pub(crate) fn become_member(&self) {
        self.update(|inputs| (inputs.is_member, inputs.follows) = (true, true));
    }

    pub(crate) fn follow(&self) {
        self.update(|inputs| inputs.follows = true);
    }

    pub(crate) fn lead(&self) {
        // First, because whoever sees that this server follows nobody may write.
        self.situation.set(Situation::LOADING, false);
        self.update(|inputs| (inputs.follows, inputs.is_cut_off) = (false, false));
    }

    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.update(|inputs| inputs.is_cut_off = is_cut_off);
    }

    /// Takes what the online replicas have acknowledged, and returns how many of them are within `min-replicas-max-lag`.
    pub(crate) fn count_replicas(&self, replicas: Vec<ReplicaAck>, now_ms: u64) -> usize {
        self.update(|inputs| {
            (inputs.replicas, inputs.counted_at_ms) = (replicas, now_ms);
            inputs.good_replicas()
        })
    }
}
