//! Commands on Bloom filters.

use super::{
    EXISTS, NOT_FOUND, TOO_LARGE, announce_items, at_most, change, change_or_create, items, put, read,
};
use super::{changed_settings, log_reserve, wrong_arity};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use crate::number;
use redoubt_resp::Reply;
use redoubt_store::Key;
use redoubt_store::sketches::bloom::ValkeyHashing;
use redoubt_store::sketches::{Bloom, FilterSettings, Refusal};

/// Fields of BF.INFO: the word that asks for one alone, and its name.
const FIELDS: [(&str, &str); 5] = [
    ("CAPACITY", "Capacity"),
    ("SIZE", "Size"),
    ("FILTERS", "Number of filters"),
    ("ITEMS", "Number of items inserted"),
    ("EXPANSION", "Expansion rate"),
];

/// An option of BF.INSERT with a value that cannot be.
const BAD_VALUE: CommandError = CommandError::text("Bad argument received");

/// Parameters for creating a Bloom filter: capacity, error rate, and if and by how much it grows.
struct BloomOptions {
    capacity: u64,
    error: f64,
    expansion: u32,
    fixed: bool,
}

impl BloomOptions {
    fn new(settings: Option<FilterSettings>) -> BloomOptions {
        let FilterSettings { bloom_capacity, bloom_error, bloom_expansion, .. } =
            settings.unwrap_or_default();
        BloomOptions {
            capacity: bloom_capacity,
            error: bloom_error,
            expansion: bloom_expansion,
            fixed: false,
        }
    }

    /// Stores a new filter, and logs a BF.RESERVE that makes the same one.
    fn reserve(mut self, ctx: &mut Context<'_>, key: &Key<'_>) -> Result<(), CommandError> {
        if self.fixed || self.expansion == 0 {
            // BF.RESERVE takes no expansion with NONSCALING.
            (self.fixed, self.expansion) = (true, BloomOptions::new(None).expansion);
        }
        let filter = self.make(ctx.value_bytes_max())?;
        put(ctx, key, filter);
        let growth = if self.fixed { "NONSCALING".into() } else { format!("EXPANSION {}", self.expansion) };
        log_reserve(ctx, "BF.RESERVE", key, &format!("{:?} {} {growth}", self.error, self.capacity));
        Ok(())
    }

    fn make(&self, limit: usize) -> Result<Bloom, CommandError> {
        Bloom::new(self.capacity, self.error, self.expansion, self.fixed || self.expansion == 0, limit)
            .map_err(|_| TOO_LARGE)
    }

    /// Takes an option of BF.INSERT. Returns false if there is none of that name.
    fn option(&mut self, words: &mut Cursor<'_>) -> Result<bool, CommandError> {
        let bad = |text| move |_| CommandError::text(text);
        if words.token("CAPACITY") {
            let capacity = words.int().map_err(bad("Bad capacity"))?;
            self.capacity = u64::try_from(capacity).ok().filter(|value| *value > 0).ok_or(BAD_VALUE)?;
        } else if words.token("ERROR") {
            self.error = words.double().map_err(bad("Bad error rate"))?;
            if !(self.error > 0.0 && self.error < 1.0) {
                return Err(BAD_VALUE);
            }
        } else if words.token("EXPANSION") {
            let expansion = words.int().map_err(bad("Bad expansion"))?;
            self.expansion = u32::try_from(expansion).ok().filter(|value| *value > 0).ok_or(BAD_VALUE)?;
        } else if words.token("NONSCALING") {
            self.fixed = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}

fn refusal(refusal: Refusal) -> CommandError {
    CommandError::text(match refusal {
        Refusal::Full => "ERR non scaling filter is full",
        Refusal::TooLarge => "ERR problem inserting into filter",
    })
}

/// Returns the filter at a key. A missing one is made as the settings say.
fn filter<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<&'c mut Bloom, CommandError> {
    if let Some(settings) = changed_settings(ctx)
        && !ctx.txn.contains(key)
    {
        BloomOptions::new(Some(settings)).reserve(ctx, key)?;
    }
    let new = || BloomOptions::new(None).make(usize::MAX).expect("the default settings make a small filter");
    change_or_create(ctx, key, new)
}

/// BF.ADD key item. <https://redis.io/docs/latest/commands/bf.add/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (key, limit) = (ctx.key(args.get(1)), ctx.value_bytes_max());
    let is_new = filter(ctx, &key)?.add(args.get(2), limit).map_err(refusal)?;
    if is_new {
        ctx.txn.modified(&key);
    }
    reply.boolean(is_new);
    Ok(())
}

/// BF.MADD key item [item ...]. <https://redis.io/docs/latest/commands/bf.madd/>
pub fn madd(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    add_all(ctx, args, 2, false, reply)
}

