//! The keys of some slots on their way to another server while clients change them: a copy made piece by piece, and the changes of
//! what was copied.

use super::changes::SlotChanges;
use super::coverage::{CopyCoverage, MigratingKey};
use super::link::MigrationLink;
use super::task::MigrationTask;
use crate::Shared;
use redoubt_clock::unix_ms;
use redoubt_engine::slots::SlotBounds;
use redoubt_persistence::{PartPlace, aof, rdb};
use redoubt_store::{Lasting, Txn, Value};

/// Bytes of values that are made while their partition is locked.
const SLICE_BYTES: usize = 32 * 1024;
/// Elements from which on a value is copied as a whole, and put into commands when the lock is let go.
const LONG_FROM: usize = 2048;
/// Bytes of the log that are read at once.
const PIECE_BYTES: u64 = 256 * 1024;
/// Bytes of the log that are read while the partition is locked.
const TAIL_BYTES: u64 = 128 * 1024;

/// A key that a slot migration has copied as a whole, with its value and lifetime, or `None` if the key is gone.
type CopiedKey = (MigratingKey, Option<(Value, Lasting)>);

/// Copies the keys of migrating slots of one partition to the target node.
pub(super) struct SlotCopy<'m> {
    shared: &'m Shared,
    task: &'m MigrationTask,
    slots: SlotBounds,
    coverage: CopyCoverage,
    changes: SlotChanges<'m>,
}

impl<'m> SlotCopy<'m> {
    /// Creates a copy of these slots that follows their changes from now on. No key is sent yet.
    ///
    /// # Errors
    /// If this node leads no shard.
    pub(super) fn new(
        shared: &'m Shared,
        task: &'m MigrationTask,
        slots: SlotBounds,
    ) -> Result<SlotCopy<'m>, String> {
        let coverage = CopyCoverage::new(slots, shared.keyspace.databases());
        Ok(SlotCopy { shared, task, slots, coverage, changes: SlotChanges::new(shared)? })
    }

    /// True if the target has all keys, as of the last read of the changes.
    pub(super) fn is_complete(&self) -> bool {
        self.coverage.is_complete()
    }

    /// True if the data was flushed meanwhile, so that the copy must start over.
    pub(super) fn is_emptied(&self) -> bool {
        self.changes.is_emptied()
    }

    /// Sends what has changed, and the next keys. Afterwards everything that was sent is as it was at one moment in between.
    ///
    /// # Errors
    /// Returns why it cannot go on.
    pub(super) fn step(&mut self, link: &mut MigrationLink) -> Result<(), String> {
        while self.changes.lag() > TAIL_BYTES {
            self.check()?;
            self.changes.read(PIECE_BYTES, &mut self.coverage, link)?;
            link.flow().map_err(|error| error.to_string())?;
        }
        let space = &self.shared.keyspace;
        let (partition, mut txn) =
            (space.partition_of(self.slots.0), Txn::new(space, unix_ms(), fastrand::Rng::new()));
        self.shared.lock_in_turn(&mut txn, partition).map_err(|error| error.to_string())?;
        // Nobody changes these slots meanwhile: what is read here is all, and comes before what is copied here.
        txn.judge_nothing();
        txn.keep_expired = true;
        self.changes.read(self.changes.lag(), &mut self.coverage, link)?;
        self.walk(&mut txn, link)?;
        let lacking = self.coverage.take_lacking().into_iter();
        let copied: Vec<CopiedKey> = lacking.map(|name| copy(&mut txn, name)).collect();
        drop(txn);
        link.flow().map_err(|error| error.to_string())?;
        copied.into_iter().try_for_each(|copied| self.send(copied, link))
    }

    /// Adds the next keys to what is sent, those of many slots if there are few.
    fn walk(&mut self, txn: &mut Txn<'_>, link: &mut MigrationLink) -> Result<(), String> {
        let (mut bytes, mut failed) = (0, None);
        while let Some((db, slot, cursor)) = self.coverage.next().filter(|_| bytes < SLICE_BYTES) {
            txn.set_db(db);
            let coverage = &mut self.coverage;
            let next = txn.walk_slot(slot, cursor, LONG_FROM, |key, value, lasting| {
                let Some(value) = value else { return coverage.put_off(db, key.bytes) };
                match rdb::dump(value) {
                    Ok(value) => {
                        let at = lasting.expire_ms.unwrap_or(0).to_string();
                        link.add(db, &[b"RESTORE", key.bytes, at.as_bytes(), &value, b"REPLACE", b"ABSTTL"]);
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

    /// Sends a key as the commands that make it, a part at a time.
    fn send(&self, ((db, name), value): CopiedKey, link: &mut MigrationLink) -> Result<(), String> {
        link.add(db, &[b"UNLINK", &name]);
        let Some((value, lasting)) = value else { return Ok(()) };
        let (mut cursor, mut bytes, mut more) = (PartPlace::default(), 0, true);
        while more {
            self.check()?;
            let out = link.select(db);
            let before = out.len();
            more = aof::write_key_part(out, &name, value.as_ref(), lasting.expire_ms, &mut cursor);
            if lasting.is_blessed && !more {
                aof::write_blessing(out, &name);
            }
            bytes += out.len() - before;
            let is_text = matches!(value, Value::Int(_) | Value::Bytes(_) | Value::Raw(_));
            let sent = if more && is_text { link.send() } else { link.flow() };
            sent.map_err(|error| error.to_string())?;
        }
        self.task.count(bytes);
        Ok(())
    }

    /// Fails if the migration was cancelled or the target lags too far behind.
    fn check(&self) -> Result<(), String> {
        if self.task.is_cancelled() {
            return Err("cancelled".into());
        }
        let (lag, limit) = (self.changes.lag(), self.shared.values().client_output_buffer_limit.replica);
        self.task.note_lag(lag);
        if limit.hard_bytes != 0 && lag > limit.hard_bytes {
            return Err(format!(
                "the other node is too slow: {lag} bytes of changes wait for it, more than client-output-buffer-limit grants a replica"
            ));
        }
        Ok(())
    }
}

fn copy(txn: &mut Txn<'_>, name: MigratingKey) -> CopiedKey {
    txn.set_db(name.0);
    let key = txn.key(&name.1);
    let copied = txn.copy_of(&key);
    let is_blessed = txn.is_blessed(&key);
    let copied = copied.map(|(value, expire_ms)| (value, Lasting { expire_ms, is_blessed }));
    (name, copied)
}
