//! The keys of some slots on their way to another server while clients change them: a copy made piece by piece, and the changes of
//! what was copied.

use super::changes::SlotChanges;
use super::comparison::SlotComparison;
use super::coverage::{CopyCoverage, MigratingKey};
use super::task::MigrationTask;
use crate::ClusterContext;
use crate::slot_stream::SlotStream;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::core::uncounted::UncountedMemory;
use redoubt_persistence::{aof, rdb};
use redoubt_store::{Lasting, Txn, Value};
use std::time::{Duration, Instant};

/// Bytes of values that are made while their partition is locked.
const SLICE_BYTES: usize = 32 * 1024;
/// Most slices that are made at once. Where the lock is hard to get, each millisecond of waiting for it earns one.
const SLICES_MAX: usize = 32;
/// Elements from which on a value is cloned under the lock, and serialized without it.
const LONG_FROM: usize = 2048;
/// Bytes of the log that are read at once.
const PIECE_BYTES: u64 = 256 * 1024;
/// Bytes of the log that are read while the partition is locked.
const TAIL_BYTES: u64 = 128 * 1024;

/// A key that a slot migration has copied as a whole, with its value and lifetime, or `None` if the key is gone.
type CopiedKey = (MigratingKey, Option<(Value, Lasting)>);

/// Copies the keys of migrating slots of one partition to the target node.
pub(super) struct SlotCopy<'m> {
    context: &'m ClusterContext,
    task: &'m MigrationTask,
    slots: SlotBounds,
    coverage: CopyCoverage,
    changes: SlotChanges<'m>,
    comparison: SlotComparison,
    is_complete: bool,
}

