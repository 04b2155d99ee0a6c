//! Commands that change one list.

use super::{ListEnd, part, pop_many, removed};
use crate::args::Args;
use crate::budget::{COMPARE_NS, READ_NS};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::members::bulk;
use redoubt_resp::Reply;
use redoubt_store::packed::Needle;
use redoubt_store::{Class, List, Value};
use std::borrow::Cow;

/// LPUSH key element [element ...]
pub(crate) fn lpush(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    push(ctx, args, reply, ListEnd::Left, true)
}

/// RPUSH key element [element ...]
pub(crate) fn rpush(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    push(ctx, args, reply, ListEnd::Right, true)
}

/// LPUSHX key element [element ...]
pub(crate) fn lpushx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    push(ctx, args, reply, ListEnd::Left, false)
}

/// RPUSHX key element [element ...]
pub(crate) fn rpushx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    push(ctx, args, reply, ListEnd::Right, false)
}

#[inline]
fn push(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    end: ListEnd,
    create: bool,
) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let limits = &ctx.settings.encoding;
    let elements = args.rest(2);
    let len = match ctx.list_mut(&key)? {
        Some(list) => {
            end.extend(list, elements, limits);
            list.len()
        }
        None if create => {
            let mut list = List::new();
            end.extend(&mut list, elements, limits);
            let len = list.len();
            ctx.txn.insert(&key, Value::List(list), None);
            len
        }
        None => {
            reply.int(0);
            return Ok(());
        }
    };
    reply.int(len as i64);
    ctx.txn.changed_times(&key, Class::List, end.push_event(), elements.len());
    ctx.txn.signal(&key);
    Ok(())
}

/// LPOP key [count]
pub(crate) fn lpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    pop(ctx, args, reply, ListEnd::Left, "lpop")
}

/// RPOP key [count]
pub(crate) fn rpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    pop(ctx, args, reply, ListEnd::Right, "rpop")
}

#[inline]
fn pop(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    end: ListEnd,
    name: &'static str,
) -> HandlerResult {
    let count = match args.len() {
        2 => None,
        3 => {
            let count = args.int(2).ok().and_then(|count| usize::try_from(count).ok());
            Some(count.ok_or(CommandError::NotPositive)?)
        }
        _ => return Err(CommandError::WrongArity(Cow::Borrowed(name))),
    };
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let limits = &ctx.settings.encoding;
    let Some(list) = ctx.list_mut(&key)? else {
        match count {
            Some(_) => reply.null_array(),
            None => reply.null(),
        }
        return Ok(());
    };
    let popped = match count {
        Some(count) => {
            budget.spend(count.min(list.len()), READ_NS)?;
            pop_many(list, end, count, limits, reply)
        }
        None => {
            if let Some(value) = end.peek(list) {
                bulk(reply, value);
            }
            end.remove(list, 1, limits);
            1
        }
    };
    let empty = list.is_empty();
    match popped {
        0 => {}
        _ if empty => removed(ctx, &key, end.pop_event(), popped),
        _ => ctx.txn.changed_times(&key, Class::List, end.pop_event(), popped),
    }
    Ok(())
}

/// LSET key index element
pub(crate) fn lset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let limits = &ctx.settings.encoding;
    let list = ctx.list_mut(&key)?.ok_or(CommandError::NoSuchKey)?;
    let index = args.int(2)?;
    if !list.set(index, args.get(3), limits) {
        return Err(CommandError::IndexOutOfRange);
    }
    reply.ok();
    ctx.txn.changed(&key, Class::List, "lset");
    Ok(())
}

/// LINSERT key BEFORE | AFTER pivot element
pub(crate) fn linsert(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let after = match (args.is(2, "before"), args.is(2, "after")) {
        (true, _) => 0,
        (_, true) => 1,
        _ => return Err(CommandError::Syntax),
    };
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let limits = &ctx.settings.encoding;
    let Some(list) = ctx.list_mut(&key)? else {
        reply.int(0);
        return Ok(());
    };
    list.convert_for(args.rest(4), limits);
    let pivot = Needle::new(args.get(3));
    let Some(at) = budget.meter(list.iter(), COMPARE_NS).position(|value| pivot.matches(value)) else {
        budget.check()?;
        reply.int(-1);
        return Ok(());
    };
    list.insert(at + after, args.get(4), limits);
    reply.int(list.len() as i64);
    ctx.txn.changed(&key, Class::List, "linsert");
    Ok(())
}

/// LREM key count element
pub(crate) fn lrem(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let count = args.int(2)?;
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let limits = &ctx.settings.encoding;
    let Some(list) = ctx.list_mut(&key)? else {
        reply.int(0);
        return Ok(());
    };
    if !budget.covers(list.len(), COMPARE_NS) {
        // Job queues remove an element near one end of a long list. Only a search tells how far the call has to go.
        let (mut values, needle) = (list.iter(), Needle::new(args.get(3)));
        let values = std::iter::from_fn(|| if count < 0 { values.next_back() } else { values.next() });
        let last = (count.unsigned_abs() as usize).wrapping_sub(1);
        budget.meter(values, COMPARE_NS).filter(|value| needle.matches(*value)).nth(last);
        budget.check()?;
    }
    let gone = list.remove_equal(args.get(3), count, limits);
    reply.int(gone as i64);
    if gone > 0 {
        removed(ctx, &key, "lrem", gone);
    }
    Ok(())
}

/// LTRIM key start stop
pub(crate) fn ltrim(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (start, stop) = (args.int(2)?, args.int(3)?);
    let key = ctx.key(args.get(1));
    let limits = &ctx.settings.encoding;
    if let Some(list) = ctx.list_mut(&key)? {
        let len = list.len();
        let (start, count) = part(start, stop, len);
        list.trim(start, count, limits);
        removed(ctx, &key, "ltrim", len - count);
    }
    reply.ok();
    Ok(())
}
