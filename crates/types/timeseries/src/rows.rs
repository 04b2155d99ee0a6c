//! The result of a query, and the estimates of the time to compute it.

use crate::chunk::TimeSample;
use serde::{Deserialize, Serialize};

/// Estimated time to decode a sample, or to pass it to an aggregator, nanoseconds.
pub(crate) const DECODE_NS: u64 = 5;
/// Estimated time to compute a value of the result and to write it into the reply, nanoseconds.
pub(crate) const VALUE_NS: u64 = 60;

/// The result of a query: times, each with the same number of values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SampleRows {
    times: Vec<u64>,
    values: Vec<f64>,
}

impl SampleRows {
    /// Returns the bytes of so many rows with `width` values, with room to grow.
    pub(crate) fn bytes(count: usize, width: usize) -> usize {
        count.saturating_mul(16 * (1 + width))
    }

    pub(crate) fn push(&mut self, time: u64, values: impl IntoIterator<Item = f64>) {
        self.times.push(time);
        self.values.extend(values);
    }

    pub(crate) fn push_samples(&mut self, samples: &[TimeSample]) {
        self.times.extend(samples.iter().map(|sample| sample.time));
        self.values.extend(samples.iter().map(|sample| sample.value));
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.times.len()
    }

    /// Returns each time with its values.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &[f64])> {
        let width = self.values.len().checked_div(self.times.len()).unwrap_or(1);
        self.times.iter().copied().zip(self.values.chunks(width.max(1)))
    }
}

impl FromIterator<TimeSample> for SampleRows {
    fn from_iter<I: IntoIterator<Item = TimeSample>>(samples: I) -> SampleRows {
        let (times, values) = samples.into_iter().map(|sample| (sample.time, sample.value)).unzip();
        SampleRows { times, values }
    }
}
