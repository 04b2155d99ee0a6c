//! Commands on vector sets. <https://redis.io/docs/latest/develop/data-types/vector-sets/>

use super::members::{RepeatLimit, random_count, sample};
use super::sorted_set::lex_range;
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::number::parse_f64;
use crate::search_call::WORKER_BUDGET_NS;
use redoubt_resp::Reply;
use redoubt_store::types::sorted_set::LexBound;
use redoubt_store::vectors::{
    DIMENSIONS_MAX, Filter, LINKS_MAX, LINKS_MIN, Mismatch, Near, Packed, Projection, Quantization, Search,
    SearchableSet, Shape,
};
use redoubt_store::{Extension, ExtensionRef, Key, Value, ValueMut, ValueRef, VectorSet};
use std::ops::Bound;

const BAD_VECTOR: CommandError = CommandError::text("ERR invalid vector specification");
const BAD_EFFORT: CommandError = CommandError::text("ERR invalid EF");
const BAD_LINKS: CommandError = CommandError::text("ERR invalid M");
const BAD_OPTION: CommandError = CommandError::text("ERR invalid option after element");
const OTHER_QUANTIZATION: CommandError =
    CommandError::text("ERR asked quantization mismatch with existing vector set");
const OTHER_LINKS: CommandError = CommandError::text("ERR asked M value mismatch with existing vector set");
const NO_ELEMENT: CommandError = CommandError::text("ERR element not found in set");

/// Links of a new element, if a call does not say otherwise.
const LINKS: usize = 16;
/// Near elements among which the links of a new one are chosen.
const INSERT_EFFORT: usize = 200;
/// Most that a call may ask for in their place.
const INSERT_EFFORT_MAX: usize = 1_000_000;
/// Near elements among which a search chooses.
const SEARCH_EFFORT: usize = 100;
/// Elements that a filter looks at for each one that is wanted.
const FILTERED_EACH: usize = 100;
/// Most bytes of a filter. Its compiled form is up to 32 times as large.
const FILTER_BYTES_MAX: usize = 4 << 20;

/// The set at a key for reading.
fn read<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<&'c VectorSet>, CommandError> {
    match ctx.txn.get(key) {
        None => Ok(None),
        Some(ValueRef::Extension(ExtensionRef::Vectors(set))) => Ok(Some(set)),
        Some(_) => Err(CommandError::WrongType),
    }
}

/// The set at a key for change.
fn change<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<&'c mut VectorSet>, CommandError> {
    match ctx.txn.get_mut(key) {
        None => Ok(None),
        Some(ValueMut::Extension(Extension::Vectors(set))) => Ok(Some(set)),
        Some(_) => Err(CommandError::WrongType),
    }
}

/// Returns the vector set at a key and the number of its element with this name, if both exist.
fn find<'c>(
    ctx: &'c mut Context<'_>,
    key: &Key<'_>,
    name: &[u8],
) -> Result<Option<(&'c VectorSet, u32)>, CommandError> {
    Ok(read(ctx, key)?.and_then(|set| Some((set, set.find(name)?))))
}

fn mismatch(Mismatch { got, expected }: Mismatch) -> CommandError {
    CommandError::owned(format!("ERR Vector dimension mismatch - got {got} but set has {expected}"))
}

/// Parses an integer greater than 0. Fails with `error` if the word is missing or anything else.
fn positive(word: Option<&[u8]>, error: CommandError) -> Result<usize, CommandError> {
    let number = word.and_then(redoubt_store::number::parse_i64).filter(|number| *number > 0);
    number.and_then(|number| usize::try_from(number).ok()).ok_or(error)
}

/// Reads `FP32 blob` or `VALUES n number [number ...]`.
fn vector(cursor: &mut Cursor<'_>) -> Result<Vec<f32>, CommandError> {
    let vector: Vec<f32> = if cursor.token("FP32") {
        let (numbers, rest) = cursor.word()?.as_chunks();
        if !rest.is_empty() {
            return Err(BAD_VECTOR);
        }
        numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()
    } else if cursor.token("VALUES") {
        let count = positive(cursor.peek(), BAD_VECTOR)?;
        cursor.word()?;
        let words = cursor.take(count.min(cursor.remaining())).map_err(|_| BAD_VECTOR)?;
        if words.len() < count {
            return Err(BAD_VECTOR);
        }
        let numbers = words.iter().map(|word| parse_f64(word).map(|number| number as f32));
        numbers.collect::<Option<_>>().ok_or(BAD_VECTOR)?
    } else {
        return Err(BAD_VECTOR);
    };
    let fits = (1..=DIMENSIONS_MAX).contains(&vector.len()) && vector.iter().all(|number| number.is_finite());
    if fits { Ok(vector) } else { Err(BAD_VECTOR) }
}

