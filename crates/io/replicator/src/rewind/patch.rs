//! The primary's side of a rewind. As in a slot move, it sends the commands that the member can replay and the values of the other
//! keys, one partition at a time, while clients go on writing.

use super::stale_keys::StaleKeys;
use crate::{Feed, LogCursor, Replicated};
use bytes::Bytes;
use redoubt_clock::unix_ms;
use redoubt_commands::spec::Run;
use redoubt_durability::{position_as_commands, said_epoch};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::log::frame;
use redoubt_engine::pubsub::event_record;
use redoubt_persistence::{aof, rdb};
use redoubt_replication::ReplId;
use redoubt_store::{Lasting, Txn, Value};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Bytes of the log that are read, and of values that are cloned, while a partition is locked.
const STEP_BYTES: usize = 128 * 1024;
/// Elements from which the size of a value is estimated.
const SAMPLES: usize = 64;

/// A name with its value in each database that has it.
type PatchedKey = (Box<[u8]>, Vec<(usize, Value, Lasting)>);

/// Begins to send a member its patch. `cursor` is at the branch point.
pub(super) fn start(shared: &Arc<Replicated>, feed: &Arc<Feed>, cursor: LogCursor, stale: StaleKeys) {
    let (id, mark) = (*shared.replication.history.lock().id(), crate::new_id().to_string());
    // From here on the limits for a lagging replica apply.
    feed.cut(shared.log.end(), false);
    let (out, room) = (
        format!("+REWIND\r\n$EOF:{mark}\r\n").into_bytes(),
        cursor.lag().saturating_add(shared.backlog_max().saturating_mul(2)),
    );
    let mut writer =
        PatchWriter { shared: Arc::clone(shared), feed: Arc::clone(feed), id, cursor, stale, out, room };
    shared.in_background("rewind", move || match writer.write() {
        Ok(()) => {
            writer.shared.replication.rewinds.fetch_add(1, Relaxed);
            writer.feed.finish_with(mark.into());
        }
        Err(why) => {
            tracing::warn!("Replica {} cannot be rewound: {why}", writer.feed.name());
            writer.feed.finish(false);
        }
    });
}

/// Makes the patch for one member. After the bytes so far, the member has the data at `cursor`, except for the `stale` keys.
struct PatchWriter {
    shared: Arc<Replicated>,
    feed: Arc<Feed>,
    /// The replication id at the start.
    id: ReplId,
    cursor: LogCursor,
    stale: StaleKeys,
    out: Vec<u8>,
    /// Bytes of log and values that are left before a full sync is cheaper.
    room: u64,
}

impl PatchWriter {
    fn write(&mut self) -> Result<(), String> {
        let shared = Arc::clone(&self.shared);
        loop {
            for partition in 0..shared.keyspace.partitions() {
                while self.cursor.lag() > STEP_BYTES as u64 {
                    self.replay(STEP_BYTES as u64)?;
                    self.send()?;
                }
                if self.stale.has_any_in(partition) {
                    self.step(Some(partition))?;
                }
            }
            // Calls on several keys can spread staleness as fast as single partitions are copied, so the last keys are copied together.
            if self.step(None)? {
                return Ok(());
            }
        }
    }

    /// Locks one partition or all, and sends the log up to that moment and some stale keys. Returns true if that has ended the patch.
    fn step(&mut self, partition: Option<usize>) -> Result<bool, String> {
        let shared = Arc::clone(&self.shared);
        let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
        match partition {
            Some(partition) => txn.acquire_one(partition),
            None => txn.acquire(shared.keyspace.all_partitions()),
        }
        if *shared.replication.history.lock().id() != self.id
            || shared.is_loading()
            || shared.situation.any(Situation::TORN)
        {
            return Err("the data of this node are being replaced".into());
        }
        self.replay(u64::MAX)?;
        let keys = self.clone_stale(&mut txn)?;
        let position = (partition.is_none() && self.stale.is_empty()).then(|| self.cut());
        drop(txn);
        keys.into_iter().try_for_each(|key| self.add(key))?;
        self.cursor.place().1.into_iter().for_each(|db| aof::write_select(&mut self.out, db));
        self.out.extend(position.iter().flatten());
        self.send().map(|()| position.is_some())
    }

