//! Loading an RDB file: this thread reads it and finds where keys end, others decode their values and insert them.

use super::error::LoadError;
use super::failure::RdbContentError;
use super::workers::{DecodePool, KeyInserter, KeyLoadStatus};
use crate::Storage;
use redoubt_clock::unix_ms;
use redoubt_engine::background::indexes;
use redoubt_engine::data::loading::Loaded;
use redoubt_persistence::Error;
use redoubt_persistence::rdb::{KeyRecord, Part, Reader, Record};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Options for loading an RDB file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The checksum must be right (`rdbchecksum`).
    pub verify: bool,
    /// Keys that have expired are kept: on a replica, or where commands follow that know of them.
    pub keep_expired: bool,
    /// Keys that are there already are replaced; they are a mistake of the file otherwise.
    pub replace: bool,
    /// Bytes of other files that were loaded before.
    pub before: u64,
}

/// Loads what `source` has into the keyspace; `name` stands in errors. Returns the source too, for what follows.
///
/// # Errors
/// When the file cannot be read to its end. Part of it is loaded then.
pub fn load<R: Read>(
    shared: &Arc<Storage>,
    source: R,
    name: &str,
    options: &Options,
) -> Result<(Loaded, R), LoadError> {
    let values = shared.values();
    let bad = |error| LoadError::File { file: name.to_owned(), error };
    let mut reader = Reader::new(source, values.commands.encoding).map_err(bad)?;
    reader.verify_checksum(options.verify);
    reader.skip_unknown(values.load.skip_unknown);
    let insert = KeyInserter {
        shared,
        values: &values,
        now_ms: (if options.keep_expired { i64::MIN } else { unix_ms() }).into(),
        replace: options.replace,
    };
    let mut loaded = Loaded::default();
    let outcome = std::thread::scope(|scope| {
        let mut pool =
            DecodePool::start(scope, &insert, values.io_threads.max(2)).map_err(RdbLoadFailure::Load)?;
        let read = RdbLoader {
            shared,
            options,
            pool: &mut pool,
            loaded: &mut loaded,
            delay: Delay::of(values.load.key_load_delay),
        };
        let outcome = read.all(&mut reader);
        // What was handed out before an error may be wrong too, and stands before it.
        let found = pool.finish();
        loaded.keys += found.keys;
        loaded.expired += found.expired;
        loaded.empty += found.empty;
        match (found.failed, outcome) {
            (Some(error), _) => Err(RdbLoadFailure::At(error)),
            (None, outcome) => outcome,
        }
    });
    indexes::finish_loading(shared);
    match outcome {
        Ok(()) => {}
        Err(RdbLoadFailure::Load(error)) => return Err(error),
        Err(RdbLoadFailure::At(failure)) => return Err(failure.named(name, shared.keyspace.databases())),
    }
    loaded.empty += reader.empty_keys();
    if reader.unfinished_keys() > 0 {
        tracing::info!(
            "{} keys of slots that were on their way to the server that wrote {name} are left out: the one that they came \
             from has them",
            reader.unfinished_keys()
        );
    }
    loaded.bytes = Reader::position(&reader);
    let (rest, source) = reader.into_rest();
    loaded.rest = rest;
    Ok((loaded, source))
}

/// The reason why loading an RDB file stopped: a complete `LoadError`, or an error in the contents that still lacks the
/// file's name.
enum RdbLoadFailure {
    Load(LoadError),
    At(RdbContentError),
}

impl From<Error> for RdbLoadFailure {
    fn from(error: Error) -> RdbLoadFailure {
        RdbLoadFailure::At(RdbContentError::File(error))
    }
}

/// Slows loading down for tests by sleeping between keys. `key-load-delay` gives the microseconds per key; a negative
/// value means one microsecond per that many keys.
struct Delay {
    micros: u64,
    every: u64,
    keys: u64,
}

impl Delay {
    fn of(setting: i64) -> Delay {
        match setting {
            0.. => Delay { micros: setting as u64, every: 1, keys: 0 },
            _ => Delay { micros: 1, every: setting.unsigned_abs(), keys: 0 },
        }
    }

