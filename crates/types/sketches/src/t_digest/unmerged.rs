//! The buffer of values that a t-digest has yet to merge.

use super::Centroid;

/// Unmerged centroids in order of arrival. Nearly all are single values, whose weight is not stored.
#[derive(Clone, Debug, Default)]
pub(super) struct UnmergedCentroids {
    means: Vec<f64>,
    /// Weights of the first centroids. All behind them are single numbers.
    weights: Vec<f64>,
}

impl UnmergedCentroids {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.means.len()
    }

    #[inline]
    pub(super) fn push(&mut self, centroid: Centroid) {
        if centroid.weight != 1.0 {
            self.weights.resize(self.means.len(), 1.0);
            self.weights.push(centroid.weight);
        }
        self.means.push(centroid.mean);
    }

    /// Makes room for one more value if the buffer is full, by doubling it, but to no more than `most` in all.
    #[inline]
    pub(super) fn reserve(&mut self, most: usize) {
        let len = self.means.len();
        if len == self.means.capacity() {
            self.means.reserve_exact(len.max(4).min(most.saturating_sub(len)).max(1));
        }
    }

    pub(super) fn clear(&mut self) {
        self.means.clear();
        self.weights = Vec::new();
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = Centroid> {
        let weight = |at| self.weights.get(at).copied().unwrap_or(1.0);
        self.means.iter().enumerate().map(move |(at, mean)| Centroid { mean: *mean, weight: weight(at) })
    }

    /// Appends all to centroids that are about to be sorted. Single numbers are sorted here, as integers, which takes less time.
    pub(super) fn append_to(&self, centroids: &mut Vec<Centroid>) {
        // Maps the bits of floats to integers of the same order, and back.
        let flip = |bits: i64| bits ^ ((bits >> 63) & i64::MAX);
        let mut singles: Vec<i64> =
            self.means[self.weights.len()..].iter().map(|mean| flip(mean.to_bits() as i64)).collect();
        singles.sort_unstable();
        centroids.extend(self.iter().take(self.weights.len()));
        centroids.extend(
            singles.into_iter().map(|bits| Centroid { mean: f64::from_bits(flip(bits) as u64), weight: 1.0 }),
        );
    }

    /// Sum of the weights.
    pub(super) fn weight(&self) -> f64 {
        self.iter().map(|centroid| centroid.weight).sum()
    }

    /// Bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        (self.means.capacity() + self.weights.capacity()) * size_of::<f64>()
    }
}
