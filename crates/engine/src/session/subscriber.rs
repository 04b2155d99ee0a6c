//! The part of a session that says what others may send to it: subscriptions and MONITOR.

use crate::client::{Client, flag};
use crate::pubsub::{ChannelKind, Hub, Subscriptions};
use bytes::Bytes;
use std::sync::Arc;

/// A client's subscriptions and MONITOR state, and the restrictions that follow.
#[derive(Default)]
pub(super) struct SubscriberState {
    subscriptions: Option<Box<Subscriptions>>,
    /// Others may send to it at any time: subscriptions or MONITOR.
    listens: bool,
    /// Not every command may run: subscriptions in RESP2, or MONITOR, or a replica.
    restricted: bool,
}

impl SubscriberState {
    /// True if messages may be pushed to the client at any time.
    #[inline]
    pub(super) fn listens(&self) -> bool {
        self.listens
    }

    /// True if the client may run only some commands.
    #[inline]
    pub(super) fn is_restricted(&self) -> bool {
        self.restricted
    }

    /// Limits the commands that the client may run from now on.
    pub(super) fn restrict(&mut self) {
        self.restricted = true;
    }

    /// True if the client has subscriptions.
    pub(super) fn is_subscribed(&self) -> bool {
        self.subscriptions.is_some()
    }

    /// Returns the memory used by the subscriptions, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.subscriptions.as_deref().map_or(0, Subscriptions::memory)
    }

    /// Returns the count for a subscribe or unsubscribe reply: shard channels for that kind, and otherwise channels
    /// plus patterns.
    pub(super) fn count(&self, kind: ChannelKind) -> usize {
        self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.count(kind))
    }

    /// Returns the subscribed channels or patterns of one kind.
    pub(super) fn names(&self, kind: ChannelKind) -> Vec<Bytes> {
        self.subscriptions.as_ref().map_or_else(Vec::new, |subscriptions| subscriptions.all(kind))
    }

    pub(super) fn add(&mut self, hub: &Hub, kind: ChannelKind, name: &[u8], client: &Arc<Client>) {
        self.subscriptions.get_or_insert_default().add(hub, kind, name, client);
    }

    pub(super) fn remove(&mut self, hub: &Hub, kind: ChannelKind, name: &[u8], client: &Client) {
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.remove(hub, kind, name, client);
        }
    }

    /// Stops listening to anything, MONITOR included.
    pub(super) fn leave(&mut self, hub: &Hub, monitored: &Hub, client: &Client) {
        if let Some(mut subscriptions) = self.subscriptions.take() {
            subscriptions.clear(hub, client);
        }
        if client.has(flag::MONITOR) {
            monitored.remove_monitor(client);
            client.set(flag::MONITOR, false);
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
