//! The subscriptions of one connection.

use super::{ChannelKind, Hub};
use crate::client::Client;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Channels and patterns that a connection subscribes to, by kind. `Hub` holds the inverse mapping.
#[derive(Default)]
pub struct Subscriptions {
    names: [BTreeSet<Bytes>; 3],
    /// Memory of the names, bytes.
    memory: usize,
}

/// Memory of a name here and in the registry, bytes.
fn memory_of(name: &Bytes) -> usize {
    name.len() + 2 * size_of::<Bytes>()
}

impl Subscriptions {
    fn of(&mut self, kind: ChannelKind) -> &mut BTreeSet<Bytes> {
        &mut self.names[kind as usize]
    }

    /// True if there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.names.iter().all(BTreeSet::is_empty)
    }

    /// Returns the memory used by the subscriptions, bytes.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the count for a subscribe or unsubscribe reply: shard channels for that kind, and otherwise channels
    /// plus patterns.
    pub fn count(&self, kind: ChannelKind) -> usize {
        match kind {
            ChannelKind::Shard => self.names[ChannelKind::Shard as usize].len(),
            ChannelKind::Channel | ChannelKind::Pattern => {
                self.names[ChannelKind::Channel as usize].len()
                    + self.names[ChannelKind::Pattern as usize].len()
            }
        }
    }

    /// All names of a kind, in order.
    pub fn all(&self, kind: ChannelKind) -> Vec<Bytes> {
        self.names[kind as usize].iter().cloned().collect()
    }

    /// Subscribes to a channel or pattern, unless already subscribed.
    pub fn add(&mut self, hub: &Hub, kind: ChannelKind, name: &[u8], client: &Arc<Client>) {
        if self.of(kind).contains(name) {
            return;
        }
        let name = Bytes::copy_from_slice(name);
        hub.enter(kind, &name, client);
        if self.is_empty() {
            hub.clients.fetch_add(1, Relaxed);
        }
        self.memory += memory_of(&name);
        self.of(kind).insert(name);
        self.publish(kind, client);
    }

    /// Unsubscribes from a channel or pattern.
    pub fn remove(&mut self, hub: &Hub, kind: ChannelKind, name: &[u8], client: &Client) {
        let Some(name) = self.of(kind).take(name) else { return };
        self.memory -= memory_of(&name);
        hub.leave(kind, &name, client.id);
        if self.is_empty() {
            hub.clients.fetch_sub(1, Relaxed);
        }
        self.publish(kind, client);
    }

    /// Stops listening to anything.
    pub fn clear(&mut self, hub: &Hub, client: &Client) {
        for kind in [ChannelKind::Channel, ChannelKind::Pattern, ChannelKind::Shard] {
            for name in self.all(kind) {
                self.remove(hub, kind, &name, client);
            }
        }
    }

    /// Stores the number of subscriptions of this kind in `client`, where CLIENT LIST reads it.
    fn publish(&self, kind: ChannelKind, client: &Client) {
        client.subscriptions[kind as usize].store(self.names[kind as usize].len(), Relaxed);
    }
}
