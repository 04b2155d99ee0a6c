//! Memory of background work that `maxmemory` does not count.

use super::Core;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Memory of background work that `maxmemory` does not count until this is dropped. For threads that do not report.
pub struct UncountedMemory {
    core: Arc<Core>,
    bytes: usize,
}

impl UncountedMemory {
    /// Begins with no bytes.
    pub fn new(core: &Arc<Core>) -> UncountedMemory {
        UncountedMemory { core: Arc::clone(core), bytes: 0 }
    }

    /// Sets the bytes that the work has now. The use changes with them, since a calibration would notice that too late.
    pub fn set(&mut self, bytes: usize) {
        let (memory, before) = (&self.core.memory, std::mem::replace(&mut self.bytes, bytes));
        memory.buffers.copies.fetch_add(bytes.saturating_sub(before), Relaxed);
        memory.credit(before as i64 - bytes as i64);
        memory.buffers.copies.fetch_sub(before.saturating_sub(bytes), Relaxed);
    }
}

impl Drop for UncountedMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}
