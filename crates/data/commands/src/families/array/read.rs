//! Commands that read elements of arrays, and what is known of them.

use super::{POSITIONS_MAX, TOO_MANY_POSITIONS, between, index, limit, reply_pair, reply_u64, reply_value};
use crate::args::Args;
use crate::budget::READ_NS;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::Array;
use redoubt_store::types::array::SLICE_LEN;

/// ARGET key index. <https://redis.io/docs/latest/commands/arget/>
pub fn arget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let (array, index) = (ctx.array(&key)?, index(args.get(2))?);
    reply_value(reply, array.and_then(|array| array.get(index)));
    Ok(())
}

/// ARMGET key index [index ...]. <https://redis.io/docs/latest/commands/armget/>
pub fn armget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let array = ctx.array(&key)?;
    reply.array(args.len() - 2);
    for word in args.rest(2) {
        let index = index(word)?;
        reply_value(reply, array.and_then(|array| array.get(index)));
    }
    Ok(())
}

/// ARGETRANGE key start end. <https://redis.io/docs/latest/commands/argetrange/>
pub fn argetrange(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (start, end) = (index(args.get(2))?, index(args.get(3))?);
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let array = ctx.array(&key)?;
    let positions = start.abs_diff(end) + 1;
    if positions > POSITIONS_MAX {
        return Err(TOO_MANY_POSITIONS);
    }
    budget.spend(positions as usize, READ_NS)?;
    reply.array(positions as usize);
    let mut answered = 0;
    for (index, value) in array.into_iter().flat_map(|array| between(array, start, end)) {
        let position = index.abs_diff(start);
        (answered..position).for_each(|_| reply.null());
        reply_value(reply, Some(value));
        answered = position + 1;
    }
    (answered..positions).for_each(|_| reply.null());
    Ok(())
}

/// ARSCAN key start end [LIMIT limit]. <https://redis.io/docs/latest/commands/arscan/>
pub fn arscan(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (start, end) = (index(args.get(2))?, index(args.get(3))?);
    if !matches!(args.len(), 4 | 6) {
        return Err(CommandError::WrongArity("arscan".into()));
    }
    let mut cursor = args.cursor(4);
    let most = limit(&mut cursor)?.unwrap_or(usize::MAX);
    if !cursor.is_done() {
        return Err(CommandError::Syntax);
    }
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let elements = ctx.array(&key)?.into_iter().flat_map(|array| between(array, start, end));
    let (open, mut count) = (reply.open(), 0);
    for element in budget.meter(elements.take(most), 2 * READ_NS) {
        reply_pair(reply, element);
        count += 1;
    }
    reply.close_array(open, count);
    Ok(budget.check()?)
}

/// ARLEN key. <https://redis.io/docs/latest/commands/arlen/>
pub fn arlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    reply_u64(reply, ctx.array(&key)?.map_or(0, Array::len));
    Ok(())
}

/// ARCOUNT key. <https://redis.io/docs/latest/commands/arcount/>
pub fn arcount(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    reply_u64(reply, ctx.array(&key)?.map_or(0, Array::count));
    Ok(())
}

/// ARINFO key [FULL]. <https://redis.io/docs/latest/commands/arinfo/>
pub fn arinfo(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let full = match args.len() {
        2 => false,
        3 if args.is(2, "FULL") => true,
        _ => return Err(CommandError::Syntax),
    };
    let key = ctx.key(args.get(1));
    let array = ctx.array(&key)?.ok_or(CommandError::NoSuchKey)?;
    let (slices, dense, dense_elements) = array.slices();
    let fields = [
        ("count", array.count()),
        ("len", array.len()),
        ("next-insert-index", array.next_insertion().unwrap_or(0)),
        ("slices", slices),
        ("directory-size", slices),
        ("super-dir-entries", 0),
        ("slice-size", SLICE_LEN),
    ];
    reply.map(fields.len() + if full { 5 } else { 0 });
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply_u64(reply, value);
    }
    if full {
        let sparse = slices - dense;
        for (name, value) in [("dense-slices", dense), ("sparse-slices", sparse)] {
            reply.bulk(name.as_bytes());
            reply_u64(reply, value);
        }
        let each = |elements: u64, slices: u64| elements as f64 / slices.max(1) as f64;
        let (dense_size, sparse_size) =
            (each(dense_elements, dense), each(array.count() - dense_elements, sparse));
        for (name, value) in [
            ("avg-dense-size", dense_size),
            ("avg-dense-fill", dense_size / SLICE_LEN as f64),
            ("avg-sparse-size", sparse_size),
        ] {
            reply.bulk(name.as_bytes());
            reply.double(value);
        }
    }
    Ok(())
}
