//! The part of a session that holds its blocking call while that waits for keys.

use crate::client::{Blocked, Client, flag};
use crate::commit::parked::ParkedCall;
use crate::core::Core;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A client's parked call, if it has one, with its timers. Times are those of `steady_ms`.
#[derive(Default)]
pub(super) struct BlockedCall {
    call: Option<Arc<ParkedCall>>,
    /// Time at which the call runs again, because its keys could not be locked, or something comes with time.
    recheck_at: Option<i64>,
    /// Execution time of the call before it was parked, in ticks of the workers' clock.
    spent: u64,
}

impl BlockedCall {
    #[inline]
    pub(super) fn call(&self) -> Option<&Arc<ParkedCall>> {
        self.call.as_ref()
    }

    /// Keeps a call that was parked, and shows the client as blocked.
    pub(super) fn begin(&mut self, call: Arc<ParkedCall>, core: &Core, client: &Client) {
        client.argv_bytes.store(call.words.iter().map(|word| word.len()).sum(), Relaxed);
        client.set(flag::BLOCKED, true);
        core.stats.parked(1);
        *client.parked.lock() = Some(Arc::clone(&call) as Arc<dyn Blocked>);
        self.call = Some(call);
    }

    /// Undoes `begin`, and returns the call if there was one.
    pub(super) fn end(&mut self, core: &Core, client: &Client) -> Option<Arc<ParkedCall>> {
        let call = self.call.take()?;
        self.recheck_at = None;
        *client.parked.lock() = None;
        client.argv_bytes.store(0, Relaxed);
        client.set(flag::BLOCKED, false);
        core.stats.parked(-1);
        Some(call)
    }

    /// Sets or clears the time at which the call runs again.
    pub(super) fn recheck_at(&mut self, at: Option<i64>) {
        self.recheck_at = at;
    }

    /// True once if the call is due to run again.
    pub(super) fn take_recheck(&mut self, now: i64) -> bool {
        self.recheck_at.take_if(|at| *at <= now).is_some()
    }

    /// Returns the time of its timeout or next run.
    pub(super) fn wakes_at(&self) -> Option<i64> {
        self.call.as_ref()?.deadline_ms.into_iter().chain(self.recheck_at).min()
    }

    pub(super) fn spent(&self) -> u64 {
        self.spent
    }

    pub(super) fn note_spent(&mut self, ticks: u64) {
        self.spent = ticks;
    }
}
