//! XDEL, XDELEX and XACKDEL.

use super::id::IdText;
use super::options::references_and_ids;
use super::{HandlerResult, id};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::stream::References;
use redoubt_store::{Class, Key, Stream, StreamId};

/// The result code of XDELEX and XACKDEL for one entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeleteOutcome {
    /// There was none, or nothing was pending.
    Missing = -1,
    Deleted = 1,
    /// A group still needs it.
    Needed = 2,
}

/// XDEL key id [id ...]
pub(crate) fn xdel(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let Some(stream) = ctx.stream_mut(&key)? else {
        reply.int(0);
        return Ok(());
    };
    // All ids are checked before any is deleted.
    let ids = parse_ids(args.rest(2))?;
    let deleted = ids.into_iter().filter(|id| stream.delete(*id)).count();
    reply.int(deleted as i64);
    tell(ctx, &key, deleted);
    Ok(())
}

fn tell(ctx: &mut Context<'_>, key: &Key<'_>, deleted: usize) {
    if deleted > 0 {
        ctx.txn.changed(key, Class::Stream, "xdel");
        ctx.txn.counters.dirty += deleted as u64 - 1;
    }
}

/// Logs that entries were deleted.
pub(super) fn log_deleted(ctx: &mut Context<'_>, key: &Key<'_>, ids: &[StreamId]) {
    log_ids(ctx, &[b"XDEL", key.bytes], ids);
}

/// Logs the removal of entries from the pending lists of groups, as XACK. Groups are given by their index in the stream.
pub(super) fn log_references(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    references: &[(usize, StreamId)],
) -> HandlerResult {
    if references.is_empty() || !ctx.txn.effects.is_enabled() {
        return Ok(());
    }
    let Some(stream) = ctx.stream_mut(key)? else { return Ok(()) };
    let names: Vec<Vec<u8>> = stream.groups().map(|group| group.name().to_vec()).collect();
    for (group_index, name) in names.iter().enumerate() {
        let of_group = references.iter().filter(|(group, _)| *group == group_index);
        let ids: Vec<StreamId> = of_group.map(|(_, id)| *id).collect();
        log_ids(ctx, &[b"XACK", key.bytes, name], &ids);
    }
    Ok(())
}

fn log_ids(ctx: &mut Context<'_>, head: &[&[u8]], ids: &[StreamId]) {
    if ids.is_empty() || !ctx.txn.effects.is_enabled() {
        return;
    }
    let texts: Vec<IdText> = ids.iter().map(|id| IdText::new(*id)).collect();
    let words: Vec<&[u8]> = head.iter().copied().chain(texts.iter().map(|text| &**text)).collect();
    ctx.txn.effect(&words);
}

/// The stream entries, and the consumer groups' references to entries, that a call deleted, for the replication log.
#[derive(Default)]
struct StreamDeletions {
    deleted: Vec<StreamId>,
    references: Vec<(usize, StreamId)>,
}

impl StreamDeletions {
    /// Deletes an entry and records that for the log. With ACKED it stays while a group needs it; with DELREF its
    /// pending references are removed too. Returns whether it was deleted, missing or still needed.
    fn delete(&mut self, stream: &mut Stream, id: StreamId, references: References) -> DeleteOutcome {
        match references {
            References::Acked if stream.is_needed(id) => return DeleteOutcome::Needed,
            // References to an entry that is gone already go too.
            References::Delete => self.forget(stream, id),
            References::Acked | References::Keep => {}
        }
        if !stream.delete(id) {
            return DeleteOutcome::Missing;
        }
        self.deleted.push(id);
        DeleteOutcome::Deleted
    }

    fn forget(&mut self, stream: &mut Stream, id: StreamId) {
        self.references.extend(stream.forget(id).into_iter().map(|group| (group, id)));
    }

    /// Logs the deletions as commands that Redis 7.0 knows.
    fn log(&self, ctx: &mut Context<'_>, key: &Key<'_>) -> HandlerResult {
        log_references(ctx, key, &self.references)?;
        log_deleted(ctx, key, &self.deleted);
        Ok(())
    }
}

fn parse_ids(words: &[&[u8]]) -> Result<Vec<StreamId>, CommandError> {
    words.iter().map(|word| id::parse(word, 0)).collect()
}

/// XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
pub(crate) fn xdelex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let stream = ctx.stream_mut(&key)?;
    let (references, ids) = references_and_ids(args.cursor(2))?;
    reply.array(ids.len());
    let Some(stream) = stream else {
        ids.iter().for_each(|_| reply.int(DeleteOutcome::Missing as i64));
        return Ok(());
    };
    let mut done = StreamDeletions::default();
    for id in parse_ids(ids)? {
        reply.int(done.delete(stream, id, references) as i64);
    }
    tell(ctx, &key, done.deleted.len());
    ctx.txn.counters.dirty += u64::from(done.deleted.is_empty() && !done.references.is_empty());
    done.log(ctx, &key)
}

/// XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
pub(crate) fn xackdel(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let stream = ctx.stream_mut(&key)?;
    let (references, ids) = references_and_ids(args.cursor(3))?;
    reply.array(ids.len());
    let group_index = |stream: &Stream| stream.groups().position(|group| group.name() == args.get(2));
    let Some((stream, group_index)) =
        stream.and_then(|stream| group_index(stream).map(|group_index| (stream, group_index)))
    else {
        ids.iter().for_each(|_| reply.int(DeleteOutcome::Missing as i64));
        return Ok(());
    };
    let (mut done, mut acknowledged) = (StreamDeletions::default(), 0);
    for id in parse_ids(ids)? {
        let was_pending = stream.group_mut(args.get(2)).is_some_and(|group| group.acknowledge(id));
        if !was_pending {
            reply.int(DeleteOutcome::Missing as i64);
            continue;
        }
        acknowledged += 1;
        done.references.push((group_index, id));
        reply.int(match done.delete(stream, id, references) {
            DeleteOutcome::Needed => DeleteOutcome::Needed as i64,
            // An entry that was gone before is acknowledged all the same.
            DeleteOutcome::Deleted | DeleteOutcome::Missing => DeleteOutcome::Deleted as i64,
        });
    }
    tell(ctx, &key, done.deleted.len());
    ctx.txn.counters.dirty += acknowledged - done.deleted.len() as u64;
    done.log(ctx, &key)
}
