//! PUBLISH and SPUBLISH: <https://redis.io/docs/latest/commands/publish/>

use super::{Batch, Session};
use crate::client::flag;
use crate::commit::permit::Permit;
use crate::log::ReplyWait;
use crate::pubsub::ChannelKind::{Channel, Shard};
use redoubt_commands::{Args, CommandError, Context};
use redoubt_config::{Routing, Values};

impl Session {
    /// Runs PUBLISH, or SPUBLISH if `sharded`: delivers the message, propagates it, and replies with the number of
    /// receivers.
    pub(super) fn send(
        &mut self,
        sharded: bool,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> Result<(), CommandError> {
        // Inside a transaction: what happened before this command is told before it.
        self.tell_events(&mut batch.ctx);
        if self.is_sentinel() {
            return Err(CommandError::text("ERR Only HELLO messages are accepted by Sentinel instances."));
        }
        let (hub, hold) = (&self.core.hub, self.hold_of_message(&batch.ctx));
        let (channel, message) = (args.get(1), args.get(2));
        let count = {
            let (mut delivery, kind) = (self.delivery(), if sharded { Shard } else { Channel });
            let elsewhere =
                if self.counts_other_nodes(batch.values) { hub.others().receivers(kind, channel) } else { 0 };
            match sharded {
                false => hub.publish(&mut delivery, channel, message, hold) + elsewhere,
                true => hub.publish_shard(&mut delivery, channel, message, hold) + elsewhere,
            }
        };
        match &mut batch.host {
            // All nodes are told alike, replicas too.
            Some(host) if self.core.slots.is_some() && !sharded => host.published(channel, message),
            _ => {
                self.tell_replicas(args, &mut batch.ctx);
                // Otherwise a client of a replica could unsubscribe after this reply, and miss the message.
                if hub.others().is_on() {
                    self.await_all_nodes(permit);
                }
            }
        }
        self.reply(batch).int(count as i64);
        Ok(())
    }

    /// True if the client's counts of subscribers include those of the other nodes.
    #[doc(hidden)]
    pub fn counts_other_nodes(&self, values: &Values) -> bool {
        values.ha.route == Routing::Forward || self.client.has(flag::ONE_SERVER)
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
    fn tell_replicas(&self, args: &Args<'_>, ctx: &mut Context<'_>) {
        // Nobody but a primary writes a stream, whatever is known of the next one yet.
        let leads = !self.core.follows() && self.core.gate.as_ref().is_none_or(|gate| gate.leads());
        if self.core.log.is_read() && leads {
            let own = self.own_words(args);
            ctx.txn.effect(own.as_deref().unwrap_or(args.words()));
        }
    }
}
