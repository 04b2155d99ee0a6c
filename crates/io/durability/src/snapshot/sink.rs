//! Buffer of serialized keys, until the snapshot's thread takes them.

use super::Format;
use redoubt_engine::data::memory::{Buffers, Memory};
use redoubt_locks::Mutex;
use redoubt_persistence::{Error, PartPlace, aof, rdb};
use redoubt_store::{AccessClock, CutKey, CutSink};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// Elements from which on a value is saved in parts; a string from 256 KB on.
const PARTS_FROM: usize = 2048;
/// Most bytes of a key or a part after which its encoder is used again.
const KEPT_ENCODER_BYTES: usize = 128 * 1024;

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

/// Encoded keys of a snapshot that wait to be written.
#[derive(Default)]
struct StagingBuffer {
    /// Database of the last key.
    db: Option<usize>,
    bytes: Vec<u8>,
    /// Memory of what is being written, bytes.
    taken: usize,
    /// Memory of the parts of a big key, bytes.
    parts: usize,
}

/// The encoded bytes and the cursor of the big key that a snapshot is saving in parts. The parts must follow each
/// other, so other saved keys wait meanwhile.
#[derive(Default)]
struct ChunkedKey {
    open: bool,
    bytes: Vec<u8>,
    /// Position at which the next part of the key begins.
    cursor: PartPlace,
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
    /// Locked before the stage where both are.
    parts: Mutex<ChunkedKey>,
    stage: Mutex<StagingBuffer>,
    failure: Mutex<Option<String>>,
    /// Bytes that may wait.
    limit: usize,
    /// More than that did: nobody takes them, and the snapshot is given up.
    full: AtomicBool,
    /// Counters to which the sink reports its memory use.
    buffers: Arc<Buffers>,
    /// Bytes of kept values that were freed since `settle_freed`.
    freed: AtomicUsize,
}

