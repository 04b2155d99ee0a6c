//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::disk::DiskFolder;
use crate::recovery_state::RecoveryState;
use crate::snapshot::RunningSnapshot;
use redoubt_ha::ShardPosition;
use redoubt_ha::stored_copy::{LostCopy, StoredCopy};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of [`RunningSnapshot`] in earlier versions.
#[deprecated(note = "it is called `RunningSnapshot` now")]
pub type Running = RunningSnapshot;

/// The methods that take the path of a folder on the file system.
#[doc(hidden)]
impl RecoveryState {
    #[deprecated(note = "use `open_in`")]
    pub fn open(
        &self,
        folder: PathBuf,
        loaded: ShardPosition,
        is_new: bool,
    ) -> io::Result<(StoredCopy, bool)> {
        self.open_in(Arc::new(DiskFolder::new(&folder)), loaded, is_new)
    }

    #[deprecated(note = "use `of_lost_in`")]
    pub fn of_lost(folder: &Path) -> LostCopy {
        RecoveryState::of_lost_in(&DiskFolder::new(folder))
    }

    #[deprecated(note = "use `begin_anew_in`")]
    pub fn begin_anew(&self, folder: PathBuf) {
        self.begin_anew_in(Arc::new(DiskFolder::new(&folder)));
    }

    #[deprecated(note = "use `remove_in`")]
    pub fn remove(folder: &Path) {
        RecoveryState::remove_in(&DiskFolder::new(folder));
    }
}
