//! The file `recovery.state` of a node: the facts from which its next start knows whether its files have every write that it
//! acknowledged (docs/decisions/0042-copies.md). A missing, damaged or copied file proves nothing.
//!
//! The file is one line, overwritten in place: a CRC-32C of the rest, the format version, and JSON. A clean stop adds a second such line.

use crate::Storage;
use redoubt_ha::stored_copy::{AbsentBounds, LostCopy, StoredCopy};
use redoubt_ha::{Epoch, Incarnation, ShardPosition};
use redoubt_locks::Mutex;
use redoubt_persistence::disk::{File, Folder};
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const FILE: &str = "recovery.state";
const VERSION: &str = "1";
const LINE_BYTES_MAX: u64 = 1 << 20;
/// Number of incarnations that are remembered. A node may start several times before its shard has a primary again.
const INCARNATIONS_MAX: usize = 16;

/// Bytes that are reserved beyond the end of the file. A copy that is written over the file frees them.
const RESERVED_BYTES: u64 = 128 << 10;

/// The inode number and the creation time of a file, and true if it has its reserved bytes. A copy differs in one of them.
type FileIdentity = (u64, u64, bool);
/// The contents of the file: its own identity, and `required`, `seed` and `stored` of [`RecoveryFacts`].
type RecoveryLine = (FileIdentity, ShardPosition, Option<ShardPosition>, StoredCopy);

/// The open file with its contents, and this process's part in them.
#[derive(Default)]
struct RecoveryFacts {
    /// The data folder; `None` on a single server, and until the data are loaded.
    folder: Option<Arc<dyn Folder>>,
    file: Option<(Box<dyn File>, FileIdentity)>,
    /// Files that load to a lower position are damaged or older.
    required: ShardPosition,
    /// The position of the data that the node brought into its deployment.
    seed: Option<ShardPosition>,
    stored: StoredCopy,
    /// The incarnations of this process.
    own: Vec<Incarnation>,
    /// True once this process may acknowledge writes that are not synced.
    is_revoked: bool,
    /// The end of the data before and after the record with which this process last began an epoch.
    epoch_record: (ShardPosition, ShardPosition),
    /// The second line.
    stopped: Option<LostCopy>,
}

/// Keeps `recovery.state` true. A fact is removed from the disk before it stops being true.
#[derive(Default)]
pub struct RecoveryState {
    facts: Mutex<RecoveryFacts>,
    /// The commit offset of a primary, or 0. The control thread sets it, and must not wait for the disk.
    committed: AtomicU64,
}

impl RecoveryState {
    /// Reads the file after the data were loaded up to `loaded`. Returns the facts that still hold, and true if the data are
    /// those that the node brought along. `is_new`: the node starts for the first time.
    ///
    /// # Errors
    /// When facts that no longer hold cannot be removed.
    pub fn open_in(
        &self,
        folder: Arc<dyn Folder>,
        loaded: ShardPosition,
        is_new: bool,
    ) -> io::Result<(StoredCopy, bool)> {
        let mut facts = self.facts.lock();
        let (identity, line) = read::<RecoveryLine>(&*folder, 0).unwrap_or_default();
        let (written_as, required, seed, found) = line;
        facts.seed = if is_new { Some(loaded).filter(|loaded| loaded.epoch != Epoch(0)) } else { seed };
        (facts.folder, facts.required) = (Some(folder), loaded);
        if identity == written_as && !is_new {
            facts.stored = found.clone();
        }
        if loaded.epoch < required.epoch || loaded.offset < required.offset {
            facts.stored.complete.clear();
        }
        if facts.stored != found {
            tracing::warn!(
                "The files may lack writes that this node has acknowledged: they are a copy, or end before {required}"
            );
        }
        if facts.stored != found || facts.seed != seed {
            facts.store()?;
        }
        Ok((facts.stored.clone(), facts.seed == Some(loaded)))
    }

