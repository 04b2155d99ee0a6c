//! The folder of the append-only file: which files it has, and the steps that change them, each safe at every crash.
//!
//! The order within every step: new files are written and synced, their names are synced, then a manifest that names
//! them replaces the old one, and only when that will last are files removed that it does not name.

use super::Mark;
use super::manifest::{Entry, FileKind, Manifest, ManifestError};
use crate::disk::{File, Folder, Source, set_aside};
use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::time::SystemTime;

/// Longest manifest that is read, bytes.
const MANIFEST_MAX: u64 = 64 << 20;

/// The reason why an AOF directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The system did not read or write; the text says what.
    #[error("{0}: {1}")]
    Io(String, #[source] io::Error),
    /// The manifest breaks a rule.
    #[error("{file}: {error}")]
    #[expect(missing_docs, reason = "the message says it")]
    Manifest {
        file: String,
        #[source]
        error: ManifestError,
    },
}

/// Names of the files that a finished rewrite produced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewritten {
    /// The new base file.
    pub base: String,
    /// The incremental file's name, where it had a temporary one before.
    pub incremental: Option<String>,
}

/// The open folder of an append-only file, with its manifest. It adds and replaces base and incremental files in
/// crash-safe steps.
pub struct Directory {
    root: Arc<dyn Folder>,
    folder: Option<Arc<dyn Folder>>,
    file_name: String,
    folder_name: String,
    manifest: Manifest,
    /// The manifest in force may be lost in a crash: the folders are not synced. So at the beginning, when an earlier
    /// process may have left them so.
    unsettled: bool,
}

impl Directory {
    /// Opens the folder `folder_name` in `root` (`appenddirname`, `appendfilename`). Changes nothing.
    ///
    /// # Errors
    /// When the manifest cannot be read or understood.
    pub fn open(
        root: Arc<dyn Folder>,
        file_name: &str,
        folder_name: &str,
    ) -> Result<Directory, DirectoryError> {
        let folder = match root.subfolder(folder_name) {
            Ok(folder) => Some(folder),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(DirectoryError::Io(format!("can't open {folder_name}"), error)),
        };
        let mut directory = Directory {
            root,
            folder,
            file_name: file_name.into(),
            folder_name: folder_name.into(),
            manifest: Manifest::default(),
            unsettled: true,
        };
        directory.read_manifest()?;
        Ok(directory)
    }

    fn read_manifest(&mut self) -> Result<(), DirectoryError> {
        let file = self.manifest_name();
        let Some(folder) = &self.folder else { return Ok(()) };
        let mut text = Vec::new();
        let read = folder.read(&file).and_then(|source| source.take(MANIFEST_MAX).read_to_end(&mut text));
        match read {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(DirectoryError::Io(format!("can't read {file}"), error)),
            Ok(_) => {}
        }
        self.manifest = Manifest::parse(&text).map_err(|error| DirectoryError::Manifest { file, error })?;
        Ok(())
    }

    /// Takes over the single file of versions before 7: moves it into the folder as its base file. `true`: it did. A
    /// crash on the way is made good by the next call.
    ///
    /// # Errors
    /// When the system does not do it.
    pub fn upgrade(&mut self) -> Result<bool, DirectoryError> {
        let old = self.file_name.clone();
        let said = |error| DirectoryError::Io(format!("can't migrate the old append-only file {old}"), error);
        if !self.root.exists(&self.file_name).map_err(said)? {
            return Ok(false);
        }
        let only = self.manifest.base.as_ref().is_some_and(|base| base.name == self.file_name)
            && self.manifest.incremental.is_empty();
        let moved = match &self.folder {
            Some(folder) => folder.exists(&self.file_name).map_err(said)?,
            None => false,
        };
        if !self.manifest.is_empty() && (!only || moved) {
            return Ok(false);
        }
        let folder = self.make_folder().map_err(said)?;
        let base = Entry { name: self.file_name.clone(), seq: 1, kind: FileKind::Base };
        self.put(Manifest { base: Some(base), ..Manifest::default() }).map_err(said)?;
        self.settle().map_err(said)?;
        self.root.move_into(&self.file_name, &self.folder_name).map_err(said)?;
        self.root.sync().and_then(|()| folder.sync()).map_err(said)?;
        Ok(true)
    }

