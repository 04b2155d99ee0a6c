//! Long reads that begin again, here or on the next primary, because they would delay a planned handover or have lost their primary.
//!
//! Such a read has changed nothing. Its reply is taken back, and it waits at the barrier like a call that has just arrived.

use super::{Batch, Multi, RunStatus, Session};
use crate::admission::situation::Situation;
use crate::commit::permit::Permit;
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;

/// True for a command that can run a second time without any effect.
fn is_repeatable(command: &Command) -> bool {
    command.spec.flags.has(Flags::READONLY) && !command.spec.moves_cursor()
}

impl Multi {
    /// True if the transaction only reads, and has compared no watched key.
    pub(super) fn is_repeatable(&self) -> bool {
        let reads = |command: &Command| matches!(command.spec.run, Run::Data(_)) && is_repeatable(command);
        !self.has_compared && self.queue().iter().all(|queued| reads(queued.command))
    }
}

impl Session {
    /// True if a call that has ended in the pool, with a reply from `position` on, is a read that has to begin again.
    #[cold]
    pub(super) fn must_restart(
        &self,
        command: &Command,
        permit: &Permit,
        batch: &Batch<'_>,
        position: usize,
    ) -> bool {
        let has_failed = batch.output.buffer.get(position) == Some(&b'-');
        let is_interrupted = self.long.as_ref().is_some_and(|long| long.is_interrupted(&self.core.pool));
        let is_fenced = permit.is_void(&self.core) && !self.core.situation.any(Situation::TORN);
        is_repeatable(command) && ((has_failed && is_interrupted) || is_fenced)
    }

    /// Takes back the reply of a read, which begins at `position`, and has the call admitted anew.
    #[cold]
    pub(super) fn restart(&mut self, permit: &Permit, batch: &mut Batch<'_>, position: usize) -> RunStatus {
        // The read may have removed expired keys.
        self.publish(permit, &mut batch.ctx);
        batch.output.buffer.truncate(position);
        batch.shared_strings.clear();
        self.ran = None;
        self.await_handover();
        // The barrier may be down already.
        self.client.mailbox.wake();
        RunStatus::NotYet
    }
}
