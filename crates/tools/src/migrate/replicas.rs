//! The replicas of a Redis, a Valkey or a single server. Settings are not replicated, so each needs its own fence for the case that
//! it is promoted. The nodes of a deployment share theirs.

use super::command_probe;
use super::fence::{is_fenced, lift_fence};
use crate::connection::{InfoFacts, RemoteServer};
use redoubt_status::{ServerInfo, parts};
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for each replica. The address that it announces may be out of reach from here.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the replicas of a server and those of its replicas, or for each the reason why its fence cannot be changed from here.
pub(super) fn list(server: &mut RemoteServer) -> Result<Vec<Result<RemoteServer, String>>, String> {
    if server.is_deployment()? {
        return Ok(Vec::new());
    }
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    let mut primaries = vec![server.info_of(&["server", "replication"])?];
    while let Some(primary) = primaries.pop() {
        for address in addresses(&primary).into_iter().filter(|address| seen.insert(address.clone())) {
            let replica = server.at(address);
            match describe(&replica, &primary) {
                // A standby takes writes only if its operator promotes it.
                Ok(info) if info.is("ha_enabled", "1") => {}
                Ok(info) => {
                    primaries.push(info);
                    found.push(Ok(replica));
                }
                Err(why) => found.push(Err(why)),
            }
        }
    }
    Ok(found)
}

/// Returns the addresses that the replicas of a server announce. One without a port, such as this program, is no server.
fn addresses(primary: &ServerInfo) -> Vec<(String, u16)> {
    let lines = primary.fields().filter(|(name, _)| name.starts_with("slave")).map(|(_, line)| parts(line));
    let addresses =
        lines.filter_map(|line| Some((line.get("ip")?.to_string(), line.get("port")?.parse().ok()?)));
    addresses.filter(|(_, port)| *port != 0).collect()
}

/// Returns the INFO of a replica. Fails unless it follows this primary and allows a fence.
fn describe(replica: &RemoteServer, primary: &ServerInfo) -> Result<ServerInfo, String> {
    let mut connection = replica.open_within(TIMEOUT)?;
    let info = connection.info_of(&["server", "replication", "ha"])?;
    if info.is("ha_enabled", "1") {
        return Ok(info);
    }
    // A replica has the id only after its first sync.
    let is_syncing = info.is("master_link_status", "down") && info.is("master_port", primary.get("tcp_port"));
    if !(info.is("role", "slave") && (is_syncing || info.is("master_replid", primary.get("master_replid")))) {
        return Err(format!("{} leads to another server from here", replica.shown()));
    }
    command_probe::refusal(&mut connection, &command_probe::FENCE)?.map_or(Ok(info), Err)
}

/// Lifts the fences that an earlier copy has left on the replicas of a server that is to take over.
pub(super) fn lift_fences(server: &mut RemoteServer) -> Result<(), String> {
    for replica in list(server)? {
        match replica {
            Ok(mut replica) => {
                if is_fenced(&mut replica)? {
                    lift_fence(&mut replica, &[])?;
                    replica.keep_settings()?;
                }
            }
            Err(why) => println!("A replica keeps the fence of an earlier copy, if it has one: {why}"),
        }
    }
    Ok(())
}
