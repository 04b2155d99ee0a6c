//! This server as a replica: the link to its primary, and what other threads ask of it. The primary of a deployment has a link too, while
//! the deployment follows a primary outside of it.

mod full_sync;
mod read_ahead;
mod reconnect;
mod rewind;
mod session;

use crate::compare::ExpectedSample;
use crate::link::catch_up::CatchUpMeter;
use crate::link::{PrimaryAddress, PrimaryLink, PrimaryLinkState};
use crate::{Replicated, Replication};
use redoubt_engine::client::{Mail, flag};
use redoubt_ha::contact::Severed;
use redoubt_ha::{Time, TimeSpan};
use redoubt_locks::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

/// The link to a primary, and the progress of its stream.
#[derive(Default)]
pub(crate) struct ReplicaSide {
    pub(crate) link: Mutex<Option<PrimaryLink>>,
    /// The server outside of the deployment that this one has followed last, after that link has ended.
    pub(crate) former_primary: Mutex<Option<(String, u16)>>,
    pub(crate) catch_up: CatchUpMeter,
    pub(crate) expected: Mutex<ExpectedSample>,
    /// The offset that this replica has acknowledged ahead of applying; 0 once it has applied all of that.
    pub(crate) received: AtomicU64,
    /// True while no reply of the primary waits for acknowledgements (`ha-acks local`).
    pub(crate) defers_acks: AtomicBool,
    /// True while the shard lacks copies.
    pub(crate) is_needed: AtomicBool,
    /// Time since which a piece of the primary's stream is being applied, on the clock of leases; 0: none is.
    pub(crate) applying: AtomicU64,
    /// Time since which a command of it has arrived only in part (0: none has), and when more of it came last, on the
    /// same clock.
    pub(crate) receiving: (AtomicU64, AtomicU64),
    /// Notified when more is safe on the disk.
    pub(crate) synced: (Mutex<()>, Condvar),
    /// Bytes read from primaries.
    pub(crate) read: Arc<AtomicU64>,
}

impl Replication {
    /// Starts a link.
    pub(crate) fn start_link(
        &self,
        shared: &Arc<Replicated>,
        address: PrimaryAddress,
    ) -> std::io::Result<()> {
        *self.replica.link.lock() = Some(PrimaryLink::start(shared, address)?);
        self.refresh_stale();
        // Calls that wait for replicas cannot be answered by a replica.
        self.wake_waiting();
        Ok(())
    }

    /// Makes the log the stream of the primary. Writes that were admitted before are still in it. Clients that were
    /// blocked are disconnected.
    fn take_foreign(&self, shared: &Replicated, state: &PrimaryLinkState) {
        // `follow_epoch` has done that behind the barrier. Here a long read that has begun since would keep the link from connecting.
        if shared.gate.is_some() && state.outside().is_none() {
            return;
        }
        shared.quiesce_blocking();
        let _busy = state.busy.lock();
        if state.is_stopped() {
            return;
        }
        shared.while_all_held(|_| shared.log.set_foreign(true));
        let blocked = shared.clients.iter().filter(|client| client.has(flag::BLOCKED));
        blocked.for_each(|client| client.mailbox.post(Mail::Demoted));
    }

    /// Tells the replication link that it is about to end, and waits at most `within` until it has applied all that the
    /// primary has sent. The link is not locked meanwhile, because INFO and the link's own thread need it.
    pub(crate) fn finish_link(&self, within: Duration) {
        let Some(state) = self.link_state() else { return };
        state.finish(within);
    }

    /// Ends the link, and returns false if there was none. When this returns, nothing more of the primary is applied.
    pub(crate) fn end_link(&self) -> bool {
        let Some(link) = self.replica.link.lock().take() else { return false };
        link.state.stop();
        if link.state.outside().is_some() || !self.is_watched() {
            *self.replica.former_primary.lock() = Some(link.state.address());
        }
        *self.outside.stopped.lock() = None;
        true
    }

    /// Stops the link to the primary, if there is one, when the server ends.
    pub fn end(&self) {
        self.link_state().inspect(|state| state.stop());
    }

    /// Makes the link ask for nothing, and acknowledge nothing, until it is resumed.
    pub(crate) fn rest_link(&self) {
        self.link_state().inspect(|state| state.rest());
    }

    /// Returns the state of the link, for a caller that waits for `busy`. The link's thread locks `link` while it holds that.
    fn link_state(&self) -> Option<Arc<PrimaryLinkState>> {
        self.replica.link.lock().as_ref().map(|link| Arc::clone(&link.state))
    }

    /// Updates the condition `STALE` and clears the receiving state after a session with the primary has ended.
    fn link_lost(&self, state: &PrimaryLinkState) {
        self.note_receiving(false);
        self.replica.catch_up.end();
        if !state.is_stopped() {
            self.refresh_stale();
        }
    }

