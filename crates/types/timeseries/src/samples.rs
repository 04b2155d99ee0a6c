//! The chunks of a series, and a view of them for reading.

use crate::chunk::{ChunkEncoding, SampleChunk, TimeSample};
use crate::options::{DuplicatePolicy, SampleError, SeriesOptions};
use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// A chunk that a series shares with its copies and with running queries, until one of them changes it.
pub(crate) type SharedChunk = Arc<SampleChunk>;

/// Returns the positions of the chunks that may have samples at these times.
fn positions(chunks: &[SharedChunk], times: &RangeInclusive<u64>) -> Range<usize> {
    let first = chunks.partition_point(|chunk| chunk.end.last.time < *times.start());
    first..first + chunks[first..].partition_point(|chunk| chunk.first.time <= *times.end())
}

/// Returns the chunks that may have samples at these times.
pub(crate) fn overlapping<'c>(chunks: &'c [SharedChunk], times: &RangeInclusive<u64>) -> &'c [SharedChunk] {
    &chunks[positions(chunks, times)]
}

/// All samples of a series, in chunks that are not empty and do not overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkList {
    pub(crate) chunks: Vec<SharedChunk>,
    pub(crate) count: usize,
}

impl ChunkList {
    #[inline]
    pub(crate) fn newest(&self) -> Option<TimeSample> {
        self.chunks.last().map(|chunk| chunk.end.last)
    }

    /// Adds a sample that is later than all others. When that begins a chunk, those before the retention are freed.
    #[inline]
    pub(crate) fn append(&mut self, sample: TimeSample, options: &SeriesOptions) {
        self.count += 1;
        if !self
            .chunks
            .last_mut()
            .is_some_and(|chunk| Arc::make_mut(chunk).try_push(sample, options.encoding))
        {
            self.begin_chunk(sample, options);
        }
    }

    #[cold]
    fn begin_chunk(&mut self, sample: TimeSample, options: &SeriesOptions) {
        let oldest = options.oldest_time(self.newest().map_or(0, |newest| newest.time));
        let expired = self.chunks.partition_point(|chunk| chunk.end.last.time < oldest);
        self.count -= self.chunks.drain(..expired).map(|chunk| chunk.count()).sum::<usize>();
        if self.chunks.len() == self.chunks.capacity() {
            self.chunks.reserve_exact(1 + self.chunks.len() / 8);
        }
        self.chunks.push(Arc::new(SampleChunk::of([sample], options.chunk_size)));
    }

    /// Returns the position of the chunk that takes a sample at this time.
    pub(crate) fn position(&self, time: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk.first.time <= time).saturating_sub(1)
    }

    /// Adds a sample that is not later than the newest one. A chunk that outgrows its capacity is split.
    pub(crate) fn upsert(
        &mut self,
        sample: TimeSample,
        policy: DuplicatePolicy,
        options: &SeriesOptions,
    ) -> Result<(), SampleError> {
        let at = self.position(sample.time);
        let (before, mut rest) = self.chunks[at].split_at(sample.time);
        match rest.first_mut().filter(|old| old.time == sample.time) {
            Some(old) => old.value = policy.combine(old.value, sample.value)?,
            None => {
                rest.insert(0, sample);
                self.count += 1;
            }
        }
        Arc::make_mut(&mut self.chunks[at]).replace_from(before, rest);
        self.split_if_overfull(at, options.encoding);
        Ok(())
    }

    /// Halves a chunk until all parts are within its capacity.
    pub(crate) fn split_if_overfull(&mut self, at: usize, encoding: ChunkEncoding) {
        let chunk = &mut self.chunks[at];
        if chunk.used_bytes(encoding) > chunk.capacity as usize {
            let middle = chunk.iter().nth(chunk.count() / 2).expect("the chunk has so many samples");
            let (before, rest) = chunk.split_at(middle.time);
            let second = Arc::new(SampleChunk::of(rest, chunk.capacity));
            Arc::make_mut(chunk).replace_from(before, []);
            self.chunks.insert(at + 1, second);
            self.split_if_overfull(at + 1, encoding);
            self.split_if_overfull(at, encoding);
        }
    }

    /// Removes the samples at these times, and returns their number.
    pub(crate) fn remove(&mut self, times: &RangeInclusive<u64>, encoding: ChunkEncoding) -> usize {
        let (touched, before) = (positions(&self.chunks, times), self.count);
        let remains = |chunk: &SharedChunk| {
            self.count -= chunk.count();
            let is_whole = times.contains(&chunk.first.time) && times.contains(&chunk.end.last.time);
            let kept = chunk.iter().filter(|sample| !times.contains(&sample.time));
            (!is_whole)
                .then(|| Arc::new(SampleChunk::of(kept, chunk.capacity)))
                .inspect(|rest| self.count += rest.count())
        };
        let rests: Vec<SharedChunk> = self.chunks[touched.clone()].iter().filter_map(remains).collect();
        let changed = touched.start..touched.start + rests.len();
        self.chunks.splice(touched, rests);
        // Samples with gaps between them may take more bits than before.
        changed.rev().for_each(|at| self.split_if_overfull(at, encoding));
        before - self.count
    }
}