/// Parsed options of VADD, which follow the vector: quantization, M, EF and attributes.
struct AddOptions<'a> {
    quantization: Quantization,
    links: Option<usize>,
    effort: usize,
    attributes: Option<&'a [u8]>,
}

impl<'a> AddOptions<'a> {
    fn read(cursor: &mut Cursor<'a>) -> Result<AddOptions<'a>, CommandError> {
        let mut options = AddOptions {
            quantization: Quantization::Bytes,
            links: None,
            effort: INSERT_EFFORT,
            attributes: None,
        };
        while !cursor.is_done() {
            if cursor.token("NOQUANT") {
                options.quantization = Quantization::Floats;
            } else if cursor.token("Q8") {
                options.quantization = Quantization::Bytes;
            } else if cursor.token("BIN") {
                options.quantization = Quantization::Bits;
            } else if cursor.token("CAS") {
                // Whoever adds elements holds the set, so there is nothing to compare.
            } else if cursor.remaining() < 2 {
                return Err(BAD_OPTION);
            } else if cursor.token("EF") {
                options.effort = positive(Some(cursor.word()?), BAD_EFFORT)?;
            } else if cursor.token("M") {
                options.links = Some(positive(Some(cursor.word()?), BAD_LINKS)?);
            } else if cursor.token("SETATTR") {
                options.attributes = Some(cursor.word()?);
            } else {
                return Err(BAD_OPTION);
            }
        }
        if options.effort > INSERT_EFFORT_MAX {
            return Err(BAD_EFFORT);
        }
        if options.links.is_some_and(|links| !(LINKS_MIN..=LINKS_MAX).contains(&links)) {
            return Err(BAD_LINKS);
        }
        Ok(options)
    }
}

/// VADD key [REDUCE dim] FP32 blob | VALUES n number [number ...] element [options]. <https://redis.io/docs/latest/commands/vadd/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (key, mut cursor) = (ctx.key(args.get(1)), args.cursor(2));
    let reduced = match cursor.token("REDUCE") {
        true => Some(positive(Some(cursor.word()?), BAD_VECTOR)?),
        false => None,
    };
    let vector = vector(&mut cursor)?;
    if cursor.is_done() {
        return Err(CommandError::WrongArity("vadd".into()));
    }
    let name = cursor.word()?;
    let options = AddOptions::read(&mut cursor)?;
    let dimensions = reduced.unwrap_or(vector.len());
    let budget = ctx.budget();
    let is_new = match change(ctx, &key)? {
        Some(set) => {
            let shape = set.shape();
            if shape.dimensions != dimensions || set.projection().is_some() != reduced.is_some() {
                return Err(mismatch(Mismatch { got: vector.len(), expected: shape.dimensions }));
            }
            let compared = options.effort.saturating_mul(shape.links).min(set.len());
            budget.spend(reduced.map_or(0, |reduced| reduced * vector.len()), 1)?;
            budget.spend(compared, (50 + shape.quantization.bytes(dimensions) as u64 / 10) / 4)?;
            let query = set.query(&vector).map_err(mismatch)?;
            if options.quantization != shape.quantization {
                return Err(OTHER_QUANTIZATION);
            }
            if options.links.is_some_and(|links| links != shape.links) {
                return Err(OTHER_LINKS);
            }
            add_to(set, name, &query, &options)
        }
        None => {
            let links = options.links.unwrap_or(LINKS);
            let shape = Shape { dimensions, quantization: options.quantization, links };
            let size = vector.len().saturating_mul(4 * dimensions);
            if reduced.is_some() && (dimensions > DIMENSIONS_MAX || size > ctx.value_bytes_max()) {
                return Err(BAD_VECTOR);
            }
            budget.spend(reduced.map_or(0, |_| size), 1)?;
            let mut set =
                VectorSet::new(shape, reduced.map(|reduced| Projection::new(vector.len(), reduced)));
            let query = set.query(&vector).map_err(mismatch)?;
            let is_new = add_to(&mut set, name, &query, &options);
            ctx.txn.insert(&key, Value::from(Box::new(set)), None);
            is_new
        }
    };
    ctx.txn.modified(&key);
    reply.boolean(is_new);
    Ok(())
}

fn add_to(set: &mut VectorSet, name: &[u8], query: &Packed, options: &AddOptions<'_>) -> bool {
    let is_new = set.add(name, query, options.effort);
    if let Some((attributes, element)) = options.attributes.zip(set.find(name)) {
        set.set_attributes(element, attributes);
    }
    is_new
}

