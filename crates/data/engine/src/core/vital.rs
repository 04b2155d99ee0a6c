//! Threads and tasks that a server cannot work without. If one panics, the server stops, so that its supervisor can
//! restart it.

use crate::core::Core;
use std::sync::{Arc, Weak};

/// Guard held by an essential thread or task. Stops the server if the thread panics.
pub struct VitalThread {
    core: Weak<Core>,
    name: &'static str,
}

impl VitalThread {
    /// Creates the guard for the thread of this name.
    pub fn new(core: &Arc<Core>, name: &'static str) -> VitalThread {
        VitalThread { core: Arc::downgrade(core), name }
    }
}

impl Drop for VitalThread {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(core) = self.core.upgrade()
        {
            core.fail(&format!("{} has panicked", self.name));
        }
    }
}
