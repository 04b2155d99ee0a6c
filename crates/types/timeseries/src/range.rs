//! Queries for the samples of a range of time: filters, direction and count.

use crate::buckets::{Aggregation, BucketWalk};
use crate::chunk::TimeSample;
use crate::rows::{DECODE_NS, SampleRows, VALUE_NS};
use crate::samples::{SeriesView, overlapping};
use redoubt_budget::{CallBudget, Exceeded};

/// The arguments of TS.RANGE and its kin.
#[derive(Clone, Debug, Default)]
pub struct SeriesQuery {
    /// The first time.
    pub from: u64,
    /// The last time.
    pub to: u64,
    /// True if the newest row comes first.
    pub is_reversed: bool,
    /// FILTER_BY_TS, in ascending order.
    pub times: Option<Vec<u64>>,
    /// FILTER_BY_VALUE: the least and the greatest value.
    pub values: Option<(f64, f64)>,
    /// Most rows.
    pub count: Option<usize>,
    /// The buckets, if the rows are not the samples themselves.
    pub aggregation: Option<Aggregation>,
}

impl SeriesQuery {
    /// Returns a view that outlives the lock of the series. It shares the chunks that this query reads.
    pub fn detach(&self, view: &SeriesView<'_>) -> SeriesView<'static> {
        let chunks = match &self.aggregation {
            Some(aggregation) if aggregation.needs_neighbours() => &view.chunks,
            _ => overlapping(&view.chunks, &(self.from..=self.to)),
        };
        SeriesView { chunks: chunks.to_vec().into(), oldest: view.oldest }
    }

    /// Runs the query on a series.
    ///
    /// # Errors
    /// If its time or its memory exceeds the budget.
    pub fn run(&self, view: &SeriesView<'_>, budget: &CallBudget) -> Result<SampleRows, Exceeded> {
        let (mut rows, limit) = (SampleRows::default(), self.count.unwrap_or(usize::MAX));
        if self.from > self.to {
            return Ok(rows);
        }
        if let Some(aggregation) = &self.aggregation {
            let has_filter = self.times.is_some() || self.values.is_some();
            let mut walk =
                BucketWalk::new(aggregation, (self.from, self.to), self.is_reversed, limit, view, budget);
            if !has_filter {
                walk.report_edges();
            }
            self.scan(view, budget, |samples| walk.add(samples))?;
            return walk.finish();
        }
        self.scan(view, budget, |samples| {
            let samples = &samples[..samples.len().min(limit - rows.count())];
            budget.spend(samples.len(), VALUE_NS)?;
            budget.take(SampleRows::bytes(samples.len(), 1))?;
            rows.push_samples(samples);
            Ok(rows.count() < limit)
        })?;
        Ok(rows)
    }

    /// Passes the samples that the filters let through to `visit`, a chunk at a time, until it returns false.
    fn scan(
        &self,
        view: &SeriesView<'_>,
        budget: &CallBudget,
        mut visit: impl FnMut(&[TimeSample]) -> Result<bool, Exceeded>,
    ) -> Result<(), Exceeded> {
        let (from, mut samples) = (self.from.max(view.oldest), Vec::new());
        let mut chunks = overlapping(&view.chunks, &(from..=self.to)).iter();
        while let Some(chunk) = if self.is_reversed { chunks.next_back() } else { chunks.next() } {
            let bytes = chunk.count() * size_of::<TimeSample>();
            budget.spend(chunk.count(), DECODE_NS)?;
            budget.take(bytes)?;
            samples.clear();
            samples.reserve(chunk.count());
            samples.extend(chunk.iter().take_while(|sample| sample.time <= self.to));
            samples.drain(..samples.partition_point(|sample| sample.time < from));
            if let Some(times) = &self.times {
                samples.retain(|sample| times.binary_search(&sample.time).is_ok());
            }
            if let Some((least, greatest)) = self.values {
                samples.retain(|sample| (least..=greatest).contains(&sample.value));
            }
            if self.is_reversed {
                samples.reverse();
            }
            let goes_on = visit(&samples)?;
            budget.give_back(bytes);
            if !goes_on {
                break;
            }
        }
        Ok(())
    }
}