/// VREM key element. <https://redis.io/docs/latest/commands/vrem/>
pub fn rem(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let was_there = match find(ctx, &key, args.get(2))? {
        None => false,
        Some(_) => change(ctx, &key)?.is_some_and(|set| set.remove(args.get(2))),
    };
    if was_there {
        ctx.txn.remove_if_empty(&key);
        ctx.txn.modified(&key);
    }
    reply.boolean(was_there);
    Ok(())
}

/// VSETATTR key element json. <https://redis.io/docs/latest/commands/vsetattr/>
pub fn setattr(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let element = find(ctx, &key, args.get(2))?.map(|(_, element)| element);
    if let Some((element, set)) = element.zip(change(ctx, &key)?) {
        set.set_attributes(element, args.get(3));
        ctx.txn.modified(&key);
    }
    reply.boolean(element.is_some());
    Ok(())
}

/// VGETATTR key element. <https://redis.io/docs/latest/commands/vgetattr/>
pub fn getattr(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    reply_text(reply, find(ctx, &key, args.get(2))?.and_then(|(set, element)| set.attributes(element)));
    Ok(())
}

fn reply_text(reply: &mut Reply<'_>, text: Option<&[u8]>) {
    match text {
        Some(text) => reply.bulk(text),
        None => reply.null(),
    }
}

/// VISMEMBER key element. <https://redis.io/docs/latest/commands/vismember/>
pub fn ismember(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    reply.boolean(find(ctx, &key, args.get(2))?.is_some());
    Ok(())
}

/// VCARD key. <https://redis.io/docs/latest/commands/vcard/>
pub fn card(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    reply.int(read(ctx, &key)?.map_or(0, VectorSet::len) as i64);
    Ok(())
}

/// VDIM key. <https://redis.io/docs/latest/commands/vdim/>
pub fn dim(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let set = read(ctx, &key)?.ok_or(CommandError::text("ERR key does not exist"))?;
    reply.int(set.shape().dimensions as i64);
    Ok(())
}

/// VEMB key element [RAW]. <https://redis.io/docs/latest/commands/vemb/>
pub fn emb(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let is_raw = args.len() > 3;
    if is_raw && (args.len() > 4 || !args.is(3, "RAW")) {
        return Err(CommandError::text("ERR invalid option"));
    }
    let key = ctx.key(args.get(1));
    let Some((set, element)) = find(ctx, &key, args.get(2))? else {
        reply.null();
        return Ok(());
    };
    let (shape, vector) = (set.shape(), set.vector(element));
    if !is_raw {
        let numbers = vector.to_vector(shape.dimensions);
        reply.array(numbers.len());
        numbers.iter().for_each(|number| reply.double(f64::from(*number)));
        return Ok(());
    }
    let has_range = shape.quantization == Quantization::Bytes;
    reply.array(if has_range { 4 } else { 3 });
    reply.simple(shape.quantization.name());
    reply.bulk(&vector.to_bytes());
    reply.double(f64::from(vector.norm));
    if has_range {
        reply.double(f64::from(vector.range));
    }
    Ok(())
}

/// VINFO key. <https://redis.io/docs/latest/commands/vinfo/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    let Some(set) = read(ctx, &key)? else {
        reply.null_array();
        return Ok(());
    };
    let shape = set.shape();
    let fields = [
        ("hnsw-m", shape.links),
        ("vector-dim", shape.dimensions),
        ("projection-input-dim", set.projection().map_or(0, Projection::input)),
        ("size", set.len()),
        ("max-level", set.top_level()),
        ("attributes-count", set.attribute_count()),
        // Sets are told apart by their keys.
        ("vset-uid", 0),
        ("hnsw-max-node-uid", set.added() as usize),
    ];
    reply.map(1 + fields.len());
    reply.simple("quant-type");
    reply.simple(shape.quantization.name());
    for (name, number) in fields {
        reply.simple(name);
        reply.int(number as i64);
    }
    Ok(())
}

/// Similarity of vectors at this distance, from 0 to 1.
fn score(near: &Near) -> f64 {
    1.0 - f64::from(near.distance()) / 2.0
}

