//! Encodes the keys that a cut saves, keeps the bytes until the snapshot's thread takes them, and books the memory of the snapshot.

use super::staging::Staging;
use super::{Format, SnapshotError};
use redoubt_engine::data::memory::{Buffers, Memory};
use redoubt_locks::Mutex;
use redoubt_persistence::{Error, PartPlace, aof, rdb};
use redoubt_store::{AccessClock, CutKey, CutSink, ValueCursor};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Most bytes of a key or a part after which its encoder is used again.
const KEPT_ENCODER_BYTES: usize = 512 * 1024;

/// Selects the eviction metadata that a snapshot writes with each key (none, idle time or frequency), with the clock to
/// compute it.
#[derive(Clone, Copy)]
pub(super) enum AccessMetadata {
    /// None: eviction does not go by them.
    None,
    /// Seconds since it was used.
    Idle(AccessClock),
    /// Access frequency (LFU).
    Frequency(AccessClock),
}

/// The progress of the large key that a snapshot is saving in parts, and a buffer for its next part.
#[derive(Default)]
struct OpenKey {
    place: PartPlace,
    part: Vec<u8>,
}

/// Encodes the keys of a snapshot as RDB or as commands. Encoders are reused because they own tables for compression.
enum KeyEncoder {
    Rdb(Box<rdb::Writer<Vec<u8>>>),
    Commands,
}

/// Receives the keys of a running snapshot, encodes them, and buffers the bytes until the snapshot's thread takes them.
pub(super) struct Sink {
    format: Format,
    facts: AccessMetadata,
    /// As many as threads save at the same time.
    encoders: Mutex<Vec<KeyEncoder>>,
    /// Locked before `staging` where both are.
    open: Mutex<OpenKey>,
    /// `None` once the snapshot has failed or is given up.
    staging: Mutex<Option<Staging>>,
    /// The reason why the snapshot has failed.
    failure: Mutex<Option<String>>,
    /// The counters in which the sink books the memory of the snapshot.
    buffers: Arc<Buffers>,
    /// Bytes that are booked there, and those of them that were freed since `settle_freed`.
    booked: AtomicUsize,
    freed: AtomicUsize,
}

impl Sink {
    pub(super) fn new(format: Format, facts: AccessMetadata, buffers: Arc<Buffers>) -> Sink {
        Sink {
            format,
            facts,
            encoders: Mutex::default(),
            open: Mutex::default(),
            staging: Mutex::new(Some(Staging::default())),
            failure: Mutex::default(),
            buffers,
            booked: AtomicUsize::new(0),
            freed: AtomicUsize::new(0),
        }
    }

    /// Returns the bytes that the snapshot keeps.
    pub(super) fn memory(&self) -> usize {
        self.booked.load(Relaxed)
    }

    /// Returns the number of chunks that are ready to be written. With `all`, that includes a last one that still has room.
    pub(super) fn ready_chunks(&self, all: bool) -> usize {
        self.staging.lock().as_ref().map_or(0, |staging| staging.ready_chunks(all))
    }

    /// Calls `write` with the next chunk, and frees that.
    pub(super) fn take_chunk<R>(&self, write: impl FnOnce(&[u8]) -> R) -> Option<R> {
        let chunk = self.staging.lock().as_mut()?.pop()?;
        let written = write(&chunk);
        self.note_freed(chunk.capacity());
        Some(written)
    }

    /// Takes what was freed out of the memory in use, and only then out of what `maxmemory` does not count.
    pub(super) fn settle_freed(&self, memory: &Memory) {
        let freed = self.freed.swap(0, Relaxed);
        memory.report_if_limited();
        self.booked.fetch_sub(freed, Relaxed);
        self.buffers.snapshot.fetch_sub(freed, Relaxed);
    }

    /// Ends the snapshot, and frees the bytes that wait.
    pub(super) fn give_up(&self) {
        let staging = self.staging.lock().take();
        self.note_freed(staging.map_or(0, |staging| staging.memory()));
    }

    fn fail(&self, reason: String) {
        self.failure.lock().get_or_insert(reason);
        self.give_up();
    }

    fn refuse(&self, key: &CutKey<'_>, error: &Error) {
        self.fail(format!("the key {} does not fit the format: {error}", key.key.escape_ascii()));
    }

    /// Fails if a key could not be saved, or the snapshot was given up.
    pub(super) fn check(&self) -> Result<(), SnapshotError> {
        match self.staging.lock().is_some() {
            true => Ok(()),
            false => Err(self.failure.lock().clone().map_or(SnapshotError::Cancelled, SnapshotError::Format)),
        }
    }

    fn write_select(&self, out: &mut Vec<u8>, db: usize) {
        match self.format {
            Format::Commands => aof::write_select(out, db),
            _ => rdb::write_select(out, db as u64),
        }
    }

