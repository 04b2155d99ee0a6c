//! Commands that set and remove elements of arrays by their indexes.

use super::index;
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::array::INDEX_MAX;
use redoubt_store::{Class, Key};
use std::borrow::Cow;

/// ARSET key index value [value ...]. <https://redis.io/docs/latest/commands/arset/>
pub fn arset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (first, values) = (index(args.get(2))?, args.rest(3));
    if INDEX_MAX - first < values.len() as u64 - 1 {
        return Err(CommandError::text("ERR array index overflow"));
    }
    let key = ctx.key(args.get(1));
    let array = ctx.array_or_create(&key)?;
    let added = (first..).zip(values).filter(|(index, value)| array.set(*index, value)).count();
    reply.int(added as i64);
    ctx.txn.changed_times(&key, Class::Array, "arset", values.len());
    Ok(())
}

/// ARMSET key index value [index value ...]. <https://redis.io/docs/latest/commands/armset/>
pub fn armset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (pairs, []) = args.rest(2).as_chunks::<2>() else {
        return Err(CommandError::WrongArity(Cow::Borrowed("armset")));
    };
    // All are read before the first is set.
    let indexes = pairs.iter().map(|[word, _]| index(word)).collect::<Result<Vec<u64>, _>>()?;
    let key = ctx.key(args.get(1));
    let array = ctx.array_or_create(&key)?;
    let added = indexes.iter().zip(pairs).filter(|(index, [_, value])| array.set(**index, value)).count();
    reply.int(added as i64);
    ctx.txn.changed_times(&key, Class::Array, "armset", pairs.len());
    Ok(())
}

/// ARDEL key index [index ...]. <https://redis.io/docs/latest/commands/ardel/>
pub fn ardel(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let ranges = args.rest(2).iter().map(|word| index(word).map(|index| (index, index)));
    let ranges = ranges.collect::<Result<Vec<_>, _>>()?;
    remove(ctx, &ctx.key(args.get(1)), &ranges, "ardel", reply)
}

/// ARDELRANGE key start end [start end ...]. <https://redis.io/docs/latest/commands/ardelrange/>
pub fn ardelrange(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (pairs, []) = args.rest(2).as_chunks::<2>() else {
        return Err(CommandError::WrongArity(Cow::Borrowed("ardelrange")));
    };
    let range = |[start, end]: &[&[u8]; 2]| {
        let (start, end) = (index(start)?, index(end)?);
        Ok((start.min(end), start.max(end)))
    };
    let ranges = pairs.iter().map(range).collect::<Result<Vec<_>, CommandError>>()?;
    remove(ctx, &ctx.key(args.get(1)), &ranges, "ardelrange", reply)
}

/// Removes the elements of these ranges, and answers how many there were. An array without elements goes.
fn remove(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    ranges: &[(u64, u64)],
    event: &'static str,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (removed, empty) = match ctx.array_mut(key)? {
        Some(array) => {
            let removed = ranges.iter().map(|(first, last)| array.remove(*first..=*last)).sum::<u64>();
            (removed, array.is_empty())
        }
        None => (0, false),
    };
    reply.int(removed as i64);
    if removed > 0 {
        ctx.txn.changed_times(key, Class::Array, event, removed as usize);
        if empty {
            ctx.txn.remove(key);
            ctx.txn.event(key, Class::Generic, "del");
        }
    }
    Ok(())
}
