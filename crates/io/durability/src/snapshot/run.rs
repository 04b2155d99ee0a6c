//! The thread of one snapshot: makes the cut, walks it, writes.

use super::sink::{AccessMetadata, Sink};
use super::{Aux, Format, Purpose, SnapshotError, SnapshotJob, Target};
use crate::Storage;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::core::Core;
use redoubt_engine::version::REDIS_VERSION;
use redoubt_persistence::rdb;
use redoubt_store::search::codec::{DEFINITIONS_FIELD, IMAGE_FIELD, encode};
use redoubt_store::search::{OwnedCall, SearchIndex};
use redoubt_store::{AccessClock, CutBudget, CutSink, CutWalk, EvictionPolicy, Txn};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time one step of the walk should take: as long as that, a partition may be held.
const STEP: Duration = Duration::from_micros(200);
/// Rest after a step. Who rests often is rarely put off in the middle of a step, with a partition held; and writers have
/// the cores to themselves meanwhile.
const REST: Duration = Duration::from_micros(80);
/// Time between two lines in the log.
const TELL_EVERY: Duration = Duration::from_secs(5);
/// Keys of the first step, and the most and least of any.
const STEP_KEYS: usize = 64;
const STEP_KEYS_RANGE: std::ops::RangeInclusive<usize> = 8..=4096;
/// Keys of a step, and the longest sleep, while saving is slowed down.
const DELAYED_KEYS: usize = 8;
const DELAY_SLICE: Duration = Duration::from_millis(10);
/// Bytes of one step.
const STEP_BYTES: usize = 256 * 1024;

/// Numbers of keys and of expiring keys in one database of a snapshot.
struct DbKeyCounts {
    db: usize,
    keys: usize,
    expires: usize,
}

/// Takes a point-in-time snapshot of the keyspace and writes it to the job's targets. Returns when it has finished or
/// failed.
pub(super) fn run(shared: &Storage, job: SnapshotJob) {
    let SnapshotJob { format, aux, mut targets } = job;
    // This thread frees what workers have saved. Its first report counts nothing.
    shared.memory.report_if_limited();
    let facts = facts(shared);
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.acquire(shared.keyspace.all_partitions());
    let held = Instant::now();
    // Half-loaded data of a full sync must not replace any file either.
    let is_torn = shared.situation.any(Situation::TORN | Situation::LOADING);
    let format = settled(format, &mut txn);
    let sink = Arc::new(Sink::new(format, facts, Arc::clone(&shared.memory.buffers)));
    let aux = shared.log.while_frozen(|| {
        let offset = shared.log.end();
        targets.iter_mut().for_each(|target| target.cut(offset));
        aux(offset)
    });
    let of_cut = Arc::clone(&sink) as Arc<dyn CutSink>;
    let (walk, has_all) = match targets.first().and_then(|target| target.only_keys()) {
        Some(names) => (txn.begin_cut_of(of_cut, names), false),
        None => (txn.begin_cut(of_cut), true),
    };
    let walk = walk.expect("one snapshot runs at a time, and only snapshots begin cuts");
    let sizes = sizes(&txn);
    let definitions = shared.keyspace.indexes().catalog().definitions();
    let indexes = has_all.then(|| (definitions, redoubt_engine::background::indexes::all(shared)));
    txn.release();
    shared.note_latency("snapshot-cut", held);
    shared.snapshots.note_cut(walk.keys());
    let purpose = targets.first().map_or(Purpose::Copy, |target| target.purpose());
    shared.snapshots.stall.begin(purpose, Arc::clone(&sink), walk.canceller());
    let mut writing = SnapshotWriter { shared, sink: &sink, targets, indexes, trailer: None, delayed: 0 };
    let outcome = match is_torn {
        true => Err(SnapshotError::Cancelled),
        false => writing.file(walk, format, &aux, &sizes),
    };
    // Writes must not wait for this memory while a target syncs its file.
    sink.give_up();
    sink.settle_freed(&shared.memory);
    shared.snapshots.stall.end();
    writing.end(outcome);
    drop(sink);
    shared.memory.report_if_limited();
}

/// Returns the format to write, with its RDB version chosen to suit the data: only those from 12 on can hold expiries
/// of hash fields, and without them the data would not be the same.
fn settled(format: Format, txn: &mut Txn<'_>) -> Format {
    let mut timed = || any_field_expires(txn);
    let version = |options, version| Format::Rdb(rdb::Options { version, ..options });
    match format {
        Format::Portable if !timed() => version(rdb::Options::default(), rdb::VERSION_MIN_WRITTEN),
        Format::Portable => version(rdb::Options::default(), rdb::VERSION_MAX),
        Format::ForValkey if !timed() => version(rdb::Options::default(), rdb::VERSION_MIN_WRITTEN),
        Format::ForValkey => version(rdb::Options::default(), rdb::VERSION_VALKEY),
        Format::Rdb(options) if timed() => version(options, options.version.max(rdb::VERSION_MAX)),
        other => other,
    }
}

