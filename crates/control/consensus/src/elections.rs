//! Decides when this node stands for election, and whom it votes for. openraft only counts the votes: its own timer has one
//! fixed timeout for noticing a dead leader and for saving a vote. See docs/decisions/0034-slow-machines.md.

use super::network::{Candidacy, RaftRequest, RaftResponse, RaftTransport};
use super::promise::VotePromise;
use super::storage::{LogStore, StateMachine};
use super::types::{Types, Vote};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::Raft;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::async_runtime::WatchReceiver;
use redoubt_ha::Timing;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, RwLock, RwLockReadGuard};
use tokio::time::{sleep, timeout};

/// The election timeout doubles this often at most.
const DOUBLINGS_MAX: u64 = 5;

/// This node's part in elections.
#[derive(Debug)]
pub(super) struct Elections {
    raft: Raft<Types, StateMachine>,
    net: Arc<RaftTransport>,
    pub(super) promise: Arc<VotePromise>,
    log: LogStore,
    timing: Timing,
    /// Locked for writing from the check of the promise until openraft has a vote, and for reading from the arrival of a
    /// leader's request until the promise is renewed.
    voting: RwLock<()>,
    /// The number of votes that this process had given when it last heard a leader.
    votes_when_led: AtomicU64,
    /// The highest term that a refusal has named. A node may refuse pre-votes for lower ones.
    highest_term: AtomicU64,
    /// Notified when this node has refused a candidate only because its own log is longer.
    outranks: Notify,
}

/// Returns the time that an election may take, if `votes` were given since a leader was last heard.
fn election_timeout(shortest: Duration, votes: u64, commit: Duration) -> Duration {
    // Two nodes save a vote, one after the other, and another write may be ahead of each.
    votes
        .checked_sub(1)
        .map_or(Duration::ZERO, |failed| shortest * (1 << failed.min(DOUBLINGS_MAX)) + commit * 3)
}

impl Elections {
    pub(super) fn new(
        (raft, log): (Raft<Types, StateMachine>, LogStore),
        net: Arc<RaftTransport>,
        promise: Arc<VotePromise>,
        timing: Timing,
    ) -> Elections {
        Elections {
            raft,
            net,
            promise,
            log,
            timing,
            voting: RwLock::default(),
            votes_when_led: AtomicU64::new(0),
            highest_term: AtomicU64::new(0),
            outranks: Notify::new(),
        }
    }

