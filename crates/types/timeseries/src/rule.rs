//! A compaction rule: the open bucket of a source, and what changes of the source mean for the destination.

use crate::aggregator::{Accumulator, Aggregator, BucketGrid, TimeBucket};
use crate::chunk::TimeSample;
use crate::samples::SeriesView;
use std::ops::RangeInclusive;

/// A change that a rule makes to its destination.
#[derive(Clone, Debug, PartialEq)]
pub enum DestinationChange {
    /// A bucket has closed, and this is its value.
    Closed(TimeSample),
    /// A closed bucket has this value now.
    Revised(TimeSample),
    /// The buckets that begin at these times are empty, or open again.
    Removed(RangeInclusive<u64>),
}

/// A rule by which a series writes a value for each of its buckets into another series.
#[derive(Clone, Debug)]
pub struct CompactionRule {
    pub(crate) destination: Box<[u8]>,
    pub(crate) aggregator: Aggregator,
    pub(crate) grid: BucketGrid,
    /// The bucket of the newest sample, once one has come.
    pub(crate) open: Option<(TimeBucket, Accumulator)>,
}

impl CompactionRule {
    /// Returns the key of the destination.
    pub fn destination(&self) -> &[u8] {
        &self.destination
    }

    /// Returns the aggregator.
    pub fn aggregator(&self) -> Aggregator {
        self.aggregator
    }

    /// Returns the duration and alignment of the buckets.
    pub fn grid(&self) -> BucketGrid {
        self.grid
    }

    /// True if this time is in the open bucket. A sample at such a time leaves the destination as it is.
    #[inline]
    pub(crate) fn is_open_at(&self, time: u64) -> bool {
        self.open.as_ref().is_some_and(|(bucket, _)| bucket.contains(time))
    }

    /// Returns the value of the open bucket so far.
    pub fn latest(&self) -> Option<TimeSample> {
        self.open.and_then(|open| self.close(open, None))
    }

    fn close(
        &self,
        (bucket, state): (TimeBucket, Accumulator),
        next: Option<TimeSample>,
    ) -> Option<TimeSample> {
        let value = state.value(self.aggregator, bucket.end, next.filter(|next| !next.value.is_nan()))?;
        Some(TimeSample { time: bucket.start, value })
    }

    /// Takes the newest sample of the source.
    #[inline]
    pub(crate) fn append(&mut self, sample: TimeSample) -> Option<DestinationChange> {
        let mut closed = None;
        if !self.is_open_at(sample.time) {
            let (bucket, before) = (self.grid.bucket(sample.time), self.open);
            closed = before.and_then(|open| self.close(open, Some(sample)));
            let previous = before.and_then(|(_, state)| state.previous());
            self.open = Some((bucket, Accumulator::new(self.aggregator, bucket.start, previous)));
        }
        self.open.iter_mut().for_each(|(_, state)| state.add(self.aggregator, &[sample]));
        closed.map(DestinationChange::Closed)
    }

    /// Returns the nearest number outside a bucket, if the aggregator needs it.
    fn neighbour(&self, source: &SeriesView<'_>, time: u64, is_before: bool) -> Option<TimeSample> {
        (self.aggregator == Aggregator::Twa).then(|| source.neighbour(time, is_before).0).flatten()
    }

    fn accumulate(&self, bucket: TimeBucket, source: &SeriesView<'_>) -> (TimeBucket, Accumulator) {
        let previous = self.neighbour(source, bucket.start, true);
        let mut state = Accumulator::new(self.aggregator, bucket.start, previous);
        source.range(bucket.start..=bucket.end - 1).for_each(|sample| state.add(self.aggregator, &[sample]));
        (bucket, state)
    }

    /// Computes the bucket of a time again, after its samples in the source have changed.
    pub(crate) fn revise(&mut self, time: u64, source: &SeriesView<'_>) -> Option<DestinationChange> {
        let bucket = self.grid.bucket(time);
        let state = self.accumulate(bucket, source);
        if self.is_open_at(time) || source.newest().is_some_and(|newest| bucket.contains(newest.time)) {
            self.open = Some(state);
            return None;
        }
        let value = self.close(state, self.neighbour(source, bucket.end - 1, false));
        Some(
            value.map_or(DestinationChange::Removed(bucket.start..=bucket.start), DestinationChange::Revised),
        )
    }

    /// Follows the removal of samples from the source. `times` ends at the sample that was the newest, or before it.
    pub(crate) fn remove(
        &mut self,
        times: &RangeInclusive<u64>,
        source: &SeriesView<'_>,
    ) -> Vec<DestinationChange> {
        let (first, last) = (self.grid.bucket(*times.start()), self.grid.bucket(*times.end()));
        let newest = source.newest().map(|newest| self.grid.bucket(newest.time));
        let Some(newest) = newest.filter(|newest| newest.start >= last.start) else {
            // The open bucket is empty now, so the newest one with samples is open again.
            self.open = newest.map(|bucket| self.accumulate(bucket, source));
            let reopened = newest.map(|bucket| bucket.start..=bucket.start);
            let emptied = (first.start < last.start).then(|| first.start..=last.start - 1);
            return reopened.into_iter().chain(emptied).map(DestinationChange::Removed).collect();
        };
        self.open.take_if(|(bucket, _)| *bucket != newest);
        let mut changes = Vec::from_iter(self.revise(first.start, source));
        if first != last {
            changes.extend(
                (first.end < last.start).then(|| DestinationChange::Removed(first.end..=last.start - 1)),
            );
            changes.extend(self.revise(last.start, source));
        }
        changes
    }
}
