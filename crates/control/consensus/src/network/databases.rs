//! The databases that two nodes compare in their handshake. Their numbers may differ, but neither may lack one that has keys.

use serde::{Deserialize, Serialize};

/// The databases of a node that holds data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DatabaseCounts {
    /// The setting that gives their number.
    pub(crate) setting: String,
    /// The number that the node has.
    pub(crate) all: usize,
    /// The number up to the last one in which the node knows its deployment to have keys.
    pub(crate) used: usize,
}

impl DatabaseCounts {
    /// Describes the database with keys that this node or the other one lacks.
    pub(super) fn lack(&self, other: &DatabaseCounts) -> Option<String> {
        let (all, place, used) = if self.all < other.used {
            (self.all, "here", other.used)
        } else {
            (other.all, "there", self.used)
        };
        (all < used)
            .then(|| format!("'{}' is {all} {place}, and database {} has keys", self.setting, used - 1))
    }
}
