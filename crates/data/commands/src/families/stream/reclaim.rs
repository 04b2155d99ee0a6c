//! CLAIM of XREADGROUP, and XNACK: pending entries that go to another consumer, the longest idle ones first.

use super::id::{self, IdText};
use super::{HandlerResult, log_claim, no_group, noted, write_fields, write_id};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::stream::reply_limits::Budget;
use redoubt_resp::Reply;
use redoubt_store::types::stream::{ConsumerId, Pending};
use redoubt_store::{Key, Stream, StreamId};

/// IDs of the pending entries that XREADGROUP CLAIM has taken over from other consumers, and of those it found deleted.
#[derive(Default)]
pub(super) struct Reclaimed {
    pub(super) claimed: Vec<StreamId>,
    /// Pending entries that the stream has no more.
    gone: Vec<StreamId>,
}

/// Claims for a consumer the pending entries that have been idle for `idle_min_ms`, and writes each with its idle time
/// and earlier delivery count. Returns the ids that were claimed, and those dropped because their entries are gone.
pub(super) fn reclaim(
    stream: &mut Stream,
    (group_name, consumer): (&[u8], ConsumerId),
    (idle_min_ms, now_ms): (i64, i64),
    budget: &mut Budget,
    reply: &mut Reply<'_>,
) -> Reclaimed {
    let mut done = Reclaimed::default();
    let Some(group) = stream.group_mut(group_name) else { return done };
    let idle: Vec<StreamId> =
        group.waiting_since(now_ms.saturating_sub(idle_min_ms)).take(budget.entries()).collect();
    for id in idle {
        let Some(entry) = stream.get(id) else {
            done.gone.push(id);
            continue;
        };
        if !budget.admits(&entry) {
            break;
        }
        let before = stream.group(group_name).and_then(|group| {
            let pending = group.pending_at(id)?;
            Some((*pending, group.is_released(pending)))
        });
        let Some((before, released)) = before else { continue };
        reply.array(4);
        write_id(reply, id);
        write_fields(reply, entry.fields);
        // A released entry counts as delivered at time 0.
        reply.int(if released { now_ms } else { now_ms - before.delivered_ms });
        reply.int(before.deliveries as i64);
        let mut after = Pending::new(now_ms);
        after.deliveries = before.once_more();
        if let Some(group) = stream.group_mut(group_name) {
            group.assign(id, consumer, after);
        }
        done.claimed.push(id);
    }
    if let Some(group) = stream.group_mut(group_name) {
        for id in &done.gone {
            group.acknowledge(*id);
        }
    }
    done
}

impl Reclaimed {
    /// Logs the claims as commands that Redis 7.0 knows.
    pub(super) fn log(&self, ctx: &mut Context<'_>, key: &Key<'_>, group: &[u8], consumer: &[u8]) {
        self.claimed.iter().for_each(|id| log_claim(ctx, key, group, consumer, *id));
        self.gone.iter().for_each(|id| ctx.txn.effect(&[b"XACK", key.bytes, group, &IdText::new(*id)]));
        ctx.txn.counters.dirty += (self.claimed.len() + self.gone.len()) as u64;
    }
}

/// Returns the time at which a group's next pending entry will have been idle for `idle_min_ms`, Unix milliseconds.
pub(super) fn next_idle_ms(stream: &mut Stream, group: &[u8], idle_min_ms: i64) -> Option<i64> {
    let group = stream.group_mut(group)?;
    let first = group.waiting_since(i64::MAX).next()?;
    Some(group.pending_at(first)?.delivered_ms.saturating_add(idle_min_ms))
}

/// Parsed arguments of XNACK.
struct XnackArgs {
    /// New delivery count (RETRYCOUNT); `None`: the mode decides.
    deliveries: Option<u64>,
    /// True if the delivery count of the entries goes down by one.
    silent: bool,
    ids: Vec<StreamId>,
    force: bool,
}