    /// Returns what is known about files that cannot be loaded. The file stays as it is until `begin_anew_in`.
    pub fn of_lost_in(folder: &dyn Folder) -> LostCopy {
        let (_, (_, at_least, _, stored)) = read::<RecoveryLine>(folder, 0).unwrap_or_default();
        let incarnation @ Some(_) = stored.complete.last().copied() else { return LostCopy::default() };
        let stopped = read::<LostCopy>(folder, 1).filter(|(_, stopped)| stopped.incarnation == incarnation);
        stopped.map_or(LostCopy { incarnation, at_least, at_most: None }, |(_, stopped)| stopped)
    }

    /// Notes the commit offset, if this node leads and has one.
    pub fn note_committed(&self, offset: Option<u64>) {
        self.committed.store(offset.unwrap_or(0), Relaxed);
    }

    /// Drops the facts about files that were lost, in place of `open_in`.
    pub fn begin_anew_in(&self, folder: Arc<dyn Folder>) {
        let mut facts = self.facts.lock();
        facts.folder = Some(folder);
        facts.store_or_log();
    }

    /// Notes that there is no write between these two ends of the data.
    pub fn note_epoch_record(&self, before: ShardPosition, after: ShardPosition) {
        self.facts.lock().epoch_record = (before, after);
    }

    /// Removes the file of a former node, whose data a single server is about to change.
    pub fn remove_in(folder: &dyn Folder) {
        // Where it cannot be removed, no data can be saved either.
        let _ = folder.remove(FILE);
    }

    /// Notes an incarnation that has acknowledged nothing yet. It counts as complete if each write is synced first.
    pub fn begin_incarnation(&self, shared: &Storage, incarnation: Incarnation) {
        let values = shared.values();
        let mut facts = self.facts.lock();
        facts.own.push(incarnation);
        if values.appendonly
            && values.appendfsync == "always"
            && !values.no_appendfsync_on_rewrite
            && !facts.is_revoked
        {
            facts.stored.complete.insert(incarnation);
            facts.store_or_log();
        }
    }

    /// Notes that the append-only file is synced up to this offset of the log. That is a lower bound, so it needs no sync.
    pub(crate) fn note_synced(&self, offset: u64) {
        let mut facts = self.facts.lock();
        if offset > facts.required.offset && facts.promises() {
            facts.required.offset = offset;
            // An error leaves the former line, or one with a wrong checksum.
            let _ = facts.write();
        }
    }

    /// Notes that the data and their files were replaced, while no other node relied on them.
    pub fn note_replaced(&self, shared: &Storage) {
        let end = shared.data_end();
        let mut facts = self.facts.lock();
        facts.required = end;
        if !facts.stored.complete.is_empty() {
            facts.store_or_log();
        }
    }

    /// Takes back the promise that this process syncs each write before it acknowledges it.
    ///
    /// # Errors
    /// When the disk may still have the promise.
    pub fn revoke(&self) -> io::Result<()> {
        let mut facts = self.facts.lock();
        facts.is_revoked = true;
        if !facts.promises() {
            return Ok(());
        }
        let complete = std::mem::take(&mut facts.stored.complete);
        facts.store().inspect_err(|_| facts.stored.complete = complete)
    }

    /// Drops the facts of earlier processes, because the files have turned out to be an older copy or another deployment's.
    pub fn forget_earlier(&self) {
        let facts = &mut *self.facts.lock();
        facts.stored.complete.retain(|incarnation| facts.own.contains(incarnation));
        facts.stored.absent = AbsentBounds::default();
        facts.store_or_log();
    }

    /// Changes the bounds of absent replicas.
    pub fn update_absent(&self, shared: &Storage, update: impl FnOnce(&AbsentBounds) -> AbsentBounds) {
        let is_persistent = shared.is_persistent();
        let mut facts = self.facts.lock();
        let absent = update(&facts.stored.absent);
        if absent != facts.stored.absent && (is_persistent || facts.file.is_some()) {
            facts.stored.absent = absent;
            facts.store_or_log();
        }
    }

