//! Liveness and readiness probes. They take no lock that a command may hold.

use super::stuck_workers::StuckWorkers;
use crate::state::Shared;

/// Liveness: checks that the server has had no fatal error and that no worker is stuck, regardless of its data.
pub(super) fn is_alive<'s>(shared: &'s Shared, stuck: &StuckWorkers) -> Result<(), &'s str> {
    if stuck.any() {
        return Err("a thread that serves clients is stuck");
    }
    shared.failure().map_or(Ok(()), Err)
}

/// Readiness: checks that this node has all data, so that clients may be sent here and the next node may be restarted.
pub(super) fn is_ready(shared: &Shared) -> Result<(), &'static str> {
    if shared.loading.is_on() {
        return Err("loading the data");
    }
    match &shared.ha {
        Some(ha) => ha.readiness(),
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

pub(super) fn is_replica(shared: &Shared) -> Result<(), &'static str> {
    match is_primary(shared) {
        Ok(()) => Err("the primary"),
        Err(_) => is_ready(shared),
    }
}
