//! Loading while the server runs, for DEBUG RELOAD and DEBUG LOADAOF: the data goes away and comes back from a file.
//! Commands on data are answered -LOADING meanwhile, and nothing of a primary's stream is applied.

use super::{LoadError, Options, append, snapshot};
use redoubt_clock::unix_ms;
use redoubt_commands::CommandError;
use redoubt_durability::snapshot::Busy;
use redoubt_engine::admission::errors::IMPORT_OPEN;
use redoubt_engine::admission::situation::Situation;
use redoubt_persistence::aof::Directory;
use redoubt_replicator::Replicated;
use redoubt_store::{Garbage, Signal, Txn};
use std::sync::Arc;
use std::time::Duration;

const NOT_SAVED: CommandError = CommandError::text("ERR");
const NOT_LOADED: CommandError =
    CommandError::text("ERR Error trying to load the RDB dump, check server logs.");
const NOT_APPLIED: CommandError =
    CommandError::text("ERR Error trying to load the AOF files, check server logs.");

/// Interval of polling until the append-only file is written.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// Options of DEBUG RELOAD.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReloadOptions {
    /// The data is saved first.
    pub(crate) save: bool,
    /// The data is removed.
    pub(crate) flush: bool,
    /// Keys that are there may also be in the file, which replaces them.
    pub(crate) merge: bool,
}

/// Guard that keeps data commands from running during a reload.
struct ReloadGuard<'s>(&'s Replicated);

impl<'s> ReloadGuard<'s> {
    fn begin(shared: &'s Replicated) -> Result<ReloadGuard<'s>, CommandError> {
        // First: an import that is not sealed yet fails.
        shared.keyspace.note_flush();
        shared.loading.begin(0);
        let alone = ReloadGuard(shared);
        // What was admitted before is done now.
        shared.quiesce_blocking();
        if shared.situation.any(Situation::FLUSHES_PAUSED) { Err(IMPORT_OPEN) } else { Ok(alone) }
    }
}

impl Drop for ReloadGuard<'_> {
    fn drop(&mut self) {
        self.0.loading.end();
        self.0.memory.recalibrate();
    }
}

fn said(error: &LoadError) {
    tracing::error!("{error}");
}

/// Reloads `dbfilename`. Not to be called by a worker.
///
/// # Errors
/// When the data could not be saved, and nothing has changed then, or not be loaded: part of it may be there.
pub(crate) fn reload(shared: &Arc<Replicated>, how: ReloadOptions) -> Result<(), CommandError> {
    let _alone = ReloadGuard::begin(shared)?;
    shared.replication.while_still(|| {
        if how.save {
            save(shared)?;
        }
        let values = shared.values();
        if !shared.folder().exists(&values.load.dbfilename).is_ok_and(|exists| exists) {
            tracing::error!("there is no file {} to load", values.load.dbfilename);
            return Err(NOT_LOADED);
        }
        let options = Options {
            verify: values.load.rdbchecksum,
            keep_expired: shared.follows(),
            replace: how.merge,
            before: 0,
        };
        let loaded = in_place_of(shared, how.flush, || snapshot(shared, &options));
        let loaded = loaded.map_err(|error| {
            said(&error);
            NOT_LOADED
        })?;
        shared.loading.keep(loaded);
        tracing::warn!("DB reloaded by DEBUG RELOAD");
        Ok(())
    })
}

/// Loads the append-only file as a start does. Not to be called by a worker.
///
/// # Errors
/// When there is none, and nothing has changed then, or when not all of it can be loaded.
pub(crate) fn load_append_only(shared: &Arc<Replicated>) -> Result<(), CommandError> {
    let _alone = ReloadGuard::begin(shared)?;
    shared.replication.while_still(|| {
        while shared.aof.waiting_bytes() > 0 && !shared.refusal.append_fails() {
            std::thread::sleep(LOOK_EVERY);
        }
        let values = shared.values();
        let found = Directory::open(shared.folder(), &values.appendfilename, &values.appenddirname)
            .map_err(|error| error.to_string())
            .and_then(|directory| match directory.is_empty() {
                true => Err("there is no append-only file".to_owned()),
                false => Ok(directory),
            });
        let mut directory = found.map_err(|reason| {
            tracing::error!("{reason}");
            NOT_APPLIED
        })?;
        let loaded = in_place_of(shared, true, || append::load(shared, &mut directory).map(drop));
        loaded.map_err(|error| {
            said(&error);
            NOT_APPLIED
        })?;
        tracing::warn!("Append Only File loaded by DEBUG LOADAOF");
        Ok(())
    })
}

fn save(shared: &Arc<Replicated>) -> Result<(), CommandError> {
    loop {
        match redoubt_durability::snapshot::save(shared) {
            Ok(()) => return Ok(()),
            Err(Some(Busy(_))) => shared.snapshots.wait_for_running(),
            Err(None) => return Err(NOT_SAVED),
        }
    }
}

/// Runs `load` with snapshots held off, so that none sees half-loaded data. With `flush`, removes all data first. Clients
/// blocked on keys check them again only afterwards.
fn in_place_of<T>(
    shared: &Replicated,
    flush: bool,
    load: impl FnOnce() -> Result<T, LoadError>,
) -> Result<T, LoadError> {
    let reserved = shared.snapshots.reserve();
    let signals = if flush { empty(shared) } else { Vec::new() };
    let loaded = load();
    drop(reserved);
    if !signals.is_empty() {
        let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
        txn.acquire(shared.keyspace.all_partitions());
        txn.signalled = signals;
        redoubt_engine::post_rechecks(&mut txn);
    }
    loaded
}

/// Removes all data. Returns the signals for blocked clients.
fn empty(shared: &Replicated) -> Vec<Signal> {
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.acquire(shared.keyspace.all_partitions());
    for db in 0..shared.keyspace.databases() {
        txn.flush(db);
    }
    let signals = std::mem::take(&mut txn.signalled);
    txn.release();
    let garbage: Vec<Garbage> = std::mem::take(&mut txn.garbage);
    garbage.into_iter().for_each(|garbage| shared.free_lazily(garbage));
    signals
}
