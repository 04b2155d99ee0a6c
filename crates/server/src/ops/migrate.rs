//! MIGRATE: keys go to another server. <https://redis.io/docs/latest/commands/migrate/>
//!
//! Clients go on meanwhile. A key is removed here once the other server has it as it is; if it has changed since, it is sent again.

use super::{ServerCall, cluster};
use crate::state::Shared;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_client::remote::Client;
use redoubt_clock::unix_ms;
use redoubt_commands::{Args, CommandError};
use redoubt_config::host_and_port;
use redoubt_engine::admission::errors::READ_ONLY;
use redoubt_engine::background::foreign_keys::remove_if;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_ha::NodeId;
use redoubt_node::View;
use redoubt_persistence::rdb;
use redoubt_store::{Key, Txn, WatchMark, slot_of};
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

/// Maximum number of times a key is sent while clients may change it.
const TRIES: usize = 10;

/// Parsed arguments of MIGRATE.
struct MigrateArgs {
    host: String,
    port: u16,
    db: i64,
    timeout: Duration,
    copy: bool,
    replace: bool,
    /// User, if one was said, and password.
    login: Option<(Option<String>, String)>,
    keys: Vec<Box<[u8]>>,
}

impl MigrateArgs {
    fn parse(args: &Args<'_>) -> Result<MigrateArgs, CommandError> {
        let text = |at: usize| String::from_utf8_lossy(args.get(at)).into_owned();
        let port = u16::try_from(args.int(2)?).map_err(|_| CommandError::text("ERR Invalid port"))?;
        let (db, timeout) = (args.int(4)?, args.int(5)?);
        let mut request = MigrateArgs {
            host: text(1),
            port,
            db,
            timeout: Duration::from_millis(u64::try_from(timeout).ok().filter(|ms| *ms > 0).unwrap_or(1000)),
            copy: false,
            replace: false,
            login: None,
            keys: Vec::new(),
        };
        let mut at = 6;
        while at < args.len() {
            let left = args.len() - at - 1;
            if args.is(at, "COPY") {
                request.copy = true;
            } else if args.is(at, "REPLACE") {
                request.replace = true;
            } else if args.is(at, "AUTH") && left >= 1 {
                request.login = Some((None, text(at + 1)));
                at += 1;
            } else if args.is(at, "AUTH2") && left >= 2 {
                request.login = Some((Some(text(at + 1)), text(at + 2)));
                at += 2;
            } else if args.is(at, "KEYS") && !args.get(3).is_empty() {
                return Err(CommandError::text(
                    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                ));
            } else if args.is(at, "KEYS") {
                request.keys = args.rest(at + 1).iter().map(|key| Box::from(*key)).collect();
                return Ok(request);
            } else {
                return Err(CommandError::Syntax);
            }
            at += 1;
        }
        request.keys = vec![args.get(3).into()];
        Ok(request)
    }
}

pub(super) fn run(call: &mut ServerCall<'_, '_>) -> OpResult {
    if let Some(outcome) = call.job_answered() {
        return outcome;
    }
    let mut request = MigrateArgs::parse(call.args)?;
    let (shared, db) = (Arc::clone(call.shared), call.session.db());
    let is_there = |name: &[u8]| {
        shared.look_at(slot_of(name), db, |txn| {
            let key = txn.key(name);
            txn.contains(&key)
        })
    };
    if !call.batch.ctx.may_block {
        return Err(CommandError::text("ERR MIGRATE is not allowed inside a transaction or a script"));
    }
    request.keys.retain(|name| is_there(name));
    if request.keys.is_empty() {
        call.reply().simple("NOKEY");
        return Ok(RunStatus::Done);
    }
    if let Some((slot, target)) = whole_slot(&shared, &request) {
        return cluster::hand_over(call, slot, target);
    }
    Ok(call.session.wait_for("migrate", move || send_all(&shared, db, &request)))
}

