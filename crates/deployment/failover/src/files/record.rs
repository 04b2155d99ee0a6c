//! The users or settings of one kind of file, and the record in `dir` of what it had when this node last read it.

use super::DEFAULT;
use crate::key::hex;
use redoubt_acl::User;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Texts by the name of a user or a setting: rules, values, or digests of those.
pub(super) type ByName = BTreeMap<String, String>;

/// The start of the line for the default user. Each record has one, and bfea3006 skips it because it has no blank.
const DEFAULT_LINE: &str = "default=";

/// The values in one kind of file, and those that were read before.
#[derive(Clone, Default)]
pub(super) struct FileValues {
    pub(super) values: ByName,
    /// For each name the digests, separated by commas, of the values that are no edit. `None` without a record.
    pub(super) read: Option<ByName>,
    /// True once `mark_read` has replaced the record that was found.
    pub(super) is_recorded: bool,
    /// False for a record of bfea3006, which leaves the default user out.
    pub(super) covers_default: bool,
    /// True while changes of the record stay in memory.
    is_deferred: bool,
    record: PathBuf,
}

pub(super) fn digest(value: &str) -> String {
    hex(&Sha256::digest(value))
}

pub(super) fn rules_of(user: &User) -> String {
    String::from_utf8_lossy(&user.describe()).into_owned()
}

pub(super) fn rules_by_name(users: &[User]) -> ByName {
    users.iter().map(|user| (String::from_utf8_lossy(user.name()).into_owned(), rules_of(user))).collect()
}

/// Parses the lines of a record. Nodes of bfea3006 tell the deployment names without digests.
pub(super) fn parse_record<'l>(lines: impl Iterator<Item = &'l str>) -> ByName {
    let of_default = |line: &'l str| Some((DEFAULT, line.strip_prefix(DEFAULT_LINE)?));
    let pairs = lines.filter(|line| *line != DEFAULT_LINE);
    let pairs = pairs.map(|line| line.rsplit_once(' ').or_else(|| of_default(line)).unwrap_or((line, "")));
    pairs.map(|(name, digests)| (name.to_owned(), digests.to_owned())).collect()
}

impl FileValues {
    /// Reads the record at this path.
    pub(super) fn open(record: PathBuf, values: ByName) -> FileValues {
        let text = std::fs::read_to_string(&record).ok();
        let is_of_default = |line: &str| line.starts_with(DEFAULT_LINE) && !line.contains(' ');
        let covers_default = text.as_ref().is_none_or(|text| text.lines().any(is_of_default));
        let read = text.map(|text| parse_record(text.lines()));
        FileValues { values, read, is_recorded: false, covers_default, is_deferred: false, record }
    }

    /// Like `open`, but no first record is written before `begin_record`.
    pub(super) fn open_deferred(record: PathBuf, values: ByName) -> FileValues {
        let file = FileValues::open(record, values);
        FileValues { is_deferred: file.read.is_none(), ..file }
    }

    /// Writes the record that `open_deferred` has put off.
    pub(super) fn begin_record(&mut self) {
        if std::mem::take(&mut self.is_deferred) {
            self.read.iter().for_each(|read| write(&self.record, read));
        }
    }

    /// Returns the record of a file with these values.
    pub(super) fn digests(values: &ByName) -> ByName {
        values.iter().map(|(name, value)| (name.clone(), digest(value))).collect()
    }

    /// True if the file had this value when it was last read.
    pub(super) fn had(&self, name: &str, value: &str) -> bool {
        let digests = self.read.as_ref().and_then(|read| read.get(name));
        digests.is_some_and(|digests| digests.contains(&digest(value)))
    }

    /// Returns the names whose lines are new or have changed, with their values, and with `None` those that are gone. Without a
    /// record nothing counts as an edit.
    pub(super) fn edits(&self) -> Vec<(&str, Option<&str>)> {
        let Some(read) = &self.read else { return Vec::new() };
        let gone = read.keys().filter(|name| !self.values.contains_key(*name)).map(|name| (&**name, None));
        let changed = self.values.iter().filter(|(name, value)| !self.had(name, value));
        gone.chain(changed.map(|(name, value)| (&**name, Some(&**value)))).collect()
    }

    /// Counts the names of a `former` version of the file as gone if this one lacks them. They may be in effect, and not recorded yet.
    pub(super) fn note_gone(&mut self, former: &FileValues) {
        let names = former.values.keys().chain(former.read.iter().flat_map(ByName::keys));
        if let Some(read) = &mut self.read {
            read.extend(
                names
                    .filter(|name| !self.values.contains_key(*name))
                    .map(|name| (name.clone(), String::new())),
            );
        }
    }

    /// Returns the lines that a record of the present values has.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.values.iter().map(|(name, value)| format!("{name} {}", digest(value)))
    }

    /// Records that these values were read. For names that `keeps` chooses, the first recorded value stays no edit either.
    pub(super) fn mark_read(&mut self, values: &ByName, keeps: impl Fn(&str) -> bool) {
        let digests = |(name, value): (&String, &String)| {
            let former = self.read.as_ref().and_then(|read| read.get(name)).filter(|_| keeps(name));
            let first = former.and_then(|digests| digests.split(',').next());
            (name.clone(), first.map_or_else(|| digest(value), |first| format!("{first},{}", digest(value))))
        };
        self.store(values.iter().map(digests).collect());
        self.is_recorded = true;
    }

    /// Sets one value that is in effect already, so that it is no edit.
    pub(super) fn note(&mut self, name: &str, value: &str) {
        self.values.insert(name.into(), value.into());
        if let Some(mut read) = self.read.clone() {
            read.insert(name.into(), digest(value));
            self.store(read);
        }
    }

    fn store(&mut self, read: ByName) {
        if !self.is_deferred && (self::read(&self.record).as_ref() != Some(&read) || !self.covers_default) {
            write(&self.record, &read);
        }
        (self.read, self.covers_default) = (Some(read), true);
    }
}

pub(super) fn read(path: &Path) -> Option<ByName> {
    std::fs::read_to_string(path).ok().map(|text| parse_record(text.lines()))
}

/// Writes a record, or logs why that is not possible.
pub(super) fn write(path: &Path, read: &ByName) {
    if let Err(error) = replace(path, read) {
        tracing::warn!("{} cannot be written: {error}", path.display());
    }
}

/// Replaces a record in one step: the lines that a torn one lacks would count as edits.
fn replace(path: &Path, read: &ByName) -> std::io::Result<()> {
    let (new, others) = (path.with_extension("new"), read.iter().filter(|(name, _)| *name != DEFAULT));
    let default = [DEFAULT_LINE, read.get(DEFAULT).map_or("", |digests| digests), "\n"].concat();
    let lines = others.map(|(name, digests)| [name, " ", digests, "\n"].concat()).chain([default]);
    let mut file = std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(lines.collect::<String>().as_bytes())?;
    file.sync_all()?;
    std::fs::rename(new, path)?;
    path.parent().map_or(Ok(()), redoubt_fsync::sync_folder)
}
