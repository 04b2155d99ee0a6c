//! Reads and changes the agreed facts that the released `View` and `Request` have no place for.

use redoubt_ha::{DeploymentEntry, DeploymentFacts};
use redoubt_locks::Mutex;
use redoubt_os::wait::block_on;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// An entry to commit, and the channel for its index.
type EntryRequest = (DeploymentEntry, oneshot::Sender<Result<u64, String>>);

/// The facts that the driver has published, and the queue of entries for it.
pub struct SharedFacts {
    latest: Mutex<Arc<DeploymentFacts>>,
    entries: mpsc::UnboundedSender<EntryRequest>,
    /// Taken by the driver when it starts.
    pending: Mutex<Option<mpsc::UnboundedReceiver<EntryRequest>>>,
}

impl Default for SharedFacts {
    fn default() -> SharedFacts {
        let (entries, pending) = mpsc::unbounded_channel();
        SharedFacts { latest: Mutex::default(), entries, pending: Mutex::new(Some(pending)) }
    }
}

impl SharedFacts {
    /// Returns the agreed facts. They are no older than any view that was read before.
    #[must_use]
    pub fn facts(&self) -> Arc<DeploymentFacts> {
        Arc::clone(&self.latest.lock())
    }

    /// Publishes the facts, before the view that has their topology.
    pub fn show(&self, facts: &Arc<DeploymentFacts>) {
        self.latest.lock().clone_from(facts);
    }

    /// Commits an entry through Raft, even if applying it changes nothing. Returns its index. For threads that may block.
    ///
    /// # Errors
    /// Returns why that is not known.
    pub fn commit_blocking(&self, entry: DeploymentEntry) -> Result<u64, String> {
        let (done, answer) = oneshot::channel();
        let gone = || "the server is shutting down".to_owned();
        self.entries.send((entry, done)).map_err(|_| gone())?;
        block_on(answer).map_err(|_| gone())?
    }

    /// Returns the queue of `commit_blocking` to the first caller, which is the driver.
    pub fn take_entries(&self) -> Option<mpsc::UnboundedReceiver<EntryRequest>> {
        self.pending.lock().take()
    }
}
