//! The server's current role, and notifications of its changes.

use crate::ha::View;
use crate::role::reported_role;
use crate::state::Shared;
use redoubt_os::wait::{block_on, within};
use redoubt_replicator::ReportedRole;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Role of an embedded server, as reported to its program: primary, replica, or undecided during an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// The server accepts writes.
    Primary,
    /// The server follows a primary.
    Replica,
    /// Its deployment has no primary that it could be or follow, or is about to get one.
    Undecided,
}

pub(crate) fn role(shared: &Shared) -> NodeRole {
    match reported_role(shared) {
        ReportedRole::Primary => NodeRole::Primary,
        ReportedRole::Replica => NodeRole::Replica,
        ReportedRole::Lonely { .. } => NodeRole::Undecided,
    }
}

/// Waits until reads and writes are answered through this server. False if the server ends first.
pub(crate) async fn ready(shared: &Shared) -> bool {
    let serves = async {
        // The senders are parts of `shared`, so neither wait fails.
        let _ = shared.loading.watch().wait_for(|is_on| !is_on).await;
        if let Some(ha) = &shared.ha {
            let cluster = &shared.values().ha.cluster;
            let _ = ha.watch().wait_for(|view| view.is_ready(cluster)).await;
        }
    };
    let mut stop = shared.stop.subscribe();
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => false,
        () = serves => true,
    }
}

/// An iterator over the roles that an embedded server takes. The first is its current role; it ends with the server.
pub struct RoleChanges {
    shared: Arc<Shared>,
    last: Option<NodeRole>,
    alone: watch::Receiver<()>,
    deployment: Option<watch::Receiver<Arc<View>>>,
    stop: watch::Receiver<bool>,
}

impl RoleChanges {
    pub(crate) fn new(shared: &Arc<Shared>) -> RoleChanges {
        RoleChanges {
            last: None,
            alone: shared.replication.changes(),
            deployment: shared.ha.as_ref().map(|ha| ha.watch()),
            stop: shared.stop.subscribe(),
            shared: Arc::clone(shared),
        }
    }

    /// The next role; nothing once the server has ended. Nothing is lost if the future is dropped.
    pub async fn changed(&mut self) -> Option<NodeRole> {
        loop {
            if *self.stop.borrow() {
                return None;
            }
            let role = role(&self.shared);
            if self.last != Some(role) {
                self.last = Some(role);
                return self.last;
            }
            let deployment = async {
                match &mut self.deployment {
                    Some(views) => views.changed().await.is_ok(),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = deployment => {}
                _ = self.alone.changed() => {}
                _ = self.stop.changed() => {}
            }
        }
    }

    /// The next role, if it changes in time.
    pub fn next_within(&mut self, limit: Duration) -> Option<NodeRole> {
        within(Some(limit), self.changed()).flatten()
    }
}

impl Iterator for RoleChanges {
    type Item = NodeRole;

    fn next(&mut self) -> Option<NodeRole> {
        block_on(self.changed())
    }
}
