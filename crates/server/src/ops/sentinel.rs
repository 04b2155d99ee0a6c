//! SENTINEL. <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinel-commands>

use super::{ServerCall, info};
use crate::drain::is_stack_exchange;
use crate::state::Shared;
use redoubt_commands::operation::{SentinelOp, SentinelQuery};
use redoubt_commands::table::unknown_command;
use redoubt_commands::{Args, CommandError};
use redoubt_config::Values;
use redoubt_engine::client::job::BackgroundJob;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_node::{Request, View};
use redoubt_resp::Reply;
use redoubt_sentinel::{self as sentinel, ReportTime, SentinelFields, SentinelView, run_id};
use redoubt_store::glob;
use std::sync::Arc;

const UNKNOWN_NAME: CommandError = CommandError::text("ERR No such master with that name");
const NO_GOOD_REPLICA: CommandError = CommandError::text("NOGOODSLAVE No suitable replica to promote");
const IN_PROGRESS: CommandError = CommandError::text("INPROG Failover already in progress");
const CONFIG_USAGE: CommandError =
    CommandError::text("ERR Only SENTINEL CONFIG GET <option> / SET <option> <value> are supported.");
const BUILT_IN: CommandError = CommandError::text(
    "ERR Failover is built into this server: it watches its own deployment, which ha-name names, and no other",
);
const NO_SIMULATION: CommandError =
    CommandError::text("ERR Failures are not simulated here: stop, kill or freeze a node instead");
const NOT_IN_MULTI: CommandError =
    CommandError::text("ERR SENTINEL FAILOVER is not allowed inside a transaction");

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: SentinelOp) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    // Connections that see the command are those of a server with failover.
    let Some(ha) = &shared.ha else { return Err(unknown_command(args)) };
    if matches!(op, SentinelOp::Ask(SentinelQuery::Masters)) && takes_answer_for_sentinel(call) {
        return Err(unknown_command(args));
    }
    let view = ha.view();
    let sentinels =
        &SentinelView { view: &view, at: ReportTime::now(shared, shared.sentinel.as_ref(), &view) };
    match op {
        SentinelOp::Failover => return failover(call, sentinels),
        SentinelOp::InfoCache => match info::count_keys(call) {
            Ok(keys) => info_cache(call, sentinels, keys),
            Err(status) => return Ok(status),
        },
        SentinelOp::Reset => {
            let fits = glob::matches(args.get(2), view.name.as_bytes());
            shared.sentinel.iter().filter(|_| fits).for_each(sentinel::Sentinel::reset);
            call.reply().int(i64::from(fits));
        }
        SentinelOp::Ask(SentinelQuery::Sentinels) if call.session.is_sentinel() => {
            return list_sentinel_ports(call, sentinels);
        }
        SentinelOp::Ask(query) => answer(sentinels, call.batch.values, query, args, &mut call.reply())?,
    }
    Ok(RunStatus::Done)
}

/// SENTINEL SENTINELS on the Sentinel port. Clients log in to the others as they did here, so it names their Sentinel ports.
fn list_sentinel_ports(call: &mut ServerCall<'_, '_>, sentinels: &SentinelView<'_>) -> OpResult {
    let (has_asked, shared) = (call.session.job_done().is_some(), Arc::clone(call.shared));
    check_name(sentinels.view, call.args)?;
    let ports = call.shared.sentinel.as_ref().map(sentinel::Sentinel::ports);
    if has_asked || ports.is_none_or(|ports| ports.are_current(sentinels.view)) {
        write_all(&sentinels.others_at(|node| ports?.of(node)), &mut call.reply());
        return Ok(RunStatus::Done);
    }
    Ok(call.session.wait_for("sentinels", move || {
        if let (Some(ha), Some(sentinel)) = (&shared.ha, &shared.sentinel) {
            sentinel.ports().refresh(ha, &ha.view());
        }
        Ok(())
    }))
}

/// True for RedisInsight and StackExchange.Redis: they ask every server for its masters, and take a server with an answer for a Sentinel.
fn takes_answer_for_sentinel(call: &ServerCall<'_, '_>) -> bool {
    let is_insight = call.client().name.lock().starts_with(b"redisinsight");
    !call.session.is_sentinel() && (is_insight || is_stack_exchange(call.client()))
}

