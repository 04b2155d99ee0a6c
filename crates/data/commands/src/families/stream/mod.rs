//! Stream commands: <https://redis.io/docs/latest/commands/?group=stream>

mod add;
mod claim;
mod consume;
mod delete;
mod group;
mod id;
mod idempotence;
mod info;
mod options;
mod pending;
mod read;
mod reclaim;
mod reply_limits;

pub(crate) use add::{xadd, xtrim};
pub(crate) use claim::{xautoclaim, xclaim};
pub(crate) use consume::{xread, xreadgroup};
pub(crate) use delete::{xackdel, xdel, xdelex};
pub(crate) use group::{
    xack, xgroup_create, xgroup_createconsumer, xgroup_delconsumer, xgroup_destroy, xgroup_setid,
};
pub(crate) use idempotence::{xcfgset, xidmprecord};
pub(crate) use info::{xinfo_consumers, xinfo_groups, xinfo_stream};
pub(crate) use pending::xpending;
pub(crate) use read::{xlen, xrange, xrevrange, xsetid};
pub(crate) use reclaim::xnack;

use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::members::bulk;
use id::IdText;
use redoubt_resp::Reply;
use redoubt_store::types::stream::{Entry, Fields};
use redoubt_store::{Class, Key, StreamId};

/// Writes an id.
#[inline]
fn write_id(reply: &mut Reply<'_>, id: StreamId) {
    reply.bulk(&IdText::new(id));
}

/// Writes names and values in turn.
#[inline]
fn write_fields(reply: &mut Reply<'_>, fields: Fields<'_>) {
    reply.array(2 * fields.len());
    for (name, value) in fields {
        bulk(reply, name);
        bulk(reply, value);
    }
}

/// Writes an entry: its id, and its names and values.
#[inline]
fn write_entry(reply: &mut Reply<'_>, entry: Entry<'_>) {
    reply.array(2);
    write_id(reply, entry.id);
    write_fields(reply, entry.fields);
}

/// Signals a change to a stream's metadata. As in Redis, it does not trigger WATCH.
fn noted(ctx: &mut Context<'_>, key: &Key<'_>, event: &'static str) {
    ctx.txn.counters.dirty += 1;
    ctx.txn.event(key, Class::Stream, event);
}

/// Returns the NOGROUP error for a missing stream or consumer group.
fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    CommandError::owned(format!("NOGROUP No such key '{key}' or consumer group '{group}'"))
}

/// Returns the error for an unknown subcommand or one with the wrong number of arguments.
fn bad_subcommand(container: &str, word: &[u8]) -> CommandError {
    let word = String::from_utf8_lossy(&word[..word.len().min(128)]);
    CommandError::owned(format!(
        "ERR unknown subcommand or wrong number of arguments for '{word}'. Try {container} HELP."
    ))
}

#[cfg(test)]
mod tests;

/// Logs a pending entry as it is now, as a claim that can be repeated.
fn log_claim(ctx: &mut Context<'_>, key: &Key<'_>, group: &[u8], consumer: &[u8], id: StreamId) {
    if !ctx.txn.effects.is_enabled() {
        return;
    }
    let Ok(Some(stream)) = ctx.stream_view(key) else { return };
    let Some(at) = stream.group(group) else { return };
    let Some(pending) = at.pending_at(id).copied() else { return };
    let (id, last) = (IdText::new(id), IdText::new(at.last_id()));
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    let time = a.format(pending.delivered_ms).as_bytes();
    let count = b.format(pending.deliveries).as_bytes();
    ctx.txn.effect(&[
        b"XCLAIM",
        key.bytes,
        group,
        consumer,
        b"0",
        &id,
        b"TIME",
        time,
        b"RETRYCOUNT",
        count,
        b"FORCE",
        b"JUSTID",
        b"LASTID",
        &last,
    ]);
}
