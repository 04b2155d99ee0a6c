//! A time series with its options, labels and links.

use crate::aggregator::{Aggregator, BucketGrid};
use crate::chunk::{ChunkSummary, SampleChunk, TimeSample};
use crate::labels::SeriesLabels;
use crate::options::{DuplicatePolicy, SampleError, SeriesOptions};
use crate::rule::{CompactionRule, DestinationChange};
use crate::samples::{ChunkList, SeriesView, overlapping};
use redoubt_datatype::LinkRenamer;
use std::ops::RangeInclusive;

/// The other series that a series names. Each of them may have been deleted or replaced since.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeriesLinks {
    pub(crate) source: Option<Box<[u8]>>,
    pub(crate) rules: Vec<CompactionRule>,
}

/// Changes for the destinations of a series, each with its key.
type Compactions = Vec<(Box<[u8]>, DestinationChange)>;

/// The result of adding a sample that was not refused.
#[derive(Debug)]
pub enum AddOutcome {
    /// The sample is stored, and the caller makes these changes to the destinations.
    Stored(Compactions),
    /// IGNORE has dropped it. The newest sample has this time.
    Ignored(u64),
}

/// Samples in the order of time, with the options of TS.CREATE.
#[derive(Clone, Debug)]
pub struct TimeSeries {
    /// Files have the key inside the value too.
    pub(crate) key: Box<[u8]>,
    pub(crate) options: SeriesOptions,
    pub(crate) labels: SeriesLabels,
    pub(crate) samples: ChunkList,
    pub(crate) links: Option<Box<SeriesLinks>>,
}

impl TimeSeries {
    /// Creates an empty series.
    pub fn new(options: SeriesOptions, labels: SeriesLabels) -> TimeSeries {
        TimeSeries { key: Box::default(), options, labels, samples: ChunkList::default(), links: None }
    }

    /// Returns the options.
    pub fn options(&self) -> &SeriesOptions {
        &self.options
    }

    /// Replaces the options, except the encoding.
    pub fn set_options(&mut self, options: SeriesOptions) {
        self.options = SeriesOptions { encoding: self.options.encoding, ..options };
    }

    /// Returns the labels.
    pub fn labels(&self) -> &SeriesLabels {
        &self.labels
    }

    /// Replaces the labels.
    pub fn set_labels(&mut self, labels: SeriesLabels) {
        self.labels = labels;
    }

