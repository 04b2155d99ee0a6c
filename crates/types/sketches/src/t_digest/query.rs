//! Answers of a t-digest. Between two centroids it interpolates; a centroid of one number is that number.

use super::{Centroid, TDigest, weight};

/// Returns the weighted mean of `low` and `high`, clamped to lie between them.
fn between(low: f64, low_weight: f64, high: f64, high_weight: f64) -> f64 {
    let mean = (low * low_weight + high * high_weight) / (low_weight + high_weight);
    mean.min(high).max(low)
}

/// Returns 0.5 for a centroid of a single value, and 0 for others: the weight on each side that is not interpolated.
fn single(centroid: Centroid) -> f64 {
    if centroid.weight == 1.0 { 0.5 } else { 0.0 }
}

impl TDigest {
    /// Least number, NaN if there is none.
    pub fn min(&self) -> f64 {
        if self.is_empty() { f64::NAN } else { self.min }
    }

    /// Greatest number, NaN if there is none.
    pub fn max(&self) -> f64 {
        if self.is_empty() { f64::NAN } else { self.max }
    }

    /// Returns the estimated value below which this fraction (0 to 1) of the values lies; NaN if the digest is empty.
    pub fn quantile(&self, part: f64) -> f64 {
        let centroids = self.seen();
        let (first, last) = match centroids {
            [] => return f64::NAN,
            [only] => return only.mean,
            [first, .., last] => (*first, *last),
        };
        let total = weight(centroids);
        let index = part * total;
        if index < 1.0 {
            return self.min;
        }
        if first.weight > 1.0 && index < first.weight / 2.0 {
            return self.min + (index - 1.0) / (first.weight / 2.0 - 1.0) * (first.mean - self.min);
        }
        if index > total - 1.0 {
            return self.max;
        }
        if last.weight > 1.0 && total - index <= last.weight / 2.0 {
            return self.max - (total - index - 1.0) / (last.weight / 2.0 - 1.0) * (self.max - last.mean);
        }
        let mut before = first.weight / 2.0;
        for (left, right) in centroids.iter().zip(&centroids[1..]) {
            let distance = (left.weight + right.weight) / 2.0;
            if before + distance > index {
                return inside(*left, *right, index - before, before + distance - index);
            }
            before += distance;
        }
        self.max
    }

    /// Returns the estimated fraction (0 to 1) of the values below `value`, with half of those equal to it; NaN if it
    /// is empty.
    pub fn cdf(&self, value: f64) -> f64 {
        let centroids = self.seen();
        let (first, last) = match centroids {
            [] => return f64::NAN,
            [first, ..] => (*first, centroids[centroids.len() - 1]),
        };
        if value < self.min {
            return 0.0;
        }
        if value > self.max {
            return 1.0;
        }
        if centroids.len() == 1 {
            let width = self.max - self.min;
            return if width == 0.0 { 0.5 } else { (value - self.min) / width };
        }
        let total = weight(centroids);
        if value < first.mean {
            if value == self.min {
                return 0.5 / total;
            }
            let part = (value - self.min) / (first.mean - self.min);
            return (1.0 + part * (first.weight / 2.0 - 1.0)) / total;
        }
        if value > last.mean {
            if value == self.max {
                return 1.0 - 0.5 / total;
            }
            let part = (self.max - value) / (self.max - last.mean);
            return 1.0 - (1.0 + part * (last.weight / 2.0 - 1.0)) / total;
        }
        below(centroids, value, total)
    }

    /// Count of the numbers less than a value, with half of those that equal it: -1 below all of them, their number above
    /// them, -2 if there is none.
    pub fn rank(&self, value: f64) -> i64 {
        self.rank_by(value, value < self.min, value > self.max, |below, _| below)
    }

    /// As `rank`, counted from the greatest number down.
    pub fn reverse_rank(&self, value: f64) -> i64 {
        self.rank_by(value, value > self.max, value < self.min, |below, total| total - below)
    }

    fn rank_by(&self, value: f64, is_before: bool, is_behind: bool, count: fn(f64, f64) -> f64) -> i64 {
        let total = self.len();
        match (is_before, is_behind) {
            _ if self.is_empty() => -2,
            (true, _) => -1,
            (_, true) => total as i64,
            // A half is rounded down.
            _ => (count(self.cdf(value) * total, total) - 0.5).ceil() as i64,
        }
    }

    /// Number of this rank, from 0 on; infinite behind the last one, NaN if there is none.
    pub fn by_rank(&self, rank: u64) -> f64 {
        match self.len() {
            0.0 => f64::NAN,
            total if rank as f64 >= total => f64::INFINITY,
            total => self.quantile(rank as f64 / total),
        }
    }

    /// As `by_rank`, counted from the greatest number down.
    pub fn by_reverse_rank(&self, rank: u64) -> f64 {
        match self.len() {
            0.0 => f64::NAN,
            total if rank as f64 >= total => f64::NEG_INFINITY,
            total => self.quantile((total - rank as f64 - 1.0) / total),
        }
    }

