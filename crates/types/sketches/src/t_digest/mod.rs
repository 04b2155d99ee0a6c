//! t-digests: quantiles of many numbers. Numbers are joined to centroids, which are small at both ends and large in the middle.
//! Algorithm: Ted Dunning, "Computing extremely accurate quantiles using t-digests", the merging variant.

mod query;
mod unmerged;

use crate::{Refusal, within};
use std::f64::consts::TAU;
use std::sync::OnceLock;
use unmerged::UnmergedCentroids;

/// Most observations of a digest, as in Redis. No centroid weighs more.
pub const WEIGHT_MAX: f64 = i64::MAX as f64;

/// A centroid of a t-digest: the mean and count of a cluster of observations.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Centroid {
    /// Their mean.
    pub mean: f64,
    /// Their number.
    pub weight: f64,
}

impl Centroid {
    /// Repairs a weight beyond `WEIGHT_MAX`, which earlier versions let merges reach. Returns true if it was.
    pub fn repair(&mut self) -> bool {
        let is_too_heavy = self.weight > WEIGHT_MAX;
        if is_too_heavy {
            self.weight = WEIGHT_MAX;
        }
        is_too_heavy
    }
}

/// A t-digest: centroids that summarize many numbers, for estimating their quantiles.
///
/// Numbers are gathered, and joined when there is no room for more. Whoever reads sees them joined, but nothing that is
/// kept changes by that: copies that get the same numbers stay alike whether they are read or not.
#[derive(Clone, Debug)]
pub struct TDigest {
    compression: u64,
    min: f64,
    max: f64,
    /// Times that numbers were joined.
    joins: u64,
    /// Joined centroids in ascending order.
    joined: Vec<Centroid>,
    /// Numbers that came since.
    gathered: UnmergedCentroids,
    /// The centroids as readers see them, if there are gathered numbers and somebody has read since they came.
    seen: OnceLock<Box<[Centroid]>>,
}

/// Returns the maximum number of centroids and unmerged values of a digest with this compression; `None` on overflow.
fn capacity(compression: u64) -> Option<u64> {
    compression.checked_mul(6)?.checked_add(10)
}

fn weight(centroids: &[Centroid]) -> f64 {
    centroids.iter().map(|centroid| centroid.weight).sum()
}

/// Sorts centroids. Of equal means those that came first are first, whenever they were joined or written to a file.
fn sort(centroids: &mut [Centroid]) {
    centroids.sort_by(|a, b| a.mean.total_cmp(&b.mean));
}

/// Joins centroids, which are in ascending order, as far as the compression allows.
fn join(centroids: &mut Vec<Centroid>, compression: u64) {
    let total = weight(centroids);
    let scale = compression as f64 / (TAU * total * total.ln());
    let is_small = |weight: f64, share: f64| weight * scale <= share * (1.0 - share);
    let (mut last, mut before) = (0, 0.0);
    for at in 1..centroids.len() {
        let next = centroids[at];
        let current = &mut centroids[last];
        let together = current.weight + next.weight;
        if is_small(together, before / total) && is_small(together, (before + together) / total) {
            current.weight = together.min(WEIGHT_MAX);
            let step = (next.mean - current.mean) * next.weight / together;
            let halves = current.mean / 2.0 + next.mean / 2.0;
            // Numbers near the ends of the range are too far apart for a difference.
            current.mean = if step.is_finite() { current.mean + step } else { halves };
        } else {
            before += current.weight;
            last += 1;
            centroids[last] = next;
        }
    }
    centroids.truncate(last + 1);
}

impl TDigest {
    /// An empty digest. A higher compression is more exact and takes more memory.
    ///
    /// # Errors
    /// `TooLarge` where it could take more than `limit` bytes.
    pub fn new(compression: u64, limit: usize) -> Result<TDigest, Refusal> {
        let each = size_of::<Centroid>() as u64;
        within(capacity(compression).and_then(|capacity| capacity.checked_mul(each)), limit)?;
        Ok(TDigest {
            compression,
            min: f64::MAX,
            max: f64::MIN,
            joins: 0,
            joined: Vec::new(),
            gathered: UnmergedCentroids::default(),
            seen: OnceLock::new(),
        })
    }

