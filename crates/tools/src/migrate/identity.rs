//! Finds out whether a change at the target of a migration would also change its source.

use super::nodes::{primaries, shards};
use crate::connection::{InfoFacts, RemoteServer, probe_key};
use redoubt_client::remote::Frame;
use redoubt_config::host_and_port;
use redoubt_status::ServerInfo;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Time that a probe key gets to reach a source that is a replica, and the time between two looks.
const REPLICATION_DELAY: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(20);
/// Milliseconds after which a probe key expires, if this program is killed before it has deleted the key.
const PROBE_TTL_MS: &[u8] = b"10000";

fn describe(server: &mut RemoteServer) -> Result<ServerInfo, String> {
    Ok(server.info_of(&["server", "replication", "ha"])?)
}

/// Fails if both addresses reach one server, deployment or cluster, or if the source replicates the target.
///
/// A proxy may hide or invent the ids in INFO. So a key is also written at the target and looked for at the source, if the ids
/// leave a doubt or the caller is going to flush the target.
pub(super) fn refuse_same_data(
    from: &mut RemoteServer,
    to: &mut RemoteServer,
    flushes: bool,
) -> Result<(), String> {
    let both = format!("{} and {}", from.address.shown(), to.address.shown());
    let same = |why: &str| Err(format!("{both} reach the same data: {why}"));
    let mut sources = primaries(from)?;
    let described = sources.iter_mut().map(describe).collect::<Result<Vec<_>, _>>()?;
    let follows = described.iter().any(|source| source.is("role", "slave") || source.has("ha_follows"));
    let mut have_ids = described.iter().all(|source| source.has("run_id"));
    let mut targets = shards(to)?;
    for (target, _) in &mut targets {
        let (info, address) = (describe(target)?, target.host_and_port()?);
        have_ids &= info.has("run_id");
        if let Some(why) = described.iter().find_map(|source| relation(source, &info, &address)) {
            return same(why);
        }
    }
    if have_ids && !follows && !flushes {
        return Ok(());
    }
    for (target, slots) in &mut targets {
        let key = probe_key(b"redoubt", slots.first().map_or(0, |(first, _)| *first));
        match target.call(&[b"SET".as_slice(), &key, b"", b"PX", PROBE_TTL_MS])? {
            Frame::Error(error) if flushes && !have_ids => {
                return Err(format!(
                    "{both} may reach the same data: INFO has no run_id, and a trial write gets {error}"
                ));
            }
            Frame::Error(_) => continue,
            _ => {}
        }
        let seen = appears(&mut sources, &key, if follows { REPLICATION_DELAY } else { Duration::ZERO });
        target.call(&[b"DEL".as_slice(), &key])?;
        if seen? {
            return same("a key that is written at the target appears at the source");
        }
    }
    Ok(())
}

/// Returns how the source depends on the target at `address`, if their INFO shows that it does.
fn relation(source: &ServerInfo, target: &ServerInfo, address: &(String, u16)) -> Option<&'static str> {
    let share = |name: &str| source.field(name).is_some_and(|id| !id.is_empty() && target.is(name, id));
    if share("run_id") {
        return Some("they are one server");
    }
    if share("ha_cluster_id") {
        return Some("they are nodes of one deployment");
    }
    let resolve = |address: (String, u16)| address.to_socket_addrs().into_iter().flatten();
    let upstream: Vec<SocketAddr> =
        resolve((source.field("master_host")?.into(), source.field("master_port")?.parse().ok()?)).collect();
    let mut nodes = target
        .members()
        .into_iter()
        .filter_map(|node| host_and_port(&node.address))
        .chain([address.clone()])
        .flat_map(resolve);
    let follows =
        (share("master_replid") && target.is("role", "master")) || nodes.any(|node| upstream.contains(&node));
    follows.then_some("the source is a replica of the target")
}

/// True if one of the servers has the key, now or within `delay`.
fn appears(servers: &mut [RemoteServer], key: &[u8], delay: Duration) -> Result<bool, String> {
    let end = Instant::now() + delay;
    loop {
        for server in &mut *servers {
            if matches!(server.call(&[b"PTTL", key])?, Frame::Integer(0..)) {
                return Ok(true);
            }
        }
        if Instant::now() >= end {
            return Ok(false);
        }
        std::thread::sleep(LOOK);
    }
}
