//! Commands that visit every element of their keys (ZUNIONSTORE, SORT, KEYS). A call with many of them moves to a thread of its own, as a
//! long script does, so that its worker goes on serving other clients.

use super::long_script::LongCallGuard;
use super::{Batch, RunStatus, Session};
use crate::local::PlannedRequest;
use crate::scripts::LongCallKind;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{Flags, KeyFlags};
use redoubt_commands::table::Command;
use redoubt_store::{Txn, slot_of};
use smallvec::SmallVec;

/// Number of elements from which on a call moves: some milliseconds of work.
const MANY_ELEMENTS: usize = 50_000;

impl Session {
    /// Runs such a command, here or on a thread of its own.
    pub(super) fn run_thorough(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        if let Some(outcome) = self.answer_from_apart(batch) {
            return outcome.unwrap_or_else(|error| self.refuse(&error, Some(command), &plan.args, batch));
        }
        if !self.acquire(&mut batch.ctx.txn, command, &plan.args, plan.key.as_ref()) {
            return self.put_off();
        }
        let mut keys = KeyList::new();
        // Arguments that contradict the key specs make the handler answer with its own error.
        let _ = keys_of(command.spec, &plan.args, &mut keys);
        let names = || keys.iter().map(|key| plan.args.get(key.index));
        if !self.long.is_there {
            // A tracked key is remembered on this thread, where a change right after a read elsewhere would be missed.
            let is_tracked = self.tracking.is_some() && command.spec.flags.has(Flags::READONLY);
            if batch.ctx.may_block
                && !is_tracked
                && self.elements(&batch.ctx.txn, command, &plan.args, &keys) > MANY_ELEMENTS
            {
                batch.ctx.txn.release();
                return self.run_apart(&plan.args, None, batch);
            }
            batch.ctx.txn.prime(plan.key.as_ref());
            return self.run_data(command, &plan.args, batch);
        }
        if self.is_too_late(command, names()) {
            batch.ctx.txn.release();
            return self.put_off();
        }
        let occupation = LongCallGuard::begin(&self.core, batch.ctx.txn.held(), LongCallKind::Command);
        batch.ctx.txn.prime(plan.key.as_ref());
        let status = self.run_data(command, &plan.args, batch);
        batch.ctx.txn.release();
        drop(occupation);
        status
    }

    /// True if the call runs on its own thread, and this server has lost its keys since it was admitted: nobody waits for such a thread.
    pub(super) fn is_too_late<'a>(
        &self,
        command: &Command,
        mut keys: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        if !self.long.is_there {
            return false;
        }
        // A replica serves nothing, but answers the reads that it has admitted.
        if self.core.follows() && !command.spec.is_write() {
            return keys.any(|key| self.core.keyspace.hidden().has(slot_of(key)));
        }
        !self.has_data_of(&keys.collect::<Vec<_>>())
    }

    /// Returns the number of elements that a call visits, or of all keys where it names none.
    fn elements(&self, txn: &Txn<'_>, command: &Command, args: &Args<'_>, keys: &KeyList) -> usize {
        if keys.is_empty() {
            return txn.visible_len(self.db);
        }
        let (mut read, mut replaced) = (SmallVec::<[usize; 4]>::new(), 0);
        for key in keys {
            let size = txn.elements(&self.core.keyspace.key(args.get(key.index)));
            if key.flags.has(KeyFlags::RO) { read.push(size) } else { replaced += size }
        }
        (command.spec.work)(args, &read).saturating_add(replaced)
    }
}