    /// Updates the condition `STALE`, under which a replica with a broken link does not answer.
    pub(crate) fn refresh_stale(&self) {
        // The link stays locked, so that what was read of a former link cannot come last.
        let link = self.replica.link.lock();
        self.conditions.set_cut_off(link.as_ref().is_some_and(|link| !link.is_up()));
    }

    /// Has a member's link follow the verdict on its primary: it ends without contact, and dials as soon as that returns.
    pub fn follow_contact(&self, severed: Severed) {
        // The caller, which must not wait for a change of role, comes again.
        let Some(link) =
            self.replica.link.try_lock().and_then(|link| Some(Arc::clone(&link.as_ref()?.state)))
        else {
            return;
        };
        link.follow_contact(severed);
    }

    /// Runs a function while no change of the primary is applied and the role does not change.
    pub fn while_still<T>(&self, work: impl FnOnce() -> T) -> T {
        let _change = self.change.lock();
        let state = self.link_state();
        let _busy = state.as_ref().map(|state| state.busy.lock());
        work()
    }

    /// Waits until this replica has applied all that it has acknowledged.
    pub fn await_applied(&self) {
        if self.replica.received.load(Acquire) != 0 {
            self.while_still(|| ());
        }
    }

    /// True if a link to a primary exists or is being made.
    pub fn is_linked(&self) -> bool {
        self.replica.link.lock().is_some()
    }

    /// True if this server follows the primary at this address.
    pub fn is_linked_to(&self, host: &str, port: u16) -> bool {
        self.replica.link.lock().as_ref().is_some_and(|link| link.is_to(host, port))
    }

    /// Calls `tell` with the primary's host and port and the link's state, if this is a replica.
    pub fn link_role<T>(&self, tell: impl FnOnce((String, u16, &'static str)) -> T) -> Option<T> {
        self.replica.link.lock().as_ref().map(|link| tell(link.role()))
    }

    /// True if this is a replica whose link to its primary is down.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.replica.link.lock().as_ref().is_some_and(|link| !link.is_up())
    }

    /// Makes the link acknowledge this replica's offset, because the primary has asked for it.
    pub fn want_ack(&self) {
        if let Some(link) = &*self.replica.link.lock() {
            link.state.ack_wanted.store(true, Release);
        }
    }

    /// Lets this node, as a replica, acknowledge several pieces of the stream together.
    pub fn defer_acks(&self, on: bool) {
        self.replica.defers_acks.store(on, Relaxed);
    }

    pub(crate) fn defers_acks(&self) -> bool {
        self.replica.defers_acks.load(Relaxed)
    }

    /// Sets whether the shard lacks copies, so that local reads must not keep this one from catching up.
    pub fn set_needed(&self, on: bool) {
        self.replica.is_needed.store(on, Relaxed);
    }

    /// Notes how long the work on a piece of the primary's stream takes.
    pub(crate) fn time_applying<R>(&self, work: impl FnOnce() -> R) -> R {
        self.replica.applying.store(redoubt_consensus::now().0, Relaxed);
        let outcome = work();
        self.replica.applying.store(0, Relaxed);
        outcome
    }

    /// Notes whether a command of the primary's stream has come in part only.
    pub(crate) fn note_receiving(&self, in_part: bool) {
        let (began, last) = &self.replica.receiving;
        if !in_part {
            return began.store(0, Relaxed);
        }
        let now = redoubt_consensus::now().0;
        last.store(now, Relaxed);
        if began.load(Relaxed) == 0 {
            began.store(now, Relaxed);
        }
    }

    /// Returns the time spent so far on receiving or applying the current piece of the primary's stream. A replica busy
    /// with a long command is slow but healthy.
    pub fn applies_for(&self) -> TimeSpan {
        /// A replica that gets nothing for so long is cut off.
        const PAUSE: TimeSpan = TimeSpan::millis(500);
        let now = redoubt_consensus::now();
        let since = |began: u64| if began == 0 { TimeSpan(0) } else { now.since(Time(began)) };
        let (began, last) = &self.replica.receiving;
        let received = since(began.load(Relaxed));
        let is_fed = now.since(Time(last.load(Relaxed))) < PAUSE;
        since(self.replica.applying.load(Relaxed)).max(if is_fed { received } else { TimeSpan(0) })
    }

    /// Blocks until the append-only file is synced up to `offset`, or is off, or `enough` returns true; at most for
    /// `within`.
    fn await_sync(&self, shared: &Replicated, offset: u64, within: Duration, enough: impl Fn() -> bool) {
        const LOOK_EVERY: Duration = Duration::from_millis(50);
        let until = Instant::now() + within;
        let mut syncs = self.replica.synced.0.lock();
        while shared.fsynced_offset().is_some_and(|synced| synced < offset) && !enough() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            self.replica.synced.1.wait_for(&mut syncs, left.min(LOOK_EVERY));
        }
    }
}
