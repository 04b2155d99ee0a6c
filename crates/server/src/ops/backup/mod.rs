//! The request for a backup: a snapshot that has every write which was acknowledged before the request (docs/decisions/0069-backups.md).
//!
//! ```text
//! REPLCONF backup 1      +OK     the next SYNC asks for a backup. Redis refuses the option
//! SYNC                   +OK     the snapshot has begun. SYNC is the command that a user must be allowed to run
//! REPLCONF backup next   $bytes  the next part of the RDB file; nil after the last one, or an error with the cause
//! ```
//!
//! The client is no replica. The server keeps no stream for it and writes no file, and a change of role does not end the backup.

mod freshness;
mod pipe;

use super::ServerCall;
use crate::state::Shared;
use pipe::{BackupPipe, BackupTarget, NextPart};
use redoubt_commands::CommandError;
use redoubt_durability::snapshot::Format;
use redoubt_engine::admission::errors::{LOADING, NO_MULTI};
use redoubt_engine::session::{OpResult, RunStatus};
use std::sync::Arc;
use std::time::Duration;

/// Time for which a request waits for another snapshot. Another node may be free.
const TURN_WAIT: Duration = Duration::from_secs(1);

const BUSY: CommandError = CommandError::text("ERR Another snapshot is in progress");
const NOT_BEGUN: CommandError = CommandError::text("ERR no backup has begun on this connection");

/// The backup of one connection.
#[derive(Default)]
pub(crate) enum BackupState {
    #[default]
    None,
    /// The next SYNC begins a backup.
    Announced,
    Running(RunningBackup),
}

/// The client's end of a backup. Dropping it ends the snapshot.
pub(crate) struct RunningBackup(Arc<BackupPipe>);

impl Drop for RunningBackup {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl BackupState {
    /// True if SYNC belongs to a backup.
    pub(super) fn takes_sync(&self) -> bool {
        !matches!(self, BackupState::None)
    }
}

/// Runs `REPLCONF backup`.
pub(super) fn replconf(call: &mut ServerCall<'_, '_>) -> OpResult {
    if call.args.is(2, "NEXT") {
        return send_next(call);
    }
    if !call.args.is(2, "1") {
        return Err(CommandError::Syntax);
    }
    *call.backup = BackupState::Announced;
    call.reply().ok();
    Ok(RunStatus::Done)
}

/// Runs the SYNC that begins a backup.
pub(super) fn begin(call: &mut ServerCall<'_, '_>) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome.inspect_err(|_| *call.backup = BackupState::Announced);
    }
    if !call.batch.ctx.may_block {
        return Err(NO_MULTI);
    }
    let (shared, pipe) = (Arc::clone(call.shared), Arc::new(BackupPipe::default()));
    *call.backup = BackupState::Running(RunningBackup(Arc::clone(&pipe)));
    let client = call.client().addr.clone();
    Ok(call.session.wait_for("backup", move || {
        start_snapshot(&shared, &pipe).inspect(|()| tracing::info!("A backup for {client} has begun"))
    }))
}

/// Starts the snapshot, and returns when its moment is known to be right.
fn start_snapshot(shared: &Arc<Shared>, pipe: &Arc<BackupPipe>) -> Result<(), CommandError> {
    let refused = |why: String| CommandError::owned(format!("NOMASTERLINK {why}"));
    if shared.is_loading() {
        return Err(LOADING);
    }
    let least = freshness::catch_up(shared).map_err(refused)?;
    shared.snapshots.wait_until_idle(TURN_WAIT);
    let (of_cut, target) = (Arc::clone(shared), BackupTarget::new(shared, pipe));
    let aux = move |offset| of_cut.lineage.describe_saved(&of_cut, offset);
    let started = shared.snapshots.start(shared, Format::Portable, aux, vec![Box::new(target)]);
    shared.snapshots.wait_for_cut(started.map_err(|_| BUSY)?);
    let cut = pipe.cut().ok_or(CommandError::text("ERR the snapshot could not begin"))?;
    freshness::confirm(shared, least, cut).map_err(refused)
}

/// Replies with the next part of the snapshot, once there is one.
fn send_next(call: &mut ServerCall<'_, '_>) -> OpResult {
    call.session.job_done();
    if !call.batch.ctx.may_block {
        return Err(NO_MULTI);
    }
    let BackupState::Running(RunningBackup(pipe)) = &*call.backup else { return Err(NOT_BEGUN) };
    match pipe.next(call.session.client()) {
        NextPart::Bytes(bytes) => call.reply().bulk_shared(bytes),
        NextPart::End => call.reply().null(),
        NextPart::Failed(why) => return Err(CommandError::owned(format!("ERR the backup has ended: {why}"))),
        NextPart::Later(job) => return Ok(call.session.wait_for_job(job)),
    }
    Ok(RunStatus::Done)
}

/// Answers `NodeCommand::Committed`.
pub(super) fn report_committed(shared: &Shared) -> Result<String, CommandError> {
    let position = freshness::committed_here(shared);
    position.map(|position| position.to_string()).map_err(|why| CommandError::owned(format!("ERR {why}")))
}
