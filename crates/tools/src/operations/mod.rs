//! `failover`, `remove-node` and `promote`: each checks first, and then waits for its result.

mod checks;
mod drain;

use crate::connection::{InfoFacts, NodeOptions, RefusalKind, RemoteServer, seconds};
use crate::error::ToolError;
use crate::progress::ProgressLine;
use redoubt_client::remote::text;
use redoubt_config::host_and_port;
use redoubt_status::{NodeStatus, ServerInfo, verdict};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Time between two looks at a change that is under way.
const POLL: Duration = Duration::from_millis(100);
/// Time for a command that waits for the deployment.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// The setting that moves the votes and the slots of nodes away.
const DRAIN: &str = "cluster-drain";
/// The setting that lets those slots evict keys.
const MAY_EVICT: &str = "cluster-moves-may-evict";

/// Options of `failover`.
#[derive(Debug, clap::Args)]
pub(crate) struct FailoverOptions {
    /// The new primary, by address or id [default: a replica in the shard of the node at -h]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

/// Options of `remove-node`.
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveOptions {
    /// The node, by address or id, as status shows them
    #[arg(value_name = "NODE")]
    name: String,
    /// Remove a running node although fewer than three are left, slots lose protection, or a cache evicts keys
    #[arg(long)]
    force: bool,
    /// The time for each step, such as the move of the node's slots
    #[arg(long, value_name = "SECONDS", default_value = "3600", value_parser = seconds)]
    wait: Duration,
    #[command(flatten)]
    node: NodeOptions,
}

/// Options of `promote`.
#[derive(Debug, clap::Args)]
pub(crate) struct PromoteOptions {
    /// Promote the standby although its source answers. Both then take writes
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    node: NodeOptions,
}

/// Connects to a node that reaches a majority, and returns its INFO ha too.
fn open(options: &NodeOptions) -> Result<(RemoteServer, ServerInfo), ToolError> {
    let mut connection = options.connect()?;
    let info = connection.info("ha")?;
    match info.get("ha_majority") {
        "1" => Ok((connection.with_timeout(REPLY_TIMEOUT)?, info)),
        "0" => {
            Err(ToolError::Unsafe(format!("{} reaches no majority of its deployment", connection.shown())))
        }
        _ => Err(ToolError::Usage(format!("{} is no node of a deployment", connection.shown()))),
    }
}

/// Finds the one member with this id, address, host, or first label of its host.
fn find(info: &ServerInfo, name: &str) -> Result<NodeStatus, ToolError> {
    let (members, name) = (info.members(), name.to_ascii_lowercase());
    let is_named = |node: &&NodeStatus| {
        let host = host_and_port(&node.address).unwrap_or_default().0;
        let label = host.split('.').next().filter(|label| label.parse::<u8>().is_err()).unwrap_or(&host);
        name.starts_with(&node.id)
            || [&*node.address, &host, label].iter().any(|known| known.eq_ignore_ascii_case(&name))
    };
    let mut found = Vec::from_iter(members.iter().filter(is_named));
    if found.is_empty() {
        let resolve =
            |address: &str| Vec::<SocketAddr>::from_iter(address.to_socket_addrs().into_iter().flatten());
        let named = resolve(&name);
        found.extend(
            members
                .iter()
                .filter(|node| named.iter().any(|address| resolve(&node.address).contains(address))),
        );
    }
    let all = Vec::from_iter(members.iter().map(|node| format!("{} ({})", node.address, node.id))).join(", ");
    match found[..] {
        [node] => Ok(node.clone()),
        [] => Err(ToolError::Usage(format!("{name} is no member. The members are {all}"))),
        _ => Err(ToolError::Usage(format!("{name} fits several members. Name one by its id: {all}"))),
    }
}

fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Result<Option<T>, ToolError>,
) -> Result<T, ToolError> {
    let (began, mut progress) = (Instant::now(), ProgressLine::new());
    while began.elapsed() < limit {
        if let Some(result) = look()? {
            return Ok(result);
        }
        progress.tell(|| format!("Waiting until {what} ({} s)", began.elapsed().as_secs()));
        std::thread::sleep(POLL);
    }
    Err(ToolError::TimedOut(what.into()))
}

fn primary_of(info: &ServerInfo, shard: &str) -> Option<NodeStatus> {
    info.members().into_iter().find(|node| node.leads && !node.down && node.shard == shard)
}

pub(crate) fn fail_over(options: &FailoverOptions) -> Result<(), ToolError> {
    let (connection, info) = open(&options.node)?;
    let to = options.to.as_ref().map(|name| find(&info, name)).transpose()?;
    let shard = to.clone().map_or_else(|| find(&info, info.get("ha_primary")), Ok)?.shard;
    match to {
        Some(to) if to.leads && !to.down => println!("{} is the primary already.", to.address),
        to => hand_over(&options.node, connection, &shard, to.as_ref())?,
    }
    Ok(())
}

