//! Loading the append-only file: its base, which is an RDB file or commands, then its increments in order.

use super::{LoadError, Options};
use redoubt_engine::data::loading::Loaded;
use redoubt_persistence::aof::{CommandReader, Directory, Entry, FileKind};
use redoubt_persistence::disk::{Source, set_aside};
use redoubt_persistence::{Error, ErrorKind};
use redoubt_replicator::Origin;
use redoubt_replicator::Replicated;
use redoubt_replicator::apply::{self, Applier};
use std::io::{self, Cursor, Read, Seek};
use std::sync::Arc;
use std::time::Instant;

/// Bytes that tell an RDB file.
const MAGIC_BYTES: u64 = 6;
const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n";

/// Loads all files in the append-only directory. A single file of Redis before version 7 is moved into it first. Returns the
/// replication id and offset of the data, as far as the files record them.
///
/// # Errors
/// When something of it cannot be loaded.
pub(super) fn load(shared: &Arc<Replicated>, directory: &mut Directory) -> Result<Origin, LoadError> {
    if directory.upgrade().map_err(|error| LoadError::Append(error.to_string()))? {
        tracing::info!(
            "Successfully migrated an old-style AOF into the AOF directory ({}).",
            directory.folder_name()
        );
    }
    if directory.is_empty() {
        return Ok(Origin::default());
    }
    let started = Instant::now();
    let entries: Vec<Entry> = directory.manifest().files().cloned().collect();
    let mut files = Vec::new();
    for entry in entries {
        let missing = |error: io::Error| LoadError::Io { file: path(directory, &entry), error };
        let size = directory.len(&entry).map_err(missing)?;
        files.push((entry, size));
    }
    shared.loading.begin(files.iter().map(|(_, size)| size).sum());
    let (mut before, last, mut traced) = (0, files.len() - 1, Origin::for_start(shared));
    for (number, (entry, size)) in files.iter().enumerate() {
        AofFileLoader { shared, directory, entry, size: *size, before, last: number == last }
            .load(&mut traced)?;
        before += size;
    }
    tracing::info!("DB loaded from append only file: {:.3} seconds", started.elapsed().as_secs_f64());
    *traced.outside() = shared.replication.outside_stream();
    Ok(traced)
}

fn path(directory: &Directory, entry: &Entry) -> String {
    format!("{}/{}", directory.folder_name(), entry.name)
}

/// Loads one base or incremental file of the append-only file.
struct AofFileLoader<'f> {
    shared: &'f Arc<Replicated>,
    directory: &'f Directory,
    entry: &'f Entry,
    size: u64,
    /// Bytes of the files before it.
    before: u64,
    /// None follows.
    last: bool,
}

