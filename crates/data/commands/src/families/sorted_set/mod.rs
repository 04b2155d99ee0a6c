//! Commands on sorted sets. <https://redis.io/docs/latest/commands/?group=sorted-set>

mod add;
mod bounds;
mod combine;
mod moves;
mod pop;
mod range;
mod read;
mod remove;

pub(crate) use add::{ZaddOptions as AddOptions, add_scored};
pub use add::{zadd, zincrby};
pub(crate) use bounds::lex_range;
pub use combine::{zdiff, zdiffstore, zinter, zintercard, zinterstore, zunion, zunionstore};
pub use moves::{bzmove, zmove, zmovemember};
pub use pop::{bzmpop, bzpopmax, bzpopmin, zmpop, zpopmax, zpopmin};
pub use range::{
    zrange, zrangebylex, zrangebyscore, zrangestore, zrevrange, zrevrangebylex, zrevrangebyscore,
};
pub use read::{zcard, zcount, zlexcount, zmscore, zrandmember, zrank, zrevrank, zscan, zscore};
pub use remove::{zrem, zremrangebylex, zremrangebyrank, zremrangebyscore};

use super::members::bulk;
use crate::context::Context;
use crate::error::HandlerResult;
use redoubt_resp::{DoubleBuffer, Reply};
use redoubt_store::packed::PackedValue;
use redoubt_store::{Class, Key, SortedSet, Value};

/// Removes a key whose last member went.
fn drop_empty(ctx: &mut Context<'_>, key: &Key<'_>) {
    if ctx.txn.remove_if_empty(key) {
        ctx.txn.changed_too(key, Class::Generic, "del");
    }
}

/// Puts a result at `key`, or removes the key when there is none; answers the number of members.
pub(crate) fn store(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    result: SortedSet,
    event: &'static str,
    reply: &mut Reply<'_>,
) {
    reply.int(result.len() as i64);
    if !result.is_empty() {
        ctx.txn.insert(key, Value::SortedSet(result), None);
        ctx.txn.changed(key, Class::SortedSet, event);
    } else if ctx.txn.remove(key) {
        ctx.txn.changed(key, Class::Generic, "del");
    }
}

/// Logs members that were added or got another score, in words that redis 7.0 knows.
pub(crate) fn log_added(ctx: &mut Context<'_>, key: &Key<'_>, members: &[(Vec<u8>, f64)]) {
    /// Members of one command.
    const CHUNK: usize = 1000;
    if !ctx.txn.effects.is_enabled() {
        return;
    }
    for members in members.chunks(CHUNK) {
        let text = |(_, score): &(Vec<u8>, f64)| DoubleBuffer::new().format(*score).to_owned();
        let scores: Vec<String> = members.iter().map(text).collect();
        let mut words: Vec<&[u8]> = vec![b"ZADD", key.bytes];
        for ((member, _), score) in members.iter().zip(&scores) {
            words.extend([score.as_bytes(), member]);
        }
        ctx.txn.effect(&words);
    }
}

/// Writes the array header for `len` members. With scores, RESP3 nests pairs and RESP2 has a flat array.
fn open_members(reply: &mut Reply<'_>, len: usize, scores: bool) {
    reply.array(if scores && !reply.is_resp3() { len * 2 } else { len });
}

/// Writes one member, and its score if `scores` is set, into an array begun by `open_members`.
fn write_member(reply: &mut Reply<'_>, member: PackedValue<'_>, score: f64, scores: bool) {
    if scores && reply.is_resp3() {
        reply.array(2);
    }
    bulk(reply, member);
    if scores {
        reply.double(score);
    }
}
