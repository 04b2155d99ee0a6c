//! Memory of the interpreters that run scripts and functions, as INFO tells it.

use redoubt_locks::Mutex;
use redoubt_script::Engine;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// Memory use of the Lua interpreters of all threads.
#[derive(Debug, Default)]
pub struct VmMemory(Mutex<Vec<Weak<VmUsage>>>);

/// Memory use of one Lua interpreter, in bytes.
#[derive(Debug, Default)]
pub(crate) struct VmUsage {
    all: AtomicUsize,
    functions: AtomicUsize,
}

impl VmUsage {
    /// Notes what the interpreter takes now.
    pub(crate) fn note(&self, engine: &Engine) {
        self.all.store(engine.used_memory(), Relaxed);
        self.functions.store(engine.functions_memory(), Relaxed);
    }
}

impl VmMemory {
    /// Registers an interpreter and returns its memory counters.
    pub(crate) fn usage(&self) -> Arc<VmUsage> {
        let usage = Arc::default();
        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&usage));
        usage
    }

    /// Returns the bytes used by all Lua interpreters, and the part of them that function libraries take.
    pub fn figures(&self) -> (usize, usize) {
        let all = self.0.lock();
        let figures = all.iter().filter_map(Weak::upgrade);
        let figures = figures.map(|one| (one.all.load(Relaxed), one.functions.load(Relaxed)));
        figures.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }
}
