//! The part of a session that says what others may send to it: subscriptions and MONITOR.

use super::{Batch, Session};
use crate::client::output::Output;
use crate::client::{Client, flag};
use crate::core::Core;
use crate::pubsub::{ChannelKind, Hub, Subscriptions, confirm};
use bytes::Bytes;
use redoubt_resp::Reply;
use redoubt_store::slot_of;
use std::sync::Arc;

/// A client's subscriptions and MONITOR state, and the restrictions that follow.
pub struct SubscriberState {
    /// The registry to use instead of the server's.
    hub: Option<Arc<Hub>>,
    subscriptions: Option<Box<Subscriptions>>,
    /// Others may send to it at any time: subscriptions or MONITOR.
    listens: bool,
    /// Not every command may run: subscriptions in RESP2, or MONITOR, or a replica.
    restricted: bool,
}

impl SubscriberState {
    pub(super) fn new(hub: Option<Arc<Hub>>) -> SubscriberState {
        SubscriberState { hub, subscriptions: None, listens: false, restricted: false }
    }

    /// True if messages may be pushed to the client at any time.
    #[inline]
    pub fn listens(&self) -> bool {
        self.listens
    }

    /// True if the client may run only some commands.
    #[inline]
    pub fn is_restricted(&self) -> bool {
        self.restricted
    }

    /// Limits the commands that the client may run from now on.
    pub(super) fn restrict(&mut self) {
        self.restricted = true;
    }

    /// True if the client has subscriptions.
    pub fn is_subscribed(&self) -> bool {
        self.subscriptions.is_some()
    }

    /// Returns the memory used by the subscriptions, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.subscriptions.as_deref().map_or(0, Subscriptions::memory)
    }

    /// Returns the count for a subscribe or unsubscribe reply: shard channels for that kind, and otherwise channels
    /// plus patterns.
    pub fn count(&self, kind: ChannelKind) -> usize {
        self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.count(kind))
    }

    /// Returns the subscribed channels or patterns of one kind.
    pub fn names(&self, kind: ChannelKind) -> Vec<Bytes> {
        self.subscriptions.as_ref().map_or_else(Vec::new, |subscriptions| subscriptions.all(kind))
    }

    fn remove(&mut self, core: &Core, kind: ChannelKind, name: &[u8], client: &Client) {
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.remove(self.hub.as_deref().unwrap_or(&core.hub), kind, name, client);
        }
    }

    /// Recomputes `listens`, `is_restricted` and the client's PUBSUB flag after a change of its subscriptions, MONITOR,
    /// tracking or protocol version.
    pub(super) fn settle(&mut self, client: &Client, resp3: bool) {
        if self.subscriptions.as_deref().is_some_and(Subscriptions::is_empty) {
            self.subscriptions = None;
        }
        let subscribed = self.subscriptions.is_some();
        let monitors = client.has(flag::MONITOR);
        client.set(flag::PUBSUB, subscribed);
        self.listens = subscribed || monitors || client.has(flag::TRACKING);
        self.restricted = monitors || (subscribed && !resp3);
    }
}

impl Session {
    /// Listens to a name. Returns the count for the confirmation.
    pub fn subscribe(&mut self, kind: ChannelKind, name: &[u8]) -> usize {
        let SubscriberState { hub, subscriptions, .. } = &mut self.subscriber;
        subscriptions.get_or_insert_default().add(
            hub.as_deref().unwrap_or(&self.core.hub),
            kind,
            name,
            &self.client,
        );
        self.subscriber.settle(&self.client, self.resp3);
        self.subscriber.count(kind)
    }

    /// Stops listening to a name. What was sent to it before is in the output then. Returns the count for the confirmation.
    pub fn unsubscribe(&mut self, kind: ChannelKind, name: &[u8], batch: &mut Batch<'_>) -> usize {
        if self.subscriber.is_subscribed() {
            self.subscriber.remove(&self.core, kind, name, &self.client);
            let stats_slot = batch.stats_slot();
            self.take_inbox(batch.output, stats_slot);
            self.subscriber.settle(&self.client, self.resp3);
        }
        self.subscriber.count(kind)
    }

    /// Shows the client every call from now on (MONITOR).
    pub fn monitor(&mut self) {
        self.client.set(flag::MONITOR, true);
        self.core.hub.add_monitor(&self.client);
        self.subscriber.settle(&self.client, self.resp3);
    }

    /// Stops listening to channels of slots that others have now, and tells the client.
    pub fn leave_slots(&mut self, is_gone: impl Fn(u16) -> bool, output: &mut Output) {
        let kind = ChannelKind::Shard;
        for name in self.subscriber.names(kind).iter().filter(|name| is_gone(slot_of(name))) {
            self.subscriber.remove(&self.core, kind, name, &self.client);
            let count = self.subscriber.count(kind);
            confirm(&mut Reply::new(&mut output.buffer, self.resp3), "sunsubscribe", Some(name), count);
            self.subscriber.settle(&self.client, self.resp3);
        }
    }

    /// Stops listening to anything, MONITOR included (RESET, the end of the connection).
    pub(super) fn leave_channels(&mut self) {
        if let Some(mut subscriptions) = self.subscriber.subscriptions.take() {
            subscriptions.clear(self.subscriber.hub.as_deref().unwrap_or(&self.core.hub), &self.client);
        }
        if self.client.has(flag::MONITOR) {
            self.core.hub.remove_monitor(&self.client);
            self.client.set(flag::MONITOR, false);
        }
        self.subscriber.settle(&self.client, self.resp3);
    }
}
