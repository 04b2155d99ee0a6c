//! The base file of an AOF rewrite: a snapshot is written beside the existing files and then replaces them.

use super::outcome::ended;
use super::queue::AofQueue;
use super::ticket::RotationTicket;
use crate::Storage;
use crate::snapshot::{Purpose, SnapshotError, Target};
use redoubt_clock::unix_ms;
use redoubt_config::os_reason;
use redoubt_engine::log::Consumer;
use redoubt_locks::Mutex;
use redoubt_persistence::aof::{Directory, RunningChecksum, annotate_time};
use redoubt_persistence::disk::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// Bytes between two syncs while a file grows, so that the last one is short (`aof-rewrite-incremental-fsync`).
const SYNC_BYTES: u64 = 4 << 20;

/// The incremental file, if any, that follows a new base file.
pub(super) enum IncrementalPlan {
    /// The incremental file that the writer begins at the cut.
    Next {
        /// Queue in which the end of the previous file is marked.
        queue: Arc<AofQueue>,
        /// The request to the writer to begin the next file.
        ticket: Arc<RotationTicket>,
    },
    /// The first file of a log that begins at the cut.
    First(Arc<dyn Consumer>),
    /// Nothing: changes are not written.
    Alone,
}

/// Snapshot target that writes the new base file of an AOF rewrite, and puts it in place of the old files at the end.
pub(super) struct AofBaseFile {
    pub(super) shared: Arc<Storage>,
    pub(super) directory: Arc<Mutex<Directory>>,
    /// `None` until the first write, so that a disk that hangs blocks the snapshot's thread and not the one that began the rewrite.
    pub(super) file: Option<Box<dyn File>>,
    pub(super) plan: IncrementalPlan,
    /// True for RDB format, false for commands.
    pub(super) rdb: bool,
    pub(super) sync_often: bool,
    pub(super) unsynced: u64,
    /// The checksum of a file of commands, once it has any.
    pub(super) checksum: Option<RunningChecksum>,
}

impl Target for AofBaseFile {
    fn purpose(&self) -> Purpose {
        Purpose::Rewrite
    }

    fn cut(&mut self, offset: u64) {
        match &self.plan {
            IncrementalPlan::Next { queue, ticket } => {
                queue.seal(offset, Arc::clone(ticket));
                // The next file may be the first that somebody reads.
                self.shared.log.reselect();
            }
            IncrementalPlan::First(consumer) => {
                self.shared.log.attach(Arc::clone(consumer), None);
            }
            IncrementalPlan::Alone => {}
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !self.rdb && !bytes.is_empty() {
            let mut start = Vec::new();
            self.checksum.get_or_insert_with(|| RunningChecksum::start(&mut start)).cover(bytes);
            self.file()?.write_all(&start)?;
        }
        self.file()?.write_all(bytes)?;
        self.unsynced += bytes.len() as u64;
        if self.sync_often && self.unsynced >= SYNC_BYTES {
            self.file()?.sync()?;
            self.unsynced = 0;
        }
        Ok(())
    }

    fn end(mut self: Box<Self>, outcome: Result<(), SnapshotError>) {
        let outcome = outcome.map_err(|error| match error {
            SnapshotError::Io(error) => os_reason(&error),
            other => other.to_string(),
        });
        let outcome = outcome.and_then(|()| self.join());
        if outcome.is_err() {
            if let IncrementalPlan::Next { ticket, .. } = &self.plan {
                ticket.drop_it();
            }
            let directory = self.directory.lock();
            // It may be what could not be created.
            let _ = directory.folder().and_then(|folder| folder.remove(&directory.temporary_base()));
        }
        ended(&self.shared, matches!(self.plan, IncrementalPlan::First(_)), outcome);
    }
}

impl AofBaseFile {
    /// Returns the temporary base file, which the first call creates.
    fn file(&mut self) -> io::Result<&mut Box<dyn File>> {
        let file = self.file.take().map_or_else(|| self.create(), Ok)?;
        Ok(self.file.insert(file))
    }

    fn create(&self) -> io::Result<Box<dyn File>> {
        let mut directory = self.directory.lock();
        let (folder, name) = (directory.make_folder()?, directory.temporary_base());
        drop(directory);
        let named = |error: io::Error| io::Error::other(format!("{name}: {}", os_reason(&error)));
        let mut file = folder.create(&name).map_err(named)?;
        if !self.rdb && self.shared.values().aof_timestamp_enabled {
            // All commands of a base file count as written at the time of the rewrite.
            let mut stamp = Vec::new();
            annotate_time(&mut stamp, unix_ms() / 1000);
            file.write_all(&stamp)?;
        }
        Ok(file)
    }

    /// Syncs the finished temporary file and installs it as the base file in the manifest.
    fn join(&mut self) -> Result<(), String> {
        let said = |error: io::Error| os_reason(&error);
        let mut end = Vec::new();
        self.checksum.iter_mut().for_each(|checksum| checksum.seal(&mut end));
        self.file().and_then(|file| file.write_all(&end).and_then(|()| file.sync())).map_err(said)?;
        let shared = &self.shared;
        if let IncrementalPlan::Next { ticket, .. } = &self.plan {
            ticket.wait(|| shared.refusal.append_fails() || !shared.aof.is_on())?;
        }
        let mut directory = self.directory.lock();
        tracing::info!("Successfully created the temporary AOF base file {}", directory.temporary_base());
        let (apart, kept) = match self.plan {
            IncrementalPlan::Next { .. } => (false, 1),
            IncrementalPlan::First(_) => (true, 1),
            IncrementalPlan::Alone => (false, 0),
        };
        let started = Instant::now();
        let files = directory.finish_rewrite(self.rdb, apart, kept);
        shared.note_latency("aof-rename", started);
        let files = files.map_err(said)?;
        tracing::info!("Successfully renamed the temporary AOF base file into {}", files.base);
        if let Some(name) = files.incremental {
            tracing::info!("Successfully renamed the temporary AOF incr file into {name}");
        }
        let base =
            directory.manifest().base.as_ref().map_or(Ok(0), |base| directory.len(base)).map_err(said)?;
        let figures = &shared.aof.figures;
        figures.older_bytes.store(base, Relaxed);
        figures.base_bytes.store(figures.size(), Relaxed);
        // What is loaded from elsewhere replaces files that nobody has looked into.
        if !shared.values().aof_disable_auto_gc && !shared.loading.is_on() {
            super::remove_history(&mut directory);
        }
        Ok(())
    }
}
