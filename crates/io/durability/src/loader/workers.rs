//! Threads that decode values and put them into the keyspace, each for partitions of its own.

use super::error::LoadError;
use super::failure::{RdbContentError, is_empty};
use crate::Storage;
use redoubt_config::Values;
use redoubt_persistence::rdb::{Block, KeyRecord, RawKey, RawValue};
use redoubt_store::{Expiry, Key, Lookahead, Txn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Scope, ScopedJoinHandle};

/// Blocks that wait for a thread before the reading one waits for it.
const BLOCKS_WAITING: usize = 4;
/// Keys whose memory is fetched ahead together.
const AHEAD: usize = 16;

/// An undecoded key of a block, with its hash and slot.
pub(super) struct HashedRawKey {
    pub(super) raw: RawKey,
    pub(super) hash: u64,
    pub(super) slot: u16,
}

/// Result of loading one key: inserted, or skipped because it has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyLoadStatus {
    Loaded,
    Expired,
}

/// Key counts and first error of the decoding threads.
#[derive(Debug, Default)]
pub(super) struct LoadCounts {
    pub(super) keys: u64,
    pub(super) expired: u64,
    pub(super) empty: u64,
    /// The first mistake of the file.
    pub(super) failed: Option<RdbContentError>,
}

/// Inserts the keys read from a snapshot into the keyspace.
pub(super) struct KeyInserter<'i> {
    pub(super) shared: &'i Arc<Storage>,
    pub(super) values: &'i Values,
    /// Keys that have expired by this time are skipped.
    pub(super) now_ms: AtomicI64,
    /// True if existing keys are replaced.
    pub(super) replace: bool,
}

impl<'i> KeyInserter<'i> {
    fn txn(&self) -> Txn<'i> {
        let mut txn = Txn::new(&self.shared.keyspace, redoubt_clock::unix_ms(), fastrand::Rng::new());
        txn.clock.lfu = self.values.commands.lfu;
        txn.clock.log_factor = self.values.lfu_log_factor;
        txn.clock.decay_minutes = self.values.lfu_decay_time;
        txn.judge_nothing();
        txn
    }

    fn has_expired(&self, expire_ms: Option<i64>) -> bool {
        expire_ms.is_some_and(|at| at < self.now_ms.load(Relaxed))
    }

    /// Inserts a key that the reading thread has already decoded.
    pub(super) fn record(&self, record: KeyRecord, offset: u64) -> Result<KeyLoadStatus, RdbContentError> {
        if self.has_expired(record.expire_ms) {
            return Ok(KeyLoadStatus::Expired);
        }
        let mut txn = self.txn();
        let key = self.shared.keyspace.key(&record.key);
        txn.set_db(record.db as usize);
        txn.acquire_one(self.shared.keyspace.partition_of(key.slot));
        if !self.replace && txn.contains(&key) {
            return Err(RdbContentError::Duplicate { key: record.key, db: record.db, offset });
        }
        txn.insert(&key, record.value, record.expire_ms);
        txn.set_access(&key, record.idle_s, record.frequency);
        txn.bless(&key, record.is_blessed);
        Ok(KeyLoadStatus::Loaded)
    }

    /// Decodes and inserts one key of a block.
    fn placed(
        &self,
        txn: &mut Txn<'_>,
        block: &Block,
        placed: &HashedRawKey,
    ) -> Result<Option<KeyLoadStatus>, RdbContentError> {
        let raw = &placed.raw;
        if self.has_expired(raw.expire_ms) {
            return Ok(Some(KeyLoadStatus::Expired));
        }
        let key = Key { bytes: raw.name(block), hash: placed.hash, slot: placed.slot };
        let value = match raw.value(block, &self.values.commands.encoding) {
            Ok(value) => value,
            Err(error) if is_empty(&error) => return Ok(None),
            Err(error) => return Err(RdbContentError::File(error)),
        };
        txn.set_db(raw.db as usize);
        txn.acquire_one(self.shared.keyspace.partition_of(placed.slot));
        if !self.replace && txn.contains(&key) {
            txn.release();
            let key = key.bytes.to_vec();
            return Err(RdbContentError::Duplicate { key, db: raw.db, offset: raw.offset(block) });
        }
        match value {
            RawValue::Text(text) => {
                txn.set_string(&key, text, raw.expire_ms.map_or(Expiry::Clear, Expiry::At));
            }
            RawValue::Value(value, repaired) => {
                redoubt_engine::data::loading::tell_repaired(raw.db, key.bytes, repaired);
                txn.insert(&key, value, raw.expire_ms);
            }
        }
        txn.set_access(&key, raw.idle_s, raw.frequency);
        txn.release();
        Ok(Some(KeyLoadStatus::Loaded))
    }

    /// Inserts one thread's share of the keys of a block.
    fn block(&self, block: &Block, keys: &[HashedRawKey], counts: &mut LoadCounts) {
        let mut txn = self.txn();
        for keys in keys.chunk_by(|a, b| a.raw.db == b.raw.db) {
            let ahead = self.shared.keyspace.lookahead(keys[0].raw.db as usize);
            for keys in keys.chunks(AHEAD) {
                fetch(&ahead, keys);
                for placed in keys {
                    match self.placed(&mut txn, block, placed) {
                        Ok(Some(KeyLoadStatus::Loaded)) => counts.keys += 1,
                        Ok(Some(KeyLoadStatus::Expired)) => counts.expired += 1,
                        Ok(None) => counts.empty += 1,
                        Err(failure) => {
                            counts.failed.get_or_insert(failure);
                            return;
                        }
                    }
                }
            }
        }
        // Nobody is told of keys that were there before.
        txn.events.clear();
        txn.signalled.clear();
    }
}

