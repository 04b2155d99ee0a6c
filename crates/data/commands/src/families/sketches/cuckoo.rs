//! Commands on cuckoo filters.

use super::{
    EXISTS, NOT_FOUND, TOO_LARGE, announce_items, announce_passes, at_most, change, change_or_create, items,
    put, read,
};
use super::{changed_settings, log_reserve};
use super::{reply_info, wrong_arity};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::Key;
use redoubt_store::sketches::cuckoo::Shape;
use redoubt_store::sketches::{Cuckoo, FilterSettings, Refusal};

/// Most layers in a header: Redis counts them in 16 bits.
const LOADED_LAYERS_MAX: u64 = u16::MAX as u64;

const FULL: CommandError = CommandError::text("Filter is full");
const TOO_MANY_LAYERS: CommandError = CommandError::text("Maximum expansions reached");

/// Returns the options of a new filter that its command does not name.
fn defaults(ctx: &Context<'_>) -> FilterSettings {
    let settings = changed_settings(ctx).unwrap_or_default();
    FilterSettings {
        cuckoo_capacity: settings.cuckoo_capacity.max(2 * i64::from(settings.bucket_size)),
        ..settings
    }
}

/// Returns the parameters of a cuckoo filter. Fails if its capacity is less than twice the bucket size.
fn shape(options: &FilterSettings) -> Result<Shape, CommandError> {
    let capacity = u64::try_from(options.cuckoo_capacity)
        .ok()
        .filter(|capacity| *capacity >= 2 * u64::from(options.bucket_size));
    let capacity = capacity.ok_or(CommandError::text("Capacity must be at least (BucketSize * 2)"))?;
    Ok(Shape::new(capacity, options.bucket_size, options.iterations, options.cuckoo_expansion))
}

/// Stores a new filter, and logs a CF.RESERVE that makes the same one.
fn create(ctx: &mut Context<'_>, key: &Key<'_>, options: &FilterSettings) -> Result<(), CommandError> {
    let filter = Cuckoo::new(shape(options)?, ctx.value_bytes_max()).map_err(refusal)?;
    put(ctx, key, filter);
    let FilterSettings {
        cuckoo_capacity: capacity,
        bucket_size,
        iterations,
        cuckoo_expansion: expansion,
        ..
    } = options;
    let words =
        format!("{capacity} BUCKETSIZE {bucket_size} MAXITERATIONS {iterations} EXPANSION {expansion}");
    log_reserve(ctx, "CF.RESERVE", key, &words);
    Ok(())
}

/// Returns the cuckoo filter at a key for adding items. A missing one is made as the settings say. Fails if the filter has grown
/// to `cf-max-expansions` layers, unless the call is replayed.
fn filter<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<&'c mut Cuckoo, CommandError> {
    if changed_settings(ctx).is_some() && !ctx.txn.contains(key) {
        create(ctx, key, &defaults(ctx))?;
    }
    let layers_max =
        if ctx.applies() { usize::MAX } else { ctx.settings.extensions.filters.layers_max.max(2) };
    let default = || {
        let shape = shape(&FilterSettings::default()).ok();
        shape.and_then(|shape| Cuckoo::new(shape, usize::MAX).ok()).expect("by default it is small")
    };
    let filter = change_or_create(ctx, key, default)?;
    if filter.layers().len() < layers_max { Ok(filter) } else { Err(TOO_MANY_LAYERS) }
}

fn refusal(refusal: Refusal) -> CommandError {
    match refusal {
        Refusal::Full => FULL,
        Refusal::TooLarge => TOO_LARGE,
    }
}

/// CF.ADD key item. <https://redis.io/docs/latest/commands/cf.add/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    add_one(ctx, args, false, reply)
}

/// CF.ADDNX key item. <https://redis.io/docs/latest/commands/cf.addnx/>
pub fn addnx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    add_one(ctx, args, true, reply)
}

fn add_one(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    only_new: bool,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (key, item, limit) = (ctx.key(args.get(1)), args.get(2), ctx.value_bytes_max());
    let filter = filter(ctx, &key)?;
    let is_added = !(only_new && filter.contains(item));
    if is_added {
        filter.add(item, limit).map_err(refusal)?;
        ctx.txn.modified(&key);
    }
    reply.boolean(is_added);
    Ok(())
}

/// CF.INSERT key [CAPACITY n] [NOCREATE] ITEMS item [item ...]. <https://redis.io/docs/latest/commands/cf.insert/>
pub fn insert(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    add_all(ctx, args, false, reply)
}