    #[inline]
    fn key(&mut self) {
        if self.micros > 0 {
            self.keys += 1;
            if self.keys.is_multiple_of(self.every) {
                std::thread::sleep(Duration::from_micros(self.micros));
            }
        }
    }
}

/// State of the thread that reads the file and hands keys to the decoding threads.
struct RdbLoader<'r, 'p> {
    shared: &'r Arc<Storage>,
    options: &'r Options,
    pool: &'r mut DecodePool<'p>,
    loaded: &'r mut Loaded,
    delay: Delay,
}

impl RdbLoader<'_, '_> {
    fn all<R: Read>(mut self, reader: &mut Reader<R>) -> Result<(), RdbLoadFailure> {
        let (mut seen, options) = (0u32, self.options);
        while let Some(part) = reader.next_part() {
            match part? {
                Part::Key(raw) => {
                    self.check_database(raw.db, Reader::position(reader))?;
                    self.pool.add(raw);
                    self.delay.key();
                    if self.delay.micros == 0 {
                        continue;
                    }
                    seen += 1;
                    if !seen.is_multiple_of(64) {
                        continue;
                    }
                }
                Part::Block(block) => self.pool.send(block),
                Part::Record(Record::End) => return Ok(()),
                Part::Record(record) => self.record(record, Reader::position(reader))?,
            }
            self.shared.loading.advance(options.before + Reader::position(reader));
            if self.pool.has_failed() {
                return Ok(());
            }
            if *self.shared.stop.borrow() {
                return Err(RdbLoadFailure::Load(LoadError::Stopped));
            }
        }
        Ok(())
    }

    fn check_database(&self, db: u64, offset: u64) -> Result<(), RdbLoadFailure> {
        if usize::try_from(db).is_ok_and(|db| self.shared.keyspace.take_database(db)) {
            return Ok(());
        }
        Err(RdbLoadFailure::At(RdbContentError::Database { db, offset }))
    }

    fn record(&mut self, record: Record, offset: u64) -> Result<(), RdbLoadFailure> {
        match record {
            Record::Aux(name, value) if indexes::load_field(self.shared, &name, &value, |_| ()) => {}
            Record::Aux(name, value) => self.aux(name, value),
            // Said before keys that may never come: a database without keys is no mistake.
            Record::Select(_) | Record::Resize { .. } | Record::End => {}
            Record::Function(code) => self.loaded.functions.push(code),
            Record::Unknown { db, key, what } => self.loaded.leave_out(db, &key, &what),
            Record::Key(record) => {
                let KeyRecord { db, .. } = *record;
                self.check_database(db, offset)?;
                redoubt_engine::data::loading::tell_repaired(db, &record.key, record.repaired);
                self.delay.key();
                match self.pool.insert.record(*record, offset).map_err(RdbLoadFailure::At)? {
                    KeyLoadStatus::Loaded => self.loaded.keys += 1,
                    KeyLoadStatus::Expired => self.loaded.expired += 1,
                }
            }
        }
        Ok(())
    }

    fn aux(&mut self, name: Vec<u8>, value: Vec<u8>) {
        let text = String::from_utf8_lossy(&value);
        match name.as_slice() {
            b"redis-ver" => tracing::info!("Loading RDB produced by version {text}"),
            b"redoubt-ver" => tracing::info!("Loading RDB produced by Redoubt {text}"),
            b"ctime" => {
                let age = text.parse().map_or(0, |at: i64| (unix_ms() / 1000 - at).max(0));
                tracing::info!("RDB age {age} seconds");
            }
            b"used-mem" => {
                let bytes: u64 = text.parse().unwrap_or(0);
                self.shared.loading.set_used_mem(bytes);
                tracing::info!("RDB memory usage when created {:.2} Mb", bytes as f64 / (1 << 20) as f64);
            }
            // Replication can resume from this file. The other servers still have its expired keys, or have extended their
            // lives, so only the log may remove them.
            b"repl-id" => self.pool.insert.now_ms.store(i64::MIN, Relaxed),
            b"aof-base" if value == b"1" => tracing::info!("RDB is base AOF"),
            _ => {}
        }
        self.loaded.aux.push((name, value));
    }
}
