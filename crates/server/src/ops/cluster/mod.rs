//! CLUSTER: <https://redis.io/docs/latest/commands/?group=cluster>. A deployment with one shard answers what it has a use for.

mod failover;
mod import;
mod moving;
mod scan;
mod setslot;
mod setup;
mod slot_stats;

pub(super) use import::{
    begin as begin_taking, compare as compare_taken, confirm_kept, end as end_taking, seal as seal_taken,
};
pub(super) use setslot::hand_over;

use super::ServerCall;
use crate::state::Shared;
use redoubt_clock::unix_ms;
use redoubt_cluster::{ClusterDescription, shard_id};
use redoubt_commands::operation::ClusterOp;
use redoubt_commands::{Args, CommandError, introspect};
use redoubt_consensus::Traffic;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_ha::NodeId;
use redoubt_node::{Ha, View};
use redoubt_os::page::InfoPage;
use redoubt_sentinel::run_id;
use redoubt_store::{SLOTS, slot_of};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Longest time that a list of the nodes waits for slots that are on their way.
const SETTLES_WITHIN: Duration = Duration::from_secs(5);

/// Error inside a transaction for a command that waits for other nodes.
const NOT_QUEUED: CommandError =
    CommandError::text("ERR this CLUSTER command is not allowed inside a transaction");

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: ClusterOp) -> OpResult {
    let shared = Arc::clone(call.shared);
    let Some(ha) = &shared.ha else { return Err(CommandError::NO_CLUSTER) };
    let view = ha.view();
    match op {
        ClusterOp::Failover => return failover::run(call, ha, &view),
        ClusterOp::Forget => return forget_node(call, &view),
        ClusterOp::Help => introspect::help("cluster", &mut call.reply()),
        ClusterOp::Myid => call.reply().bulk(run_id(view.me.node).as_bytes()),
        ClusterOp::Reset if !call.batch.values.ha.cluster.is_by_hand() => reset(call)?,
        _ if !crate::info::shows_cluster(call.batch.values, call.client()) => {
            return Err(CommandError::NO_CLUSTER);
        }
        _ => return describe(call, &view, op),
    }
    Ok(RunStatus::Done)
}

/// Runs the subcommands that exist only in cluster mode.
fn describe(call: &mut ServerCall<'_, '_>, view: &View, op: ClusterOp) -> OpResult {
    let (args, shared) = (call.args, Arc::clone(call.shared));
    // Tools look at the nodes when they have changed who has which slots, and are to find that done.
    let is_due = op == ClusterOp::Nodes && call.session.job_done().is_none() && call.batch.ctx.may_block;
    if is_due && are_slots_moving(&shared) {
        return Ok(call.session.wait_for("slots-settle", move || {
            shared.jobs.queue().settle();
            let settled = |_: &View| !shared.ha.as_ref().is_some_and(Ha::is_claiming);
            // What is not known by then is told as it is.
            let _ = shared.ha.as_ref().map(|ha| ha.await_view(settled, SETTLES_WITHIN));
            Ok(())
        }));
    }
    let cluster = &call.batch.values.ha.cluster;
    let now = redoubt_consensus::now();
    let description = ClusterDescription::new(view, (now, unix_ms()), cluster.preferred_endpoint_type);
    match op {
        ClusterOp::Bumpepoch => call.reply().simple(&format!("STILL {}", description.own_epoch())),
        ClusterOp::CountFailureReports => {
            let node = named(view, args.get(2))?;
            call.reply().int(i64::from(view.is_down(node, now)));
        }
        ClusterOp::Info => {
            let is_up = !view.is_cut_off
                && (!cluster.require_full_coverage || view.is_covered(now, cluster.node_timeout));
            let mut page = InfoPage::default();
            description.info(is_up, &mut page);
            traffic(call.shared.ha.as_ref().map(Ha::traffic).unwrap_or_default(), &mut page);
            call.reply().verbatim("txt", page.text.as_bytes());
        }
        ClusterOp::Cancelslotmigrations => {
            if shared.jobs.cancel(None) == 0 {
                return Err(CommandError::text("ERR No migrations ongoing"));
            }
            call.reply().ok();
        }
        ClusterOp::Getslotmigrations => {
            shared.jobs.describe(&mut call.reply());
        }
        ClusterOp::Links => links(call),
        ClusterOp::Migrateslots => moving::begin(call, view)?,
        ClusterOp::Migration => moving::migration(call, view)?,
        ClusterOp::Scan => scan::run(call, view)?,
        ClusterOp::Keyslot => call.reply().int(i64::from(slot_of(args.get(2)))),
        ClusterOp::Myshardid => {
            let shard = view.topology.shard_of(view.me.node);
            let id = shard.map(|(id, _)| shard_id(view, id)).unwrap_or_default();
            call.reply().bulk(id.as_bytes());
        }
        ClusterOp::Nodes => call.reply().verbatim("txt", description.nodes().as_bytes()),
        ClusterOp::Replicas => {
            const NOT_PRIMARY: CommandError = CommandError::text("ERR The specified node is not a master");
            let lines = description.replicas(named(view, args.get(2))?).ok_or(NOT_PRIMARY)?;
            let mut reply = call.reply();
            reply.bulk_array(&lines);
        }
        ClusterOp::Saveconfig => call.reply().ok(),
        ClusterOp::Setslot => return setslot::run(call, view),
        ClusterOp::Shards => {
            // As in Redis, what this node does tells what all do.
            let values = call.batch.values;
            description.shards(values.port == 0 && values.tls.port != 0, &mut call.reply());
        }
        ClusterOp::SlotStats => slot_stats::run(call, view)?,
        ClusterOp::Slots => description.slots(&mut call.reply()),
        _ => return setup::run(call, view, op),
    }
    Ok(RunStatus::Done)
}

