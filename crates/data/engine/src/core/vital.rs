//! Threads and tasks that a server cannot work without. If one panics, the server stops, so that its supervisor can
//! restart it.

use crate::core::Core;
use std::sync::{Arc, OnceLock, Weak};

static BEFORE_ABORT: OnceLock<fn()> = OnceLock::new();

/// Sets the function that `abort` calls first, to write the last lines of the log.
pub fn before_abort(flush: fn()) {
    let _ = BEFORE_ABORT.set(flush);
}

/// Ends the process at once, as a crash does, but with its reason in the log.
pub fn abort() -> ! {
    BEFORE_ABORT.get().inspect(|flush| flush());
    std::process::abort()
}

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
