//! Lets a write wait while a running snapshot has no room for what the write would make it keep (docs/decisions/0064-cursors.md).
//!
//! The write waits before it begins, with no partition locked, so the snapshot can always go on. It waits in two cases:
//!
//! - The memory for work in progress is used up. Every write then waits until the snapshot has written some of what it keeps.
//! - One of its keys has a large value that the snapshot would have to copy, such as a JSON document, and the copy does not fit. The
//!   snapshot then saves that key next.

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
use std::time::Duration;

/// Time after which a write that waits is tried again, milliseconds.
const RETRY_MS: i64 = 1;

impl Session {
    /// Returns true if an admitted call has to wait for the running snapshot, and is to be admitted anew. The commands of a stream wait
    /// here instead, on their own thread.
    #[cold]
    pub(super) fn waits_for_snapshot(
        &mut self,
        command: &Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> bool {
        if self.has_begun() || self.awaits_job() || !self.needs(command).intersects(Needs::LOG) {
            return false;
        }
        // Waiting for a cancelled snapshot would free nothing, and its thread may be blocked for good.
        while self.lacks_room(command, args, &mut batch.ctx.txn) && !self.core.keyspace.is_cut_cancelled() {
            batch.ctx.txn.release();
            self.core.memory.note_snapshot_awaited();
            let Some(stream) = &self.stream else {
                self.begin_wait(CallWait::Retry(steady_ms() + RETRY_MS));
                return true;
            };
            stream.on_wait.iter().for_each(|on_wait| on_wait());
            std::thread::sleep(Duration::from_millis(RETRY_MS as u64));
        }
        self.core.memory.note_write_beside_snapshot();
        false
    }

    fn lacks_room(&self, command: &Command, args: &Args<'_>, txn: &mut Txn<'_>) -> bool {
        self.core.memory.report_if_limited();
        let Some(room) = self.core.memory.snapshot_room() else { return true };
        // Other workers may begin a copy at the same moment.
        let copy_bytes_max = room / 2;
        let Some(multi) = self.multi().filter(|_| matches!(command.spec.run, Run::Engine(EngineOp::Exec)))
        else {
            return self.has_key_to_save_first(command, args, txn, copy_bytes_max);
        };
        let db = txn.db();
        let waits = multi.queue().iter().any(|queued| {
            let words = queued.few_words();
            let args = Args::new(&words);
            if let Run::Engine(EngineOp::Select) = queued.command.spec.run {
                let selected = args.int(1).ok().and_then(|db| usize::try_from(db).ok());
                txn.set_db(selected.filter(|db| *db < self.core.keyspace.databases()).unwrap_or(txn.db()));
            }
            self.has_key_to_save_first(queued.command, &args, txn, copy_bytes_max)
        });
        txn.set_db(db);
        waits
    }

    /// True if the call names a key that it may change, and of which the snapshot would have to copy more than `copy_bytes_max`.
    fn has_key_to_save_first(
        &self,
        command: &Command,
        args: &Args<'_>,
        txn: &mut Txn<'_>,
        copy_bytes_max: usize,
    ) -> bool {
        let mut keys = KeyList::new();
        // Arguments that contradict the key specs make the handler answer with its own error.
        let _ = keys_of(command.spec, args, &mut keys);
        keys.iter().filter(|at| !at.flags.has(KeyFlags::RO)).any(|at| {
            let key = self.core.keyspace.key(args.get(at.index));
            // A call whose partition is held for long waits for its turn anyway, and is then admitted anew.
            self.acquire(txn, command, args, Some(&key)) && txn.must_be_saved_first(&key, copy_bytes_max)
        })
    }
}