    /// Builds a digest from the contents of a file: the merged centroids in ascending order, followed by `gathered`
    /// unmerged ones. `None` if the parts are inconsistent.
    pub fn from_centroids(
        compression: u64,
        range: (f64, f64),
        joins: u64,
        mut centroids: Vec<Centroid>,
        gathered: usize,
    ) -> Option<TDigest> {
        let joined = centroids.len().checked_sub(gathered)?;
        // Centroids that are too heavy to be joined may outnumber the capacity.
        let is_sound = |centroid: &Centroid| centroid.weight > 0.0 && centroid.weight <= WEIGHT_MAX;
        if compression == 0 || capacity(compression).is_none() || !centroids.iter().all(is_sound) {
            return None;
        }
        let mut gathered = UnmergedCentroids::default();
        centroids.drain(joined..).for_each(|centroid| gathered.push(centroid));
        centroids.shrink_to_fit();
        let ((min, max), joined) = (range, centroids);
        Some(TDigest { compression, min, max, joins, joined, gathered, seen: OnceLock::new() })
    }

    /// Compression it was made with.
    pub fn compression(&self) -> u64 {
        self.compression
    }

    /// Returns the maximum number of centroids and unmerged values that the digest holds.
    pub fn capacity(&self) -> u64 {
        capacity(self.compression).expect("checked when it was made")
    }

    /// Returns how many times buffered values have been merged into the centroids.
    pub fn joins(&self) -> u64 {
        self.joins
    }

    /// Returns the merged centroids, without the buffered values.
    pub fn joined(&self) -> &[Centroid] {
        &self.joined
    }

    /// Returns the buffered values that are not merged yet, as centroids.
    pub fn gathered(&self) -> impl ExactSizeIterator<Item = Centroid> {
        self.gathered.iter()
    }

    /// Returns the number of values that were added: the total weight.
    pub fn len(&self) -> f64 {
        weight(&self.joined) + self.gathered.weight()
    }

    /// Returns true if there are no numbers.
    pub fn is_empty(&self) -> bool {
        self.nodes() == 0
    }

    /// Returns the stored minimum and maximum. In an empty digest the minimum is the greater one.
    pub fn range(&self) -> (f64, f64) {
        (self.min, self.max)
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        let seen = self.seen.get().map_or(0, |seen| seen.len());
        (self.joined.capacity() + seen) * size_of::<Centroid>() + self.gathered.mem_usage()
    }

    /// Forgets all numbers.
    pub fn clear(&mut self) {
        (self.min, self.max, self.joins) = (f64::MAX, f64::MIN, 0);
        (self.joined, self.gathered) = (Vec::new(), UnmergedCentroids::default());
        self.seen.take();
    }

    /// Adds a finite number.
    #[inline]
    pub fn add(&mut self, value: f64) {
        self.add_centroid(Centroid { mean: value, weight: 1.0 });
        self.min = self.min.min(value);
        self.max = self.max.max(value);
    }

    /// Number of centroids and gathered numbers.
    #[inline]
    fn nodes(&self) -> usize {
        self.joined.len() + self.gathered.len()
    }

    #[inline]
    fn add_centroid(&mut self, centroid: Centroid) {
        if self.seen.get().is_some() {
            self.seen.take();
        }
        let most = self.capacity() as usize - 1;
        if self.nodes() >= most {
            self.settle();
        }
        self.gathered.reserve(most.saturating_sub(self.joined.len()));
        self.gathered.push(centroid);
    }

    /// Merges the buffered values into the centroids. A single value stays as it is.
    pub fn settle(&mut self) {
        if self.gathered.len() > 0 && self.nodes() > 1 {
            let mut centroids = self.in_order();
            join(&mut centroids, self.compression);
            centroids.shrink_to_fit();
            self.joined = centroids;
            self.gathered.clear();
            self.joins += 1;
            self.seen.take();
        }
    }

