//! ZUNION, ZINTER, ZDIFF, their storing forms, and ZINTERCARD. Inputs may be plain sets, whose members score 1.

use super::{HandlerResult, log_added, open_members, store, write_member};
use crate::args::{Args, Cursor};
use crate::budget::{CallBudget, LOOK_UP_NS};
use crate::context::Context;
use crate::error::CommandError;
use crate::families::generic::log_protection;
use crate::families::set::{SetOperation, announce};
use hashbrown::HashMap;
use redoubt_resp::Reply;
use redoubt_store::packed::PackedValue;
use redoubt_store::{Key, Set, SortedSet, ValueRef};

/// The AGGREGATE function that combines the scores of one member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// AGGREGATE COUNT: the sum of the weights of the inputs that have the member.
    Count,
}

impl Aggregate {
    /// Contribution of one input's score to the aggregated score.
    fn part(self, weight: f64, score: f64) -> f64 {
        if self == Aggregate::Count { weight } else { weight * score }
    }

    fn join(self, a: f64, b: f64) -> f64 {
        match self {
            // Infinities of both signs cancel: a NaN never becomes a score.
            Aggregate::Sum | Aggregate::Count => zero_if_nan(a + b),
            Aggregate::Min => a.min(b),
            Aggregate::Max => a.max(b),
        }
    }
}

fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// One input key of ZUNION, ZINTER or ZDIFF: a set, a sorted set, or missing.
#[derive(Clone, Copy)]
enum CombineInput<'s> {
    Missing,
    Plain(&'s Set),
    Scored(&'s SortedSet),
}

impl<'s> CombineInput<'s> {
    fn len(self) -> usize {
        match self {
            CombineInput::Missing => 0,
            CombineInput::Plain(set) => set.len(),
            CombineInput::Scored(set) => set.len(),
        }
    }

    fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            CombineInput::Missing => None,
            CombineInput::Plain(set) => set.contains(member).then_some(1.0),
            CombineInput::Scored(set) => set.score(member),
        }
    }

    /// Calls `each` for members and scores until it answers false.
    fn visit(self, mut each: impl FnMut(&[u8], f64) -> bool) {
        let mut buffer = itoa::Buffer::new();
        match self {
            CombineInput::Missing => {}
            CombineInput::Plain(set) => {
                set.iter().all(|member| each(member.as_bytes(&mut buffer), 1.0));
            }
            CombineInput::Scored(set) => {
                set.iter().all(|(member, score)| each(member.as_bytes(&mut buffer), score));
            }
        }
    }
}

/// Parsed arguments of ZUNION, ZINTER, ZDIFF and their variants.
struct CombineArgs<'a> {
    how: SetOperation,
    keys: Vec<Key<'a>>,
    weights: Vec<f64>,
    aggregate: Aggregate,
    scores: bool,
    /// ZINTERCARD stops here; 0 never.
    limit: usize,
}

/// The kind of output of a ZUNION, ZINTER or ZDIFF variant (reply, stored key or count), which determines its options.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CombineOutput {
    Answers,
    Stores,
    Counts,
}

