//! Changes of migrating slots: the replication log, filtered to those slots.

use super::coverage::{AffectedKey, CopyCoverage};
use crate::ClusterContext;
use crate::slot_stream::SlotStream;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{DatabaseUse, KeyFlags, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_replicator::LogCursor;

/// Reads the changes of migrating slots from the replication log.
pub(super) struct SlotChanges<'m> {
    context: &'m ClusterContext,
    cursor: LogCursor,
    /// Databases were emptied or exchanged as a whole.
    is_emptied: bool,
}

impl<'m> SlotChanges<'m> {
    /// Creates a reader of the changes that are logged from now on.
    ///
    /// # Errors
    /// If this node leads no shard.
    pub(super) fn new(context: &'m ClusterContext) -> Result<SlotChanges<'m>, String> {
        let cursor =
            context.replicated.replication.log_cursor().ok_or("this node is not the primary any more")?;
        // Before that nothing was copied, and no database matters.
        context.core.log.reselect();
        Ok(SlotChanges { context, cursor, is_emptied: false })
    }

    /// Returns the number of bytes of the replication log that this reader has not read yet.
    pub(super) fn lag(&self) -> u64 {
        self.cursor.lag()
    }

    /// True if databases were flushed or swapped, which invalidates the copy so far.
    pub(super) fn is_emptied(&self) -> bool {
        self.is_emptied
    }

    /// Reads the next bytes, no more than these, and adds what the other side is to repeat to what the link sends next.
    ///
    /// # Errors
    /// When the log has begun anew, or has something else than commands.
    pub(super) fn read(
        &mut self,
        most: u64,
        coverage: &mut CopyCoverage,
        link: &mut SlotStream,
    ) -> Result<(), String> {
        self.cursor.read(most, |logged| {
            if !logged.changes_data() {
                return Ok(());
            }
            let (flags, db) = (logged.command.spec.flags, logged.db.unwrap_or(0));
            let keys =
                touched(self.context, db, logged.command, logged.args).map_err(|error| error.to_string())?;
            match (flags.has(internal::ALL_PARTITIONS), keys.is_empty()) {
                (true, true) => self.is_emptied = true,
                // SORT reads keys that it does not name, which the target may lack.
                (true, false) => coverage.copy_again(&keys),
                // LINKEDKEYS: unless the target has all of them, it cannot repeat the command that follows.
                (false, false) if flags.has(internal::ONLY_STREAM) => _ = coverage.repeats(&keys),
                (false, false) if coverage.repeats(&keys) => link.add_frames(db, logged.bytes),
                (false, _) => {}
            }
            Ok(())
        })
    }
}

/// Returns the keys that a command reads or writes, in every database that it may affect.
fn touched<'a>(
    context: &ClusterContext,
    db: usize,
    command: &Command,
    args: &Args<'a>,
) -> Result<Vec<AffectedKey<'a>>, CommandError> {
    let mut keys = KeyList::new();
    keys_of(command.spec, args, &mut keys).map_err(|_| CommandError::Syntax)?;
    let databases = match command.spec.databases {
        DatabaseUse::Selected => db..db + 1,
        _ => 0..context.core.keyspace.databases(),
    };
    let of_database = |db| {
        keys.iter().map(move |at| AffectedKey {
            db,
            key: context.core.keyspace.key(args.get(at.index)),
            is_written: !at.flags.has(KeyFlags::RO),
        })
    };
    Ok(databases.flat_map(of_database).collect())
}
