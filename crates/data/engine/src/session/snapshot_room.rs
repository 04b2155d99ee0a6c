//! Lets a write wait while a running snapshot has no room for what the write would make it keep (docs/decisions/0064-cursors.md).
//!
//! The write waits before it begins, with no partition locked, so the snapshot can always go on. It waits in two cases:
//!
//! - The memory for work in progress is used up. Every write then waits until the snapshot has written some of what it keeps.
//! - One of its keys has a large value that the snapshot would have to copy, such as a JSON document, and the copy does not fit. The
//!   snapshot then saves that key next. The write checks this once it has locked its partitions, because a snapshot may begin until then.

use super::open_call::CallWait;
use super::{Batch, Session};
use redoubt_clock::steady_ms;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{KeyFlags, Run};
use redoubt_commands::table::Command;
use redoubt_store::Txn;
use smallvec::SmallVec;
use std::time::Duration;

/// Time after which a write that waits is tried again, milliseconds.
const RETRY_MS: i64 = 1;

impl Session {
    /// Returns true if an admitted call has to wait until the running snapshot has freed memory, and is to be admitted anew. The commands
    /// of a stream wait here instead, on their own thread.
    #[cold]
    pub(super) fn waits_for_snapshot(&mut self, command: &Command, batch: &mut Batch<'_>) -> bool {
        if self.has_begun() || self.awaits_job() || !self.needs(command).intersects(Needs::LOG) {
            return false;
        }
        while self.snapshot_room().is_none() {
            if self.give_way(&mut batch.ctx.txn) {
                return true;
            }
        }
        false
    }

    /// Like `waits_for_snapshot`, for a data command that has locked its partitions and may change a value whose copy does not fit.
    #[cold]
    pub(super) fn waits_for_keys_of(
        &mut self,
        command: &Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> bool {
        command.spec.is_write() && self.waits_for_keys(&changed_keys(command, args), batch)
    }

    /// The same for a script that may change these keys, or for EXEC.
    #[cold]
    pub(super) fn waits_for_keys(&mut self, keys: &[impl AsRef<[u8]>], batch: &mut Batch<'_>) -> bool {
        if self.has_begun() || !self.ran.is_some_and(|command| self.needs(command).intersects(Needs::LOG)) {
            return false;
        }
        let held = batch.ctx.txn.held();
        while self.would_copy_too_much(keys, &mut batch.ctx.txn) {
            if self.give_way(&mut batch.ctx.txn) {
                // The call is counted when it runs.
                self.ran = None;
                return true;
            }
            assert!(self.lock(&mut batch.ctx.txn, held), "a stream waits for its partitions");
            batch.take_time();
        }
        self.core.memory.note_write_beside_snapshot();
        false
    }

    /// Returns the bytes that the snapshot may still keep, or `None` if it has too many. Waiting for a cancelled snapshot would free nothing,
    /// and its thread may be blocked for good.
    fn snapshot_room(&self) -> Option<usize> {
        self.core.memory.report_if_limited();
        if self.core.keyspace.is_cut_cancelled() {
            Some(usize::MAX)
        } else {
            self.core.memory.snapshot_room()
        }
    }

    /// Unlocks all partitions for a moment. Returns true if the call has to leave for that; a stream has waited by now.
    fn give_way(&mut self, txn: &mut Txn<'_>) -> bool {
        txn.release();
        self.core.memory.note_snapshot_awaited();
        let Some(stream) = &self.stream else {
            self.begin_wait(CallWait::Retry(steady_ms() + RETRY_MS));
            return true;
        };
        stream.on_wait.iter().for_each(|on_wait| on_wait());
        std::thread::sleep(Duration::from_millis(RETRY_MS as u64));
        false
    }

    fn would_copy_too_much(&self, keys: &[impl AsRef<[u8]>], txn: &mut Txn<'_>) -> bool {
        // Other workers may begin a copy at the same moment.
        let bytes_max = self.snapshot_room().unwrap_or(0) / 2;
        let is_exec = self.ran.is_some_and(|command| matches!(command.spec.run, Run::Engine(EngineOp::Exec)));
        let Some(multi) = self.multi().filter(|_| is_exec) else {
            return self.has_key_to_save_first(keys, txn, bytes_max);
        };
        let db = txn.db();
        let waits = multi.queue().iter().any(|queued| {
            let words = queued.few_words();
            let args = Args::new(&words);
            if let Run::Engine(EngineOp::Select) = queued.command.spec.run {
                let selected = args.int(1).ok().and_then(|db| usize::try_from(db).ok());
                txn.set_db(selected.filter(|db| *db < self.core.keyspace.databases()).unwrap_or(txn.db()));
            }
            self.has_key_to_save_first(&changed_keys(queued.command, &args), txn, bytes_max)
        });
        txn.set_db(db);
        waits
    }

    /// True if the snapshot would have to copy more than `bytes_max` of one of these keys. A transaction that will not run has locked none.
    fn has_key_to_save_first(&self, names: &[impl AsRef<[u8]>], txn: &Txn<'_>, bytes_max: usize) -> bool {
        let keyspace = &self.core.keyspace;
        let mut keys = names.iter().map(|name| keyspace.key(name.as_ref()));
        keys.any(|key| {
            txn.held().contains(keyspace.partition_of(key.slot)) && txn.must_be_saved_first(&key, bytes_max)
        })
    }
}

/// Returns the keys that a call names and may change.
fn changed_keys<'a>(command: &Command, args: &Args<'a>) -> SmallVec<&'a [u8], 4> {
    let mut keys = KeyList::new();
    // Arguments that contradict the key specs make the handler answer with its own error.
    let _ = keys_of(command.spec, args, &mut keys);
    keys.iter().filter(|at| !at.flags.has(KeyFlags::RO)).map(|at| args.words()[at.index]).collect()
}
