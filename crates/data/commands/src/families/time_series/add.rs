//! TS.ADD, TS.MADD, TS.INCRBY, TS.DECRBY and TS.DEL.

use super::access::{CheckedLinks, lock_links, series_mut, series_of};
use super::arguments::{after, parse_policy, parse_time, parse_value};
use super::define::create_for_sample;
use super::range_arguments::parse_ends;
use crate::args::Args;
use crate::budget::{COMPARE_NS, LOOK_UP_NS};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::linked_keys::KeyName;
use foldhash::{HashMap, HashMapExt, HashSet};
use redoubt_resp::Reply;
use redoubt_store::time_series::{AddOutcome, DuplicatePolicy, TimeSample, TimeSeries};
use redoubt_store::{Class, Key};
use std::collections::BTreeSet;

const NO_SERIES: CommandError = tsdb!("the key is not a TSDB key");
/// Most series of one TS.MADD that are fetched ahead. The caches would not keep more.
const WARMED_MAX: usize = 1024;

/// The samples that a call has had for one series so far: their latest time, and their number.
type EarlierSamples = (u64, usize);

/// Locks what a sample at this time needs beside its series. Returns the estimated time to store it in nanoseconds, or `None` if
/// the key is missing.
#[inline]
fn prepare(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    time: u64,
    (latest, earlier): EarlierSamples,
) -> Result<Option<u64>, CommandError> {
    let Some(value) = ctx.txn.peek(key) else { return Ok(None) };
    let series = series_of(Some(value)).map_err(|_| NO_SERIES)?;
    let is_late =
        series.newest().is_some_and(|newest| time <= newest.time) || (earlier > 0 && time <= latest);
    let (mut samples, mut keys) = (series.rules().len(), 1);
    if is_late {
        samples += series.work_at(time) + earlier * (1 + samples);
    }
    if series.needs_links(time) || (is_late && !series.rules().is_empty()) {
        keys += 3 * lock_links(ctx, key)?;
        for name in ctx.links_of(key) {
            // A destination may have later samples of its own.
            let destination = series_of(ctx.txn.view(&ctx.key(&name))).ok();
            let is_rewritten =
                |other: &&TimeSeries| is_late || other.newest().is_some_and(|newest| time <= newest.time);
            samples += destination.filter(is_rewritten).map_or(0, |other| other.work_at(time));
        }
    }
    Ok(Some(samples as u64 * COMPARE_NS + keys as u64 * LOOK_UP_NS))
}

/// Locks the links of all these keys, for a call that goes on in the pool with the locks that it has.
#[cold]
fn lock_all_links(ctx: &mut Context<'_>, keys: &[Key<'_>]) -> HandlerResult {
    let mut seen = HashSet::default();
    keys.iter().filter(|key| seen.insert(key.bytes)).try_for_each(|key| lock_links(ctx, key).map(drop))
}

/// Fetches the memory of many series side by side. One after the other, each would wait for several cache misses in turn.
fn warm_up(ctx: &Context<'_>, keys: &[Key<'_>]) {
    let ahead = ctx.txn.keyspace().lookahead(ctx.txn.db());
    keys.iter().for_each(|key| ahead.slot(key));
    keys.iter().for_each(|key| ahead.bucket(key));
    keys.iter().for_each(|key| ahead.entry(key));
    let found: Vec<_> = keys.iter().filter_map(|key| series_of(ctx.txn.view(key)).ok()).collect();
    found.iter().for_each(|series| series.warm_up());
}

