//! XREAD and XREADGROUP.

use super::id::{self, IdText};
use super::read::write_entries;
use super::reclaim::{Reclaimed, next_idle_ms, reclaim};
use super::reply_limits::{Budget, charge_repeats};
use super::{HandlerResult, log_claim, no_group, noted, write_entry, write_fields, write_id};
use crate::args::{Args, Cursor};
use crate::context::{Context, Deadline};
use crate::error::CommandError;
use crate::families::blocking;
use redoubt_resp::Reply;
use redoubt_store::{Key, Stream, StreamId};

/// Parsed arguments of XREAD and XREADGROUP.
struct XreadArgs<'a> {
    /// Group and consumer of XREADGROUP.
    group: Option<(&'a [u8], &'a [u8])>,
    /// Most entries of each stream; 0 is no limit.
    count: u64,
    /// Most entries of all streams, and bytes of their names and values.
    count_all: Option<usize>,
    size_all: Option<usize>,
    deadline: Option<Deadline>,
    /// CLAIM: how long a pending entry must have been idle to be given to this consumer.
    idle_min_ms: Option<i64>,
    noack: bool,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

/// The position from which XREAD or XREADGROUP reads a stream: after an ID, at the group's undelivered entries, or in
/// the consumer's pending ones.
#[derive(Clone, Copy)]
enum ReadStart {
    /// Entries above this id.
    Above(StreamId),
    /// Entries that the group has not delivered.
    New,
    /// Entries pending for the consumer, above this id.
    Pending(StreamId),
}

/// XREAD [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
pub(crate) fn xread(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let request = XreadArgs::parse(ctx, args, false)?;
    request.run(ctx, args, reply)
}

/// XREADGROUP GROUP group consumer [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds]
/// [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]
pub(crate) fn xreadgroup(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let request = XreadArgs::parse(ctx, args, true)?;
    request.run(ctx, args, reply)
}

