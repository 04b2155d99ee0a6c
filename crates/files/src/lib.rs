//! Persistence of a server: snapshots and the append-only file.

pub mod aof;
mod aof_position;
pub mod disk;
mod position_commands;
mod replication_metadata;
pub mod snapshot;

pub use aof_position::{AppendPosition, FIELD as BESIDE_FIELD};
pub use position_commands::{SOURCE_MARK, epoch_record, said_epoch};
pub use replication_metadata::ReplicationMetadata;

use aof::Aof;
use disk::DiskFolder;
use redoubt_engine::core::Core;
use redoubt_locks::Mutex;
use redoubt_persistence::disk::Folder;
use redoubt_system::tls::Tls;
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
    /// Knows whose data they are.
    pub lineage: Arc<dyn ReplicationMetadata>,
    /// Certificates.
    pub tls: Arc<Tls>,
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
            aof: Aof::default(),
            snapshots: Snapshots::default(),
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

    /// Offset up to which the log is safe in our append-only file; none without such a file.
    pub fn fsynced_offset(&self) -> Option<u64> {
        self.aof.synced_offset(self.log.run())
    }
}
