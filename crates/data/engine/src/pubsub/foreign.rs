//! The keyspace events and sharded channels of other shards, for the subscribers that see one server (`ha-one-server`).

use super::{ChannelKind, Delivery, Hub, Subscribers, write_frame};
use crate::client::{Client, flag};
use redoubt_ha::release::ReplyWait;
use redoubt_store::glob;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

/// The start of the channels of keyspace events.
const EVENTS: &[u8] = b"__key";

/// True for a client of this node that is to get the calls, messages and invalidations of other nodes.
pub fn gets_foreign(client: &Client) -> bool {
    client.has(flag::ONE_SERVER) && !client.has(flag::NODE)
}

/// True if a subscription can match messages that do not leave their shard by themselves.
pub fn may_get_foreign(kind: ChannelKind, name: &[u8]) -> bool {
    match kind {
        ChannelKind::Shard => true,
        ChannelKind::Channel => name.starts_with(EVENTS),
        ChannelKind::Pattern => {
            let literal = name.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
            literal.starts_with(EVENTS) || EVENTS.starts_with(literal)
        }
    }
}

impl Hub {
    /// Delivers a frame that a tap has brought from another shard: `message` or `smessage`, the channel and the text.
    pub fn publish_foreign(&self, delivery: &mut Delivery, [kind, channel, message]: [&[u8]; 3]) {
        let limit = self.subscriber_bytes_max.load(Relaxed);
        let mut give = |subscribers: &Subscribers, words: &[&[u8]]| {
            delivery.message.encode(|frame| write_frame(frame, words));
            let clients = subscribers.list.iter().filter(|(_, client)| gets_foreign(client));
            clients.for_each(|(_, client)| delivery.give(client, limit, ReplyWait::default()));
        };
        let is_sharded = kind == b"smessage";
        if let Some(subscribers) = if is_sharded { &self.shards } else { &self.channels }.get(channel) {
            give(&subscribers, &[kind, channel, message]);
        }
        for (pattern, subscribers) in self.patterns.0.read().iter().filter(|_| !is_sharded) {
            if glob::matches(pattern, channel) {
                give(subscribers, &[b"pmessage", pattern, channel, message]);
            }
        }
    }

    /// Returns the ids of the clients that `publish_foreign` may send something.
    pub fn foreign_subscribers(&self) -> BTreeSet<u64> {
        let mut ids = BTreeSet::new();
        let mut add = |kind, name: &[u8], subscribers: &Subscribers| {
            if may_get_foreign(kind, name) {
                ids.extend(
                    subscribers.list.iter().filter(|(_, client)| gets_foreign(client)).map(|(id, _)| id),
                );
            }
        };
        for kind in [ChannelKind::Channel, ChannelKind::Shard] {
            self.of(kind).iter().for_each(|entry| add(kind, entry.key(), entry.value()));
        }
        self.patterns
            .0
            .read()
            .iter()
            .for_each(|(name, subscribers)| add(ChannelKind::Pattern, name, subscribers));
        ids
    }
}
