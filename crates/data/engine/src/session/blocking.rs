//! Blocking commands that wait for a key.
//!
//! A call is parked under the locks of its keys. Whoever later signals one of them runs it there and then, under the
//! same locks, before anybody else can touch the key: clients are served in the order in which they were parked.
//!
//! A parked call may need further partitions, as BLMOVE does. A write takes those before it runs (`lock_for_waiters`), so it waits
//! while somebody holds the destination of a client that it could wake.

use super::open_call::{BlockedCall, CallWait};
use super::{Batch, Flow, Session, StatsSlot};
use crate::admission::errors::{DEMOTED, UNBLOCKED};
use crate::admission::situation::Situation;
use crate::client::Mail;
use crate::client::output::Output;
use crate::commit::parked::{CallState, ParkedCall, steady_deadline};
use crate::commit::permit::{ON_DATA, Permit};
use crate::commit::stages::{CallStage, reach};
use crate::session::local::WorkerLocal;
use redoubt_clock::steady_ms;
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError, Context, Park};
use redoubt_resp::Reply;
use redoubt_store::{PartitionSet, Txn, ValueRef, Waiter};
use std::any::Any;
use std::sync::atomic::{AtomicI64, Ordering::AcqRel, Ordering::Release};
use std::sync::{Arc, OnceLock};

/// Milliseconds until a call is run again that could not run.
const RECHECK_AGAIN_MS: i64 = 5;

/// Converts a Unix time to `steady_ms`, at least one millisecond ahead. `now_ms` is the current Unix time.
fn steady_after(at_ms: i64, now_ms: i64) -> i64 {
    steady_ms().saturating_add(at_ms.saturating_sub(now_ms).max(1))
}