impl XnackArgs {
    fn parse(args: &Args<'_>) -> Result<XnackArgs, CommandError> {
        const FATAL: u64 = i64::MAX as u64;
        let mut words = args.cursor(3);
        let (silent, mut deliveries) = if words.token("silent") {
            (true, None)
        } else if words.token("fail") {
            (false, None)
        } else if words.token("fatal") {
            (false, Some(FATAL))
        } else {
            return Err(CommandError::text("ERR mode must be SILENT, FAIL, or FATAL"));
        };
        let (mut listed, mut force) = (None, false);
        while !words.is_done() {
            if words.remaining() > 1 && words.token("ids") {
                let count = usize::try_from(words.int()?).ok().filter(|count| *count > 0);
                let count = count.ok_or(CommandError::text("ERR numids must be a positive integer"))?;
                let mismatch = CommandError::text("ERR number of IDs doesn't match numids");
                listed = Some(words.take(count).map_err(|_| mismatch)?);
            } else if words.token("force") {
                force = true;
            } else if words.remaining() > 1 && words.token("retrycount") {
                let negative = CommandError::text("ERR Invalid RETRYCOUNT value, must be >= 0");
                deliveries = Some(u64::try_from(words.int()?).map_err(|_| negative)?);
            } else {
                let word = String::from_utf8_lossy(words.word()?);
                return Err(CommandError::owned(format!("ERR Unrecognized XNACK option '{word}'")));
            }
        }
        let listed = listed.ok_or(CommandError::text("ERR syntax error, expected IDS keyword"))?;
        let ids = listed.iter().map(|word| id::parse(word, 0)).collect::<Result<Vec<_>, _>>()?;
        Ok(XnackArgs { deliveries, silent, ids, force })
    }

    /// Returns the delivery count that an entry has after XNACK; `None` if it is not pending and FORCE is not given.
    fn deliveries(&self, before: Option<&Pending>) -> Option<u64> {
        match before {
            Some(before) if self.silent => {
                Some(self.deliveries.unwrap_or(before.deliveries.saturating_sub(1)))
            }
            Some(before) => Some(self.deliveries.unwrap_or(before.deliveries)),
            None => self.force.then(|| self.deliveries.unwrap_or(0)),
        }
    }
}

/// XNACK key group SILENT | FAIL | FATAL IDS numids id [id ...] [RETRYCOUNT count] [FORCE].
/// <https://redis.io/docs/latest/commands/xnack/>
pub(crate) fn xnack(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (key, group_name) = (ctx.key(args.get(1)), args.get(2));
    let stream = ctx.stream_mut(&key)?.filter(|stream| stream.group(group_name).is_some());
    let Some(stream) = stream else { return Err(no_group(args.get(1), group_name)) };
    let release = XnackArgs::parse(args)?;
    let (mut released, mut gone) = (Vec::new(), Vec::new());
    for id in &release.ids {
        let exists = stream.contains(*id);
        let Some(group) = stream.group_mut(group_name) else { continue };
        let pending = group.pending_at(*id).copied();
        match release.deliveries(pending.as_ref()) {
            Some(deliveries) if exists => {
                group.release(*id, deliveries);
                released.push(*id);
            }
            // Nobody could be given it any more.
            Some(_) if group.acknowledge(*id) => gone.push(*id),
            _ => {}
        }
    }
    reply.int((released.len() + gone.len()) as i64);
    if released.is_empty() && gone.is_empty() {
        return Ok(());
    }
    noted(ctx, &key, "xnack");
    ctx.txn.counters.dirty += (released.len() + gone.len() - 1) as u64;
    released.iter().for_each(|id| log_claim(ctx, &key, group_name, b"", *id));
    gone.iter().for_each(|id| ctx.txn.effect(&[b"XACK", key.bytes, group_name, &IdText::new(*id)]));
    // Whoever waits with CLAIM can have them at once.
    ctx.txn.signal(&key);
    Ok(())
}