/// Adds a sample for which `prepare` has run. Returns the time of the reply, and whether the sample is to be logged. The keys
/// for `Context::log_linked` are added to `followed`.
#[inline]
fn store(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    sample: TimeSample,
    on_duplicate: Option<DuplicatePolicy>,
    event: &'static str,
    followed: &mut BTreeSet<KeyName>,
) -> Result<(u64, bool), CommandError> {
    let (mut series, mut links) = (series_mut(&mut ctx.txn, key)?, None);
    if series.needs_links(sample.time) {
        links = Some(CheckedLinks::of(ctx, key)?);
        series = series_mut(&mut ctx.txn, key)?;
    }
    let mut options = *series.options();
    let default = ctx.settings.extensions.time_series.options.policy;
    let policy = on_duplicate.or(options.policy).or(default).unwrap_or(DuplicatePolicy::Block);
    let changes = match series.add(sample, policy, !links.as_ref().is_some_and(CheckedLinks::has_source)) {
        Ok(AddOutcome::Stored(changes)) => changes,
        Ok(AddOutcome::Ignored(newest)) => {
            ctx.txn.event(key, Class::Module, event);
            return Ok((newest, false));
        }
        Err(error) => {
            ctx.txn.event(key, Class::Module, event);
            return Err(CommandError::owned(format!("ERR TSDB: {error}")));
        }
    };
    if let (None, Some(default)) = (options.policy, default) {
        // A series from an older module follows the setting, and a replica may have another. So it keeps this one.
        options.policy = Some(default);
        series.set_options(options);
        ctx.txn.effect(&[b"TS.ALTER", key.bytes, b"DUPLICATE_POLICY", default.name().as_bytes()]);
    }
    if let Some(links) = links {
        followed.extend(links.complete(ctx, key, changes)?);
    }
    ctx.txn.changed(key, Class::Module, event);
    Ok((sample.time, true))
}

/// TS.ADD key time value \[ON_DUPLICATE policy\] \[options\]. <https://redis.io/docs/latest/commands/ts.add/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (key, value) = (ctx.key(args.get(1)), parse_value(args.get(3), ctx.applies())?);
    let (time, mut policy) = (parse_time(args.get(2), ctx.now_ms())?, None);
    match prepare(ctx, &key, time, (0, 0))? {
        None => create_for_sample("ts.add", ctx, &key, args.rest(4))?,
        Some(work_ns) => {
            policy = parse_policy(args.rest(4), "ON_DUPLICATE")?;
            ctx.budget().spend(1, work_ns)?;
        }
    }
    let mut followed = BTreeSet::new();
    let (answer, is_stored) = store(ctx, &key, TimeSample { time, value }, policy, "ts.add", &mut followed)?;
    ctx.log_linked(&[key], &followed);
    if is_stored && ctx.txn.effects.is_enabled() {
        let (mut digits, name) = (itoa::Buffer::new(), policy.map_or("", DuplicatePolicy::name));
        let words = [
            b"TS.ADD",
            key.bytes,
            digits.format(time).as_bytes(),
            args.get(3),
            b"ON_DUPLICATE",
            name.as_bytes(),
        ];
        ctx.txn.effect(&words[..if policy.is_some() { 6 } else { 4 }]);
    }
    reply.int(answer as i64);
    Ok(())
}

/// TS.MADD key time value \[key time value ...\]. <https://redis.io/docs/latest/commands/ts.madd/>
pub fn add_many(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (triples, []) = args.rest(1).as_chunks() else {
        return Err(CommandError::WrongArity("ts.madd".into()));
    };
    let (budget, keys) = (ctx.budget(), Vec::from_iter(triples.iter().map(|[name, _, _]| ctx.key(name))));
    let (mut planned, mut by_key) = (Vec::with_capacity(keys.len()), HashMap::with_capacity(keys.len()));
    warm_up(ctx, &keys[..keys.len().min(WARMED_MAX)]);
    for (key, [_, time, value]) in keys.iter().zip(triples) {
        let mut sample = parse_value(value, ctx.applies())
            .and_then(|value| Ok(TimeSample { time: parse_time(time, ctx.now_ms())?, value }));
        if let Ok(TimeSample { time, .. }) = sample {
            let earlier: &mut EarlierSamples = by_key.entry(key.hash).or_default();
            match prepare(ctx, key, time, *earlier) {
                Ok(Some(work_ns)) if budget.spend(1, work_ns).is_ok() => {}
                Ok(Some(_)) => return lock_all_links(ctx, &keys).and(Err(CommandError::OverBudget)),
                Err(error) if ctx.wanted.is_some() => return Err(error),
                _ => sample = Err(NO_SERIES),
            }
            *earlier = (earlier.0.max(time), earlier.1 + 1);
        }
        planned.push(sample);
    }
    let mut digits = itoa::Buffer::new();
    let (now, mut logged) = (digits.format(ctx.now_ms()).as_bytes(), vec![&b"TS.MADD"[..]]);
    let mut followed = BTreeSet::new();
    reply.array(planned.len());
    for ((key, sample), [name, time, value]) in keys.iter().zip(planned).zip(triples) {
        match sample.and_then(|sample| store(ctx, key, sample, None, "ts.add", &mut followed)) {
            Ok((answer, is_stored)) => {
                if is_stored && ctx.txn.effects.is_enabled() {
                    logged.extend([*name, if *time == b"*" { now } else { *time }, *value]);
                }
                reply.int(answer as i64);
            }
            Err(error) => reply.error(&error.to_string()),
        }
    }
    if logged.len() > 1 {
        ctx.log_linked(&keys, &followed);
        ctx.txn.effect(&logged);
    }
    Ok(())
}

