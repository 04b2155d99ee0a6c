//! DUMP and RESTORE: a value as bytes.

use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::part_expiry::{LATEST_MS, log_listed};
use redoubt_persistence::{ErrorKind, rdb};
use redoubt_resp::Reply;
use redoubt_store::{Class, EncodingLimits, Hash, Key, ValueRef};
use std::collections::BTreeMap;

/// DUMP key: its value as RESTORE takes it, null without key. <https://redis.io/docs/latest/commands/dump/>
pub fn dump(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    ctx.budget().spend(ctx.txn.elements(&key), LOOK_UP_NS)?;
    match ctx.txn.get(&key) {
        None => reply.null(),
        Some(value) => {
            let payload = rdb::dump_as(value, ctx.settings.rdb_version)
                .map_err(|error| CommandError::owned(format!("ERR {error}")))?;
            reply.bulk(&payload);
        }
    }
    Ok(())
}

/// Options of RESTORE.
#[derive(Default)]
struct RestoreArgs {
    replace: bool,
    absolute: bool,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
}

impl RestoreArgs {
    fn parse(args: &Args<'_>) -> Result<RestoreArgs, CommandError> {
        let mut options = RestoreArgs::default();
        let mut cursor = args.cursor(4);
        while !cursor.is_done() {
            // Each excludes the other, and both want a number.
            let valued = cursor.remaining() > 1;
            if cursor.token("REPLACE") {
                options.replace = true;
            } else if cursor.token("ABSTTL") {
                options.absolute = true;
            } else if valued && options.frequency.is_none() && cursor.token("IDLETIME") {
                let text = "ERR Invalid IDLETIME value, must be >= 0";
                let seconds = u64::try_from(cursor.int()?).map_err(|_| CommandError::text(text))?;
                options.idle_seconds = Some(seconds);
            } else if valued && options.idle_seconds.is_none() && cursor.token("FREQ") {
                let text = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                let frequency = u8::try_from(cursor.int()?).map_err(|_| CommandError::text(text))?;
                options.frequency = Some(frequency);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency].
/// <https://redis.io/docs/latest/commands/restore/>
pub fn restore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let options = RestoreArgs::parse(args)?;
    let key = ctx.key(args.get(1));
    if !options.replace && ctx.txn.contains(&key) {
        return Err(CommandError::BUSY_KEY);
    }
    let ttl = args.int(2)?;
    if ttl < 0 {
        return Err(CommandError::text("ERR Invalid TTL value, must be >= 0"));
    }
    // A string, whose type is 0, is only copied. An element of a collection has some 16 bytes.
    let bytes_each = if args.get(3).starts_with(&[0]) { usize::MAX } else { 16 };
    ctx.budget().spend(args.get(3).len() / bytes_each, LOOK_UP_NS)?;
    let restored = rdb::restore(args.get(3), &ctx.settings.encoding);
    let value = restored.map_err(|error| {
        match error.kind {
            // What is inside has its own errors, and an end that comes early among them.
            ErrorKind::Version(_) | ErrorKind::Checksum { .. } | ErrorKind::Frame => CommandError::BAD_DUMP,
            kind @ ErrorKind::ModuleVersion { .. } => {
                CommandError::owned(format!("ERR Bad data format: unknown {kind}"))
            }
            _ => CommandError::text("ERR Bad data format"),
        }
    })?;
    let expire_ms = match (ttl, options.absolute) {
        (0, _) => None,
        (at, true) => Some(at),
        (ttl, false) => Some(ttl.saturating_add(ctx.now_ms())),
    };
    if expire_ms.is_some_and(|at| at <= ctx.judged_ms()) {
        forget(ctx, &key);
    } else {
        let (before, is_blessed) = (ctx.txn.type_told(&key), ctx.txn.is_blessed(&key));
        ctx.txn.unlink_key(&key);
        log(ctx, args, value.as_ref(), expire_ms, &options);
        ctx.txn.insert(&key, value, expire_ms);
        ctx.txn.bless(&key, is_blessed);
        ctx.txn.set_access(&key, options.idle_seconds, options.frequency);
        ctx.txn.changed(&key, Class::Generic, "restore");
        ctx.txn.overwritten(&key, before);
    }
    reply.ok();
    Ok(())
}

/// Deletes the key that an already expired RESTORE would have replaced.
fn forget(ctx: &mut Context<'_>, key: &Key<'_>) {
    if ctx.txn.unlink_key(key) {
        ctx.txn.effect(&[b"DEL", key.bytes]);
        ctx.txn.changed(key, Class::Generic, "del");
    }
}

/// Logs the RESTORE call with REPLACE and an absolute expiry time. Its payload gets the version of a full sync, because Redis 7.0
/// skips a later one, as a replica and in an append-only file.
fn log(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    value: ValueRef<'_>,
    expire_ms: Option<i64>,
    options: &RestoreArgs,
) {
    if !ctx.txn.effects.is_enabled() {
        return;
    }
    let (key, payload) = (args.get(1), args.get(3));
    let (older, field_expiries) = match value {
        _ if ctx.applies() => Default::default(),
        ValueRef::Hash(hash) if hash.next_expiry().is_some() => split_expiries(hash, &ctx.settings.encoding)
            .map_or_else(Default::default, |(plain, all)| (Some(plain), all)),
        _ => (rdb::in_oldest_version(payload, value), FieldExpiries::new()),
    };
    let call = rdb::RestoreCall {
        idle_s: options.idle_seconds,
        frequency: options.frequency,
        ..rdb::RestoreCall::replacing(key, older.as_deref().unwrap_or(payload), expire_ms)
    };
    call.with_words(|words| ctx.txn.effect(words));
    for (at, fields) in field_expiries {
        let fields = Vec::from_iter(fields.iter().map(Vec::as_slice));
        log_listed(ctx, &[b"HPEXPIREAT", key, at.to_string().as_bytes()], b"FIELDS", &fields);
    }
    if let (ValueRef::Stream(stream), Some(_)) = (value, older) {
        for (record, at) in stream.active_records() {
            ctx.txn.effect(&[b"XACK", key, &record, format!("{}-{}", at.ms, at.seq).as_bytes()]);
        }
    }
}

/// The fields of a hash that expire, by their times in Unix ms.
type FieldExpiries = BTreeMap<i64, Vec<Vec<u8>>>;

/// Returns the payload of a hash without its expiries, and these. Redis and Valkey have the same commands for them, but neither reads
/// the other's payloads. `None` if a time is later than HPEXPIREAT allows.
fn split_expiries(hash: &Hash, limits: &EncodingLimits) -> Option<(Vec<u8>, FieldExpiries)> {
    let (mut plain, mut expiries) = (Hash::new(), FieldExpiries::new());
    for (field, value, at) in hash.timed_fields() {
        let field = field.to_vec();
        plain.insert(&field, value.as_bytes(&mut itoa::Buffer::new()), limits);
        match at {
            Some(at) if at > LATEST_MS => return None,
            Some(at) => expiries.entry(at).or_default().push(field),
            None => {}
        }
    }
    Some((rdb::dump_as(ValueRef::Hash(&plain), rdb::VERSION_MIN_WRITTEN).ok()?, expiries))
}
