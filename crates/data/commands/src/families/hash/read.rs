//! Commands that read a hash.

use crate::args::Args;
use crate::budget::READ_NS;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::members::bulk;
use crate::families::scan::{self, ExtraScanOption, ScanOptions, ScanStep};
use redoubt_resp::Reply;
use redoubt_store::Hash;

/// HGET key field
pub(crate) fn hget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, key, field) = (ctx.judged_ms(), ctx.key(args.get(1)), args.get(2));
    let Some(hash) = ctx.hash(&key)? else {
        reply.null();
        return Ok(());
    };
    if let Some(value) = hash.get(field, now_ms) {
        bulk(reply, value);
        return Ok(());
    }
    let has_due = hash.has_due(now_ms);
    reply.null();
    if has_due {
        ctx.txn.expire_fields(&key, &[field]);
    }
    Ok(())
}

/// HMGET key field [field ...]
pub(crate) fn hmget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(args.get(1)));
    let hash = ctx.hash(&key)?;
    reply.array(args.len() - 2);
    let mut missing = false;
    for field in args.rest(2) {
        match hash.and_then(|hash| hash.get(field, now_ms)) {
            Some(value) => bulk(reply, value),
            None => {
                reply.null();
                missing = true;
            }
        }
    }
    if missing && hash.is_some_and(|hash| hash.has_due(now_ms)) {
        ctx.txn.expire_fields(&key, args.rest(2));
    }
    Ok(())
}

/// Returns the hash at the call's key, if it exists, and charges the work budget for reading all of its fields.
#[inline]
fn whole_hash<'c>(ctx: &'c mut Context<'_>, args: &Args<'_>) -> Result<Option<&'c Hash>, CommandError> {
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let hash = ctx.hash(&key)?;
    budget.spend(hash.map_or(0, Hash::len), 2 * READ_NS)?;
    Ok(hash)
}

/// HGETALL key
pub(crate) fn hgetall(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, hash) = (ctx.judged_ms(), whole_hash(ctx, args)?);
    reply.map(hash.map_or(0, |hash| hash.live_len(now_ms)));
    if let Some(hash) = hash {
        hash.visit(now_ms, |field, value| {
            bulk(reply, field);
            bulk(reply, value);
        });
    }
    Ok(())
}

/// HKEYS key
pub(crate) fn hkeys(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, hash) = (ctx.judged_ms(), whole_hash(ctx, args)?);
    reply.array(hash.map_or(0, |hash| hash.live_len(now_ms)));
    if let Some(hash) = hash {
        hash.visit(now_ms, |field, _| bulk(reply, field));
    }
    Ok(())
}

/// HVALS key
pub(crate) fn hvals(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, hash) = (ctx.judged_ms(), whole_hash(ctx, args)?);
    reply.array(hash.map_or(0, |hash| hash.live_len(now_ms)));
    if let Some(hash) = hash {
        hash.visit(now_ms, |_, value| bulk(reply, value));
    }
    Ok(())
}

/// HLEN key: as in Redis, fields that are due count until they are taken out.
pub(crate) fn hlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let len = ctx.hash(&key)?.map_or(0, |hash| hash.len());
    reply.int(len as i64);
    Ok(())
}

/// HEXISTS key field
pub(crate) fn hexists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let len = value_len(ctx, args)?;
    reply.int(i64::from(len.is_some()));
    Ok(())
}

/// HSTRLEN key field
pub(crate) fn hstrlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let len = value_len(ctx, args)?;
    reply.int(len.unwrap_or(0) as i64);
    Ok(())
}

/// Returns the length of the value of the call's field; `None` if the key or the field is missing. Removes the field if
/// it has expired.
fn value_len(ctx: &mut Context<'_>, args: &Args<'_>) -> Result<Option<usize>, CommandError> {
    let (now_ms, key, field) = (ctx.judged_ms(), ctx.key(args.get(1)), args.get(2));
    let Some(hash) = ctx.hash(&key)? else { return Ok(None) };
    let len = hash.get(field, now_ms).map(|value| value.len());
    if len.is_none() && hash.has_due(now_ms) {
        ctx.txn.expire_fields(&key, &[field]);
    }
    Ok(len)
}

/// HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]
pub(crate) fn hscan(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let cursor = scan::CursorTag::resume(ctx, scan::cursor(args.get(2))?);
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(args.get(1)));
    let Some(hash) = ctx.hash(&key)? else {
        scan::empty(reply);
        return Ok(());
    };
    let options = ScanOptions::parse(args.cursor(3), ExtraScanOption::NoValues)?;
    options.run(cursor, reply, |cursor, reply| {
        let mut step = ScanStep::default();
        step.cursor = hash.scan(cursor, now_ms, |field, value| {
            step.visited += 1;
            if !options.admits(field.as_bytes(&mut itoa::Buffer::new())) {
                return;
            }
            bulk(reply, field);
            if !options.novalues {
                bulk(reply, value);
            }
            step.written += if options.novalues { 1 } else { 2 };
        });
        step
    });
    Ok(())
}
