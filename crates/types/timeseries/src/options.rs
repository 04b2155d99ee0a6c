//! The options of a series, and what they mean for a new sample.

use crate::chunk::{ChunkEncoding, TimeSample};
use std::ops::RangeInclusive;

/// Smallest and largest size of a chunk, bytes.
pub(crate) const CHUNK_SIZES: RangeInclusive<u64> = 48..=1 << 20;

/// Checks the size of a chunk in bytes.
pub fn parse_chunk_size(bytes: u64) -> Option<u32> {
    (CHUNK_SIZES.contains(&bytes) && bytes.is_multiple_of(8)).then_some(bytes as u32)
}

/// The reason why a sample is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SampleError {
    /// The sample lies before the retention.
    #[error("Timestamp is older than retention")]
    TooOld,
    /// Its time has a sample already.
    #[error("Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode")]
    Blocked,
    /// The sample cannot be combined with the one at its time.
    #[error("Error at upsert, DUPLICATE_POLICY MIN, MAX and SUM cannot combine NaN with a number")]
    NanAndNumber,
}

/// The rule for a sample whose time has one already. The numbers are those in files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DuplicatePolicy {
    /// The new sample is refused.
    Block = 1,
    /// The new value replaces the old one.
    Last,
    /// The old value stays.
    First,
    /// The lesser value stays.
    Min,
    /// The greater value stays.
    Max,
    /// The new value is added to the old one.
    Sum,
}

impl DuplicatePolicy {
    /// The names in lower case, in the order of the numbers.
    pub const NAMES: [&str; 6] = ["block", "last", "first", "min", "max", "sum"];

    pub(crate) fn with_number(number: u64) -> Option<DuplicatePolicy> {
        use DuplicatePolicy::{Block, First, Last, Max, Min, Sum};
        [Block, Last, First, Min, Max, Sum].into_iter().find(|policy| *policy as u64 == number)
    }

    /// Finds a policy by its name in any case.
    pub fn parse(word: &[u8]) -> Option<DuplicatePolicy> {
        let at = Self::NAMES.iter().position(|name| word.eq_ignore_ascii_case(name.as_bytes()))?;
        Self::with_number(at as u64 + 1)
    }

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize - 1]
    }

    pub(crate) fn combine(self, old: f64, new: f64) -> Result<f64, SampleError> {
        match self {
            DuplicatePolicy::Block => Err(SampleError::Blocked),
            DuplicatePolicy::Last => Ok(new),
            DuplicatePolicy::First => Ok(old),
            _ if old.is_nan() != new.is_nan() => Err(SampleError::NanAndNumber),
            DuplicatePolicy::Min => Ok(if old < new { old } else { new }),
            DuplicatePolicy::Max => Ok(if old > new { old } else { new }),
            DuplicatePolicy::Sum => Ok(old + new),
        }
    }
}

/// The options of TS.CREATE, without the labels.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SeriesOptions {
    /// Milliseconds before the newest sample that are kept; 0 is for ever.
    pub retention: u64,
    /// Bytes at which a new chunk is full.
    pub chunk_size: u32,
    /// The layout of chunks. It does not change once there are samples.
    pub encoding: ChunkEncoding,
    /// `None` only in a series from an older module of Redis, which follows the setting.
    pub policy: Option<DuplicatePolicy>,
    /// IGNORE: most milliseconds after the newest sample.
    pub ignore_time: u64,
    /// IGNORE: greatest difference from the newest value.
    pub ignore_value: f64,
}

impl Default for SeriesOptions {
    fn default() -> SeriesOptions {
        SeriesOptions {
            retention: 0,
            chunk_size: 4096,
            encoding: ChunkEncoding::Compressed,
            policy: Some(DuplicatePolicy::Block),
            ignore_time: 0,
            ignore_value: 0.0,
        }
    }
}

impl SeriesOptions {
    /// Returns the earliest time within the retention.
    pub(crate) fn oldest_time(&self, newest: u64) -> u64 {
        if self.retention == 0 { 0 } else { newest.saturating_sub(self.retention) }
    }

    /// True if a sample is within both differences of IGNORE. That never holds for NaN.
    pub(crate) fn is_negligible(&self, newest: TimeSample, sample: TimeSample) -> bool {
        sample.time.checked_sub(newest.time).is_some_and(|distance| distance <= self.ignore_time)
            && (sample.value - newest.value).abs() <= self.ignore_value
    }
}