/// The samples of a series that queries see: those within its retention, and perhaps the open bucket of its source.
#[derive(Clone, Debug)]
pub struct SeriesView<'s> {
    pub(crate) chunks: Cow<'s, [SharedChunk]>,
    /// The earliest time within the retention.
    pub(crate) oldest: u64,
}

impl<'s> SeriesView<'s> {
    pub(crate) fn new(samples: &'s ChunkList, options: &SeriesOptions) -> SeriesView<'s> {
        let oldest = options.oldest_time(samples.newest().map_or(0, |newest| newest.time));
        SeriesView { chunks: samples.chunks[..].into(), oldest }
    }

    /// Adds the open bucket of a compaction rule, unless the series has a sample as late as that.
    #[must_use]
    pub fn with_latest(mut self, latest: Option<TimeSample>) -> SeriesView<'s> {
        if let Some(latest) =
            latest.filter(|latest| self.newest().is_none_or(|newest| newest.time < latest.time))
        {
            self.chunks.to_mut().push(Arc::new(SampleChunk::of([latest], 0)));
        }
        self
    }

    /// Returns the newest sample.
    pub fn newest(&self) -> Option<TimeSample> {
        self.chunks.last().map(|chunk| chunk.end.last)
    }

    /// Returns the number of chunks.
    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Returns the samples at these times.
    pub(crate) fn range(&self, times: RangeInclusive<u64>) -> impl Iterator<Item = TimeSample> {
        let (from, to) = (self.oldest.max(*times.start()), *times.end());
        let samples = overlapping(&self.chunks, &(from..=to)).iter().flat_map(|chunk| chunk.iter());
        samples.skip_while(move |sample| sample.time < from).take_while(move |sample| sample.time <= to)
    }

    /// Returns the nearest sample before or after a time that is not NaN, and the number of samples that were decoded for it.
    pub(crate) fn neighbour(&self, time: u64, is_before: bool) -> (Option<TimeSample>, usize) {
        let times = match is_before {
            true if time == 0 => return (None, 0),
            true => self.oldest..=time - 1,
            false => self.oldest.max(time + 1)..=u64::MAX,
        };
        let mut decoded = 0;
        let nearest = |chunk: &SharedChunk| {
            decoded += chunk.count();
            let mut numbers =
                chunk.iter().filter(|sample| times.contains(&sample.time) && !sample.value.is_nan());
            if is_before { numbers.last() } else { numbers.next() }
        };
        let mut chunks = overlapping(&self.chunks, &times).iter();
        let found = if is_before { chunks.rev().find_map(nearest) } else { chunks.find_map(nearest) };
        (found, decoded)
    }
}
