//! CLIENT and its subcommands: <https://redis.io/docs/latest/commands/client/>

use super::client_filter::ClientFilter;
use super::connection::set_name;
use super::{ServerCall, client_tracking};
use redoubt_clock::steady_ms;
use redoubt_commands::CommandError;
use redoubt_commands::operation::ClientOp;
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_engine::client_line::describe;
use redoubt_engine::core::Core;
use redoubt_engine::drain::WriteHold;
use redoubt_engine::session::{OpResult, ReplyMode, RunStatus};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

const NO_PAUSE: CommandError =
    CommandError::text("ERR A Sentinel's clients are not paused: ask at the data port");

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: ClientOp) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    match op {
        ClientOp::Caching => client_tracking::caching(call)?,
        ClientOp::Getredir => client_tracking::redirection(call),
        ClientOp::Tracking => client_tracking::tracking(call)?,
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
            let line = describe(call.client(), call.batch.ctx.now_ms()) + "\n";
            call.session.show_call(None);
            call.reply().verbatim("txt", line.as_bytes());
        }
        ClientOp::List => list(call)?,
        ClientOp::Kill => return kill(call),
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
        ClientOp::Pause | ClientOp::Unpause if call.session.is_sentinel() => return Err(NO_PAUSE),
        ClientOp::Pause => return pause(call),
        ClientOp::Unpause => {
            shared.end_pause();
            call.reply().ok();
        }
        ClientOp::Unblock => unblock(call)?,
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

fn list(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let args = call.args;
    let bad_id = (i64::MIN, CommandError::text("ERR Invalid client ID"));
    let filter = ClientFilter::parse(args.cursor(2), &call.shared.acl.users(), false, bad_id)?;
    let chosen = match filter.only_ids() {
        Some(ids) => ids.iter().filter_map(|id| client_by_id(call, *id)).collect(),
        None => filtered(call, &filter),
    };
    call.session.show_call(Some(args));
    let mut text = String::new();
    for client in chosen {
        text.push_str(&describe(&client, call.batch.ctx.now_ms()));
        text.push('\n');
    }
    call.session.show_call(None);
    call.reply().verbatim("txt", text.as_bytes());
    Ok(())
}

/// True if both clients use the same API: the server's or the Sentinel's.
fn uses_same_api(call: &ServerCall<'_, '_>, other: &Client) -> bool {
    call.session.is_sentinel() == other.has(flag::SENTINEL)
}

/// The client of this number.
fn client_by_id(call: &ServerCall<'_, '_>, id: i64) -> Option<Arc<Client>> {
    let shared = call.shared;
    let client = shared.clients.get(&(id as u64)).map(|entry| Arc::clone(entry.value()));
    client.filter(|client| uses_same_api(call, client))
}

/// Returns the clients that pass the filter, sorted by id.
fn filtered(call: &ServerCall<'_, '_>, filter: &ClientFilter<'_>) -> Vec<Arc<Client>> {
    let (shared, own, now_ms) = (call.shared, call.client().id, call.batch.ctx.now_ms());
    let fits = |client: &Client| {
        uses_same_api(call, client) && !(filter.skip_me && client.id == own) && filter.fits(client, now_ms)
    };
    let all = shared.clients.iter().filter(|entry| fits(entry.value()));
    let mut chosen: Vec<Arc<Client>> = all.map(|entry| Arc::clone(entry.value())).collect();
    chosen.sort_unstable_by_key(|client| client.id);
    chosen
}

fn kill(call: &mut ServerCall<'_, '_>) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    let old_form = args.len() == 3;
    let filter = if old_form {
        ClientFilter::at_address(args.get(2))
    } else {
        let bad_id = (1, CommandError::text("ERR client-id should be greater than 0"));
        ClientFilter::parse(args.cursor(2), &shared.acl.users(), true, bad_id)?
    };
    let own = call.client().id;
    let victims = filtered(call, &filter);
    let mut step = RunStatus::Done;
    for client in &victims {
        if client.id == own {
            step = RunStatus::Close;
        } else {
            shared.kill(client);
        }
    }
    match (old_form, victims.len()) {
        (true, 0) => return Err(CommandError::text("ERR No such client")),
        (true, _) => call.reply().ok(),
        (false, count) => call.reply().int(count as i64),
    }
    Ok(step)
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

fn unblock(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let args = call.args;
    let with_error = match args.len() {
        3 => false,
        4 if args.is(3, "TIMEOUT") => false,
        4 if args.is(3, "ERROR") => true,
        4 => {
            return Err(CommandError::text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
        _ => return Err(CommandError::Syntax),
    };
    let id = args.int(2)?;
    let blocked = client_by_id(call, id).filter(|client| client.has(flag::BLOCKED));
    call.reply().int(i64::from(blocked.is_some()));
    if let Some(client) = blocked {
        client.mailbox.post(Mail::Unblock { with_error });
    }
    Ok(())
}

fn on_off(word: &[u8]) -> Result<bool, CommandError> {
    match word.to_ascii_lowercase().as_slice() {
        b"on" => Ok(true),
        b"off" => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}
