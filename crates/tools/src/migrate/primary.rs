//! Finds the primary of a deployment from the address of any node, or of a balancer in front of the nodes.
//!
//! Each connection through a balancer may reach another node, and on the service port each node says `role:master`. So only
//! `INFO ha` counts, and only for the connection that has asked.

use super::info::{has, is_other_node, members};
use redoubt_server::remote::{Client, Remote, fields};
use std::io;
use std::iter::repeat_n;
use std::time::{Duration, Instant};

/// Further connections to the given address before the one that the primary announces, which may be out of reach from here.
/// They cover a round-robin balancer with five nodes.
const FIRST_TRIES: usize = 4;
/// Connections to the given address after that, for a balancer that chooses at random.
const LAST_TRIES: usize = 28;
/// Time after which no further connection is tried.
const SEARCH: Duration = Duration::from_secs(30);

/// Returns a connection to the primary, and the address that has led there. Returns one to `given` itself if that is a single
/// server or a node of a cluster, or if no primary answers.
pub(super) fn connect(
    remote: &Remote,
    given: (String, u16),
    timeout: Duration,
) -> io::Result<(Client, (String, u16))> {
    let ask = |(host, port): &(String, u16)| {
        let mut client = remote.connect(host, *port, timeout)?;
        client.call(&["INFO", "ha"]).map(|reply| (client, fields(&reply)))
    };
    let (mut first, ha) = ask(&given)?;
    if !is_other_node(&ha) || has(&fields(&first.call(&["INFO", "cluster"])?), "cluster_enabled", "1") {
        return Ok((first, given));
    }
    let (again, began) = (|count| repeat_n(given.clone(), count), Instant::now());
    let addresses = again(FIRST_TRIES).chain(members(&ha, ",role=primary,")).chain(again(LAST_TRIES));
    // These stay open, so that a balancer which counts connections goes on to the next node.
    let mut others = Vec::new();
    for address in addresses.take_while(|_| began.elapsed() < SEARCH) {
        let Ok((client, own)) = ask(&address) else { continue };
        // Seen through a tunnel, an announced address may lead to a stranger.
        let is_member = address == given || own.get("ha_cluster_id") == ha.get("ha_cluster_id");
        if is_member && has(&own, "ha_role", "primary") {
            return Ok((client, address));
        }
        others.push(client);
    }
    // INFO replication is to show the real role. A version that refuses this has no service port.
    first.call(&["REPLCONF", "service-view", "no"])?;
    Ok((first, given))
}
