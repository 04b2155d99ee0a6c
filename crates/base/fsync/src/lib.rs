//! Makes the names in a folder durable, as far as its file system can.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

use std::io::{ErrorKind, Result};
use std::path::Path;

/// Syncs a folder. Some network file systems have no such operation, and Redis runs on them too.
///
/// # Errors
/// Any other error of the file system.
pub fn sync_folder(folder: impl AsRef<Path>) -> Result<()> {
    const EBADF: i32 = 9;
    std::fs::File::open(folder)?.sync_all().or_else(|error| {
        let is_unsupported = matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
            || error.raw_os_error() == Some(EBADF);
        if is_unsupported { Ok(()) } else { Err(error) }
    })
}