/// True while slots are on their way that tools were told have moved.
fn are_slots_moving(shared: &Shared) -> bool {
    shared.jobs.queue().is_busy() || shared.ha.as_ref().is_some_and(Ha::is_claiming)
}

/// CLUSTER LINKS: where this node and another talk to each other, once for each direction, however many connections it takes.
fn links(call: &mut ServerCall<'_, '_>) {
    let connections = call.shared.ha.as_ref().map(Ha::connections).unwrap_or_default();
    let mut links: BTreeMap<(u64, bool), (SystemTime, usize)> = BTreeMap::new();
    for connection in &connections {
        let link = links.entry((connection.node, !connection.is_outgoing)).or_insert((connection.since, 0));
        link.1 += connection.waiting();
    }
    let mut reply = call.reply();
    reply.array(links.len());
    for ((node, is_incoming), (since, waiting)) in links {
        let since = since.duration_since(UNIX_EPOCH);
        reply.map(6);
        reply.bulk_field("direction", if is_incoming { "from" } else { "to" });
        reply.bulk_field("node", run_id(NodeId(node)));
        reply.int_field("create-time", since.map_or(0, |since| since.as_millis() as i64));
        reply.bulk_field("events", if waiting == 0 { "r" } else { "rw" });
        reply.int_field("send-buffer-allocated", waiting as i64);
        reply.int_field("send-buffer-used", waiting as i64);
    }
}

/// Prints the message counters of the nodes under Redis's names: a request counts as PING, its response as PONG.
fn traffic(traffic: Traffic, page: &mut InfoPage) {
    let Traffic { asked, answered, heard, answers } = traffic;
    page.field("cluster_stats_messages_ping_sent", asked);
    page.field("cluster_stats_messages_pong_sent", answered);
    page.field("cluster_stats_messages_sent", asked + answered);
    page.field("cluster_stats_messages_ping_received", heard);
    page.field("cluster_stats_messages_pong_received", answers);
    page.field("cluster_stats_messages_received", heard + answers);
    page.field("total_cluster_links_buffer_limit_exceeded", 0);
}

fn reset(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let args = call.args;
    if args.len() > 3 || (args.len() == 3 && !args.is(2, "SOFT") && !args.is(2, "HARD")) {
        return Err(CommandError::Syntax);
    }
    if !call.shared.replication.give_up_own_data() {
        return Err(CommandError::text(
            "ERR This node has no data of its own that it could give up for the deployment's",
        ));
    }
    call.reply().ok();
    Ok(())
}

/// CLUSTER FORGET: answered when the node is no member any more.
fn forget_node(call: &mut ServerCall<'_, '_>, view: &View) -> OpResult {
    let args = call.args;
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let node = match named(view, args.get(2)) {
        // Tools tell each node, and the first was told for all.
        Err(_) if is_forgotten(view, args.get(2)) && call.batch.values.ha.cluster.enabled => {
            call.reply().ok();
            return Ok(RunStatus::Done);
        }
        node => node?,
    };
    if node == view.me.node {
        return Err(CommandError::text("ERR I tried hard but I can't forget myself..."));
    }
    if !call.batch.ctx.may_block {
        return Err(CommandError::text("ERR CLUSTER FORGET is not allowed inside a transaction"));
    }
    let shared = Arc::clone(call.shared);
    // Tools take nodes away that are there, once nothing depends on them.
    let is_needed = view.topology.shard_of(node).is_some_and(|(id, shard)| {
        shard.primary.node == node && view.topology.slots.iter().any(|range| range.shard == id)
    });
    let may_live = call.batch.values.ha.cluster.is_by_hand() && !is_needed;
    Ok(call.session.wait_for("forget", move || {
        let Some(ha) = &shared.ha else { return Ok(()) };
        ha.forget(node, may_live).map_err(|why| CommandError::owned(format!("ERR {why}")))
    }))
}

fn is_forgotten(view: &View, id: &[u8]) -> bool {
    view.topology.forgotten.iter().any(|node| run_id(*node).as_bytes().eq_ignore_ascii_case(id))
}

/// The member of this id: 40 hex digits, or the first 16, as the log shows them.
fn named(view: &View, id: &[u8]) -> Result<NodeId, CommandError> {
    let id = String::from_utf8_lossy(id).to_ascii_lowercase();
    let is_it = |node: &&NodeId| id == run_id(**node) || id == run_id(**node)[..16];
    let found = view.topology.members.keys().find(is_it);
    found.copied().ok_or_else(|| CommandError::owned(format!("ERR Unknown node {id}")))
}

fn slot(args: &Args<'_>, at: usize) -> Result<u16, CommandError> {
    let slot = args.int(at).ok().and_then(|slot| u16::try_from(slot).ok());
    slot.filter(|slot| usize::from(*slot) < SLOTS).ok_or(CommandError::BAD_SLOT)
}
