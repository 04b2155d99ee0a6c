//! A rewrite's request that the writer start the next incremental file, and its result.

use redoubt_locks::{Condvar, Mutex};
use redoubt_persistence::disk::File;
use std::io;
use std::time::Duration;

/// The status of a `RotationTicket`: waiting, done, failed or abandoned.
#[derive(Debug, Default)]
enum RotationStage {
    #[default]
    Waiting,
    /// The next file is begun.
    Done,
    Failed(String),
    /// Nobody wants it any more.
    Dropped,
}

/// A rewrite's request that the AOF writer switch to the next incremental file after the commands from before the
/// snapshot, with the result to wait for.
#[derive(Debug, Default)]
pub(super) struct RotationTicket {
    stage: Mutex<RotationStage>,
    changed: Condvar,
}

impl RotationTicket {
    /// Creates the next incremental file with `begin`, tells the waiting rewrite the outcome, and returns the file. Returns
    /// `None` if that failed or the request was withdrawn. Called by the writer when it reaches the point of rotation.
    pub(super) fn settle(&self, begin: impl FnOnce() -> io::Result<Box<dyn File>>) -> Option<Box<dyn File>> {
        let mut stage = self.stage.lock();
        if !matches!(*stage, RotationStage::Waiting) {
            return None;
        }
        let begun = begin();
        *stage = match &begun {
            Ok(_) => RotationStage::Done,
            Err(error) => RotationStage::Failed(redoubt_config::os_reason(error)),
        };
        self.changed.notify_all();
        begun.ok()
    }

    /// Withdraws the request to rotate the append-only file, unless the next file is already started.
    pub(super) fn drop_it(&self) {
        let mut stage = self.stage.lock();
        if matches!(*stage, RotationStage::Waiting) {
            *stage = RotationStage::Dropped;
            self.changed.notify_all();
        }
    }

    /// Waits for the writer to begin the next file. Once `gives_up` returns true, the ticket is cancelled.
    pub(super) fn wait(&self, gives_up: impl Fn() -> bool) -> Result<(), String> {
        const LOOK_EVERY: Duration = Duration::from_millis(50);
        let mut stage = self.stage.lock();
        loop {
            match &*stage {
                RotationStage::Done => return Ok(()),
                RotationStage::Failed(reason) => return Err(reason.clone()),
                RotationStage::Dropped => return Err("the append-only file cannot be written".into()),
                RotationStage::Waiting if gives_up() => *stage = RotationStage::Dropped,
                RotationStage::Waiting => drop(self.changed.wait_for(&mut stage, LOOK_EVERY)),
            }
        }
    }
}
