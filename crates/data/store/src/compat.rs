//! Names of earlier releases that the store no longer uses.

use crate::DefragPass;

impl DefragPass {
    /// Returns false, because a snapshot keeps no pass from a value.
    #[deprecated(note = "a pass skips nothing")]
    pub fn has_skipped(&self) -> bool {
        false
    }
}
