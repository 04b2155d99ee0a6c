//! SORT and SORT_RO.
//!
//! Rules: <https://redis.io/docs/latest/commands/sort/>

use crate::args::Args;
use crate::budget::{CallBudget, LOOK_UP_NS};
use crate::context::Context;
use crate::error::CommandError;
use crate::number;
use redoubt_resp::Reply;
use redoubt_store::{Class, List, Value, ValueRef, hash_tag, slot_of};
use std::cmp::Ordering;
use std::ops::Range;

/// SORT key [BY pattern] [LIMIT offset count] [GET pattern...] [ASC|DESC] [ALPHA] [STORE destination].
pub fn sort(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let options = SortOptions::parse(args, true)?;
    let rows = run(ctx, args.get(1), &options)?;
    match options.store {
        None => answer(&rows, reply),
        Some(destination) => store(ctx, destination, &rows, reply),
    }
    Ok(())
}

/// SORT_RO: as SORT, without STORE.
pub fn sort_ro(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let options = SortOptions::parse(args, false)?;
    let rows = run(ctx, args.get(1), &options)?;
    answer(&rows, reply);
    Ok(())
}

/// Parsed options of SORT and SORT_RO: BY, GET, LIMIT, DESC, ALPHA and STORE.
#[derive(Default)]
struct SortOptions<'a> {
    by: Option<&'a [u8]>,
    get: Vec<&'a [u8]>,
    /// First element answered, and how many at most.
    limit: Option<(i64, i64)>,
    descending: bool,
    alpha: bool,
    store: Option<&'a [u8]>,
}