impl<'m> SlotCopy<'m> {
    /// Creates a copy of these slots that follows their changes from now on. No key is sent yet.
    ///
    /// # Errors
    /// If this node leads no shard.
    pub(super) fn new(
        context: &'m ClusterContext,
        task: &'m MigrationTask,
        slots: SlotBounds,
    ) -> Result<SlotCopy<'m>, String> {
        let databases = context.core.keyspace.databases();
        let (coverage, changes) = (CopyCoverage::new(slots, databases), SlotChanges::new(context)?);
        let comparison = SlotComparison::new(slots, databases);
        Ok(SlotCopy { context, task, slots, coverage, changes, comparison, is_complete: false })
    }

    /// True if all keys and their digests were sent, as of the last read of the changes.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Ends a complete copy of slots that nobody changes any more.
    pub(super) fn seal(&self, link: &mut SlotStream) {
        self.comparison.seal(link);
    }

    /// True if the data was flushed meanwhile, so that the copy must start over.
    pub(super) fn is_emptied(&self) -> bool {
        self.changes.is_emptied()
    }

    /// Sends what has changed, and the next keys or digests. Afterwards everything that was sent is as it was at one moment in
    /// between. Returns how long it has waited for the partition.
    ///
    /// # Errors
    /// Returns why it cannot go on.
    pub(super) fn step(&mut self, link: &mut SlotStream) -> Result<Duration, String> {
        self.follow(link)?;
        let space = &self.context.core.keyspace;
        let (partition, mut txn) =
            (space.partition_of(self.slots.0), Txn::new(space, unix_ms(), fastrand::Rng::new()));
        let asked = Instant::now();
        self.context.core.lock_in_turn(&mut txn, partition).map_err(|error| error.to_string())?;
        let waited = asked.elapsed();
        let slice = SLICE_BYTES * (waited.as_millis() as usize).clamp(1, SLICES_MAX);
        // Nobody changes these slots meanwhile: what is read here is all, and comes before what is copied here.
        txn.judge_nothing();
        txn.keep_expired = true;
        self.changes.read(self.changes.lag(), &mut self.coverage, link)?;
        if self.is_emptied() {
            return Ok(waited);
        }
        self.walk(&mut txn, slice, link)?;
        let (mut uncounted, mut bytes) = (UncountedMemory::new(&self.context.core), 0);
        let lacking = self.coverage.take_lacking().into_iter();
        let copied: Vec<CopiedKey> = lacking.map(|name| copy(&mut txn, name, &mut bytes)).collect();
        // A value is in memory as a clone and as a dump, whose buffer grows by doubling.
        uncounted.set(3 * bytes);
        self.is_complete = self.coverage.is_complete() && copied.is_empty();
        if self.is_complete {
            self.comparison.step(&mut txn, self.coverage.take_changed(), slice, link);
            self.is_complete = self.comparison.is_complete();
        }
        drop(txn);
        link.flow().map_err(|error| error.to_string())?;
        copied.into_iter().try_for_each(|copied| self.send(copied, link))?;
        Ok(waited)
    }

    /// Sends most of what has changed, without a lock and without copying any key.
    ///
    /// # Errors
    /// Returns why it cannot go on.
    pub(super) fn follow(&mut self, link: &mut SlotStream) -> Result<(), String> {
        while self.changes.lag() > TAIL_BYTES {
            self.check()?;
            self.changes.read(PIECE_BYTES, &mut self.coverage, link)?;
            link.flow().map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Adds the next keys to what is sent, those of many slots if there are few.
    fn walk(&mut self, txn: &mut Txn<'_>, slice: usize, link: &mut SlotStream) -> Result<(), String> {
        let (mut bytes, mut failed) = (0, None);
        while let Some((db, slot, cursor)) = self.coverage.next().filter(|_| bytes < slice) {
            txn.set_db(db);
            let coverage = &mut self.coverage;
            let next = txn.walk_slot(slot, cursor, LONG_FROM, |key, value, lasting| {
                let Some(value) = value else { return coverage.put_off(db, key.bytes) };
                match rdb::dump(value) {
                    Ok(value) => {
                        rdb::RestoreCall::replacing(key.bytes, &value, lasting.expire_ms)
                            .with_words(|words| link.add(db, words));
                        if lasting.is_blessed {
                            aof::write_blessing(link.select(db), key.bytes);
                        }
                        bytes += key.bytes.len() + value.len();
                        self.task.count(key.bytes.len() + value.len());
                    }
                    Err(error) => failed = Some(error.to_string()),
                }
            });
            if let Some(why) = failed {
                return Err(why);
            }
            self.coverage.advance(next);
        }
        Ok(())
    }

    /// Sends a key that was cloned, a part of its dump at a time.
    fn send(&self, ((db, name), value): CopiedKey, link: &mut SlotStream) -> Result<(), String> {
        // RESTORE would keep the protection from eviction of the key that it replaces.
        link.add(db, &[b"UNLINK", &name]);
        let Some((value, lasting)) = value else { return Ok(()) };
        let dump = rdb::dump(value.as_ref()).map_err(|error| error.to_string())?;
        drop(value);
        rdb::RestoreCall::replacing(&name, &dump, lasting.expire_ms)
            .with_words(|words| link.send_in_parts(db, words, || self.check()))?;
        if lasting.is_blessed {
            aof::write_blessing(link.select(db), &name);
        }
        self.task.count(name.len() + dump.len());
        link.flow().map_err(|error| error.to_string())
    }

    /// Fails if the migration was cancelled or the target lags too far behind.
    fn check(&self) -> Result<(), String> {
        if self.task.is_cancelled() {
            return Err("cancelled".into());
        }
        let (lag, limit) =
            (self.changes.lag(), self.context.core.values().client_output_buffer_limit.replica);
        self.task.note_lag(lag);
        if limit.hard_bytes != 0 && lag > limit.hard_bytes {
            return Err(format!(
                "the other node is too slow: {lag} bytes of changes wait for it, more than client-output-buffer-limit grants a replica"
            ));
        }
        Ok(())
    }
}

/// Clones a key, and adds its estimated size to `bytes`.
fn copy(txn: &mut Txn<'_>, name: MigratingKey, bytes: &mut usize) -> CopiedKey {
    txn.set_db(name.0);
    let key = txn.key(&name.1);
    *bytes += txn.memory_estimate(&key, 64).unwrap_or(0);
    let copied = txn.copy_of(&key);
    let is_blessed = txn.is_blessed(&key);
    let copied = copied.map(|(value, expire_ms)| (value, Lasting { expire_ms, is_blessed }));
    (name, copied)
}
