//! Buckets of time, and the aggregators that make one value of the samples in a bucket.

use crate::chunk::TimeSample;

/// Buckets of one duration, one of which begins at the time `align`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketGrid {
    /// Milliseconds, from 1 to `TIME_MAX`.
    pub duration: u64,
    /// At most `TIME_MAX`.
    pub align: u64,
}

/// The times from `start` up to `end`, which belongs to the next bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeBucket {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl TimeBucket {
    #[inline]
    pub(crate) fn contains(self, time: u64) -> bool {
        (self.start..self.end).contains(&time)
    }
}

impl BucketGrid {
    /// Returns the bucket of a time. One that would begin below 0 begins at 0.
    pub(crate) fn bucket(self, time: u64) -> TimeBucket {
        let offset = (time + self.duration - self.align % self.duration) % self.duration;
        TimeBucket { start: time.saturating_sub(offset), end: time + (self.duration - offset) }
    }
}

/// A function of the samples in a bucket. All but the last two pass over NaN. The numbers are those in files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the published names")]
pub enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    Twa,
    CountNan,
    CountAll,
}

use Aggregator::{
    Avg, Count, CountAll, CountNan, First, Last, Max, Min, Range, StdP, StdS, Sum, Twa, VarP, VarS,
};

const AGGREGATORS: [(Aggregator, &str); 15] = [
    (Min, "min"),
    (Max, "max"),
    (Sum, "sum"),
    (Avg, "avg"),
    (Count, "count"),
    (First, "first"),
    (Last, "last"),
    (Range, "range"),
    (StdP, "std.p"),
    (StdS, "std.s"),
    (VarP, "var.p"),
    (VarS, "var.s"),
    (Twa, "twa"),
    (CountNan, "countnan"),
    (CountAll, "countall"),
];

impl Aggregator {
    /// Finds an aggregator by its name in any case.
    pub fn parse(word: &[u8]) -> Option<Aggregator> {
        AGGREGATORS.iter().find(|(_, name)| word.eq_ignore_ascii_case(name.as_bytes())).map(|found| found.0)
    }

    pub(crate) fn with_number(number: u64) -> Option<Aggregator> {
        AGGREGATORS.iter().map(|known| known.0).find(|aggregator| *aggregator as u64 == number)
    }

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        AGGREGATORS[self as usize - 1].1
    }

    /// True if it can join the samples of several series at one time, which have no order.
    pub fn is_reducer(self) -> bool {
        !matches!(self, First | Last | Twa)
    }

    /// Returns the aggregator that gives this one's value when the samples come newest first.
    pub(crate) fn mirrored(self) -> Aggregator {
        match self {
            First => Last,
            Last => First,
            other => other,
        }
    }

    /// Returns the value of a bucket without samples, if no sample outside the bucket counts.
    pub(crate) fn value_of_nothing(self) -> f64 {
        if matches!(self, Sum | Count | CountNan | CountAll) { 0.0 } else { f64::NAN }
    }
}

/// Returns the signed milliseconds from one time to another.
fn span(from: u64, to: u64) -> f64 {
    to.wrapping_sub(from) as i64 as f64
}

/// Returns the point on the straight line between two samples that is nearest to a time.
pub(crate) fn interpolate(a: TimeSample, b: TimeSample, time: u64) -> TimeSample {
    let time = time.clamp(a.time.min(b.time), a.time.max(b.time));
    TimeSample { time, value: a.value + span(a.time, time) * (b.value - a.value) / span(a.time, b.time) }
}

/// The area under the straight lines between samples, for `twa`. If they come newest first, area and span are both negative.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LineArea {
    pub(crate) sum: f64,
    /// The last sample so far, which may lie before the bucket.
    pub(crate) previous: Option<TimeSample>,
    /// The times at which the area begins and ends so far. Before the first sample, `from` is the edge of the bucket.
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) samples: u64,
}

impl LineArea {
    fn cover(&mut self, a: TimeSample, b: TimeSample) {
        self.sum += (a.value + b.value) * span(a.time, b.time) / 2.0;
        self.to = b.time;
    }

    fn add(&mut self, sample: TimeSample) {
        match self.previous.replace(sample) {
            None => (self.from, self.to) = (sample.time, sample.time),
            Some(outside) if self.samples == 0 => {
                let edge = interpolate(outside, sample, self.from);
                self.from = edge.time;
                self.cover(edge, sample);
            }
            Some(previous) => self.cover(previous, sample),
        }
        self.samples = self.samples.saturating_add(1);
    }

    fn mean(&self) -> Option<f64> {
        let last = self.previous.filter(|_| self.samples > 0)?;
        Some(if self.from == self.to { last.value } else { self.sum / span(self.from, self.to) + 0.0 })
    }
}

