//! As many deployments run at a time as there are cores, however many tests do: their nodes have to keep their leases.

use std::sync::{Condvar, Mutex, PoisonError};

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// A permit to run a deployment, returned on drop. Its holder must not wait for a second one.
#[derive(Debug)]
pub(crate) struct DeploymentPermit;

impl DeploymentPermit {
    /// Waits for one.
    pub(crate) fn take() -> DeploymentPermit {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut running =
            ENDED.wait_while(running, |running| *running >= cores).unwrap_or_else(PoisonError::into_inner);
        *running += 1;
        DeploymentPermit
    }
}

impl Drop for DeploymentPermit {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        ENDED.notify_one();
    }
}
