//! The full sync of a replica: the primary's snapshot is stored and checked, and only then replaces the files and the data.

use super::transfer::{self, Keepalive, KeepaliveReader, Spool, SyncPayloadReader};
use super::wire::{PrimarySocket, SessionError};
use super::{PrimaryLinkState, new_id};
use crate::loader::{self, Options};
use crate::{Origin, Replicated};
use redoubt_clock::unix_ms;
use redoubt_durability::aof::{self, rewrite};
use redoubt_durability::received::{SnapshotDestination, resume_persistence, set_damaged_aside};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::data::loading::Loaded;
use redoubt_engine::session::interpreter::remember_field;
use redoubt_persistence::disk::set_aside;
use redoubt_replication::ReplId;
use redoubt_store::Txn;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;

/// Replaces all data with the primary's snapshot. `position` is its replication id and offset; if the primary gave none, a
/// new id is used with offset 0.
pub(super) fn take_over(
    shared: &Arc<Replicated>,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
    position: Option<(ReplId, u64)>,
) -> Result<(), SessionError> {
    let (id, offset) = position.unwrap_or_else(|| (new_id(), 0));
    replace_data(shared, state, wire, |incoming, keepalive| {
        FullSync { shared, state, id, offset }.run(incoming, keepalive)
    })
}

/// Runs `replace` on the primary's payload. Meanwhile this node has no position, and its role does not change.
pub(super) fn replace_data(
    shared: &Replicated,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
    replace: impl FnOnce(SyncPayloadReader<'_>, Keepalive) -> Result<(), SessionError>,
) -> Result<(), SessionError> {
    let keepalive = Keepalive::new(wire);
    let incoming = transfer::begin(state, wire)?;
    let _busy = state.busy.lock();
    if state.is_over() {
        return Ok(());
    }
    shared.replication.copy.is_syncing.store(true, Release);
    let outcome = replace(incoming, keepalive);
    // A server that stops may have loaded only a part.
    if !*shared.stop.borrow() {
        shared.situation.set(Situation::LOADING, shared.replication.copy.is_unusable.load(Acquire));
        shared.replication.copy.is_syncing.store(false, Release);
    }
    wire.heard = std::time::Instant::now();
    outcome
}

/// One full sync of this replica, and the position of its snapshot.
struct FullSync<'s> {
    shared: &'s Arc<Replicated>,
    state: &'s PrimaryLinkState,
    id: ReplId,
    offset: u64,
}

impl FullSync<'_> {
    fn run(&self, mut incoming: SyncPayloadReader<'_>, keepalive: Keepalive) -> Result<(), SessionError> {
        let shared = self.shared;
        let (destination, has_data) = (SnapshotDestination::of(shared), transfer::has_data(shared));
        let is_damaged = shared.replication.damage().is_some();
        let needs_spool = has_data || is_damaged || destination != SnapshotDestination::Nowhere;
        let spool = if needs_spool { Spool::open(shared, self.state, destination.clone())? } else { None };
        let Some(mut spool) = spool else {
            stop_using_data(shared);
            let loaded =
                self.load(&mut incoming).and_then(|loaded| Ok(incoming.finish().map(|()| loaded)?));
            // A part of the primary's data is worse than none.
            return self.adopt(loaded.inspect_err(|_| empty(shared, 0))?, &destination);
        };
        // A new member must not tell READONLY clients that their keys do not exist.
        if !has_data && shared.replication.is_watched() {
            shared.situation.set(Situation::LOADING, true);
        }
        let dir = shared.values().dir.clone();
        spool.fill(shared, incoming, |_| ())?;
        stop_using_data(shared);
        if destination != SnapshotDestination::of(shared) || dir != shared.values().dir {
            return Err(SessionError::Other(
                "the persistence settings have changed during the full sync".into(),
            ));
        }
        rewrite::disable(shared);
        if let Spool::Disk(file) = &mut spool
            && has_data
            && shared.replication.has_foreign_data()
        {
            file.keep_replaced();
        }
        if is_damaged {
            set_damaged_aside(shared)?;
        }
        let source = spool.install(shared).inspect_err(|_| {
            if !shared.replication.lacks_copy() {
                rewrite::resume(shared)
            }
        })?;
        let loaded = self.load(KeepaliveReader(source, keepalive)).inspect_err(|error| {
            if !*shared.stop.borrow() {
                shared.fail(&format!("the stored snapshot of a full sync cannot be loaded: {error}"));
            }
        })?;
        self.adopt(loaded, &destination)
    }

    fn load(&self, source: impl Read) -> Result<Loaded, SessionError> {
        let shared = self.shared;
        empty(shared, self.offset);
        // The stream behind the snapshot may extend the life of a key that has expired by now.
        let options = Options { verify: true, keep_expired: true, replace: true, before: 0 };
        shared.loading.begin(self.state.sync_read.load(Relaxed));
        let loaded = loader::load(shared, source, "the snapshot of the primary", &options);
        shared.loading.end();
        Ok(loaded?.0)
    }

    /// Continues the primary's stream, in memory and in the files, from the loaded snapshot.
    fn adopt(&self, loaded: Loaded, destination: &SnapshotDestination) -> Result<(), SessionError> {
        let (shared, replication) = (self.shared, &self.shared.replication);
        let (mut origin, differs) = (Origin::default(), loaded.unknown > 0);
        for (name, value) in &loaded.aux {
            origin.note(name, value);
            remember_field(shared, name, value);
        }
        loaded.tell_unknown();
        shared.loading.keep(loaded);
        replication.note_outside(*origin.outside());
        self.state.db.store(origin.db(), Relaxed);
        self.state.spool_failures.store(0, Relaxed);
        shared.log.set_epoch(self.offset, origin.position().epoch.0);
        replication.history.lock().restart(self.id);
        replication.open_backlog(shared, &shared.values());
        shared.log.set_db(origin.db());
        replication.deployment.forbid_full_sync();
        replication.belong();
        shared.recovery.note_replaced(shared);
        resume_persistence(shared, destination, differs).map_err(SessionError::NotStored)?;
        tracing::info!("MASTER <-> REPLICA sync: Finished with success");
        Ok(())
    }
}