/// Adds the items up to the first that is refused, and replies with the result of each. Only the items before that one
/// are logged, since a replica might have room for more.
fn add_all(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    first: usize,
    mut changed: bool,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (key, limit) = (ctx.key(args.get(1)), ctx.value_bytes_max());
    let filter = filter(ctx, &key)?;
    let (replies, mut end) = (reply.open(), first);
    let mut refused = 0;
    for item in args.rest(first) {
        match filter.add(item, limit) {
            Ok(is_new) => {
                changed |= is_new;
                reply.boolean(is_new);
            }
            Err(reason) => {
                reply.error(&refusal(reason).to_string());
                refused = 1;
                break;
            }
        }
        end += 1;
    }
    reply.close_array(replies, end - first + refused);
    if changed {
        ctx.txn.modified(&key);
        ctx.txn.effect(&args.words()[..end]);
    }
    Ok(())
}

/// BF.INSERT key [CAPACITY n] [ERROR rate] [EXPANSION n] [NOCREATE] [NONSCALING] ITEMS item [item ...].
/// <https://redis.io/docs/latest/commands/bf.insert/>
pub fn insert(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let (mut plan, mut creates, applies) = (BloomOptions::new(changed_settings(ctx)), true, ctx.applies());
    let (mut tightening, mut seed) = (0.5, None);
    let first = items(args, |words| {
        if words.token("NOCREATE") {
            creates = false;
        } else if applies && words.token("EXPANSION") {
            // Redis 8 logs 0 for a filter that does not grow.
            plan.expansion = u32::try_from(words.int()?).map_err(|_| BAD_VALUE)?;
        } else if applies && words.token("TIGHTENING") {
            tightening = words.double()?;
        } else if applies && words.token("SEED") {
            seed = Some(<[u8; 32]>::try_from(words.word()?).map_err(|_| BAD_VALUE)?);
        } else {
            return plan.option(words);
        }
        Ok(true)
    })?;
    // Valkey's log has this command for every filter that is made, also for empty ones.
    if first == args.len() && seed.is_none() {
        return Err(wrong_arity(args));
    }
    let key = ctx.key(args.get(1));
    let is_new = !ctx.txn.contains(&key);
    if is_new && creates && changed_settings(ctx).is_some() {
        plan.reserve(ctx, &key)?;
    } else if is_new {
        let limit = ctx.value_bytes_max();
        let filter = match seed {
            _ if !creates => return Err(NOT_FOUND),
            None => plan.make(limit)?,
            Some(seed) => {
                let hashing = ValkeyHashing { seed, random: true, error: plan.error, tightening };
                let expansion = if plan.fixed { 0 } else { plan.expansion };
                Bloom::new_valkey(plan.capacity, expansion, hashing, limit).map_err(|_| TOO_LARGE)?
            }
        };
        put(ctx, &key, filter);
    }
    add_all(ctx, args, first, is_new, reply)
}

/// BF.RESERVE key error_rate capacity [EXPANSION n] [NONSCALING]. <https://redis.io/docs/latest/commands/bf.reserve/>
pub fn reserve(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 7)?;
    let error = number::parse_f64(args.get(2)).ok_or(CommandError::text("ERR bad error rate"))?;
    if !(error > 0.0 && error < 1.0) {
        return Err(CommandError::text("ERR (0 < error rate range < 1) "));
    }
    let capacity = args.int(3).map_err(|_| CommandError::text("ERR bad capacity"))?;
    if capacity <= 0 {
        return Err(CommandError::text("ERR (capacity should be larger than 0)"));
    }
    let fixed = (4..args.len()).any(|at| args.is(at, "NONSCALING"));
    let expansion = (4..args.len()).find(|at| args.is(*at, "EXPANSION"));
    let expansion = match expansion {
        None => BloomOptions::new(changed_settings(ctx)).expansion,
        Some(at) if at + 1 == args.len() => return Err(CommandError::text("ERR no expansion")),
        Some(_) if fixed && !ctx.applies() => {
            return Err(CommandError::text("Nonscaling filters cannot expand"));
        }
        Some(at) => {
            let bad = CommandError::text("ERR bad expansion");
            let expansion = args.int(at + 1).map_err(|_| bad.clone())?;
            if expansion < i64::from(!ctx.applies()) {
                return Err(CommandError::text("ERR expansion should be greater or equal to 1"));
            }
            u32::try_from(expansion).map_err(|_| bad)?
        }
    };
    let key = ctx.key(args.get(1));
    if read::<Bloom>(ctx, &key)?.is_some() {
        return Err(EXISTS);
    }
    BloomOptions { capacity: capacity as u64, error, expansion, fixed }.reserve(ctx, &key)?;
    reply.ok();
    Ok(())
}

