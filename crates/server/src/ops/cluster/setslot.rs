//! CLUSTER SETSLOT: how tools move a slot key by key. <https://redis.io/docs/latest/commands/cluster-setslot/>
//!
//! They say where a slot is to go, ask for its keys, send some of them, and so on, and name the new owner at the end. Here the
//! whole slot moves when the first key is sent, or at the end if it has none: then all that they find left to do is done. Many such slots
//! move together (`SlotMoveQueue`).

use super::{NOT_QUEUED, ServerCall, named};
use redoubt_commands::CommandError;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_ha::NodeId;
use redoubt_node::View;
use std::sync::Arc;

pub(super) fn run(call: &mut ServerCall<'_, '_>, view: &View) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let args = call.args;
    let slot = super::slot(args, 2)?;
    let own_shard = view.topology.shard_of(view.me.node);
    if own_shard.is_none_or(|(_, shard)| shard.primary.node != view.me.node) {
        return Err(CommandError::text("ERR Please use SETSLOT only with masters."));
    }
    let is_ours = view.topology.owner_of(slot) == own_shard.map(|(id, _)| id);
    let queue = call.shared.jobs.queue();
    if args.len() == 4 && args.is(3, "STABLE") {
        queue.announce(&call.shared.node()?.cluster, slot, None);
    } else if args.len() == 5 && args.is(3, "MIGRATING") {
        if !is_ours {
            return Err(CommandError::owned(format!("ERR I'm not the owner of hash slot {slot}")));
        }
        queue.announce(&call.shared.node()?.cluster, slot, Some(known(view, args.get(4))?));
    } else if args.len() == 5 && args.is(3, "IMPORTING") {
        if is_ours {
            return Err(CommandError::owned(format!("ERR I'm already the owner of hash slot {slot}")));
        }
        known(view, args.get(4))?;
    } else if args.len() == 5 && args.is(3, "NODE") {
        return give(call, view, slot, named(view, args.get(4))?);
    } else {
        return Err(CommandError::text(
            "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
        ));
    }
    call.reply().ok();
    Ok(RunStatus::Done)
}

fn known(view: &View, id: &[u8]) -> Result<NodeId, CommandError> {
    let unknown = || format!("ERR I don't know about node {}", String::from_utf8_lossy(id));
    named(view, id).map_err(|_| CommandError::owned(unknown()))
}

/// Assigns the slot to the primary `to`, migrating it there unless that node's shard owns it already.
fn give(call: &mut ServerCall<'_, '_>, view: &View, slot: u16, to: NodeId) -> OpResult {
    let shard = view.topology.shard_of(to).filter(|(_, shard)| shard.primary.node == to);
    let Some((shard, _)) = shard else {
        return Err(CommandError::text("ERR Target node is not a master"));
    };
    call.shared.jobs.queue().announce(&call.shared.node()?.cluster, slot, None);
    if view.topology.owner_of(slot) == Some(shard) {
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    if !call.batch.ctx.may_block {
        return Err(NOT_QUEUED);
    }
    hand_over(call, slot, to)
}

/// Starts the migration of a slot. The tool waits for it if it is the first.
pub(in crate::ops) fn hand_over(call: &mut ServerCall<'_, '_>, slot: u16, to: NodeId) -> OpResult {
    let failed = |why| CommandError::owned(format!("ERR {why}"));
    let shared = Arc::clone(call.shared);
    let Some(ownership) = shared.jobs.queue().add(&shared.node()?.cluster, slot, to).map_err(failed)? else {
        call.reply().ok();
        return Ok(RunStatus::Done);
    };
    Ok(call.session.wait_for(ownership.job_kind(), move || {
        shared.jobs.queue().wait_for(ownership, slot).map_err(failed)
    }))
}