/// Replies to the SENTINEL subcommands that need only the current view of the deployment.
fn answer(
    sentinels: &SentinelView<'_>,
    values: &Values,
    query: SentinelQuery,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    use SentinelQuery as Query;
    let view = sentinels.view;
    if matches!(
        query,
        Query::Ckquorum | Query::Master | Query::Remove | Query::Replicas | Query::Sentinels | Query::Set
    ) {
        check_name(view, args)?;
    }
    match query {
        Query::Ckquorum => check_quorum(sentinels, reply)?,
        Query::Config => config(sentinels, values, args, reply)?,
        Query::Debug => debug(sentinels, args, reply)?,
        // Everything agreed on is on the disk before it holds.
        Query::Flushconfig => reply.ok(),
        Query::GetMasterAddrByName => primary_address(view, args, reply),
        Query::IsMasterDownByAddr => is_down_by_address(sentinels, args, reply)?,
        Query::Master => write(&sentinels.master(), reply),
        Query::Masters => write_all(&[sentinels.master()], reply),
        Query::Monitor | Query::Remove => return Err(BUILT_IN),
        Query::Myid => reply.bulk(run_id(view.me.node).as_bytes()),
        Query::PendingScripts => reply.array(0),
        Query::Replicas => write_all(&sentinels.replicas(), reply),
        Query::Sentinels => write_all(&sentinels.others(), reply),
        Query::Set => {
            set(&sentinels.master(), args)?;
            reply.ok();
        }
        Query::SimulateFailure => return Err(NO_SIMULATION),
    }
    Ok(())
}

/// SENTINEL FAILOVER: answered when the deployment has accepted it.
fn failover(call: &mut ServerCall<'_, '_>, sentinels: &SentinelView<'_>) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    match call.session.job_done() {
        Some(Ok(())) => {
            let now = sentinels.at.now;
            shared.sentinel.iter().for_each(|sentinel| sentinel.accepted(sentinels.view, now));
            call.reply().ok();
            return Ok(RunStatus::Done);
        }
        Some(Err(error)) => return Err(error),
        None => {}
    }
    check_name(sentinels.view, args)?;
    if !call.batch.ctx.may_block {
        return Err(NOT_IN_MULTI);
    }
    if sentinels.at.failing_over {
        return Err(IN_PROGRESS);
    }
    if !sentinels.has_candidate() {
        return Err(NO_GOOD_REPLICA);
    }
    tracing::info!("SENTINEL FAILOVER (user request from '{}')", call.client().addr);
    let shared = Arc::clone(call.shared);
    let job = BackgroundJob::new(call.client());
    let theirs = Arc::clone(&job);
    tokio::task::spawn_local(async move { theirs.finish(fail_over(&shared).await) });
    Ok(call.session.wait_for_job(job))
}

/// Replies to SENTINEL INFO-CACHE. Only this node's INFO text is included, since nodes do not exchange theirs.
fn info_cache(call: &mut ServerCall<'_, '_>, sentinels: &SentinelView<'_>, keys: Vec<crate::info::KeyCount>) {
    let args = call.args;
    let view = sentinels.view;
    let known = args.rest(2).contains(&view.name.as_bytes());
    let own = known.then(|| info::text(call, &[], (keys, false)));
    let mut reply = call.reply();
    let Some(own) = own else { return reply.array(0) };
    reply.array(2);
    reply.bulk(view.name.as_bytes());
    let primary = view.primary().into_iter().map(|primary| primary.node);
    let nodes: Vec<_> = primary.chain(sentinels.replica_nodes().map(|(node, _)| node.node)).collect();
    reply.array(nodes.len());
    for node in nodes {
        reply.array(2);
        reply.int(sentinels.silent_ms(node) as i64);
        if node == view.me.node { reply.bulk(own.as_bytes()) } else { reply.null() }
    }
}

async fn fail_over(shared: &Shared) -> Result<(), CommandError> {
    let Some(ha) = &shared.ha else { return Err(NO_GOOD_REPLICA) };
    ha.view().may_fail_over(None).map_err(|why| CommandError::owned(format!("ERR {why}")))?;
    let answer = ha.request(|done| Request::Failover { to: None, leaving: false, done }).await;
    // As in Redis, the primary need not agree.
    let answer = if answer.is_ok() { ha.request(|done| Request::Force { done }).await } else { answer };
    answer.map_err(|why| CommandError::owned(format!("ERR {why}")))
}

fn check_name(view: &View, args: &Args<'_>) -> Result<(), CommandError> {
    if args.get(2) == view.name.as_bytes() { Ok(()) } else { Err(UNKNOWN_NAME) }
}

fn primary_address(view: &View, args: &Args<'_>, reply: &mut Reply<'_>) {
    // A node without a majority names no primary, since the others may have elected a new one. A client that gets null asks the next Sentinel.
    let is_current = !view.is_cut_off || view.is_starting();
    match view.primary().filter(|_| args.get(2) == view.name.as_bytes() && is_current) {
        Some(primary) => {
            reply.array(2);
            reply.bulk(primary.host.as_bytes());
            reply.bulk_int(i64::from(primary.port));
        }
        None => reply.null_array(),
    }
}

fn write(fields: &SentinelFields, reply: &mut Reply<'_>) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk_field(name, value);
    }
}