/// BF.LOAD key dump. <https://valkey.io/commands/bf.load/>
pub fn load(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    if read::<Bloom>(ctx, &key)?.is_some() {
        return Err(CommandError::BUSY_KEY);
    }
    let filter = Bloom::load_valkey(args.get(2));
    put(ctx, &key, filter.ok_or(CommandError::text("ERR bloom object decoding failed"))?);
    reply.ok();
    Ok(())
}

/// BF.EXISTS key item. <https://redis.io/docs/latest/commands/bf.exists/>
pub fn exists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    // As in Redis, a value of another type has no items.
    let filter = read::<Bloom>(ctx, &key).unwrap_or_default();
    reply.boolean(filter.is_some_and(|filter| filter.contains(args.get(2))));
    Ok(())
}

/// BF.MEXISTS key item [item ...]. <https://redis.io/docs/latest/commands/bf.mexists/>
pub fn mexists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let filter = read::<Bloom>(ctx, &key).unwrap_or_default();
    reply.array(args.len() - 2);
    for item in args.rest(2) {
        reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

/// BF.CARD key. <https://redis.io/docs/latest/commands/bf.card/>
pub fn card(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    reply.int(read::<Bloom>(ctx, &key)?.map_or(0, Bloom::len) as i64);
    Ok(())
}

/// BF.INFO key [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]. <https://redis.io/docs/latest/commands/bf.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 3)?;
    let key = ctx.key(args.get(1));
    let filter = read::<Bloom>(ctx, &key)?.ok_or(NOT_FOUND)?;
    let values = [
        Some(filter.capacity()),
        Some((size_of::<Bloom>() + filter.mem_usage()) as u64),
        Some(filter.layers().len() as u64),
        Some(filter.len()),
        (!filter.is_fixed()).then(|| filter.expansion().into()),
    ];
    let value = |reply: &mut Reply<'_>, at: usize| match values[at] {
        Some(value) => reply.int(value as i64),
        None => reply.null(),
    };
    if args.len() == 2 {
        reply.map(FIELDS.len());
        for (at, (_, name)) in FIELDS.iter().enumerate() {
            reply.simple(name);
            value(reply, at);
        }
        return Ok(());
    }
    let at = FIELDS.iter().position(|(word, _)| args.is(2, word));
    let at = at.ok_or(CommandError::text("Invalid information value"))?;
    if reply.is_resp3() {
        reply.map(1);
        reply.simple(FIELDS[at].1);
    } else {
        reply.array(1);
    }
    value(reply, at);
    Ok(())
}

/// BF.SCANDUMP key iterator. <https://redis.io/docs/latest/commands/bf.scandump/>
pub fn scandump(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Bloom>(ctx, &key)?.ok_or(NOT_FOUND)?;
    let iterator = args.int(2).map_err(|_| CommandError::text("Second argument must be numeric"))?;
    reply.array(2);
    if iterator == 0 {
        reply.int(1);
        reply.bulk(&filter.header());
        return Ok(());
    }
    let chunk = filter.chunk((iterator as u64).wrapping_sub(1));
    reply.int(if chunk.is_empty() { 0 } else { iterator + chunk.len() as i64 });
    reply.bulk(chunk);
    Ok(())
}

/// BF.LOADCHUNK key iterator data. <https://redis.io/docs/latest/commands/bf.loadchunk/>
pub fn loadchunk(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let iterator = args.int(2).map_err(|_| CommandError::text("ERR Second argument must be numeric"))?;
    let (key, data, limit) = (ctx.key(args.get(1)), args.get(3), ctx.value_bytes_max());
    let refused = |error| CommandError::owned(format!("ERR {error}"));
    match change::<Bloom>(ctx, &key)? {
        None if iterator == 1 => {
            let filter = Bloom::from_header(data, limit).map_err(refused)?;
            put(ctx, &key, filter);
        }
        None => return Err(NOT_FOUND),
        Some(_) if iterator < data.len() as i64 => {
            return Err(CommandError::text("ERR received bad data"));
        }
        Some(filter) => {
            // The iterator is that of the next piece.
            let at = (iterator as u64).wrapping_sub(1 + data.len() as u64);
            filter.load_chunk(at, data).map_err(refused)?;
            ctx.txn.modified(&key);
        }
    }
    reply.ok();
    Ok(())
}

/// BF.DEBUG key: what each layer is like.
pub fn debug(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let filter = read::<Bloom>(ctx, &key)?.ok_or(NOT_FOUND)?;
    reply.array(1 + filter.layers().len());
    reply.bulk(format!("size:{}", filter.len()).as_bytes());
    for layer in filter.layers() {
        let text = format!(
            "bytes:{} bits:{} hashes:{} hashwidth:64 capacity:{} size:{} ratio:{}",
            layer.bits.len(),
            layer.bit_count,
            layer.hashes,
            layer.capacity,
            layer.items,
            layer.error
        );
        reply.bulk(text.as_bytes());
    }
    Ok(())
}
