//! Takes the rights of other users from the data files that a start finds. Redis and earlier builds leave those rights to the umask.

use crate::snapshot::KEPT_FOLDER;
use redoubt_config::Values;

/// Makes the snapshot, the append-only files, the kept snapshots and their copies that were set aside private. The folder `dir` and its
/// other files stay as they are, because they may not be the server's.
pub fn make_files_private(values: &Values) {
    let own = [&*values.snapshot.dbfilename, &values.appenddirname, &values.appendfilename, KEPT_FOLDER];
    let is_own = |name: &str| own.contains(&name.split(".set-aside-").next().unwrap_or(name));
    // The loader reports a folder that cannot be read.
    let entries = std::fs::read_dir(&values.dir).into_iter().flatten().flatten();
    for path in
        entries.filter(|entry| entry.file_name().to_str().is_some_and(is_own)).map(|entry| entry.path())
    {
        if let Err(error) = redoubt_fsync::make_private(&path) {
            tracing::warn!("{} has data, and stays readable by other users: {error}", path.display());
        }
    }
}
