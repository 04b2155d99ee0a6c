//! Commit of a command while its partitions are locked: the log, parked clients, keyspace events and held replies.

use super::{Batch, Flow, Session, stream};
use crate::admission::gate::LeaseCheck;
use crate::admission::situation::Situation;
use crate::client::flag;
use crate::client::output::Output;
use crate::commit;
use crate::commit::permit::Permit;
use crate::commit::recorded::RecordedCall;
use crate::commit::stages::{CallStage, reach};
use crate::pubsub::event_record;
use redoubt_clock::unix_ms;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, Context};
use redoubt_ha::release::{ReleaseSource, ReplyWait};
use redoubt_store::{Class, Txn};

/// The start of the record that names the client whose writes a commit has. That client's node needs it for NOLOOP.
const WRITER: &str = "redoubt-writer:";

impl Session {
    /// Commits the changes of a command or transaction, and holds its reply, which begins at `position` of the output,
    /// until the log has released what it could show. Without `call` that is any write in its partitions.
    #[inline(always)]
    pub(super) fn commit(
        &mut self,
        permit: Permit,
        batch: &mut Batch<'_>,
        position: usize,
        call: Option<(&Command, &Args<'_>)>,
    ) {
        if let Some(source) = &mut batch.source
            && self.transaction.multi().is_none()
        {
            stream::hand_on(&mut **source, self.db, &mut batch.ctx);
        }
        if self.needs_record {
            self.force_record(&mut batch.ctx);
        }
        let txn = &batch.ctx.txn;
        let changed = !(txn.effects.is_empty() && txn.signalled.is_empty() && txn.events.is_empty());
        if !self.deferred.get_mut().is_empty() {
            self.commit_messages(&permit, batch, position);
        }
        if changed {
            self.commit_changes(
                &permit,
                &mut batch.ctx,
                batch.output.buffer.get(position..).unwrap_or_default(),
            );
        }
        reach(CallStage::Committed, self.ran.map_or("", |command| command.full_name));
        if self.core.log.holds_replies()
            && let Some(offset) = permit
                .shown_offset(&self.core, || self.offset_of_keys(&batch.ctx.txn, call.filter(|_| !changed)))
        {
            // While the disk refuses, reads go on from memory, and tell of writes that are not safe there yet.
            let spares_disk = !changed && self.core.refusal.append_fails();
            self.hold_reply(batch.output, position, offset, spares_disk);
        }
        if let Some(tenure) = permit.tenure() {
            batch.unconfirmed = Some(tenure);
        }
    }

    /// Returns the offset of the last write that a call could show: that of its keys, if its row names them all.
    #[inline]
    fn offset_of_keys(&self, txn: &Txn<'_>, call: Option<(&Command, &Args<'_>)>) -> u64 {
        const READS_MORE: Flags =
            internal::ALL_PARTITIONS.with(internal::SEARCHES).with(internal::LINKED_KEYS);
        let (log, newest) = (&self.core.log, txn.log_offset());
        let call = call.filter(|(command, _)| {
            matches!(command.spec.run, Run::Data(_)) && !command.spec.flags.any(READS_MORE)
        });
        let Some((command, args)) =
            call.filter(|_| self.stream.is_none() && !log.released().frees(log.held(newest)))
        else {
            return newest;
        };
        let mut keys = KeyList::new();
        if keys_of(command.spec, args, &mut keys).is_err() {
            return newest;
        }
        keys.iter()
            .map(|key| txn.key_log_offset(&txn.key(args.get(key.index))).unwrap_or(newest))
            .max()
            .unwrap_or(newest)
    }

    /// Checks the tenure of the permits that a batch has consumed, once for all of them, after they have run. Its replies,
    /// which begin at `end`, may have to wait for the next lease or be lost. Returns how the connection goes on.
    #[inline]
    pub(super) fn confirm(&self, batch: &mut Batch<'_>, end: u64, flow: Flow) -> Flow {
        if self.core.situation.any(Situation::TORN) {
            return Flow::Fenced;
        }
        let Some((own, gate)) = batch.unconfirmed.zip(self.core.gate.as_ref()) else { return flow };
        match gate.confirm(own.tenure) {
            LeaseCheck::Valid => flow,
            LeaseCheck::Expired(number) => {
                batch.output.hold_since(end, ReplyWait::for_lease(number, own.life));
                if flow == Flow::Continue { Flow::LeaseExpired } else { flow }
            }
            LeaseCheck::Fenced => Flow::Fenced,
        }
    }

    #[inline(never)]
    fn commit_changes(&mut self, permit: &Permit, ctx: &mut Context<'_>, reply: &[u8]) {
        self.is_recorded_done |= !ctx.txn.effects.is_empty();
        self.publish_call(permit, ctx, self.recorded.as_ref().map(|call| (call, reply)));
        if !ctx.txn.signalled.is_empty() {
            // A transaction may have taken long, and what it left may have expired.
            ctx.txn.set_now_ms(unix_ms());
            self.serve_parked(permit, ctx);
            // Replicas are told what of it has expired, although it served nobody.
            self.publish(permit, ctx);
        }
    }

