//! ZMOVE, BZMOVE and ZMOVEMEMBER: members that go to another sorted set with their scores.

use super::{HandlerResult, bounds, drop_empty, log_added};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use crate::families::blocking;
use hashbrown::HashSet;
use redoubt_resp::Reply;
use redoubt_store::types::sorted_set::ScoreRange;
use redoubt_store::{Class, Key, SortedSet};

/// The choice of members to move to another sorted set: the lowest, the highest, or those in a range of scores.
enum Selection {
    Lowest,
    Highest,
    Scores(ScoreRange),
}

impl Selection {
    /// Parses MIN or MAX as the selection of the lowest or the highest scores.
    fn end(words: &mut Cursor<'_>) -> Result<Selection, CommandError> {
        if words.token("min") {
            Ok(Selection::Lowest)
        } else if words.token("max") {
            Ok(Selection::Highest)
        } else {
            Err(CommandError::Syntax)
        }
    }

    /// Returns at most `count` selected members with their scores, in the order in which they are to be moved.
    fn members(&self, set: &SortedSet, count: Option<usize>) -> Vec<(Vec<u8>, f64)> {
        let (ranks, reverse, usual) = match self {
            Selection::Lowest => (0..set.len(), false, 1),
            Selection::Highest => (0..set.len(), true, 1),
            Selection::Scores(range) => (set.score_ranks(range), false, usize::MAX),
        };
        let members = set.range(ranks, reverse).take(count.unwrap_or(usual));
        members.map(|(member, score)| (member.to_vec(), score)).collect()
    }
}

/// Reads `[COUNT count]`.
fn count(words: &mut Cursor<'_>) -> Result<Option<usize>, CommandError> {
    if words.is_done() {
        return Ok(None);
    }
    if words.remaining() != 2 || !words.token("count") {
        return Err(CommandError::Syntax);
    }
    let count = usize::try_from(words.int()?).ok().filter(|count| *count > 0);
    Ok(Some(count.ok_or(CommandError::NO_COUNT)?))
}

/// Moves these members from the source to the destination, and replies with them and their scores. Returns false,
/// without a reply, if there are none.
fn transfer(
    ctx: &mut Context<'_>,
    (source, destination): (&Key<'_>, &Key<'_>),
    members: &[(Vec<u8>, f64)],
    reply: &mut Reply<'_>,
) -> Result<bool, CommandError> {
    if members.is_empty() {
        return Ok(false);
    }
    if let Some(set) = ctx.sorted_set_mut(source)? {
        for (member, _) in members {
            set.remove(member);
        }
    }
    ctx.txn.changed_times(source, Class::SortedSet, "zrem", members.len());
    drop_empty(ctx, source);
    let limits = &ctx.settings.encoding;
    let longest = members.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
    let set = ctx.sorted_set_or_create(destination)?;
    set.prepare(set.len() + members.len(), longest, limits);
    for (member, score) in members {
        set.insert(member, *score, limits);
    }
    ctx.txn.changed_too(destination, Class::SortedSet, "zadd");
    ctx.txn.signal(destination);
    let mut words: Vec<&[u8]> = vec![b"ZREM", source.bytes];
    words.extend(members.iter().map(|(member, _)| &member[..]));
    ctx.txn.effect(&words);
    log_added(ctx, destination, members);
    reply.array(members.len());
    for (member, score) in members {
        reply.array(2);
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(true)
}

/// Moves the selected members from the call's source key to its destination key, and replies with them. Returns false,
/// without a reply, if nothing was moved.
fn select(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    selection: &Selection,
    count: Option<usize>,
    reply: &mut Reply<'_>,
) -> Result<bool, CommandError> {
    let (source, destination) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    if ctx.sorted_set_mut(&source)?.is_none() {
        return Ok(false);
    }
    ctx.sorted_set_mut(&destination)?;
    if source.bytes == destination.bytes {
        return Ok(false);
    }
    let members = ctx.sorted_set_view(&source)?.map(|set| selection.members(set, count));
    transfer(ctx, (&source, &destination), &members.unwrap_or_default(), reply)
}

/// ZMOVE source destination MIN | MAX | BYSCORE min max [COUNT count]. <https://redis.io/docs/latest/commands/zmove/>
pub fn zmove(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let mut words = args.cursor(3);
    let selection = if words.token("byscore") {
        Selection::Scores(bounds::score_range(words.word()?, words.word()?)?)
    } else {
        Selection::end(&mut words)?
    };
    let count = count(&mut words)?;
    if !select(ctx, args, &selection, count, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// BZMOVE source destination MIN | MAX timeout [COUNT count]. <https://redis.io/docs/latest/commands/bzmove/>
pub fn bzmove(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let mut words = args.cursor(3);
    let selection = Selection::end(&mut words)?;
    let deadline = blocking::deadline(words.word()?, ctx.now_ms())?;
    let count = count(&mut words)?;
    if select(ctx, args, &selection, count, reply)? {
        return Ok(());
    }
    // Nothing would ever come of waiting.
    let is_same_key = args.get(1) == args.get(2);
    if is_same_key || !blocking::park(ctx, deadline) {
        reply.null_array();
    }
    Ok(())
}

/// ZMOVEMEMBER source destination [NX | XX] MEMBERS nummembers member [member ...].
/// <https://redis.io/docs/latest/commands/zmovemember/>
pub fn zmovemember(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let mut words = args.cursor(3);
    // The condition: the member is in the destination, or is not.
    let wanted = if words.token("nx") {
        Some(false)
    } else if words.token("xx") {
        Some(true)
    } else {
        None
    };
    if !words.token("members") {
        return Err(CommandError::Syntax);
    }
    let count = usize::try_from(words.int()?).ok().filter(|count| *count > 0);
    let count = count.ok_or(CommandError::NO_MEMBERS)?;
    if count != words.remaining() {
        return Err(CommandError::OTHER_MEMBERS);
    }
    let names = words.take(count)?;
    let (source, destination) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    let exists = ctx.sorted_set_mut(&source)?.is_some();
    if exists {
        ctx.sorted_set_mut(&destination)?;
    }
    let mut members: Vec<(Vec<u8>, f64)> = Vec::new();
    if exists && source.bytes != destination.bytes {
        let (from, to) = (ctx.sorted_set_view(&source)?, ctx.sorted_set_view(&destination)?);
        let mut seen: HashSet<&[u8], foldhash::quality::RandomState> = HashSet::default();
        for name in names {
            let is_there = to.is_some_and(|set| set.score(name).is_some());
            if let Some(score) = from.and_then(|set| set.score(name))
                && wanted.is_none_or(|wanted| wanted == is_there)
                && seen.insert(*name)
            {
                members.push((name.to_vec(), score));
            }
        }
    }
    if !transfer(ctx, (&source, &destination), &members, reply)? {
        reply.null_array();
    }
    Ok(())
}