    /// Returns the samples for reading.
    pub fn visible(&self) -> SeriesView<'_> {
        SeriesView::new(&self.samples, &self.options)
    }

    /// Returns the newest sample.
    #[inline]
    pub fn newest(&self) -> Option<TimeSample> {
        self.samples.newest()
    }

    /// Reads the memory that the next sample will change. In a loop over many series the processor overlaps these reads.
    #[inline]
    pub fn warm_up(&self) {
        let next_word =
            self.samples.chunks.last().and_then(|chunk| chunk.words.get(chunk.end.bits as usize / 64));
        let last_time = self.newest().map(|newest| newest.time);
        std::hint::black_box((next_word.copied(), last_time, self.options.retention, self.links.is_some()));
    }

    /// Returns the number of samples within the retention, and the first of them.
    pub fn count_and_first(&self) -> (usize, Option<TimeSample>) {
        let (view, mut hidden) = (self.visible(), 0);
        let first = self.samples.chunks.iter().find_map(|chunk| {
            if chunk.end.last.time < view.oldest {
                hidden += chunk.count();
                return None;
            }
            chunk
                .iter()
                .inspect(|sample| hidden += usize::from(sample.time < view.oldest))
                .find(|sample| sample.time >= view.oldest)
        });
        (self.samples.count - hidden, first)
    }

    /// Describes the chunks. An empty series has an empty one, as in files.
    pub fn chunks(&self) -> impl Iterator<Item = ChunkSummary> {
        let empty =
            self.samples.chunks.is_empty().then(|| SampleChunk::new(self.options.chunk_size).summary());
        self.samples.chunks.iter().map(|chunk| chunk.summary()).chain(empty)
    }

    /// Returns the key of the series that this one names as its source.
    pub fn source(&self) -> Option<&[u8]> {
        self.links.as_ref()?.source.as_deref()
    }

    /// Returns the rules of which this series is the source.
    #[inline]
    pub fn rules(&self) -> &[CompactionRule] {
        self.links.as_ref().map_or(&[], |links| &links.rules)
    }

    /// Returns the rule by which `source` writes to this series, if both name each other.
    pub fn rule_in<'s>(&self, source: &'s TimeSeries) -> Option<&'s CompactionRule> {
        self.source().filter(|name| **name == *source.key)?;
        source.rules().iter().find(|rule| rule.destination == self.key)
    }

    /// True if a series that this one names also names this one, as the other end of the same rule.
    pub fn is_linked_with(&self, named: &TimeSeries) -> bool {
        match self.source() == Some(&named.key) {
            true => self.rule_in(named).is_some(),
            false => named.source() == Some(&self.key),
        }
    }

    /// Makes this series the destination of a rule of another.
    pub fn set_source(&mut self, source: &[u8]) {
        self.links.get_or_insert_default().source = Some(source.into());
    }

    /// Adds a rule, for which only later samples count.
    pub fn add_rule(&mut self, destination: &[u8], aggregator: Aggregator, grid: BucketGrid) {
        let rules = &mut self.links.get_or_insert_default().rules;
        rules.reserve_exact(1);
        rules.push(CompactionRule { destination: destination.into(), aggregator, grid, open: None });
    }

    /// Removes the source or the rule that names this key.
    pub fn unlink(&mut self, other: &[u8]) {
        self.rename_links(&mut |name| (name != other).then(|| name.into()));
    }

    pub(crate) fn rename_links(&mut self, rename: &mut LinkRenamer<'_>) {
        let Some(links) = &mut self.links else { return };
        links.source = links.source.as_deref().and_then(&mut *rename);
        links
            .rules
            .retain_mut(|rule| rename(&rule.destination).map(|name| rule.destination = name).is_some());
        self.links.take_if(|links| links.source.is_none() && links.rules.is_empty());
    }

    /// True if the fate of a sample at this time depends on other series, or if it may change them.
    #[inline]
    pub fn needs_links(&self, time: u64) -> bool {
        self.links.as_ref().is_some_and(|links| {
            let has_ignore = self.options.ignore_time > 0 || self.options.ignore_value > 0.0;
            (has_ignore && links.source.is_some()) || links.rules.iter().any(|rule| !rule.is_open_at(time))
        })
    }

    /// Returns the number of samples that a change at an earlier time than the newest makes the series decode and encode.
    pub fn work_at(&self, time: u64) -> usize {
        let chunks = &self.samples.chunks;
        let in_bucket = |rule: &CompactionRule| {
            let bucket = rule.grid.bucket(time);
            overlapping(chunks, &(bucket.start..=bucket.end)).iter().map(|chunk| chunk.count()).sum::<usize>()
        };
        let in_chunk = chunks.get(self.samples.position(time)).map_or(0, |chunk| chunk.count());
        in_chunk + self.rules().iter().map(|rule| in_chunk + in_bucket(rule)).sum::<usize>()
    }

    /// Adds a sample. `policy` decides about a duplicate, and with `Last` the option IGNORE holds if `may_ignore`.
    ///
    /// # Errors
    /// If it is refused. Nothing has changed then.
    #[inline]
    pub fn add(
        &mut self,
        sample: TimeSample,
        policy: DuplicatePolicy,
        may_ignore: bool,
    ) -> Result<AddOutcome, SampleError> {
        let (newest, mut changes) = (self.newest(), Compactions::new());
        let may_ignore = may_ignore && policy == DuplicatePolicy::Last;
        if let Some(newest) =
            newest.filter(|newest| may_ignore && self.options.is_negligible(*newest, sample))
        {
            return Ok(AddOutcome::Ignored(newest.time));
        }
        let is_late = newest.is_some_and(|newest| sample.time <= newest.time);
        if !is_late {
            self.samples.append(sample, &self.options);
        } else if sample.time < self.visible().oldest {
            return Err(SampleError::TooOld);
        } else {
            self.samples.upsert(sample, policy, &self.options)?;
        }
        for rule in self.links.iter_mut().flat_map(|links| &mut links.rules) {
            let change = match is_late {
                true => rule.revise(sample.time, &SeriesView::new(&self.samples, &self.options)),
                false => rule.append(sample),
            };
            changes.extend(change.map(|change| (rule.destination.clone(), change)));
        }
        Ok(AddOutcome::Stored(changes))
    }

    /// True if the series still has all samples of the bucket that a rule has at this time, so that it can compute it again.
    pub fn retains_bucket(&self, rule: &CompactionRule, time: u64) -> bool {
        rule.grid.bucket(time).start >= self.visible().oldest
    }

    /// Removes the samples at these times. Returns their number, and the changes that the caller makes to the destinations.
    pub fn remove(&mut self, times: RangeInclusive<u64>) -> (usize, Compactions) {
        let times = *times.start()..=self.newest().map_or(0, |newest| newest.time).min(*times.end());
        let (removed, mut changes) = (
            if times.is_empty() { 0 } else { self.samples.remove(&times, self.options.encoding) },
            Compactions::new(),
        );
        let view = SeriesView::new(&self.samples, &self.options);
        for rule in self.links.iter_mut().flat_map(|links| &mut links.rules).filter(|_| removed > 0) {
            let of_rule = rule.remove(&times, &view);
            changes.extend(of_rule.into_iter().map(|change| (rule.destination.clone(), change)));
        }
        (removed, changes)
    }

    /// Makes a change that a rule of its source has asked for. A bucket before the retention of this series is left out.
    pub fn apply(&mut self, change: DestinationChange) {
        match change {
            DestinationChange::Closed(sample) | DestinationChange::Revised(sample) => {
                _ = self.add(sample, DuplicatePolicy::Last, false);
            }
            DestinationChange::Removed(times) => _ = self.remove(times),
        }
    }
}
