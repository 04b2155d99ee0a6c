//! By answering a leader's heartbeat, a voter promises not to help elect another leader for one lease. Leases cannot
//! rely on openraft's own promise, which is shorter (its longest election timeout) and lost on restart. See
//! docs/decisions/0011-raft-leases.md.

use redoubt_locks::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A node's promise not to vote for one lease after it has heard a leader.
#[derive(Debug)]
pub(super) struct VotePromise {
    lease: Duration,
    state: Mutex<PromiseState>,
    /// True from a leadership transfer until the next election.
    transfer: AtomicBool,
}

/// The locked contents of a `VotePromise`: when the promise was last given, and the highest term that may have had its vote.
#[derive(Debug, Default)]
struct PromiseState {
    /// The latest moment at which this node answered a leader, led itself with a quorum's consent, or may have forgotten
    /// that it did.
    given: Option<Instant>,
    /// The same without what may have been forgotten.
    heard: Option<Instant>,
    /// The highest term in which a vote may have been given.
    voted: u64,
}

impl PromiseState {
    fn give(&mut self, at: Instant) {
        (self.given, self.heard) = (self.given.max(Some(at)), self.heard.max(Some(at)));
    }

    fn left(&self, lease: Duration, now: Instant) -> Duration {
        let since = self.given.map(|given| now.saturating_duration_since(given));
        since.map_or(Duration::ZERO, |since| lease.saturating_sub(since))
    }
}

impl VotePromise {
    /// Creates the state at process start. `forgotten` is true if an earlier process may have given a promise.
    pub(super) fn new(lease: Duration, forgotten: bool) -> VotePromise {
        let state = PromiseState { given: forgotten.then(Instant::now), ..PromiseState::default() };
        VotePromise { lease, state: Mutex::new(state), transfer: AtomicBool::new(false) }
    }

    /// Renews the promise, after answering a leader or being confirmed by a quorum.
    pub(super) fn give(&self, at: Instant) {
        self.state.lock().give(at);
    }

    /// Renews the promise not to vote, so that a heartbeat from the leader of `term` can be answered without waiting for
    /// openraft. Returns false and renews nothing if this node may have voted in a later term.
    pub(super) fn give_to(&self, term: u64, at: Instant) -> bool {
        let mut state = self.state.lock();
        let is_latest = state.voted <= term;
        if is_latest {
            state.give(at);
        }
        is_latest
    }

    /// True if a vote may be given in this term: no promise is in force, or the leader itself transfers leadership.
    pub(super) fn may_vote(&self, term: u64, by_transfer: bool, now: Instant) -> bool {
        let mut state = self.state.lock();
        let may = by_transfer || state.left(self.lease, now).is_zero();
        if may {
            state.voted = state.voted.max(term);
        }
        may
    }

    /// Returns the time since this process last answered a leader, or was confirmed as leader by a quorum.
    pub(super) fn heard(&self) -> Option<Duration> {
        self.state.lock().heard.map(|heard| heard.elapsed())
    }

    /// Returns the time until this node may vote again.
    pub(super) fn left(&self, now: Instant) -> Duration {
        self.state.lock().left(self.lease, now)
    }

    /// Records a leadership transfer: the next leader is elected while leases are valid.
    pub(super) fn handed_over(&self) {
        self.transfer.store(true, Relaxed);
    }

    /// Records an election. Returns true if it resulted from a leadership transfer.
    pub(super) fn elected(&self) -> bool {
        self.transfer.swap(false, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_lasts_one_lease_from_the_last_answer() {
        let lease = Duration::from_millis(450);
        let promise = VotePromise::new(lease, false);
        let now = Instant::now();
        assert_eq!(promise.left(now), Duration::ZERO);
        promise.give(now);
        promise.give(now - Duration::from_millis(100));
        assert_eq!(promise.left(now), lease);
        assert_eq!(promise.left(now + Duration::from_millis(400)), Duration::from_millis(50));
        assert_eq!(promise.left(now + lease), Duration::ZERO);
        assert!(promise.heard().is_some());
        let restarted = VotePromise::new(lease, true);
        assert_eq!(restarted.heard(), None);
        assert!(restarted.left(Instant::now()) > Duration::from_millis(400));
        promise.handed_over();
        assert!(promise.elected() && !promise.elected());
    }

    #[test]
    fn a_leader_is_answered_at_once_or_a_vote_given_but_not_both() {
        let promise = VotePromise::new(Duration::from_millis(450), false);
        let now = Instant::now();
        assert!(promise.give_to(3, now));
        assert!(!promise.may_vote(4, false, now), "3 may have granted a lease");
        let later = now + Duration::from_millis(450);
        assert!(promise.may_vote(4, false, later));
        assert!(!promise.give_to(3, later), "4 may lead");
        assert!(promise.give_to(4, later) && !promise.may_vote(5, false, later));
        assert!(promise.may_vote(5, true, later) && !promise.give_to(4, later));
    }
}
