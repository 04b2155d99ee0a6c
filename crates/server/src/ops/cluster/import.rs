//! The target's side of a slot migration: the REPLCONF commands that the source primary sends.

use super::{ServerCall, slot};
use crate::state::Shared;
use redoubt_cluster::{ComparedKeys, compare_import, seal_import};
use redoubt_commands::CommandError;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::background::foreign_keys::filled_slots;
use redoubt_engine::client::flag;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_ha::slot_move::SlotMove;
use redoubt_ha::{Epoch, ShardId};
use redoubt_node::View;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for this node to apply a committed entry.
const TAKE_OVER: Duration = Duration::from_secs(3);

/// `REPLCONF redoubt 1 slot-stream <deployment> <shard> <epoch> <first> <last> <from shard> <from epoch> [<move> <its slots>]`: this
/// connection fills these slots from now on. The arguments begin at index `at`.
pub(in crate::ops) fn begin(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let shared = Arc::clone(call.shared);
    let Some(ha) = &shared.ha else { return Err(CommandError::NO_CLUSTER) };
    let shard = |at: usize| -> Result<_, CommandError> {
        Ok((ShardId(call.args.int(at)? as u64), Epoch(call.args.int(at + 1)? as u64)))
    };
    let (to, from) = (shard(at + 1)?, shard(at + 5)?);
    let slots = (slot(call.args, at + 3)?, slot(call.args, at + 4)?);
    let view = ha.view();
    if !ha.gate.is_serving() || !view.topology.leads(view.me, to) || call.session.is_cut_off() {
        return Err(CommandError::text("ERR this node is not the primary of that epoch"));
    }
    let source = view.topology.shards.get(&from.0).map_or(view.me.node, |shard| shard.primary.node);
    let (name, all) = task(call.args.rest(at + 7))?;
    let task = shared.jobs.arriving(&name, (all, view.me.node), source);
    let task = task.map_err(|why| CommandError::owned(format!("ERR {why}")))?;
    let replaces = shared.jobs.imports().try_begin(ha, call.client(), SlotMove { slots, from, to }, task)?;
    let client = call.client().id;
    call.forwarding.filled = Some(slots);
    call.forwarding.flushes_before = shared.keyspace.flushes();
    call.client().set(flag::FILLS_SLOTS, true);
    // What an earlier move has left.
    let is_empty = || filled_slots(&shared, |slot| (slots.0..=slots.1).contains(&slot)).is_empty();
    if !replaces && !is_handing_over(&shared, slots) && is_empty() {
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    Ok(call.session.wait_for("slots", move || {
        if !shared.ha.as_ref().is_some_and(|ha| ha.wait_for(TAKE_OVER, || !is_handing_over(&shared, slots))) {
            return Err(CommandError::text("ERR this node has not finished giving some of the slots away"));
        }
        if replaces {
            // What the other connection was admitted with before has ended then.
            shared.quiesce_blocking();
        }
        shared.jobs.imports().remove_leftovers(&shared.node()?.cluster, client, slots)
    }))
}

/// True while this node gives any of these slots away. It proposes that until it sees the outcome, so if the slots came
/// back before, they would move again without their keys.
fn is_handing_over(shared: &Shared, (first, last): SlotBounds) -> bool {
    shared.slots.as_ref().is_some_and(|slots| (first..=last).any(|slot| slots.is_held(slot)))
}

/// Parses the name of a migration and all its slot ranges.
fn task(words: &[&[u8]]) -> Result<(String, Vec<SlotBounds>), CommandError> {
    let [name, all] = words else { return Err(CommandError::Syntax) };
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let range = |range: &str| {
        let (first, last) = range.split_once('-')?;
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    let ranges: Option<Vec<SlotBounds>> = text(all).split(' ').map(range).collect();
    Ok((text(name), ranges.ok_or(CommandError::Syntax)?))
}

/// `REPLCONF redoubt 1 slots-digest <database> <digest> <count> <key>...`: compares imported keys with those of the source.
pub(in crate::ops) fn compare(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let (shared, flushes) = (Arc::clone(call.shared), call.forwarding.flushes_before);
    let slots = call.forwarding.filled.ok_or(CommandError::Syntax)?;
    let parsed = ComparedKeys::parse(&shared.keyspace, slots, call.args.rest(at));
    let (keys, digest) = parsed.ok_or(CommandError::Syntax)?;
    Ok(call
        .session
        .wait_for("slots", move || compare_import(&shared.node()?.cluster, (slots, flushes), &keys, digest)))
}

/// `REPLCONF redoubt 1 slots-seal <keys>`: the source has sent everything, and proposes the change of owner if this succeeds.
pub(in crate::ops) fn seal(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let (shared, flushes) = (Arc::clone(call.shared), call.forwarding.flushes_before);
    let slots = call.forwarding.filled.ok_or(CommandError::Syntax)?;
    let (client, keys) = (call.client().id, call.args.int(at)? as usize);
    Ok(call
        .session
        .wait_for("slots", move || seal_import(&shared.node()?.cluster, (slots, flushes), client, keys)))
}

/// `REPLCONF redoubt 1 slots-kept <shard> <epoch> <slot>`: a target that has lost its source asks whether the move was given up.
pub(in crate::ops) fn confirm_kept(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    let Some(ha) = &call.shared.ha else { return Err(CommandError::NO_CLUSTER) };
    let own = (ShardId(call.args.int(at)? as u64), Epoch(call.args.int(at + 1)? as u64));
    let view = ha.view();
    if !ha.gate.is_serving()
        || !view.topology.leads(view.me, own)
        || !call.shared.has_slot(slot(call.args, at + 2)?)
    {
        return Err(CommandError::text("ERR this node does not serve the slot"));
    }
    call.reply().ok();
    Ok(RunStatus::Done)
}

/// `REPLCONF redoubt 1 slots-end <first> <last> [void]`: answered when this node knows that the slots are its own; `void`: they never will
/// be by what was sent.
pub(in crate::ops) fn end(call: &mut ServerCall<'_, '_>, at: usize, is_void: bool) -> OpResult {
    let answered = call.job_answered();
    if is_void || answered.as_ref().is_some_and(Result::is_ok) {
        call.shared.jobs.imports().end(call.client().id, !is_void);
        call.forwarding.filled = None;
        call.client().set(flag::FILLS_SLOTS, false);
    }
    if let Some(outcome) = answered {
        return outcome;
    }
    if is_void {
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    let first = slot(call.args, at)?;
    let shared = Arc::clone(call.shared);
    Ok(call.session.wait_for("slots", move || {
        let Some(ha) = &shared.ha else { return Ok(()) };
        let is_ours = |view: &View| {
            let own_shard = view.topology.shard_of(view.me.node).map(|(id, _)| id);
            own_shard.is_some() && view.topology.owner_of(first) == own_shard
        };
        ha.wait_for(TAKE_OVER, || is_ours(&ha.view()))
            .then_some(())
            .ok_or(CommandError::text("ERR this node does not own the slots"))
    }))
}
