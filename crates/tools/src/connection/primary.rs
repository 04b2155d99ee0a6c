//! Finds the primary of a deployment from the address of any node, or of a balancer in front of the nodes.
//!
//! Each connection through a balancer may reach another node, and on the service port each node says `role:master`. So only
//! `INFO ha` counts, and only for the connection that has asked.

use super::{InfoFacts, RemoteError, RemoteServer};
use std::iter::repeat_n;
use std::time::{Duration, Instant};

/// Further connections to the given address before the one that the primary announces, which may be out of reach from here.
/// These tries cover a round-robin balancer with five nodes.
const FIRST_TRIES: usize = 4;
/// Connections to the given address after that, for a balancer that chooses at random.
const LAST_TRIES: usize = 28;
/// Time after which no further connection is tried.
const SEARCH: Duration = Duration::from_secs(30);

/// Returns an open connection to the primary, with the address that has led there. Returns one to the given address itself if that
/// is a single server or a node of a cluster, or if no primary answers.
pub(super) fn find(server: &RemoteServer) -> Result<RemoteServer, RemoteError> {
    let ask = |server: RemoteServer| {
        let mut connection = server.open()?;
        connection.info("ha").map(|ha| (connection, ha))
    };
    let given = server.host_and_port()?;
    let (mut first, ha) = ask(server.at(given.clone()))?;
    if !ha.is_other_node() || first.is_cluster()? {
        return Ok(first);
    }
    let (again, began) =
        (|count| repeat_n(given.clone(), count).map(|given| server.at(given)), Instant::now());
    let announced = ha.members().into_iter().filter(|node| node.leads).map(|node| server.at_member(&node));
    // These stay open, so that a balancer which counts connections goes on to the next node.
    let mut others = Vec::new();
    for next in
        again(FIRST_TRIES).chain(announced).chain(again(LAST_TRIES)).take_while(|_| began.elapsed() < SEARCH)
    {
        let Ok((connection, own)) = ask(next) else { continue };
        // Seen through a tunnel, an announced address may lead to a stranger.
        let is_member =
            connection.address == first.address || own.field("ha_cluster_id") == ha.field("ha_cluster_id");
        if is_member && own.is("ha_role", "primary") {
            return Ok(connection);
        }
        others.push(connection);
    }
    // INFO replication is to show the real role. A version that refuses this has no service port.
    first.call(&super::ORDINARY_VIEW)?;
    Ok(first)
}