/// True if fields of hashes expire in any database. All partitions are held.
pub(crate) fn any_field_expires(txn: &mut Txn<'_>) -> bool {
    (0..txn.keyspace().databases()).any(|db| {
        txn.set_db(db);
        txn.any_field_expires()
    })
}

/// Fails unless a walk that has ended has saved each key once. A file without some of them would replace one that has them.
fn check_count(walk: &CutWalk<'_>) -> Result<(), SnapshotError> {
    match (walk.saved(), walk.keys()) {
        (saved, keys) if saved == keys => Ok(()),
        (saved, keys) => {
            Err(SnapshotError::Format(format!("{saved} keys were saved, but there were {keys}")))
        }
    }
}

fn sizes(txn: &Txn<'_>) -> Vec<DbKeyCounts> {
    let databases = 0..txn.keyspace().databases();
    let sizes = databases.map(|db| DbKeyCounts { db, keys: txn.len(db), expires: txn.expires(db) });
    sizes.filter(|size| size.keys > 0).collect()
}

fn facts(shared: &Storage) -> AccessMetadata {
    use EvictionPolicy::{AllkeysLfu, AllkeysLrm, AllkeysLru, VolatileLfu, VolatileLrm, VolatileLru};
    let values = shared.values();
    let mut clock = AccessClock::new(unix_ms());
    clock.lfu = values.commands.lfu;
    clock.decay_minutes = values.lfu_decay_time;
    match Core::eviction_policy(&values) {
        AllkeysLru | VolatileLru | AllkeysLrm | VolatileLrm => AccessMetadata::Idle(clock),
        AllkeysLfu | VolatileLfu => AccessMetadata::Frequency(clock),
        _ => AccessMetadata::None,
    }
}

/// Writes a running snapshot to its targets.
struct SnapshotWriter<'s> {
    shared: &'s Storage,
    sink: &'s Sink,
    /// The targets that have not failed.
    targets: Vec<Box<dyn Target>>,
    /// The search indexes at the cut, and the calls that define them; `None` if the target wants only some keys.
    indexes: Option<(Vec<OwnedCall>, Vec<Arc<SearchIndex>>)>,
    trailer: Option<rdb::Trailer>,
    /// Keys that `rdb-key-save-delay` has slowed down.
    delayed: u64,
}

