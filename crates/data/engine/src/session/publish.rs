//! PUBLISH and SPUBLISH: <https://redis.io/docs/latest/commands/publish/>
//!
//! A call's messages are delivered under the same lock under which it is appended to the log (`Hub::order_messages`). So the
//! subscribers of the primary hear all messages in the order of the log, as those of its replicas do, and nothing comes between the
//! messages of one transaction.

use super::{Batch, Host, Session};
use crate::client::flag;
use crate::commit::permit::Permit;
use crate::log::ReplyWait;
use crate::pubsub::ChannelKind::{Channel, Shard};
use crate::pubsub::{MessageKind, event_record};
use redoubt_commands::{Args, CommandError, Context};
use redoubt_config::{Routing, Values};

/// The most memory that the messages of one call may take before they are delivered early, as those of an endless script are.
const DEFERRED_BYTES_MAX: usize = 64 << 20;

impl Session {
    /// Runs PUBLISH, or SPUBLISH if `sharded`, and replies with the number of receivers.
    pub(super) fn send(
        &mut self,
        sharded: bool,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> Result<(), CommandError> {
        if self.is_sentinel() {
            return Err(CommandError::text("ERR Only HELLO messages are accepted by Sentinel instances."));
        }
        let (hub, channel, text) = (&self.core.hub, args.get(1), args.get(2));
        let (kind, subscription) =
            if sharded { (MessageKind::Shard, Shard) } else { (MessageKind::Channel, Channel) };
        let elsewhere = if self.counts_other_nodes(batch.values) {
            hub.others().receivers(subscription, channel)
        } else {
            0
        };
        // Otherwise a client of a replica could unsubscribe after this reply, and miss the message.
        if hub.others().is_on() && !self.broadcasts(kind, batch) {
            self.await_all_nodes(permit);
        }
        if batch.ctx.may_block {
            // A call of its own commits at once, so that its reply counts exactly those who get the message.
            let (position, hold) = (batch.output.buffer.len(), self.hold_of_message(&batch.ctx));
            self.tell_replicas(kind, args, batch);
            self.is_recorded_done |= !batch.ctx.txn.effects.is_empty();
            let _order = self.core.hub.order_messages();
            let here = self.deliver((kind, channel, text), hold, &mut batch.host);
            self.reply(batch).int((here + elsewhere) as i64);
            let reply = &batch.output.buffer[position..];
            self.append_call(permit, &mut batch.ctx, self.recorded.as_ref().map(|call| (call, reply)));
            return Ok(());
        }
        let here = if self.stream.is_some() { 0 } else { hub.receivers(subscription, channel) };
        self.defer_events(&mut batch.ctx);
        self.deferred.get_mut().push(kind, channel, text);
        self.tell_replicas(kind, args, batch);
        self.reply(batch).int((here + elsewhere) as i64);
        if self.deferred.get_mut().bytes() > DEFERRED_BYTES_MAX {
            self.tell_messages(batch);
        }
        Ok(())
    }

    /// True if the client's counts of subscribers include those of the other nodes.
    pub fn counts_other_nodes(&self, values: &Values) -> bool {
        values.ha.route == Routing::Forward || self.client.has(flag::ONE_SERVER)
    }

    /// Puts the keyspace events of a transaction so far before its next message. Clients that cache keys are told at once.
    fn defer_events(&mut self, ctx: &mut Context<'_>) {
        self.record_events(ctx);
        if !ctx.txn.events.is_empty() {
            self.deferred.get_mut().push_events(event_record::published(&ctx.txn.events));
            self.core.tracking.tell(
                &mut self.delivery(),
                &self.core.clients,
                &ctx.txn.events,
                self.client.id,
            );
            ctx.txn.events.clear();
        }
    }

    /// Appends a transaction or a script that has published messages, and delivers them. Its reply begins at `position`.
    #[inline(never)]
    pub(super) fn commit_messages(&mut self, permit: &Permit, batch: &mut Batch<'_>, position: usize) {
        self.is_recorded_done |= !batch.ctx.txn.effects.is_empty();
        let reply = batch.output.buffer.get(position..).unwrap_or_default();
        let _order = self.core.hub.order_messages();
        self.append_call(permit, &mut batch.ctx, self.recorded.as_ref().map(|call| (call, reply)));
        let hold = self.hold_of_message(&batch.ctx);
        // After the hold is taken, which a later fence makes void.
        if permit.is_void(&self.core) {
            self.deferred.borrow_mut().clear();
        }
        self.deliver_deferred(hold, &mut batch.host);
        self.deliver_events(&mut batch.ctx);
    }

    /// Delivers the messages and keyspace events of a transaction so far, ahead of its commit. A transaction needs that before it changes
    /// its own subscriptions.
    pub fn tell_messages(&self, batch: &mut Batch<'_>) {
        if !self.deferred.borrow().is_empty() {
            let _order = self.core.hub.order_messages();
            self.deliver_deferred(self.hold_of_message(&batch.ctx), &mut batch.host);
        }
        self.tell_events(&mut batch.ctx);
    }

    /// Delivers the deferred messages. The caller holds the lock of their order.
    fn deliver_deferred(&self, hold: ReplyWait, host: &mut Option<&mut dyn Host>) {
        let mut deferred = self.deferred.borrow_mut();
        deferred.iter().for_each(|message| _ = self.deliver(message, hold, host));
        deferred.clear();
    }

    /// Delivers a message here, and in a cluster sends it to all other nodes. Returns the number of its receivers here.
    fn deliver(
        &self,
        message @ (kind, channel, text): (MessageKind, &[u8], &[u8]),
        hold: ReplyWait,
        host: &mut Option<&mut dyn Host>,
    ) -> usize {
        if let Some(host) =
            host.as_mut().filter(|_| self.core.slots.is_some() && kind == MessageKind::Channel)
        {
            host.published(channel, text);
        }
        self.core.hub.deliver(&mut self.delivery(), message, hold)
    }

    /// True if a message goes to all nodes of a cluster alike, and so not into the log.
    fn broadcasts(&self, kind: MessageKind, batch: &Batch<'_>) -> bool {
        batch.host.is_some() && self.core.slots.is_some() && kind == MessageKind::Channel
    }

    /// Returns the wait condition of a published message: the sender's own writes, including a transaction not yet
    /// appended. Anything else that the sender has seen is already released.
    fn hold_of_message(&self, ctx: &Context<'_>) -> ReplyWait {
        let log = &self.core.log;
        if !log.holds_replies() || self.stream.is_some() {
            return ReplyWait::default();
        }
        let end = log.end();
        log.held(if ctx.txn.effects.is_empty() { self.written.get().min(end) } else { end + 1 })
    }

    /// On a primary, propagates a published message to the replicas, which have subscribers too. The commit logs it.
    fn tell_replicas(&self, kind: MessageKind, args: &Args<'_>, batch: &mut Batch<'_>) {
        // Nobody but a primary writes a stream, whatever is known of the next one yet.
        let leads = !self.core.follows() && self.core.gate.as_ref().is_none_or(|gate| gate.leads());
        if self.core.log.is_read() && leads && !self.broadcasts(kind, batch) {
            let own = self.own_words(args);
            batch.ctx.txn.effect(own.as_deref().unwrap_or(args.words()));
        }
    }
}
