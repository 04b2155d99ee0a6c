//! The member's side of a rewind: it stores the whole patch, applies it to its memory, and then adds it to its files in one step.
//! So a crash leaves the old copy or the new one.

use super::PrimaryLinkState;
use super::load::{replace_data, restart_log, stop_using_data};
use super::transfer::{Keepalive, KeepaliveReader, SyncPayloadReader};
use super::wire::{PrimarySocket, SessionError};
use crate::apply::{self, Applier};
use crate::catch_up::CatchUpPhase;
use crate::history_tag::HistoryTag;
use crate::{Origin, Replicated};
use redoubt_durability::aof::{self, rewrite};
use redoubt_durability::received::{ReceivedSnapshot, SnapshotDestination, crash_point};
use redoubt_engine::admission::situation::Situation;
use redoubt_persistence::aof::{CommandReader, RunningChecksum, annotate_follows, annotate_place};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};

/// Receives and applies the patch.
pub(super) fn run(
    shared: &Arc<Replicated>,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
) -> Result<(), SessionError> {
    replace_data(shared, state, wire, |incoming, keepalive| rewind(shared, state, incoming, keepalive))
}

fn rewind(
    shared: &Arc<Replicated>,
    state: &PrimaryLinkState,
    incoming: SyncPayloadReader<'_>,
    keepalive: Keepalive,
) -> Result<(), SessionError> {
    let (replication, before) = (&shared.replication, shared.values());
    let (patch, size) = store(shared, before.appendonly, incoming)?;
    let source = KeepaliveReader(patch.read()?, keepalive);
    crash_point(&*shared.folder(), "received");
    stop_using_data(shared);
    shared.quiesce_blocking();
    let extends_files = rewrite::suspend(shared) && before.appendonly && before.dir == shared.values().dir;
    replication.copy.is_unusable.store(true, Release);
    replication.distrust();
    let reached = apply(shared, source, size)?;
    let (id, offset) =
        reached.stream().ok_or_else(|| SessionError::Other("the patch names no position".into()))?;
    crash_point(&*shared.folder(), "applied");
    shared.while_all_held(|txn| restart_log(shared, txn, offset, reached.position().epoch.0));
    shared.log.set_db(reached.db());
    state.db.store(reached.db(), Relaxed);
    replication.history.lock().restart(id);
    replication.deployment.forbid_full_sync();
    replication.belong();
    if extends_files
        && shared.values().appendonly
        && let Err(error) = extend_files(shared, patch)
    {
        tracing::error!(
            "The append-only file is written anew, because the rewind cannot be added to it: {error}"
        );
    }
    shared.recovery.note_replaced(shared);
    // Files that the patch has not extended need a snapshot, and none begins while the data are loaded.
    shared.situation.set(Situation::LOADING, false);
    rewrite::resume(shared);
    shared.store_all();
    tracing::info!("This node is rewound: {size} bytes have brought it to offset {offset}");
    Ok(())
}

/// Returns the complete patch in a temporary file, and its size.
fn store(
    shared: &Replicated,
    appends: bool,
    mut incoming: SyncPayloadReader<'_>,
) -> io::Result<(ReceivedSnapshot, u64)> {
    shared.replication.catch_up.begin(CatchUpPhase::Rewinding, 0..0);
    let mut patch = ReceivedSnapshot::create(
        shared,
        if appends { SnapshotDestination::Increment } else { SnapshotDestination::Nowhere },
    )?;
    // If the file is ever cut short, its data are in a stream that no primary knows.
    let (mut piece, unknown) = (
        Vec::new(),
        HistoryTag::of(shared.replication.history.lock().id()).map_or_else(crate::new_id, HistoryTag::new_id),
    );
    annotate_follows(&mut piece, shared.data_end().offset);
    annotate_place(&mut piece, unknown.as_str(), 0);
    let (mut checksum, mut size) = (RunningChecksum::start(&mut piece), 0);
    while !piece.is_empty() {
        patch.write_all(&piece)?;
        size += piece.drain(..).len();
        (&mut incoming).take(256 * 1024).read_to_end(&mut piece)?;
        checksum.cover(&piece);
    }
    checksum.seal(&mut piece);
    patch.write_all(&piece)?;
    patch.flush().map(|()| (patch, (size + piece.len()) as u64))
}

/// Runs the commands of the patch, and returns the position that it ends with.
fn apply(shared: &Arc<Replicated>, source: impl Read, size: u64) -> Result<Origin, SessionError> {
    let (mut reader, mut applier) =
        (CommandReader::new(source, 0, size), Applier::new(shared, apply::Origin::Primary));
    let mut reached = Origin::default();
    shared.replication.catch_up.begin(CatchUpPhase::Rewinding, 0..size);
    while let Some(chunk) = reader.next_chunk()? {
        let outcome = applier.feed(&mut chunk.bytes.to_vec());
        reached.said(shared.replication.take_record_epoch());
        if outcome.is_err() || applier.faults() > 0 {
            return Err(SessionError::Diverged);
        }
        if let Some(place) = chunk.place.filter(|place| place.offset > 0) {
            reached.go_on(&place.stream, place.offset);
        }
        shared.replication.catch_up.advance(reader.position());
        crash_point(&*shared.folder(), "applying");
    }
    reached.select(applier.db());
    Ok(reached)
}

fn extend_files(shared: &Arc<Replicated>, patch: ReceivedSnapshot) -> io::Result<()> {
    patch.install(shared)?;
    crash_point(&*shared.folder(), "installed");
    aof::start(shared, shared.aof.open_locked(shared)?)
}
