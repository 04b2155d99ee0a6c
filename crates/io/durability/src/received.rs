//! The snapshot of a full sync, or the patch of a rewind, on the disk: a temporary file while it arrives, and then one of the
//! server's files.

use crate::Storage;
use crate::aof::{self, rewrite};
use redoubt_persistence::aof::Directory;
use redoubt_persistence::disk::{File, Folder, Source, set_aside};
use std::io::{self, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

const PREFIX: &str = "temp-sync-";
/// Bytes between two syncs, so that the last one is short.
const SYNC_BYTES: usize = 8 << 20;

/// The file that a received snapshot is to become.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotDestination {
    /// None: it is removed once it is loaded.
    Nowhere,
    /// The file of this name in `dir`.
    File(String),
    /// The base of the append-only file.
    Base,
    /// The next incremental file.
    Increment,
}

impl SnapshotDestination {
    /// Returns the file that the next start would load.
    pub fn of(shared: &Storage) -> SnapshotDestination {
        let values = shared.values();
        if !shared.is_persistent() {
            SnapshotDestination::Nowhere
        } else if values.appendonly || shared.aof.mark(shared).is_some() {
            // Even one that is switched off: a snapshot of another server cannot show that it is newer.
            SnapshotDestination::Base
        } else {
            SnapshotDestination::File(values.snapshot.dbfilename.clone())
        }
    }
}

/// A temporary file with the snapshot of a primary. It is removed on drop, unless it was installed.
pub struct ReceivedSnapshot {
    destination: SnapshotDestination,
    folder: Arc<dyn Folder>,
    name: String,
    file: Box<dyn File>,
    unsynced: usize,
    /// The sync that runs while the next bytes arrive.
    syncing: Option<JoinHandle<io::Result<()>>>,
    keeps_replaced: bool,
    /// Tells other servers in the same folder that the file is no leftover.
    _lock: Box<dyn Send + Sync>,
    _arrival: Arc<()>,
}

impl ReceivedSnapshot {
    /// Creates the file beside its destination, and removes those that crashed servers have left there.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn create(shared: &Storage, destination: SnapshotDestination) -> io::Result<ReceivedSnapshot> {
        let folder = match destination {
            SnapshotDestination::Base | SnapshotDestination::Increment => shared.aof.lock(shared)?,
            _ => shared.folder(),
        };
        remove_abandoned(&*folder);
        let name = format!("{PREFIX}{:016x}.rdb", fastrand::u64(..));
        let (_lock, file) = (folder.lock(&name)?, folder.create(&name)?);
        Ok(ReceivedSnapshot {
            destination,
            folder,
            name,
            file,
            unsynced: 0,
            syncing: None,
            keeps_replaced: false,
            _lock,
            _arrival: Arc::clone(&shared.aof.arrivals),
        })
    }

    /// Opens the temporary file for reading.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn read(&self) -> io::Result<Box<dyn Source>> {
        self.folder.read(&self.name)
    }

    /// Has `install` set the old files aside instead of removing them.
    pub fn keep_replaced(&mut self) {
        self.keeps_replaced = true;
    }

    /// Makes the complete file durable under its final name, and returns it for loading. For a base file, the append-only
    /// file must be off and no snapshot may run.
    ///
    /// # Errors
    /// The error of the file system. A start then finds the old data or the new ones.
    pub fn install(mut self, shared: &Storage) -> io::Result<Box<dyn Source>> {
        let source = self.read()?;
        self.flush()?;
        match &self.destination {
            SnapshotDestination::Nowhere => {}
            SnapshotDestination::File(name) => {
                if self.keeps_replaced && self.folder.exists(name)? {
                    log_kept(&set_aside::files(&*self.folder, std::slice::from_ref(name))?);
                }
                self.folder.rename(&self.name, name).and_then(|()| self.folder.sync())?
            }
            SnapshotDestination::Increment => self.install_increment(shared.aof.open_locked(shared)?)?,
            SnapshotDestination::Base => self.install_base(shared, shared.aof.open_locked(shared)?)?,
        }
        Ok(source)
    }

    fn await_sync(&mut self) -> io::Result<()> {
        self.syncing
            .take()
            .map_or(Ok(()), |thread| thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into())))
    }

    /// Lists an empty file first, because a start refuses a folder with data that the manifest does not list.
    fn install_increment(&self, mut directory: Directory) -> io::Result<()> {
        if directory.is_empty() || directory.is_gone() {
            return Err(io::ErrorKind::NotFound.into());
        }
        directory.begin_incremental()?;
        directory.settle()?;
        crash_point(&*self.folder, "listed");
        let last = directory.manifest().files().last().ok_or(io::ErrorKind::NotFound)?;
        self.folder.rename(&self.name, &last.name).and_then(|()| self.folder.sync())
    }

    fn install_base(&self, shared: &Storage, mut directory: Directory) -> io::Result<()> {
        self.folder.rename(&self.name, &directory.temporary_base())?;
        // With its first increment, whose number then follows those of the old files.
        directory.begin_apart()?;
        directory.finish_rewrite(true, true, 0)?;
        if self.keeps_replaced {
            log_kept(&directory.set_aside_unused(true)?);
        }
        if !shared.values().aof_disable_auto_gc {
            aof::remove_history(&mut directory);
        }
        directory.settle()
    }
}

