//! Searches (FT.SEARCH, VSIM). Their handlers estimate the work, and ask for a thread of their own if it is much. In a cluster a call that
//! asks all shards always gets one.

use super::{Batch, RunStatus, Session};
use crate::client::flag;
use crate::core::Core;
use crate::local::PlannedRequest;
use redoubt_acl::User;
use redoubt_commands::Args;
use redoubt_commands::long_call::{CallServices, LongCall};
use redoubt_commands::spec::internal;
use redoubt_commands::table::Command;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;

/// The services of the engine for one search.
struct SearchServices {
    core: Arc<Core>,
    command: &'static Command,
    /// `None` for a client that may do everything.
    user: Option<Arc<User>>,
    /// First argument of the call, which rules of the user may name. Empty without a user.
    index: Vec<u8>,
    began: Instant,
    threads: usize,
}

impl CallServices for SearchServices {
    fn elapsed_ms(&self) -> f64 {
        self.began.elapsed().as_secs_f64() * 1000.0
    }

    fn threads(&self) -> usize {
        self.threads
    }

    fn may_access(&self, prefix: &[u8], writes: bool) -> bool {
        let words = [self.command.spec.name.as_bytes(), &self.index];
        self.user
            .as_ref()
            .is_none_or(|user| user.may_access_prefix(self.command, &Args::new(&words), prefix, writes))
    }

    fn serves(&self, mut slots: RangeInclusive<u16>) -> bool {
        self.core.gate.as_ref().is_none_or(|gate| gate.is_serving())
            && slots.all(|slot| self.core.has_slot(slot))
    }
}

impl Session {
    /// Returns the conditions of a search that is part of a transaction or a script.
    #[cold]
    pub(super) fn long_call(
        &self,
        command: &'static Command,
        args: &Args<'_>,
        batch: &Batch<'_>,
    ) -> Box<LongCall> {
        let user = self.user().filter(|user| !user.may_do_all()).cloned();
        let (core, threads) = (Arc::clone(&self.core), batch.values.io_threads);
        let index = user.as_ref().and(args.words().get(1)).map_or_else(Vec::new, |word| word.to_vec());
        let services =
            Arc::new(SearchServices { core, command, user, index, began: Instant::now(), threads });
        Box::new(LongCall { services, shards: None, may_unlock: false, may_move: false, moves: false })
    }

    /// Runs a search, here or on a thread of its own.
    pub(super) fn run_search(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        if let Some(outcome) = self.answer_from_apart(batch) {
            return outcome.unwrap_or_else(|error| self.refuse(&error, Some(command), &plan.args, batch));
        }
        let mut call = self.long_call(command, &plan.args, batch);
        // The keys that a caching client reads are noted under their locks.
        call.may_unlock = self.stream.is_none() && (plan.key.is_none() || !self.client.has(flag::TRACKING));
        call.may_move = call.may_unlock && !self.long.is_there;
        let is_sharded = self.stream.is_none() && !self.core.keyspace.hidden().is_empty();
        if is_sharded && command.spec.flags.has(internal::ALL_SHARDS) {
            batch.ctx.txn.release();
            if call.may_move {
                return self.run_apart(&plan.args, None, batch);
            }
            call.shards = batch.host.as_ref().and_then(|host| host.shards());
        } else if !self.acquire(&mut batch.ctx.txn, command, &plan.args, plan.key.as_ref())
            || self.is_too_late(command, plan.key.iter().map(|key| key.bytes))
        {
            batch.ctx.txn.release();
            return self.put_off();
        }
        let (position, reads_index) =
            (batch.output.buffer.len(), plan.key.is_none() && call.shards.is_none());
        batch.ctx.long_call = Some(call);
        batch.ctx.txn.prime(plan.key.as_ref());
        let status = self.run_data(command, &plan.args, batch);
        if batch.ctx.long_call.take().is_some_and(|call| call.moves) {
            batch.ctx.txn.release();
            return self.run_apart(&plan.args, None, batch);
        }
        if reads_index && self.core.log.holds_replies() {
            // An index shows the writes of all partitions.
            let spares_disk = !command.spec.is_write() && self.core.refusal.append_fails();
            self.hold_reply(batch.output, position, self.core.log.end(), spares_disk);
        }
        status
    }
}
