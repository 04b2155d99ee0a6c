//! Liveness and readiness probes. They take no lock that a command may hold.

use redoubt_deployment::Shared;
use redoubt_deployment::ha::Ha;
use std::time::{Duration, Instant};

/// A node that has heard of no deployment for so long is about to begin one: whoever starts nodes one after the other, each when the
/// one before is ready, has to go on.
const FOUNDING: Duration = Duration::from_secs(10);

/// Liveness: checks that the server has had no fatal error, regardless of its data.
pub(super) fn is_alive(shared: &Shared) -> Result<(), &str> {
    shared.failure().map_or(Ok(()), Err)
}

/// Readiness: checks that this node has all data, so that clients may be sent here and the next node may be restarted.
pub(super) fn is_ready(shared: &Shared, started: Instant) -> Result<(), &'static str> {
    if shared.loading.is_on() {
        return Err("loading the data");
    }
    match &shared.ha {
        Some(ha) => is_in_sync(ha, started).and_then(|()| takes_writes(shared, ha, started)),
        None if leads_alone(shared) => Ok(()),
        None => match shared.replication.link_role(|(_, _, state)| state == "connected") {
            Some(true) => Ok(()),
            _ => Err("not in sync with the primary"),
        },
    }
}

/// True if a standalone server is no replica and is not configured to become one. A replica starts following only after
/// loading its data.
fn leads_alone(shared: &Shared) -> bool {
    !shared.follows() && shared.values().replication.replicaof.is_empty()
}

fn is_in_sync(ha: &Ha, started: Instant) -> Result<(), &'static str> {
    let view = ha.view();
    if view.cluster.is_none() {
        return if started.elapsed() > FOUNDING { Ok(()) } else { Err("looking for the deployment") };
    }
    if view.is_cut_off {
        return Err("a majority of the deployment's nodes cannot be reached");
    }
    match view.shard() {
        None if view.topology.shards.is_empty() => Err("the deployment has no primary yet"),
        // A spare node of a cluster.
        None => Ok(()),
        Some(shard) if shard.is_in_sync(view.me) => Ok(()),
        Some(_) => Err("not in sync with the primary"),
    }
}

/// Checks whether writes succeed, for a node that has just started. Later a lack of replicas does not make the node unready: reads
/// go on, and a rolling restart does not wait for nodes that are yet to start.
fn takes_writes(shared: &Shared, ha: &Ha, started: Instant) -> Result<(), &'static str> {
    let view = ha.view();
    match view.cluster.is_none() || started.elapsed() > FOUNDING {
        false if !view.takes_writes(&shared.values().ha.cluster) => Err("writes wait for more copies"),
        _ => Ok(()),
    }
}

pub(super) fn is_primary(shared: &Shared) -> Result<(), &'static str> {
    let serves = match &shared.ha {
        Some(ha) => ha.gate.is_serving(),
        None => leads_alone(shared),
    };
    match serves {
        true if shared.loading.is_on() => Err("loading the data"),
        true => Ok(()),
        false => Err("not the primary"),
    }
}

pub(super) fn is_replica(shared: &Shared, started: Instant) -> Result<(), &'static str> {
    match is_primary(shared) {
        Ok(()) => Err("the primary"),
        Err(_) => is_ready(shared, started),
    }
}
