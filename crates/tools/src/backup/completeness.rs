//! Decides whether some files are all the files of one backup. No I/O.

use super::shard_files::{FileOrigin, SLOTS};
use redoubt_client::remote::slot_of;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Slots with keys that each file without a label needs, before a range without keys counts as a missing file.
const SLOTS_FOR_EVIDENCE: usize = 100;

/// The remedy for a backup that has lost a file.
pub(super) const PARTIAL_HINT: &str = "--partial restores the files that are left";

/// The name and origin of a file, and a sample of its keys.
#[derive(Default)]
pub(super) struct FileSummary {
    pub(super) name: String,
    pub(super) origin: FileOrigin,
    /// The lowest hash of a key in each slot.
    pub(super) slots: BTreeMap<u16, u64>,
}

impl FileSummary {
    pub(super) fn add_key(&mut self, db: u64, key: &[u8]) {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((db, key));
        let lowest = self.slots.entry(slot_of(key)).or_insert(hash);
        *lowest = hash.min(*lowest);
    }
}

/// Fails if a file of the backup is missing, is there twice, or is of another backup.
pub(super) fn check(files: &[FileSummary]) -> Result<(), String> {
    check_kinship(files)?;
    let labels = || files.iter().filter_map(|file| file.origin.label.as_ref());
    let count = labels().next().map_or(0, |label| label.count);
    match (1..=count).find(|number| labels().all(|label| label.number != *number)) {
        Some(number) => {
            Err(format!("file {number} of {count} is missing beside {}. {PARTIAL_HINT}", files[0].name))
        }
        None => Ok(()),
    }
}

/// Fails if a file is there twice, or is of another backup.
pub(super) fn check_kinship(files: &[FileSummary]) -> Result<(), String> {
    let Some((first, label)) = files.iter().find_map(|file| Some((&file.name, file.origin.label.as_ref()?)))
    else {
        return check_contents(files);
    };
    let mut seen = BTreeMap::new();
    for FileSummary { name, origin, .. } in files {
        let own = origin.label.as_ref().filter(|own| own.backup == label.backup);
        let own = own.ok_or_else(|| format!("{first} and {name} are files of different backups"))?;
        if let Some(other) = seen.insert(own.number, name) {
            return Err(format!("{other} and {name} are files of the same shard"));
        }
    }
    Ok(())
}

/// Checks files without labels, as earlier versions wrote them, for signs that they do not belong together.
fn check_contents(files: &[FileSummary]) -> Result<(), String> {
    let (mut shards, mut keys) = (BTreeMap::new(), BTreeMap::new());
    for FileSummary { name, origin, slots } in files {
        if origin.cluster != files[0].origin.cluster {
            return Err(format!("{} and {name} are files of different clusters", files[0].name));
        }
        let twin = origin.shard.as_ref().and_then(|shard| shards.insert(shard, name));
        if let Some(other) = twin.or_else(|| slots.iter().find_map(|key| keys.insert(key, name))) {
            return Err(format!("{other} and {name} have the same shard or the same keys"));
        }
    }
    Ok(())
}

/// Looks for a missing last file where neither a label nor a list gives their number. Keys spread evenly over the slots, so
/// a range without keys of half a shard's size gives it away.
pub(super) fn check_coverage(files: &[FileSummary]) -> Result<(), String> {
    if files.iter().any(|file| file.origin.label.is_some()) {
        return Ok(());
    }
    eprintln!("This backup does not record how many files it has. {} were found.", files.len());
    if files.iter().any(|file| file.slots.len() < SLOTS_FOR_EVIDENCE) {
        return Ok(());
    }
    let used: BTreeSet<usize> =
        files.iter().flat_map(|file| file.slots.keys().map(|slot| usize::from(*slot))).collect();
    let mut first = 0;
    for next in used.into_iter().chain([SLOTS]) {
        if next - first > SLOTS / (files.len() + 1) / 2 {
            return Err(format!(
                "no file has a key in the slots {first} to {}, so a file seems to be missing. If none is, or to restore the others, add --partial",
                next - 1
            ));
        }
        first = next + 1;
    }
    Ok(())
}