impl<'a> CombineArgs<'a> {
    /// Reads `numkeys key [key ...] [options]`; looks the keys up before the options, as Redis does.
    fn parse(
        how: SetOperation,
        kind: CombineOutput,
        command: &str,
        ctx: &mut Context<'_>,
        mut words: Cursor<'a>,
    ) -> Result<CombineArgs<'a>, CommandError> {
        let count = words.int()?;
        if count < 1 {
            return Err(CommandError::owned(format!(
                "ERR at least 1 input key is needed for '{command}' command"
            )));
        }
        let keys = words.take(usize::try_from(count).unwrap_or(usize::MAX))?;
        let keys: Vec<Key<'a>> = keys.iter().map(|key| ctx.key(key)).collect();
        for key in &keys {
            if !matches!(ctx.txn.get(key), None | Some(ValueRef::Set(_) | ValueRef::SortedSet(_))) {
                return Err(CommandError::WrongType);
            }
        }
        let weights = vec![1.0; keys.len()];
        let mut query =
            CombineArgs { how, keys, weights, aggregate: Aggregate::Sum, scores: false, limit: 0 };
        while !words.is_done() {
            query.option(kind, &mut words)?;
        }
        Ok(query)
    }

    fn option(&mut self, kind: CombineOutput, words: &mut Cursor<'a>) -> HandlerResult {
        let combines = self.how != SetOperation::Diff && kind != CombineOutput::Counts;
        if combines && words.remaining() > self.keys.len() && words.token("weights") {
            for weight in &mut self.weights {
                *weight =
                    words.double().map_err(|_| CommandError::text("ERR weight value is not a float"))?;
            }
        } else if combines && words.remaining() > 1 && words.token("aggregate") {
            self.aggregate = if words.token("sum") {
                Aggregate::Sum
            } else if words.token("min") {
                Aggregate::Min
            } else if words.token("max") {
                Aggregate::Max
            } else if words.token("count") {
                Aggregate::Count
            } else {
                return Err(CommandError::Syntax);
            };
        } else if kind == CombineOutput::Answers && words.token("withscores") {
            self.scores = true;
        } else if kind == CombineOutput::Counts && words.remaining() > 1 && words.token("limit") {
            self.limit = words
                .int()
                .ok()
                .and_then(|limit| usize::try_from(limit).ok())
                .ok_or(CommandError::NEGATIVE_LIMIT)?;
        } else {
            return Err(CommandError::Syntax);
        }
        Ok(())
    }

    fn sources<'s>(&self, ctx: &'s Context<'_>) -> Vec<(CombineInput<'s>, f64)> {
        let source = |key: &Key<'_>| match ctx.txn.view(key) {
            Some(ValueRef::Set(set)) => CombineInput::Plain(set),
            Some(ValueRef::SortedSet(set)) => CombineInput::Scored(set),
            _ => CombineInput::Missing,
        };
        self.keys.iter().map(source).zip(self.weights.iter().copied()).collect()
    }

    /// Computes the union, intersection or difference, and returns its members with their scores, sorted by score and
    /// member.
    fn run(&self, ctx: &Context<'_>, budget: &CallBudget) -> Result<Vec<(Vec<u8>, f64)>, CommandError> {
        let mut sources = self.sources(ctx);
        announce(budget, self.how, sources.iter().map(|(source, _)| source.len()))?;
        let mut result = match self.how {
            SetOperation::Diff => difference(&sources),
            SetOperation::Inter => {
                sources.sort_by_key(|(source, _)| source.len());
                let mut found = Vec::new();
                intersect(&sources, self.aggregate, &CallBudget::unlimited(), |member, score| {
                    found.push((member.to_vec(), score));
                    true
                });
                found
            }
            SetOperation::Union => {
                sources.sort_by_key(|(source, _)| source.len());
                union(&sources, self.aggregate)
            }
        };
        result.sort_unstable_by(|a, b| a.1.compare_score(b.1).then_with(|| a.0.cmp(&b.0)));
        Ok(result)
    }
}

/// Extension trait that compares sorted set scores so that 0 and -0 are equal.
trait ScoreOrder {
    fn compare_score(self, other: Self) -> std::cmp::Ordering;
}

impl ScoreOrder for f64 {
    fn compare_score(self, other: f64) -> std::cmp::Ordering {
        self.partial_cmp(&other).unwrap_or(std::cmp::Ordering::Equal)
    }
}