impl Sink {
    pub(super) fn new(format: Format, facts: AccessMetadata, limit: usize, buffers: Arc<Buffers>) -> Sink {
        Sink {
            buffers,
            freed: AtomicUsize::new(0),
            limit,
            full: AtomicBool::new(false),
            format,
            facts,
            encoders: Mutex::default(),
            parts: Mutex::default(),
            stage: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Returns the number of buffered bytes, and the number of those that may be written now.
    pub(super) fn len(&self) -> (usize, usize) {
        let parts = self.parts.lock();
        let stage = self.stage.lock().bytes.len();
        (parts.bytes.len() + stage, parts.bytes.len() + if parts.open { 0 } else { stage })
    }

    /// Moves the bytes that may be written now into `spare`, which must be empty, and keeps its allocation for further ones.
    pub(super) fn swap(&self, spare: &mut Vec<u8>) {
        let mut parts = self.parts.lock();
        let mut stage = self.stage.lock();
        if !parts.open && parts.bytes.is_empty() {
            std::mem::swap(&mut stage.bytes, spare);
        } else {
            std::mem::swap(&mut parts.bytes, spare);
            if !parts.open {
                spare.append(&mut stage.bytes);
            }
        }
        (stage.taken, stage.parts) = (spare.capacity(), parts.bytes.capacity());
        self.note_memory(&stage);
    }

    /// Appends the first or the next part of a key. Returns whether there is more.
    fn append_part(&self, key: &CutKey<'_>, first: bool) -> Result<bool, Error> {
        let mut encoder = self.encoder()?;
        let mut parts = self.parts.lock();
        let ChunkedKey { bytes, cursor, open } = &mut *parts;
        if first {
            // What is saved by now stands before, and what comes from now on stands after, perhaps in another database.
            let mut stage = self.stage.lock();
            bytes.append(&mut stage.bytes);
            stage.db = None;
            *cursor = PartPlace::default();
            match encoder {
                KeyEncoder::Rdb(_) => rdb::write_select(bytes, key.db as u64),
                KeyEncoder::Commands => aof::write_select(bytes, key.db),
            }
        }
        let before = bytes.len();
        let written = match &mut encoder {
            KeyEncoder::Rdb(writer) => {
                let written = writer.key_part(key.key, key.value, self.info(key), cursor);
                writer.take_into(bytes);
                written
            }
            KeyEncoder::Commands => {
                let more = aof::write_key_part(bytes, key.key, key.value, key.expire_ms, cursor);
                if key.is_blessed && !more {
                    aof::write_blessing(bytes, key.key);
                }
                Ok(more)
            }
        };
        *open = matches!(written, Ok(true));
        self.keep_encoder(encoder, bytes.len() - before);
        self.bound(bytes);
        let mut stage = self.stage.lock();
        stage.parts = bytes.capacity();
        self.note_memory(&stage);
        written
    }

    /// Keeps an encoder for the next key, unless its buffers have grown with these bytes. They are in no account.
    fn keep_encoder(&self, encoder: KeyEncoder, bytes: usize) {
        if bytes <= KEPT_ENCODER_BYTES {
            self.encoders.lock().push(encoder);
        }
    }

    /// Notes the memory of what waits.
    fn note_memory(&self, stage: &StagingBuffer) {
        Buffers::note(&self.buffers.snapshot, stage.bytes.capacity() + stage.taken + stage.parts);
    }

    /// Takes what the snapshot's thread has freed out of the memory in use, and only then out of what `maxmemory` does not count.
    pub(super) fn settle_freed(&self, memory: &Memory) {
        memory.report_if_limited();
        self.buffers.copies.fetch_sub(self.freed.swap(0, Relaxed), Relaxed);
    }

    /// True if the buffer exceeded its limit, which aborts the snapshot.
    pub(super) fn is_full(&self) -> bool {
        self.full.load(Relaxed)
    }

    /// Frees `bytes` and marks the snapshot as failed if they exceed the limit.
    fn bound(&self, bytes: &mut Vec<u8>) {
        if bytes.len() > self.limit {
            let text = format!("{} bytes wait to be written, and nobody takes them", bytes.len());
            self.failure.lock().get_or_insert(text);
            self.full.store(true, Relaxed);
            *bytes = Vec::new();
        }
    }

    fn fail(&self, key: &CutKey<'_>, error: &Error) {
        let text = format!("the key {} does not fit the format: {error}", key.key.escape_ascii());
        self.failure.lock().get_or_insert(text);
    }

    /// Returns the error of a key that could not be saved, if any.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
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

    /// Appends a key. The bytes of the value are made before the stage is locked.
    fn append(&self, encoder: &mut KeyEncoder, key: &CutKey<'_>) -> Result<usize, Error> {
        match encoder {
            KeyEncoder::Rdb(writer) => {
                let written = writer.key(key.key, key.value, self.info(key));
                if let Err(error) = written {
                    writer.discard();
                    return Err(error);
                }
                let mut stage = self.stage.lock();
                let before = stage.bytes.len();
                if stage.db.replace(key.db) != Some(key.db) {
                    rdb::write_select(&mut stage.bytes, key.db as u64);
                }
                writer.take_into(&mut stage.bytes);
                let added = stage.bytes.len() - before;
                self.bound(&mut stage.bytes);
                self.note_memory(&stage);
                Ok(added)
            }
            KeyEncoder::Commands => {
                let mut bytes = Vec::new();
                aof::write_key(&mut bytes, key.key, key.value, key.expire_ms);
                if key.is_blessed {
                    aof::write_blessing(&mut bytes, key.key);
                }
                let mut stage = self.stage.lock();
                if stage.db.replace(key.db) != Some(key.db) {
                    aof::write_select(&mut stage.bytes, key.db);
                }
                stage.bytes.extend_from_slice(&bytes);
                self.bound(&mut stage.bytes);
                self.note_memory(&stage);
                Ok(bytes.len())
            }
        }
    }
}

impl CutSink for Sink {
    fn save(&self, key: &CutKey<'_>) -> usize {
        if self.is_full() {
            return 0;
        }
        let saved = || {
            let mut encoder = self.encoder()?;
            let appended = self.append(&mut encoder, key);
            self.keep_encoder(encoder, *appended.as_ref().unwrap_or(&0));
            appended
        };
        match saved() {
            Ok(bytes) => bytes,
            Err(error) => {
                self.fail(key, &error);
                0
            }
        }
    }

    fn note_kept(&self, bytes: usize) {
        self.buffers.copies.fetch_add(bytes, Relaxed);
    }

    fn note_freed(&self, bytes: usize) {
        self.freed.fetch_add(bytes, Relaxed);
    }

    fn parts_from(&self) -> usize {
        PARTS_FROM
    }

    fn save_part(&self, key: &CutKey<'_>, first: bool) -> bool {
        if self.is_full() {
            return false;
        }
        self.append_part(key, first).unwrap_or_else(|error| {
            self.fail(key, &error);
            false
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_store::{Keyspace, Txn};
    use std::sync::Arc;

    /// Writers go on while nobody takes what they had to save.
    #[test]
    fn what_waits_is_bounded() {
        const LIMIT: usize = 10_000;
        let keyspace = Keyspace::new(1, 1, 7);
        let mut txn = Txn::new(&keyspace, 0, fastrand::Rng::new());
        txn.acquire(keyspace.all_partitions());
        for number in 0..1000 {
            let name = format!("k{number}").into_bytes();
            let key = txn.key(&name);
            txn.insert(&key, redoubt_store::Value::Raw(vec![b'v'; 100]), None);
        }
        let sink = Arc::new(Sink::new(Format::Commands, AccessMetadata::None, LIMIT, Arc::default()));
        let mut walk = txn.begin_cut(Arc::clone(&sink) as Arc<dyn CutSink>).unwrap();
        txn.release();
        while walk.step(redoubt_store::CutBudget { keys: 10, bytes: usize::MAX }) {
            assert!(sink.len().0 <= LIMIT + 200, "{:?}", sink.len());
        }
        assert!(sink.is_full() && sink.failure().unwrap().contains("nobody takes them"));
        assert_eq!(sink.len().0, 0);
    }
}
