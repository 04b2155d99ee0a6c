//! Searches (FT.SEARCH, VSIM). Their handlers get services of the server, and may unlock their keys early. In a cluster a call that asks
//! all shards always runs in the pool.

use super::{Batch, RunStatus, Session};
use crate::commit::permit::Permit;
use crate::core::Core;
use crate::session::local::PlannedRequest;
use redoubt_acl::User;
use redoubt_commands::search_call::{CallServices, SearchCall};
use redoubt_commands::spec::internal;
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_store::search::SearchDefaults;
use redoubt_store::{CallKind, PartitionSet};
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
    db: usize,
    began: Instant,
    threads: usize,
    defaults: SearchDefaults,
}

impl CallServices for SearchServices {
    fn elapsed_ms(&self) -> f64 {
        self.began.elapsed().as_secs_f64() * 1000.0
    }

    fn threads(&self) -> usize {
        self.threads
    }

    fn defaults(&self) -> SearchDefaults {
        self.defaults
    }

    fn may_access(&self, prefix: &[u8], writes: bool) -> bool {
        let words = [self.command.spec.name.as_bytes(), &self.index];
        self.user
            .as_ref()
            .is_none_or(|user| user.may_access_prefix(self.command, &Args::new(&words), prefix, writes))
    }

    fn may_read(&self, key: &[u8]) -> bool {
        let words = [self.command.spec.name.as_bytes(), &self.index];
        self.user
            .as_ref()
            .is_none_or(|user| user.may_read_key(self.command, &Args::new(&words), self.db, key))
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
        let (core, threads) = (Arc::clone(&self.core), batch.values.io_threads.max(2));
        let index = user.as_ref().and(args.words().get(1)).map_or_else(Vec::new, |word| word.to_vec());
        // The wait for a thread counts towards TIMEOUT.
        let left = self.long.as_ref().and_then(|long| long.since).filter(|_| batch.ctx.may_block);
        let began = left.unwrap_or_else(Instant::now);
        let (defaults, db) = (batch.values.search_defaults, self.db);
        let services = Arc::new(SearchServices { core, command, user, index, db, began, threads, defaults });
        SearchCall { services, shards: None, may_unlock: false }
    }

    /// Runs a search.
    pub(super) fn run_search(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let is_node = || batch.host.as_ref().is_some_and(|host| host.has_node_rights(self));
        if command.spec.flags.has(internal::ONLY_NODES) && !is_node() {
            return self.refuse(&CommandError::ONLY_NODES, Some(command), &plan.args, batch);
        }
        let is_sharded = self.stream.is_none() && !self.core.keyspace.hidden().is_empty();
        let mut shards = None;
        if is_sharded && command.spec.flags.has(internal::ALL_SHARDS) {
            batch.ctx.txn.release();
            if self.may_leave && !self.has_begun() {
                self.leave(CallKind::Coordinator, PartitionSet::EMPTY);
                return RunStatus::Long;
            }
            shards = batch.host.as_ref().and_then(|host| host.shards());
        } else if self.has_begun() {
            plan.key
                .iter()
                .for_each(|key| batch.ctx.txn.acquire_one(self.core.keyspace.partition_of(key.slot)));
            self.record(&mut batch.ctx.txn);
        } else if !self.acquire(&mut batch.ctx.txn, command, &plan.args, plan.key.as_ref()) {
            return self.wait_turn(self.partitions_of(command, &plan.args));
        } else {
            batch.take_time();
        }
        if plan.key.is_none() && shards.is_none() {
            // An index shows the writes of all partitions.
            permit.show_log();
        }
        // The keys that a caching client reads are noted under their locks.
        let may_unlock = self.stream.is_none() && (plan.key.is_none() || self.tracking.options().is_none());
        batch.ctx.search_call =
            Some(SearchCall { shards, may_unlock, ..self.search_call(command, &plan.args, batch) });
        batch.ctx.txn.prime(plan.key.as_ref());
        let status = self.run_data(command, &plan.args, permit, batch);
        batch.ctx.search_call = None;
        status
    }
}
