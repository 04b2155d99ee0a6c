//! The one routine that replaces the data of a server: for a full sync, a rewind, and a node that begins empty.

use crate::link::transfer::has_data;
use crate::link::wire::SessionError;
use crate::{Origin, Replicated, Replication, new_id};
use redoubt_durability::aof::{self, rewrite};
use redoubt_durability::received::set_damaged_aside;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::flag;
use redoubt_persistence::disk::set_aside;
use redoubt_replication::{CopyEvent, CopyState};
use std::sync::Arc;
use std::time::Duration;

/// The steps in which the kinds of replacement differ. Each takes the result of the one before.
pub(crate) trait Replacement {
    type Payload;
    type Stored;
    type Installed;

    /// Receives the new data completely, while the old ones are still read.
    fn store(&mut self, payload: Self::Payload) -> Result<Self::Stored, SessionError>;
    /// Changes the files. After an error the memory still has the old data.
    fn install(&mut self, stored: Self::Stored) -> Result<Self::Installed, SessionError>;
    /// Changes the memory, and returns the position of the new data.
    fn load(&mut self, installed: Self::Installed) -> Result<Origin, SessionError>;
    /// Goes on with persistence. After an error the new data count all the same.
    fn resume_files(&mut self) -> Result<(), SessionError>;
}

/// Replaces the data, which must have been released. The caller keeps the role from changing.
pub(crate) fn replace<R: Replacement>(
    shared: &Replicated,
    mut steps: R,
    payload: R::Payload,
) -> Result<(), SessionError> {
    let replication = &shared.replication;
    replication.step_copy(CopyEvent::TransferBegun);
    let outcome = steps.store(payload).and_then(|stored| {
        stop_using_data(shared);
        let installed = steps.install(stored)?;
        replication.step_copy(CopyEvent::Stored);
        adopt(shared, &steps.load(installed)?);
        let resumed = steps.resume_files();
        replication.step_copy(CopyEvent::Adopted);
        resumed
    });
    if replication.copy_state() != CopyState::Current {
        replication.step_copy(CopyEvent::Aborted);
    }
    shared.situation.set(Situation::LOADING, !replication.copy_state().has_data());
    outcome
}

/// Sets a condition that refuses reads, and waits for the admitted ones, which would otherwise find the data emptied.
pub(crate) fn stop_reads(shared: &Replicated, condition: Situation) {
    // The wait needs a limit: REPLICAOF in a transaction keeps its worker until this sync has ended.
    const LIMIT: Duration = Duration::from_secs(5);
    shared.situation.set(condition, true);
    if let Err(error) = shared.drain(shared.keyspace.all_partitions(), Some(LIMIT)) {
        // The flush still waits for each call that has locked its partitions.
        tracing::info!("The sync with the primary continues although a call has not ended: {error}");
    }
}

/// Ends all that reads the old data. A snapshot of them would replace the new file.
fn stop_using_data(shared: &Replicated) {
    stop_reads(shared, Situation::LOADING);
    if shared.replication.deployment.follower().is_some() {
        // Caches that were filled during the transfer get no invalidations.
        shared.close_listeners();
    } else {
        // Redis does not tell its subscribers, but an embedded subscription reports its gaps.
        shared.send_away(|client| client.has(flag::EMBEDDING) && client.has(flag::PUBSUB));
    }
    shared.replication.drop_feeds(shared);
    shared.snapshots.cancel();
    shared.snapshots.wait_for_running();
}

/// Removes all data and functions, and all that is known about them.
pub(crate) fn clear(shared: &Replicated) {
    shared.loading.functions().set(Vec::new());
    shared.while_all_held(|txn| {
        shared.flush_all(txn);
        redoubt_engine::post_rechecks(txn);
    });
    take_position(shared, &Origin::default());
}

/// Makes the log go on from the position of the data in memory, and drops what was known about the former ones.
fn take_position(shared: &Replicated, origin: &Origin) {
    let (replication, (id, offset)) = (&shared.replication, origin.stream().unwrap_or_else(|| (new_id(), 0)));
    replication.history.lock().restart(id);
    shared.while_all_held(|txn| {
        txn.set_log_offset(offset);
        shared.log.restart_at(origin.trail());
        replication.backlog.restart(offset);
    });
    let copy = &mut *replication.copy.lock();
    (copy.caveats, copy.damage, copy.is_outvoted) = Default::default();
    (copy.own_keys, copy.brought, copy.held) = (0, None, None);
}

/// Takes the position of loaded data. Those of a primary belong to its shard.
fn adopt(shared: &Replicated, origin: &Origin) {
    take_position(shared, origin);
    if origin.stream().is_some() {
        shared.replication.open_backlog(shared, &shared.values());
        shared.replication.belong();
    }
    shared.recovery.note_replaced(shared);
}

/// The replacement of the data by none. `keeps_files`: they may be the only copy of another shard.
struct Emptying<'s> {
    shared: &'s Arc<Replicated>,
    keeps_files: bool,
}

impl Replacement for Emptying<'_> {
    type Payload = ();
    type Stored = ();
    type Installed = ();

    fn store(&mut self, (): ()) -> Result<(), SessionError> {
        Ok(())
    }

    fn install(&mut self, (): ()) -> Result<(), SessionError> {
        if self.shared.replication.damage().is_some() {
            set_damaged_aside(self.shared)?;
        }
        rewrite::disable(self.shared);
        Ok(())
    }

    fn load(&mut self, (): ()) -> Result<Origin, SessionError> {
        clear(self.shared);
        Ok(Origin::default())
    }

    fn resume_files(&mut self) -> Result<(), SessionError> {
        let (shared, values) = (self.shared, self.shared.values());
        let name = &values.snapshot.dbfilename;
        // A rewrite sets the former files aside while data are being loaded.
        if self.keeps_files {
            shared.loading.begin(0);
        }
        shared.situation.set(Situation::LOADING, false);
        if values.appendonly && aof::start_anew(shared).is_err() {
            rewrite::resume(shared);
        }
        if self.keeps_files {
            shared.loading.end();
            if let Ok(kept) = set_aside::files(&*shared.folder(), std::slice::from_ref(name)) {
                tracing::warn!("The snapshot of another shard is kept as {}", kept.concat());
            }
        } else if shared.folder().exists(name).unwrap_or(true)
            && redoubt_durability::snapshot::save(shared).is_err()
        {
            // A restart loads the old snapshot, and must then tell by its shard that the data are outdated.
            tracing::warn!("{name} still has the data from before the full sync");
        }
        Ok(())
    }
}

impl Replication {
    /// Gives up all data, and what is known of where they come from: this node begins anew in another shard or deployment.
    pub fn begin_empty(&self, shared: &Arc<Replicated>) {
        let _change = self.change.lock();
        self.end_link();
        self.allow_replacement();
        let (may_be_last, caveats) = {
            let copy = self.copy.lock();
            (copy.may_be_last, copy.caveats)
        };
        let keeps_files = (may_be_last || caveats.loaded_from.is_some()) && has_data(shared);
        if let Err(error) = replace(shared, Emptying { shared, keeps_files }, ()) {
            shared.fail(&format!("the damaged files cannot be set aside: {error}"));
        }
        self.moved();
    }

    /// Ends a replacement that has failed while it loaded, on a server that has no files to go back to.
    pub(crate) fn go_on_empty(&self, shared: &Replicated) {
        clear(shared);
        self.step_copy(CopyEvent::Adopted);
    }
}