    /// All centroids in ascending order, those that are yet to be joined among them.
    pub fn in_order(&self) -> Vec<Centroid> {
        let mut centroids = Vec::with_capacity(self.nodes());
        centroids.extend_from_slice(&self.joined);
        self.gathered.append_to(&mut centroids);
        sort(&mut centroids);
        centroids
    }

    /// Returns the centroids that queries use, with the buffered values merged into a cached copy.
    fn seen(&self) -> &[Centroid] {
        if self.gathered.len() == 0 {
            return &self.joined;
        }
        self.seen.get_or_init(|| {
            let mut centroids = self.in_order();
            join(&mut centroids, self.compression);
            centroids.into_boxed_slice()
        })
    }

    /// Adds the numbers of another digest.
    pub fn merge(&mut self, other: &TDigest) {
        self.settle();
        other.seen().iter().for_each(|centroid| self.add_centroid(*centroid));
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    fn digest(compression: u64, numbers: impl IntoIterator<Item = u32>) -> TDigest {
        let mut digest = TDigest::new(compression, LIMIT).expect("it is small");
        numbers.into_iter().for_each(|number| digest.add(f64::from(number)));
        digest
    }

    /// As Redis 8.2 has them after TDIGEST.ADD of 0 to 9 with a compression of 1, and of 0 to 49 with one of 10.
    #[test]
    fn numbers_are_joined_as_redis_does() {
        let joined = |compression, count| {
            let mut digest = digest(compression, 0..count);
            digest.settle();
            digest.joined().iter().map(|centroid| (centroid.mean, centroid.weight)).collect::<Vec<_>>()
        };
        assert_eq!(joined(1, 10), [(0.0, 1.0), (4.5, 8.0), (9.0, 1.0)]);
        let expected = [(0.0, 1.0), (1.5, 2.0), (5.5, 6.0), (17.5, 18.0), (34.0, 15.0), (44.0, 5.0)];
        assert_eq!(joined(10, 50)[..6], expected);
    }

    #[test]
    fn memory_is_bounded_and_taken_as_needed() {
        let few = digest(100, 0..4);
        assert!(few.mem_usage() <= 4 * size_of::<Centroid>());
        let many = digest(100, 0..100_000);
        assert!(many.mem_usage() <= many.capacity() as usize * size_of::<Centroid>());
        assert_eq!(many.len(), 100_000.0);
        assert!(TDigest::new(u64::MAX, LIMIT).is_err() && TDigest::new(1 << 40, LIMIT).is_err());
    }

    #[test]
    fn a_copy_by_way_of_a_file_stays_alike_though_one_is_read() {
        for numbers in [3, 600, 2000] {
            let mut one = digest(100, (0..numbers).map(|number| number * 7919 % 1000));
            let gathered = one.gathered().len();
            let copy = TDigest::from_centroids(100, one.range(), one.joins(), one.in_order(), gathered);
            let mut copy = copy.expect("it is one");
            assert_eq!(one.quantile(0.5), copy.quantile(0.5));
            for number in 0..3000 {
                one.add(f64::from(number % 500));
                copy.add(f64::from(number % 500));
                if number % 100 == 0 {
                    one.quantile(0.1);
                }
            }
            one.settle();
            copy.settle();
            assert_eq!((one.joined(), one.joins()), (copy.joined(), copy.joins()), "{numbers}");
        }
    }

    #[test]
    fn the_ends_of_the_range_do_no_harm() {
        let mut digest = TDigest::new(1, LIMIT).expect("it is small");
        (0..100).for_each(|number| digest.add(if number % 2 == 0 { f64::MAX } else { f64::MIN }));
        digest.settle();
        assert!(digest.joined().iter().all(|centroid| centroid.mean.is_finite()));
    }
}