/// The state of an aggregator after the samples so far. Each form can be stored in the fields that files have for it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Accumulator {
    /// For `min`, `max` and `range`.
    Extremes { greatest: f64, least: f64 },
    /// For `sum` and the counts. It is -0 until a sample counts.
    Total(f64),
    /// For `first` and `last`. It is NaN until a sample counts.
    Chosen(f64),
    /// For `avg`. Once the sum has overflowed, `sum` is the mean itself.
    Mean { sum: f64, count: f64, has_overflowed: bool },
    /// For variances and standard deviations.
    Moments { sum: f64, squares: f64, count: u64 },
    /// For `twa`.
    Area(LineArea),
}

impl Accumulator {
    /// Begins a bucket at the time `edge`. `previous` is the last number before it.
    pub(crate) fn new(aggregator: Aggregator, edge: u64, previous: Option<TimeSample>) -> Accumulator {
        match aggregator {
            Min | Max | Range => Accumulator::Extremes { greatest: f64::NEG_INFINITY, least: f64::INFINITY },
            Sum | Count | CountNan | CountAll => Accumulator::Total(-0.0),
            First | Last => Accumulator::Chosen(f64::NAN),
            Avg => Accumulator::Mean { sum: 0.0, count: 0.0, has_overflowed: false },
            StdP | StdS | VarP | VarS => Accumulator::Moments { sum: 0.0, squares: 0.0, count: 0 },
            Twa => Accumulator::Area(LineArea { previous, from: edge, ..LineArea::default() }),
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, aggregator: Aggregator, samples: &[TimeSample]) {
        let numbers = samples.iter().filter(|sample| !sample.value.is_nan());
        let mut values = numbers.clone().map(|sample| sample.value);
        // A copy stays in registers.
        let mut state = *self;
        match &mut state {
            Accumulator::Extremes { greatest, least } => values.for_each(|value| {
                *greatest = if value > *greatest { value } else { *greatest };
                *least = if value < *least { value } else { *least };
            }),
            Accumulator::Total(total) => match aggregator {
                // Adding 0 turns a value of -0 into 0.
                Sum => values.for_each(|value| *total += value + 0.0),
                Count => values.for_each(|_| *total += 1.0),
                CountNan => *total += (samples.len() - values.count()) as f64,
                _ => *total += samples.len() as f64,
            },
            Accumulator::Chosen(chosen) if aggregator == Last => {
                *chosen = values.next_back().unwrap_or(*chosen)
            }
            Accumulator::Chosen(chosen) if chosen.is_nan() => *chosen = values.next().unwrap_or(f64::NAN),
            Accumulator::Chosen(_) => {}
            Accumulator::Mean { sum, count, has_overflowed } => values.for_each(|value| {
                *count += 1.0;
                if !*has_overflowed && (*sum + value).is_finite() {
                    *sum += value;
                } else {
                    let share = if std::mem::replace(has_overflowed, true) { *count - 1.0 } else { 1.0 };
                    *sum = *sum * (share / *count) + value / *count;
                }
            }),
            Accumulator::Moments { sum, squares, count } => values.for_each(|value| {
                (*sum, *squares, *count) = (*sum + value, *squares + value * value, count.saturating_add(1));
            }),
            Accumulator::Area(area) => numbers.for_each(|sample| area.add(*sample)),
        }
        *self = state;
    }

    /// Returns the last number so far, if the next bucket needs it.
    pub(crate) fn previous(&self) -> Option<TimeSample> {
        if let Accumulator::Area(area) = self { area.previous } else { None }
    }

    /// Returns the value of the bucket, or `None` if no sample has counted. `next` is the first number after the bucket, which ends
    /// at the time `edge`.
    pub(crate) fn value(&self, aggregator: Aggregator, edge: u64, next: Option<TimeSample>) -> Option<f64> {
        match *self {
            Accumulator::Extremes { greatest, least } => (least <= greatest).then_some(match aggregator {
                Min => least,
                Max => greatest,
                _ => greatest - least,
            }),
            Accumulator::Total(total) => (total.to_bits() != (-0.0f64).to_bits()).then_some(total),
            Accumulator::Chosen(value) => (!value.is_nan()).then_some(value),
            Accumulator::Mean { sum, count, has_overflowed } => {
                (count > 0.0).then(|| if has_overflowed { sum } else { sum / count })
            }
            Accumulator::Moments { sum, squares, count } => (count > 0).then(|| {
                let count = count as f64;
                let mean = sum / count;
                let spread = (squares - 2.0 * sum * sum / count + mean * mean * count) / count;
                // Rounding can leave it just below 0.
                let spread = if spread < 0.0 || count == 1.0 { 0.0 } else { spread };
                let is_of_sample = matches!(aggregator, StdS | VarS) && count > 1.0;
                let variance = if is_of_sample { spread * count / (count - 1.0) } else { spread };
                if matches!(aggregator, StdP | StdS) { variance.sqrt() } else { variance }
            }),
            Accumulator::Area(mut area) => {
                if let Some((last, next)) = area.previous.zip(next) {
                    area.cover(last, interpolate(last, next, edge));
                }
                area.mean()
            }
        }
    }
}
