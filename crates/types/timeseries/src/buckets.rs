//! Aggregation of a range in buckets, in either direction. "Previous" and "next" follow the direction of the query.

use crate::aggregator::{Accumulator, Aggregator, BucketGrid, TimeBucket, interpolate};
use crate::chunk::{TIME_MAX, TimeSample};
use crate::rows::{DECODE_NS, SampleRows, VALUE_NS};
use crate::samples::SeriesView;
use redoubt_budget::{CallBudget, Exceeded};

/// The time at which a bucket is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the values of BUCKETTIMESTAMP")]
pub enum BucketTime {
    Start,
    Middle,
    End,
}

/// The option AGGREGATION, with those that belong to it.
#[derive(Clone, Debug)]
pub struct Aggregation {
    /// A row has a value for each of them.
    pub aggregators: Vec<Aggregator>,
    /// The buckets.
    pub grid: BucketGrid,
    /// BUCKETTIMESTAMP.
    pub time: BucketTime,
    /// EMPTY: buckets without samples are reported too.
    pub reports_empty: bool,
}

impl Aggregation {
    /// True if samples outside the range count.
    pub(crate) fn needs_neighbours(&self) -> bool {
        self.reports_empty || self.aggregators.contains(&Aggregator::Twa)
    }
}

/// The state of an aggregation that gets its samples in runs.
pub(crate) struct BucketWalk<'a> {
    aggregation: &'a Aggregation,
    /// The first and the last time of the range.
    range: (u64, u64),
    is_reversed: bool,
    limit: usize,
    view: &'a SeriesView<'a>,
    budget: &'a CallBudget,
    reports_edges: bool,
    open: Option<TimeBucket>,
    /// One for each aggregator, which is mirrored in a reversed query.
    accumulators: Vec<(Aggregator, Accumulator)>,
    /// The last sample so far, and the last one that is a number.
    seen: Option<TimeSample>,
    previous: Option<TimeSample>,
    /// The result of the last search for the next number.
    upcoming: Option<Option<TimeSample>>,
    rows: SampleRows,
}

