//! The snapshot of an outside primary that a node still has after its import was interrupted.

use crate::Replicated;
use redoubt_persistence::disk::set_aside;
use redoubt_replication::OutsideStream;
use std::time::{Duration, Instant};

/// The complete snapshot, from before the old data are removed until the usual files have the new ones.
pub(crate) const IMPORT_FILE: &str = "import.rdb";
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Decides whether this node's `import.rdb` is needed, outdated, or given up.
#[derive(Default)]
pub struct ImportFileKeeper {
    looked: Option<Instant>,
    /// The number of keys that an incomplete import had at the last look.
    imported: Option<usize>,
}

impl ImportFileKeeper {
    /// Removes or sets aside a file that no import needs. Returns true if this replica should lead, because the import of its
    /// primary makes no progress.
    pub fn should_lead(&mut self, shared: &Replicated) -> bool {
        let replication = &shared.replication;
        let is_replica = replication.is_in_sync();
        let is_current = is_replica || replication.deployment.role().leads();
        if !is_current || self.looked.is_some_and(|at| at.elapsed() < LOOK_EVERY) {
            return false;
        }
        self.looked = Some(Instant::now());
        let (folder, before) = (shared.folder(), self.imported.take());
        super::lost_writes::look_for_file(shared);
        if !folder.exists(IMPORT_FILE).unwrap_or(false) {
            return false;
        }
        // After an error the file stays, and the next look tries again.
        match replication.outside_stream() {
            OutsideStream::Partial if is_replica => self.imported = Some(shared.count_keys()),
            OutsideStream::Follows { .. } if is_replica => drop(folder.remove(IMPORT_FILE)),
            OutsideStream::None if replication.outside.wanted().is_none() => {
                if let Ok(kept) = set_aside::files(&*folder, &[IMPORT_FILE.into()]) {
                    tracing::warn!("The snapshot of an interrupted import is kept as {}", kept.concat());
                }
            }
            _ => {}
        }
        before.is_some() && before == self.imported
    }
}