/// CF.INSERTNX key [CAPACITY n] [NOCREATE] ITEMS item [item ...]. <https://redis.io/docs/latest/commands/cf.insertnx/>
pub fn insertnx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    add_all(ctx, args, true, reply)
}

fn add_all(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    only_new: bool,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let (mut options, mut creates) = (defaults(ctx), true);
    let first = items(args, |words| {
        if words.token("CAPACITY") {
            options.cuckoo_capacity = words.int().map_err(|_| CommandError::text("Bad capacity"))?;
        } else if words.token("NOCREATE") {
            creates = false;
        } else {
            return Ok(false);
        }
        Ok(true)
    })?;
    if first == args.len() {
        return Err(wrong_arity(args));
    }
    let (key, limit) = (ctx.key(args.get(1)), ctx.value_bytes_max());
    shape(&options)?;
    if !ctx.txn.contains(&key) {
        if !creates {
            return Err(NOT_FOUND);
        }
        create(ctx, &key, &options)?;
    }
    let filter = filter(ctx, &key)?;
    let (mut changed, mut end, mut has_room) = (false, first, true);
    reply.array(args.len() - first);
    for item in args.rest(first) {
        let outcome = if only_new && filter.contains(item) {
            0
        } else if !has_room {
            -1
        } else {
            let added = filter.add(item, limit);
            has_room = added != Err(Refusal::TooLarge);
            if added.is_ok() { 1 } else { -1 }
        };
        changed |= outcome == 1;
        end += usize::from(has_room);
        // Redis has no truth values for INSERTNX.
        if reply.is_resp3() && !only_new { reply.boolean(outcome == 1) } else { reply.int(outcome) }
    }
    if changed {
        ctx.txn.modified(&key);
    }
    if changed && ctx.txn.effects.is_enabled() {
        // The log has neither the options, since the filter exists, nor the items that found no room, which they might elsewhere.
        ctx.txn.effect(&[&args.words()[..2], &args.words()[first - 1..end]].concat());
    }
    Ok(())
}

/// CF.DEL key item. <https://redis.io/docs/latest/commands/cf.del/>
pub fn del(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    if super::view::<Cuckoo>(ctx, &key).is_ok_and(|filter| filter.is_some_and(Cuckoo::is_due_to_join)) {
        announce_passes(ctx, &[args.get(1)])?;
    }
    // As in Redis, a value of another type is no filter.
    let filter = change::<Cuckoo>(ctx, &key).unwrap_or_default();
    let is_removed = filter.ok_or(CommandError::text("Not found"))?.remove(args.get(2));
    if is_removed {
        ctx.txn.modified(&key);
    }
    reply.boolean(is_removed);
    Ok(())
}

/// CF.EXISTS key item. <https://redis.io/docs/latest/commands/cf.exists/>
pub fn exists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key).unwrap_or_default();
    reply.boolean(filter.is_some_and(|filter| filter.contains(args.get(2))));
    Ok(())
}

/// CF.MEXISTS key item [item ...]. <https://redis.io/docs/latest/commands/cf.mexists/>
pub fn mexists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key).unwrap_or_default();
    reply.array(args.len() - 2);
    for item in args.rest(2) {
        reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

/// CF.COUNT key item. <https://redis.io/docs/latest/commands/cf.count/>
pub fn count(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key).unwrap_or_default();
    reply.int(filter.map_or(0, |filter| filter.count(args.get(2))) as i64);
    Ok(())
}

/// CF.RESERVE key capacity [BUCKETSIZE n] [MAXITERATIONS n] [EXPANSION n]. <https://redis.io/docs/latest/commands/cf.reserve/>
pub fn reserve(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 9)?;
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity(args));
    }
    let capacity = args.int(2).map_err(|_| CommandError::text("Bad capacity"))?;
    let option = |name: &str, least: u16, most: u16, default: u16| {
        let Some(at) = (3..args.len()).step_by(2).find(|at| args.is(*at, name)) else { return Ok(default) };
        let value = args.int(at + 1).map_err(|_| CommandError::owned(format!("Couldn't parse {name}")))?;
        let value = u16::try_from(value).ok().filter(|value| (least..=most).contains(value));
        let range = || format!("{name}: value must be an integer between {least} and {most}, inclusive.");
        value.ok_or_else(|| CommandError::owned(range()))
    };
    let usual = defaults(ctx);
    let options = FilterSettings {
        cuckoo_capacity: capacity,
        iterations: option("MAXITERATIONS", 1, u16::MAX, usual.iterations)?,
        bucket_size: option("BUCKETSIZE", 1, 255, usual.bucket_size)?,
        cuckoo_expansion: option("EXPANSION", 0, 32768, usual.cuckoo_expansion)?,
        ..usual
    };
    shape(&options)?;
    let key = ctx.key(args.get(1));
    if read::<Cuckoo>(ctx, &key)?.is_some() {
        return Err(EXISTS);
    }
    create(ctx, &key, &options)?;
    reply.ok();
    Ok(())
}

