//! Append-only files that a folder has under other names than the settings say: `appendfilename` or `appenddirname` was
//! changed, and the data are still where they were.

use super::Directory;
use crate::disk::Folder;
use std::io;
use std::sync::Arc;

/// Returns all readable, non-empty append-only files under other names, in no order. A name that only extends the
/// configured one (`appendonlydir.bak`) counts as a backup.
///
/// # Errors
/// When the folder cannot be read.
pub fn find_others(root: &Arc<dyn Folder>, file_name: &str, folder_name: &str) -> io::Result<Vec<Directory>> {
    let mut found = Vec::new();
    let open = |file: &str, folder: &str| Directory::open(Arc::clone(root), file, folder).ok();
    for name in root.names()? {
        if is_variant_of(&name, folder_name) {
            continue;
        }
        let Ok(folder) = root.subfolder(&name) else {
            let is_single =
                name.ends_with(".aof") && !name.starts_with("temp-") && !is_variant_of(&name, file_name);
            found.extend(is_single.then(|| open(&name, folder_name)).flatten());
            continue;
        };
        // A folder that may not be read is none of ours.
        let names = folder.names().unwrap_or_default();
        for file in names.iter().filter_map(|name| name.strip_suffix(".manifest")) {
            let is_configured = name == folder_name && file == file_name;
            if !is_configured && !file.starts_with("temp-") && !is_variant_of(file, file_name) {
                found.extend(open(file, &name));
            }
        }
    }
    found.retain(|directory| directory.state().is_ok_and(|state| state.is_some()));
    Ok(found)
}

/// True if `name` is the configured name with an addition before or after its extension.
fn is_variant_of(name: &str, configured: &str) -> bool {
    let stem = configured.rsplit_once('.').map_or(configured, |(stem, _)| stem);
    let rest = name.strip_prefix(stem).filter(|_| name != configured);
    rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_alphanumeric()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::Disk;

    #[test]
    fn files_under_former_names_are_found_and_copies_are_not() {
        let root = Disk::new(1).root();
        for (folder, file) in [
            ("appendonlydir", "appendonly.aof"),
            ("appendonlydir", "old.aof"),
            ("former", "appendonly.aof"),
            ("appendonlydir.bak", "appendonly.aof"),
            ("appendonlydir", "appendonly.aof.bak"),
        ] {
            let mut directory = Directory::open(Arc::clone(&root), file, folder).unwrap();
            directory.begin_incremental().unwrap();
        }
        for name in ["single.aof", "appendonly-2.aof", "dump.rdb"] {
            root.create(name).unwrap().write_all(b"x").unwrap();
        }
        let found = find_others(&root, "appendonly.aof", "appendonlydir").unwrap();
        let mut names: Vec<String> = found.iter().map(Directory::place).collect();
        names.sort();
        assert_eq!(names, ["appendonlydir/old.aof", "former/appendonly.aof", "single.aof"]);
    }
}
