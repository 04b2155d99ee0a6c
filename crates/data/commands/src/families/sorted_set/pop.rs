//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking forms.

use super::{HandlerResult, drop_empty};
use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::blocking;
use crate::families::members::positive_count;
use crate::families::multi_pop::MultiPop;
use redoubt_resp::Reply;
use redoubt_store::{Class, Key};

/// The end of a sorted set from which members are popped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PopEnd {
    Min,
    Max,
}

impl PopEnd {
    fn command(self) -> &'static str {
        match self {
            PopEnd::Min => "zpopmin",
            PopEnd::Max => "zpopmax",
        }
    }

    /// Reads `MIN` or `MAX`.
    fn parse(word: &[u8]) -> Result<PopEnd, CommandError> {
        if word.eq_ignore_ascii_case(b"min") {
            Ok(PopEnd::Min)
        } else if word.eq_ignore_ascii_case(b"max") {
            Ok(PopEnd::Max)
        } else {
            Err(CommandError::Syntax)
        }
    }
}

/// Takes up to `count` members off one end.
fn take(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    end: PopEnd,
    count: usize,
) -> Result<Vec<(Vec<u8>, f64)>, CommandError> {
    let Some(set) = ctx.sorted_set_mut(key)? else { return Ok(Vec::new()) };
    let popped: Vec<_> = std::iter::from_fn(|| set.pop(end == PopEnd::Max)).take(count).collect();
    if !popped.is_empty() {
        ctx.txn.changed_times(key, Class::SortedSet, end.command(), popped.len());
        drop_empty(ctx, key);
    }
    Ok(popped)
}

/// ZPOPMIN key [count]
pub fn zpopmin(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    pop(PopEnd::Min, ctx, args, reply)
}

/// ZPOPMAX key [count]
pub fn zpopmax(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    pop(PopEnd::Max, ctx, args, reply)
}

fn pop(end: PopEnd, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    if args.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let given = args.len() == 3;
    let count = if given { positive_count(args.get(2))? } else { 1 };
    let key = ctx.key(args.get(1));
    if given {
        ctx.budget().spend(count.min(ctx.txn.elements(&key)), LOOK_UP_NS)?;
    }
    let popped = take(ctx, &key, end, count)?;
    // Pairs only where RESP3 meets an explicit count: <https://redis.io/docs/latest/commands/zpopmin/>
    let nested = given && reply.is_resp3();
    reply.array(if nested { popped.len() } else { popped.len() * 2 });
    for (member, score) in &popped {
        if nested {
            reply.array(2);
        }
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(())
}

/// The first key that holds a non-empty sorted set. Another type on the way is an error.
fn first_filled<'k>(ctx: &mut Context<'_>, words: &[&'k [u8]]) -> Result<Option<Key<'k>>, CommandError> {
    for word in words {
        let key = ctx.key(word);
        if ctx.sorted_set_mut(&key)?.is_some_and(|set| !set.is_empty()) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

impl MultiPop<'_, PopEnd> {
    /// Pops from the first key that has members; false if none has.
    fn run(&self, ctx: &mut Context<'_>, reply: &mut Reply<'_>) -> Result<bool, CommandError> {
        let Some(key) = first_filled(ctx, self.keys)? else { return Ok(false) };
        let popped = take(ctx, &key, self.end, self.count)?;
        let mut buffer = itoa::Buffer::new();
        let count = buffer.format(popped.len()).as_bytes();
        ctx.txn.effect(&[self.end.command().as_bytes(), key.bytes, count]);
        reply.array(2);
        reply.bulk(key.bytes);
        reply.array(popped.len());
        for (member, score) in &popped {
            reply.array(2);
            reply.bulk(member);
            reply.double(*score);
        }
        Ok(true)
    }
}

/// ZMPOP numkeys key [key ...] <MIN | MAX> [COUNT count]
pub fn zmpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let multi = MultiPop::parse(args.cursor(1), PopEnd::parse)?;
    if !multi.run(ctx, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// BZMPOP timeout numkeys key [key ...] <MIN | MAX> [COUNT count]
pub fn bzmpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let deadline = blocking::deadline(args.get(1), ctx.now_ms())?;
    let multi = MultiPop::parse(args.cursor(2), PopEnd::parse)?;
    if !multi.run(ctx, reply)? && !blocking::park(ctx, deadline) {
        reply.null_array();
    }
    Ok(())
}

/// BZPOPMIN key [key ...] timeout
pub fn bzpopmin(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    blocking_pop(PopEnd::Min, ctx, args, reply)
}

/// BZPOPMAX key [key ...] timeout
pub fn bzpopmax(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    blocking_pop(PopEnd::Max, ctx, args, reply)
}

fn blocking_pop(end: PopEnd, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let last = args.len() - 1;
    let deadline = blocking::deadline(args.get(last), ctx.now_ms())?;
    let Some(key) = first_filled(ctx, &args.words()[1..last])? else {
        if !blocking::park(ctx, deadline) {
            reply.null_array();
        }
        return Ok(());
    };
    let popped = take(ctx, &key, end, 1)?;
    ctx.txn.effect(&[end.command().as_bytes(), key.bytes]);
    for (member, score) in &popped {
        reply.array(3);
        reply.bulk(key.bytes);
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(())
}
