//! The interface between the engine and the handlers of searches, which unlock their keys early and may concern other shards.

use crate::error::CommandError;
use redoubt_store::search::{AgreedDefinitions, SearchDefaults};
use std::ops::RangeInclusive;
use std::sync::Arc;

pub use redoubt_budget::WORKER_BUDGET_NS;

/// Services of the server for the handler of a search command: elapsed time, thread count, and checks of the client's
/// key permissions and of slot ownership.
pub trait CallServices: Send + Sync {
    /// Returns the milliseconds since the call began.
    fn elapsed_ms(&self) -> f64;

    /// Returns the number of threads that may share the work.
    fn threads(&self) -> usize;

    /// Returns the options of a query that names none.
    fn defaults(&self) -> SearchDefaults {
        SearchDefaults::default()
    }

    /// True if the client may read, or with `writes` also change, every key with this prefix.
    fn may_access(&self, prefix: &[u8], writes: bool) -> bool;

    /// True if the client may read this key.
    fn may_read(&self, key: &[u8]) -> bool;

    /// True if this server answers for all of these hash slots now.
    fn serves(&self, slots: RangeInclusive<u16>) -> bool;
}

/// Interface for sending a command to the primaries of all shards of a cluster that have slots, and collecting the replies.
pub trait ShardCaller: Send + Sync {
    /// Sends `command <slots> <arguments>` to each, where `<slots>` are the ranges that it is known to have, such as `0-99,200-299`.
    /// Returns their bulk replies. It begins again while one of them answers TRYAGAIN or fails over.
    ///
    /// # Errors
    /// The error of a shard, or the reason why one does not answer.
    fn call_all(&self, command: &str, arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, CommandError>;

    /// Commits a version of the definitions of indexes through Raft, and waits until this node has that version or a later
    /// one. Returns false if another node has taken the version first.
    ///
    /// # Errors
    /// If the outcome is unknown.
    fn agree(&self, definitions: &AgreedDefinitions) -> Result<bool, CommandError>;

    /// Waits until this node has this version of the definitions, or a later one.
    ///
    /// # Errors
    /// If that takes too long.
    fn await_version(&self, version: u64) -> Result<(), CommandError>;
}

/// The extra context of a search command (flag `SEARCHES`): the server's services, the way to call all shards, and
/// permission to unlock its keys early.
pub struct SearchCall {
    /// Services of the server.
    pub services: Arc<dyn CallServices>,
    /// Set if the call has to ask all shards. It then runs in the pool and holds no partition.
    pub shards: Option<Arc<dyn ShardCaller>>,
    /// True if the handler may unlock its keys before it ends.
    pub may_unlock: bool,
}
