//! CLIENT and its subcommands: <https://redis.io/docs/latest/commands/client/>

use super::connection::set_name;
use super::{ServerCall, client_tracking, clients};
use redoubt_clock::steady_ms;
use redoubt_commands::CommandError;
use redoubt_commands::operation::ClientOp;
use redoubt_engine::client::flag;
use redoubt_engine::client::line::describe;
use redoubt_engine::commit::drain::WriteHold;
use redoubt_engine::core::Core;
use redoubt_engine::session::{OpResult, ReplyMode, RunStatus};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: ClientOp) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    match op {
        ClientOp::Caching => client_tracking::caching(call)?,
        ClientOp::Getredir => client_tracking::redirection(call),
        ClientOp::Tracking => return client_tracking::tracking(call),
        ClientOp::Trackinginfo => client_tracking::info(call),
        ClientOp::Capa => capa(call),
        ClientOp::Id => {
            let id = call.client().id;
            call.reply().int(id as i64);
        }
        ClientOp::ImportSource => {
            if !call.batch.values.import_mode {
                return Err(CommandError::text("ERR Server is not in import mode"));
            }
            set_flag(call, flag::IMPORT_SOURCE)?;
        }
        ClientOp::Info => {
            call.session.show_call(Some(args));
            // Without `node`: go-redis rejects a field that it does not know.
            let line = format!("{}\n", describe(call.client(), call.batch.ctx.now_ms()));
            call.session.show_call(None);
            call.reply().verbatim("txt", line.as_bytes());
        }
        ClientOp::List | ClientOp::Kill | ClientOp::Unblock => return clients::run(call, op),
        ClientOp::Getname => getname(call),
        ClientOp::Setname => {
            set_name(call, args.get(2))?;
            call.reply().ok();
        }
        ClientOp::Setinfo => setinfo(call)?,
        ClientOp::NoEvict => set_flag(call, flag::NO_EVICT)?,
        ClientOp::NoTouch => {
            set_flag(call, flag::NO_TOUCH)?;
            call.batch.ctx.txn.clock.touch = !call.client().has(flag::NO_TOUCH);
        }
        ClientOp::Reply => reply(call)?,
        ClientOp::Pause => return pause(call),
        ClientOp::Unpause => {
            shared.end_pause();
            call.reply().ok();
        }
    }
    Ok(RunStatus::Done)
}

/// CLIENT CAPA: records the client's capabilities. Unknown ones are accepted, as in Valkey.
fn capa(call: &mut ServerCall<'_, '_>) {
    let args = call.args;
    if args.rest(2).iter().any(|word| word.eq_ignore_ascii_case(b"redirect")) {
        call.client().set(flag::CAPA_REDIRECT, true);
    }
    call.reply().ok();
}

fn getname(call: &mut ServerCall<'_, '_>) {
    let name = call.client().name.lock().clone();
    let mut reply = call.reply();
    if name.is_empty() { reply.null() } else { reply.bulk(&name) }
}

fn setinfo(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let args = call.args;
    let (option, value) = (args.get(2), args.get(3));
    let field = if args.is(2, "LIB-NAME") {
        &call.client().lib_name
    } else if args.is(2, "LIB-VER") {
        &call.client().lib_version
    } else {
        let option = String::from_utf8_lossy(option);
        return Err(CommandError::owned(format!("ERR Unrecognized option '{option}'")));
    };
    if !value.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        let option = String::from_utf8_lossy(option);
        return Err(CommandError::owned(format!(
            "ERR {option} cannot contain spaces, newlines or special characters."
        )));
    }
    *field.lock() = value.to_vec();
    call.reply().ok();
    Ok(())
}

fn set_flag(call: &mut ServerCall<'_, '_>, flag: u32) -> Result<(), CommandError> {
    let args = call.args;
    call.client().set(flag, on_off(args.get(2))?);
    call.reply().ok();
    Ok(())
}

/// Runs CLIENT REPLY ON | OFF | SKIP. OK is always written; the new mode decides afterwards whether it is sent.
fn reply(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let args = call.args;
    if args.is(2, "SKIP") {
        call.session.reply_mode().skip(ReplyMode::SkipThis);
    } else {
        *call.session.reply_mode() = if on_off(args.get(2))? { ReplyMode::On } else { ReplyMode::Off };
    }
    call.reply().ok();
    Ok(())
}

/// Runs CLIENT PAUSE timeout [WRITE | ALL]. The pause begins when the running writes have ended; in a transaction, which
/// cannot wait, at once.
fn pause(call: &mut ServerCall<'_, '_>) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let (shared, args) = (call.shared, call.args);
    let writes_only = match args.len() {
        3 => false,
        4 if args.is(3, "WRITE") => true,
        4 if args.is(3, "ALL") => false,
        4 => return Err(CommandError::text("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(CommandError::Syntax),
    };
    let timeout = args.int(2).map_err(|_| CommandError::BAD_MILLISECONDS)?;
    if timeout < 0 {
        return Err(CommandError::NegativeTimeout);
    }
    call.batch.ctx.now_ms().checked_add(timeout).ok_or(CommandError::TimeoutOutOfRange)?;
    if !call.batch.ctx.may_block {
        begin_pause(shared, timeout, writes_only);
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    let (shared, hold) = (Arc::clone(shared), WriteHold::new(shared));
    Ok(call.session.wait_for("pause", move || {
        let _hold = hold;
        shared.drain(shared.keyspace.all_partitions(), None)?;
        begin_pause(&shared, timeout, writes_only);
        Ok(())
    }))
}

/// Pauses clients for `timeout` milliseconds. A pause that is already in force is never shortened or relaxed.
fn begin_pause(shared: &Core, timeout: i64, writes_only: bool) {
    let now = steady_ms();
    let until = now.saturating_add(timeout);
    let pause = &shared.pause;
    let before = pause.until_ms.load(Relaxed);
    let in_force = before > now;
    pause.writes_only.store(writes_only && (!in_force || pause.writes_only.load(Relaxed)), Relaxed);
    pause.until_ms.store(until.max(before), Relaxed);
    shared.renew();
}

fn on_off(word: &[u8]) -> Result<bool, CommandError> {
    match word.to_ascii_lowercase().as_slice() {
        b"on" => Ok(true),
        b"off" => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}