impl AofFileLoader<'_> {
    fn name(&self) -> String {
        path(self.directory, self.entry)
    }

    fn io(&self, error: io::Error) -> LoadError {
        LoadError::Io { file: self.name(), error }
    }

    /// Loads this file, in RDB or command format, and updates `traced` to the replication position at its end, if it records
    /// one.
    fn load(&self, traced: &mut Origin) -> Result<(), LoadError> {
        let started = Instant::now();
        let mut source = self.directory.read(self.entry).map_err(|error| self.io(error))?;
        let mut magic = Vec::new();
        (&mut source).take(MAGIC_BYTES).read_to_end(&mut magic).map_err(|error| self.io(error))?;
        source.rewind().map_err(|error| self.io(error))?;
        if redoubt_persistence::rdb::begins(&magic) {
            self.snapshot(source, traced)?;
        } else if self.size == 0 && self.entry.name.ends_with(".base.rdb") {
            return Err(LoadError::Append(format!("{} is empty: it has lost its data", self.name())));
        } else {
            self.commands(source, 0, traced)?;
        }
        let what = if self.entry.kind == FileKind::Base { "base" } else { "incr" };
        let seconds = started.elapsed().as_secs_f64();
        tracing::info!("DB loaded from {what} file {}: {seconds:.3} seconds", self.entry.name);
        Ok(())
    }

    /// Loads a file that begins with an RDB snapshot, then replays any commands that follow it.
    fn snapshot(&self, source: Box<dyn Source>, traced: &mut Origin) -> Result<(), LoadError> {
        let options = Options {
            verify: self.shared.values().load.rdbchecksum,
            // Commands that follow were written by who knew the keys.
            keep_expired: true,
            replace: false,
            before: self.before,
        };
        let (loaded, source) = super::load(self.shared, source, &self.name(), &options)?;
        loaded.tell();
        if loaded.unknown > 0 {
            self.keep_skipped();
        }
        loaded.aux.iter().for_each(|(name, value)| traced.note(name, value));
        // Records that follow may say something else.
        self.shared.replication.note_outside(*traced.outside());
        if !traced.has_epoch() {
            traced.forget_untracked();
        }
        super::remember_scripts(self.shared, &loaded);
        let Loaded { bytes, .. } = loaded;
        let rest = loaded.rest.clone();
        self.shared.loading.keep(loaded);
        self.commands(Cursor::new(rest).chain(source), bytes, traced)
    }

    /// Replays the commands in `source`, which begins at byte `offset` of the file.
    fn commands(&self, source: impl Read, offset: u64, traced: &mut Origin) -> Result<(), LoadError> {
        let mut applier = Applier::new(self.shared, apply::Origin::Loading);
        if self.shared.values().load.skip_unknown {
            applier.pass_unknown();
        }
        self.replay(CommandReader::new(source, offset, self.size), &mut applier, traced)?;
        if applier.faults() > 0 {
            let (failed, kept) = (applier.faults(), self.set_aside(0)?);
            tracing::warn!(
                "{failed} commands of {} have failed and are skipped. The file is kept as {kept}",
                self.name()
            );
            if self.shared.values().appendonly {
                self.shared.aof.schedule_rewrite_at_once();
            }
        } else if applier.has_passed_unknown() {
            self.keep_skipped();
        }
        Ok(())
    }

    fn keep_skipped(&self) {
        if let Ok(folder) = self.directory.folder() {
            super::keep_skipped(self.shared, &**folder, &self.entry.name);
        }
    }

    /// Copies the file from this byte on, and returns the path of the copy.
    fn set_aside(&self, from: u64) -> Result<String, LoadError> {
        let kept =
            self.directory.folder().and_then(|folder| set_aside::copy(&**folder, &self.entry.name, from));
        let failed = |error| {
            LoadError::Append(format!(
                "the bytes of {} that cannot be loaded cannot be set aside: {error}",
                self.name()
            ))
        };
        Ok(format!("{}/{}", self.directory.folder_name(), kept.map_err(failed)?))
    }

    fn replay(
        &self,
        mut reader: CommandReader<impl Read>,
        applier: &mut Applier,
        traced: &mut Origin,
    ) -> Result<(), LoadError> {
        let mut buffer = Vec::new();
        loop {
            let before = applier.position();
            let chunk = match reader.next_chunk() {
                Ok(Some(chunk)) => chunk,
                Ok(None) => {
                    if self.last {
                        traced.finish(self.shared, reader.lacks_last_position());
                    }
                    let is_cut =
                        self.entry.name.ends_with(".base.aof") && !self.last && reader.lacks_last_checksum();
                    return if is_cut {
                        Err(LoadError::Truncated { file: self.name(), offset: self.size })
                    } else {
                        Ok(())
                    };
                }
                Err(error) => {
                    traced.finish(self.shared, true);
                    return self.cut_end(error, reader.intact());
                }
            };
            let offset = chunk.offset;
            // A node names a place before its first command, except for a SELECT.
            let is_data = chunk.commands > usize::from(chunk.bytes.starts_with(SELECT));
            chunk.reached.into_iter().for_each(|stated| traced.check(self.shared, stated));
            if let Some(place) = chunk.place
                && !traced.enter(self.shared, &place)
            {
                tracing::error!(
                    "Writes are missing before byte {offset} of {}: an earlier file is damaged or older",
                    self.name()
                );
            }
            buffer.clear();
            buffer.extend_from_slice(chunk.bytes);
            applier.feed(&mut buffer).map_err(|error| LoadError::Command {
                file: self.name(),
                reason: error.kind,
                offset: offset + (error.offset - before),
            })?;

            if applier.faults() > 0 {
                traced.note_failure();
            }
            traced.advance(chunk.bytes);
            traced.select(applier.db());
            if is_data && self.entry.kind == FileKind::Incremental {
                traced.forget_untracked();
            }
            self.shared.loading.advance(self.before + reader.position());
            if *self.shared.stop.borrow() {
                return Err(LoadError::Stopped);
            }
        }
    }

    /// Cuts the last file to `intact` bytes, if the settings allow that for this error.
    fn cut_end(&self, error: Error, intact: u64) -> Result<(), LoadError> {
        let values = self.shared.values();
        let setting = match error.kind {
            ErrorKind::Truncated if self.last && values.load.aof_load_truncated => {
                tracing::warn!("!!! Warning: short read while loading the AOF file {}!!!", self.name());
                "aof-load-truncated"
            }
            ErrorKind::Corrupt(_)
                if self.last && self.size.saturating_sub(intact).max(1) <= values.load.corrupt_tail_max =>
            {
                "aof-load-corrupt-tail-max-size"
            }
            ErrorKind::Truncated => {
                return Err(LoadError::Truncated { file: self.name(), offset: error.offset });
            }
            _ => return Err(LoadError::Format { file: self.name(), error }),
        };
        tracing::warn!("AOF {} loaded anyway because {setting} is enabled", self.name());
        if !(values.appendonly && self.directory.is_named(&values.appendfilename, &values.appenddirname)) {
            // Nothing is appended to it here, and another server may be writing it.
            return Ok(());
        }
        // Without checksums a damaged length looks the same as a torn end, and whole commands may follow it.
        let kept = self.set_aside(intact)?;
        tracing::warn!(
            "Truncating the AOF {} from {} to {intact} bytes. The rest is kept as {kept}",
            self.name(),
            self.size
        );
        self.directory.truncate(self.entry, intact).map_err(|error| self.io(error))
    }
}
