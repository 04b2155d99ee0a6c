//! Replication metadata that files record about the origin of their data.

use redoubt_engine::core::Core;
use redoubt_replication::ReplId;

/// Auxiliary fields of an RDB file, as names and values.
pub type Aux = Vec<(String, String)>;

/// Tells persistence where the data comes from (this server, a primary, or a deployment): whether it is complete, and
/// which replication id and offset files record.
pub trait ReplicationMetadata: Send + Sync {
    /// True if the data is complete: not being loaded or synchronized, and not left over from a failed attempt.
    fn is_whole(&self, core: &Core) -> bool;

    /// Returns a snapshot's auxiliary fields for the replication position at this log offset. All partitions are
    /// locked.
    fn describe_saved(&self, core: &Core, offset: u64) -> Aux;

    /// Like `describe_saved`, for the base of an append-only file. Only transient commands follow `offset` in the log.
    fn describe_base(&self, core: &Core, offset: u64) -> Aux;

    /// Returns the replication id of the stream that is appended, or `None` if append-only files are not to record
    /// their position in it.
    fn stream_for_files(&self) -> Option<ReplId>;

    /// Called when more of the log has been synced to the local disk.
    fn synced(&self);

    /// True on a member whose memory is no copy, until a full sync has begun to load.
    fn awaits_copy(&self) -> bool {
        false
    }
}
