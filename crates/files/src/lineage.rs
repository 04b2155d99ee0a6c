//! What files say of where their data come from.

use redoubt_engine::core::Core;
use redoubt_replication::ReplId;

/// Names and values of the fields that describe a file.
pub type Aux = Vec<(String, String)>;

/// Knows whose data they are: this server's own, a primary's, a deployment's.
pub trait Lineage: Send + Sync {
    /// Whether the data are whole: neither being loaded or taken over, nor what is left of that when it failed.
    fn is_whole(&self, core: &Core) -> bool;

    /// What a snapshot file says of the place of its data, which is at this offset of the log. All partitions are held.
    fn describe_saved(&self, core: &Core, offset: u64) -> Aux;

    /// The same for the base of an append-only file.
    fn describe_base(&self, core: &Core, offset: u64) -> Aux;

    /// The id of the stream that is appended, if files are to say their places in it.
    fn stream_for_files(&self) -> Option<ReplId>;

    /// More of the log is safe on the disk here.
    fn synced(&self);
}