    /// Lets the stream go on from the cursor, and returns the commands that name this position. All partitions are held.
    fn cut(&self) -> Vec<u8> {
        let (shared, (offset, _)) = (&self.shared, self.cursor.place());
        self.feed.cut(offset, false);
        if !shared.follows() {
            shared.log.reselect();
        }
        position_as_commands(&shared.replication.describe(shared, offset))
    }

    fn replay(&mut self, most: u64) -> Result<(), String> {
        let count = most.min(self.cursor.lag());
        self.spend(count)?;
        self.cursor.read(count, |logged| {
// Only the whole patch may raise the member's epoch.
let is_epoch = matches!((logged.command.spec.run, logged.args.words()), (Run::Server(_), [_, text]) if said_epoch(text).is_some());
if self.stale.can_replay(&self.shared.keyspace, &logged)? && !is_epoch { self.out.extend_from_slice(logged.bytes); }
Ok(()) })
    }

    fn clone_stale(&mut self, txn: &mut Txn<'_>) -> Result<Vec<PatchedKey>, String> {
        txn.judge_nothing();
        txn.keep_expired = true;
        let used = Vec::from_iter((0..txn.keyspace().databases()).filter(|db| txn.len(*db) > 0));
        // A value is in memory as a clone and as a dump.
        let (mut keys, mut bytes, bytes_max) = (Vec::new(), 0, self.shared.backlog_max() as usize / 2);
        for partition in txn.held().iter() {
            while bytes < STEP_BYTES
                && let Some(name) = self.stale.take(partition)
            {
                let (key, mut values) = (txn.key(&name), Vec::new());
                for &db in &used {
                    txn.set_db(db);
                    bytes += txn.memory_estimate(&key, SAMPLES).unwrap_or(0);
                    if bytes > bytes_max {
                        return Err("a value is larger than half of ha-backlog-max".into());
                    }
                    values.extend(txn.copy_of(&key).map(|(value, expire_ms)| {
                        (db, value, Lasting { expire_ms, is_blessed: txn.is_blessed(&key) })
                    }));
                }
                bytes += (name.len() + 48) * self.stale.databases.max(1);
                keys.push((name, values));
            }
        }
        self.spend(bytes as u64).map(|()| keys)
    }

    fn add(&mut self, (name, values): PatchedKey) -> Result<(), String> {
        let out = &mut self.out;
        frame(out, &[b"MULTI"]);
        for db in 0..self.stale.databases {
            aof::write_select(out, db);
            frame(out, &[b"UNLINK", &name]);
        }
        for (db, value, lasting) in values {
            let dump = rdb::dump(value.as_ref()).map_err(|error| error.to_string())?;
            drop(value);
            self.stale.databases = self.stale.databases.max(db + 1);
            aof::write_select(out, db);
            rdb::RestoreCall::replacing(&name, &dump, lasting.expire_ms)
                .with_words(|words| frame(out, words));
            if lasting.is_blessed {
                aof::write_blessing(out, &name);
            }
        }
        // The member's subscribers get the events of the primary's commands, and none of these.
        frame(out, &[b"PING", &event_record::encode(&[])]);
        frame(out, &[b"EXEC"]);
        Ok(())
    }

    fn spend(&mut self, bytes: u64) -> Result<(), String> {
        self.room = self.room.checked_sub(bytes).ok_or("the patch is larger than ha-backlog-max allows")?;
        Ok(())
    }

    fn send(&mut self) -> Result<(), String> {
        if self.feed.push(Bytes::from(std::mem::take(&mut self.out))) {
            Ok(())
        } else {
            Err("it has disconnected".into())
        }
    }
}