impl SnapshotWriter<'_> {
    /// Writes the whole snapshot: header, indexes, keys and trailer. The caller must tell the remaining `targets` the
    /// outcome.
    fn file(
        &mut self,
        walk: CutWalk<'_>,
        format: Format,
        aux: &Aux,
        sizes: &[DbKeyCounts],
    ) -> Result<(), SnapshotError> {
        if let Format::Rdb(options) = format {
            self.trailer = Some(rdb::Trailer::new(options.checksum));
            let head = self.head(options, aux, sizes);
            self.write(&head.map_err(|error| SnapshotError::Format(error.to_string()))?)?;
        } else if self.indexes.is_some() {
            let mut head = Vec::new();
            for library in self.shared.loading.functions().all() {
                redoubt_engine::log::frame(&mut head, &[b"FUNCTION", b"LOAD", &library]);
            }
            self.write(&head)?;
        }
        self.write_indexes(format)?;
        self.walk(walk)?;
        if let Some(trailer) = self.trailer.take() {
            self.write(&trailer.end())?;
        } else {
            self.write(&crate::position_commands::position_as_commands(aux))?;
        }
        Ok(())
    }

    /// Returns the encoded start of an RDB file: header, auxiliary fields, function libraries and the key count of each
    /// database.
    fn head(
        &self,
        options: rdb::Options,
        aux: &Aux,
        sizes: &[DbKeyCounts],
    ) -> Result<Vec<u8>, redoubt_persistence::Error> {
        let mut writer = rdb::Writer::beginning(options)?;
        let own = [
            ("redis-ver", REDIS_VERSION.to_owned()),
            ("redis-bits", usize::BITS.to_string()),
            ("ctime", (unix_ms() / 1000).to_string()),
            ("used-mem", self.shared.memory.used().to_string()),
        ];
        for (name, value) in &own {
            writer.aux(name.as_bytes(), value.as_bytes())?;
        }
        for (name, value) in aux {
            writer.aux(name.as_bytes(), value.as_bytes())?;
        }
        for library in self.shared.loading.functions().all() {
            writer.function(&library)?;
        }
        for size in sizes {
            writer.select(size.db as u64)?;
            writer.resize(size.keys as u64, size.expires as u64)?;
        }
        let mut head = Vec::new();
        writer.take_into(&mut head);
        Ok(head)
    }

    /// Writes the search indexes, which stand before the keys. Only the RDB format has room for their graphs.
    fn write_indexes(&mut self, format: Format) -> Result<(), SnapshotError> {
        let ((definitions, indexes), mut bytes) = (self.indexes.take().unwrap_or_default(), Vec::new());
        if definitions.is_empty() {
            return Ok(());
        }
        let Format::Rdb(options) = format else {
            definitions.iter().for_each(|call| {
                redoubt_engine::log::frame(&mut bytes, &call.iter().map(Vec::as_slice).collect::<Vec<_>>())
            });
            return self.write(&bytes);
        };
        let failed = |error: redoubt_persistence::Error| SnapshotError::Format(error.to_string());
        let mut writer = rdb::Writer::records(options).map_err(failed)?;
        let images = indexes.iter().flat_map(|index| index.image()).map(|piece| (IMAGE_FIELD, piece));
        for (name, value) in std::iter::once((DEFINITIONS_FIELD, encode(&definitions))).chain(images) {
            writer.aux(name, &value).map_err(failed)?;
            writer.take_into(&mut bytes);
            self.write(&bytes)?;
            bytes.clear();
        }
        Ok(())
    }

    /// Walks to the end of the cut, writing whenever enough is gathered: what writers had to save must not pile up.
    fn walk(&mut self, mut walk: CutWalk<'_>) -> Result<(), SnapshotError> {
        let (mut keys, mut told) = (STEP_KEYS, Instant::now());
        let slow = self.shared.values().snapshot.rdb_key_save_delay != 0;
        loop {
            if slow {
                keys = DELAYED_KEYS;
                self.delay(walk.saved());
            }
            let started = Instant::now();
            let more = self.shared.memory.while_encoding(|| walk.step(CutBudget { keys, bytes: STEP_BYTES }));
            self.sink.settle_freed(&self.shared.memory);
            self.shared.snapshots.stall.note_progress();
            keys = match started.elapsed() {
                took if took > STEP => keys / 2,
                took if took < STEP / 2 => keys * 2,
                _ => keys,
            }
            .clamp(*STEP_KEYS_RANGE.start(), *STEP_KEYS_RANGE.end());
            self.shared.snapshots.note_progress(walk.saved(), self.sink.memory());
            if told.elapsed() >= TELL_EVERY {
                told = Instant::now();
                tracing::info!("Snapshot: {} of {} keys are saved", walk.saved(), walk.keys());
            }
            // A cut that was cancelled ends as a whole one does, so the sink is asked afterwards.
            let written = self.drain(!more).and_then(|()| self.sink.check());
            if !more {
                return written.and_then(|()| check_count(&walk));
            }
            if self.shared.snapshots.is_cancelled() || written.is_err() {
                if *self.shared.stop.borrow() {
                    // The process ends: nobody will look at what is pending.
                    std::mem::forget(walk);
                }
                return written.and(Err(SnapshotError::Cancelled));
            }
            // At the end of the server, and while writes wait for this snapshot, nobody else has anything to do.
            if !self.shared.snapshots.is_ending() && !self.shared.memory.is_snapshot_awaited() {
                std::thread::sleep(REST);
            }
        }
    }

    /// Sleeps as `rdb-key-save-delay` asks: so many microseconds per key saved or, if it is negative, one per so many
    /// keys. For tests.
    fn delay(&mut self, saved: u64) {
        let count = saved - std::mem::replace(&mut self.delayed, saved);
        let shared = self.shared;
        let wanted = |delay: i64| match delay {
            0.. => delay as u64 * count,
            _ => count / delay.unsigned_abs(),
        };
        let started = Instant::now();
        // It can be taken back, too.
        let left = || {
            let wanted = Duration::from_micros(wanted(shared.values().snapshot.rdb_key_save_delay));
            wanted.saturating_sub(started.elapsed())
        };
        while !left().is_zero() && !shared.snapshots.is_cancelled() {
            std::thread::sleep(left().min(DELAY_SLICE));
        }
    }

    /// Writes the chunks that are full, or all of them. Those that commands fill meanwhile wait for the next time.
    fn drain(&mut self, all: bool) -> Result<(), SnapshotError> {
        let sink = self.sink;
        // One long element makes a long chunk, and a slow target must show progress within it. Targets of commands need whole ones.
        let piece_bytes = if self.trailer.is_some() { STEP_BYTES } else { usize::MAX };
        for _ in 0..sink.ready_chunks(all) {
            let write = |chunk: &[u8]| {
                chunk.chunks(piece_bytes).try_for_each(|piece| self.write(piece).and_then(|()| sink.check()))
            };
            sink.take_chunk(write).unwrap_or(Ok(()))?;
            sink.settle_freed(&self.shared.memory);
        }
        Ok(())
    }

    /// Hands bytes to every target; those that fail are told and dropped. An error when none is left.
    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        if let Some(trailer) = &mut self.trailer {
            trailer.part(bytes);
        }
        let mut at = 0;
        while at < self.targets.len() {
            match self.targets[at].write(bytes) {
                Ok(()) => at += 1,
                Err(error) => self.targets.swap_remove(at).end(Err(error.into())),
            }
        }
        self.shared.snapshots.stall.note_progress();
        if self.targets.is_empty() { Err(SnapshotError::Cancelled) } else { Ok(()) }
    }

    fn end(self, outcome: Result<(), SnapshotError>) {
        for target in self.targets {
            target.end(match &outcome {
                Ok(()) => Ok(()),
                Err(SnapshotError::Format(reason)) => Err(SnapshotError::Format(reason.clone())),
                Err(_) => Err(SnapshotError::Cancelled),
            });
        }
    }
}
