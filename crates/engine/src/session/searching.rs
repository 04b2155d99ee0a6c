//! Searches (FT.SEARCH, VSIM). Their handlers get services of the server, and may unlock their keys early. In a cluster a call that asks
//! all shards always runs on a thread of its own.

use super::{Batch, RunStatus, Session};
use crate::core::Core;
use crate::local::PlannedRequest;
use redoubt_acl::User;
use redoubt_commands::Args;
use redoubt_commands::search_call::{CallServices, SearchCall};
use redoubt_commands::spec::internal;
use redoubt_commands::table::Command;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;

/// The engine's `CallServices` for the handler of one search: elapsed time, thread count, and checks of ACL rights and
/// slots.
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
    pub(super) fn search_call(
        &self,
        command: &'static Command,
        args: &Args<'_>,
        batch: &Batch<'_>,
    ) -> SearchCall {
        let user = self.user().filter(|user| !user.may_do_all()).cloned();
        let (core, threads) = (Arc::clone(&self.core), batch.values.io_threads);
        let index = user.as_ref().and(args.words().get(1)).map_or_else(Vec::new, |word| word.to_vec());
        let services =
            Arc::new(SearchServices { core, command, user, index, began: Instant::now(), threads });
        SearchCall { services, shards: None, may_unlock: false }
    }

    /// Runs a search.
    pub(super) fn run_search(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let is_sharded = self.stream.is_none() && !self.core.keyspace.hidden().is_empty();
        let mut shards = None;
        if is_sharded && command.spec.flags.has(internal::ALL_SHARDS) {
            batch.ctx.txn.release();
            if !self.long.on_own_thread {
                return self.run_on_own_thread(&plan.args, None, batch);
            }
            shards = batch.host.as_ref().and_then(|host| host.shards());
        } else if !self.acquire_if_served(command, plan, batch) {
            return self.retry_soon();
        }
        let (position, reads_index) = (batch.output.buffer.len(), plan.key.is_none() && shards.is_none());
        // The keys that a caching client reads are noted under their locks.
        let may_unlock = self.stream.is_none() && (plan.key.is_none() || self.tracking.is_none());
        batch.ctx.search_call =
            Some(SearchCall { shards, may_unlock, ..self.search_call(command, &plan.args, batch) });
        batch.ctx.txn.prime(plan.key.as_ref());
        let status = self.run_data(command, &plan.args, batch);
        batch.ctx.search_call = None;
        if self.long.on_own_thread {
            self.note_reads(command, &plan.args, false);
        }
        if reads_index && status != RunStatus::NotYet && self.core.log.holds_replies() {
            // An index shows the writes of all partitions.
            let spares_disk = !command.spec.is_write() && self.core.refusal.append_fails();
            self.hold_reply(batch.output, position, self.core.log.end(), spares_disk);
        }
        status
    }
}
