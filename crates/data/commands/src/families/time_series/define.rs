//! TS.CREATE, TS.ALTER, TS.CREATERULE and TS.DELETERULE, and the series that a sample creates.

use super::access::{CheckedLinks, lock_links, series_mut, series_of};
use super::arguments::{CallWords, is, parse_labels, parse_millis, parse_options, wrong_arity};
use super::range_arguments::parse_buckets;
use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::linked_keys::KeyName;
use redoubt_resp::Reply;
use redoubt_store::time_series::{
    Aggregator, BucketGrid, DefaultRule, DuplicatePolicy, SeriesLabels, SeriesOptions, TimeSeries,
};
use redoubt_store::{Class, Extension, Key};

/// Estimated time to index a label, or to check a rule, nanoseconds.
const LABEL_NS: u64 = 3 * LOOK_UP_NS;

/// Stores a new series, and logs a TS.CREATE that leaves nothing to the settings of its reader.
fn insert(ctx: &mut Context<'_>, key: &Key<'_>, options: SeriesOptions, labels: SeriesLabels) {
    if ctx.txn.effects.is_enabled() {
        let SeriesOptions { retention, chunk_size, ignore_time, ignore_value, .. } = options;
        let (encoding, policy) =
            (options.encoding.name(), options.policy.unwrap_or(DuplicatePolicy::Block).name());
        let spelled = format!(
            "RETENTION {retention} ENCODING {encoding} CHUNK_SIZE {chunk_size} DUPLICATE_POLICY {policy} IGNORE {ignore_time} {ignore_value:?} LABELS"
        );
        let words = [&b"TS.CREATE"[..], key.bytes].into_iter().chain(spelled.split(' ').map(str::as_bytes));
        ctx.txn.effect(&Vec::from_iter(words.chain(labels.iter().flat_map(<[&[u8]; 2]>::from))));
    }
    ctx.txn.insert(key, Box::new(TimeSeries::new(options, labels)).into(), None);
}

fn link(
    ctx: &mut Context<'_>,
    source: &Key<'_>,
    destination: &Key<'_>,
    (aggregator, grid): (Aggregator, BucketGrid),
) -> HandlerResult {
    series_mut(&mut ctx.txn, source)?.add_rule(destination.bytes, aggregator, grid);
    series_mut(&mut ctx.txn, destination)?.set_source(source.bytes);
    Ok(())
}

/// Creates the series for a first sample, with the rules of `ts-compaction-policy`. A rule whose destination exists, or lies in
/// another slot of a cluster, is left out.
#[cold]
pub(super) fn create_for_sample(
    command: &'static str,
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    words: CallWords<'_>,
) -> HandlerResult {
    let settings = &ctx.settings.extensions.time_series;
    let labels = parse_labels(words)?.unwrap_or_default();
    let options = parse_options(command, words, settings.options)?;
    let named = settings.rules.iter().map(|rule| (rule.destination(key.bytes), rule));
    let (names, rules): (Vec<KeyName>, Vec<&DefaultRule>) =
        named.filter(|(name, _)| ctx.may_link(key, name)).unzip();
    ctx.lock_linked(&names)?;
    ctx.budget().spend((1 + names.len()) * (2 + words.len() / 2), LABEL_NS)?;
    insert(ctx, key, options, labels.clone());
    for (name, rule) in names.iter().zip(rules) {
        let destination = ctx.key(name);
        if ctx.txn.contains(&destination) {
            continue;
        }
        let [duration, align] = [rule.grid.duration, rule.grid.align].map(|number| number.to_string());
        let aggregator = rule.aggregator.name().to_ascii_uppercase();
        let own = [(&b"aggregation"[..], aggregator.as_bytes()), (b"time_bucket", duration.as_bytes())];
        let options = SeriesOptions {
            retention: rule.retention,
            encoding: settings.destination_encoding,
            ..settings.options
        };
        insert(ctx, &destination, options, labels.iter().chain(own).collect());
        link(ctx, key, &destination, (rule.aggregator, rule.grid))?;
        ctx.txn.effect(&[
            b"TS.CREATERULE",
            key.bytes,
            name,
            b"AGGREGATION",
            own[0].1,
            own[1].1,
            align.as_bytes(),
        ]);
        ctx.txn.modified(&destination);
    }
    Ok(())
}