/// Returns the slot and target node if this MIGRATE is part of a slot move that a tool has announced. The whole slot then
/// moves with the first key, so that no client ever sees half of one.
fn whole_slot(shared: &Shared, request: &MigrateArgs) -> Option<(u16, NodeId)> {
    let view = shared.ha.as_ref()?.view();
    let slot = slot_of(request.keys.first()?);
    let target = shared.jobs.queue().announced(slot).filter(|_| !request.copy)?;
    let is_there = |view: &View| {
        let endpoint = view.topology.members.get(&target)?;
        let (_, port) = host_and_port(&endpoint.announcement.clients)?;
        Some(port == request.port)
    };
    is_there(&view).filter(|is| *is)?;
    Some((slot, target))
}

fn send_all(shared: &Shared, db: usize, request: &MigrateArgs) -> Result<(), CommandError> {
    let failed = |error: std::io::Error| CommandError::owned(format!("IOERR error or timeout: {error}"));
    let mut client =
        Client::connect_over(shared.tls.to_nodes(), &request.host, request.port, request.timeout)
            .map_err(failed)?;
    if let Some((user, password)) = &request.login {
        client.log_in(user.as_deref(), password).map_err(|error| answered(&error.to_string()))?;
    }
    if request.db != 0 {
        call(&mut client, &[b"SELECT", request.db.to_string().as_bytes()])?;
    }
    request.keys.iter().try_for_each(|name| send(shared, db, name, request, &mut client))
}

fn answered(text: &str) -> CommandError {
    CommandError::owned(format!("ERR Target instance replied with error: {text}"))
}

fn call(client: &mut Client, words: &[&[u8]]) -> Result<(), CommandError> {
    match client.call(words) {
        Ok(OwnedFrame::Error(text)) => Err(answered(&text)),
        Ok(_) => Ok(()),
        Err(error) => Err(CommandError::owned(format!("IOERR error or timeout: {error}"))),
    }
}

/// Sends a key until the other server has it as it is, and removes it here.
fn send(
    shared: &Shared,
    db: usize,
    name: &[u8],
    request: &MigrateArgs,
    client: &mut Client,
) -> Result<(), CommandError> {
    let slot = slot_of(name);
    let mut replace = request.replace;
    for _ in 0..TRIES {
        let mark = WatchMark::default();
        let packed = shared.look_at(slot, db, |txn| {
            let key = txn.key(name);
            if !request.copy {
                txn.watch(&key, &mark);
            }
            pack(txn, &key)
        });
        let sent = packed.and_then(|packed| restore(client, name, packed, replace));
        if request.copy {
            return sent;
        }
        let is_unchanged = remove_if(shared, db, name, |txn, key| {
            txn.unwatch(key, &mark);
            sent.is_ok() && !mark.load(Acquire)
        })
        .ok_or(READ_ONLY)?;
        if is_unchanged || sent.is_err() {
            return sent;
        }
        replace = true;
    }
    // Clients write faster than it can be sent: now they wait.
    let mut sent = Ok(());
    remove_if(shared, db, name, |txn, key| {
        sent = pack(txn, key).and_then(|packed| restore(client, name, packed, true));
        sent.is_ok()
    })
    .ok_or(READ_ONLY)?;
    sent
}

/// A key's expiry and its RESTORE payload, in a version that old servers read too. `None` if the key is gone.
type DumpedKey = Option<(Option<i64>, Vec<u8>)>;

fn pack(txn: &mut Txn<'_>, key: &Key<'_>) -> Result<DumpedKey, CommandError> {
    let expire_ms = txn.expire_at(key).flatten();
    let value = txn.peek(key).map(|value| rdb::dump_as(value, rdb::VERSION_MIN_WRITTEN)).transpose();
    let value = value.map_err(|error| CommandError::owned(format!("ERR {error}")))?;
    Ok(value.map(|value| (expire_ms, value)))
}

fn restore(client: &mut Client, name: &[u8], packed: DumpedKey, replace: bool) -> Result<(), CommandError> {
    let Some((expire_ms, value)) = packed else { return Ok(()) };
    let expiry = rdb::RestoreExpiry::After(expire_ms.map_or(0, |at| (at - unix_ms()).max(1)));
    rdb::RestoreCall { expiry, replace, ..rdb::RestoreCall::new(name, &value) }
        .with_words(|words| call(client, words))
}
