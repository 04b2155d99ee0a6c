//! Sets of partitions.

/// Most partitions a keyspace can have.
pub const PARTITIONS_MAX: usize = 256;

/// A set of partition numbers as a bitmap, such as the partitions that a transaction needs or holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionSet {
    words: [u64; PARTITIONS_MAX / 64],
}

impl PartitionSet {
    /// No partition.
    pub const EMPTY: PartitionSet = PartitionSet { words: [0; PARTITIONS_MAX / 64] };

    /// Returns the set that contains only this partition.
    pub fn of(partition: usize) -> PartitionSet {
        let mut one = PartitionSet::EMPTY;
        one.insert(partition);
        one
    }

    /// Adds a partition.
    #[inline]
    pub fn insert(&mut self, partition: usize) {
        self.words[partition / 64] |= 1 << (partition % 64);
    }

    /// True if the partition is in the set.
    #[inline]
    pub fn contains(&self, partition: usize) -> bool {
        self.words[partition / 64] & (1 << (partition % 64)) != 0
    }

    /// True if every member of `other` is in the set.
    #[inline]
    pub fn contains_all(&self, other: &PartitionSet) -> bool {
        self.words.iter().zip(&other.words).all(|(mine, theirs)| mine & theirs == *theirs)
    }

    /// Returns the members that are also in `other`.
    #[must_use]
    pub fn intersection(&self, other: &PartitionSet) -> PartitionSet {
        PartitionSet { words: std::array::from_fn(|at| self.words[at] & other.words[at]) }
    }

    /// True if the sets have a member in common.
    pub fn intersects(&self, other: &PartitionSet) -> bool {
        !self.intersection(other).is_empty()
    }

    /// Adds all members of `other`.
    pub fn extend(&mut self, other: &PartitionSet) {
        self.words.iter_mut().zip(&other.words).for_each(|(mine, theirs)| *mine |= theirs);
    }

    /// True if the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    /// Members in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + use<> {
        let words = self.words.into_iter().enumerate();
        words.flat_map(|(index, word)| set_bits(word).map(move |bit| index * 64 + bit))
    }
}

/// Returns the positions of the bits that are set, from the lowest.
pub(crate) fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        (word != 0).then(|| {
            let bit = word.trailing_zeros() as usize;
            word &= word - 1;
            bit
        })
    })
}
