//! Commands that move elements between lists or pop from the first list that has any, and their blocking forms.
//!
//! A blocking form runs as the plain one when there is data; what it did is logged as the plain form.

use super::{ListEnd, pop_many, removed};
use crate::args::Args;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::blocking;
use crate::families::members::bulk;
use crate::families::multi_pop::MultiPop;
use redoubt_resp::Reply;
use redoubt_store::Class;
use smallvec::SmallVec;

/// LMOVE source destination LEFT | RIGHT LEFT | RIGHT
pub(crate) fn lmove(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (from, to) = (ListEnd::parse(args.get(3))?, ListEnd::parse(args.get(4))?);
    if !transfer(ctx, args, from, to, reply)? {
        reply.null();
    }
    Ok(())
}

/// RPOPLPUSH source destination
pub(crate) fn rpoplpush(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    if !transfer(ctx, args, ListEnd::Right, ListEnd::Left, reply)? {
        reply.null();
    }
    Ok(())
}

/// BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout
pub(crate) fn blmove(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (from, to) = (ListEnd::parse(args.get(3))?, ListEnd::parse(args.get(4))?);
    let deadline = blocking::deadline(args.get(5), ctx.now_ms())?;
    if transfer(ctx, args, from, to, reply)? {
        ctx.txn.effect(&[b"LMOVE", args.get(1), args.get(2), from.word(), to.word()]);
    } else if !blocking::park(ctx, deadline) {
        reply.null();
    }
    Ok(())
}

/// BRPOPLPUSH source destination timeout
pub(crate) fn brpoplpush(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let deadline = blocking::deadline(args.get(3), ctx.now_ms())?;
    if transfer(ctx, args, ListEnd::Right, ListEnd::Left, reply)? {
        ctx.txn.effect(&[b"RPOPLPUSH", args.get(1), args.get(2)]);
    } else if !blocking::park(ctx, deadline) {
        reply.null();
    }
    Ok(())
}

/// Moves an element from the list named by argument 1 to the one named by argument 2 and answers it. False, and no
/// answer, if the source is missing.
fn transfer(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    from: ListEnd,
    to: ListEnd,
    reply: &mut Reply<'_>,
) -> Result<bool, CommandError> {
    let (source, target) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    let limits = &ctx.settings.encoding;
    if ctx.list_mut(&source)?.is_none() {
        return Ok(false);
    }
    ctx.list_mut(&target)?;
    let Some(list) = ctx.list_mut(&source)? else { return Ok(false) };
    let Some(value) = from.peek(list) else { return Ok(false) };
    let element: SmallVec<u8, 128> = SmallVec::from(value.as_bytes(&mut itoa::Buffer::new()));
    if source.bytes == target.bytes {
        if from != to {
            list.rotate(from == ListEnd::Left, limits);
        }
    } else {
        from.remove(list, 1, limits);
        to.extend(ctx.list_or_create(&target)?, &[&element], limits);
    }
    reply.bulk(&element);
    // One change, of two keys.
    ctx.txn.changed_too(&target, Class::List, to.push_event());
    ctx.txn.signal(&target);
    removed(ctx, &source, from.pop_event(), 1);
    Ok(true)
}

/// LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]
pub(crate) fn lmpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let request = MultiPop::parse(args.cursor(1), ListEnd::parse)?;
    if !request.run(ctx, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]
pub(crate) fn blmpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let deadline = blocking::deadline(args.get(1), ctx.now_ms())?;
    let request = MultiPop::parse(args.cursor(2), ListEnd::parse)?;
    if !request.run(ctx, reply)? && !blocking::park(ctx, deadline) {
        reply.null_array();
    }
    Ok(())
}

impl MultiPop<'_, ListEnd> {
    /// Pops from the first list that exists and answers key and elements; false if there is none.
    fn run(&self, ctx: &mut Context<'_>, reply: &mut Reply<'_>) -> Result<bool, CommandError> {
        let limits = &ctx.settings.encoding;
        for word in self.keys {
            let key = ctx.key(word);
            let Some(list) = ctx.list_mut(&key)? else { continue };
            reply.array(2);
            reply.bulk(word);
            let popped = pop_many(list, self.end, self.count, limits, reply);
            removed(ctx, &key, self.end.pop_event(), popped);
            let mut digits = itoa::Buffer::new();
            let count = digits.format(popped).as_bytes();
            ctx.txn.effect(&[self.end.pop_command(), key.bytes, count]);
            return Ok(true);
        }
        Ok(false)
    }
}

/// BLPOP key [key ...] timeout
pub(crate) fn blpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    blocking_pop(ctx, args, reply, ListEnd::Left)
}

/// BRPOP key [key ...] timeout
pub(crate) fn brpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    blocking_pop(ctx, args, reply, ListEnd::Right)
}

fn blocking_pop(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    end: ListEnd,
) -> HandlerResult {
    let last = args.len() - 1;
    let deadline = blocking::deadline(args.get(last), ctx.now_ms())?;
    let limits = &ctx.settings.encoding;
    for word in &args.words()[1..last] {
        let key = ctx.key(word);
        let Some(list) = ctx.list_mut(&key)? else { continue };
        let Some(value) = end.peek(list) else { continue };
        reply.array(2);
        reply.bulk(word);
        bulk(reply, value);
        end.remove(list, 1, limits);
        removed(ctx, &key, end.pop_event(), 1);
        ctx.txn.effect(&[end.pop_command(), word]);
        return Ok(());
    }
    if !blocking::park(ctx, deadline) {
        reply.null_array();
    }
    Ok(())
}
