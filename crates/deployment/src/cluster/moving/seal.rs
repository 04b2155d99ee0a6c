//! The target's checks of an import: the comparison with the source, and the seal after which the source proposes the change of
//! owner. They block, so they run on a thread of their own.

use super::digest::{ComparedKeys, count_keys};
use crate::Shared;
use redoubt_clock::unix_ms;
use redoubt_commands::CommandError;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::commit::drain::FlushHold;
use redoubt_store::{PartitionSet, Txn};
use std::time::{Duration, Instant};

/// Longest time for which a seal waits for running calls, and for replicas.
const PATIENCE: Duration = Duration::from_secs(2);

/// The error for a source whose import was cancelled here, or begun again on another connection.
pub(crate) const REPLACED: CommandError = CommandError::text("ERR another connection fills these slots now");

/// The slots that are being filled, and `Keyspace::flushes` at the time when that began.
type FilledSlots = (SlotBounds, usize);

/// Fails if imported keys may have been removed since `Keyspace::flushes` was `before`.
pub(crate) fn check_unflushed(shared: &Shared, before: usize) -> Result<(), CommandError> {
    match shared.keyspace.flushes() == before {
        true => Ok(()),
        false => Err(CommandError::text("ERR the target was flushed or reloaded during the move")),
    }
}

/// Locks the partition of imported slots, which one move has in common.
fn lock(shared: &Shared, (slots, flushes): FilledSlots) -> Result<Txn<'_>, CommandError> {
    let space = &shared.keyspace;
    if space.partition_of(slots.0) != space.partition_of(slots.1) {
        return Err(CommandError::text("ERR the slots are in several partitions"));
    }
    let mut txn = Txn::new(space, unix_ms(), fastrand::Rng::new());
    shared.lock_in_turn(&mut txn, space.partition_of(slots.0))?;
    txn.judge_nothing();
    check_unflushed(shared, flushes).map(|()| txn)
}

fn differ((first, last): SlotBounds, how: &str) -> CommandError {
    tracing::warn!("The copy of slots {first} to {last} differs from its source, and is given up: {how}");
    CommandError::owned(format!("ERR the target's copy of slots {first} to {last} differs: {how}"))
}

/// Compares imported keys with the digest that they have at the source.
///
/// # Errors
/// When they differ.
pub fn compare_import(
    shared: &Shared,
    filled: FilledSlots,
    keys: &ComparedKeys,
    digest: u64,
) -> Result<(), CommandError> {
    if keys.names().next().is_none() || keys.digest(&mut lock(shared, filled)?) == digest {
        return Ok(());
    }
    let how = format!("{} keys of database {} have another digest", keys.names().count(), keys.db);
    Err(differ(filled.0, &how))
}

/// Confirms that the slots of this client's import have as many keys as at the source, and that the replicas have them. Nothing
/// removes them from now on until the outcome of the move is known.
///
/// # Errors
/// When the source must not hand them over.
pub fn seal_import(
    shared: &Shared,
    filled: FilledSlots,
    client: u64,
    keys: usize,
) -> Result<(), CommandError> {
    let (hold, slots) = (FlushHold::new(shared), filled.0);
    // A flush that was admitted before the hold is counted afterwards.
    shared.drain(PartitionSet::of(shared.keyspace.partition_of(slots.0)), Some(PATIENCE))?;
    let found = count_keys(&mut lock(shared, filled)?, slots);
    if found != keys {
        return Err(differ(slots, &format!("it has {found} keys instead of {keys}")));
    }
    await_replicas(shared)?;
    match shared.jobs.imports().seal(client, hold) {
        true => Ok(()),
        false => Err(REPLACED),
    }
}

/// With `ha-acks local`, the replies to the source have not waited for replicas. A failover would then lose writes of any age.
fn await_replicas(shared: &Shared) -> Result<(), CommandError> {
    if !shared.ha.as_ref().is_some_and(|ha| ha.view().topology.acks_local()) {
        return Ok(());
    }
    let (offset, began) = (shared.log.end(), Instant::now());
    shared.replication.ask_acks(shared);
    while !shared.replication.has_reached_in_sync(offset) {
        if began.elapsed() > PATIENCE {
            return Err(CommandError::text("ERR a replica of the target has not acknowledged the keys"));
        }
        std::thread::sleep(Duration::from_micros(200));
    }
    Ok(())
}
