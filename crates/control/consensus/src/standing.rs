//! Derives a node's Raft status from openraft's metrics: the leader, and the last quorum confirmation in lease time.

use super::clock::ClockConverter;
use super::elections::Elections;
use super::network::RaftTransport;
use super::ticker::RaftTicker;
use super::types::Types;
use openraft::RaftMetrics;
use openraft::type_config::alias::{SerdeInstantOf, StoredMembershipOf, WatchReceiverOf};
use openraft::type_config::async_runtime::Instant as _;
use openraft::type_config::async_runtime::WatchReceiver;
pub use redoubt_ha::group::Standing;
use redoubt_ha::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::watch::Sender;

/// Publishes the Raft status until the node stops.
pub(super) async fn watch(
    mut metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    net: Arc<RaftTransport>,
    elections: Arc<Elections>,
    mut ticker: RaftTicker,
    tell: Sender<Standing>,
) {
    let clock = ClockConverter::new();
    loop {
        let known = RaftSummary::of(&metrics.borrow_watched(), &net);
        clock.observe();
        let new = {
            let metrics = metrics.borrow_watched();
            let before = tell.borrow();
            read(&metrics, leads(&metrics, &net), &before, &elections, &clock)
        };
        if new.failed.is_some() && tell.borrow().failed.is_none() {
            net.stop();
        }
        if tell.borrow().term != new.term {
            tracing::debug!("Raft term {}, leader {:?}", new.term, new.leader);
        }
        tell.send_if_modified(|standing| {
            let is_new = *standing != new;
            *standing = new;
            is_new
        });
        if !next(&mut metrics, &net, &known, &mut ticker).await {
            return end(&tell);
        }
    }
}

/// Sends heartbeats until the standing has to be read again. On a leader that is whenever a quorum has answered one, and
/// at every second one without that. False once there is no openraft any more.
async fn next(
    metrics: &mut WatchReceiverOf<Types, RaftMetrics<Types>>,
    net: &RaftTransport,
    known: &RaftSummary,
    ticker: &mut RaftTicker,
) -> bool {
    let mut beats = 0;
    loop {
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return false },
            () = ticker.due() => {
                ticker.beat(known.leads).await;
                beats += u32::from(known.leads);
            }
        }
        let metrics = metrics.borrow_watched();
        if beats > u32::from(!is_only_voter(&metrics)) || RaftSummary::of(&metrics, net) != *known {
            return true;
        }
    }
}

/// True if this node is the leader. One that was elected before it learned that its file is outdated is none.
fn leads(metrics: &RaftMetrics<Types>, net: &RaftTransport) -> bool {
    metrics.state.is_leader() && metrics.running_state.is_ok() && !net.file_age.is_outdated()
}

fn is_only_voter(metrics: &RaftMetrics<Types>) -> bool {
    metrics.membership_config.voter_ids().eq([metrics.id])
}

fn end(tell: &Sender<Standing>) {
    tell.send_modify(|standing| {
        standing.failed.get_or_insert_with(|| "it has ended".into());
        (standing.leads, standing.quorum) = (false, None);
    });
}

/// An extract of openraft's metrics that is compared to detect a change: term, leader, quorum time and log indexes,
/// without the progress of the other nodes and the times of their answers.
#[derive(Debug, PartialEq, Eq)]
struct RaftSummary {
    term: u64,
    leader: Option<u64>,
    leads: bool,
    quorum: Option<SerdeInstantOf<Types>>,
    runs: bool,
    /// Indexes of the memberships, of the last entry, and of the last that was applied.
    indexes: [Option<u64>; 4],
}

impl RaftSummary {
    fn of(metrics: &RaftMetrics<Types>, net: &RaftTransport) -> RaftSummary {
        let index = |membership: &StoredMembershipOf<Types>| membership.log_id().map(|id| id.index);
        RaftSummary {
            term: metrics.current_term,
            leader: metrics.current_leader,
            leads: leads(metrics, net),
            quorum: metrics.last_quorum_acked,
            runs: metrics.running_state.is_ok(),
            indexes: [
                index(&metrics.membership_config),
                index(&metrics.committed_membership_config),
                metrics.last_log_index,
                metrics.last_applied.map(|id| id.index),
            ],
        }
    }
}

fn read(
    metrics: &RaftMetrics<Types>,
    leads: bool,
    before: &Standing,
    elections: &Elections,
    clock: &ClockConverter,
) -> Standing {
    let failed = metrics.running_state.as_ref().err().map(ToString::to_string);
    let leader = metrics.current_leader.map(NodeId).filter(|_| failed.is_none());
    let is_elected = leads && !(before.leads && before.term == metrics.current_term);
    let is_another = leader.is_some() && leader != before.leader && leader != Some(NodeId(metrics.id));
    let was_transfer = (is_elected || is_another) && elections.promise.elected();
    let membership = &metrics.membership_config;
    let quorum = quorum_acked(metrics).filter(|at| leads && elections.promise_as_leader(&metrics.vote, *at));
    let quorum = quorum.map(|at| clock.time_of(at));
    let voters: BTreeSet<NodeId> = membership.voter_ids().map(NodeId).collect();
    let is_committed = metrics.membership_config == metrics.committed_membership_config;
    let is_joint = membership.get_joint_config().len() > 1;
    let all = membership.nodes().map(|(node, _)| NodeId(*node));
    let matched = metrics.replication.iter().flatten();
    Standing {
        leader,
        term: metrics.current_term,
        leads,
        by_transfer: leads && if is_elected { was_transfer } else { before.by_transfer },
        // It only moves forward, whatever rounding does.
        quorum: quorum.max(before.quorum.filter(|_| leads && !is_elected)),
        learners: all.filter(|node| !voters.contains(node)).collect(),
        voters,
        settled: is_committed && !is_joint,
        half_changed: is_committed && is_joint,
        matched: matched.map(|(node, id)| (NodeId(*node), id.map_or(0, |id| id.index))).collect(),
        answered: answered(metrics, clock).filter(|_| leads).unwrap_or_default(),
        last: metrics.last_log_index.unwrap_or(0),
        applied: metrics.last_applied.map_or(0, |id| id.index),
        failed,
    }
}

/// Returns the send time of the last heartbeat that a quorum answered.
fn quorum_acked(metrics: &RaftMetrics<Types>) -> Option<Instant> {
    if is_only_voter(metrics) {
        // A quorum of one agrees with itself; openraft tells of answers only.
        return Some(Instant::now());
    }
    Instant::now().checked_sub(metrics.last_quorum_acked?.elapsed())
}

fn answered(metrics: &RaftMetrics<Types>, clock: &ClockConverter) -> Option<BTreeMap<NodeId, Time>> {
    let of = |(node, at): (&u64, &Option<_>)| {
        let at: &SerdeInstantOf<Types> = at.as_ref()?;
        Some((NodeId(*node), clock.time_of(Instant::now().checked_sub(at.elapsed())?)))
    };
    Some(metrics.heartbeat.as_ref()?.iter().filter_map(of).collect())
}