    /// Mean of the numbers between two quantiles; NaN if there is none.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let centroids = self.seen();
        let total = weight(centroids);
        let (from, to) = ((total * low).floor(), (total * high).ceil());
        let (mut before, mut sum, mut count) = (0.0, 0.0, 0.0);
        for centroid in centroids {
            let cut = (from - before).max(0.0).min(centroid.weight);
            let taken = (to - before).max(0.0).min(centroid.weight - cut);
            sum += centroid.mean * taken;
            count += taken;
            before += centroid.weight;
            if before >= to {
                break;
            }
        }
        sum / count
    }
}

/// Interpolates the value between two centroids, at a weight of `behind` after the left one and `ahead` before the
/// right one.
fn inside(left: Centroid, right: Centroid, behind: f64, ahead: f64) -> f64 {
    if left.weight == 1.0 && behind < 0.5 {
        return left.mean;
    }
    if right.weight == 1.0 && ahead <= 0.5 {
        return right.mean;
    }
    between(left.mean, ahead - single(right), right.mean, behind - single(left))
}

/// Returns the estimated fraction of the values that are below `value`, which lies between the first and the last mean.
fn below(centroids: &[Centroid], value: f64, total: f64) -> f64 {
    let mut before = 0.0;
    for (at, (left, right)) in centroids.iter().zip(&centroids[1..]).enumerate() {
        if left.mean == value {
            let equal = centroids[at..].iter().take_while(|centroid| centroid.mean == value);
            let equal: f64 = equal.map(|centroid| centroid.weight).sum();
            return (before + equal / 2.0) / total;
        }
        if left.mean <= value && value < right.mean {
            if left.weight == 1.0 && right.weight == 1.0 {
                return (before + 1.0) / total;
            }
            let (behind, ahead) = (single(*left), single(*right));
            let spread = (left.weight + right.weight) / 2.0 - behind - ahead;
            let part = spread * (value - left.mean) / (right.mean - left.mean);
            return (before + left.weight / 2.0 + behind + part) / total;
        }
        before += left.weight;
    }
    1.0 - 0.5 / total
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(numbers: &[f64]) -> TDigest {
        let mut digest = TDigest::new(100, 1 << 20).expect("it is small");
        numbers.iter().for_each(|number| digest.add(*number));
        digest
    }

    /// As Redis 8.2 answers.
    #[test]
    fn few_numbers_are_answered_exactly() {
        let digest = digest(&[3.0, 1.0, 4.0, 2.0]);
        let values = [0.0, 1.0, 1.5, 2.0, 4.0, 5.0];
        assert_eq!(values.map(|value| digest.cdf(value)), [0.0, 0.125, 0.25, 0.375, 0.875, 1.0]);
        assert_eq!(values.map(|value| digest.rank(value)), [-1, 0, 1, 1, 3, 4]);
        assert_eq!(values.map(|value| digest.reverse_rank(value)), [4, 3, 3, 2, 0, -1]);
        let parts = [0.0, 0.1, 0.25, 0.5, 0.75, 1.0];
        assert_eq!(parts.map(|part| digest.quantile(part)), [1.0, 1.0, 2.0, 3.0, 4.0, 4.0]);
        assert_eq!([0, 3, 4].map(|rank| digest.by_rank(rank)), [1.0, 4.0, f64::INFINITY]);
        assert_eq!([0, 3, 4].map(|rank| digest.by_reverse_rank(rank)), [4.0, 1.0, f64::NEG_INFINITY]);
        assert_eq!((digest.min(), digest.max(), digest.trimmed_mean(0.1, 0.9)), (1.0, 4.0, 2.5));
    }

    /// A part that is not exact must not move a half.
    #[test]
    fn halves_of_a_rank_are_rounded_down() {
        let digest = digest(&[3.0, 1.0, 5.0, 2.0, 4.0]);
        assert_eq!([1.0, 2.0, 3.0, 4.0, 5.0].map(|value| digest.rank(value)), [0, 1, 2, 3, 4]);
        assert_eq!([1.0, 2.0, 3.0, 4.0, 5.0].map(|value| digest.reverse_rank(value)), [4, 3, 2, 1, 0]);
    }

    #[test]
    fn an_empty_digest_has_no_answers_and_a_single_number_is_its_own() {
        let empty = digest(&[]);
        let answers = [empty.min(), empty.max(), empty.quantile(0.5), empty.cdf(1.0), empty.by_rank(0)];
        assert!(answers.iter().all(|answer| answer.is_nan()));
        assert!(empty.trimmed_mean(0.0, 1.0).is_nan() && empty.rank(1.0) == -2);
        let one = digest(&[5.0]);
        assert_eq!(
            (one.quantile(0.5), one.cdf(5.0), one.rank(5.0), one.trimmed_mean(0.0, 1.0)),
            (5.0, 0.5, 0, 5.0)
        );
    }

    #[test]
    fn quantiles_of_many_numbers_are_close() {
        let numbers: Vec<f64> = (0..100_000u32).map(|number| f64::from(number * 7919 % 100_000)).collect();
        let digest = digest(&numbers);
        for (part, tolerance) in [(0.001, 20.0), (0.01, 100.0), (0.5, 1500.0), (0.99, 100.0), (0.999, 20.0)] {
            let found = digest.quantile(part);
            assert!((found - part * 100_000.0).abs() < tolerance, "{part}: {found}");
            assert!((digest.cdf(found) - part).abs() < 0.0005, "{part}");
        }
    }
}