    /// Appends the effects to the log, updates the search indexes and publishes the keyspace events.
    pub fn publish(&self, permit: &Permit, ctx: &mut Context<'_>) {
        self.publish_call(permit, ctx, None);
    }

    /// Like `publish`, for the effects that end a call. `recorded`: the call and its reply, if it is forwarded.
    pub(super) fn publish_call(
        &self,
        permit: &Permit,
        ctx: &mut Context<'_>,
        recorded: Option<(&RecordedCall, &[u8])>,
    ) {
        let _order = commit::order_events(&self.core, &ctx.txn);
        self.append_call(permit, ctx, recorded);
        self.deliver_events(ctx);
    }

    /// Appends the effects to the log, with the records of the call and of its events, and updates the search indexes.
    #[inline]
    pub(super) fn append_call(
        &self,
        permit: &Permit,
        ctx: &mut Context<'_>,
        recorded: Option<(&RecordedCall, &[u8])>,
    ) {
        let recorded = recorded.filter(|_| !ctx.txn.effects.is_empty());
        // The events of imported keys have happened at their source.
        if self.client.has(flag::FILLS_SLOTS) {
            ctx.txn.events.retain(|event| event.class == Class::Changed);
        }
        if self.no_loop != 0 && !ctx.txn.effects.is_empty() && !ctx.txn.held().is_empty() {
            ctx.txn.effect(&[b"PING", format!("{WRITER}{}", self.no_loop).as_bytes()]);
            ctx.txn.effects.set_apart(false);
        }
        self.record_events(ctx);
        let mut recorder = recorded.map(|(call, reply)| {
            // A record counts with the next command or transaction of the stream.
            ctx.txn.effects.set_apart(false);
            call.note(reply)
        });
        if let Some(end) = commit::append_call(&self.core, permit, &mut ctx.txn, recorder.as_deref_mut()) {
            self.written.set(end);
        }
        drop(recorder);
        // A client that hears of a change may search for it at once.
        ctx.txn.update_indexes();
    }

    /// Hands the keyspace events of a transaction so far to their subscribers.
    pub fn tell_events(&self, ctx: &mut Context<'_>) {
        self.record_events(ctx);
        let _order = commit::order_events(&self.core, &ctx.txn);
        self.deliver_events(ctx);
    }

    #[inline]
    pub(super) fn record_events(&self, ctx: &mut Context<'_>) {
        if self.stream.is_none() {
            commit::record_events(&self.core, &mut ctx.txn);
        }
    }

    pub(super) fn deliver_events(&self, ctx: &mut Context<'_>) {
        if !ctx.txn.events.is_empty() {
            commit::tell_events(&self.core, &mut ctx.txn, &mut self.delivery(), self.client.id);
        }
    }

    /// On a node of a deployment, publishes the events of a record of the primary's stream in place of those that its commands
    /// have made here, or sends their invalidations if it names their writer. Does nothing for another message.
    pub fn replay_events(&self, message: &[u8], ctx: &mut Context<'_>) {
        if let Some(by) =
            message.strip_prefix(WRITER.as_bytes()).and_then(|id| str::from_utf8(id).ok()?.parse().ok())
        {
            self.core.tracking.tell_replayed(&mut self.delivery(), &self.core.clients, &ctx.txn.events, by);
            ctx.txn.events.retain(|event| event.class != Class::Changed);
        }
        if let Some(events) = event_record::decode(message).filter(|_| self.core.gate.is_some()) {
            ctx.txn.events.retain(|event| event.class == Class::Changed);
            if !self.deferred.borrow().is_empty() {
                self.deferred.borrow_mut().push_events(events);
            } else if !self.is_loaded() {
                self.core.hub.notify(&mut self.delivery(), events, ReplyWait::default());
            }
        }
    }

    /// Holds the output from `position` on, also the reply of a read, until the log is released up to `offset`. With
    /// `spares_disk` it does not wait for the local disk.
    #[inline(never)]
    pub(super) fn hold_reply(&self, output: &mut Output, position: usize, offset: u64, spares_disk: bool) {
        let held = self.core.log.held(offset);
        let held = if spares_disk { held.sparing(ReleaseSource::Disk) } else { held };
        // A call that is parked has no reply yet. That gets a hold of its own.
        if output.buffer.len() > position && !self.core.log.released().frees(held) {
            output.hold(position, held);
        }
    }

    /// Makes a reply wait for the whole log, in a deployment. One about scripts or libraries must stay true after a failover,
    /// although another client may just have added one.
    pub(super) fn await_all_nodes(&self, permit: &mut Permit) {
        if self.core.gate.is_some() && self.stream.is_none() {
            permit.show_log();
        }
    }

    /// Reports a finished request to the source of its stream. Outside MULTI, first passes it on if no commit has done
    /// so, as when it touched no data.
    #[cold]
    pub(super) fn pass_on(&self, batch: &mut Batch<'_>) {
        let Some(source) = &mut batch.source else { return };
        if self.transaction.multi().is_none() {
            stream::hand_on(&mut **source, self.db, &mut batch.ctx);
        }
        source.done();
    }
}
