//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::group::GroupStep;
use crate::ids::{NodeId, ShardId};
use crate::release::ReplyWait;
use crate::spread::better_place;
use crate::topology::Topology;

/// The name of [`GroupStep`] in earlier versions.
#[deprecated(note = "it is called `GroupStep` now")]
pub type Step = GroupStep;

/// The name of [`ReplyWait`] in earlier versions.
#[deprecated(note = "it is called `ReplyWait` now")]
pub type Held = ReplyWait;

/// Returns a replica and the shard that it should move to, so that fewer copies of one shard share a zone.
#[must_use]
#[deprecated(note = "the controller moves a replica only if its shard keeps the copies that it should have")]
pub fn replica_move(topology: &Topology, may_leave_one: bool) -> Option<(NodeId, ShardId)> {
    better_place(topology, if may_leave_one { 1 } else { 2 })
}
