//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

#[allow(deprecated)]
pub use redoubt_ha::release::Held;

use crate::core::Core;
use crate::log::{Log, ReleaseGate};
use crate::pubsub::ChannelKind;
use crate::scripting::scripts::Scripts;
use crate::session::Session;

/// The name of [`ReleaseGate`] in earlier versions.
#[deprecated(note = "it is called `ReleaseGate` now")]
pub type Hold = ReleaseGate;

/// The name of [`ChannelKind`] in earlier versions.
#[deprecated(note = "it is called `ChannelKind` now")]
pub type Kind = ChannelKind;

impl Core {
    /// Waits until every worker has been between two batches.
    #[deprecated(note = "it does not wait for long calls, which `drain` does")]
    pub async fn quiesce(&self) {
        for worker in self.ask_workers() {
            let _ = worker.await;
        }
    }
}

impl Log {
    /// Appends the record that begins an epoch.
    #[deprecated(note = "`append_frames` finds the epoch in the record")]
    pub fn append_epoch(&self, frames: &[u8], db: Option<usize>, epoch: u64) -> u64 {
        let end = self.append_frames(frames, db);
        self.correct(|position| position.epoch = epoch);
        end
    }

    /// Corrects the epoch at the end of the log.
    #[deprecated(note = "`restart` takes the epoch")]
    pub fn set_epoch(&self, _offset: u64, epoch: u64) {
        self.correct(|position| position.epoch = epoch);
    }

    /// Sets the database that the stream has selected.
    #[deprecated(note = "the log follows the SELECTs of its stream")]
    pub fn set_db(&self, db: usize) {
        self.correct(|position| position.db = Some(db));
    }
}

impl Scripts {
    /// Kills the scripts that have written nothing.
    #[deprecated(note = "no script begins again on another node: use `end_harmless`")]
    pub fn send_away(&self) {
        self.end_harmless();
    }
}

impl Session {
    #[doc(hidden)]
    #[deprecated(note = "the reply mode is that of a call until it ends: use `mutes`")]
    pub fn mutes_notification(&self) -> bool {
        self.mutes()
    }
}