impl<'a> XreadArgs<'a> {
    fn parse(ctx: &Context<'_>, args: &Args<'a>, for_group: bool) -> Result<XreadArgs<'a>, CommandError> {
        let mut words = args.cursor(1);
        let mut request = XreadArgs {
            group: None,
            count: 0,
            count_all: None,
            size_all: None,
            deadline: None,
            idle_min_ms: None,
            noack: false,
            keys: &[],
            ids: &[],
        };
        while request.keys.is_empty() {
            request.option(ctx, &mut words, for_group)?;
        }
        if for_group && request.group.is_none() {
            return Err(CommandError::text("ERR Missing GROUP option for XREADGROUP"));
        }
        Ok(request)
    }

    fn option(&mut self, ctx: &Context<'_>, words: &mut Cursor<'a>, for_group: bool) -> HandlerResult {
        let more = words.remaining() > 1;
        if more && words.token("block") {
            self.deadline = Some(blocking::deadline_ms(words.word()?, ctx.now_ms())?);
        } else if more && words.token("count") {
            self.count = words.int()?.max(0) as u64;
        } else if more && words.token("maxcount") {
            self.count_all = Some(at_least_one(words, "ERR MAXCOUNT must be a positive integer")?);
        } else if more && words.token("maxsize") {
            self.size_all = Some(at_least_one(words, "ERR MAXSIZE must be a positive integer")?);
        } else if more && words.token("claim") {
            if !for_group {
                return Err(only_for_groups("CLAIM"));
            }
            let idle = words
                .int()
                .map_err(|_| CommandError::text("ERR min-idle-time is not an integer or out of range"))?;
            if idle < 0 {
                return Err(CommandError::text("ERR min-idle-time must be a positive integer"));
            }
            self.idle_min_ms = Some(idle);
        } else if more && words.token("streams") {
            if words.remaining() % 2 == 1 {
                return Err(unbalanced(for_group));
            }
            let count = words.remaining() / 2;
            self.keys = words.take(count)?;
            self.ids = words.take(count)?;
        } else if words.remaining() > 2 && words.token("group") {
            if !for_group {
                return Err(only_for_groups("GROUP"));
            }
            self.group = Some((words.word()?, words.word()?));
        } else if words.token("noack") {
            if !for_group {
                return Err(only_for_groups("NOACK"));
            }
            self.noack = true;
        } else {
            return Err(CommandError::Syntax);
        }
        Ok(())
    }

    fn run(&self, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
        let mut from: smallvec::SmallVec<ReadStart, 4> = smallvec::SmallVec::new();
        for (key, word) in self.keys.iter().zip(self.ids) {
            from.push(self.from(ctx, key, word)?);
        }
        if self.group.is_some() && self.keys.len() > 1 {
            self.charge_repeated_streams(ctx)?;
        }
        let open = reply.open();
        let (mut served, mut budget) = (0, Budget::new(self.count_all, self.size_all));
        for (word, from) in self.keys.iter().zip(&from) {
            let key = ctx.key(word);
            budget.begin_stream(self.count);
            if budget.entries() == 0 || reply.is_over_limit() {
                break;
            }
            served += usize::from(match from {
                ReadStart::Above(id) => self.read(ctx, &key, *id, &mut budget, reply)?,
                ReadStart::New => self.read_new(ctx, &key, &mut budget, reply)?,
                ReadStart::Pending(id) => self.read_pending(ctx, &key, *id, &mut budget, reply)?,
            });
        }
        if served > 0 {
            if reply.is_resp3() {
                reply.close_map(open, served);
            } else {
                reply.close_array(open, served);
            }
        } else if let Some(deadline) = self.deadline.filter(|_| ctx.may_block) {
            let words = self.concrete(args, &from);
            let again_ms = self.next_idle_ms(ctx, &from)?;
            ctx.block_as(deadline, words, self.group.is_some(), again_ms);
        } else {
            reply.null_array();
        }
        Ok(())
    }

    /// Charges the budget for each stream that the call names once more, since it may answer the same pending entries.
    fn charge_repeated_streams(&self, ctx: &Context<'_>) -> HandlerResult {
        let (mut names, budget) = (self.keys.to_vec(), ctx.budget());
        names.sort_unstable();
        let count = usize::try_from(self.count).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
        for pair in names.windows(2).filter(|pair| pair[0] == pair[1]) {
            if let Some(stream) = ctx.stream_view(&ctx.key(pair[0]))? {
                charge_repeats(&budget, stream.range(StreamId::MIN, StreamId::MAX).take(count))?;
            }
        }
        Ok(())
    }

    /// Returns the earliest time at which a pending entry of these streams becomes idle enough to claim.
    fn next_idle_ms(&self, ctx: &mut Context<'_>, from: &[ReadStart]) -> Result<Option<i64>, CommandError> {
        let Some((idle_min_ms, (group, _))) = self.idle_min_ms.zip(self.group) else { return Ok(None) };
        let mut next: Option<i64> = None;
        for (word, _) in self.keys.iter().zip(from).filter(|(_, from)| matches!(from, ReadStart::New)) {
            let key = ctx.key(word);
            let of_stream = ctx.stream_mut(&key)?.and_then(|stream| next_idle_ms(stream, group, idle_min_ms));
            next = next.into_iter().chain(of_stream).min();
        }
        Ok(next)
    }

    /// Returns the position at which reading begins in the stream named `word`.
    fn from(&self, ctx: &mut Context<'_>, word: &[u8], id: &[u8]) -> Result<ReadStart, CommandError> {
        let key = ctx.key(word);
        let stream = ctx.stream(&key)?;
        if let Some((group, _)) = self.group {
            if stream.is_none_or(|stream| stream.group(group).is_none()) {
                let why = no_group(word, group);
                return Err(CommandError::owned(format!("{why} in XREADGROUP with GROUP option")));
            }
            return match id {
                b">" => Ok(ReadStart::New),
                b"$" | b"+" => Err(meaningless(id)),
                _ => Ok(ReadStart::Pending(id::parse(id, 0)?)),
            };
        }
        match id {
            b"$" => Ok(ReadStart::Above(stream.map_or(StreamId::MIN, |stream| stream.last_id()))),
            b"+" => {
                let newest = stream.and_then(|stream| stream.rev_range(StreamId::MIN, StreamId::MAX).next());
                let below = newest.and_then(|entry| entry.id.previous());
                // Without an entry, the first one to come is the newest.
                let last = stream.map_or(StreamId::MIN, |stream| stream.last_id());
                Ok(ReadStart::Above(below.unwrap_or(last)))
            }
            b">" => Err(CommandError::text(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> \
                 option.",
            )),
            _ => Ok(ReadStart::Above(id::parse(id, 0)?)),
        }
    }

    /// Returns the words of an XREAD call with `$` and `+` replaced by the ids that they stand for now, for running it
    /// again after blocking. `None` for XREADGROUP.
    fn concrete(&self, args: &Args<'_>, from: &[ReadStart]) -> Option<Vec<Box<[u8]>>> {
        if self.group.is_some() {
            return None;
        }
        let first = args.len() - self.ids.len();
        let mut words: Vec<Box<[u8]>> = args.words().iter().map(|word| Box::from(*word)).collect();
        for (word, from) in words[first..].iter_mut().zip(from) {
            if let ReadStart::Above(id) = from {
                *word = Box::from(&*IdText::new(*id));
            }
        }
        Some(words)
    }

    /// Writes XREAD's reply for one stream: its entries after `above`. Returns false, and writes nothing, if there are none.
    fn read(
        &self,
        ctx: &mut Context<'_>,
        key: &Key<'_>,
        above: StreamId,
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<bool, CommandError> {
        let Some(stream) = ctx.stream(key)?.filter(|stream| stream.last_id() > above) else {
            return Ok(false);
        };
        let Some(from) = above.next() else { return Ok(false) };
        let entries = stream.range(from, StreamId::MAX).take(budget.entries());
        let mut entries = entries.take_while(|entry| budget.admits(entry)).peekable();
        if entries.peek().is_none() {
            return Ok(false);
        }
        begin(reply, key);
        write_entries(reply, entries);
        Ok(true)
    }

    /// Delivers a stream's new entries to the XREADGROUP consumer and writes them, with CLAIM after the idle pending
    /// ones. Returns false, and writes nothing, if there are none.
    fn read_new(
        &self,
        ctx: &mut Context<'_>,
        key: &Key<'_>,
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<bool, CommandError> {
        let (group_name, consumer_name) = self.group.unwrap_or_default();
        let now_ms = ctx.now_ms();
        let logs = ctx.txn.effects.is_enabled();
        let position = reply.position();
        let Some(stream) = ctx.stream_mut(key)? else { return Ok(false) };
        let Some(group) = stream.group_mut(group_name) else { return Ok(false) };
        let (consumer, created) = group.create_consumer(consumer_name, now_ms);
        group.consumer_mut(consumer).seen_ms = now_ms;
        begin(reply, key);
        let open = reply.open();
        let reclaimed = match self.idle_min_ms {
            Some(idle) => reclaim(stream, (group_name, consumer), (idle, now_ms), budget, reply),
            None => Reclaimed::default(),
        };
        let mut ids = Vec::new();
        let pending = (!self.noack).then_some(now_ms);
        let len = match undelivered(stream, group_name, budget) {
            Some(count) => stream.deliver(group_name, consumer, count, pending, |entry| {
                if logs && pending.is_some() {
                    ids.push(entry.id);
                }
                // With CLAIM all entries have the same shape: new ones were idle for no time, and never delivered.
                if self.idle_min_ms.is_some() {
                    reply.array(4);
                    write_id(reply, entry.id);
                    write_fields(reply, entry.fields);
                    reply.int(0);
                    reply.int(0);
                } else {
                    write_entry(reply, entry);
                }
            }),
            None => 0,
        };
        if !budget.counts_bytes() {
            budget.take(len as usize);
        }
        let answered = len as usize + reclaimed.claimed.len();
        if answered > 0 {
            reply.close_array(open, answered);
            let takes = pending.is_some() || !reclaimed.claimed.is_empty();
            if let Some(group) = stream.group_mut(group_name).filter(|_| takes) {
                group.consumer_mut(consumer).active_ms = Some(now_ms);
            }
        } else {
            reply.truncate(position);
        }
        if created {
            created_consumer(ctx, key, group_name, consumer_name);
        }
        reclaimed.log(ctx, key, group_name, consumer_name);
        if len > 0 {
            ctx.txn.counters.dirty += 1;
            log_delivery(ctx, key, group_name, consumer_name, &ids)?;
        }
        Ok(answered > 0)
    }

    /// Writes XREADGROUP's reply for one stream: the consumer's pending entries after `above`, possibly none. Returns
    /// false, and writes nothing, if no id can be greater or the stream or group is missing.
    fn read_pending(
        &self,
        ctx: &mut Context<'_>,
        key: &Key<'_>,
        above: StreamId,
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<bool, CommandError> {
        let (group_name, consumer_name) = self.group.unwrap_or_default();
        let now_ms = ctx.now_ms();
        let Some(from) = above.next() else { return Ok(false) };
        let Some(stream) = ctx.stream_mut(key)? else { return Ok(false) };
        let Some(group) = stream.group_mut(group_name) else { return Ok(false) };
        let (consumer, created) = group.create_consumer(consumer_name, now_ms);
        group.consumer_mut(consumer).seen_ms = now_ms;
        let ids = group.consumer(consumer).pending_from(from).take(budget.entries());
        let mut ids: Vec<StreamId> = ids.collect();
        if budget.counts_bytes() {
            let fits = |id: &StreamId| stream.get(*id).is_none_or(|entry| budget.admits(&entry));
            ids = ids.into_iter().take_while(fits).collect();
        } else {
            budget.take(ids.len());
        }
        begin(reply, key);
        reply.array(ids.len());
        let mut redelivered = Vec::new();
        for id in ids {
            match stream.get(id) {
                Some(entry) => write_entry(reply, entry),
                None => {
                    reply.array(2);
                    write_id(reply, id);
                    reply.null_array();
                    continue;
                }
            }
            if let Some(group) = stream.group_mut(group_name) {
                group.redeliver(id, now_ms);
                redelivered.push(id);
            }
        }
        if created {
            created_consumer(ctx, key, group_name, consumer_name);
        }
        redelivered.into_iter().for_each(|id| log_claim(ctx, key, group_name, consumer_name, id));
        Ok(true)
    }
}

/// Returns the error for an option of XREADGROUP in a call of XREAD.
fn only_for_groups(option: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

/// Returns how many new entries the budget allows delivering to a group: `Some(0)` means no limit, and `None` means none.
fn undelivered(stream: &Stream, group: &[u8], budget: &mut Budget) -> Option<u64> {
    let most = Some(budget.entries()).filter(|entries| *entries > 0)?;
    if !budget.counts_bytes() {
        return Some(if most == usize::MAX { 0 } else { most as u64 });
    }
    let from = stream.group(group)?.last_id().next()?;
    let entries = stream.range(from, StreamId::MAX).take(most);
    Some(entries.take_while(|entry| budget.admits(entry)).count() as u64).filter(|count| *count > 0)
}

fn at_least_one(words: &mut Cursor<'_>, error: &'static str) -> Result<usize, CommandError> {
    let number = words.int().ok().and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number > 0).ok_or(CommandError::text(error))
}

/// Begins the answer of one stream: its name, to be followed by its entries.
fn begin(reply: &mut Reply<'_>, key: &Key<'_>) {
    if !reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(key.bytes);
}

fn unbalanced(for_group: bool) -> CommandError {
    CommandError::text(if for_group {
        "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
    } else {
        "ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified."
    })
}

fn meaningless(id: &[u8]) -> CommandError {
    let id = String::from_utf8_lossy(id);
    CommandError::owned(format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer \
         by specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return an empty \
         result set."
    ))
}

/// Publishes and logs that a call has created its consumer.
pub(super) fn created_consumer(ctx: &mut Context<'_>, key: &Key<'_>, group: &[u8], consumer: &[u8]) {
    noted(ctx, key, "xgroup-createconsumer");
    ctx.txn.effect(&[b"XGROUP", b"CREATECONSUMER", key.bytes, group, consumer]);
}

/// Propagates a delivery to a consumer by logging a claim for each entry in `ids`, and then the group's position.
fn log_delivery(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    group: &[u8],
    consumer: &[u8],
    ids: &[StreamId],
) -> HandlerResult {
    if !ctx.txn.effects.is_enabled() {
        return Ok(());
    }
    ids.iter().for_each(|id| log_claim(ctx, key, group, consumer, *id));
    log_position(ctx, key, group);
    Ok(())
}

/// Logs a group's last delivered id and its count of read entries, as XGROUP SETID.
pub(super) fn log_position(ctx: &mut Context<'_>, key: &Key<'_>, group: &[u8]) {
    if !ctx.txn.effects.is_enabled() {
        return;
    }
    let Ok(Some(stream)) = ctx.stream_view(key) else { return };
    let Some(at) = stream.group(group) else { return };
    let last = IdText::new(at.last_id());
    let mut digits = itoa::Buffer::new();
    let read = at.entries_read().map_or(-1, |read| read as i64);
    let read = digits.format(read).as_bytes();
    ctx.txn.effect(&[b"XGROUP", b"SETID", key.bytes, group, &last, b"ENTRIESREAD", read]);
}