/// Calls `each` for the members all sources have, until it answers false or the budget is spent. The smallest source comes first.
fn intersect(
    sources: &[(CombineInput<'_>, f64)],
    aggregate: Aggregate,
    budget: &CallBudget,
    mut each: impl FnMut(&[u8], f64) -> bool,
) {
    let Some(((first, weight), others)) = sources.split_first() else { return };
    first.visit(|member, score| {
        if budget.spend(sources.len(), LOOK_UP_NS).is_err() {
            return false;
        }
        let mut total = zero_if_nan(aggregate.part(*weight, score));
        for (other, weight) in others {
            let Some(score) = other.score(member) else { return true };
            // As in Redis only the first product is checked: a sum with a NaN becomes 0, an extreme ignores it.
            total = aggregate.join(total, aggregate.part(*weight, score));
        }
        each(member, total)
    });
}

fn union(sources: &[(CombineInput<'_>, f64)], aggregate: Aggregate) -> Vec<(Vec<u8>, f64)> {
    let longest = sources.iter().map(|(source, _)| source.len()).max().unwrap_or(0);
    let mut totals: HashMap<Vec<u8>, f64, foldhash::quality::RandomState> =
        HashMap::with_capacity_and_hasher(longest, Default::default());
    for (source, weight) in sources {
        source.visit(|member, score| {
            let score = zero_if_nan(aggregate.part(*weight, score));
            totals
                .entry_ref(member)
                .and_modify(|total| *total = aggregate.join(*total, score))
                .or_insert(score);
            true
        });
    }
    totals.into_iter().collect()
}

fn difference(sources: &[(CombineInput<'_>, f64)]) -> Vec<(Vec<u8>, f64)> {
    let mut left = Vec::new();
    let Some(((first, _), others)) = sources.split_first() else { return left };
    first.visit(|member, score| {
        if others.iter().all(|(other, _)| other.score(member).is_none()) {
            left.push((member.to_vec(), score));
        }
        true
    });
    left
}

fn answer(
    how: SetOperation,
    command: &str,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> HandlerResult {
    let query = CombineArgs::parse(how, CombineOutput::Answers, command, ctx, args.cursor(1))?;
    let result = query.run(ctx, &ctx.budget())?;
    open_members(reply, result.len(), query.scores);
    for (member, score) in &result {
        write_member(reply, PackedValue::Bytes(member), *score, query.scores);
    }
    Ok(())
}

fn answer_store(
    how: SetOperation,
    command: &'static str,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> HandlerResult {
    let query = CombineArgs::parse(how, CombineOutput::Stores, command, ctx, args.cursor(2))?;
    let limits = &ctx.settings.encoding;
    let destination = ctx.key(args.get(1));
    let members = query.run(ctx, &ctx.budget_to_replace(&destination))?;
    let longest = members.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
    let mut result = SortedSet::new();
    // On its way through a listpack a score of -0 would become 0.
    result.prepare(members.len(), longest, limits);
    for (member, score) in &members {
        result.insert(member, *score, limits);
    }
    let (replaces, dirty) = (ctx.txn.contains(&destination), ctx.txn.counters.dirty);
    store(ctx, &destination, result, command, reply);
    if query.aggregate == Aggregate::Count {
        // Redis before 8.8 does not know how to count.
        if replaces {
            ctx.txn.effect(&[b"DEL", destination.bytes]);
        }
        log_added(ctx, &destination, &members);
        log_protection(ctx, &destination);
    } else if ctx.txn.counters.dirty != dirty {
        ctx.txn.effect(args.words());
    }
    Ok(())
}

/// ZUNION numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]
pub fn zunion(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(SetOperation::Union, "zunion", ctx, args, reply)
}

/// ZINTER numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]
pub fn zinter(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(SetOperation::Inter, "zinter", ctx, args, reply)
}

/// ZDIFF numkeys key [key ...] [WITHSCORES]
pub fn zdiff(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(SetOperation::Diff, "zdiff", ctx, args, reply)
}

/// ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>]
pub fn zunionstore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer_store(SetOperation::Union, "zunionstore", ctx, args, reply)
}

/// ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>]
pub fn zinterstore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer_store(SetOperation::Inter, "zinterstore", ctx, args, reply)
}

/// ZDIFFSTORE destination numkeys key [key ...]
pub fn zdiffstore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer_store(SetOperation::Diff, "zdiffstore", ctx, args, reply)
}

/// ZINTERCARD numkeys key [key ...] [LIMIT limit]
pub fn zintercard(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let query =
        CombineArgs::parse(SetOperation::Inter, CombineOutput::Counts, "zintercard", ctx, args.cursor(1))?;
    let mut sources = query.sources(ctx);
    sources.sort_by_key(|(source, _)| source.len());
    let (budget, mut found) = (ctx.budget(), 0usize);
    intersect(&sources, query.aggregate, &budget, |_, _| {
        found += 1;
        found != query.limit
    });
    reply.int(found as i64);
    Ok(budget.check()?)
}