/// TS.CREATE key \[options\]. <https://redis.io/docs/latest/commands/ts.create/>
pub fn create(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    ctx.budget().spend(args.len() / 2, LABEL_NS)?;
    let (key, labels) = (ctx.key(args.get(1)), parse_labels(args.rest(2))?);
    let options = parse_options("ts.create", args.rest(2), ctx.settings.extensions.time_series.options)?;
    if ctx.txn.contains(&key) {
        return Err(tsdb!("key already exists"));
    }
    insert(ctx, &key, options, labels.unwrap_or_default());
    ctx.txn.changed(&key, Class::Module, "ts.create");
    reply.ok();
    Ok(())
}

/// TS.ALTER key \[options\]. <https://redis.io/docs/latest/commands/ts.alter/>
pub fn alter(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (key, labels) = (ctx.key(args.get(1)), parse_labels(args.rest(2))?);
    let found =
        series_of(ctx.txn.peek(&key)).map(|series| (*series.options(), series.labels().iter().count()));
    let options =
        parse_options("ts.alter", args.rest(2), found.as_ref().map(|found| found.0).unwrap_or_default())?;
    ctx.budget().spend(args.len() / 2 + 2 * found?.1, LABEL_NS)?;
    ctx.txn.relabel(&key, |value| {
        if let Extension::TimeSeries(series) = value {
            series.set_options(options);
            labels.into_iter().for_each(|labels| series.set_labels(labels));
        }
    });
    ctx.txn.changed(&key, Class::Module, "ts.alter");
    reply.ok();
    Ok(())
}

fn parse_rule(args: &Args<'_>) -> Result<(Aggregator, BucketGrid), CommandError> {
    if args.len() > 7 || !is(args.get(3), "AGGREGATION") {
        return Err(wrong_arity("ts.createrule"));
    }
    let (aggregators, duration) = parse_buckets(args.rest(4))?;
    let [aggregator] = aggregators[..] else { return Err(tsdb!("Unknown aggregation type")) };
    let align = args.rest(6).first().map_or(Some(0), |word| parse_millis(word));
    Ok((aggregator, BucketGrid { duration, align: align.ok_or(tsdb!("Couldn't parse alignTimestamp"))? }))
}

/// TS.CREATERULE source destination AGGREGATION aggregator duration \[align\]. <https://redis.io/docs/latest/commands/ts.createrule/>
pub fn create_rule(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (rule, source, destination) = (parse_rule(args)?, ctx.key(args.get(1)), ctx.key(args.get(2)));
    if source.bytes == destination.bytes {
        return Err(tsdb!("the source key and destination key should be different"));
    }
    series_of(ctx.txn.peek(&source))?;
    let count = lock_links(ctx, &source)? + lock_links(ctx, &destination)?;
    ctx.budget().spend(count, LABEL_NS)?;
    let of_source = CheckedLinks::of(ctx, &source)?;
    if of_source.has_source() {
        return Err(tsdb!("the source key already has a source rule"));
    }
    series_of(ctx.txn.peek(&destination))?;
    let of_destination = CheckedLinks::of(ctx, &destination)?;
    if of_destination.has_destination() {
        return Err(tsdb!("the destination key already has a dst rule"));
    }
    if of_destination.has_source() {
        return Err(tsdb!("the destination key already has a src rule"));
    }
    if !ctx.may_link(&source, destination.bytes) {
        return Err(tsdb!("the source key and destination key should be in the same hash slot"));
    }
    let mut followed = of_source.complete(ctx, &source, Vec::new())?;
    followed.extend(of_destination.complete(ctx, &destination, Vec::new())?);
    ctx.log_linked(&[source, destination], &followed);
    link(ctx, &source, &destination, rule)?;
    ctx.txn.changed(&source, Class::Module, "ts.createrule:src");
    ctx.txn.changed_too(&destination, Class::Module, "ts.createrule:dest");
    reply.ok();
    Ok(())
}

/// TS.DELETERULE source destination. <https://redis.io/docs/latest/commands/ts.deleterule/>
pub fn delete_rule(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (source, destination) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    series_of(ctx.txn.peek(&source))?;
    ctx.txn.contains(&destination);
    let from = series_of(ctx.txn.view(&source))?;
    if !series_of(ctx.txn.view(&destination)).is_ok_and(|to| to.rule_in(from).is_some()) {
        return Err(tsdb!("compaction rule does not exist"));
    }
    for (key, other) in [(&source, &destination), (&destination, &source)] {
        series_mut(&mut ctx.txn, key)?.unlink(other.bytes);
    }
    ctx.txn.changed(&source, Class::Module, "ts.deleterule:src");
    ctx.txn.changed_too(&destination, Class::Module, "ts.deleterule:dest");
    reply.ok();
    Ok(())
}
