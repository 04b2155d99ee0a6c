//! The arenas of jemalloc from which an embedded server allocates, so that `maxmemory` does not count the rest of its program.
//!
//! Each thread of the server is bound to one of them, and has no cache of freed blocks. Such a cache would hand out blocks that the
//! program has allocated and the server has freed, and data in those would never be counted.
#![allow(unsafe_code)]

use redoubt_engine::data::memory;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tikv_jemalloc_ctl::raw;

/// The most arenas of one server. Further threads share them.
const ARENAS_MAX: usize = 16;

/// The arenas of servers that have ended. jemalloc can remove only an empty arena, and has room for about 4,000.
static UNUSED: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// The arenas of one server. Its threads keep them until the last one has ended.
pub(crate) struct ServerArenas {
    numbers: Vec<u32>,
    bound_threads: AtomicUsize,
}

impl ServerArenas {
    /// Takes arenas for a server with this many workers; `None` if the program has another allocator.
    pub(crate) fn take(workers: usize) -> Option<Arc<ServerArenas>> {
        // SAFETY: this control has the C type unsigned, and the name ends with a zero byte.
        let create = || unsafe { raw::read::<u32>(b"arenas.create\0") }.ok();
        let count = if memory::is_measured() { (workers + 1).min(ARENAS_MAX) } else { 0 };
        let numbers = Vec::from_iter((0..count).filter_map(|_| UNUSED.lock().pop().or_else(create)));
        (!numbers.is_empty()).then(|| Arc::new(ServerArenas { numbers, bound_threads: 0.into() }))
    }

    pub(crate) fn numbers(&self) -> &[u32] {
        &self.numbers
    }

    /// Runs `work` on a thread of the program as if that were one of the server. So are the threads that it starts.
    pub(crate) fn run<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        /// Guard that gives the thread its own arena and cache back.
        struct BindingGuard(ThreadBinding);
        impl Drop for BindingGuard {
            fn drop(&mut self) {
                self.0.apply();
            }
        }
        let (_guard, own) = (BindingGuard(self.bind_thread()), Arc::clone(self));
        redoubt_threads::with_setup(move || _ = own.bind_thread(), work)
    }

    /// Binds this thread to the next arena, and returns the binding that it had.
    fn bind_thread(&self) -> ThreadBinding {
        let arena = self.numbers[self.bound_threads.fetch_add(1, Relaxed) % self.numbers.len()];
        ThreadBinding { arena, has_cache: false }.apply()
    }
}

impl Drop for ServerArenas {
    fn drop(&mut self) {
        // An arena returns its free pages only while it is used.
        memory::purge();
        UNUSED.lock().append(&mut self.numbers);
    }
}

/// The arena of a thread, and whether it has a cache.
#[derive(Clone, Copy)]
struct ThreadBinding {
    arena: u32,
    has_cache: bool,
}

impl ThreadBinding {
    /// Gives this thread the binding, and returns the one that it had.
    fn apply(self) -> ThreadBinding {
        // SAFETY: these controls have the C types bool and unsigned, and their names end with a zero byte.
        let (has_cache, arena) = unsafe {
            (
                raw::update(b"thread.tcache.enabled\0", self.has_cache),
                raw::update(b"thread.arena\0", self.arena),
            )
        };
        ThreadBinding { arena: arena.unwrap_or(0), has_cache: has_cache.unwrap_or(true) }
    }
}