/// Sets the snapshot and all append-only files aside, because they could not be loaded.
///
/// # Errors
/// The error of the file system.
pub fn set_damaged_aside(shared: &Storage) -> io::Result<()> {
    let (values, root) = (shared.values(), shared.folder());
    let mut names = root.names()?;
    let appended = names.contains(&values.appenddirname).then(|| shared.aof.lock(shared)).transpose()?;
    names.retain(|name| {
        [&values.snapshot.dbfilename, &values.appendfilename].contains(&name) && *name != values.appenddirname
    });
    let mut kept = set_aside::files(&*root, &names)?;
    if let Some(folder) = appended {
        let mut names = folder.names()?;
        names.retain(|name| {
            name.starts_with(&values.appendfilename)
                && [".aof", ".rdb", ".manifest"].iter().any(|end| name.ends_with(end))
        });
        // With its manifest, a folder that a crash leaves half emptied is still refused.
        names.sort_by_key(|name| name.ends_with(".manifest"));
        kept.extend(set_aside::files(&*folder, &names)?);
    }
    tracing::warn!("The files that could not be loaded are kept as {}", kept.join(", "));
    shared.recovery.begin_anew_in(shared.folder());
    Ok(())
}

fn log_kept(names: &[String]) {
    tracing::warn!(
        "The full sync replaces files that may have other data than this deployment. They are kept as {}",
        names.join(", ")
    );
}

impl Write for ReceivedSnapshot {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_BYTES && self.destination != SnapshotDestination::Nowhere {
            self.await_sync()?;
            let file = self.file.syncer()?;
            (self.syncing, self.unsynced) =
                (Some(redoubt_threads::spawn("aof-sync", move || file.sync())?), 0);
        }
        self.file.write(bytes).inspect(|count| self.unsynced += count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.await_sync()?;
        let is_due =
            std::mem::take(&mut self.unsynced) > 0 && self.destination != SnapshotDestination::Nowhere;
        if is_due { self.file.sync() } else { Ok(()) }
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        // The file has another name by now, or is left to `remove_abandoned`.
        let _ = self.folder.remove(&self.name);
    }
}

/// Removes the unfinished snapshots of servers that have ended. One that cannot be removed only takes space.
pub fn remove_abandoned(folder: &dyn Folder) {
    for name in folder
        .names()
        .unwrap_or_default()
        .iter()
        .filter(|name| name.starts_with(PREFIX) || is_unfinished_save(folder, name))
    {
        let _ = folder.lock(name).and_then(|_lock| folder.remove(name));
    }
}

/// True for a `temp-PID.rdb` that lacks its end, unless another process has that id: Redis does not lock its file.
fn is_unfinished_save(folder: &dyn Folder, name: &str) -> bool {
    let pid = name.strip_prefix("temp-").and_then(|rest| rest.strip_suffix(".rdb")?.parse::<u32>().ok());
    // Without `/proc`, as on macOS, any process may still run.
    let is_gone = |pid: u32| Path::new("/proc/self").exists() && !Path::new(&format!("/proc/{pid}")).exists();
    // The last opcode and the checksum.
    let mut end = [0; 9];
    pid.is_some_and(|pid| pid == std::process::id() || is_gone(pid))
        && folder.read(name).is_ok_and(|mut file| {
            file.seek(SeekFrom::End(-9)).and_then(|_| file.read_exact(&mut end)).is_err() || end[0] != 0xff
        })
}

/// Goes on with persistence once an installed snapshot is loaded. `differs`: keys of the file were left out.
///
/// # Errors
/// When the append-only file cannot be opened. It is then written anew as soon as possible.
pub fn resume_persistence(
    shared: &Arc<Storage>,
    stored_as: &SnapshotDestination,
    differs: bool,
) -> io::Result<()> {
    let values = shared.values();
    let is_base = *stored_as == SnapshotDestination::Base;
    if values.appendonly && is_base {
        let started = shared.aof.open_locked(shared).and_then(|directory| aof::start(shared, directory));
        started.inspect_err(|_| rewrite::resume(shared))?;
        if differs || !values.aof_use_rdb_preamble {
            shared.aof.schedule_rewrite();
        }
    } else if is_base || (differs && shared.is_persistent()) {
        shared.snapshots.saves.schedule();
    }
    Ok(())
}

/// In a build with debug assertions, ends the process here if a test has put the file `crash-when-<step>` into the folder.
pub fn crash_point(folder: &dyn Folder, step: &str) {
    let name = format!("crash-when-{step}");
    if cfg!(debug_assertions)
        && folder.exists(&name).is_ok_and(|exists| exists)
        && folder.remove(&name).is_ok()
    {
        std::process::exit(1);
    }
}
