//! File operations that the tools share.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Returns the folder that a file is in.
pub(crate) fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs the folder of a file, so that the file's name survives a power cut.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    redoubt_fsync::sync_folder(folder_of(path))
}

/// Returns `path` if nothing has that name, or else the first free one of `path.1`, `path.2` and so on.
pub(crate) fn unused_name(path: &Path) -> PathBuf {
    let numbered = (1u64..).map(|number| path.with_added_extension(number.to_string()));
    let mut names = std::iter::once(path.to_owned()).chain(numbered);
    names
        .find(|name| name.symlink_metadata().is_err())
        .expect("a folder has fewer files than there are numbers")
}

/// Creates a file in the temporary folder that is gone once it is closed.
pub(crate) fn nameless_file() -> io::Result<File> {
    let path = unused_name(&std::env::temp_dir().join(format!("redoubt-input-{}", std::process::id())));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path).map(|()| file)
}