    /// Keeps this node from voting while it handles a request of a leader.
    pub(super) async fn hold_votes(&self) -> RwLockReadGuard<'_, ()> {
        self.voting.read().await
    }

    /// On the leader with this vote, promises to vote for nobody for one lease from `at`. Returns false, and promises nothing, if
    /// this node is about to vote for another or has done so.
    pub(super) fn promise_as_leader(&self, vote: &Vote, at: Instant) -> bool {
        let Ok(_no_votes) = self.voting.try_read() else { return false };
        let leads = self.log.vote().is_some_and(|saved| saved.leader_id() == vote.leader_id());
        if leads {
            self.promise.give(at);
        }
        leads
    }

    /// Returns the time for which no election is to begin: a lease may be live, or this node has voted in one that may still succeed.
    fn wait_left(&self) -> Duration {
        let (votes, saved_at) = self.log.votes_given();
        // The vote is on its way to the disk.
        let Some(saved_at) = saved_at else { return self.timing.heartbeat.into() };
        if self.promise.heard().is_some_and(|ago| ago < saved_at.elapsed()) {
            self.votes_when_led.store(votes, Relaxed);
        }
        let votes = votes.saturating_sub(self.votes_when_led.load(Relaxed));
        let timeout =
            election_timeout(self.timing.election_min.into(), votes, self.net.latency().commit().into());
        timeout.saturating_sub(saved_at.elapsed()).max(self.promise.left(Instant::now()))
    }

    fn may_stand(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let groups = [&metrics.membership_config, &metrics.committed_membership_config];
        let votes = groups.iter().any(|group| group.voter_ids().any(|voter| voter == metrics.id));
        votes && !metrics.state.is_leader() && !self.net.file_age.is_outdated()
    }

    /// Stands for election whenever no leader is heard. Never returns.
    pub(super) async fn run(self: Arc<Elections>) {
        let Timing { election_min, election_max, lease, .. } = self.timing;
        let jitter = || Duration::from_micros(fastrand::u64(..=election_max.0 - election_min.0));
        loop {
            let left = self.wait_left();
            if !left.is_zero() {
                // A witness lets the servers stand first, unless they cannot win.
                let last = if self.net.is_witness.load(Relaxed) { lease.into() } else { Duration::ZERO };
                let _ = timeout(left + last + jitter(), self.outranks.notified()).await;
            } else if self.may_stand() {
                let next = sleep(Duration::from(election_min) + jitter());
                self.stand().await;
                next.await;
            } else {
                sleep(election_min.into()).await;
            }
        }
    }

    /// Starts an election if a majority says that it would vote for this node (pre-vote).
    async fn stand(&self) {
        let limit =
            Duration::from(self.timing.election_max) + Duration::from(self.net.latency().round_trip) * 2;
        if !self.has_pre_votes(limit).await {
            return;
        }
        let _voting = self.voting.write().await;
        let term = self.own_vote().leader_id().term + 1;
        if self.wait_left().is_zero()
            && self.may_stand()
            && self.promise.may_vote(term, false, Instant::now())
        {
            // A node that has ended says so in its metrics.
            let _ = self.raft.trigger().elect(false).await;
        }
    }

    async fn has_pre_votes(&self, limit: Duration) -> bool {
        let (me, group) =
            (self.net.me().node, self.raft.metrics().borrow_watched().membership_config.clone());
        let term = self.own_vote().leader_id().term.max(self.highest_term.load(Relaxed)) + 1;
        let ask = |voter| async move {
            let request =
                Candidacy { vote: Vote::new(term, me), last_log_id: self.log.last_id(), by_transfer: false };
            (voter, self.net.call(voter, RaftRequest::PreVote(request), limit).await)
        };
        let mut answers: FuturesUnordered<_> =
            group.voter_ids().filter(|voter| *voter != me).map(ask).collect();
        let mut granted = BTreeSet::from([me]);
        while !group.get_joint_config().iter().all(|all| all.intersection(&granted).count() > all.len() / 2) {
            let Some((voter, answer)) = answers.next().await else { return false };
            if let Ok(RaftResponse::Vote(answer)) = answer {
                self.highest_term.fetch_max(answer.vote.leader_id().term, Relaxed);
                granted.extend(answer.vote_granted.then_some(voter));
            }
        }
        true
    }

    fn own_vote(&self) -> Vote {
        self.raft.metrics().borrow_watched().vote
    }

    /// Answers a pre-vote from memory. A candidate whose term is too low learns that in its election.
    pub(super) fn pre_vote(&self, request: &Candidacy) -> VoteResponse<Types> {
        let is_free = self.wait_left().is_zero() && !self.net.file_age.is_outdated();
        let has_log = request.last_log_id >= self.log.last_id();
        if is_free && !has_log && self.net.is_witness.load(Relaxed) {
            self.outranks.notify_waiters();
        }
        VoteResponse::new(self.own_vote(), None, is_free && has_log)
    }

    /// Answers a request for a vote, once the vote is on the disk.
    pub(super) async fn vote(&self, request: Candidacy) -> Result<VoteResponse<Types>, RaftError<Types>> {
        let Candidacy { vote, last_log_id, by_transfer } = request;
        let term = vote.leader_id().term;
        let may =
            || !self.net.file_age.is_outdated() && self.promise.may_vote(term, by_transfer, Instant::now());
        // Also before the lock, so that a futile request holds up no leader.
        if may() {
            let _voting = self.voting.write().await;
            if may() {
                // A transfer by the present leader passes openraft's own lease, which is as long as its limit for saving a vote.
                let leadership_transfer_from =
                    Some(self.raft.with_raft_state(|state| *state.vote_ref()).await?);
                return self.raft.vote(VoteRequest { vote, last_log_id, leadership_transfer_from }).await;
            }
        }
        Ok(VoteResponse::new(self.own_vote(), None, false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_grows_with_failed_elections_and_with_the_time_of_a_sync() {
        let ms = Duration::from_millis;
        let timeouts = [0, 1, 2, 3, 99].map(|votes| election_timeout(ms(150), votes, ms(0)).as_millis());
        assert_eq!(timeouts, [0, 150, 300, 600, 4800]);
        assert_eq!(election_timeout(ms(150), 1, ms(1000)), ms(3150));
    }
}
