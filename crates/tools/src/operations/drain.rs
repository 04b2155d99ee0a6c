//! The part of `remove-node` that follows a drain. It shows the nodes' own plan, and ends with their reason if that cannot be carried out.

use super::{DRAIN, POLL, REPLY_TIMEOUT, RemoveOptions, checks, counted_members, find};
use crate::connection::{InfoFacts, RemoteError, RemoteServer};
use crate::error::ToolError;
use crate::progress::ProgressLine;
use redoubt_status::{NodeStatus, ServerInfo};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Time for which an obstacle may last in a drain that has begun, as during a failover.
const OBSTACLE_MAX: Duration = Duration::from_secs(15);

/// The way in which a drain has ended.
enum DrainEnd {
    Done,
    /// Its plan is impossible or lowers the protection of slots, for this reason.
    Refused(String),
    /// The drain has stopped for this reason, and goes on once that is mended.
    Stuck(String),
}

/// Names a node in `cluster-drain`, and asks `connect` for the progress until `is_done`.
fn follow(
    options: &RemoveOptions,
    node: &NodeStatus,
    connect: impl Fn() -> Result<RemoteServer, ToolError>,
    is_done: impl Fn(&ServerInfo) -> Result<bool, ToolError>,
) -> Result<DrainEnd, ToolError> {
    connect()?.with_timeout(REPLY_TIMEOUT)?.run(&["CONFIG", "SET", DRAIN, &node.id])?;
    let (began, mut progress, mut last_clear, mut plan) =
        (Instant::now(), ProgressLine::new(), None, String::new());
    while began.elapsed() < options.wait {
        let mut connection = connect()?;
        if connection.setting(DRAIN)? != node.id {
            return Err(ToolError::Unhealthy(format!("another client has changed {DRAIN}")));
        }
        let info = connection.info("ha")?;
        let (own, shortfall) = (info.get("ha_layout_obstacle"), info.get("ha_layout_shortfall"));
        if last_clear.is_none() && !own.is_empty() {
            return Ok(DrainEnd::Refused(own.into()));
        }
        // Later plans compare with layouts that are on their way. Only a lack of memory shows late.
        let is_short = !shortfall.is_empty() && (last_clear.is_none() || info.has("ha_layout_shards_min"));
        if is_short && !options.force && !node.down {
            return Ok(DrainEnd::Refused(format!(
                "without {}, {shortfall}. Add a node first, or give --force",
                node.address
            )));
        }
        if is_done(&info)? {
            return Ok(DrainEnd::Done);
        }
        if plan.is_empty() && !info.get("ha_layout_plan").is_empty() {
            println!("Plan: {}.", info.get("ha_layout_plan"));
        }
        info.get("ha_layout_plan").clone_into(&mut plan);
        // Only the primary that is to give slots away knows why they stay.
        let primaries = info.members().into_iter().filter(|member| member.leads && !member.down);
        let infos = Vec::from_iter(
            primaries.filter_map(|primary| options.node.connect_to(&primary).ok()?.info("ha").ok()),
        );
        if let Some(bytes) =
            infos.iter().filter_map(|info| info.number("ha_slots_lacking_bytes")).find(|bytes| *bytes > 0)
        {
            return Ok(DrainEnd::Stuck(format!("the other shards lack {bytes} bytes. Raise maxmemory")));
        }
        let obstacle =
            infos.iter().map(|info| info.get("ha_layout_obstacle")).chain([own]).find(|why| !why.is_empty());
        let since = *last_clear.get_or_insert(began);
        match obstacle {
            Some(why) if since.elapsed() > OBSTACLE_MAX => return Ok(DrainEnd::Stuck(why.into())),
            Some(why) => plan = format!("{plan}. Held up: {why}"),
            None => last_clear = Some(Instant::now()),
        }
        progress.tell(|| format!("After {} s: {plan}", began.elapsed().as_secs()));
        std::thread::sleep(POLL);
    }
    let left = if plan.is_empty() { plan } else { format!(" (left: {plan})") };
    Err(ToolError::TimedOut(format!("the other nodes have taken over from {}{left}", node.address)))
}

/// Waits until nothing depends on a running node, and sends it SHUTDOWN. With `is_repeated` an earlier command has begun the drain.
pub(super) fn stop_when_drained(
    options: &RemoveOptions,
    node: &NodeStatus,
    is_cluster: bool,
    is_repeated: bool,
) -> Result<(), ToolError> {
    let connect = || options.node.connect_to(node);
    let is_done = |info: &ServerInfo| {
        let (now, members) = (find(info, &node.id)?, counted_members(info));
        // In earlier versions the primary of a shard without slots keeps its vote.
        let is_free = if is_cluster {
            info.get("ha_nodes_draining") == "0" && (now.leads || !now.is_voter)
        } else {
            !now.is_voter
        };
        let mut others = members.iter().filter(|other| other.id != node.id);
        if !is_free || others.clone().any(NodeStatus::is_behind) {
            return Ok(false);
        }
        others.try_for_each(|other| options.node.connect_to(other).map(drop))?;
        checks::removal_obstacle(&now, &members, is_cluster, None, options.force)
            .map_or(Ok(true), |why| Err(ToolError::Unhealthy(why)))
    };
    let error = match follow(options, node, connect, is_done) {
        Ok(DrainEnd::Done) => {
            // SHUTDOWN has no reply unless it fails. The caller waits until the others miss the node.
            return match connect()?.with_timeout(options.wait)?.run(&["SHUTDOWN"]) {
                Err(refusal @ RemoteError::Refused { .. }) => Err(refusal.into()),
                _ => Ok(()),
            };
        }
        Ok(DrainEnd::Refused(why)) if !is_repeated => {
            connect()?.with_timeout(REPLY_TIMEOUT)?.run(&["CONFIG", "SET", DRAIN, ""])?;
            return Err(ToolError::Unhealthy(format!("{why}. The node stays")));
        }
        Ok(DrainEnd::Refused(why) | DrainEnd::Stuck(why)) => ToolError::Unhealthy(why),
        Err(error) => error,
    };
    eprintln!(
        "{} is not removed. Repeat the command, or keep the node with CONFIG SET {DRAIN} \"\".",
        node.address
    );
    Err(error)
}

/// Has a cluster that forms by itself restore the copy that a dead node held, as far as it can. One that returns meanwhile is stopped.
pub(super) fn make_up_for(options: &RemoveOptions, node: &NodeStatus) -> Result<(), ToolError> {
    let connect = || options.node.connect();
    let info = connect()?.info("ha")?;
    let members = info.members();
    let build = |member: &NodeStatus| {
        Some(options.node.connect_to(member).ok()?.info("server").ok()?.get("redis_build_id").to_owned())
    };
    // During an upgrade the Raft leader may not take the steps of the plan.
    let builds = BTreeSet::from_iter(members.iter().filter(|member| !member.down).map(build));
    if builds.len() > 1 || info.has("ha_layout_manual") {
        return Ok(());
    }
    // Earlier versions have no plan, and may wait for a dead node for ever.
    let is_done = |info: &ServerInfo| Ok(info.get("ha_nodes_draining") == "0" || !info.has("ha_layout_plan"));
    if let DrainEnd::Refused(why) | DrainEnd::Stuck(why) = follow(options, node, connect, is_done)? {
        eprintln!("The copy that {} held is not restored: {why}.", node.address);
    }
    let members = connect()?.info("ha")?.members();
    let returned = members.iter().find(|member| member.id == node.id && !member.down);
    returned.map_or(Ok(()), |node| stop_when_drained(options, node, true, true))
}
