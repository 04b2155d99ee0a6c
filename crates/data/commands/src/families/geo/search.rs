//! GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS commands.

use super::code::Point;
use super::options::{GeoOrder, GeoQuery, GeoSearchKind};
use super::shape::GeoShape;
use super::{HandlerResult, write_distance, write_point};
use crate::args::Args;
use crate::budget::{CallBudget, LOOK_UP_NS};
use crate::context::Context;
use crate::families::generic::log_protection;
use crate::families::members::bulk;
use crate::families::sorted_set::{log_added, store};
use redoubt_resp::Reply;
use redoubt_store::{Key, MemberRef, SortedSet};

/// GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX width height unit
/// [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]
pub fn geosearch(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::Search, ctx, args, reply)
}

/// GEOSEARCHSTORE destination source, then as GEOSEARCH, with STOREDIST.
pub fn geosearchstore(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::SearchStore, ctx, args, reply)
}

/// GEORADIUS key longitude latitude radius unit, options as GEOSEARCH, [STORE key | STOREDIST key]
pub fn georadius(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::Radius, ctx, args, reply)
}

/// GEORADIUS_RO: as GEORADIUS without STORE.
pub fn georadius_ro(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::RadiusReadOnly, ctx, args, reply)
}

/// GEORADIUSBYMEMBER key member radius unit, options as GEORADIUS.
pub fn georadiusbymember(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::RadiusByMember, ctx, args, reply)
}

/// GEORADIUSBYMEMBER_RO: as GEORADIUSBYMEMBER without STORE.
pub fn georadiusbymember_ro(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(GeoSearchKind::RadiusByMemberReadOnly, ctx, args, reply)
}

/// A member that a geo search has found, with its distance from the centre.
struct GeoMatch<'s> {
    member: MemberRef<'s>,
    score: f64,
    /// From the centre, meters.
    distance: f64,
}

/// The members inside the shape, cell by cell, in ascending order of score within each; no more than `limit` if that
/// is not 0. The search ends early once the budget is spent.
fn find<'s>(set: &'s SortedSet, shape: &GeoShape, limit: usize, budget: &CallBudget) -> Vec<GeoMatch<'s>> {
    let mut found = Vec::new();
    let walks = set.by_score();
    for cell in shape.cells() {
        let (low, high) = cell.scores();
        for (member, score) in budget.meter(walks.from(low), LOOK_UP_NS) {
            if score >= high {
                break;
            }
            if let Some(distance) = shape.distance_within(Point::of_score(score)) {
                found.push(GeoMatch { member, score, distance });
                if found.len() == limit {
                    return found;
                }
            }
        }
    }
    found
}

/// Sorts the matches by distance if the query asks for that, and truncates them to its COUNT.
fn arrange(found: &mut Vec<GeoMatch<'_>>, query: &GeoQuery<'_>) {
    let wanted = if query.count == 0 { found.len() } else { query.count.min(found.len()) };
    match query.order {
        GeoOrder::None => {}
        GeoOrder::Ascending => found.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
        GeoOrder::Descending => found.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
    }
    found.truncate(wanted);
}

fn run(kind: GeoSearchKind, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(kind.source()));
    let query = GeoQuery::parse(kind, ctx, &key, args)?;
    let (budget, set) = (ctx.budget(), ctx.sorted_set_view(&key)?);
    let mut found = match (set, &query.shape) {
        (Some(set), Some(shape)) => find(set, shape, if query.any { query.count } else { 0 }, &budget),
        _ => Vec::new(),
    };
    budget.check()?;
    arrange(&mut found, &query);
    let Some(destination) = query.destination else {
        answer(&found, &query, reply);
        return Ok(());
    };
    let result = to_set(&found, &query, ctx);
    let destination = ctx.key(destination);
    if kind == GeoSearchKind::SearchStore {
        log(ctx, args, &query, &destination, &result);
    }
    let event = if kind == GeoSearchKind::SearchStore { "geosearchstore" } else { "georadiusstore" };
    // Redis counts the members here.
    ctx.txn.counters.dirty += result.len().saturating_sub(1) as u64;
    store(ctx, &destination, result, event, reply);
    Ok(())
}

/// Logs a geo search that stores its result, verbatim. A polygon search, which Redis does not know, is logged as DEL
/// and the addition of the members found.
fn log(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    query: &GeoQuery<'_>,
    destination: &Key<'_>,
    result: &SortedSet,
) {
    // The look-up comes first: the removal of an expired destination must be logged before the result.
    if !ctx.txn.effects.is_enabled() || !ctx.txn.contains(destination) && result.is_empty() {
        return;
    }
    if !query.shape.as_ref().is_some_and(GeoShape::is_polygon) {
        return ctx.txn.effect(args.words());
    }
    ctx.txn.effect(&[b"DEL", destination.bytes]);
    let members: Vec<(Vec<u8>, f64)> =
        result.iter().map(|(member, score)| (member.to_vec(), score)).collect();
    log_added(ctx, destination, &members);
    if !members.is_empty() {
        log_protection(ctx, destination);
    }
}

fn answer(found: &[GeoMatch<'_>], query: &GeoQuery<'_>, reply: &mut Reply<'_>) {
    let extras =
        usize::from(query.with_distance) + usize::from(query.with_hash) + usize::from(query.with_point);
    reply.array(found.len());
    for one in found {
        if extras > 0 {
            reply.array(extras + 1);
        }
        bulk(reply, one.member.get());
        if query.with_distance {
            write_distance(reply, one.distance / query.meters);
        }
        if query.with_hash {
            reply.int(one.score as i64);
        }
        if query.with_point {
            write_point(reply, Point::of_score(one.score));
        }
    }
}

/// The result as a sorted set, by score or by distance.
fn to_set(found: &[GeoMatch<'_>], query: &GeoQuery<'_>, ctx: &Context<'_>) -> SortedSet {
    let limits = &ctx.settings.encoding;
    let mut result = SortedSet::new();
    let longest = found.iter().map(|one| one.member.get().len()).max().unwrap_or(0);
    result.prepare(found.len(), longest, limits);
    let mut digits = itoa::Buffer::new();
    for one in found {
        let score = if query.store_distance { one.distance / query.meters } else { one.score };
        result.insert(one.member.get().as_bytes(&mut digits), score, limits);
    }
    result
}
