//! The target's checks of an import: the comparison with the source, and the seal after which the source proposes the change of
//! owner. They block, so they run in the pool.

use super::digest::{ComparedKeys, count_keys};
use crate::ClusterContext;
use redoubt_clock::unix_ms;
use redoubt_commands::CommandError;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::commit::drain::FlushHold;
use redoubt_node::slots::{REPLACED, check_unflushed};
use redoubt_store::{PartitionSet, Txn};
use std::time::{Duration, Instant};

/// Longest time for which a seal waits for running calls, and for replicas.
const PATIENCE: Duration = Duration::from_secs(2);

/// The slots that are being filled, and `Keyspace::flushes` at the time when that began.
type FilledSlots = (SlotBounds, usize);

/// Locks the partition of imported slots, which one move has in common.
fn lock(context: &ClusterContext, (slots, flushes): FilledSlots) -> Result<Txn<'_>, CommandError> {
    let space = &context.core.keyspace;
    if space.partition_of(slots.0) != space.partition_of(slots.1) {
        return Err(CommandError::text("ERR the slots are in several partitions"));
    }
    let mut txn = Txn::new(space, unix_ms(), fastrand::Rng::new());
    context.core.lock_in_turn(&mut txn, space.partition_of(slots.0))?;
    txn.judge_nothing();
    check_unflushed(&context.core, flushes).map(|()| txn)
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
    context: &ClusterContext,
    filled: FilledSlots,
    keys: &ComparedKeys,
    digest: u64,
) -> Result<(), CommandError> {
    if keys.names().next().is_none() || keys.digest(&mut lock(context, filled)?) == digest {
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
    context: &ClusterContext,
    filled: FilledSlots,
    client: u64,
    keys: usize,
) -> Result<(), CommandError> {
    let (hold, slots) = (FlushHold::new(&context.core), filled.0);
    // A flush that was admitted before the hold is counted afterwards.
    context.core.drain(PartitionSet::of(context.core.keyspace.partition_of(slots.0)), Some(PATIENCE))?;
    let found = count_keys(&mut lock(context, filled)?, slots);
    if found != keys {
        return Err(differ(slots, &format!("it has {found} keys instead of {keys}")));
    }
    await_replicas(context)?;
    match context.migrations.imports().seal(client, hold) {
        true => Ok(()),
        false => Err(REPLACED),
    }
}

/// With `ha-acks local`, the replies to the source have not waited for replicas. A failover would then lose writes of any age.
fn await_replicas(context: &ClusterContext) -> Result<(), CommandError> {
    if !context.ha.view().topology.acks_local() {
        return Ok(());
    }
    let (offset, began) = (context.core.log.end(), Instant::now());
    context.replicated.replication.ask_acks(&context.replicated);
    while !context.replicated.replication.has_reached_in_sync(offset) {
        if began.elapsed() > PATIENCE {
            return Err(CommandError::text("ERR a replica of the target has not acknowledged the keys"));
        }
        std::thread::sleep(Duration::from_micros(200));
    }
    Ok(())
}
