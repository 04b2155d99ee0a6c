//! The server's current role, and its readiness.

use crate::role::reported_role;
use crate::state::Shared;
use redoubt_replicator::ReportedRole;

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
