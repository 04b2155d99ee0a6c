//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::process::{OPEN_FILES, files_reserved};
use std::sync::atomic::Ordering::Relaxed;

/// Returns the number of files that a node may open beyond those for this many clients and its reserve.
#[must_use]
#[deprecated(note = "forwarded clients need no files of their own")]
pub fn spare_files(clients: u64) -> u64 {
    match OPEN_FILES.load(Relaxed) {
        0 => u64::MAX,
        limit => limit.saturating_sub(clients + files_reserved(true)),
    }
}