/// Moves the primary of a shard, and waits until the new one serves.
fn hand_over(
    options: &NodeOptions,
    mut connection: RemoteServer,
    shard: &str,
    to: Option<&NodeStatus>,
) -> Result<(), ToolError> {
    let info = connection.info("ha")?;
    // A slow replica returns to the in-sync set for a handover. Only the server knows which one that is.
    let (members, may_be_slow) =
        (info.members(), to.is_some() && !matches!(info.get("ha_slow_replicas"), "" | "0"));
    let is_fit = |node: &&NodeStatus| {
        node.shard == shard && (node.in_sync || may_be_slow) && node.may_lead && !node.down && !node.leads
    };
    let Some(fit) = members.iter().filter(is_fit).find(|node| to.is_none_or(|to| to.id == node.id)) else {
        let subject = to.map_or_else(|| "there is".into(), |to| format!("{} is", to.address));
        return Err(ToolError::Unsafe(format!(
            "{subject} no replica that is up, is in sync and has a replica-priority above 0"
        )));
    };
    if connection.is_cluster()? {
        options.connect_to(fit)?.run(&["CLUSTER", "FAILOVER"])?;
    } else {
        let (host, port) = host_and_port(&fit.address).unwrap_or_default();
        connection.run(&["FAILOVER", "TO", &host, &port.to_string()][..if to.is_some() { 4 } else { 1 }])?;
    }
    let is_new = |node: &NodeStatus| {
        to.map_or(members.iter().any(|old| old.id == node.id && !old.leads), |to| to.id == node.id)
    };
    // A node may close its connections when its role changes, so each look has its own.
    let serving = || {
        let primary = primary_of(&options.connect().ok()?.info("ha").ok()?, shard).filter(is_new)?;
        (options.connect_to(&primary).ok()?.info("ha").ok()?.get("ha_serving") == "1").then_some(primary)
    };
    println!(
        "{} is the primary.",
        wait_until("the new primary serves", REPLY_TIMEOUT, || Ok(serving()))?.address
    );
    Ok(())
}

/// Returns the members, with slow replicas as in sync. A node that stops waits for them to return if they are needed.
fn counted_members(info: &ServerInfo) -> Vec<NodeStatus> {
    info.members()
        .into_iter()
        .map(|node| NodeStatus { in_sync: node.in_sync || info.is_slow(&node), ..node })
        .collect()
}

/// True unless CLUSTER NODES shows that the primary of a node's shard has no slots.
fn shard_has_slots(connection: &mut RemoteServer, node: &NodeStatus) -> Result<bool, ToolError> {
    /// The place of a line's first range of slots.
    const SLOTS: usize = 8;
    let members = connection.info("ha")?.members();
    let Some(primary) = members.iter().find(|other| other.shard == node.shard && other.leads) else {
        return Ok(true);
    };
    let nodes = text(&connection.run(&["CLUSTER", "NODES"])?);
    let line = nodes.lines().find(|line| line.starts_with(&primary.id) && line.contains("master"));
    Ok(line.is_none_or(|line| line.split_whitespace().nth(SLOTS).is_some()))
}

