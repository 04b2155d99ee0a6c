//! Keeps bytes that a start could not use, as `NAME.set-aside-N`. Files with the same number were set aside together.

use super::Folder;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Seek, SeekFrom};

const INFIX: &str = ".set-aside-";
/// A folder keeps so many of the newest sets, and so many of the largest: small torn ends must not displace a whole file.
const KEPT: usize = 3;

/// Renames these files, and returns their new names.
///
/// # Errors
/// The error of the file system. Each file then has one of its two names.
pub fn files(folder: &dyn Folder, names: &[String]) -> io::Result<Vec<String>> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let number = next_number(folder)?;
    let kept: Vec<String> = names.iter().map(|name| format!("{name}{INFIX}{number}")).collect();
    names.iter().zip(&kept).try_for_each(|(name, kept)| folder.rename(name, kept))?;
    folder.sync()?;
    prune(folder).map(|()| kept)
}

/// Copies a file from byte `from` on, and returns the name of the copy once that is durable.
///
/// # Errors
/// The error of the file system.
pub fn copy(folder: &dyn Folder, name: &str, from: u64) -> io::Result<String> {
    let kept = format!("{name}{INFIX}{}", next_number(folder)?);
    let mut source = folder.read(name)?;
    source.seek(SeekFrom::Start(from))?;
    let mut file = folder.create(&kept)?;
    if let Err(error) = io::copy(&mut source, &mut file).and_then(|_| file.sync()) {
        // The original is unchanged.
        let _ = folder.remove(&kept);
        return Err(error);
    }
    folder.sync()?;
    prune(folder).map(|()| kept)
}

/// Returns the files that were set aside, by number.
fn sets(folder: &dyn Folder) -> io::Result<BTreeMap<u32, Vec<String>>> {
    let mut sets: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for name in folder.names()? {
        if let Some(number) = name.rsplit_once(INFIX).and_then(|(_, number)| number.parse().ok()) {
            sets.entry(number).or_default().push(name);
        }
    }
    Ok(sets)
}

fn next_number(folder: &dyn Folder) -> io::Result<u64> {
    Ok(sets(folder)?.last_key_value().map_or(1, |(number, _)| u64::from(*number) + 1))
}

fn prune(folder: &dyn Folder) -> io::Result<()> {
    let mut ranked = Vec::new();
    for (age, names) in sets(folder)?.into_values().rev().enumerate() {
        let bytes: u64 = names.iter().map(|name| folder.len(name)).sum::<io::Result<_>>()?;
        ranked.push((Reverse(bytes), age, names));
    }
    ranked.sort();
    let dropped = ranked.iter().skip(KEPT).filter(|(_, age, _)| *age >= KEPT);
    dropped.flat_map(|(.., names)| names).try_for_each(|name| folder.remove(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::Disk;

    #[test]
    fn the_newest_and_the_largest_sets_are_kept() {
        let folder = Disk::new(1).root();
        folder.create("log").unwrap().write_all(&[7; 100]).unwrap();
        for from in [90, 0, 95, 10, 20, 96, 97, 98, 99] {
            copy(&*folder, "log", from).unwrap();
        }
        assert_eq!(Vec::from_iter(sets(&*folder).unwrap().into_keys()), [2, 4, 5, 7, 8, 9]);
        assert_eq!(folder.len("log.set-aside-4").unwrap(), 90);
    }
}