fn write_all(instances: &[SentinelFields], reply: &mut Reply<'_>) {
    reply.array(instances.len());
    instances.iter().for_each(|fields| write(fields, reply));
}

/// Replies to SENTINEL CKQUORUM: OK if a majority of the voters, which a failover needs, is usable, and NOQUORUM otherwise.
fn check_quorum(sentinels: &SentinelView<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let usable = sentinels.usable();
    if usable >= sentinels.quorum() {
        reply.simple(&format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        ));
        return Ok(());
    }
    Err(CommandError::owned(format!(
        "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the specified quorum for this \
         master. Not enough available Sentinels to reach the majority and authorize a failover"
    )))
}

/// SENTINEL IS-MASTER-DOWN-BY-ADDR: replies whether that primary is down. It never votes, since Raft holds the
/// elections.
fn is_down_by_address(
    sentinels: &SentinelView<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (port, _epoch) = (args.int(3)?, args.int(4)?);
    let primary = sentinels.primary();
    let is_it = args.get(2) == primary.host.as_bytes() && port == i64::from(primary.port);
    reply.array(3);
    reply.int(i64::from(is_it && sentinels.is_primary_down()));
    reply.bulk(b"*");
    reply.int(0);
    Ok(())
}

fn debug(sentinels: &SentinelView<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let durations = sentinel::durations(sentinels);
    if let Some(word) = args.rest(2).first() {
        let word = String::from_utf8_lossy(word);
        let known = durations.iter().any(|(name, _)| name.eq_ignore_ascii_case(&word));
        return Err(CommandError::owned(if known {
            format!("ERR '{word}' follows from the setting ha-node-timeout, which takes a restart to change")
        } else {
            format!("ERR Unknown option or number of arguments for SENTINEL DEBUG '{word}'")
        }));
    }
    reply.map(durations.len());
    for (name, millis) in durations {
        reply.bulk(name.as_bytes());
        reply.bulk_int(millis as i64);
    }
    Ok(())
}

fn config(
    sentinels: &SentinelView<'_>,
    values: &Values,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let parameters = sentinel::config(sentinels, values);
    match args.rest(2) {
        [word, patterns @ ..] if word.eq_ignore_ascii_case(b"get") && !patterns.is_empty() => {
            let is_asked = |name: &str| patterns.iter().any(|it| glob::matches_nocase(it, name.as_bytes()));
            let found = parameters.iter().filter(|(name, ..)| is_asked(name));
            reply.map(found.clone().count());
            for (name, value, _) in found {
                reply.bulk_field(name, value);
            }
            Ok(())
        }
        [word, name, value] if word.eq_ignore_ascii_case(b"set") => {
            let name = String::from_utf8_lossy(name);
            let parameter = parameters.iter().find(|(known, ..)| known.eq_ignore_ascii_case(&name));
            let Some((_, is, setting)) = parameter else {
                return Err(CommandError::owned(format!(
                    "ERR Invalid argument '{name}' to SENTINEL CONFIG SET"
                )));
            };
            if !value.eq_ignore_ascii_case(is.as_bytes()) {
                return Err(follows_from(&name, setting));
            }
            reply.ok();
            Ok(())
        }
        _ => Err(CONFIG_USAGE),
    }
}

fn follows_from(name: &str, setting: &str) -> CommandError {
    CommandError::owned(format!("ERR '{name}' follows from the setting {setting} and is not set by itself"))
}

/// Options of SENTINEL SET, and what decides their values here; with nothing there is no such thing.
const OPTIONS: &[(&str, &str)] = &[
    ("auth-pass", "masterauth"),
    ("auth-user", "masteruser"),
    ("client-reconfig-script", ""),
    ("down-after-milliseconds", "ha-node-timeout"),
    ("failover-timeout", "ha-node-timeout"),
    ("master-reboot-down-after-period", ""),
    ("notification-script", ""),
    ("parallel-syncs", ""),
    ("quorum", "ha-peers"),
    ("rename-command", ""),
];

/// SENTINEL SET: accepts only the values that already hold.
fn set(master: &SentinelFields, args: &Args<'_>) -> Result<(), CommandError> {
    for pair in args.rest(3).chunks(2) {
        let name = String::from_utf8_lossy(pair[0]).to_ascii_lowercase();
        let option = OPTIONS.iter().find(|(option, _)| *option == name);
        let ([_, value], Some((option, setting))) = (pair, option) else {
            return Err(CommandError::owned(format!(
                "ERR Unknown option or number of arguments for SENTINEL SET '{name}'"
            )));
        };
        let is = master.iter().find(|(field, _)| field == option).map(|(_, value)| value.as_bytes());
        match *setting {
            _ if is == Some(*value) => {}
            "" => {
                let text = format!("ERR '{name}' has no meaning here: failover is built into the server");
                return Err(CommandError::owned(text));
            }
            setting => return Err(follows_from(&name, setting)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