    /// Appends the first or the next part of a key. Returns whether there is more.
    fn append_part(&self, key: &CutKey<'_>, cursor: &mut ValueCursor, first: bool) -> Result<bool, Error> {
        let mut encoder = self.encoder()?;
        let OpenKey { place, part } = &mut *self.open.lock();
        if first {
            self.write_select(part, key.db);
        }
        let has_more = match &mut encoder {
            KeyEncoder::Rdb(writer) => {
                let has_more = writer.key_part_from(key.key, (key.value, cursor), self.info(key), place)?;
                writer.take_into(part);
                has_more
            }
            KeyEncoder::Commands => {
                let has_more =
                    aof::write_key_part_from(part, key.key, (key.value, cursor), key.expire_ms, place);
                if key.is_blessed && !has_more {
                    aof::write_blessing(part, key.key);
                }
                has_more
            }
        };
        if let Some(staging) = &mut *self.staging.lock() {
            self.note_kept(staging.append_part(part, !has_more));
        }
        self.keep_encoder(encoder, part.len());
        part.clear();
        part.shrink_to(KEPT_ENCODER_BYTES);
        if !has_more {
            *place = PartPlace::default();
        }
        Ok(has_more)
    }

    /// Keeps an encoder for the next key, unless its buffers have grown with these bytes. They are in no account.
    fn keep_encoder(&self, encoder: KeyEncoder, bytes: usize) {
        if bytes <= KEPT_ENCODER_BYTES {
            self.encoders.lock().push(encoder);
        }
    }

    fn encoder(&self) -> Result<KeyEncoder, Error> {
        if let Some(encoder) = self.encoders.lock().pop() {
            return Ok(encoder);
        }
        match self.format {
            Format::Rdb(options) => Ok(KeyEncoder::Rdb(Box::new(rdb::Writer::records(options)?))),
            Format::Commands => Ok(KeyEncoder::Commands),
            Format::Portable | Format::ForValkey => unreachable!("the cut has settled it"),
        }
    }

    fn info(&self, key: &CutKey<'_>) -> rdb::KeyInfo {
        let (expire_ms, is_blessed) = (key.expire_ms, key.is_blessed);
        let mut info = rdb::KeyInfo { expire_ms, is_blessed, ..rdb::KeyInfo::default() };
        match &self.facts {
            AccessMetadata::None => {}
            AccessMetadata::Idle(clock) => info.idle_s = Some(u64::from(clock.idle_seconds(key.access))),
            AccessMetadata::Frequency(clock) => info.frequency = Some(clock.frequency(key.access) as u8),
        }
        info
    }

    /// Appends a key, and returns its bytes. They are made before `staging` is locked.
    fn append(&self, key: &CutKey<'_>) -> Result<usize, Error> {
        let (mut encoder, mut commands) = (self.encoder()?, Vec::new());
        match &mut encoder {
            KeyEncoder::Rdb(writer) => writer.key(key.key, key.value, self.info(key))?,
            KeyEncoder::Commands => {
                aof::write_key(&mut commands, key.key, key.value, key.expire_ms);
                if key.is_blessed {
                    aof::write_blessing(&mut commands, key.key);
                }
            }
        }
        let mut locked = self.staging.lock();
        let Some(staging) = &mut *locked else { return Ok(0) };
        let selects = staging.db.replace(key.db) != Some(key.db);
        let (bytes, grown) = staging.append_key(|chunk| {
            if selects {
                self.write_select(chunk, key.db);
            }
            match &mut encoder {
                KeyEncoder::Rdb(writer) => writer.take_into(chunk),
                KeyEncoder::Commands => chunk.append(&mut commands),
            }
        });
        self.note_kept(grown);
        drop(locked);
        self.keep_encoder(encoder, bytes);
        Ok(bytes)
    }
}

impl CutSink for Sink {
    fn save(&self, key: &CutKey<'_>) -> usize {
        self.append(key).inspect_err(|error| self.refuse(key, error)).unwrap_or(0)
    }

    fn reads_cursors(&self) -> bool {
        true
    }

    fn save_from(&self, key: &CutKey<'_>, cursor: &mut ValueCursor, first: bool) -> bool {
        self.append_part(key, cursor, first).inspect_err(|error| self.refuse(key, error)).unwrap_or(false)
    }

    fn note_lost(&self, key: &[u8]) {
        self.fail(format!("the value of the key {} was replaced in place", key.escape_ascii()));
    }

    fn note_kept(&self, bytes: usize) {
        if bytes > 0 {
            self.booked.fetch_add(bytes, Relaxed);
            self.buffers.snapshot.fetch_add(bytes, Relaxed);
        }
    }

    fn note_freed(&self, bytes: usize) {
        self.freed.fetch_add(bytes, Relaxed);
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.buffers.snapshot.fetch_sub(self.memory(), Relaxed);
    }
}
