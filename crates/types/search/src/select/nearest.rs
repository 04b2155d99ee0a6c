//! Nearest neighbours and ranges of vectors: by the graph where that is quicker, and by comparing all candidates otherwise.

use super::plan::{DocumentMatcher, QueryPlan};
use super::scope::{SLICE_NS, SearchRun};
use crate::error::Result;
use crate::index::IndexContents;
use crate::query::{Clause, VectorClause};
use redoubt_vectors::Near;
use roaring::RoaringBitmap;
use std::collections::BinaryHeap;

/// Distances that a search of the graph computes for each result that it keeps, roughly.
const DISTANCES_EACH: u64 = 30;
/// Most results whose records are checked in one slice.
const CHECKED_AT_ONCE: usize = 1000;

/// Searches the graph for the nearest `count` documents that pass a filter, which costs `filter_ns` for each. Returns `None` without a
/// graph, or after more than `most` distances.
fn explore(
    run: &SearchRun<'_>,
    vector: &VectorClause,
    (count, most): (usize, u64),
    filter_ns: u64,
    filter: impl Fn(&IndexContents, u32) -> bool,
) -> Result<Option<Vec<Near>>> {
    let distances = SLICE_NS.div_ceil(2 * vector.cost_ns() + filter_ns);
    let mut search = None;
    for _ in 0..most.div_ceil(distances) {
        run.spend(SLICE_NS / 2)?;
        let contents = run.slice();
        let (column, filter) =
            (contents.columns[vector.field].vectors(), |document| filter(&contents, document));
        let Some(mut running) = search.or_else(|| column.explore(&vector.vector, count, filter)) else {
            break;
        };
        if column.step(&mut running, &vector.vector, distances as usize, filter) {
            return Ok(Some(running.finish()));
        }
        search = Some(running);
    }
    Ok(None)
}

/// Searches for more and more neighbours, until half of them are beyond the radius. Returns `None` without a graph, or if a scan is
/// cheaper.
pub(super) fn within(
    run: &SearchRun<'_>,
    vector: &VectorClause,
    radius: f32,
) -> Result<Option<RoaringBitmap>> {
    let (all, mut count) = (run.index.read().live.len(), vector.options.effort.max(32));
    while vector.options.graph.is_some() && (count as u64) < all / DISTANCES_EACH {
        let Some(near) = explore(run, vector, (count, all), 0, |_, _| true)? else { break };
        if near
            .get(count / 2)
            .is_some_and(|middle| middle.distance() > radius * (1.0 + vector.options.epsilon))
        {
            return Ok(Some(
                near.iter().filter(|near| near.distance() <= radius).map(|near| near.element()).collect(),
            ));
        }
        count *= 4;
    }
    Ok(None)
}

/// Returns the nearest `count` of the candidates that match the query. Documents that changed meanwhile may be among them untested.
pub(super) fn nearest(
    run: &SearchRun<'_>,
    plan: &QueryPlan<'_>,
    count: usize,
    candidates: Option<RoaringBitmap>,
) -> Result<RoaringBitmap> {
    let (Some(vector), 1..) = (plan.query.vectors.last(), count) else { return Ok(RoaringBitmap::new()) };
    let passes = |contents: &IndexContents, document| {
        let matcher = DocumentMatcher { plan, contents, document };
        run.shows(contents.record(document)) && (matcher.is_newer() || matcher.matches(&plan.query.root))
    };
    let best = |near: &[Near]| near.iter().take(count).map(|near| near.element()).collect();
    let (all, effort, filter_ns) =
        (run.index.read().live.len(), vector.options.effort.max(count), plan.cost_ns(&plan.query.root));
    let some = candidates.as_ref().map_or(all, RoaringBitmap::len);
    // The fewer documents pass the filter, the more of the graph a search has to see.
    if vector.options.graph.is_some() && some * some > (effort as u64).saturating_mul(DISTANCES_EACH * all) {
        // Few documents are expired or hidden, so without a filter only the records of the results are fetched from memory.
        if matches!(plan.query.root, Clause::Everything)
            && count <= CHECKED_AT_ONCE
            && let Some(near) = explore(run, vector, (effort, some / 2), 0, |_, _| true)?
        {
            let contents = run.index.read();
            if near.get(..count).is_some_and(|near| near.iter().all(|near| passes(&contents, near.element())))
            {
                return Ok(best(&near));
            }
        }
        let filter = |contents: &IndexContents, document| {
            candidates.as_ref().is_none_or(|some| some.contains(document)) && passes(contents, document)
        };
        if let Some(near) =
            explore(run, vector, (effort, some / 2), filter_ns, filter)?.filter(|near| near.len() >= count)
        {
            return Ok(best(&near));
        }
    }
    let candidates = candidates.unwrap_or_else(|| run.index.read().live.clone());

    let heaps = run.scan(
        &candidates,
        vector.cost_ns() + filter_ns,
        |found: &mut BinaryHeap<Near>, contents, slice| {
            let slice = <[_; 2]>::from(plan.test(contents, slice)).concat();
            contents.columns[vector.field].vectors().scan(
                &vector.vector,
                &slice,
                (found, count),
                |document| passes(contents, document),
            );
        },
    )?;
    let mut near: Vec<Near> = heaps.into_iter().flatten().collect();
    near.sort_unstable();
    Ok(best(&near))
}