/// Returns the name of the command group that works on this value's type, such as "sorted-set".
fn group_of(value: &ValueRef<'_>) -> &'static str {
    match value {
        ValueRef::SortedSet(_) => "sorted-set",
        other => other.type_name(),
    }
}

impl Session {
    /// Parks a call whose handler asked for it; the partitions of its keys are held.
    pub(super) fn park(
        &mut self,
        ctx: &mut Context<'_>,
        command: &'static Command,
        args: &Args<'_>,
        park: Park,
    ) {
        let call = Arc::new(ParkedCall {
            client: Arc::clone(&self.client),
            command,
            partitions: self.partitions_of(command, args),
            is_resolved: park
                .words
                .as_ref()
                .is_some_and(|words| words.iter().map(|word| &**word).ne(args.words().iter().copied())),
            words: park.words.unwrap_or_else(|| args.words().iter().map(|word| Box::from(*word)).collect()),
            db: self.db,
            resp3: self.resp3,
            is_muted: self.mutes(),
            order: self.core.next_order(),
            deadline_ms: steady_deadline(park.deadline, ctx.now_ms(), steady_ms()),
            needs_keys: park.needs_keys,
            again_ms: AtomicI64::new(park.again_ms.unwrap_or(i64::MAX)),
            user: self.user().map(|user| user.name().into()),
            state: CallState::default(),
            recorded: self.recorded.clone(),
            failed: OnceLock::new(),
        });
        for bytes in call.keys() {
            let key = ctx.txn.key(bytes);
            ctx.txn.park(&key, call.order, Arc::clone(&call) as Arc<dyn Waiter>);
        }
        let recheck_at = park.again_ms.map(|at| steady_after(at, ctx.now_ms()));
        self.begin_wait(CallWait::Keys(BlockedCall { call, recheck_at, spent: 0 }));
    }

    /// Adds the partitions that the blocked clients of these keys need to those that a write holds. It has changed nothing yet.
    ///
    /// # Errors
    /// The partitions for which it has to wait. Nothing is held then.
    #[inline(never)]
    pub(super) fn lock_for_waiters(
        &self,
        txn: &mut Txn<'_>,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), PartitionSet> {
        loop {
            // Each further partition may have clients that need more.
            let wanted = txn.partitions_to_serve(keys);
            if txn.held() == wanted {
                return Ok(());
            }
            if self.is_behind_others(|| wanted) || !txn.try_extend(&wanted) {
                txn.release();
                if !self.lock(txn, wanted) {
                    return Err(wanted);
                }
            }
        }
    }

    /// Sets or clears the time at which the parked call runs again.
    fn recheck_at(&mut self, at: Option<i64>) {
        self.open.blocked_mut().into_iter().for_each(|blocked| blocked.recheck_at = at);
    }

    /// Runs a parked call again with its user's present rights, on whichever thread. Returns what `call` does.
    fn call_parked(
        &self,
        ctx: &mut Context<'_>,
        call: &ParkedCall,
        out: &mut Vec<u8>,
    ) -> Result<Option<CommandError>, ()> {
        let Some(text) = call.denial(&self.core) else {
            // The parked call runs on the thread of the client that has woken it, and counts as running meanwhile.
            call.client.note_running(true);
            let outcome = call.with_args(|args| {
                self.call_for(&call.client, ctx, (call.command, args), call.resp3, (out, None))
            });
            call.client.note_running(false);
            return outcome;
        };
        Reply::new(out, call.resp3).error(&text);
        Ok(Some(CommandError::owned(text)))
    }

    /// Runs the calls that wait for the signalled keys, in order of arrival, until the keys hold nothing for them.
    pub(super) fn serve_parked(&self, permit: &Permit, ctx: &mut Context<'_>) {
        let before = ctx.txn.db();
        let may_block = std::mem::replace(&mut ctx.may_block, true);
        while !ctx.txn.signalled.is_empty() {
            let signal = ctx.txn.signalled.remove(0);
            ctx.txn.set_db(signal.db);
            let key = ctx.txn.key(&signal.key);
            // Another shard still serves a key that is being imported.
            if self.core.keyspace.hidden().has(key.slot) {
                continue;
            }
            let mut needed = PartitionSet::EMPTY;
            needed.insert(self.core.keyspace.partition_of(key.slot));
            self.hold(&mut ctx.txn, &needed);
            let mut after = 0;
            loop {
                let group = ctx.txn.peek(&key).map(|value| group_of(&value));
                if group.is_none() && !signal.lost {
                    break;
                }
                let Some((order, waiter)) = ctx.txn.next_waiter(&key, after) else { break };
                after = order;
                // A key that came to hold another type is none the call waits for: it keeps its place, unless it
                // cannot do without what was there.
                if let Some(call) = (&*waiter as &dyn Any).downcast_ref::<ParkedCall>()
                    && (group == Some(call.command.group) || signal.lost && call.needs_keys)
                {
                    self.serve(permit, ctx, call);
                }
                ctx.txn.set_db(signal.db);
            }
        }
        ctx.may_block = may_block;
        ctx.txn.set_db(before);
    }

    /// Tries to answer one parked call, under the permit of the call that has woken it.
    fn serve(&self, permit: &Permit, ctx: &mut Context<'_>, call: &ParkedCall) {
        let (needed, own, pool) = (call.partitions, ctx.txn.held(), &self.core.pool);
        if pool.has_claims()
            && !own.contains_all(&pool.read(|queue| queue.claimed(true)).intersection(&needed))
        {
            // Another long call holds another of its keys: its client tries by itself.
            return call.client.mailbox.post(Mail::Recheck);
        }
        self.hold(&mut ctx.txn, &needed);
        if self.is_refused(call) || call.is_withdrawn() {
            return;
        }
        if call.recorded.as_ref().is_some_and(|recorded| recorded.is_outdated(&self.core)) {
            return self.core.kill(&call.client);
        }
        if !call.state.begin() {
            // Its client has gone, and could not wait for this.
            return call.unpark(&mut ctx.txn);
        }
        ctx.txn.set_db(call.db);
        // Served by what its primary writes or by its own clients: a replica does this by itself.
        let recorded = ctx.txn.effects.is_enabled();
        ctx.txn.effects.enable(self.core.log.is_active());
        let mut frames = Vec::new();
        let called = self.call_parked(ctx, call, &mut frames);
        if let Some(park) = ctx.parked.take() {
            // Nothing for it after all: it keeps its place.
            call.state.wait_on();
            ctx.txn.effects.enable(recorded);
            if park.again_ms.is_some_and(|at| at < call.again_ms.fetch_min(at, AcqRel)) {
                // Its client's thread keeps the time.
                call.client.mailbox.post(Mail::Recheck);
            }
            return;
        }
        self.publish_call(permit, ctx, call.recorded.as_ref().map(|recorded| (recorded, &frames[..])));
        call.recorded.iter().for_each(|recorded| drop(recorded.note(&frames)));
        reach(CallStage::Committed, call.command.full_name);
        ctx.txn.effects.enable(recorded);
        call.state.end();
        call.unpark(&mut ctx.txn);
        let Ok(failed) = called else {
            // Its client goes, as with any panic; the one whose write woke it has no part in it.
            return self.core.kill(&call.client);
        };
        if let Some(error) = failed {
            let _ = call.failed.set(error.to_string());
        }
        let log = &self.core.log;
        let hold = log.held(log.end());
        // After the hold is taken, which a later fence makes void.
        if permit.is_void(&self.core) {
            return self.core.kill(&call.client);
        }
        self.delivery().serve(&call.client, if call.is_muted { &[] } else { &frames }, hold);
    }

    /// Adds partitions to those held. A write has them all, so this is for a read that finds a stream expired. If one is taken, everything
    /// is released and taken anew in order: in that gap another command may come first, as if it had arrived before.
    fn hold(&self, txn: &mut Txn<'_>, needed: &PartitionSet) {
        if !txn.held().contains_all(needed) && !txn.try_extend(needed) {
            let mut all: PartitionSet = txn.held();
            all.extend(needed);
            txn.release();
            txn.acquire(all);
            self.record(txn);
        }
    }

    /// Unblocks the session and counts its parked call in the statistics, once the reply to that call has arrived.
    pub fn served(&mut self, stats_slot: StatsSlot<'_>) {
        if let Some(blocked) = self.end_parked() {
            self.account_parked(&blocked, blocked.call.failed.get().map(String::as_str), stats_slot);
            self.reply_mode.step();
        }
    }

    /// Handles the timers of the parked call: reruns it if a recheck is due, and writes the timeout reply if its
    /// deadline has passed. Returns false if a handler panicked, so that the connection must end.
    pub fn timed_out(&mut self, local: &mut WorkerLocal, output: &mut Output) -> bool {
        let now = steady_ms();
        let due = self.open.blocked_mut().and_then(|blocked| blocked.recheck_at.take_if(|at| *at <= now));
        if due.is_some() && !self.recheck(local, output) {
            return false;
        }
        if self.open.parked().and_then(|call| call.deadline_ms).is_some_and(|at| at <= now) {
            self.give_up(local, None, output);
        }
        true
    }

    /// Ends this session's blocked command, if it has one, after CLIENT UNBLOCK was called for it. Writes the UNBLOCKED
    /// error to `output` if `with_error` is set, and the timeout reply otherwise.
    pub fn unblock(&mut self, local: &mut WorkerLocal, with_error: bool, output: &mut Output) {
        let error = with_error.then_some(UNBLOCKED);
        self.give_up(local, error, output);
    }

    /// Ends the parked call with an error because the server has become a replica.
    pub fn demoted(&mut self, local: &mut WorkerLocal, output: &mut Output) {
        self.give_up(local, Some(&DEMOTED.to_string()), output);
    }

    /// Returns the hash slot of the parked call's keys if this server no longer owns it, and `None` otherwise.
    pub fn lost_slot(&self) -> Option<u16> {
        self.parked_slot().filter(|slot| !self.core.has_slot(*slot))
    }

    /// The hash slot of the keys that the parked call waits for.
    pub fn parked_slot(&self) -> Option<u16> {
        let call = self.open.parked()?;
        call.keys().first().map(|key| redoubt_store::slot_of(key))
    }

    /// Ends the parked call with `error` as its reply, unless it has been served.
    pub fn redirect(&mut self, local: &mut WorkerLocal, error: &str, output: &mut Output) {
        self.give_up(local, Some(error), output);
    }

    /// True if the parked call writes and this server is a read-only replica. The client is notified separately.
    fn is_refused(&self, call: &ParkedCall) -> bool {
        call.command.spec.is_write() && self.core.situation.any(Situation::READ_ONLY)
    }

    /// Ends the parked call with `error`, or with the timeout reply if there is none. Does nothing if the call has been
    /// served.
    fn give_up(&mut self, local: &mut WorkerLocal, error: Option<&str>, output: &mut Output) {
        let Some(call) = self.open.parked().cloned() else { return };
        if !call.state.give_up() {
            return;
        }
        self.unpark(&call);
        let stats_slot = StatsSlot { worker: local.index, values: &local.values, clock: &local.clock };
        self.end_parked().inspect(|blocked| self.account_parked(blocked, error, stats_slot));
        let position = output.buffer.len();
        let mut reply = Reply::new(&mut output.buffer, self.resp3);
        match error {
            Some(text) => reply.error(text),
            // Also for commands that answer another null inside MULTI (BLMOVE).
            None => {
                reply.null_array();
                self.hold_reply(output, position, self.core.log.end(), self.core.refusal.append_fails());
            }
        }
        self.end_late_call(output, position);
    }

    /// Records the reply of a call that was parked, which begins at `position`, and ends the call.
    fn end_late_call(&mut self, output: &mut Output, position: usize) {
        self.note_late_reply(&output.buffer[position..]);
        self.end_call(output, position);
    }

    /// Returns the deadline of the parked call, by `steady_ms`.
    pub fn parked_deadline(&self) -> Option<i64> {
        self.open.parked()?.deadline_ms
    }

    /// Returns the words of the parked call, if they differ from its request.
    pub fn resolved_words(&self) -> Option<&[Box<[u8]>]> {
        self.open.parked().filter(|call| call.is_resolved).map(|call| &call.words[..])
    }

    /// Cancels the parked call and returns its words, so that it can be forwarded. Returns `None` if there is none or
    /// it was served.
    pub fn take_parked(&mut self) -> Option<Vec<Box<[u8]>>> {
        let call = self.open.parked().cloned()?;
        if !call.state.give_up() {
            return None;
        }
        self.end_parked();
        self.unpark(&call);
        Some(call.words.clone())
    }

    /// Runs the parked call again, because a stream that it needs was removed while nobody could run the call. Returns
    /// false if it panicked or its reply is void, so that the connection must end.
    pub fn recheck(&mut self, local: &mut WorkerLocal, output: &mut Output) -> bool {
        let Some(call) = self.open.parked().cloned() else { return true };
        let (values, core) = (Arc::clone(&local.values), Arc::clone(&self.core));
        let end = output.end();
        let mut batch = Batch::new(&core, &values, local, output);
        self.prepare(&mut batch.ctx.txn, &values);
        batch.ctx.txn.set_db(call.db);
        let situation = core.write_conditions();
        batch.ctx.txn.keep_expired |= situation.intersects(Situation::STANDS_STILL);
        let permit =
            Permit::request(call.command.needs & ON_DATA, situation, batch.tenure, batch.ctx.now_ms());
        let may_run =
            |_: &Permit| self.lost_slot().is_none() && self.lock(&mut batch.ctx.txn, call.partitions);
        let Some(permit) = permit.ok().filter(may_run) else {
            self.recheck_at(Some(steady_ms() + RECHECK_AGAIN_MS));
            return true;
        };
        batch.take_time();
        let goes_on = self.recheck_held(&call, permit, &mut batch);
        batch.ctx.txn.release();
        self.settle(&mut batch, 0);
        self.confirm(&mut batch, end, Flow::Continue) != Flow::Fenced && goes_on
    }

    /// Runs the parked call, the partitions of whose keys are held.
    fn recheck_held(&mut self, call: &ParkedCall, permit: Permit, batch: &mut Batch<'_>) -> bool {
        if self.is_outdated() {
            return false;
        }
        if call.is_withdrawn() || !call.state.begin() {
            return true;
        }
        let position = batch.output.buffer.len();
        let called = self.call_parked(&mut batch.ctx, call, &mut batch.output.buffer);
        let (goes_on, park) = (called.is_ok(), batch.ctx.parked.take());
        if let Some(park) = park.filter(|_| goes_on) {
            call.again_ms.store(park.again_ms.unwrap_or(i64::MAX), Release);
            call.state.wait_on();
            self.recheck_at(park.again_ms.map(|at| steady_after(at, batch.ctx.now_ms())));
        } else {
            call.state.end();
            call.unpark(&mut batch.ctx.txn);
            let failed = called.ok().flatten().map(|error| error.to_string());
            self.end_parked()
                .inspect(|blocked| self.account_parked(blocked, failed.as_deref(), batch.stats_slot()));
        }
        self.commit(permit, batch, position, None);
        if !self.is_parked() {
            self.end_late_call(batch.output, position);
        }
        goes_on
    }

    /// Cancels the parked call without a reply, because the connection is gone.
    pub(super) fn abandon_parked(&mut self) {
        let Some(BlockedCall { call, .. }) = self.end_parked() else { return };
        if !call.state.give_up() {
            return;
        }
        self.unpark(&call);
    }

    /// Takes a call out of the queues of its keys. Nothing is held.
    fn unpark(&self, call: &Arc<ParkedCall>) {
        let call = Arc::clone(call);
        self.core.with_locked(call.partitions, move |txn| call.unpark(txn));
    }
}