/// VLINKS key element [WITHSCORES]. <https://redis.io/docs/latest/commands/vlinks/>
pub fn links(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let with_scores = args.len() == 4 && args.is(3, "WITHSCORES");
    if args.len() > 3 && !with_scores {
        return Err(CommandError::WrongArity("vlinks".into()));
    }
    let key = ctx.key(args.get(1));
    let Some((set, element)) = find(ctx, &key, args.get(2))? else {
        reply.null();
        return Ok(());
    };
    let levels = set.links(element);
    reply.array(levels.len());
    for links in levels {
        if with_scores {
            reply.map(links.len())
        } else {
            reply.array(links.len())
        }
        for near in links {
            reply.bulk(set.name(near.element()));
            if with_scores {
                reply.double(score(&near));
            }
        }
    }
    Ok(())
}

/// VRANDMEMBER key [count]. <https://redis.io/docs/latest/commands/vrandmember/>
pub fn randmember(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let count = match args.len() {
        2 => None,
        3 => {
            Some(random_count(args, 2).map_err(|_| CommandError::text("ERR COUNT value is not an integer"))?)
        }
        _ => return Err(CommandError::WrongArity("vrandmember".into())),
    };
    let key = ctx.key(args.get(1));
    let (settings, mut rng) = (ctx.settings, ctx.rng.fork());
    let Some(set) = read(ctx, &key)? else {
        match count {
            None => reply.null(),
            Some(_) => reply.array(0),
        }
        return Ok(());
    };
    match count {
        None => reply.bulk(set.name(rng.u32(..set.len() as u32))),
        Some(count @ 0..) => {
            let elements = sample(&mut rng, set.len(), usize::try_from(count).unwrap_or(usize::MAX));
            reply.array(elements.len());
            elements.into_iter().for_each(|element| reply.bulk(set.name(element as u32)));
        }
        Some(count) => {
            let repeats = RepeatLimit::new(settings, count.unsigned_abs(), reply)?;
            reply.array(count.unsigned_abs() as usize);
            for _ in 0..count.unsigned_abs() {
                reply.bulk(set.name(rng.u32(..set.len() as u32)));
                if !repeats.go_on(reply) {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Converts a lexicographical bound to a `Bound`. The infinite bound (`-` or `+`) that equals `open` becomes unbounded;
/// the opposite one gives `None`, since no name lies beyond it.
fn bound<'a>(bound: LexBound<'a>, open: LexBound<'a>) -> Option<Bound<&'a [u8]>> {
    match bound {
        LexBound::Inclusive(name) => Some(Bound::Included(name)),
        LexBound::Exclusive(name) => Some(Bound::Excluded(name)),
        LexBound::Least | LexBound::Greatest => (bound == open).then_some(Bound::Unbounded),
    }
}

/// VRANGE key start end [count]. <https://redis.io/docs/latest/commands/vrange/>
pub fn range(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let count = if args.len() > 4 { args.int(4)? } else { -1 };
    if args.len() > 5 {
        return Err(CommandError::WrongArity("vrange".into()));
    }
    let key = ctx.key(args.get(1));
    let range = lex_range(args.get(2), args.get(3))?;
    let range = bound(range.min, LexBound::Least).zip(bound(range.max, LexBound::Greatest));
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let (names, mut found) = (reply.open(), 0);
    if let Some((set, (from, to))) = read(ctx, &key)?.zip(range) {
        for name in set.names(from, to).take(count) {
            reply.bulk(name);
            found += 1;
        }
    }
    reply.close_array(names, found);
    Ok(())
}

/// Parsed options of VSIM, which follow the vector: count, search effort, minimum score, filter and parts of the reply.
struct SimOptions {
    count: usize,
    effort: usize,
    /// Least score.
    least: f64,
    filter: Option<Filter>,
    filter_bytes: usize,
    filter_effort: Option<usize>,
    with_scores: bool,
    with_attributes: bool,
    of_all: bool,
}

impl SimOptions {
    fn read(cursor: &mut Cursor<'_>) -> Result<SimOptions, CommandError> {
        let mut options = SimOptions {
            count: 10,
            effort: SEARCH_EFFORT,
            least: 0.0,
            filter: None,
            filter_bytes: 0,
            filter_effort: None,
            with_scores: false,
            with_attributes: false,
            of_all: false,
        };
        let syntax = || CommandError::text("ERR syntax error in VSIM command");
        while !cursor.is_done() {
            if cursor.token("WITHSCORES") {
                options.with_scores = true;
            } else if cursor.token("WITHATTRIBS") {
                options.with_attributes = true;
            } else if cursor.token("TRUTH") {
                options.of_all = true;
            } else if cursor.token("NOTHREAD") {
                // The size of a search decides on its thread.
            } else if cursor.remaining() < 2 {
                return Err(syntax());
            } else if cursor.token("COUNT") {
                options.count = positive(Some(cursor.word()?), CommandError::text("ERR invalid COUNT"))?;
            } else if cursor.token("EF") {
                options.effort = positive(Some(cursor.word()?), BAD_EFFORT)?;
            } else if cursor.token("EPSILON") {
                let epsilon = parse_f64(cursor.word()?).filter(|epsilon| *epsilon > 0.0);
                options.least = 1.0 - epsilon.ok_or(CommandError::text("ERR invalid EPSILON"))?;
            } else if cursor.token("FILTER-EF") {
                let effort = positive(Some(cursor.word()?), CommandError::text("ERR invalid FILTER-EF"))?;
                options.filter_effort = Some(effort);
            } else if cursor.token("FILTER") {
                let text = cursor.word()?;
                if text.len() > FILTER_BYTES_MAX {
                    return Err(CommandError::text("ERR the FILTER expression is longer than 4 MB"));
                }
                let filter = Filter::parse(text);
                options.filter_bytes = text.len();
                options.filter = Some(filter.map_err(|error| CommandError::owned(format!("ERR {error}")))?);
            } else {
                return Err(syntax());
            }
        }
        Ok(options)
    }

    /// Returns the maximum number of elements that the filter may test: FILTER-EF, or by default a multiple of COUNT.
    fn filtered(&self) -> usize {
        self.filter_effort.unwrap_or(self.count.saturating_mul(FILTERED_EACH))
    }

    /// Returns the estimated time of the search, nanoseconds.
    fn cost_ns(&self, set: &VectorSet) -> u64 {
        let shape = set.shape();
        let filtered = if self.filter.is_none() {
            0
        } else if self.of_all {
            set.len()
        } else {
            self.filtered().min(set.len())
        };
        let compared = if self.of_all {
            set.len()
        } else {
            self.effort.max(self.count).saturating_mul(shape.links).min(set.len())
        };
        ((compared + filtered) * (50 + shape.quantization.bytes(shape.dimensions) / 10)
            + (300 + 5 * self.filter_bytes) * filtered) as u64
    }

    fn search(&self, set: &SearchableSet, query: &Packed) -> Vec<Near> {
        if self.of_all {
            return set.nearest_of_all(query, self.count, self.filter.as_ref());
        }
        let filter = self.filter.as_ref().map(|filter| (filter, self.filtered()));
        set.nearest(query, &Search { count: self.count, effort: self.effort, filter })
    }
}

/// VSIM key ELE element | FP32 blob | VALUES n number [number ...] [options]. <https://redis.io/docs/latest/commands/vsim/>
pub fn sim(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (key, mut cursor) = (ctx.key(args.get(1)), args.cursor(2));
    let name = if cursor.token("ELE") { Some(cursor.word()?) } else { None };
    let vector = if name.is_none() { vector(&mut cursor)? } else { Vec::new() };
    let options = SimOptions::read(&mut cursor)?;
    let (may_unlock, may_move) =
        (ctx.search_call.as_ref().is_some_and(|call| call.may_unlock), ctx.may_move());
    let Some(set) = read(ctx, &key)? else {
        reply.array(0);
        return Ok(());
    };
    let query = match name {
        Some(name) => set.vector(set.find(name).ok_or(NO_ELEMENT)?),
        None => set.query(&vector).map_err(mismatch)?,
    };
    let cost_ns = options.cost_ns(set);
    if may_move && cost_ns >= WORKER_BUDGET_NS {
        return Err(CommandError::OverBudget);
    }
    // The time of a filter depends on the attributes, so it cannot be told.
    if !may_unlock || (options.filter.is_none() && cost_ns < WORKER_BUDGET_NS / 2) {
        reply_similar(set, &query, &options, reply);
        return Ok(());
    }
    let snapshot = set.snapshot(&query);
    ctx.txn.release_after_reading();
    reply_similar(&snapshot, &query, &options, reply);
    Ok(())
}

fn reply_similar(set: &SearchableSet, query: &Packed, options: &SimOptions, reply: &mut Reply<'_>) {
    let mut near = options.search(set, query);
    near.retain(|near| score(near) >= options.least);
    let both = options.with_scores && options.with_attributes;
    match options.with_scores || options.with_attributes {
        true if reply.is_resp3() || !both => reply.map(near.len()),
        _ => reply.array(near.len() * if both { 3 } else { 1 }),
    }
    for near in near {
        reply.bulk(set.name(near.element()));
        if both && reply.is_resp3() {
            reply.array(2);
        }
        if options.with_scores {
            reply.double(score(&near));
        }
        if options.with_attributes {
            reply_text(reply, set.attributes(near.element()));
        }
    }
}