impl<'a> SortOptions<'a> {
    fn parse(args: &Args<'a>, may_store: bool) -> Result<SortOptions<'a>, CommandError> {
        let mut options = SortOptions::default();
        let mut cursor = args.cursor(2);
        while !cursor.is_done() {
            if cursor.token("ASC") {
                options.descending = false;
            } else if cursor.token("DESC") {
                options.descending = true;
            } else if cursor.token("ALPHA") {
                options.alpha = true;
            } else if cursor.remaining() > 2 && cursor.token("LIMIT") {
                options.limit = Some((cursor.int()?, cursor.int()?));
            } else if cursor.token("BY") {
                options.by = Some(cursor.word()?);
            } else if cursor.token("GET") {
                options.get.push(cursor.word()?);
            } else if may_store && cursor.token("STORE") {
                options.store = Some(cursor.word()?);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// True if the BY pattern has no `*`, so the elements keep their order.
    fn unsorted(&self) -> bool {
        self.by.is_some_and(|pattern| !pattern.contains(&b'*'))
    }

    /// Returns the range of positions that LIMIT selects from `len` sorted elements.
    fn window(&self, len: usize) -> Range<usize> {
        let Some((offset, count)) = self.limit else { return 0..len };
        let start = usize::try_from(offset).unwrap_or(0).min(len);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        start..start.saturating_add(count).min(len)
    }

    /// Returns the range of positions to read from a collection of `len` elements: all if they have to be sorted,
    /// otherwise only those that LIMIT selects.
    fn positions(&self, len: usize) -> Range<usize> {
        let window = self.window(len);
        match (self.unsorted(), self.descending) {
            (false, _) => 0..len,
            (true, false) => window,
            (true, true) => len - window.end..len - window.start,
        }
    }
}

/// The value by which SORT compares an element: a number, a text, or the element itself.
enum Weight {
    Number(f64),
    /// Text; a missing one comes first.
    Text(Option<Vec<u8>>),
    /// The element itself.
    Own,
}

/// The output of SORT: the values in order, after LIMIT and the GET lookups. A missing one is `None`.
type SortedValues = Vec<Option<Vec<u8>>>;

/// True if a pattern may form keys in other slots than that of `key`, and so on other servers.
fn leaves_slot(ctx: &Context<'_>, key: &[u8], pattern: &[u8]) -> bool {
    if !ctx.settings.in_cluster || pattern == b"#" {
        return false;
    }
    // An element may have a tag of its own, which counts where it comes first.
    let fixed = pattern.split(|byte| *byte == b'*').next().unwrap_or(pattern);
    let is_certain = fixed.len() == pattern.len() || hash_tag(fixed).len() < fixed.len();
    !is_certain || slot_of(fixed) != ctx.key(key).slot
}

fn run(ctx: &mut Context<'_>, name: &[u8], options: &SortOptions<'_>) -> Result<SortedValues, CommandError> {
    let looks_up = options.by.filter(|_| !options.unsorted());
    if looks_up.is_some_and(|pattern| leaves_slot(ctx, name, pattern)) {
        return Err(CommandError::text(
            "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
        ));
    }
    if options.get.iter().any(|pattern| leaves_slot(ctx, name, pattern)) {
        return Err(CommandError::text(
            "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
        ));
    }
    if !ctx.reads_all && looks_up.is_some() {
        return Err(CommandError::text("ERR BY option of SORT denied due to insufficient ACL permissions."));
    }
    if !ctx.reads_all && !options.get.is_empty() {
        return Err(CommandError::text("ERR GET option of SORT denied due to insufficient ACL permissions."));
    }
    let len = ctx.txn.elements(&ctx.key(name));
    let visited = if options.unsorted() && options.store.is_none() { options.window(len).end } else { len };
    let budget = options.store.map_or_else(|| ctx.budget(), |key| ctx.budget_to_replace(&ctx.key(key)));
    budget.spend(visited, (1 + options.get.len() as u64) * LOOK_UP_NS)?;
    let mut elements = elements(ctx, name, options)?;
    if !options.unsorted() {
        elements = sorted(ctx, elements, options, &budget)?;
        let window = options.window(elements.len());
        elements = elements.drain(window).collect();
    }
    let mut rows = SortedValues::new();
    for element in elements {
        if options.get.is_empty() {
            rows.push(Some(element));
            continue;
        }
        for pattern in &options.get {
            rows.push(value_at(ctx, pattern, &element, &budget)?);
        }
    }
    Ok(rows)
}

/// Returns all elements of the key for sorting. If no sorting is needed, returns only those for the reply, in its order.
fn elements(
    ctx: &mut Context<'_>,
    name: &[u8],
    options: &SortOptions<'_>,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let (key, needs_order) = (ctx.key(name), options.store.is_some() || ctx.in_script);
    let mut elements: Vec<Vec<u8>> = match ctx.txn.get(&key) {
        None => Vec::new(),
        Some(ValueRef::List(list)) => {
            let positions = options.positions(list.len());
            list.range(positions.start, positions.len()).map(|element| element.to_vec()).collect()
        }
        Some(ValueRef::SortedSet(zset)) => {
            zset.range(options.positions(zset.len()), false).map(|(member, _)| member.to_vec()).collect()
        }
        // A set has no order of its own; what is stored or given to a script must not depend on the one it happens to have here.
        Some(ValueRef::Set(set)) if options.unsorted() && needs_order => {
            let mut members: Vec<Vec<u8>> = set.iter().map(|member| member.to_vec()).collect();
            members.sort_unstable();
            members.drain(options.positions(set.len())).collect()
        }
        Some(ValueRef::Set(set)) => {
            let positions = options.positions(set.len());
            set.iter().skip(positions.start).take(positions.len()).map(|member| member.to_vec()).collect()
        }
        Some(_) => return Err(CommandError::WrongType),
    };
    if options.unsorted() && options.descending {
        elements.reverse();
    }
    Ok(elements)
}

fn sorted(
    ctx: &mut Context<'_>,
    elements: Vec<Vec<u8>>,
    options: &SortOptions<'_>,
    budget: &CallBudget,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let mut weighted = Vec::with_capacity(elements.len());
    for element in elements {
        let weight = weight(ctx, &element, options, budget)?;
        weighted.push((weight, element));
    }
    weighted.sort_unstable_by(|a, b| {
        let order = compare(a, b);
        if options.descending { order.reverse() } else { order }
    });
    Ok(weighted.into_iter().map(|(_, element)| element).collect())
}

fn weight(
    ctx: &mut Context<'_>,
    element: &[u8],
    options: &SortOptions<'_>,
    budget: &CallBudget,
) -> Result<Weight, CommandError> {
    let text = options.by.map(|pattern| value_at(ctx, pattern, element, budget)).transpose()?;
    if options.alpha {
        return Ok(text.map_or(Weight::Own, Weight::Text));
    }
    let text = match &text {
        None if element.is_empty() => return Ok(Weight::Number(0.0)),
        None => element,
        Some(None) => return Ok(Weight::Number(0.0)),
        Some(Some(text)) if text.is_empty() => return Ok(Weight::Number(0.0)),
        Some(Some(text)) => text,
    };
    let refusal = CommandError::text("ERR One or more scores can't be converted into double");
    number::parse_f64(text).map(Weight::Number).ok_or(refusal)
}

/// Compares two elements by weight, and by their own bytes if the weights are equal, so that all servers sort alike.
fn compare(a: &(Weight, Vec<u8>), b: &(Weight, Vec<u8>)) -> Ordering {
    let by_weight = match (&a.0, &b.0) {
        (Weight::Number(a), Weight::Number(b)) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
        (Weight::Text(a), Weight::Text(b)) => a.cmp(b),
        _ => Ordering::Equal,
    };
    by_weight.then_with(|| a.1.cmp(&b.1))
}

/// Returns a copy of what `look_up` finds, and charges the budget for it: many elements and patterns may name one value.
fn value_at(
    ctx: &mut Context<'_>,
    pattern: &[u8],
    element: &[u8],
    budget: &CallBudget,
) -> Result<Option<Vec<u8>>, CommandError> {
    let value = look_up(ctx, pattern, element);
    let bytes = value.as_ref().map_or(0, Vec::len);
    budget.take(size_of_val(&value) + bytes)?;
    budget.spend((pattern.len() + bytes) / 8, 1)?;
    Ok(value)
}

/// The value a BY or GET pattern names for an element: `#` is the element, the first `*` stands for it, and what
/// follows `->` behind it is a field of a hash.
fn look_up(ctx: &mut Context<'_>, pattern: &[u8], element: &[u8]) -> Option<Vec<u8>> {
    if pattern == b"#" {
        return Some(element.to_vec());
    }
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (prefix, rest) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = rest.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < rest.len());
    let (suffix, field) = match arrow {
        Some(at) => (&rest[..at], Some(&rest[at + 2..])),
        None => (rest, None),
    };
    let name = [prefix, element, suffix].concat();
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(&name));
    match (ctx.txn.get(&key)?, field) {
        (ValueRef::Str(text), None) => Some(text.to_vec()),
        (ValueRef::Hash(hash), Some(field)) => {
            let value = hash.get(field, now_ms).map(|value| value.to_vec());
            if value.is_none() && hash.has_due(now_ms) {
                // A replica sees the field until its removal is in the log.
                ctx.txn.expire_fields(&key, &[field]);
            }
            value
        }
        _ => None,
    }
}

fn answer(rows: &SortedValues, reply: &mut Reply<'_>) {
    reply.array(rows.len());
    for row in rows {
        match row {
            Some(text) => reply.bulk(text),
            None => reply.null(),
        }
    }
}

/// Stores the rows as a list, missing values as empty texts; no rows remove the destination.
fn store(ctx: &mut Context<'_>, destination: &[u8], rows: &SortedValues, reply: &mut Reply<'_>) {
    let key = ctx.key(destination);
    if rows.is_empty() {
        if ctx.txn.remove(&key) {
            ctx.txn.changed(&key, Class::Generic, "del");
        }
    } else {
        let mut list = List::new();
        for row in rows {
            list.push_back(row.as_deref().unwrap_or_default(), &ctx.settings.encoding);
        }
        ctx.txn.insert(&key, Value::List(list), None);
        ctx.txn.changed_times(&key, Class::List, "sortstore", rows.len());
    }
    reply.int(rows.len() as i64);
}
