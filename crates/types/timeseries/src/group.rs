//! The results of a query over several series: as they travel between shards, and joined by GROUPBY.

use crate::aggregator::{Accumulator, Aggregator};
use crate::chunk::TimeSample;
use crate::labels::SeriesLabels;
use crate::range::SeriesQuery;
use crate::rows::{SampleRows, VALUE_NS};
use redoubt_budget::{CallBudget, Exceeded};
use serde::{Deserialize, Serialize};

/// A series that a query by labels has found.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct FoundSeries {
    /// Its key.
    pub key: Box<[u8]>,
    /// Its labels, if the reply needs them.
    pub labels: SeriesLabels,
    /// The samples that were asked for.
    pub rows: SampleRows,
}

/// Joins the results of `query` for several series: each time gets one value, from the series that have a sample at it.
///
/// # Errors
/// If the time or the memory exceeds the budget.
pub fn reduce(
    members: &[&FoundSeries],
    reducer: Aggregator,
    query: &SeriesQuery,
    budget: &CallBudget,
) -> Result<SampleRows, Exceeded> {
    let count = members.iter().map(|member| member.rows.count()).sum();
    budget.spend(count, VALUE_NS)?;
    budget.take(SampleRows::bytes(count, 1))?;
    let rows = members.iter().flat_map(|member| member.rows.iter());
    let mut samples: Vec<TimeSample> =
        rows.map(|(time, values)| TimeSample { time, value: values[0] }).collect();
    // The sort is stable, so values are added in the order of the keys.
    samples.sort_by_key(|sample| if query.is_reversed { !sample.time } else { sample.time });
    // A gap in all series is a gap of the group, also for `sum` and `count`.
    let joined = samples.chunk_by(|a, b| a.time == b.time).map(|run| {
        let mut accumulator = Accumulator::new(reducer, 0, None);
        accumulator.add(reducer, run);
        let value = accumulator.value(reducer, 0, None);
        TimeSample { time: run[0].time, value: value.unwrap_or(f64::NAN) }
    });
    Ok(joined.take(query.count.unwrap_or(usize::MAX)).collect())
}
