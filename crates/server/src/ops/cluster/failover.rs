//! CLUSTER FAILOVER: another primary, as planned. With FORCE a shard goes on without the nodes that have what it waits for, and with
//! TAKEOVER a whole deployment without the majority of its nodes.

use super::ServerCall;
use crate::state::Shared;
use redoubt_commands::CommandError;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_failover::new_name;
use redoubt_ha::Fact;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::quorum_loss::{LossExtent, ShardLoss, Survivors};
use redoubt_ha::topology::Shard;
use redoubt_node::{Ha, Request, View};
use redoubt_replicator::HISTORY_BITS;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for the surviving nodes to find each other and agree on primaries.
const GOES_ON_WITHIN: Duration = Duration::from_secs(60);

/// The mode of CLUSTER FAILOVER. `No` is a planned failover without an option. `Shard` is FORCE, which goes on without
/// the shard's unreachable in-sync nodes. `Deployment` is TAKEOVER, which also goes on without a Raft majority.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FailoverMode {
    No,
    Shard,
    Deployment,
}

pub(super) fn run(call: &mut ServerCall<'_, '_>, ha: &Ha, view: &View) -> OpResult {
    if let Some(outcome) = call.session.job_done() {
        outcome?;
        let missing = std::mem::take(&mut *ha.missing.lock());
        call.reply().simple(if missing.is_empty() { "OK" } else { &missing });
        return Ok(RunStatus::Done);
    }
    let args = call.args;
    let force = match args.len() {
        2 => FailoverMode::No,
        3 if args.is(2, "FORCE") => FailoverMode::Shard,
        3 if args.is(2, "TAKEOVER") => FailoverMode::Deployment,
        _ => return Err(CommandError::Syntax),
    };
    let now = redoubt_consensus::now();
    let has_primary =
        |shard: &Shard| view.topology.is_current(shard.primary) && !view.is_down(shard.primary.node, now);
    let work: fn(&Ha) -> Result<(), String> = match force {
        FailoverMode::Deployment if view.is_cut_off => go_on_without_majority,
        FailoverMode::Shard if view.is_cut_off => {
            return Err(CommandError::text(
                "ERR a majority of the deployment's nodes cannot be reached. If they are gone for good, CLUSTER FAILOVER \
                 TAKEOVER has the others go on without them",
            ));
        }
        FailoverMode::Shard | FailoverMode::Deployment if !view.shard().is_some_and(has_primary) => {
            go_on_without_members
        }
        FailoverMode::Shard | FailoverMode::Deployment if call.batch.ctx.may_block && is_replica(view) => {
            force_takeover
        }
        _ => return plan(call, ha, view),
    };
    if !call.batch.ctx.may_block {
        return Err(super::NOT_QUEUED);
    }
    let shared: Arc<Shared> = Arc::clone(call.shared);
    Ok(call.session.wait_for("failover", move || {
        let Some(ha) = &shared.ha else { return Ok(()) };
        work(ha).map_err(|why| CommandError::owned(format!("ERR {why}")))
    }))
}

fn is_replica(view: &View) -> bool {
    (view.is_in_sync(view.me.node) || view.slow.contains(&view.me.node))
        && view.shard().is_some_and(|shard| shard.primary != view.me)
}

/// Makes this replica the primary, even if a script holds up the present one.
fn force_takeover(ha: &Ha) -> Result<(), String> {
    let (before, epoch) = (ha.view(), |view: &View| view.shard().map(|shard| shard.epoch));
    let (me, limit) = (before.me.node, before.timing.handover.times(3).into());
    take_over(ha)?;
    ha.request_blocking(|done| Request::Force { done })?;
    ha.await_view(|view| epoch(view) != epoch(&before), limit)
        .map_err(|_| "the primary was not replaced in time")?;
    // For a stalled primary the controller chooses the successor.
    if ha.view().leads(me) { Ok(()) } else { ha.fail_over_blocking(Some(me)) }
}

