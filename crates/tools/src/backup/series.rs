//! A series of backups in a folder or in S3. Each is a folder named by its time, and counts once its file `complete` lists the
//! others.

use super::s3::S3Folder;
use super::{TransferOptions, connect, save};
use redoubt_config::Source;
use redoubt_fsync::sync_folder;
use redoubt_persistence::rdb::{Reader, Record};
use redoubt_store::EncodingLimits;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const NAME: &str = "backup-%Y%m%dT%H%M%S%.3fZ";
const COMPLETE: &str = "complete";

/// The place of a series.
pub(super) enum BackupStore {
    Folder(PathBuf),
    S3(Box<S3Folder>),
}

/// True if the last argument of `restore` names a series, or one backup of it.
pub(super) fn is_series(place: &str) -> bool {
    place.starts_with("s3://") || Path::new(place).is_dir()
}

fn is_backup(name: &str) -> bool {
    jiff::civil::DateTime::strptime(NAME, name).is_ok()
}

fn is_dump(file: &str) -> bool {
    let number = file.strip_prefix("dump-").and_then(|rest| rest.strip_suffix(".rdb"));
    file == "dump.rdb" || number.is_some_and(|number| number.parse::<usize>().is_ok())
}

fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn names_in(folder: &Path) -> Result<Vec<String>, String> {
    let names = fs::read_dir(folder).and_then(|all| all.map(|entry| Ok(entry?.file_name())).collect());
    let names: Vec<std::ffi::OsString> = names.map_err(at(folder))?;
    Ok(names.into_iter().filter_map(|name| name.into_string().ok()).collect())
}

impl BackupStore {
    fn open(place: &str) -> Result<BackupStore, String> {
        match place.strip_prefix("s3://") {
            Some(place) => Ok(BackupStore::S3(Box::new(S3Folder::open(place)?))),
            None => Ok(BackupStore::Folder(place.into())),
        }
    }

    /// Returns the files of all backups, complete or not, each as the name of its backup and its own. The oldest come first.
    fn list(&self) -> Result<BTreeSet<(String, String)>, String> {
        let mut files = BTreeSet::new();
        match self {
            BackupStore::S3(folder) => {
                let split =
                    |name: String| name.split_once('/').map(|(backup, file)| (backup.into(), file.into()));
                files.extend(folder.list()?.into_iter().filter_map(split));
            }
            BackupStore::Folder(folder) => {
                for backup in names_in(folder)?.into_iter().filter(|name| is_backup(name)) {
                    files.extend(
                        names_in(&folder.join(&backup))?.into_iter().map(|file| (backup.clone(), file)),
                    );
                }
            }
        }
        files.retain(|(backup, _)| is_backup(backup));
        Ok(files)
    }

    fn read(&self, name: &str) -> Result<Box<dyn Read + '_>, String> {
        Ok(match self {
            BackupStore::S3(folder) => Box::new(folder.read(name)),
            BackupStore::Folder(folder) => {
                Box::new(File::open(folder.join(name)).map_err(at(&folder.join(name)))?)
            }
        })
    }

    fn remove(&self, backup: &str, file: &str) -> Result<(), String> {
        match self {
            BackupStore::S3(folder) => folder.remove(&format!("{backup}/{file}")),
            BackupStore::Folder(folder) => {
                let path = folder.join(backup).join(file);
                fs::remove_file(&path).map_err(at(&path))?;
                // Removes the backup's folder with its last file, and fails while others are left.
                let _ = fs::remove_dir(folder.join(backup));
                Ok(())
            }
        }
    }

    /// True unless the backup is known to have no keys.
    fn may_have_keys(&self, backup: &str, files: &BTreeSet<(String, String)>) -> bool {
        files.iter().filter(|(of, file)| of == backup && is_dump(file)).any(|(_, file)| {
            let source = self.read(&format!("{backup}/{file}")).ok();
            let reader = source.and_then(|source| Reader::new(source, EncodingLimits::default()).ok());
            reader.is_none_or(|mut reader| reader.any(|record| matches!(record, Ok(Record::Key(_)) | Err(_))))
        })
    }

    /// Removes all but the `keep` newest complete backups, and incomplete ones. Those after `newest` belong to another run.
    fn prune(&self, newest: &str, written: &[String], keep: usize) -> Result<(), String> {
        let files = self.list()?;
        let older = || files.iter().filter(|(backup, _)| backup.as_str() <= newest);
        let mut complete = older().rev().filter(|(_, file)| file == COMPLETE).map(|(backup, _)| backup);
        let mut kept: Vec<&String> = complete.clone().take(keep).collect();
        let is_listed = |file: &String| files.contains(&(newest.to_owned(), file.clone()));
        if kept.first().is_none_or(|first| *first != newest) || !written.iter().all(is_listed) {
            return Err(format!("{newest} was written, and is not listed"));
        }
        // A server that has lost its data must not cost them their last backup.
        if let Some(last) = complete.find(|backup| self.may_have_keys(backup, &files))
            && !kept.contains(&last)
        {
            eprintln!("{last} is kept as well: the later backups have no keys");
            kept.push(last);
        }
        // `complete` is the first of a backup's files, so that half of one never counts.
        older()
            .filter(|(backup, _)| !kept.contains(&backup))
            .try_for_each(|(backup, file)| self.remove(backup, file))
    }

    /// Saves the data into `folder`, and from there into this store. Returns the names of the RDB files.
    fn write(
        &self,
        server: &Source,
        folder: &Path,
        backup: &str,
        options: &TransferOptions,
    ) -> Result<Vec<String>, String> {
        let paths = save::run(server, Some(&folder.join("dump.rdb").to_string_lossy()), options)?;
        let files: Vec<String> =
            paths.iter().filter_map(|path| path.rsplit('/').next()).map(str::to_owned).collect();
        let (list, part) = (folder.join(COMPLETE), folder.join("list.part"));
        let written = fs::write(&part, files.join("\n") + "\n").and_then(|()| File::open(&part)?.sync_all());
        written
            .and_then(|()| fs::rename(&part, &list))
            .and_then(|()| sync_folder(folder))
            .map_err(at(&list))?;
        match self {
            BackupStore::Folder(series) => sync_folder(series).map_err(at(series))?,
            BackupStore::S3(store) => {
                for file in &files {
                    let name = format!("{backup}/{file}");
                    store.upload(&folder.join(file), &name)?;
                    save::check(store.read(&name))?;
                }
                store.upload(&list, &format!("{backup}/{COMPLETE}"))?;
            }
        }
        Ok(files)
    }
}

