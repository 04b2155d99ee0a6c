//! The part of `remove-node` that follows a drain. It shows the nodes' own plan, and ends with their reason if that cannot be carried out.

use super::{DRAIN, MAY_EVICT, POLL, REPLY_TIMEOUT, RemoveOptions, checks, counted_members, find};
use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};
use crate::error::ToolError;
use crate::progress::ProgressLine;
use redoubt_client::remote::text;
use redoubt_status::{NodeStatus, ServerInfo};
use std::time::{Duration, Instant};

/// Time for which an obstacle may last in a drain that has begun, as during a failover.
const OBSTACLE_MAX: Duration = Duration::from_secs(15);
/// Time after which the primaries have measured the memory for this drain. Until then they may show the figure of an earlier one.
const MEASURED_AFTER: Duration = Duration::from_secs(3);

/// The way in which a drain has ended.
enum DrainEnd {
    Done,
    /// Its plan is impossible or lowers the protection of slots, for this reason.
    Refused(String),
    /// The drain has stopped for this reason, and goes on once that is mended.
    Stuck(String),
}

fn needs_force(node: &NodeStatus, cost: &str) -> String {
    format!("without {}, {cost}. Add a node first, or give --force", node.address)
}

/// Asks a running node what its removal would cost, which changes nothing. Returns false if the node does not know that question.
///
/// # Errors
/// When it cannot leave, or only with `--force`.
pub(super) fn check_removal(
    options: &RemoveOptions,
    node: &NodeStatus,
    is_repeated: bool,
) -> Result<bool, ToolError> {
    let mut connection = options.node.connect_to(node)?.with_timeout(REPLY_TIMEOUT)?;
    let answer = match connection.run(&["REPLCONF", "redoubt", "1", "removal"]) {
        Ok(answer) => ServerInfo::parse(&text(&answer)),
        // The command may be renamed, or the user may not send it. The drain itself then shows its plan.
        Err(error)
            if matches!(error.refusal(), Some(RefusalKind::UnknownCommand | RefusalKind::Forbidden)) =>
        {
            return Ok(false);
        }
        Err(error) => return Err(error.into()),
    };
    let evicted = answer
        .number("evicted_bytes")
        .map(|bytes| format!("the other shards may evict up to {bytes} bytes of keys"));
    let cost = answer.has("shortfall").then(|| answer.get("shortfall").to_owned()).or(evicted);
    let refusal = match cost {
        _ if answer.has("obstacle") => answer.get("obstacle").to_owned(),
        Some(cost) if !options.force => needs_force(node, &cost),
        _ => return Ok(true),
    };
    if is_repeated {
        say_drain_goes_on(node);
        return Err(ToolError::Unhealthy(refusal));
    }
    Err(ToolError::Unhealthy(format!("{refusal}. The node stays")))
}

fn say_drain_goes_on(node: &NodeStatus) {
    eprintln!(
        "{} is not removed. Repeat the command, or keep the node with CONFIG SET {DRAIN} \"\".",
        node.address
    );
}

/// Lets the drain of a node evict keys, or withdraws that consent, through the first running member that knows the setting. A consent
/// for all moves stays as it is. This one names the node, so it counts for no other drain if this command is killed.
///
/// # Errors
/// When a member refuses the change, or none answers.
pub(super) fn allow_eviction(
    options: &RemoveOptions,
    node: &NodeStatus,
    members: &[NodeStatus],
    is_allowed: bool,
) -> Result<(), ToolError> {
    let (value, mut has_answer) = (if is_allowed { &node.id } else { "no" }, false);
    for member in members.iter().filter(|member| !member.down) {
        // The leaving node may have stopped.
        let Ok(connection) = options.node.connect_to(member) else { continue };
        let mut connection = connection.with_timeout(REPLY_TIMEOUT)?;
        let Ok(own) = connection.setting(MAY_EVICT) else { continue };
        if !own.eq_ignore_ascii_case("yes") {
            connection.run(&["CONFIG", "SET", MAY_EVICT, value])?;
            return Ok(());
        }
        has_answer = true;
    }
    let failure = || ToolError::Unhealthy(format!("no node answers. Send CONFIG SET {MAY_EVICT} {value}"));
    has_answer.then_some(()).ok_or_else(failure)
}

/// Names a node in `cluster-drain`, and asks `connect` for the progress until `is_done`. Unless the drain `is_accepted`, its first plan
/// decides whether it is.
fn follow(
    options: &RemoveOptions,
    node: &NodeStatus,
    is_accepted: bool,
    connect: impl Fn() -> Result<RemoteServer, ToolError>,
    is_done: impl Fn(&ServerInfo) -> Result<bool, ToolError>,
) -> Result<DrainEnd, ToolError> {
    connect()?.with_timeout(REPLY_TIMEOUT)?.run(&["CONFIG", "SET", DRAIN, &node.id])?;
    let (began, mut progress, mut last_clear, mut plan) =
        (Instant::now(), ProgressLine::new(), is_accepted.then(Instant::now), String::new());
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
        if is_short && !options.force {
            return Ok(DrainEnd::Refused(needs_force(node, shortfall)));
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
        let lacking =
            infos.iter().filter_map(|info| info.number("ha_slots_lacking_bytes")).find(|bytes| *bytes > 0);
        if let Some(bytes) = lacking.filter(|_| began.elapsed() > MEASURED_AFTER) {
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

/// Waits until nothing depends on a running node, and sends it SHUTDOWN. With `is_repeated` an earlier command has begun the drain,
/// and with `is_checked` `check_removal` has accepted it.
pub(super) fn stop_when_drained(
    options: &RemoveOptions,
    node: &NodeStatus,
    is_cluster: bool,
    is_repeated: bool,
    is_checked: bool,
) -> Result<(), ToolError> {
    let connect = || options.node.connect_to(node);
    let is_done = |info: &ServerInfo| {
        let (now, members) = (find(info, &node.id)?, counted_members(info));
        let is_free = !now.is_voter && (!is_cluster || info.get("ha_nodes_draining") == "0");
        let mut others = members.iter().filter(|other| other.id != node.id);
        if !is_free || others.clone().any(NodeStatus::is_behind) {
            return Ok(false);
        }
        others.try_for_each(|other| options.node.connect_to(other).map(drop))?;
        checks::removal_obstacle(&now, &members, is_cluster, None, options.force)
            .map_or(Ok(true), |why| Err(ToolError::Unhealthy(why)))
    };
    let error = match follow(options, node, is_checked, connect, is_done) {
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
    say_drain_goes_on(node);
    Err(error)
}

/// Waits for the end of a drain whose node has died meanwhile. Slots would otherwise stay in a shard that has lost its copy.
pub(super) fn finish_without(options: &RemoveOptions, node: &NodeStatus) -> Result<(), ToolError> {
    let is_done = |info: &ServerInfo| Ok(info.get("ha_nodes_draining") == "0");
    if let DrainEnd::Refused(why) | DrainEnd::Stuck(why) =
        follow(options, node, true, || options.node.connect(), is_done)?
    {
        eprintln!("The drain of {} is not complete: {why}.", node.address);
    }
    let members = options.node.connect()?.info("ha")?.members();
    let returned = members.iter().find(|member| member.id == node.id && !member.down);
    returned.map_or(Ok(()), |node| stop_when_drained(options, node, true, true, true))
}
