//! Commands that read a list.

use super::part;
use crate::args::Args;
use crate::budget::{COMPARE_NS, READ_NS};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::members::bulk;
use redoubt_resp::Reply;
use redoubt_store::packed::{Needle, PackedValue};

/// LLEN key
pub(crate) fn llen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let len = ctx.list(&key)?.map_or(0, |list| list.len());
    reply.int(len as i64);
    Ok(())
}

/// LINDEX key index
pub(crate) fn lindex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let Some(list) = ctx.list(&key)? else {
        reply.null();
        return Ok(());
    };
    match list.get(args.int(2)?) {
        Some(value) => bulk(reply, value),
        None => reply.null(),
    }
    Ok(())
}

/// LRANGE key start stop
pub(crate) fn lrange(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (start, stop) = (args.int(2)?, args.int(3)?);
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let Some(list) = ctx.list(&key)? else {
        reply.array(0);
        return Ok(());
    };
    let (start, count) = part(start, stop, list.len());
    budget.spend(count, READ_NS)?;
    reply.array(count);
    list.range(start, count).for_each(|value| bulk(reply, value));
    Ok(())
}

/// The RANK, COUNT and MAXLEN options of LPOS: <https://redis.io/docs/latest/commands/lpos/>
struct LposOptions {
    /// Rank of the first match to return; negative counts from the end.
    rank: i64,
    /// Matches to answer, 0 for all; none for a single one outside an array.
    count: Option<usize>,
    /// Comparisons to make, 0 for all.
    maxlen: usize,
}

impl LposOptions {
    fn parse(args: &Args<'_>) -> Result<LposOptions, CommandError> {
        let mut search = LposOptions { rank: 1, count: None, maxlen: 0 };
        let mut cursor = args.cursor(3);
        let size = |word: &[u8], error: &'static str| {
            let value = crate::number::parse_i64(word).and_then(|value| usize::try_from(value).ok());
            value.ok_or(CommandError::text(error))
        };
        while !cursor.is_done() {
            if cursor.remaining() == 1 {
                return Err(CommandError::Syntax);
            }
            if cursor.token("rank") {
                search.rank = rank(cursor.int()?)?;
            } else if cursor.token("count") {
                search.count = Some(size(cursor.word()?, "ERR COUNT can't be negative")?);
            } else if cursor.token("maxlen") {
                search.maxlen = size(cursor.word()?, "ERR MAXLEN can't be negative")?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(search)
    }

    /// Returns the positions in `values` of the matches that RANK, COUNT and MAXLEN select, in the order of the search.
    fn run<'a>(
        &self,
        values: impl Iterator<Item = PackedValue<'a>>,
        needle: Needle<'a>,
    ) -> impl Iterator<Item = usize> {
        let maxlen = if self.maxlen == 0 { usize::MAX } else { self.maxlen };
        let most = match self.count {
            None => 1,
            Some(0) => usize::MAX,
            Some(count) => count,
        };
        let matches = values.take(maxlen).enumerate().filter(move |(_, value)| needle.matches(*value));
        let skipped = usize::try_from(self.rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
        matches.skip(skipped).take(most).map(|(at, _)| at)
    }
}

fn rank(rank: i64) -> Result<i64, CommandError> {
    match rank {
        0 => Err(CommandError::text(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        i64::MIN => Err(CommandError::MAGNITUDE_OUT_OF_RANGE),
        _ => Ok(rank),
    }
}

/// LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]
pub(crate) fn lpos(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let search = LposOptions::parse(args)?;
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let Some(list) = ctx.list(&key)? else {
        match search.count {
            Some(_) => reply.array(0),
            None => reply.null(),
        }
        return Ok(());
    };
    let needle = Needle::new(args.get(2));
    let found: Vec<usize> = if search.rank > 0 {
        search.run(budget.meter(list.iter(), COMPARE_NS), needle).collect()
    } else {
        let last = list.len().saturating_sub(1);
        search.run(budget.meter(list.iter().rev(), COMPARE_NS), needle).map(|at| last - at).collect()
    };
    budget.check()?;
    match (search.count, found.first()) {
        (Some(_), _) => {
            reply.array(found.len());
            found.iter().for_each(|at| reply.int(*at as i64));
        }
        (None, Some(at)) => reply.int(*at as i64),
        (None, None) => reply.null(),
    }
    Ok(())
}
