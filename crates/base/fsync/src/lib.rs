//! Creates files and folders that are private to the process's user and group, and makes the names in a folder durable.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{ErrorKind, Result};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The rights of all users but the owner and the group.
const OTHERS: u32 = 0o007;

/// Returns the options for a file with data. If they create it, other users get no rights, whatever the umask is.
#[must_use]
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o666 & !OTHERS);
    options
}

/// Like `private_file`, for a folder.
#[must_use]
pub fn private_folder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o777 & !OTHERS);
    builder
}

/// Takes the rights of other users from an existing file or folder.
///
/// # Errors
/// Any error of the file system, as for a file of another user.
pub fn make_private(path: &Path) -> Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS == 0 {
        Ok(())
    } else {
        fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
    }
}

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
