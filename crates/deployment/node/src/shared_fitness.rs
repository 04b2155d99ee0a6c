//! The shared record of the members' fitness.

use redoubt_ha::{MemberFitness, NodeId};
use redoubt_locks::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;

/// The verdicts, and the sign of life of the periodic jobs.
#[derive(Default)]
pub(crate) struct SharedFitness {
    /// The members that are not fit.
    pub(crate) ailing: Mutex<BTreeMap<NodeId, MemberFitness>>,
    /// The start of the last round of periodic jobs, on the steady clock; 0 before the first.
    pub(crate) jobs_ran_ms: AtomicI64,
}
