//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE, SHUTDOWN: <https://redis.io/docs/latest/commands/?group=server>

use super::ServerCall;
use crate::shutdown::{self, Shutdown, shut_down};
use redoubt_commands::CommandError;
use redoubt_commands::operation::PersistenceOp;
use redoubt_durability::aof::rewrite::{self, RewriteStartError};
use redoubt_durability::snapshot::{self, Busy, Purpose};
use redoubt_engine::client::flag;
use redoubt_engine::session::{OpResult, RunStatus};
use std::sync::Arc;

const IN_PROGRESS: CommandError = CommandError::text("ERR Background save already in progress");
const OTHER_RUNS: CommandError = CommandError::text(
    "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to schedule a \
     BGSAVE whenever possible.",
);
const NOT_SAVED: CommandError = CommandError::text("ERR");
const NO_SHUTDOWN: CommandError = CommandError::text("ERR Errors trying to SHUTDOWN. Check logs.");
const REWRITES: CommandError =
    CommandError::text("ERR Background append only file rewriting already in progress");
const NOT_REWRITTEN: CommandError = CommandError::text(
    "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.",
);

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: PersistenceOp) -> OpResult {
    let shared = call.shared;
    match op {
        PersistenceOp::Bgsave | PersistenceOp::Save if call.batch.values.ha.is_witness => {
            return Err(CommandError::text("ERR a witness has no data to save: ask a server"));
        }
        PersistenceOp::Bgrewriteaof => bgrewriteaof(call)?,
        PersistenceOp::Bgsave => bgsave(call)?,
        PersistenceOp::Lastsave => {
            let last = shared.snapshots.saves.last();
            call.reply().int(last);
        }
        PersistenceOp::Save => return save(call),
        PersistenceOp::Shutdown => return shutdown(call),
    }
    Ok(RunStatus::Done)
}

/// Runs SAVE on another thread. Only the calling client waits.
fn save(call: &mut ServerCall<'_, '_>) -> OpResult {
    let shared = Arc::clone(call.shared);
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    if shared.snapshots.running().is_some_and(|running| running.purpose == Purpose::Save) {
        return Err(IN_PROGRESS);
    }
    Ok(call.session.wait_for("save", move || snapshot::save(&shared).map_err(|_| NOT_SAVED)))
}

fn bgsave(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let (shared, args) = (call.shared, call.args);
    let schedule = match args.rest(1) {
        [] => false,
        [word] if word.eq_ignore_ascii_case(b"schedule") => true,
        [word] if word.eq_ignore_ascii_case(b"cancel") => return cancel(call),
        _ => return Err(CommandError::Syntax),
    };
    let in_transaction = !call.batch.ctx.may_block;
    let running = shared.snapshots.running().map(|running| running.purpose);
    let begun = match running {
        Some(purpose) => Err(Busy(purpose)),
        // The cut is made while nothing is held.
        None if in_transaction => Err(Busy(Purpose::Copy)),
        None => snapshot::save_in_background(shared),
    };
    match begun {
        Ok(ticket) => {
            shared.snapshots.wait_for_cut(ticket);
            call.reply().simple("Background saving started");
        }
        Err(Busy(Purpose::Save)) => return Err(IN_PROGRESS),
        Err(_) if schedule || in_transaction => {
            shared.snapshots.saves.schedule();
            call.reply().simple("Background saving scheduled");
        }
        Err(_) => return Err(OTHER_RUNS),
    }
    Ok(())
}

/// Runs BGSAVE CANCEL: cancels a running or scheduled save, or fails if there is none. <https://valkey.io/commands/bgsave/>
fn cancel(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let snapshots = &call.shared.snapshots;
    if snapshots.cancel_save() {
        call.reply().simple("Background saving cancelled");
    } else if snapshots.saves.unschedule() {
        call.reply().simple("Scheduled background saving cancelled");
    } else {
        return Err(CommandError::text("ERR Background saving is currently not in progress or scheduled"));
    }
    Ok(())
}

/// SHUTDOWN: the client waits until the data is saved, if it is to be.
fn shutdown(call: &mut ServerCall<'_, '_>) -> OpResult {
    let args = call.args;
    match call.session.job_done() {
        Some(Ok(())) => return Ok(RunStatus::Close),
        Some(Err(error)) => return Err(error),
        None => {}
    }
    let mut cursor = args.cursor(1);
    let (mut save, mut nosave, mut abort, mut now, mut force) = (false, false, false, false, false);
    // A primary that ends gives its place to a replica in any case.
    let (mut safe, mut failover) = (false, false);
    while let Some(word) = cursor.peek() {
        let seen = match word.to_ascii_lowercase().as_slice() {
            b"save" => &mut save,
            b"nosave" => &mut nosave,
            b"abort" => &mut abort,
            b"now" => &mut now,
            b"force" => &mut force,
            b"safe" => &mut safe,
            b"failover" => &mut failover,
            _ => return Err(CommandError::Syntax),
        };
        *seen = true;
        cursor.word()?;
    }
    if (save && nosave) || (abort && (save || nosave || now || force || safe || failover)) {
        return Err(CommandError::Syntax);
    }
    if abort {
        if !shutdown::abort(call.shared) {
            return Err(CommandError::text("ERR No shutdown in progress."));
        }
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    if safe && !force && serves_slots(call) {
        tracing::warn!("This node serves slots, so it does not end: SHUTDOWN SAFE");
        return Err(NO_SHUTDOWN);
    }
    tracing::warn!("User requested shutdown...");
    let how = Shutdown { save: (save || nosave).then_some(save), force, now };
    let (shared, caller) = (Arc::clone(call.shared), Arc::clone(call.client()));
    caller.set(flag::SHUTS_DOWN, true);
    // SHUTDOWN NOW hurries those before it, so it must not queue behind them.
    let kind = if how.now { "shutdown-now" } else { "shutdown" };
    Ok(call.session.wait_for(kind, move || {
        shut_down(&shared, how)
            .inspect_err(|()| caller.set(flag::SHUTS_DOWN, false))
            .map_err(|()| NO_SHUTDOWN)
    }))
}

/// True if this node is the primary of slots: they have none after it stops, until a replica takes over.
fn serves_slots(call: &ServerCall<'_, '_>) -> bool {
    let Some(ha) = call.shared.ha.as_ref().filter(|_| call.batch.values.ha.cluster.enabled) else {
        return false;
    };
    let view = ha.view();
    let home = view.topology.shard_of(view.me.node).filter(|(_, shard)| shard.primary == view.me);
    home.is_some_and(|(id, _)| view.topology.slots.iter().any(|range| range.shard == id))
}

/// Runs BGREWRITEAOF: starts a rewrite, or schedules it for after a running snapshot or the enclosing transaction.
fn bgrewriteaof(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let shared = call.shared;
    let running = shared.snapshots.running().map(|running| running.purpose);
    // Parking is off within EXEC.
    let begun = match running {
        Some(purpose) => Err(RewriteStartError::Busy(purpose)),
        None if !call.batch.ctx.may_block => Err(RewriteStartError::Busy(Purpose::Save)),
        None => rewrite::begin(shared).map(drop),
    };
    match begun {
        Ok(()) => call.reply().simple("Background append only file rewriting started"),
        Err(RewriteStartError::Busy(Purpose::Rewrite)) => return Err(REWRITES),
        Err(RewriteStartError::Busy(_)) => {
            shared.aof.schedule_rewrite_at_once();
            call.reply().simple("Background append only file rewriting scheduled");
        }
        Err(RewriteStartError::Failed) => return Err(NOT_REWRITTEN),
    }
    Ok(())
}