/// True if a node's shard has no slots, and so no writes to lose. One node may not know yet that it has got its first ones, so all are asked.
fn has_empty_shard(
    options: &RemoveOptions,
    node: &NodeStatus,
    members: &[NodeStatus],
) -> Result<bool, ToolError> {
    for member in members.iter().filter(|member| !member.down) {
        if shard_has_slots(&mut options.node.connect_to(member)?.with_timeout(REPLY_TIMEOUT)?, node)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn remove_node(options: &RemoveOptions) -> Result<(), ToolError> {
    let (mut first, info) = open(&options.node)?;
    let (node, members) = (find(&info, &options.name)?, counted_members(&info));
    let is_cluster = first.is_cluster()?;
    let min_replicas = first.setting("min-replicas-to-write")?.parse().ok();
    let is_drained = |node: &NodeStatus, members: &[NodeStatus]| -> Result<bool, ToolError> {
        Ok(is_cluster && node.down && has_empty_shard(options, node, members)?)
    };
    if let Some(why) = checks::removal_obstacle(&node, &members, is_cluster, min_replicas, options.force)
        && !is_drained(&node, &members)?
    {
        return Err(ToolError::Unsafe(why));
    }
    let (draining, others) =
        (first.setting(DRAIN)?, || members.iter().filter(|other| other.id != node.id && !other.down));
    if let Some(other) = others().find(|other| draining.contains(&other.id) && !node.down) {
        return Err(ToolError::Unsafe(format!(
            "{} is being removed ({DRAIN}). Finish that first",
            other.address
        )));
    }
    let connect = || {
        let mut connections = others().map(|other| options.node.connect_to(other));
        let first = connections.next().expect("the checks leave a running node");
        let connection = first.or_else(|error| connections.flatten().next().ok_or(error))?;
        connection.with_timeout(REPLY_TIMEOUT).map_err(ToolError::from)
    };
    if !node.down {
        // A node counts as down only after a timeout, so each has to answer now.
        members.iter().try_for_each(|member| options.node.connect_to(member).map(drop))?;
        // A repeated command goes on with its drain, whose cost was accepted.
        let is_repeated = draining == node.id;
        let is_checked =
            (options.force || !is_repeated) && drain::check_removal(options, &node, is_repeated)?;
        // The estimate may have missed the need for it.
        let needs_consent = options.force && is_cluster;
        needs_consent.then(|| drain::allow_eviction(options, &node, &members, true)).transpose()?;
        if node.leads && !is_cluster {
            hand_over(&options.node, first, &node.shard, None)?;
        }
        let outcome = drain::stop_when_drained(options, &node, is_cluster, is_repeated, is_checked);
        // The consent was for this removal only.
        let withdrawn = needs_consent.then(|| drain::allow_eviction(options, &node, &members, false));
        outcome.and(withdrawn.transpose())?;
    } else if is_cluster && draining == node.id && !options.force {
        drain::finish_without(options, &node)?;
    }
    wait_until(&format!("{} has stopped", node.address), options.wait, || {
        let members = connect()?.info("ha")?.members();
        let Some(now) = members.iter().find(|now| now.id == node.id) else { return Ok(Some(())) };
        // Another node may have failed meanwhile.
        let is_spare = now.down && checks::removal_obstacle(now, &members, is_cluster, None, true).is_none();
        Ok((is_spare || is_drained(now, &members)?).then_some(()))
    })?;
    let mut connection = connect()?;
    connection.run(&["CLUSTER", "FORGET", &node.id])?;
    if connection.setting(DRAIN)? == node.id {
        connection.run(&["CONFIG", "SET", DRAIN, ""])?;
    }
    println!("{} is removed. Do not start it again, or it joins as a new node.", node.address);
    println!("{}", verdict(&connection.info("ha")?));
    Ok(())
}

pub(crate) fn promote(options: &PromoteOptions) -> Result<(), ToolError> {
    let primary = {
        let (_, info) = open(&options.node)?;
        find(&info, info.get("ha_primary"))?
    };
    let mut connection = options.node.connect_to(&primary)?.with_timeout(REPLY_TIMEOUT)?;
    let info = connection.info("ha")?;
    let source = info.get("ha_follows");
    if source.is_empty() {
        return Err(ToolError::Usage(format!("{} is no standby", primary.address)));
    }
    // A former source has data of its own until its first full sync. Reads are refused while an import is incomplete.
    let (has_copied, keys) = (info.has("ha_follows_offset"), connection.keys()?);
    if !has_copied {
        let is_partial =
            connection.run(&["DBSIZE"]).is_err_and(|error| error.refusal() == Some(RefusalKind::Loading));
        if is_partial || keys == 0 {
            return Err(ToolError::Unsafe(format!("this standby has no complete copy of {source}")));
        }
        if !options.force {
            return Err(ToolError::Unsafe(format!(
                "this standby has no complete copy of {source}, only its own {keys} keys from before it began to follow. --force goes on with those"
            )));
        }
    }
    // The checks of the source may fail although its stream still arrives.
    let silence = connection.info("replication")?.get("master_last_io_seconds_ago").parse::<u64>();
    let is_up = info.get("ha_follow_source_up") != "0" || silence.is_ok_and(|seconds| seconds <= 10);
    if is_up && info.get("ha_follow_stopped").is_empty() && !options.force {
        return Err(ToolError::Unsafe(format!(
            "{source} has not been lost for ten seconds, and may still take writes. Switch with migrate, which loses none, or give --force"
        )));
    }
    connection.run(&["CONFIG", "SET", "ha-follow", ""])?;
    wait_until("the primary stops following", REPLY_TIMEOUT, || {
        Ok((options.node.connect_to(&primary)?.info("replication")?.get("role") == "master").then_some(()))
    })?;
    let failed = |why: String| ToolError::Unhealthy(format!("The standby follows {source} no more. {why}"));
    if !has_copied && connection.data_node().keys()? == 0 {
        return Err(failed("A full sync had just begun to replace its keys, so it is empty.".into()));
    }
    connection.await_writes().map_err(failed)?;
    let missing = match (has_copied, info.get("ha_follow_lag_seconds")) {
        (false, _) => format!("It has its own {keys} keys, and none of the writes at {source}"),
        (_, lag) if info.is("ha_follow_lag_known", "1") => {
            format!("Those of the last {lag} s at {source} may be missing")
        }
        (_, lag) => {
            format!("Those of the last {lag} s at {source}, and any number of earlier ones, may be missing")
        }
    };
    println!("{} takes writes. {missing}. Keep clients away from there.", primary.address);
    Ok(())
}
