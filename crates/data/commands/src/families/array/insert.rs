//! Commands that add elements to arrays one behind the other, and read the latest.

use super::{BAD_INDEX, parse_u64, reply_u64, reply_value};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::array::INDEX_MAX;
use redoubt_store::{Array, Class};

/// ARINSERT key value [value ...]. <https://redis.io/docs/latest/commands/arinsert/>
pub fn arinsert(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (key, values) = (ctx.key(args.get(1)), args.rest(2));
    let array = ctx.array_or_create(&key)?;
    let more = values.len() as u64 - 1;
    let first = array.next_insertion().filter(|first| INDEX_MAX - first >= more);
    let first = first.ok_or(CommandError::text("ERR insert index overflow"))?;
    (first..).zip(values).for_each(|(index, value)| {
        array.set(index, value);
    });
    array.seek(first + more + 1);
    reply_u64(reply, first + more);
    ctx.txn.changed_times(&key, Class::Array, "arinsert", values.len());
    Ok(())
}

/// ARRING key size value [value ...]. <https://redis.io/docs/latest/commands/arring/>
pub fn arring(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let size = args.int(2).map_err(|_| CommandError::text("ERR invalid size"))?;
    let size = u64::try_from(size).ok().filter(|size| *size > 0);
    let size = size.ok_or(CommandError::text("ERR size must be positive"))?;
    let (key, values) = (ctx.key(args.get(1)), args.rest(3));
    let array = ctx.array_or_create(&key)?;
    array.make_ring(size);
    let last = values.iter().fold(0, |_, value| array.insert_in_ring(size, value));
    reply_u64(reply, last);
    ctx.txn.changed_times(&key, Class::Array, "arring", values.len());
    Ok(())
}

/// ARNEXT key. <https://redis.io/docs/latest/commands/arnext/>
pub fn arnext(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    match ctx.array(&key)?.map_or(Some(0), Array::next_insertion) {
        Some(next) => reply_u64(reply, next),
        None => reply.null(),
    }
    Ok(())
}

/// ARSEEK key index. <https://redis.io/docs/latest/commands/arseek/>
pub fn arseek(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    // The greatest number stands for the end, where nothing more is inserted.
    let next = parse_u64(args.get(2)).ok_or(BAD_INDEX)?;
    let key = ctx.key(args.get(1));
    let Some(array) = ctx.array_mut(&key)? else {
        reply.int(0);
        return Ok(());
    };
    array.seek(next);
    reply.int(1);
    ctx.txn.changed(&key, Class::Array, "arseek");
    Ok(())
}

/// ARLASTITEMS key count [REV]. <https://redis.io/docs/latest/commands/arlastitems/>
pub fn arlastitems(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let count = args.int(2)?;
    if count <= 0 {
        reply.array(0);
        return Ok(());
    }
    let latest_first = match args.len() {
        3 => false,
        4 if args.is(3, "REV") => true,
        4 => return Err(CommandError::Syntax),
        _ => return Err(CommandError::WrongArity("arlastitems".into())),
    };
    let key = ctx.key(args.get(1));
    let Some(array) = ctx.array(&key)? else {
        reply.array(0);
        return Ok(());
    };
    let count = array.count().min(count as u64);
    let latest: Vec<_> = array.latest().take(count as usize).collect();
    reply.array(latest.len());
    if latest_first {
        latest.into_iter().for_each(|value| reply_value(reply, value));
    } else {
        latest.into_iter().rev().for_each(|value| reply_value(reply, value));
    }
    Ok(())
}
