//! SET, SETNX, SETEX, PSETEX, MSETEX.

use super::hash64;
use super::options::{SetCondition, StringCommand, StringOptions, TtlOption, TtlUnit};
use super::reply_opt;
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::{Class, Expiry, Key};

/// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX|PX|EXAT|PXAT n | KEEPTTL]. <https://redis.io/docs/latest/commands/set/>
#[inline]
pub fn set(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if args.len() > 3 {
        return set_with_options(ctx, args, reply);
    }
    let key = ctx.key(args.get(1));
    ctx.txn.set_logged_string(&key, args.words(), Expiry::Clear);
    ctx.txn.changed(&key, Class::String, "set");
    reply.ok();
    Ok(())
}

fn set_with_options(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let options = StringOptions::parse(args, 3, StringCommand::Set)?;
    let expiry = expiry(ctx, &options, "set")?;
    let key = ctx.key(args.get(1));
    if options.get {
        reply_opt(reply, ctx.string(&key)?);
    }
    if !(holds(ctx, &key, options.condition)? && holds(ctx, &key, options.comparison)?) {
        if !options.get {
            reply.null();
        }
        return Ok(());
    }
    match (expiry, options.comparison) {
        (Expiry::At(at), _) => store_until(ctx, &key, args.get(2), at),
        // Old replicas know no others, and what was compared is no part of the state.
        (_, SetCondition::Always) if !options.get => {
            store_logged(ctx, &key, args.words(), expiry);
        }
        (Expiry::Keep, _) => store_logged(ctx, &key, &[b"SET", key.bytes, args.get(2), b"KEEPTTL"], expiry),
        (Expiry::Clear, _) => store_logged(ctx, &key, &[b"SET", key.bytes, args.get(2)], expiry),
    }
    if !options.get {
        reply.ok();
    }
    Ok(())
}

/// Returns the expiry that the options give the key.
pub(super) fn expiry(
    ctx: &Context<'_>,
    options: &StringOptions<'_>,
    command: &'static str,
) -> Result<Expiry, CommandError> {
    Ok(match options.lifetime {
        TtlOption::Expire(unit, text) => Expiry::At(unit.deadline(ctx, text, command)?),
        TtlOption::Keep => Expiry::Keep,
        TtlOption::Default | TtlOption::Persist => Expiry::Clear,
    })
}

/// True if the key's present value meets the condition of SET (NX, XX, IFEQ, IFDEQ and their kin).
pub(super) fn holds(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    condition: SetCondition<'_>,
) -> Result<bool, CommandError> {
    let mut digits = itoa::Buffer::new();
    Ok(match condition {
        SetCondition::Always => true,
        // Whoever wrote the stream has compared.
        SetCondition::Digest(..) if ctx.applies() => true,
        SetCondition::Digest(equal, digest) => {
            let matches =
                ctx.string(key)?.map(|string| hash64::matches(string.as_bytes(&mut digits), digest));
            matches.unwrap_or(Ok(false))? == equal
        }
        SetCondition::Missing => !ctx.txn.contains(key),
        SetCondition::Present => ctx.txn.contains(key),
        SetCondition::Equal(value) => {
            ctx.string(key)?.is_some_and(|string| string.as_bytes(&mut digits) == value)
        }
        SetCondition::Unequal(value) => {
            ctx.string(key)?.is_none_or(|string| string.as_bytes(&mut digits) != value)
        }
    })
}

fn store(ctx: &mut Context<'_>, key: &Key<'_>, value: &[u8]) {
    ctx.txn.set_string(key, value, Expiry::Clear);
    ctx.txn.changed(key, Class::String, "set");
}

/// Stores the value of the SET in `words`, and logs that command.
fn store_logged(ctx: &mut Context<'_>, key: &Key<'_>, words: &[&[u8]], expiry: Expiry) {
    ctx.txn.set_logged_string(key, words, expiry);
    ctx.txn.changed(key, Class::String, "set");
}

/// Stores a value, and logs `SET key value PXAT at`. The time is absolute because a relative one would mean another moment on a replica.
fn store_until(ctx: &mut Context<'_>, key: &Key<'_>, value: &[u8], at: i64) {
    let mut buffer = itoa::Buffer::new();
    store_logged(
        ctx,
        key,
        &[b"SET", key.bytes, value, b"PXAT", buffer.format(at).as_bytes()],
        Expiry::At(at),
    );
    ctx.txn.event(key, Class::Generic, "expire");
}

/// SETNX key value. <https://redis.io/docs/latest/commands/setnx/>
pub fn setnx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let missing = !ctx.txn.contains(&key);
    if missing {
        store(ctx, &key, args.get(2));
    }
    reply.int(i64::from(missing));
    Ok(())
}

/// SETEX key seconds value. <https://redis.io/docs/latest/commands/setex/>
pub fn setex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    set_for(ctx, args, reply, TtlUnit::Seconds, "setex")
}

/// PSETEX key milliseconds value. <https://redis.io/docs/latest/commands/psetex/>
pub fn psetex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    set_for(ctx, args, reply, TtlUnit::Milliseconds, "psetex")
}

fn set_for(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    unit: TtlUnit,
    command: &'static str,
) -> Result<(), CommandError> {
    let at = unit.deadline(ctx, args.get(2), command)?;
    let key = ctx.key(args.get(1));
    store_until(ctx, &key, args.get(3), at);
    reply.ok();
    Ok(())
}

/// MSETEX numkeys key value [key value ...] [NX | XX] [EX|PX|EXAT|PXAT n | KEEPTTL]: all or nothing.
/// <https://redis.io/docs/latest/commands/msetex/>
pub fn msetex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let count = args.int(1).ok().and_then(|count| i32::try_from(count).ok()).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::text("ERR invalid numkeys value"))? as usize;
    let mut cursor = args.cursor(2);
    let (pairs, _) = cursor
        .take(count * 2)
        .map_err(|_| CommandError::text("ERR wrong number of key-value pairs"))?
        .as_chunks::<2>();
    let options = StringOptions::parse(args, cursor.position(), StringCommand::Msetex)?;
    let expiry = expiry(ctx, &options, "msetex")?;
    for [bytes, _] in pairs {
        let key = ctx.key(bytes);
        if !holds(ctx, &key, options.condition)? {
            reply.int(0);
            return Ok(());
        }
    }
    for [bytes, value] in pairs {
        let key = ctx.key(bytes);
        match expiry {
            Expiry::At(at) => store_until(ctx, &key, value, at),
            Expiry::Keep => store_logged(ctx, &key, &[b"SET", bytes, value, b"KEEPTTL"], expiry),
            Expiry::Clear => store(ctx, &key, value),
        }
    }
    if expiry == Expiry::Clear && ctx.txn.effects.is_enabled() {
        ctx.txn.effect(&[&[&b"MSET"[..]], pairs.as_flattened()].concat());
    }
    reply.int(1);
    Ok(())
}