/// Adds a backup to the series, removes the oldest beyond `keep`, and tells the server the time.
pub(super) fn add(
    server: &Source,
    place: &str,
    keep: usize,
    options: &TransferOptions,
) -> Result<(), String> {
    let (store, now) = (BackupStore::open(place)?, jiff::Timestamp::now());
    let backup = now.strftime(NAME).to_string();
    let folder = match &store {
        BackupStore::Folder(series) => {
            fs::create_dir_all(series).map(|()| series.join(&backup)).map_err(at(series))?
        }
        // A wrong login shows before the server is asked for its data.
        BackupStore::S3(_) => store.list().map(|_| std::env::temp_dir().join(&backup))?,
    };
    fs::create_dir(&folder).map_err(at(&folder))?;
    let written = store.write(server, &folder, &backup, options);
    if written.is_err() || matches!(store, BackupStore::S3(_)) {
        let _ = fs::remove_dir_all(&folder);
    }
    let written = written?;
    eprintln!("{}/{backup} is complete", place.trim_end_matches('/'));
    store.prune(&backup, &written, keep)?;
    let time = now.as_second().to_string();
    match connect(server).and_then(|mut client| client.set("last-backup-time", &time)) {
        Err(why) if why.refusal().is_some() => {
            eprintln!("The server keeps no time of its last backup: {why}")
        }
        Err(why) => eprintln!("The server was not told the time of its last backup: {why}"),
        Ok(()) => {}
    }
    Ok(())
}

/// One complete backup of a series.
pub(super) struct StoredBackup {
    store: BackupStore,
    /// The names of its RDB files in the store.
    pub(super) files: Vec<String>,
}

impl StoredBackup {
    /// Finds the backup that `place` names, or the newest of the series there.
    pub(super) fn find(place: &str) -> Result<StoredBackup, String> {
        let place = place.trim_end_matches('/');
        let (series, wanted) = match place.rsplit_once('/').unwrap_or((".", place)) {
            (series, name) if is_backup(name) => (if series.is_empty() { "/" } else { series }, Some(name)),
            _ => (place, None),
        };
        let store = BackupStore::open(series)?;
        let is_it =
            |(backup, file): &&(String, String)| file == COMPLETE && wanted.is_none_or(|name| name == backup);
        let present = store.list()?;
        // A backup from a clock that was ahead must not pass for the newest. A minute allows for clocks that merely differ.
        let now = (jiff::Timestamp::now() + jiff::SignedDuration::from_mins(1)).strftime(NAME).to_string();
        if let Some((future, _)) =
            present.iter().rfind(is_it).filter(|(backup, _)| wanted.is_none() && *backup > now)
        {
            return Err(format!(
                "{place}/{future} is dated in the future, so a clock was or is wrong. Name the backup to restore"
            ));
        }
        let (backup, _) = present.iter().rfind(is_it).ok_or(format!("{place} has no complete backup"))?;
        let mut list = String::new();
        let read = store.read(&format!("{backup}/{COMPLETE}"))?.take(1 << 20).read_to_string(&mut list);
        read.map_err(|error| format!("{backup}/{COMPLETE}: {error}"))?;
        let files: Vec<String> = list.split_whitespace().map(|file| format!("{backup}/{file}")).collect();
        if files.is_empty() {
            return Err(format!("{backup}/{COMPLETE} lists no file"));
        }
        let dumps = present.iter().filter(|(of, file)| of == backup && is_dump(file));
        if let Some(file) =
            dumps.map(|(_, file)| format!("{backup}/{file}")).find(|file| !files.contains(file))
        {
            return Err(format!("{backup}/{COMPLETE} does not list {file}"));
        }
        Ok(StoredBackup { store, files })
    }

    pub(super) fn read(&self, file: &str) -> Result<Box<dyn Read + '_>, String> {
        self.store.read(file)
    }
}
