//! Holds writes back while a node of the deployment cannot keep up with them (`redoubt_replication::WritePacer`).

use crate::role::process;
use crate::{Feed, Replicated, Replication};
use redoubt_config::Values;
use redoubt_ha::NodeId;
use redoubt_locks::Mutex;
use redoubt_replication::{CatchUpStage, PacedReplica, WritePacer};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The results of the last check of the replicas: whether all in-sync replicas are making progress, whether another is catching up
/// to join them, and whose turn it is to write.
#[derive(Default)]
pub(crate) struct ReplicaProgress {
    /// Every member of the in-sync set that lacks something is getting it.
    confirms: AtomicBool,
    /// True if a replica outside the in-sync set is catching up to join it.
    joins: AtomicBool,
    /// The unfit nodes, for which writes do not slow down.
    stood_down: Mutex<Vec<NodeId>>,
    /// For each client, its count of commands, and the number of the release of writes at which that count was new.
    served: Mutex<HashMap<u64, (u64, u64)>>,
}

impl Replicated {
    /// Returns the bytes that a node of the deployment may lack: the hard output limit of replicas, as far as memory allows.
    pub(crate) fn member_lag_max(&self, values: &Values) -> u64 {
        let hard = values.client_output_buffer_limit.replica.hard_bytes;
        self.memory.buffer_max(hard).max(values.replication.repl_backlog_size)
    }
}

/// Wakes the clients, first the one that has had no reply for the longest time. If the room is enough for only one write, the clients
/// take turns that way.
fn wake_in_turn(shared: &Replicated) {
    let mut served = shared.replication.primary.progress.served.lock();
    let round = served.values().map(|(_, round)| *round).max().unwrap_or(0) + 1;
    let mut clients = Vec::from_iter(shared.clients.iter().map(|client| {
        let commands = client.commands.load(Relaxed);
        let unserved = served.get(&client.id).filter(|(before, _)| *before == commands);
        ((commands, unserved.map_or(round, |(_, since)| *since)), Arc::clone(&client))
    }));
    *served = clients.iter().map(|(mark, client)| (client.id, *mark)).collect();
    drop(served);
    clients.sort_unstable_by_key(|((_, since), client)| (*since, client.id));
    clients.iter().for_each(|(_, client)| client.mailbox.wake());
}

impl Replication {
    /// Checks the progress of this server's replicas, and admits as many writes as it allows.
    pub(super) fn keep_pace(&self, shared: &Replicated, values: &Values, pace: &mut WritePacer) {
        let hard = values.client_output_buffer_limit.replica.hard_bytes;
        let limit = shared.member_lag_max(values) / 4 * 3;
        let leads = self.deployment.role().leads();
        let feeds = if leads { self.feeds() } else { Vec::new() };
        let (exempt, followers): (Vec<_>, Vec<_>) = feeds.iter().partition(|feed| self.is_exempt(feed));
        let [exempt, followers] = [exempt, followers]
            .map(|feeds| Vec::from_iter(feeds.into_iter().filter_map(|feed| self.follower(shared, feed))));
        let (now, end) = (self.now_ms(), shared.log.end());
        let ceiling = pace.ceiling(now, end, limit, &followers, &exempt).filter(|_| hard != 0);
        if self.backlog.limit(ceiling, end) {
            wake_in_turn(shared);
        }
        let moves = |one: &PacedReplica| !pace.has_stopped(now, one.id);
        let (members, others): (Vec<&PacedReplica>, Vec<&PacedReplica>) =
            followers.iter().partition(|one| one.stage == CatchUpStage::InSync);
        let confirms = members.len() + 1 >= self.deployment.in_sync_count()
            && members.into_iter().all(|one| one.place >= end || moves(one));
        self.primary.progress.confirms.store(leads && confirms, Relaxed);
        self.primary.progress.joins.store(others.into_iter().any(moves), Relaxed);
    }

    /// True if all lagging in-sync replicas are making progress, so that held replies wait only for the transfer, which
    /// may be long for a large value.
    pub fn is_confirming(&self) -> bool {
        self.primary.progress.confirms.load(Relaxed)
    }

    /// True if all replicas of the in-sync set have acknowledged this offset.
    pub fn has_reached_in_sync(&self, offset: u64) -> bool {
        let has_reached = |feed: &&Arc<Feed>| {
            let member = feed.peer().member.map(|member| process(&member));
            member.is_some_and(|member| self.deployment.is_in_sync(member)) && feed.received() >= offset
        };
        self.feeds().iter().filter(has_reached).count() + 1 >= self.deployment.in_sync_count()
    }

    /// Sets the nodes that are unfit beside a better copy. They catch up only if they are fast enough by themselves.
    pub fn set_stood_down(&self, nodes: Vec<NodeId>) {
        *self.primary.progress.stood_down.lock() = nodes;
    }

    /// True while another node is copying the data from this one.
    pub fn is_copied(&self) -> bool {
        self.primary.progress.joins.load(Relaxed)
    }

    /// True for an unfit node outside of the in-sync set. A sick machine must not slow the healthy ones.
    fn is_exempt(&self, feed: &Feed) -> bool {
        feed.peer().member.map(|member| process(&member)).is_some_and(|process| {
            !self.deployment.is_in_sync(process)
                && self.primary.progress.stood_down.lock().contains(&process.node)
        })
    }

    fn follower(&self, shared: &Replicated, feed: &Feed) -> Option<PacedReplica> {
        let process = process(&feed.peer().member?);
        let (place, mut sent) = feed.reached()?;
        let is_in_sync = self.deployment.is_in_sync(process);
        // A replica that has used SYNC acknowledges nothing.
        if !feed.peer().psync {
            return None;
        }
        let stage = if !feed.is_online() {
            let (done, all) = shared.snapshots.running().map_or((1, 1), |running| running.keys);
            CatchUpStage::Copies(done, all)
        } else if is_in_sync {
            // Replies wait only until it has received a write.
            sent += feed.received();
            CatchUpStage::InSync
        } else if self.primary.spared.lock().contains(&process) {
            CatchUpStage::Spared
        } else if feed.is_loading() {
            sent = feed.client().net_in.load(Relaxed);
            CatchUpStage::Loads
        } else {
            CatchUpStage::CatchesUp
        };
        Some(PacedReplica { id: feed.client().id, place, sent, stage })
    }
}
