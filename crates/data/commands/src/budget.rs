//! Estimates of time, with which handlers announce their work to the budget of their call.

pub(crate) use redoubt_budget::CallBudget;

/// Estimated time for an element that is looked up, added, removed or sorted, nanoseconds.
pub(crate) const LOOK_UP_NS: u64 = 100;
/// Estimated time for an element that is read in order and replied, nanoseconds.
pub(crate) const READ_NS: u64 = 25;
/// Estimated time for an element that is only compared, nanoseconds.
pub(crate) const COMPARE_NS: u64 = 10;
/// Bytes of a string that take as long to count or combine as one look-up.
pub(crate) const BYTES_PER_LOOK_UP: usize = 128;