/// Removes all data and functions, as if this server had never been part of a deployment. It must neither lead nor follow.
pub(crate) fn begin_empty(shared: &Arc<Replicated>) {
    if shared.replication.damage().is_some()
        && let Err(error) = set_damaged_aside(shared)
    {
        return shared.fail(&format!("the damaged files cannot be set aside: {error}"));
    }
    let copy = &shared.replication.copy;
    let is_misplaced = copy.may_be_last.load(Acquire) || copy.caveats.lock().loaded_from.is_some();
    // Data that a start has loaded in vain may be the only copy of another shard. Files are set aside while loading.
    let keeps_files = is_misplaced && transfer::has_data(shared);
    if keeps_files {
        shared.loading.begin(0);
    }
    rewrite::disable(shared);
    shared.replication.drop_feeds(shared);
    empty(shared, 0);
    // A failed rewind has left that set.
    shared.situation.set(Situation::LOADING, false);
    shared.recovery.note_replaced(shared);
    let values = shared.values();
    if values.appendonly && aof::start_anew(shared).is_err() {
        rewrite::resume(shared);
    }
    if keeps_files {
        shared.loading.end();
        if let Ok(kept) =
            set_aside::files(&*shared.folder(), std::slice::from_ref(&values.snapshot.dbfilename))
        {
            tracing::warn!("The snapshot of another shard is kept as {}", kept.concat());
        }
    } else if shared.place().join(&values.snapshot.dbfilename).exists()
        && redoubt_durability::snapshot::save(shared).is_err()
    {
        // Its data would be taken for this node's after a restart: they are told apart by their shard then.
        tracing::warn!("{} still has the data from before the full sync", values.snapshot.dbfilename);
    }
}

/// Removes all data and functions, and forgets their history. The log goes on at `offset`.
pub(crate) fn empty(shared: &Replicated, offset: u64) {
    shared.replication.copy.damage.lock().take();
    shared.replication.copy.is_outvoted.store(false, Release);
    shared.replication.history.lock().restart(new_id());
    *shared.replication.copy.caveats.lock() = Default::default();
    shared.loading.functions().set(Vec::new());
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.acquire(shared.keyspace.all_partitions());
    shared.flush_all(&mut txn);
    restart_log(shared, &mut txn, offset, 0);
    redoubt_engine::post_rechecks(&mut txn);
    txn.release();
}

/// Sets a condition that refuses reads, and waits for the admitted ones, which would otherwise find the data emptied.
pub(super) fn stop_reads(shared: &Replicated, condition: Situation) {
    // The wait needs a limit: REPLICAOF in a transaction keeps its worker until this sync has ended.
    const LIMIT: Duration = Duration::from_secs(5);
    shared.situation.set(condition, true);
    if let Err(error) = shared.drain(shared.keyspace.all_partitions(), Some(LIMIT)) {
        // The flush still waits for each call that has locked its partitions.
        tracing::info!("The sync with the primary continues although a call has not ended: {error}");
    }
}

/// Ends all that reads the old data. A snapshot of them would replace the new file.
pub(super) fn stop_using_data(shared: &Replicated) {
    stop_reads(shared, Situation::LOADING);
    shared.replication.drop_feeds(shared);
    shared.snapshots.cancel();
    shared.snapshots.wait_for_running();
}

/// Begins the log at the position of replaced data. All partitions are held.
pub(super) fn restart_log(shared: &Replicated, txn: &mut Txn<'_>, offset: u64, epoch: u64) {
    txn.set_log_offset(offset);
    shared.log.restart(offset, epoch);
    shared.replication.backlog.restart(offset);
    shared.replication.copy.is_unusable.store(false, Release);
}