fn fetch(ahead: &Lookahead<'_>, keys: &[HashedRawKey]) {
    let key = |placed: &HashedRawKey| Key { bytes: &[], hash: placed.hash, slot: placed.slot };
    keys.iter().for_each(|placed| ahead.slot(&key(placed)));
    keys.iter().for_each(|placed| ahead.bucket(&key(placed)));
}

/// Work for one decoding thread: a block of the RDB file, and the keys in it that the thread is to decode and insert.
type DecodeJob = (Arc<Block>, Vec<HashedRawKey>);

/// The RDB reader's handle to one decoding thread: its job queue, the keys collected for its next job, and its join handle.
struct DecodeWorker<'p> {
    jobs: SyncSender<DecodeJob>,
    /// Keys of the block that is being read.
    keys: Vec<HashedRawKey>,
    thread: ScopedJoinHandle<'p, LoadCounts>,
}

/// The threads that decode and insert the keys of an RDB file while it loads, each for partitions of its own.
pub(super) struct DecodePool<'p> {
    pub(super) insert: &'p KeyInserter<'p>,
    workers: Vec<DecodeWorker<'p>>,
    failed: Arc<AtomicBool>,
}

impl<'p> DecodePool<'p> {
    pub(super) fn start<'env>(
        scope: &'p Scope<'p, 'env>,
        insert: &'p KeyInserter<'p>,
        threads: usize,
    ) -> Result<DecodePool<'p>, LoadError> {
        let failed = Arc::new(AtomicBool::new(false));
        let worker = |number: usize| {
            let (jobs, inbox) = sync_channel(BLOCKS_WAITING);
            let failed = Arc::clone(&failed);
            let thread = redoubt_threads::spawn_scoped(&format!("load-{number}"), scope, move || {
                work(insert, &inbox, &failed)
            })?;
            Ok(DecodeWorker { jobs, keys: Vec::new(), thread })
        };
        let workers = (0..threads).map(worker).collect::<Result<_, _>>().map_err(LoadError::Thread)?;
        Ok(DecodePool { insert, workers, failed })
    }

    /// Assigns a key of the next block to the thread that handles its partition.
    pub(super) fn add(&mut self, placed: HashedRawKey) {
        let partition = self.insert.shared.keyspace.partition_of(placed.slot);
        let number = partition % self.workers.len();
        self.workers[number].keys.push(placed);
    }

    pub(super) fn send(&mut self, block: Block) {
        let block = Arc::new(block);
        for worker in &mut self.workers {
            let room = Vec::with_capacity(worker.keys.len() + worker.keys.len() / 8);
            let keys = std::mem::replace(&mut worker.keys, room);
            if !keys.is_empty() && worker.jobs.send((Arc::clone(&block), keys)).is_err() {
                // It panicked, which `finish` passes on.
                self.failed.store(true, Relaxed);
            }
        }
    }

    /// True if a thread has found an error.
    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Relaxed)
    }

    /// Waits for the decoding threads, and returns their total counts with the error at the lowest offset, if any.
    pub(super) fn finish(self) -> LoadCounts {
        let mut sum = LoadCounts::default();
        let threads: Vec<_> = self.workers.into_iter().map(|worker| worker.thread).collect();
        for thread in threads {
            let counts = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            sum.keys += counts.keys;
            sum.expired += counts.expired;
            sum.empty += counts.empty;
            let first = [sum.failed.take(), counts.failed].into_iter().flatten();
            sum.failed = first.min_by_key(RdbContentError::offset);
        }
        sum
    }
}

fn work(insert: &KeyInserter<'_>, inbox: &Receiver<DecodeJob>, failed: &AtomicBool) -> LoadCounts {
    let mut counts = LoadCounts::default();
    // After a mistake what is left is let go by: another thread may yet find one before it.
    for (block, keys) in inbox {
        if counts.failed.is_none() {
            insert.block(&block, &keys, &mut counts);
            insert.shared.memory.report();
        }
        if counts.failed.is_some() {
            failed.store(true, Relaxed);
        }
    }
    counts
}
