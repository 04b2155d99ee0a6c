//! Threads that decode the blocks of an RDB file and put their keys into the keyspace.
//!
//! Our snapshots are sorted by partition, so all threads work on the same one. They build the entries without its lock.

use super::error::LoadError;
use super::failure::{RdbContentError, is_empty};
use crate::Storage;
use redoubt_config::Values;
use redoubt_persistence::rdb::{Block, KeyRecord, RawKey, RawValue};
use redoubt_store::{Key, PreparedKey, Txn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Scope, ScopedJoinHandle};

/// Blocks that wait for a thread before the reading one waits for it.
const BLOCKS_WAITING: usize = 2;
/// Keys that are decoded before they are inserted.
const KEYS_AT_ONCE: usize = 256;
/// Keys ahead of the one being inserted whose bucket is fetched.
const AHEAD: usize = 8;

/// A key of a block whose entry is built.
struct DecodedKey<'b> {
    raw: &'b RawKey,
    key: Key<'b>,
    entry: PreparedKey,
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

    /// Builds the entry of one key of a block; `None` if it is left out.
    fn decode<'b>(
        &self,
        txn: &Txn<'_>,
        (block, raw): (&'b Block, &'b RawKey),
        counts: &mut LoadCounts,
    ) -> Result<Option<DecodedKey<'b>>, RdbContentError> {
        if self.has_expired(raw.expire_ms) {
            counts.expired += 1;
            return Ok(None);
        }
        let name = raw.name(block);
        let entry = match raw.value(block, &self.values.commands.encoding) {
            Ok(RawValue::Text(text)) => txn.prepare_string(name, text, raw.expire_ms),
            Ok(RawValue::Value(value, repaired)) => {
                redoubt_engine::data::loading::tell_repaired(raw.db, name, repaired);
                txn.prepare(name, value, raw.expire_ms)
            }
            Err(error) if is_empty(&error) => {
                counts.empty += 1;
                return Ok(None);
            }
            Err(error) => return Err(RdbContentError::File(error)),
        };
        Ok(Some(DecodedKey { raw, key: self.shared.keyspace.key(name), entry }))
    }

    /// Inserts keys of the transaction's database, and keeps a partition locked for as long as the next key is in it.
    fn insert(
        &self,
        txn: &mut Txn<'_>,
        (block, decoded): (&Block, &mut Vec<DecodedKey<'_>>),
        counts: &mut LoadCounts,
    ) -> Result<(), RdbContentError> {
        let keyspace = &self.shared.keyspace;
        let ahead = keyspace.lookahead(txn.db());
        decoded.iter().for_each(|next| ahead.slot(&next.key));
        decoded.iter().take(AHEAD).for_each(|next| ahead.bucket(&next.key));
        let mut rest = decoded.drain(..);
        while let Some(DecodedKey { raw, key, entry }) = rest.next() {
            rest.as_slice().get(AHEAD - 1).into_iter().for_each(|next| ahead.bucket(&next.key));
            let partition = keyspace.partition_of(key.slot);
            if !txn.holds_only(partition) {
                txn.release();
                txn.acquire_one(partition);
            }
            if !txn.insert_prepared(&key, entry, self.replace) {
                let key = key.bytes.to_vec();
                return Err(RdbContentError::Duplicate { key, db: raw.db, offset: raw.offset(block) });
            }
            txn.set_access(&key, raw.idle_s, raw.frequency);
            counts.keys += 1;
        }
        Ok(())
    }

    /// Decodes and inserts the keys of a block, up to its first error.
    fn block(&self, block: &Block, keys: &[RawKey], counts: &mut LoadCounts) -> Result<(), RdbContentError> {
        let (mut txn, mut decoded) = (self.txn(), Vec::with_capacity(KEYS_AT_ONCE));
        for keys in keys.chunk_by(|a, b| a.db == b.db).flat_map(|keys| keys.chunks(KEYS_AT_ONCE)) {
            txn.set_db(keys[0].db as usize);
            let all_decoded = keys.iter().try_for_each(|raw| {
                decoded.extend(self.decode(&txn, (block, raw), counts)?);
                Ok(())
            });
            let inserted = self.insert(&mut txn, (block, &mut decoded), counts);
            txn.release();
            // Loading sends no keyspace events and wakes no blocked clients.
            txn.events.clear();
            txn.signalled.clear();
            inserted.and(all_decoded)?;
        }
        Ok(())
    }
}

/// Work for one decoding thread: a block of the RDB file, and the keys in it.
type DecodeJob = (Block, Vec<RawKey>);

/// The RDB reader's handle to one decoding thread: its job queue and its join handle.
struct DecodeWorker<'p> {
    jobs: SyncSender<DecodeJob>,
    thread: ScopedJoinHandle<'p, LoadCounts>,
}

/// The threads that decode and insert the keys of an RDB file while it loads. They get its blocks in turn.
pub(super) struct DecodePool<'p> {
    pub(super) insert: &'p KeyInserter<'p>,
    workers: Vec<DecodeWorker<'p>>,
    /// Keys of the block that is being read.
    keys: Vec<RawKey>,
    /// Blocks handed out so far.
    blocks: usize,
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
            Ok(DecodeWorker { jobs, thread })
        };
        let workers = (0..threads).map(worker).collect::<Result<_, _>>().map_err(LoadError::Thread)?;
        Ok(DecodePool { insert, workers, keys: Vec::new(), blocks: 0, failed })
    }

    /// Notes a key of the next block.
    pub(super) fn add(&mut self, raw: RawKey) {
        self.keys.push(raw);
    }

    pub(super) fn send(&mut self, block: Block) {
        let room = Vec::with_capacity(self.keys.len() + self.keys.len() / 8);
        let keys = std::mem::replace(&mut self.keys, room);
        if self.workers[self.blocks % self.workers.len()].jobs.send((block, keys)).is_err() {
            // The decoding thread has panicked. `finish` propagates that panic.
            self.failed.store(true, Relaxed);
        }
        self.blocks += 1;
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
            counts.failed = insert.block(&block, &keys, &mut counts).err();
            insert.shared.memory.report();
        }
        if counts.failed.is_some() {
            failed.store(true, Relaxed);
        }
    }
    counts
}
