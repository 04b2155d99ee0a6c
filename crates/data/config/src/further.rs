//! The typed settings that the released [`Values`](crate::Values) has no field for, and can gain none.

use crate::Config;
use std::time::Duration;

/// A typed copy of further settings. Each new setting that code reads gets its field here.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FurtherValues {
    /// `busy-reply-threshold`.
    pub busy_reply_threshold: Duration,
    /// `ha-follow-users`.
    pub follows_users: bool,
    /// True if `cluster-auto-rebalance` is `yes`, which also holds in a cluster that was made by hand.
    pub always_rebalances: bool,
}

impl Config {
    /// Returns a typed copy of the settings that `values` lacks.
    #[must_use]
    #[doc(hidden)]
    pub fn further_values(&self) -> FurtherValues {
        FurtherValues {
            busy_reply_threshold: Duration::from_millis(self.number("busy-reply-threshold")),
            follows_users: self.flag("ha-follow-users"),
            always_rebalances: self.choice("cluster-auto-rebalance") == "yes",
        }
    }
}
