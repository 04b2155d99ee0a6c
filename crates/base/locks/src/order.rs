//! The interface through which any lock takes part in the check.

/// The place of a lock in the order of locks. Without debug assertions it is empty and does nothing.
pub struct LockOrder {
    #[cfg(debug_assertions)]
    lock: crate::classes::TrackedLock,
}

impl LockOrder {
    /// Creates the place of a lock that protects a `T`.
    #[track_caller]
    pub const fn new<T>() -> LockOrder {
        LockOrder {
            #[cfg(debug_assertions)]
            lock: crate::classes::TrackedLock::new::<T>(),
        }
    }

    /// Reports an inversion if waiting for this lock, with those that the thread holds, could deadlock.
    #[inline]
    #[track_caller]
    pub fn check_wait(&self) {
        #[cfg(debug_assertions)]
        self.lock.check_wait();
    }

    /// Notes that this thread holds the lock, or holds it once more.
    #[inline]
    pub fn note_locked(&self) {
        #[cfg(debug_assertions)]
        self.lock.note_locked();
    }

    /// Notes the outcome of an attempt to lock, and returns it.
    #[inline]
    pub fn note_tried(&self, is_locked: bool) -> bool {
        if is_locked {
            self.note_locked();
        }
        is_locked
    }

    /// Undoes one `note_locked` of this thread.
    #[inline]
    pub fn note_unlocked(&self) {
        #[cfg(debug_assertions)]
        self.lock.note_unlocked();
    }
}
