//! The replies of queries by labels.

use super::query_arguments::{LabelQuery, LabelQueryKind, ShownLabels};
use super::reply::{begin_entries, begin_entry, write_labels, write_row, write_rows};
use crate::budget::{COMPARE_NS, CallBudget};
use crate::error::{CommandError, HandlerResult};
use redoubt_resp::Reply;
use redoubt_store::time_series::{Aggregator, FoundSeries, SeriesLabels, SeriesQuery, reduce};
use std::collections::BTreeMap;

fn write_shown(
    reply: &mut Reply<'_>,
    shown: ShownLabels<'_>,
    labels: &SeriesLabels,
    budget: &CallBudget,
) -> HandlerResult {
    match shown {
        ShownLabels::All => write_labels(reply, labels.iter().map(|(name, value)| (name, Some(value)))),
        ShownLabels::Selected(names) => {
            budget.spend(names.len() * (3 + labels.bytes() / 64), COMPARE_NS)?;
            // Redis finds these names in any case.
            let value =
                |name| labels.iter().find(|label| label.0.eq_ignore_ascii_case(name)).map(|label| label.1);
            write_labels(reply, names.iter().map(|name| (*name, labels.get(name).or_else(|| value(name)))));
        }
    }
    if reply.is_over_limit() { Err(CommandError::over_memory()) } else { Ok(()) }
}

/// Writes a map with one list, as RESP3 has them between the labels and the samples.
fn write_list(reply: &mut Reply<'_>, name: &str, items: &[impl AsRef<[u8]>]) {
    reply.map(1);
    reply.bulk(name.as_bytes());
    reply.bulk_array(items);
}

fn write_groups(
    reply: &mut Reply<'_>,
    (shown, range): (ShownLabels<'_>, &SeriesQuery),
    (label, reducer): (&[u8], Aggregator),
    found: &[FoundSeries],
    budget: &CallBudget,
) -> HandlerResult {
    let mut groups = BTreeMap::<&[u8], Vec<&FoundSeries>>::new();
    for (value, series) in found.iter().filter_map(|series| Some((series.labels.get(label)?, series))) {
        groups.entry(value).or_default().push(series);
    }
    begin_entries(reply, groups.len());
    for (value, members) in groups {
        let (keys, is_resp3) = (Vec::from_iter(members.iter().map(|member| &*member.key)), reply.is_resp3());
        let joined = keys.join(&b',');
        let labels = [(label, value), (b"__reducer__", reducer.name().as_bytes()), (b"__source__", &joined)];
        begin_entry(reply, &[label, b"=", value].concat(), if is_resp3 { 4 } else { 2 });
        write_shown(reply, shown, &labels.into_iter().take(if is_resp3 { 1 } else { 3 }).collect(), budget)?;
        if is_resp3 {
            write_list(reply, "reducers", &[reducer.name()]);
            write_list(reply, "sources", &keys);
        }
        write_rows(reply, &reduce(&members, reducer, range, budget)?);
    }
    Ok(())
}

/// Writes the reply for these series, which are sorted by key.
pub(super) fn write_found(
    reply: &mut Reply<'_>,
    query: &LabelQuery<'_>,
    found: &[FoundSeries],
    budget: &CallBudget,
) -> HandlerResult {
    if query.kind == LabelQueryKind::Keys {
        reply.set(found.len());
        found.iter().for_each(|series| reply.bulk(&series.key));
        return Ok(());
    }
    if let Some((range, group)) = query.range.as_ref().zip(query.group) {
        return write_groups(reply, (query.shown, range), group, found, budget);
    }
    let aggregations = query.range.iter().flat_map(|range| &range.aggregation);
    let aggregators =
        Vec::from_iter(aggregations.flat_map(|all| &all.aggregators).map(|aggregator| aggregator.name()));
    let lists_aggregators = query.range.is_some() && reply.is_resp3();
    begin_entries(reply, found.len());
    for series in found {
        begin_entry(reply, &series.key, 2 + usize::from(lists_aggregators));
        write_shown(reply, query.shown, &series.labels, budget)?;
        if lists_aggregators {
            write_list(reply, "aggregators", &aggregators);
        }
        match query.range {
            Some(_) => write_rows(reply, &series.rows),
            None => write_row(reply, series.rows.iter().next()),
        }
    }
    Ok(())
}
