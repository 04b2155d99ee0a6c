//! The files of a simulated node, and the settings that decide when they are written.

use redoubt_ha::stored_copy::{LostCopy, PersistenceKind, StoredCopy};
use redoubt_ha::{Epoch, ShardId, ShardPosition};

/// One write in the simulated replication log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteRecord {
    pub(crate) epoch: Epoch,
    pub(crate) key: u8,
    pub(crate) value: u32,
}

/// The simulated persistence setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fsync {
    /// Nothing is written.
    Off,
    /// Only `save` rules: rarely, and at a planned stop.
    Snapshots,
    /// `appendfsync no`: a crash leaves any part of the unsynced records.
    No,
    /// `appendfsync everysec`, the default.
    EverySecond,
    /// Before a write is acknowledged to anybody.
    Always,
}

impl Fsync {
    pub(crate) const ALL: [Fsync; 5] =
        [Fsync::Off, Fsync::Snapshots, Fsync::No, Fsync::EverySecond, Fsync::Always];

    pub(crate) fn kind(self) -> PersistenceKind {
        match self {
            Fsync::Off => PersistenceKind::Off,
            Fsync::Snapshots => PersistenceKind::Snapshots,
            Fsync::No | Fsync::EverySecond | Fsync::Always => PersistenceKind::AppendOnly,
        }
    }

    /// Returns the ticks between two syncs, saves or rewrites. Each replaces the files in one step.
    pub(crate) fn period(self) -> u64 {
        if matches!(self, Fsync::Snapshots | Fsync::No) { 280 } else { 40 }
    }
}

/// The data on a simulated disk.
#[derive(Debug, Default)]
pub(crate) struct SimFiles {
    pub(crate) records: Vec<WriteRecord>,
    /// The shard that the records belong to.
    pub(crate) shard: Option<ShardId>,
    pub(crate) stored: StoredCopy,
    /// The records of files that were set aside.
    pub(crate) aside: Vec<WriteRecord>,
}

impl SimFiles {
    /// Returns what `recovery.state` says of these files if they cannot be loaded.
    pub(crate) fn as_lost(&self) -> LostCopy {
        let epoch = self.records.last().map_or(Epoch(0), |record| record.epoch);
        let at_least = ShardPosition { epoch, offset: self.records.len() as u64 };
        LostCopy { incarnation: self.stored.complete.last().copied(), at_least, at_most: None }
    }
}
