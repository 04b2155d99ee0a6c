//! Getting the data back when the server starts. Sockets are open meanwhile: commands on data are answered -LOADING.
//!
//! `redoubt_durability::loader` loads a snapshot or the base of an append-only file, whose commands then run through
//! `redoubt_engine::apply`. Bytes that cannot be used stop the start, or are set aside.

mod append;
mod newest;
mod reload;

pub use redoubt_durability::loader::{LoadError, Options, load};
use redoubt_engine::data::loading::Loaded;
pub(crate) use reload::{ReloadOptions, load_append_only, reload};

use newest::LoadSource;
use redoubt_durability::RecoveryState;
use redoubt_durability::received::remove_abandoned;
use redoubt_persistence::aof::Directory;
use redoubt_persistence::disk::{Folder, set_aside};
use redoubt_replicator::Replicated;
use std::io;
use std::sync::Arc;
use std::time::Instant;

/// Loads the newest data that the folder has, and begins the append-only file where the settings want one. A folder without
/// data is an empty server.
///
/// # Errors
/// When the data is there but cannot be had, all of it. A member of a deployment goes on without a copy instead.
pub(crate) fn at_start(shared: &Arc<Replicated>, is_member: bool) -> Result<(), LoadError> {
    let (values, failed) = (shared.values(), |error: io::Error| LoadError::Append(error.to_string()));
    if values.appendonly {
        remove_abandoned(&*shared.aof.lock(shared).map_err(failed)?);
    }
    remove_abandoned(&*shared.folder());
    if !shared.replication.is_watched() {
        RecoveryState::remove_in(&*shared.folder());
    }
    match load_newest(shared) {
        Ok((log, origin)) if values.appendonly => {
            match log {
                Some(directory) => redoubt_durability::aof::start(shared, directory).map_err(failed)?,
                None => redoubt_durability::aof::start_anew(shared).map_err(failed)?,
            }
            shared.replication.leave_history(shared, &origin);
            shared.replication.state_loaded_position(shared, &origin);
        }
        Ok(_) => {}
        Err(error) if is_member && may_be_damage(&error) => {
            tracing::error!("{error}");
            tracing::warn!(
                "This node has lost its copy, and gets another from its shard. Its files stay as they are until then"
            );
            shared.replication.lose_copy(shared, error.to_string());
        }
        Err(error) => return Err(error),
    }
    let (loaded, set) = (shared.keyspace.databases(), values.databases);
    if loaded > set {
        tracing::warn!(
            "The files of this node use {loaded} databases, and 'databases' is {set}. It keeps all of them, so that no key is lost"
        );
    }
    if !values.replication.replicaof.is_empty() {
        // The link begins only after the load, and its first sync would discard a write that came in between.
        shared.replication.begin_to_follow(&values);
    }
    shared.loading.end();
    redoubt_engine::data::memory::flush_thread_cache();
    shared.memory.recalibrate();
    Ok(())
}

/// True for any error that a changed byte can cause: a checksum comes after the bytes that it covers.
fn may_be_damage(error: &LoadError) -> bool {
    match error {
        LoadError::Io { error, .. } => error.kind() != io::ErrorKind::PermissionDenied,
        LoadError::Stopped | LoadError::Thread(_) => false,
        _ => true,
    }
}

/// Loads the newest data. Returns the append-only file that can be continued, if any, and the position at its end.
fn load_newest(
    shared: &Arc<Replicated>,
) -> Result<(Option<Directory>, redoubt_replicator::Origin), LoadError> {
    let values = shared.values();
    let (file_name, folder_name) = (&values.appendfilename, &values.appenddirname);
    let (mut log, mut origin) = (None, redoubt_replicator::Origin::default());
    match newest::find(shared)? {
        LoadSource::Nothing => {
            let directory = Directory::open(shared.folder(), file_name, folder_name);
            log = directory.ok();
        }
        LoadSource::Snapshot => {
            // Nodes that start from copies of one file must have the same keys, whenever they start.
            let keep_expired = shared.replication.is_watched();
            let options = Options { verify: values.load.rdbchecksum, keep_expired, ..Options::default() };
            let loaded = snapshot(shared, &options)?;
            if loaded.unknown > 0 {
                keep_skipped(shared, &*shared.folder(), &values.load.dbfilename);
            }
            let origin = adopt(shared, loaded);
            shared.replication.claim_data(shared, &origin);
        }
        LoadSource::Log(mut directory) => {
            let snapshot = newest::snapshot_with_same_data(shared, &directory);
            origin = append::load(shared, &mut directory)?;
            shared.replication.restore_applied(shared, &origin);
            shared.replication.claim_appended_data(shared, &origin, &snapshot);
            log = directory.is_named(file_name, folder_name).then_some(directory);
        }
    }
    Ok((log, origin))
}

/// Loads `dbfilename`.
fn snapshot(shared: &Arc<Replicated>, options: &Options) -> Result<Loaded, LoadError> {
    let values = shared.values();
    let folder = shared.folder();
    let path = values.dir.join(&values.load.dbfilename);
    let name = path.display().to_string();
    let failed = |error: io::Error| LoadError::Io { file: name.clone(), error };
    let source = folder.read(&values.load.dbfilename).map_err(failed)?;
    let size = folder.len(&values.load.dbfilename).map_err(failed)?;
    let started = Instant::now();
    shared.loading.begin(size);
    let (loaded, _) = load(shared, source, &name, options)?;
    loaded.tell();
    tracing::info!("DB loaded from disk: {:.3} seconds", started.elapsed().as_secs_f64());
    Ok(loaded)
}

/// Sets a file aside of which `load-skip-unknown` has left something out, if this server would replace it. An error does not
/// stop the start, because the operator has accepted the loss.
fn keep_skipped(shared: &Replicated, folder: &dyn Folder, name: &str) {
    match shared.is_persistent().then(|| set_aside::copy(folder, name, 0)) {
        Some(Ok(kept)) => tracing::warn!("{name} has data that were skipped. The file is kept as {kept}"),
        Some(Err(error)) => {
            tracing::warn!("{name} has data that were skipped, and cannot be set aside: {error}")
        }
        None => {}
    }
}

/// Adds the Lua scripts in a snapshot's auxiliary fields, which the nodes of a deployment share, to the script cache.
fn remember_scripts(shared: &Replicated, loaded: &Loaded) {
    for (name, body) in &loaded.aux {
        redoubt_engine::session::interpreter::remember_field(shared, name, body);
    }
}

/// Restores what a loaded snapshot holds besides keys, such as scripts and the replication position. Returns that position.
fn adopt(shared: &Arc<Replicated>, loaded: Loaded) -> redoubt_replicator::Origin {
    let replica = !shared.values().replication.replicaof.is_empty();
    let mut origin = redoubt_replicator::Origin::default();
    loaded.aux.iter().for_each(|(name, value)| origin.note(name, value));
    remember_scripts(shared, &loaded);
    shared.replication.restore(shared, &origin, replica);
    shared.loading.keep(loaded);
    origin
}
