//! Persistence of a server: snapshots and the append-only file.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod aof;
mod aof_position;
mod aside;
pub mod disk;
pub mod loader;
mod position_commands;
mod privacy;
pub mod received;
mod recovery_state;
mod replication_metadata;
pub mod snapshot;

pub use aof_position::{AppendPosition, BASE_FIELD, FIELD as BESIDE_FIELD};
pub use aside::save_aside;
pub use position_commands::position_as_commands;
pub use privacy::make_files_private;
pub use recovery_state::RecoveryState;
pub use redoubt_replication::{SOURCE_MARK, epoch_record, said_epoch};
pub use replication_metadata::ReplicationMetadata;

use aof::Aof;
use disk::DiskFolder;
use redoubt_engine::core::Core;
use redoubt_ha::{Epoch, ShardPosition};
use redoubt_locks::Mutex;
use redoubt_os::listen::RebindSender;
use redoubt_os::tls::Tls;
use redoubt_persistence::disk::Folder;
use snapshot::Snapshots;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// The server's state up to the floor of files: the engine's `Core`, the data folder, the append-only file, snapshots
/// and TLS.
pub struct Storage {
    core: Arc<Core>,
    /// Replacement for the file system, if any.
    disk: OnceLock<Arc<dyn Folder>>,
    /// The folder `dir`, once it was needed.
    home: Mutex<Option<Arc<DiskFolder>>>,
    /// Effects on the disk.
    pub aof: Aof,
    /// Snapshots of the data.
    pub snapshots: Snapshots,
    /// In a deployment: the facts that the next start may rely on.
    pub recovery: RecoveryState,
    /// Knows whose data they are.
    pub lineage: Arc<dyn ReplicationMetadata>,
    /// Certificates.
    pub tls: Arc<Tls>,
    /// Asks the control thread to listen on other addresses.
    pub control: RebindSender,
}

impl Deref for Storage {
    type Target = Arc<Core>;

    #[inline]
    fn deref(&self) -> &Arc<Core> {
        &self.core
    }
}

impl Storage {
    /// Creates the state of the files, and subscribes it to changes of settings.
    pub fn new(core: Arc<Core>, lineage: Arc<dyn ReplicationMetadata>) -> Arc<Storage> {
        let storage = Arc::new(Storage {
            core,
            disk: OnceLock::new(),
            home: Mutex::default(),
            tls: Arc::default(),
            control: RebindSender::default(),
            aof: Aof::default(),
            snapshots: Snapshots::default(),
            recovery: RecoveryState::default(),
            lineage,
        });
        storage.snapshots.saves.update_write_refusal(&storage, &storage.values());
        let follower = Arc::downgrade(&storage);
        storage.on_settings(move |values| {
            if let Some(storage) = follower.upgrade() {
                storage.aof.configure(&storage, values);
                storage.snapshots.saves.update_write_refusal(&storage, values);
            }
        });
        storage
    }

    /// The folder that snapshots and the append-only file's folder are in: `dir`.
    pub fn folder(&self) -> Arc<dyn Folder> {
        match self.disk.get() {
            Some(disk) => Arc::clone(disk),
            None => self.home(),
        }
    }

    /// Present path of the folder `dir`, which somebody may have renamed.
    pub fn place(&self) -> PathBuf {
        self.home().place()
    }

    fn home(&self) -> Arc<DiskFolder> {
        let values = self.values();
        let mut home = self.home.lock();
        let known = home.take().filter(|home| home.path() == values.dir);
        Arc::clone(home.insert(known.unwrap_or_else(|| Arc::new(DiskFolder::new(&values.dir)))))
    }

    /// Stores files on this disk instead of the file system. Before anything uses it.
    pub fn use_disk(&self, disk: Arc<dyn Folder>) {
        let _ = self.disk.set(disk);
    }

    /// True if the settings ask for an append-only file or for snapshots.
    pub fn is_persistent(&self) -> bool {
        let values = self.values();
        values.appendonly || !values.snapshot.save.is_empty()
    }

    /// Returns the position to which files load that have all data. The append-only file leaves out pings and published messages.
    pub fn data_end(&self) -> ShardPosition {
        let (epoch, end) = self.log.position();
        ShardPosition { epoch: Epoch(epoch), offset: self.aof.data_end().unwrap_or(end) }
    }

    /// Has all data saved soon, if snapshots are the only persistence.
    pub fn store_all(&self) {
        if self.is_persistent() && !self.values().appendonly {
            self.snapshots.saves.schedule();
        }
    }

    /// Returns whether the files that the settings ask for have the log up to `end`, after which nothing was appended; `None` if
    /// the disk refuses. Asks for the save that it may take.
    pub fn has_stored(&self, end: u64) -> Option<bool> {
        let saves = &self.snapshots.saves;
        match self.fsynced_offset() {
            Some(_) if self.refusal.append_fails() || self.aof.awaits_base() || !self.aof.is_on() => None,
            Some(_) if self.aof.policy() == aof::Policy::No => Some(self.aof.waiting_bytes() == 0),
            Some(synced) => Some(synced >= end),
            None if !self.is_persistent() || saves.saved_offset() == end => Some(true),
            None if saves.has_failed() => None,
            None => {
                if self.snapshots.running().is_none() {
                    self.store_all();
                }
                Some(false)
            }
        }
    }

    /// Makes the files have the log up to `offset`, whatever `appendfsync` says, for a server with persistence. Blocks for a sync, but
    /// not for a save. Returns false while the log is shorter or a save runs.
    ///
    /// # Errors
    /// When the disk refuses, or the append-only file has no base yet.
    pub fn store_up_to(self: &Arc<Self>, offset: u64) -> Result<bool, &'static str> {
        let (values, saves) = (self.values(), &self.snapshots.saves);
        if self.log.end() < offset {
            return Ok(false);
        }
        if values.appendonly {
            return self
                .aof
                .sync_now()
                .then_some(true)
                .ok_or("its append-only file is not complete, or cannot be synced");
        }
        if saves.reaches(self, offset) {
            return Ok(true);
        }
        if self.snapshots.running().is_none() && !saves.reaches(self, offset) {
            saves.schedule();
            saves.look(self, &values);
        }
        if saves.has_failed() { Err("its last save has failed") } else { Ok(false) }
    }

    /// Offset up to which the log is safe in our append-only file; none without such a file.
    pub fn fsynced_offset(&self) -> Option<u64> {
        self.aof.synced_offset(self.log.run())
    }
}
