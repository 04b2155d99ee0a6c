//! LMOVEM and BLMOVEM: several elements at once. <https://redis.io/docs/latest/commands/lmovem/>

use super::{ListEnd, removed};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::blocking;
use redoubt_resp::Reply;
use redoubt_store::{Class, Key};

/// Parsed arguments of LMOVEM and BLMOVEM.
struct LmovemArgs {
    from: ListEnd,
    to: ListEnd,
    count: usize,
    /// All of them or none.
    exactly: bool,
    /// True if the elements keep their order. Moved one by one to the same end, they would be reversed.
    in_bulk: bool,
}

impl LmovemArgs {
    fn parse(from: ListEnd, to: ListEnd, words: &mut Cursor<'_>) -> Result<LmovemArgs, CommandError> {
        let mut request = LmovemArgs { from, to, count: 1, exactly: false, in_bulk: false };
        if words.is_done() {
            return Ok(request);
        }
        request.exactly = match (words.token("exactly"), words.token("count")) {
            (true, _) => true,
            (_, true) => false,
            _ => return Err(CommandError::Syntax),
        };
        request.count =
            usize::try_from(words.int()?).ok().filter(|count| *count > 0).ok_or(CommandError::NO_COUNT)?;
        request.in_bulk = words.token("bulk");
        if !request.in_bulk && !words.token("obo") || !words.is_done() {
            return Err(CommandError::Syntax);
        }
        Ok(request)
    }

    /// Moves the elements and answers them as they stand in the destination. False, and no answer, if there are none, or too few.
    fn run(
        &self,
        ctx: &mut Context<'_>,
        args: &Args<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<bool, CommandError> {
        let (source, target) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
        let limits = &ctx.settings.encoding;
        let Some(len) = ctx.list_mut(&source)?.map(|list| list.len()) else { return Ok(false) };
        ctx.list_mut(&target)?;
        if self.exactly && len < self.count {
            return Ok(false);
        }
        let count = self.count.min(len);
        let Some(list) = ctx.list_mut(&source)? else { return Ok(false) };
        let start = if self.from == ListEnd::Left { 0 } else { len - count };
        let mut elements: Vec<Vec<u8>> = list.range(start, count).map(|value| value.to_vec()).collect();
        if !self.in_bulk && self.from == self.to {
            elements.reverse();
        }
        // `extend` pushes one after the other.
        let mut pushed: Vec<&[u8]> = elements.iter().map(Vec::as_slice).collect();
        if self.to == ListEnd::Left {
            pushed.reverse();
        }
        if source.bytes == target.bytes {
            self.from.remove(list, count, limits);
            self.to.extend(list, &pushed, limits);
            self.log_within(ctx, &source, &pushed, len);
        } else {
            self.from.remove(list, count, limits);
            self.to.extend(ctx.list_or_create(&target)?, &pushed, limits);
            log_pop(ctx, &source, self.from, count);
            log_push(ctx, &target, self.to, &pushed);
        }
        reply.array(count);
        elements.iter().for_each(|element| reply.bulk(element));
        ctx.txn.changed_too(&target, Class::List, self.to.push_event());
        ctx.txn.signal(&target);
        removed(ctx, &source, self.from.pop_event(), count);
        Ok(true)
    }

    /// Logs a move within one list of `len` elements as pushes and pops. Their order never leaves the list empty on a
    /// replica, where it would lose its expiry.
    fn log_within(&self, ctx: &mut Context<'_>, key: &Key<'_>, pushed: &[&[u8]], len: usize) {
        if self.from != self.to {
            log_push(ctx, key, self.to, pushed);
            log_pop(ctx, key, self.from, pushed.len());
        } else if !self.in_bulk && pushed.len() < len {
            log_pop(ctx, key, self.from, pushed.len());
            log_push(ctx, key, self.to, pushed);
        } else if !self.in_bulk {
            log_push(ctx, key, self.to, pushed);
            log_pop(ctx, key, self.to.other(), pushed.len());
        }
    }
}

fn log_pop(ctx: &mut Context<'_>, key: &Key<'_>, end: ListEnd, count: usize) {
    ctx.txn.effect(&[end.pop_command(), key.bytes, itoa::Buffer::new().format(count).as_bytes()]);
}

fn log_push(ctx: &mut Context<'_>, key: &Key<'_>, end: ListEnd, elements: &[&[u8]]) {
    if ctx.txn.effects.is_enabled() {
        ctx.txn.effect(&[&[end.push_command(), key.bytes], elements].concat());
    }
}

/// LMOVEM source destination LEFT | RIGHT LEFT | RIGHT [COUNT count | EXACTLY exactly OBO | BULK]
pub(crate) fn lmovem(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (from, to) = (ListEnd::parse(args.get(3))?, ListEnd::parse(args.get(4))?);
    let request = LmovemArgs::parse(from, to, &mut args.cursor(5))?;
    if !request.run(ctx, args, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// BLMOVEM source destination LEFT | RIGHT LEFT | RIGHT timeout [COUNT count | EXACTLY exactly OBO | BULK]
pub(crate) fn blmovem(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (from, to) = (ListEnd::parse(args.get(3))?, ListEnd::parse(args.get(4))?);
    let deadline = blocking::deadline(args.get(5), ctx.now_ms())?;
    let request = LmovemArgs::parse(from, to, &mut args.cursor(6))?;
    if !request.run(ctx, args, reply)? && !blocking::park(ctx, deadline) {
        reply.null_array();
    }
    Ok(())
}