impl<'a> BucketWalk<'a> {
    pub(crate) fn new(
        aggregation: &'a Aggregation,
        range: (u64, u64),
        is_reversed: bool,
        limit: usize,
        view: &'a SeriesView<'a>,
        budget: &'a CallBudget,
    ) -> BucketWalk<'a> {
        let directed =
            |aggregator: &Aggregator| if is_reversed { aggregator.mirrored() } else { *aggregator };
        let accumulators = aggregation.aggregators.iter().map(directed);
        BucketWalk {
            aggregation,
            range,
            is_reversed,
            limit,
            view,
            budget,
            reports_edges: false,
            open: None,
            accumulators: accumulators.map(|kind| (kind, Accumulator::new(kind, 0, None))).collect(),
            seen: None,
            previous: None,
            upcoming: None,
            rows: SampleRows::default(),
        }
    }

    /// Makes EMPTY also report the gaps of the series in which the range begins and ends.
    pub(crate) fn report_edges(&mut self) {
        self.reports_edges = self.aggregation.reports_empty;
    }

    /// Orders two times as the query meets them.
    fn directed(&self, (earlier, later): (u64, u64)) -> (u64, u64) {
        if self.is_reversed { (later, earlier) } else { (earlier, later) }
    }

    /// Returns the times at which the query enters and leaves a bucket.
    fn edges(&self, bucket: TimeBucket) -> (u64, u64) {
        self.directed((bucket.start.max(self.range.0), bucket.end.min(self.range.1)))
    }

    fn is_full(&self) -> bool {
        self.rows.count() >= self.limit
    }

    /// Returns the nearest number of the series before or, with `is_next`, after a time, if the aggregation needs such.
    fn neighbour(&self, time: u64, is_next: bool) -> Result<Option<TimeSample>, Exceeded> {
        if !self.aggregation.needs_neighbours() {
            return Ok(None);
        }
        let (found, decoded) = self.view.neighbour(time, is_next == self.is_reversed);
        self.budget.spend(decoded, DECODE_NS).map(|()| found)
    }

    /// Returns the first number from this sample on. A run of NaN is searched only once.
    fn next_number(&mut self, sample: TimeSample) -> Result<Option<TimeSample>, Exceeded> {
        if !sample.value.is_nan() {
            return Ok(Some(sample));
        }
        let is_ahead = |number: TimeSample| (number.time > sample.time) != self.is_reversed;
        let next = match self.upcoming {
            Some(known) if known.is_none_or(is_ahead) => known,
            _ => self.neighbour(sample.time, true)?,
        };
        Ok(*self.upcoming.insert(next))
    }

    /// Adds the next samples. Returns false if no more are needed.
    pub(crate) fn add(&mut self, mut samples: &[TimeSample]) -> Result<bool, Exceeded> {
        self.budget.spend(samples.len() * self.accumulators.len(), 1)?;
        while let Some(first) = samples.first().filter(|_| !self.is_full()) {
            let bucket = match self.open {
                Some(open) if open.contains(first.time) => open,
                _ => {
                    let bucket = self.aggregation.grid.bucket(first.time);
                    if self.open.is_none() && !self.begin_at_edge()? {
                        self.previous = self.neighbour(first.time, false)?;
                        self.begin(bucket);
                    }
                    let next = self.next_number(*first)?;
                    self.advance_to(bucket, next)?;
                    bucket
                }
            };
            let is_inside = |sample: &TimeSample| bucket.contains(sample.time);
            let skipped =
                8 * samples.iter().skip(8).step_by(8).take_while(|sample| is_inside(sample)).count();
            let (run, rest) = samples
                .split_at(skipped + samples[skipped..].iter().take_while(|sample| is_inside(sample)).count());
            self.accumulators.iter_mut().for_each(|(kind, accumulator)| accumulator.add(*kind, run));
            self.seen = run.last().copied();
            self.previous = run.iter().rev().find(|sample| !sample.value.is_nan()).copied().or(self.previous);
            samples = rest;
        }
        Ok(!self.is_full())
    }

    /// Opens the first bucket of the range, if that is reported and the series has begun before it. Returns whether it did.
    fn begin_at_edge(&mut self) -> Result<bool, Exceeded> {
        let (first, _) = self.directed(self.range);
        self.previous = if self.reports_edges { self.neighbour(first, false)? } else { None };
        if self.previous.is_some() {
            self.begin(self.aggregation.grid.bucket(first));
        }
        Ok(self.open.is_some())
    }

    fn begin(&mut self, bucket: TimeBucket) {
        let (edge, _) = self.edges(bucket);
        for (kind, accumulator) in &mut self.accumulators {
            *accumulator = Accumulator::new(*kind, edge, self.previous);
        }
        self.open = Some(bucket);
    }

    /// Reports the open bucket and the empty ones behind it, until `target` is open. `next` is the first number behind them.
    fn advance_to(&mut self, target: TimeBucket, next: Option<TimeSample>) -> Result<(), Exceeded> {
        let (grid, width) = (self.aggregation.grid, self.accumulators.len());
        if let Some(open) = self.open.filter(|_| self.aggregation.reports_empty) {
            // A gap with too many buckets is refused before they are built.
            let count =
                usize::try_from(open.start.abs_diff(target.start) / grid.duration).unwrap_or(usize::MAX);
            let bytes = SampleRows::bytes(count.min(self.limit), width);
            self.budget.take(bytes)?;
            self.budget.give_back(bytes);
        }
        while let Some(open) = self.open.filter(|open| *open != target && !self.is_full()) {
            self.report(open, next)?;
            self.begin(match (self.aggregation.reports_empty, self.is_reversed) {
                (false, _) => target,
                (true, false) => grid.bucket(open.end),
                (true, true) => grid.bucket(open.start - 1),
            });
        }
        Ok(())
    }

    fn report(&mut self, bucket: TimeBucket, next: Option<TimeSample>) -> Result<(), Exceeded> {
        let (Aggregation { aggregators, grid, time, reports_empty }, edges) =
            (self.aggregation, self.edges(bucket));
        self.budget.spend(aggregators.len(), VALUE_NS)?;
        // For `countNaN` a bucket without NaN is empty. A rule writes its 0, since files and older replicas compute rules from the source.
        let mut values = self.accumulators.iter().map(|(kind, state)| {
            state.value(*kind, edges.1, next).filter(|value| *kind != Aggregator::CountNan || *value > 0.0)
        });
        if !reports_empty && values.clone().all(|value| value.is_none()) {
            return Ok(());
        }
        self.budget.take(SampleRows::bytes(1, aggregators.len()))?;
        let (previous, earlier) = (self.previous, if self.is_reversed { next } else { self.previous });
        let of_empty = |aggregator: Aggregator| match (aggregator, previous.zip(next)) {
            (Aggregator::Last, _) => earlier.map_or(f64::NAN, |sample| sample.value),
            (Aggregator::Twa, Some((a, b))) => {
                (interpolate(a, b, edges.0).value + interpolate(a, b, edges.1).value) / 2.0
            }
            _ => aggregator.value_of_nothing(),
        };
        let offset = match time {
            BucketTime::Start => 0,
            BucketTime::Middle => grid.duration / 2,
            BucketTime::End => grid.duration,
        };
        let row = aggregators.iter().map(|kind| values.next().flatten().unwrap_or_else(|| of_empty(*kind)));
        self.rows.push((bucket.start + offset).min(TIME_MAX), row);
        Ok(())
    }

    /// Reports the buckets that are left, and returns all.
    pub(crate) fn finish(mut self) -> Result<SampleRows, Exceeded> {
        let (_, last) = self.directed(self.range);
        let beyond = if self.reports_edges { self.neighbour(last, true)? } else { None };
        if beyond.is_some() && (self.open.is_some() || self.begin_at_edge()?) {
            self.advance_to(self.aggregation.grid.bucket(last), beyond)?;
        }
        if let Some(open) = self.open.filter(|_| !self.is_full()) {
            let next = self.seen.map_or(Ok(beyond), |seen| self.neighbour(seen.time, true))?;
            self.report(open, next)?;
        }
        Ok(self.rows)
    }
}
