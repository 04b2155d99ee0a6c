//! Refusals that the routing of calls and the migration of slots have in common.

use redoubt_commands::CommandError;
use redoubt_engine::core::Core;

/// The error for a slot without a shard that runs.
pub const UNSERVED: &str = "CLUSTERDOWN Hash slot not served";

/// The error for a source whose import was cancelled here, or begun again on another connection.
pub const REPLACED: CommandError = CommandError::text("ERR another connection fills these slots now");

/// Fails if imported keys may have been removed since `Keyspace::flushes` was `before`.
pub fn check_unflushed(core: &Core, before: usize) -> Result<(), CommandError> {
    match core.keyspace.flushes() == before {
        true => Ok(()),
        false => Err(CommandError::text("ERR the target was flushed or reloaded during the move")),
    }
}