    /// The manifest in force.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// True if there is nothing to load.
    pub fn is_empty(&self) -> bool {
        self.manifest.is_empty()
    }

    /// True if the directory uses these file and folder names.
    pub fn is_named(&self, file_name: &str, folder_name: &str) -> bool {
        self.file_name == file_name && self.folder_name == folder_name
    }

    /// Returns the directory's name within the server's folder.
    pub fn folder_name(&self) -> &str {
        &self.folder_name
    }

    /// Returns the file name of the manifest.
    pub fn manifest_name(&self) -> String {
        format!("{}.manifest", self.file_name)
    }

    /// Opens one of its files.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn read(&self, entry: &Entry) -> io::Result<Box<dyn Source>> {
        self.folder()?.read(&entry.name)
    }

    /// Returns the size of one file, in bytes.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn len(&self, entry: &Entry) -> io::Result<u64> {
        self.folder()?.len(&entry.name)
    }

    /// Returns the total size of the base and incremental files, in bytes.
    ///
    /// # Errors
    /// The error of the file system; `NotFound` when the manifest names a file that is missing.
    pub fn total_len(&self) -> io::Result<u64> {
        self.manifest.files().map(|entry| self.len(entry)).sum()
    }

    /// Cuts a file whose end is damaged.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn truncate(&self, entry: &Entry, len: u64) -> io::Result<()> {
        let folder = self.folder()?;
        folder.truncate(&entry.name, len)?;
        folder.append(&entry.name)?.sync()
    }

    /// Returns the AOF's end position and, if known, the time of its last write; `None` if there is nothing
    /// to load. A single file from before Redis 7 counts, upgraded or not.
    ///
    /// # Errors
    /// The error of the file system; `NotFound` when the manifest names a file that is missing.
    pub fn state(&self) -> io::Result<Option<(Mark, Option<SystemTime>)>> {
        let Some(last) = self.manifest.files().last() else {
            if !self.root.exists(&self.file_name)? || self.root.subfolder(&self.file_name).is_ok() {
                return Ok(None);
            }
            let bytes = self.root.len(&self.file_name)?;
            let mark = Mark { base: 0, incremental: 0, bytes };
            return Ok(Some((mark, self.root.modified(&self.file_name)?)));
        };
        let (base, incremental) = (self.manifest.base_seq(), self.manifest.incremental_seq());
        let mark = Mark { base, incremental, bytes: self.len(last)? };
        // The time of an empty file says nothing about the data: it may have been emptied.
        let newest = self.manifest.files().filter(|entry| self.len(entry).is_ok_and(|len| len > 0)).last();
        Ok(Some((mark, self.folder()?.modified(&newest.unwrap_or(last).name)?)))
    }

    /// Returns a text that tells the base file from those of the same number in other folders; `None` if it cannot be read.
    pub fn base_fingerprint(&self) -> Option<String> {
        let (base, mut head) = (self.manifest.base.as_ref()?, Vec::new());
        self.read(base).ok()?.take(4096).read_to_end(&mut head).ok()?;
        let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &head);
        Some(format!("{}.{checksum:08x}", self.len(base).ok()?))
    }

    /// Returns the incremental file in which `mark` lies, if it has become shorter than that and is not the last one.
    pub fn shortened_before_end(&self, mark: Mark) -> Option<&Entry> {
        let (_, earlier) =
            self.manifest.incremental.split_last().filter(|_| self.manifest.base_seq() == mark.base)?;
        earlier
            .iter()
            .find(|entry| entry.seq == mark.incremental && self.len(entry).is_ok_and(|len| len < mark.bytes))
    }

    /// Returns the files that hold a part of the data and that the manifest does not list: it is missing, or has lost a line.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn unlisted_data(&self) -> io::Result<Vec<String>> {
        let Some(folder) = &self.folder else { return Ok(Vec::new()) };
        let mut names = folder.names()?;
        if names.contains(&self.temporary_manifest()) {
            // A crash has interrupted the step that was to list them.
            return Ok(Vec::new());
        }
        names.retain(|name| !self.is_listed(name));
        names.sort();
        let base_seq =
            |name: &String| self.seq_of(name, ".base.rdb").or_else(|| self.seq_of(name, ".base.aof"));
        let incremental_seq = |name: &String| self.seq_of(name, ".incr.aof");
        let was_appended_to = !self.is_empty() || names.iter().any(|name| incremental_seq(name).is_some());
        // An incremental file may belong to another base, which a later one has replaced or which never came into force.
        let follows_other_base = |seq: u64| {
            let is_later = seq > self.manifest.incremental_seq();
            names.iter().filter_map(base_seq).any(|other| (other > self.manifest.base_seq()) == is_later)
        };
        let mut unlisted = Vec::new();
        for name in &names {
            let is_needed = match (&self.manifest.base, incremental_seq(name)) {
                (None, seq) => seq.is_some() || (was_appended_to && base_seq(name).is_some()),
                (Some(_), seq) => seq.is_some_and(|seq| !follows_other_base(seq)),
            };
            if is_needed && folder.len(name)? > 0 {
                unlisted.push(name.clone());
            }
        }
        Ok(unlisted)
    }

    /// Returns the path relative to the server's folder, for messages.
    pub fn place(&self) -> String {
        match self.is_empty() {
            true => self.file_name.clone(),
            false => format!("{}/{}", self.folder_name, self.file_name),
        }
    }

    /// Returns the handle of the folder that holds the append-only files.
    ///
    /// # Errors
    /// `NotFound` while there is none.
    pub fn folder(&self) -> io::Result<&Arc<dyn Folder>> {
        self.folder.as_ref().ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// True if its files are gone, because somebody has removed or renamed the folder.
    pub fn is_gone(&self) -> bool {
        let Some(folder) = self.folder.as_ref().filter(|_| !self.is_empty()) else { return false };
        match folder.exists(&self.manifest_name()) {
            Ok(exists) => !exists,
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// Returns the folder, creating it durably if it is missing.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn make_folder(&mut self) -> io::Result<Arc<dyn Folder>> {
        if let Some(folder) = &self.folder
            && self.root.exists(&self.folder_name)?
        {
            return Ok(Arc::clone(folder));
        }
        let folder = self.root.make_subfolder(&self.folder_name)?;
        self.root.sync()?;
        self.folder = Some(Arc::clone(&folder));
        Ok(folder)
    }

    /// Opens the last incremental file for appending, creating the first one if there is none. Returns the file, its
    /// length, and true if it was created.
    ///
    /// # Errors
    /// The error of the file system; nothing is changed then that matters.
    pub fn open_last(&mut self) -> io::Result<(Box<dyn File>, u64, bool)> {
        if let Some(last) = self.manifest.incremental.last() {
            let folder = self.folder()?;
            let len = folder.len(&last.name)?;
            return Ok((folder.append(&last.name)?, len, false));
        }
        Ok((self.begin_incremental()?, 0, true))
    }

    /// Begins the next incremental file: from now on the manifest names it as the last one. What the one before holds
    /// must be synced by then.
    ///
    /// # Errors
    /// The error of the file system; the file before is then still the last one. `settle` must succeed before what is
    /// written to the new one counts as safe.
    pub fn begin_incremental(&mut self) -> io::Result<Box<dyn File>> {
        let folder = self.make_folder()?;
        let seq = self.next_incremental_seq()?;
        let entry = Entry { name: self.incremental_name(seq), seq, kind: FileKind::Incremental };
        let file = folder.create(&entry.name)?;
        let mut manifest = self.manifest.clone();
        manifest.incremental.push(entry.clone());
        let outcome = folder.sync().and_then(|()| self.put(manifest));
        if let Err(error) = outcome {
            // No manifest names it.
            let _ = folder.remove(&entry.name);
            return Err(error);
        }
        Ok(file)
    }

    /// Creates and returns an incremental file that the manifest does not list until `finish_rewrite` adds it with its
    /// base file.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn begin_apart(&mut self) -> io::Result<Box<dyn File>> {
        let name = self.apart_name();
        self.make_folder()?.create(&name)
    }

    /// Returns the temporary name of a base file, which the rewriter writes and syncs in this directory.
    pub fn temporary_base(&self) -> String {
        format!("temp-rewriteaof-bg-{}.aof", std::process::id())
    }

    /// Makes the finished temporary base file the base, and what it replaces history. `rdb`: it is a snapshot, not
    /// commands. `apart`: the incremental file of `begin_apart` follows it, and no other; otherwise the last `kept`
    /// incremental files follow it.
    ///
    /// # Errors
    /// The error of the file system; the files are then as before.
    pub fn finish_rewrite(&mut self, rdb: bool, apart: bool, kept: usize) -> io::Result<Rewritten> {
        let folder = Arc::clone(self.folder()?);
        let mut manifest = self.manifest.clone();
        let seq = self.next_base_seq()?;
        let format = if rdb { "rdb" } else { "aof" };
        let base = format!("{}.{seq}.base.{format}", self.file_name);
        manifest.retire_base();
        manifest.base = Some(Entry { name: base.clone(), seq, kind: FileKind::Base });
        let mut incremental = None;
        if apart {
            manifest.retire_incremental(0);
            let seq = self.next_incremental_seq()?;
            let name = self.incremental_name(seq);
            manifest.incremental.push(Entry { name: name.clone(), seq, kind: FileKind::Incremental });
            incremental = Some(name);
        } else {
            manifest.retire_incremental(kept);
        }
        if apart {
            // Tells the next start that the renamed incremental file was never in force, if this step is interrupted.
            folder.create(&self.temporary_manifest())?;
            folder.sync()?;
        }
        let mut renamed = folder.rename(&self.temporary_base(), &base);
        if let Some(name) = &incremental {
            renamed = renamed.and_then(|()| folder.rename(&self.apart_name(), name));
        }
        if let Err(error) = renamed.and_then(|()| folder.sync()).and_then(|()| self.put(manifest)) {
            if let Some(name) = &incremental {
                // The file is still written to; a later attempt takes it in. Without its base it would look like a lost line.
                let _ = folder.rename(name, &self.apart_name()).and_then(|()| folder.sync());
            }
            let _ = folder.remove(&base);
            return Err(error);
        }
        Ok(Rewritten { base, incremental })
    }

    /// Removes the files of the history. Returns their names.
    ///
    /// # Errors
    /// The error of the file system; what is left is tried again the next time.
    pub fn remove_history(&mut self) -> io::Result<Vec<String>> {
        if self.manifest.history.is_empty() {
            return Ok(Vec::new());
        }
        // While the manifest in force may still be lost, the one before needs them.
        self.settle()?;
        let folder = Arc::clone(self.folder()?);
        let names: Vec<String> = self.manifest.history.iter().map(|entry| entry.name.clone()).collect();
        for name in &names {
            match folder.remove(name) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // Or a crash could bring back a file that no manifest names any more.
        folder.sync()?;
        self.put(Manifest { history: Vec::new(), ..self.manifest.clone() })?;
        Ok(names)
    }

    /// Sets aside the files with contents that no manifest came to name, and with `history` those that were replaced.
    /// Returns their new names.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn set_aside_unused(&mut self, history: bool) -> io::Result<Vec<String>> {
        let Some(folder) = self.folder.clone() else { return Ok(Vec::new()) };
        let mut unused = Vec::new();
        for name in folder.names()? {
            let is_replaced = history && self.manifest.history.iter().any(|entry| entry.name == name);
            if (is_replaced || self.is_orphan(&name)) && folder.len(&name)? > 0 {
                // No manifest that a crash could bring back may name it.
                self.settle()?;
                unused.push(name);
            }
        }
        set_aside::files(&*folder, &unused)
    }

    /// Removes what an interrupted step has left: temporary files, and empty files that no manifest came to name. Returns
    /// the names.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn remove_leftovers(&mut self) -> io::Result<Vec<String>> {
        let Some(folder) = self.folder.clone() else { return Ok(Vec::new()) };
        let mut removed = Vec::new();
        for name in folder.names()? {
            let base = name.starts_with("temp-rewriteaof-") && name.ends_with(".aof");
            // `unlisted_data` needs it until there is a manifest.
            let manifest = name == self.temporary_manifest() && !self.is_empty();
            if base
                || manifest
                || name == self.apart_name()
                || (self.is_orphan(&name) && folder.len(&name)? == 0)
            {
                // No manifest that a crash could bring back may name it.
                self.settle()?;
                folder.remove(&name)?;
                removed.push(name);
            }
        }
        Ok(removed)
    }

    /// Removes the abandoned file of `begin_apart`.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn remove_apart(&self) -> io::Result<()> {
        match self.folder()?.remove(&self.apart_name()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// True if the file's number is beyond those in the manifest, so the step that created it did not complete. Always
    /// false without a manifest.
    fn is_orphan(&self, name: &str) -> bool {
        let beyond = |ending: &str, last: u64| self.seq_of(name, ending).is_some_and(|seq| seq > last);
        !self.is_empty()
            && !self.is_listed(name)
            && (beyond(".incr.aof", self.manifest.incremental_seq())
                || beyond(".base.rdb", self.manifest.base_seq())
                || beyond(".base.aof", self.manifest.base_seq()))
    }

    /// Returns once the manifest in force will outlive a crash.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn settle(&mut self) -> io::Result<()> {
        if self.unsettled {
            self.folder()?.sync()?;
            self.root.sync()?;
            self.unsettled = false;
        }
        Ok(())
    }

    /// Installs a manifest. On error the previous one remains; on success `settle` makes the new one durable.
    fn put(&mut self, manifest: Manifest) -> io::Result<()> {
        let folder = Arc::clone(self.folder()?);
        let (name, text) = (self.manifest_name(), manifest.to_text());
        let temporary = self.temporary_manifest();
        let written = folder.create(&temporary).and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync()
        });
        if let Err(error) = written.and_then(|()| folder.rename(&temporary, &name)) {
            let _ = folder.remove(&temporary);
            return Err(error);
        }
        self.manifest = manifest;
        self.unsettled = true;
        // Whoever depends on it calls `settle` again.
        let _ = self.settle();
        Ok(())
    }

    fn incremental_name(&self, seq: u64) -> String {
        format!("{}.{seq}.incr.aof", self.file_name)
    }

    fn temporary_manifest(&self) -> String {
        format!("temp-{}", self.manifest_name())
    }

    fn is_listed(&self, name: &str) -> bool {
        self.manifest.files().chain(&self.manifest.history).any(|entry| entry.name == name)
    }

    fn apart_name(&self) -> String {
        format!("temp-{}.incr", self.file_name)
    }

    /// Returns the sequence number for a new incremental file, also above those of retired files and of files in no
    /// manifest.
    fn next_incremental_seq(&self) -> io::Result<u64> {
        self.next_seq(self.manifest.incremental_seq(), ".incr.aof")
    }

    fn next_base_seq(&self) -> io::Result<u64> {
        Ok(self
            .next_seq(self.manifest.base_seq(), ".base.rdb")?
            .max(self.next_seq(self.manifest.base_seq(), ".base.aof")?))
    }

    fn next_seq(&self, last: u64, ending: &str) -> io::Result<u64> {
        let names = self.folder()?.names()?;
        let listed = self.manifest.history.iter().map(|entry| entry.name.as_str());
        let taken = names.iter().map(String::as_str).chain(listed);
        let numbers = taken.filter_map(|name| self.seq_of(name, ending));
        Ok(numbers.max().unwrap_or(0).max(last) + 1)
    }

    /// The number in the name of one of its files.
    fn seq_of(&self, name: &str, ending: &str) -> Option<u64> {
        let number = name.strip_prefix(&self.file_name)?.strip_prefix('.')?.strip_suffix(ending)?;
        number.parse::<u64>().ok().filter(|seq| *seq < u64::MAX)
    }
}