    /// Notes that this process has stopped, and has acknowledged nothing beyond `end`.
    fn close(&self, end: ShardPosition) {
        let facts = &mut *self.facts.lock();
        facts.required = end;
        facts.stored.complete.extend(&facts.own);
        let (before, after) = facts.epoch_record;
        let written = if end == after { before } else { end };
        let at_least = match self.committed.load(Relaxed) {
            0 => written,
            offset => written.min(ShardPosition { offset, ..end }),
        };
        facts.stopped =
            Some(LostCopy { incarnation: facts.own.last().copied(), at_least, at_most: Some(written) });
        facts.store_or_log();
        facts.folder = None;
    }
}

impl Storage {
    /// Completes and closes the files, once nothing is committed or acknowledged any more.
    pub fn close(&self) {
        let end = self.data_end();
        self.aof.stop(self);
        self.aof.unlock();
        if self.is_persistent() {
            self.recovery.close(end);
        }
    }
}

impl RecoveryFacts {
    /// True if the file says that this process syncs each write before it acknowledges it.
    fn promises(&self) -> bool {
        self.own.iter().any(|incarnation| self.stored.complete.contains(incarnation))
    }

    fn write(&mut self) -> io::Result<&mut Box<dyn File>> {
        let (file, identity) = self.file.as_mut().ok_or(io::ErrorKind::NotFound)?;
        let first = line_of(&(*identity, self.required, self.seed, &self.stored))?;
        // An empty line overwrites that of an earlier stop.
        let text = first + &self.stopped.as_ref().map_or(Ok("\n".into()), line_of)?;
        file.overwrite(text.as_bytes()).map(|()| file)
    }

    /// Makes the facts durable, or else removes the file.
    fn store(&mut self) -> io::Result<()> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        while self.stored.complete.len() > INCARNATIONS_MAX {
            self.stored.complete.pop_first();
        }
        let Err(error) = self.open_file(&*folder).and_then(|()| self.write()?.sync()) else {
            return Ok(());
        };
        tracing::warn!("{FILE} cannot be written, so a recovery may wait for all nodes: {error}");
        self.file = None;
        match folder.remove(FILE) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => folder.sync(),
        }
    }

    fn store_or_log(&mut self) {
        if let Err(error) = self.store() {
            tracing::error!(
                "{FILE} cannot be removed either. Delete it before this node starts again: {error}"
            );
        }
    }

    fn open_file(&mut self, folder: &dyn Folder) -> io::Result<()> {
        if self.file.is_none() {
            let file = folder.open_in_place(FILE, RESERVED_BYTES)?;
            let identity = identity_in(folder)?;
            folder.sync()?;
            self.file = Some((file, identity));
        }
        Ok(())
    }
}

fn identity_in(folder: &dyn Folder) -> io::Result<FileIdentity> {
    folder.identity(FILE).map(|(inode, created, bytes)| (inode, created, bytes >= RESERVED_BYTES))
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, text.as_bytes()))
}

fn line_of(facts: &impl serde::Serialize) -> io::Result<String> {
    let rest = format!("{VERSION} {}", serde_json::to_string(facts)?);
    Ok(format!("{} {rest}\n", checksum(&rest)))
}

fn read<T: serde::de::DeserializeOwned>(folder: &dyn Folder, line: usize) -> Option<(FileIdentity, T)> {
    let file = folder.read(FILE).ok()?;
    let line = BufReader::new(file.take(LINE_BYTES_MAX)).lines().nth(line)?.ok()?;
    let (_, rest) = line.split_once(' ').filter(|(sum, rest)| *sum == checksum(rest))?;
    let (_, json) = rest.split_once(' ').filter(|(version, _)| *version == VERSION)?;
    Some((identity_in(folder).ok()?, serde_json::from_str(json).ok()?))
}
