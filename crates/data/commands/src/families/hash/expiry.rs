//! HEXPIRE and its kin, HTTL and its kin, HPERSIST: expiry of single fields.

use super::apply_expiry::{self, FieldTtlUnit};
use crate::args::Args;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::part_expiry::{FieldTtlCondition, to_seconds, ttl_reply, with_list_last};
use redoubt_resp::Reply;

/// HEXPIRE key seconds [NX | XX | GT | LT] FIELDS count field [field ...]
pub(crate) fn hexpire(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "hexpire", FieldTtlUnit::SECONDS)
}

/// HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS count field [field ...]
pub(crate) fn hpexpire(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "hpexpire", FieldTtlUnit::MILLISECONDS)
}

/// HEXPIREAT key unix-seconds [NX | XX | GT | LT] FIELDS count field [field ...]
pub(crate) fn hexpireat(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "hexpireat", FieldTtlUnit::AT_SECONDS)
}

/// HPEXPIREAT key unix-milliseconds [NX | XX | GT | LT] FIELDS count field [field ...]
pub(crate) fn hpexpireat(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "hpexpireat", FieldTtlUnit::AT_MILLISECONDS)
}

fn expire(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    command: &'static str,
    unit: FieldTtlUnit,
) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let ordered = with_list_last(args, "FIELDS", 1);
    let args = &Args::new(ordered.as_deref().unwrap_or(args.words()));
    let (at, condition, fields) = match parse(ctx, args, command, unit) {
        Ok(parsed) => parsed,
        Err(error) => {
            // As in Redis a wrong type comes before wrong arguments.
            ctx.hash_mut(&key)?;
            return Err(error);
        }
    };
    reply.array(fields.len());
    let allows = |before| condition.holds(before, at);
    apply_expiry::expire(ctx, &key, fields, at, allows, |code| reply.int(code))
}

/// Parses the arguments of HEXPIRE and its variants. Returns the expiry in Unix milliseconds, the condition and the fields.
fn parse<'a>(
    ctx: &Context<'_>,
    args: &Args<'a>,
    command: &'static str,
    unit: FieldTtlUnit,
) -> Result<(i64, FieldTtlCondition, &'a [&'a [u8]]), CommandError> {
    const BAD_COUNT: CommandError = CommandError::text("ERR Parameter `numFields` should be greater than 0");
    let at = unit.read(ctx, args, 2, command)?;
    let (condition, first) = FieldTtlCondition::read(args, 3);
    let fields = apply_expiry::fields_or(args, first, command, BAD_COUNT)?;
    Ok((at, condition, fields))
}

/// HTTL key FIELDS count field [field ...]: seconds left, rounded up; -1 without expiry, -2 without field.
pub(crate) fn httl(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let now_ms = ctx.now_ms();
    answer_expiries(ctx, args, reply, "httl", |at| to_seconds(at - now_ms))
}

/// HPTTL key FIELDS count field [field ...]: milliseconds left.
pub(crate) fn hpttl(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let now_ms = ctx.now_ms();
    answer_expiries(ctx, args, reply, "hpttl", |at| at - now_ms)
}

/// HEXPIRETIME key FIELDS count field [field ...]: Unix time in seconds, rounded up.
pub(crate) fn hexpiretime(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer_expiries(ctx, args, reply, "hexpiretime", to_seconds)
}

/// HPEXPIRETIME key FIELDS count field [field ...]: Unix time in milliseconds.
pub(crate) fn hpexpiretime(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer_expiries(ctx, args, reply, "hpexpiretime", |at| at)
}

fn answer_expiries(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    command: &'static str,
    show: impl Fn(i64) -> i64,
) -> HandlerResult {
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(args.get(1)));
    let hash = ctx.hash(&key)?;
    let fields = apply_expiry::fields(args, 2, command)?;
    reply.array(fields.len());
    for field in fields {
        reply.int(ttl_reply(hash.and_then(|hash| hash.expiry_of(field)), now_ms, &show));
    }
    Ok(())
}

/// HPERSIST key FIELDS count field [field ...]
pub(crate) fn hpersist(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    ctx.hash_mut(&key)?;
    let fields = apply_expiry::fields(args, 2, "hpersist")?;
    reply.array(fields.len());
    apply_expiry::persist(ctx, &key, fields, |code| reply.int(code))?;
    Ok(())
}
