//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::{Origin, Replication};
use std::sync::atomic::Ordering::Relaxed;

impl Origin {
    /// Sets the epoch to the one that a later record named; `None` leaves it unchanged.
    #[deprecated(note = "`advance` finds the epoch in the commands")]
    pub fn said(&mut self, epoch: Option<u64>) {
        self.trace_mut().correct(|position| position.epoch = epoch.unwrap_or(position.epoch));
    }

    /// Advances the position in the stream by `bytes`, which may be negative.
    #[deprecated(note = "the position follows from the commands that `advance` gets")]
    pub fn pass(&mut self, bytes: i64) {
        if let Some((id, offset)) = self.stream() {
            self.trace_mut().go_on(Some(id), offset.saturating_add_signed(bytes), None, 0);
        }
    }
}

impl Replication {
    /// The former name of `allow_replacement`.
    #[deprecated(note = "it is called `allow_replacement` now")]
    pub fn discard(&self) {
        self.allow_replacement();
    }

    /// Returns the epoch that a record has said since this was last asked.
    #[deprecated(note = "the log has the epoch")]
    pub fn take_record_epoch(&self) -> Option<u64> {
        Some(self.deployment.record_epoch().swap(0, Relaxed)).filter(|epoch| *epoch != 0)
    }

    #[doc(hidden)]
    #[deprecated(note = "the log has the epoch")]
    #[expect(deprecated)]
    pub fn take_said(&self) -> Option<u64> {
        self.take_record_epoch()
    }
}
