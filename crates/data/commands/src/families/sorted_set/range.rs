//! ZRANGE, its older forms, and ZRANGESTORE.

use super::{HandlerResult, bounds, open_members, store, write_member};
use crate::args::{Args, Cursor};
use crate::budget::{LOOK_UP_NS, READ_NS};
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::SortedSet;
use redoubt_store::types::sorted_set::{LexRange, ScoreRange};
use std::ops::Range;

/// The kind of range that ZRANGE takes: by rank, by score (BYSCORE) or lexicographic (BYLEX).
#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeBy {
    Rank,
    Score,
    Lex,
}

/// The options that a ZRANGE variant implies; the rest are parsed from its arguments.
#[derive(Clone, Copy)]
struct RangeVariant {
    /// `None`: BYSCORE and BYLEX say.
    by: Option<RangeBy>,
    /// `None`: REV says.
    reverse: Option<bool>,
    /// ZRANGESTORE takes no WITHSCORES.
    stores: bool,
}

/// Parsed arguments of ZRANGE: bounds, direction and limit.
struct RangeQuery<'a> {
    bound: Bound<'a>,
    reverse: bool,
    scores: bool,
    /// Members skipped; negative skips all.
    offset: i64,
    /// Members answered; negative is all.
    limit: i64,
}

/// Both ends of a ZRANGE range, as ranks, scores or lexicographic bounds.
enum Bound<'a> {
    Rank((i64, i64)),
    Score(ScoreRange),
    Lex(LexRange<'a>),
}

impl<'a> RangeQuery<'a> {
    /// Reads `start stop [options]`.
    fn parse(mut words: Cursor<'a>, form: RangeVariant) -> Result<RangeQuery<'a>, CommandError> {
        let (start, stop) = (words.word()?, words.word()?);
        let (mut by, mut reverse) = (form.by, form.reverse);
        let (mut scores, mut offset, mut limit) = (false, 0, -1);
        while !words.is_done() {
            if !form.stores && words.token("withscores") {
                scores = true;
            } else if words.remaining() > 2 && words.token("limit") {
                (offset, limit) = (words.int()?, words.int()?);
            } else if reverse.is_none() && words.token("rev") {
                reverse = Some(true);
            } else if by.is_none() && words.token("bylex") {
                by = Some(RangeBy::Lex);
            } else if by.is_none() && words.token("byscore") {
                by = Some(RangeBy::Score);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        let (by, reverse) = (by.unwrap_or(RangeBy::Rank), reverse.unwrap_or(false));
        if limit != -1 && by == RangeBy::Rank {
            return Err(CommandError::text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if scores && by == RangeBy::Lex {
            return Err(CommandError::text(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        // Reversed ranges are spelled with their upper end first.
        let (min, max) = if reverse { (stop, start) } else { (start, stop) };
        let bound = match by {
            RangeBy::Rank => Bound::Rank(bounds::positions(start, stop)?),
            RangeBy::Score => Bound::Score(bounds::score_range(min, max)?),
            RangeBy::Lex => Bound::Lex(bounds::lex_range(min, max)?),
        };
        let (offset, limit) = if by == RangeBy::Rank { (0, -1) } else { (offset, limit) };
        Ok(RangeQuery { bound, reverse, scores, offset, limit })
    }

    /// Ranks of the members asked for.
    fn ranks(&self, set: &SortedSet) -> Range<usize> {
        let ranks = match &self.bound {
            Bound::Rank(positions) if self.reverse => {
                bounds::mirror(bounds::ranks(*positions, set.len()), set.len())
            }
            Bound::Rank(positions) => bounds::ranks(*positions, set.len()),
            Bound::Score(range) => set.score_ranks(range),
            Bound::Lex(range) => set.lex_ranks(range),
        };
        let skipped = usize::try_from(self.offset).unwrap_or(usize::MAX).min(ranks.len());
        let count = usize::try_from(self.limit).unwrap_or(usize::MAX).min(ranks.len() - skipped);
        if self.reverse {
            ranks.end - skipped - count..ranks.end - skipped
        } else {
            ranks.start + skipped..ranks.start + skipped + count
        }
    }
}

fn answer(
    form: RangeVariant,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> HandlerResult {
    let query = RangeQuery::parse(args.cursor(2), form)?;
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let Some(set) = ctx.sorted_set(&key)? else {
        reply.array(0);
        return Ok(());
    };
    let ranks = query.ranks(set);
    budget.spend(ranks.len(), if query.scores { 2 * READ_NS } else { READ_NS })?;
    open_members(reply, ranks.len(), query.scores);
    for (member, score) in set.range(ranks, query.reverse) {
        write_member(reply, member, score, query.scores);
    }
    Ok(())
}

const fn form(by: Option<RangeBy>, reverse: Option<bool>) -> RangeVariant {
    RangeVariant { by, reverse, stores: false }
}

/// ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
pub fn zrange(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(None, None), ctx, args, reply)
}

/// ZREVRANGE key start stop [WITHSCORES]
pub fn zrevrange(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(Some(RangeBy::Rank), Some(true)), ctx, args, reply)
}

/// ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]
pub fn zrangebyscore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(Some(RangeBy::Score), Some(false)), ctx, args, reply)
}

/// ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]
pub fn zrevrangebyscore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(Some(RangeBy::Score), Some(true)), ctx, args, reply)
}

/// ZRANGEBYLEX key min max [LIMIT offset count]
pub fn zrangebylex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(Some(RangeBy::Lex), Some(false)), ctx, args, reply)
}

/// ZREVRANGEBYLEX key max min [LIMIT offset count]
pub fn zrevrangebylex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(form(Some(RangeBy::Lex), Some(true)), ctx, args, reply)
}

/// ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]
pub fn zrangestore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let query = RangeQuery::parse(args.cursor(3), RangeVariant { by: None, reverse: None, stores: true })?;
    let (destination, source) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    let limits = &ctx.settings.encoding;
    let (budget, mut result) = (ctx.budget_to_replace(&destination), SortedSet::new());
    if let Some(set) = ctx.sorted_set(&source)? {
        let ranks = query.ranks(set);
        budget.spend(ranks.len(), LOOK_UP_NS)?;
        // As in Redis, and it can be seen: on its way through a listpack a score of -0 becomes 0.
        if matches!(query.bound, Bound::Rank(_)) {
            result.prepare(ranks.len(), 0, limits);
        }
        let mut buffer = itoa::Buffer::new();
        for (member, score) in set.range(ranks, false) {
            result.insert(member.as_bytes(&mut buffer), score, limits);
        }
    }
    store(ctx, &destination, result, "zrangestore", reply);
    Ok(())
}