/// CF.INFO key. <https://redis.io/docs/latest/commands/cf.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key)?.ok_or(NOT_FOUND)?;
    let shape = filter.shape();
    reply_info(
        reply,
        &[
            ("Size", (size_of::<Cuckoo>() + filter.mem_usage()) as u64),
            ("Number of buckets", shape.buckets),
            ("Number of filters", filter.layers().len() as u64),
            ("Number of items inserted", filter.len()),
            ("Number of items deleted", filter.deleted()),
            ("Bucket size", shape.bucket_size.into()),
            ("Expansion rate", shape.expansion.into()),
            ("Max iterations", shape.iterations.into()),
        ],
    );
    Ok(())
}

/// CF.SCANDUMP key iterator. <https://redis.io/docs/latest/commands/cf.scandump/>
pub fn scandump(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let iterator = args.int(2).ok().and_then(|iterator| u64::try_from(iterator).ok());
    let iterator = iterator.ok_or(CommandError::text("Invalid position"))?;
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key)?.ok_or(NOT_FOUND)?;
    let chunk = if iterator == 0 { &[] } else { filter.chunk(iterator - 1) };
    reply.array(2);
    if iterator == 0 && !filter.is_empty() {
        reply.int(1);
        reply.bulk(&filter.header());
    } else if chunk.is_empty() || filter.is_empty() {
        reply.int(0);
        reply.null();
    } else {
        reply.int(iterator as i64 + chunk.len() as i64);
        reply.bulk(chunk);
    }
    Ok(())
}

/// CF.LOADCHUNK key iterator data. <https://redis.io/docs/latest/commands/cf.loadchunk/>
pub fn loadchunk(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let iterator = args.int(2).ok().filter(|iterator| *iterator != 0);
    let iterator = iterator.ok_or(CommandError::text("Invalid position"))?;
    let (key, data, limit) = (ctx.key(args.get(1)), args.get(3), ctx.value_bytes_max());
    let layers_max = if ctx.applies() { u64::MAX } else { LOADED_LAYERS_MAX };
    match change::<Cuckoo>(ctx, &key)? {
        Some(_) if iterator == 1 => return Err(EXISTS),
        None if iterator == 1 => {
            let filter = Cuckoo::from_header(data, (limit, layers_max));
            let filter = filter.map_err(|error| CommandError::owned(error.to_string()))?;
            put(ctx, &key, filter);
        }
        None => return Err(NOT_FOUND),
        Some(filter) => {
            // The iterator is that of the next piece.
            let at = u64::try_from(iterator).ok().and_then(|next| next.checked_sub(1 + data.len() as u64));
            if !at.is_some_and(|at| filter.load_chunk(at, data)) {
                return Err(CommandError::text("Couldn't load chunk!"));
            }
            ctx.txn.modified(&key);
        }
    }
    reply.ok();
    Ok(())
}

/// CF.COMPACT key: moves items to older layers, and drops those that become empty.
pub fn compact(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_passes(ctx, &[args.get(1)])?;
    let key = ctx.key(args.get(1));
    // As for CF.DEL.
    let filter = change::<Cuckoo>(ctx, &key).unwrap_or_default();
    filter.ok_or(CommandError::text("Cuckoo filter was not found"))?.compact();
    ctx.txn.modified(&key);
    reply.ok();
    Ok(())
}

/// CF.DEBUG key: its settings and counts on one line.
pub fn debug(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Cuckoo>(ctx, &key)?.ok_or(NOT_FOUND)?;
    let shape = filter.shape();
    let text = format!(
        "bktsize:{} buckets:{} items:{} deletes:{} filters:{} max_iterations:{} expansion:{}",
        shape.bucket_size,
        shape.buckets,
        filter.len(),
        filter.deleted(),
        filter.layers().len(),
        shape.iterations,
        shape.expansion
    );
    reply.bulk(text.as_bytes());
    Ok(())
}