/// TS.INCRBY key amount \[TIMESTAMP time\] \[options\], and with a negative `sign` TS.DECRBY.
/// <https://redis.io/docs/latest/commands/ts.incrby/>
pub fn increment(sign: f64, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (command, logged) =
        if sign > 0.0 { ("ts.incrby", b"TS.INCRBY") } else { ("ts.decrby", b"TS.DECRBY") };
    let key = ctx.key(args.get(1));
    let found =
        ctx.txn.peek(&key).map(|value| series_of(Some(value)).map(|series| series.newest())).transpose()?;
    let amount = args.double(2).map_err(|_| tsdb!("invalid increase/decrease value"))?;
    let word = after(args.rest(3), "TIMESTAMP").map_or(Some(&b"*"[..]), |rest| rest.first().copied());
    let time = parse_time(word.ok_or(tsdb!("invalid timestamp"))?, ctx.now_ms())?;
    let newest = found.flatten().unwrap_or_default();
    if time < newest.time {
        return Err(CommandError::text(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    }
    if newest.value.is_nan() {
        return Err(tsdb!("cannot increment/decrement NaN value"));
    }
    match prepare(ctx, &key, time, (0, 0))? {
        None => create_for_sample(command, ctx, &key, args.rest(3))?,
        Some(work_ns) => ctx.budget().spend(1, work_ns)?,
    }
    // Processors differ in the sign of the NaN that opposite infinities give.
    let value = Some(newest.value + sign * amount).filter(|value| !value.is_nan()).unwrap_or(f64::NAN);
    let (sample, mut followed) = (TimeSample { time, value }, BTreeSet::new());
    let (answer, is_stored) = store(ctx, &key, sample, Some(DuplicatePolicy::Last), command, &mut followed)?;
    ctx.log_linked(&[key], &followed);
    if is_stored {
        ctx.txn.effect(&[
            logged,
            key.bytes,
            args.get(2),
            b"TIMESTAMP",
            itoa::Buffer::new().format(time).as_bytes(),
        ]);
    }
    reply.int(answer as i64);
    Ok(())
}

/// TS.DEL key from to. <https://redis.io/docs/latest/commands/ts.del/>
pub fn delete(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let ((from, to), key) = (parse_ends(args.get(2), args.get(3))?, ctx.key(args.get(1)));
    let series = series_of(ctx.txn.peek(&key))?;
    let last = series.newest().map_or(0, |newest| newest.time).min(to);
    let samples = series.work_at(from) + series.work_at(last);
    let keys = lock_links(ctx, &key)? + ctx.txn.elements(&key) / 256;
    ctx.budget().spend(1, samples as u64 * COMPARE_NS + keys as u64 * LOOK_UP_NS)?;
    let links = CheckedLinks::of(ctx, &key)?;
    let series = series_mut(&mut ctx.txn, &key)?;
    if series
        .rules()
        .iter()
        .any(|rule| links.is_live(rule.destination()) && !series.retains_bucket(rule, from))
    {
        return Err(tsdb!(
            "When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible"
        ));
    }
    let (removed, changes) = series.remove(from..=to);
    let followed = links.complete(ctx, &key, changes)?;
    ctx.log_linked(&[key], &followed);
    ctx.txn.changed(&key, Class::Module, "ts.del");
    reply.int(removed as i64);
    Ok(())
}
