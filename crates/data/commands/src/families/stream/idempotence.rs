//! Producers whose messages are added once, however often they come: options of XADD, XCFGSET and XIDMPRECORD.
//! <https://redis.io/docs/latest/develop/data-types/streams/idempotency/>
//!
//! Redis 7.0 has no words for it. The log says it as an acknowledgement to a group that there is none of: every server takes that
//! for nothing, and this one for a record.

use super::id::{self, IdText};
use super::{HandlerResult, noted};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::stream::{ACTIVE_RECORD, Producers};
use redoubt_store::{Key, Stream, StreamId};
use std::borrow::Cow;
use xxhash_rust::xxh3::Xxh3;

/// Prefix of the pseudo group name that carries a remembered message id in the log.
const MESSAGE: &[u8] = b"redoubt-message:";
const LIMITS: &[u8] = b"redoubt-producers:";

/// Producer id and idempotency id of a message (XADD IDMP).
#[derive(Clone)]
pub(super) struct IdempotencyKey<'a> {
    producer: &'a [u8],
    /// `None`: by what it says.
    name: Option<Cow<'a, [u8]>>,
    /// Name that earlier versions gave a message of IDMPAUTO. A producer may repeat it across an upgrade.
    former_name: Option<[u8; 16]>,
}

/// Returns the idempotent id that IDMPAUTO derives from an entry's fields and values: a hash, the same as in Redis's
/// files. The order of the fields does not matter.
fn content_name(pairs: &[&[u8]]) -> Vec<u8> {
    let (mut low, mut high, mut xor) = (0u64, 0u64, 0u128);
    for [field, value] in pairs.as_chunks().0 {
        let mut digest = Xxh3::new();
        [*field, &(field.len() as u64).to_le_bytes(), value].iter().for_each(|part| digest.update(part));
        let hash = digest.digest128();
        (low, high) = (low.wrapping_add(hash as u64), high.wrapping_add((hash >> 64) as u64));
        xor ^= hash;
    }
    [low ^ ((xor >> 64) as u64).rotate_left(1), high ^ (xor as u64).rotate_left(1)]
        .map(u64::to_le_bytes)
        .concat()
}

impl<'a> IdempotencyKey<'a> {
    /// Takes IDMPAUTO or IDMP, if one comes next.
    pub(super) fn take(words: &mut Cursor<'a>) -> Result<Option<IdempotencyKey<'a>>, CommandError> {
        let Some(option) = ["IDMPAUTO", "IDMP"].into_iter().find(|option| words.token(option)) else {
            return Ok(None);
        };
        let mut id = |kind| match words.word()? {
            [] => {
                Err(CommandError::owned(format!("ERR syntax error, {option} requires a non-empty {kind} ID")))
            }
            id => Ok(id),
        };
        let producer = id("producer")?;
        let name = if option == "IDMP" { Some(Cow::Borrowed(id("idempotent")?)) } else { None };
        Ok(Some(IdempotencyKey { producer, name, former_name: None }))
    }

    /// Returns this key with an idempotent id derived from the fields and values, unless it has one already.
    pub(super) fn named(self, pairs: &[&[u8]]) -> IdempotencyKey<'a> {
        if self.name.is_some() {
            return self;
        }
        let mut former = Xxh3::new();
        for text in pairs {
            former.update(&(text.len() as u64).to_le_bytes());
            former.update(text);
        }
        IdempotencyKey {
            name: Some(content_name(pairs).into()),
            former_name: Some(former.digest128().to_be_bytes()),
            ..self
        }
    }

    fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or_default()
    }

    /// Returns the id of the entry that this message was added as before, if any, and then counts it as a duplicate.
    pub(super) fn find(&self, stream: &mut Stream, now_ms: i64) -> Option<StreamId> {
        let find = |name: &[u8]| stream.producers()?.find(self.producer, name, now_ms);
        let found = find(self.name()).or_else(|| find(&self.former_name?))?;
        stream.producers_mut().repeated += 1;
        Some(found)
    }

    /// Records in the stream that this message was added as entry `id`, and logs that as a special XACK.
    pub(super) fn note(&self, ctx: &mut Context<'_>, key: &Key<'_>, id: StreamId) -> HandlerResult {
        let limits = first_limits(ctx);
        if limits != Producers::default().limits()
            && ctx.stream_view(key)?.and_then(Stream::producers).is_none()
        {
            set_limits(ctx, key, limits)?;
        }
        if let Some(stream) = ctx.stream_mut(key)? {
            let producers = stream.producers_mut();
            producers.note(self.producer, self.name(), id);
            producers.added += 1;
        }
        let mut digits = itoa::Buffer::new();
        let len = digits.format(self.producer.len()).as_bytes();
        let record = [MESSAGE, len, b":", self.producer, self.name()].concat();
        ctx.txn.effect(&[b"XACK", key.bytes, &record, &IdText::new(id)]);
        Ok(())
    }
}

