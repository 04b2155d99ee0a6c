//! The encoding versions of `TSDB-TYPE` in which fields were added or dropped.

/// A series has its duplicate policy. A state that is one value has a flag for an empty bucket.
pub(super) const POLICY: u64 = 3;
/// The state of `avg` has a flag for an overflow.
pub(super) const OVERFLOW: u64 = 4;
/// A rule has its alignment. The state of `min`, `max` and `range` has no flag for an empty bucket.
pub(super) const ALIGNMENT: u64 = 6;
/// Only the state of `first` has a flag for an empty bucket.
pub(super) const FEWER_FLAGS: u64 = 7;
/// A series has the two limits of IGNORE.
pub(super) const IGNORE: u64 = 8;
/// A rule says whether a sample has counted in its open bucket, which may have only NaN.
pub(super) const NAN: u64 = 9;
