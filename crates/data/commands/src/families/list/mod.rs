//! List commands: <https://redis.io/docs/latest/commands/?group=list>

mod edit;
mod move_many;
mod moves;
mod read;

pub(crate) use edit::{linsert, lpop, lpush, lpushx, lrem, lset, ltrim, rpop, rpush, rpushx};
pub(crate) use move_many::{blmovem, lmovem};
pub(crate) use moves::{blmove, blmpop, blpop, brpop, brpoplpush, lmove, lmpop, rpoplpush};
pub(crate) use read::{lindex, llen, lpos, lrange};

use crate::context::Context;
use crate::error::CommandError;
use crate::families::members::bulk;
use redoubt_resp::Reply;
use redoubt_store::packed::PackedValue;
use redoubt_store::{Class, EncodingLimits, Key, List};

/// An end of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListEnd {
    Left,
    Right,
}

impl ListEnd {
    /// LEFT or RIGHT, any case.
    fn parse(word: &[u8]) -> Result<ListEnd, CommandError> {
        if word.eq_ignore_ascii_case(b"left") {
            Ok(ListEnd::Left)
        } else if word.eq_ignore_ascii_case(b"right") {
            Ok(ListEnd::Right)
        } else {
            Err(CommandError::Syntax)
        }
    }

    fn word(self) -> &'static [u8] {
        match self {
            ListEnd::Left => b"LEFT",
            ListEnd::Right => b"RIGHT",
        }
    }

    /// Returns the name of the command that pops from this end: LPOP or RPOP.
    fn pop_command(self) -> &'static [u8] {
        match self {
            ListEnd::Left => b"LPOP",
            ListEnd::Right => b"RPOP",
        }
    }

    /// Returns the name of the command that pushes to this end: LPUSH or RPUSH.
    fn push_command(self) -> &'static [u8] {
        match self {
            ListEnd::Left => b"LPUSH",
            ListEnd::Right => b"RPUSH",
        }
    }

    fn other(self) -> ListEnd {
        match self {
            ListEnd::Left => ListEnd::Right,
            ListEnd::Right => ListEnd::Left,
        }
    }

    fn push_event(self) -> &'static str {
        match self {
            ListEnd::Left => "lpush",
            ListEnd::Right => "rpush",
        }
    }

    fn pop_event(self) -> &'static str {
        match self {
            ListEnd::Left => "lpop",
            ListEnd::Right => "rpop",
        }
    }

    fn peek(self, list: &List) -> Option<PackedValue<'_>> {
        match self {
            ListEnd::Left => list.front(),
            ListEnd::Right => list.back(),
        }
    }

    fn remove(self, list: &mut List, count: usize, limits: &EncodingLimits) {
        match self {
            ListEnd::Left => list.remove_front(count, limits),
            ListEnd::Right => list.remove_back(count, limits),
        }
    }

    fn extend(self, list: &mut List, texts: &[&[u8]], limits: &EncodingLimits) {
        match self {
            ListEnd::Left => list.extend_front(texts, limits),
            ListEnd::Right => list.extend_back(texts, limits),
        }
    }
}

/// Writes up to `count` elements from one end as an array, and removes them.
fn pop_many(
    list: &mut List,
    end: ListEnd,
    count: usize,
    limits: &EncodingLimits,
    reply: &mut Reply<'_>,
) -> usize {
    let count = count.min(list.len());
    reply.array(count);
    match end {
        ListEnd::Left => list.range(0, count).for_each(|value| bulk(reply, value)),
        ListEnd::Right => list.range(list.len() - count, count).rev().for_each(|value| bulk(reply, value)),
    }
    end.remove(list, count, limits);
    count
}

/// Records the removal of `count` elements as `event`, and deletes the key if the list is empty.
fn removed(ctx: &mut Context<'_>, key: &Key<'_>, event: &'static str, count: usize) {
    ctx.txn.changed_times(key, Class::List, event, count);
    if ctx.txn.remove_if_empty(key) {
        ctx.txn.event(key, Class::Generic, "del");
    }
}

/// First position and number of elements of the part from `start` to `stop`, both inclusive and counted from the end
/// when negative.
fn part(start: i64, stop: i64, len: usize) -> (usize, usize) {
    let len = len as i64;
    let from_end = |index: i64| if index < 0 { index.saturating_add(len) } else { index };
    let start = from_end(start).max(0);
    let stop = from_end(stop).min(len - 1);
    if start > stop { (0, 0) } else { (start as usize, (stop - start + 1) as usize) }
}

#[cfg(test)]
mod tests;