/// Begins a handover to this replica, which the spread over the zones is not to undo.
fn take_over(ha: &Ha) -> Result<(), String> {
    let view = ha.view();
    ha.fail_over(Some(view.me.node))?;
    if view.topology.shard_count() > 1 {
        // Like the handover, it is only begun here. Without a majority neither happens.
        let _ = ha.ask(|done| Request::Decide {
            entry: TopologyEntry::Fact(Fact::ChosenPrimary(view.me.node)),
            done,
        });
    }
    Ok(())
}

fn plan(call: &mut ServerCall<'_, '_>, ha: &Ha, view: &View) -> OpResult {
    if !is_replica(view) {
        return Err(CommandError::text("ERR You should send CLUSTER FAILOVER to a replica"));
    }
    take_over(ha).map_err(|why| CommandError::owned(format!("ERR {why}")))?;
    call.reply().ok();
    Ok(RunStatus::Done)
}

/// Forgets the silent in-sync members of this node's shard, which has no primary without them, and waits until it has one.
fn go_on_without_members(ha: &Ha) -> Result<(), String> {
    let (view, now) = (ha.view(), redoubt_consensus::now());
    let shard = view.shard().ok_or("there is no primary yet")?;
    for node in shard.in_sync.keys().filter(|node| view.is_down(**node, now)) {
        ha.forget(*node, true)?;
    }
    ha.await_view(|view| view.shard().is_some_and(|shard| leads(view, shard)), GOES_ON_WITHIN)
}

fn leads(view: &View, shard: &Shard) -> bool {
    view.topology.is_current(shard.primary) && !view.is_down(shard.primary.node, redoubt_consensus::now())
}

/// Refounds the deployment under a new id with the surviving nodes, after the loss of a majority. Logs the data that may be
/// missing and stores that text for the reply.
fn go_on_without_majority(ha: &Ha) -> Result<(), String> {
    let view = ha.view();
    if view.topology.is_large() {
        ha.request_blocking(|done| Request::RollCall { done })?;
        // Only then all nodes hear each other.
        let wait = Duration::from_micros(view.timing.replace.0 + view.timing.lease.0);
        tracing::warn!("The takeover waits {wait:.1?} for the remaining nodes to answer");
        std::thread::sleep(wait);
    }
    let (view, now) = (ha.view(), redoubt_consensus::now());
    let there = view.topology.members.keys().filter(|node| !view.is_down(**node, now));
    let left: Survivors =
        there.filter_map(|node| Some((*node, view.process_of(*node)?.incarnation))).collect();
    if left.keys().all(|node| view.topology.is_witness(*node)) {
        return Err(
            "only a witness is left. Start a server; if all have lost their disks, empty this folder too"
                .into(),
        );
    }
    let losses = view.topology.losses(&left);
    // The epochs go on, so the positions in the files still count.
    let cluster = (new_name().map_err(|error| error.to_string())? & !HISTORY_BITS)
        | (view.cluster.unwrap_or(0) & HISTORY_BITS);
    ha.request_blocking(|done| Request::Refound { cluster, done })?;
    let goes_on = |view: &View| {
        let mut shards = view.topology.shards.values().filter(|shard| !shard.replicas.is_empty());
        view.cluster == Some(cluster) && !view.is_cut_off && shards.all(|shard| leads(view, shard))
    };
    ha.await_view(goes_on, GOES_ON_WITHIN)?;
    if !losses.is_empty() {
        let text = losses.iter().map(describe).collect::<Vec<_>>().join(", ");
        tracing::warn!("After the loss of a majority {text}");
        *ha.missing.lock() = format!("OK, but {text}");
    }
    Ok(())
}

fn describe(loss: &ShardLoss) -> String {
    let missing = match loss.missing {
        LossExtent::Everything => "all keys are lost",
        LossExtent::LastWrites => "the last writes may be missing",
    };
    let ranges: Vec<String> = loss.slots.iter().map(|(first, last)| format!("{first}-{last}")).collect();
    format!("{missing} in the slots {}", ranges.join(" "))
}