/// Applies a record that the log or a file carries in place of XACK's group name. Returns false if `record` is not one.
pub(super) fn apply(stream: &mut Stream, record: &[u8], id: &[u8]) -> bool {
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<usize>().ok();
    let split = |text: &[u8]| {
        let at = text.iter().position(|byte| *byte == b':')?;
        Some((number(&text[..at])?, text[at + 1..].to_vec()))
    };
    if let Some((len, rest)) = record.strip_prefix(MESSAGE).and_then(split)
        && let (Some((producer, name)), Ok(id)) = (rest.split_at_checked(len), id::parse(id, 0))
    {
        let producers = stream.producers_mut();
        producers.note(producer, name, id);
        producers.added += 1;
        return true;
    }
    if let Some((duration_s, rest)) = record.strip_prefix(LIMITS).and_then(split)
        && let Some(max) = number(&rest)
    {
        limit(stream, (duration_s as u64, max));
        return true;
    }
    if let Some((len, rest)) = record.strip_prefix(ACTIVE_RECORD).and_then(split)
        && let (Some((group, consumer)), Ok(at)) = (rest.split_at_checked(len), id::parse(id, 0))
        && let Some(group) = stream.group_mut(group)
        && let Some(consumer) = group.find_consumer(consumer)
    {
        group.consumer_mut(consumer).active_ms = Some(at.ms as i64).filter(|at| *at != 0);
        return true;
    }
    false
}

/// Sets the limits of a stream's idempotence tracking, and forgets all recorded messages.
fn limit(stream: &mut Stream, (duration_s, max): (u64, usize)) {
    let known = stream.producers_mut();
    let (added, repeated) = (known.added, known.repeated);
    *known = Producers::new(duration_s, max);
    (known.added, known.repeated) = (added, repeated);
}

/// As `limit`, and logs the limits.
fn set_limits(ctx: &mut Context<'_>, key: &Key<'_>, (duration_s, max): (u64, usize)) -> HandlerResult {
    limit(ctx.stream_mut(key)?.ok_or(CommandError::NoSuchKey)?, (duration_s, max));
    let record = [LIMITS, format!("{duration_s}:{max}").as_bytes()].concat();
    ctx.txn.effect(&[b"XACK", key.bytes, &record, b"0-0"]);
    Ok(())
}

/// Returns the limits for a stream that has none yet. A replayed call does not depend on this server's settings.
fn first_limits(ctx: &Context<'_>) -> (u64, usize) {
    if ctx.applies() { Producers::default().limits() } else { ctx.settings.producers.limits() }
}

/// XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]. <https://redis.io/docs/latest/commands/xcfgset/>
pub(crate) fn xcfgset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let known = ctx.stream_mut(&key)?.ok_or(CommandError::NoSuchKey)?.producers().map(Producers::limits);
    let (mut duration_s, mut max) = (None, None);
    let mut words = args.cursor(2);
    while !words.is_done() {
        if words.token("idmp-duration") {
            let given =
                u64::try_from(words.int()?).ok().filter(|at| (1..=Producers::DURATION_MAX_S).contains(at));
            duration_s = Some(
                given.ok_or(CommandError::text("ERR IDMP-DURATION must be between 1 and 86400 seconds"))?,
            );
        } else if words.token("idmp-maxsize") {
            let given =
                usize::try_from(words.int()?).ok().filter(|max| (1..=Producers::COUNT_MAX).contains(max));
            max = Some(
                given.ok_or(CommandError::text("ERR IDMP-MAXSIZE must be between 1 and 10000 entries"))?,
            );
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if duration_s.is_none() && max.is_none() {
        return Err(CommandError::text("ERR At least one parameter must be specified"));
    }
    reply.ok();
    let before = known.unwrap_or_else(|| first_limits(ctx));
    let limits = (duration_s.unwrap_or(before.0), max.unwrap_or(before.1));
    // A producer that sets the same limits whenever it starts must not lose what it has sent.
    if known != Some(limits) {
        set_limits(ctx, &key, limits)?;
        noted(ctx, &key, "xcfgset");
    }
    Ok(())
}

/// XIDMPRECORD key pid iid stream-id: records that a producer's message was added as this entry. Append-only files of
/// Redis 8.6 have it. <https://redis.io/docs/latest/commands/xidmprecord/>
pub(crate) fn xidmprecord(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (producer, name, id) = (args.get(2), args.get(3), id::parse(args.get(4), 0)?);
    if producer.is_empty() || name.is_empty() {
        let kind = if producer.is_empty() { "producer" } else { "idempotent" };
        return Err(CommandError::owned(format!("ERR {kind} ID must be non-empty")));
    }
    let (key, now_ms) = (ctx.key(args.get(1)), ctx.now_ms());
    let stream = ctx.stream_mut(&key)?.ok_or(CommandError::NoSuchKey)?;
    if !stream.contains(id) {
        return Err(CommandError::text("ERR No such message in stream"));
    }
    match stream.producers().and_then(|known| known.find(producer, name, now_ms)) {
        Some(known) if known == id => {}
        Some(_) => {
            return Err(CommandError::text(
                "ERR IID already exists for this producer with a different stream ID",
            ));
        }
        None => {
            IdempotencyKey { producer, name: Some(Cow::Borrowed(name)), former_name: None }
                .note(ctx, &key, id)?;
            ctx.txn.counters.dirty += 1;
        }
    }
    reply.ok();
    Ok(())
}
