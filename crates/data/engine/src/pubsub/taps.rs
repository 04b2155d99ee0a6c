//! Taps: clients that get every published message, and count as no subscribers. A witness passes the messages on to its own.
//! A node of another shard gets only those that stay within this shard.

use super::{Delivery, Hub, write_frame};
use crate::client::{Client, flag};
use redoubt_ha::release::ReplyWait;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

impl Hub {
    /// Sends this client all messages from now on, as `message` or `smessage` with channel and text.
    pub fn add_tap(&self, client: &Arc<Client>) {
        let mut taps = self.taps.0.write();
        taps.add(client);
        self.is_tapped.store(true, Relaxed);
    }

    /// Ends the tap of the client with this id, if it has one.
    pub fn remove_tap(&self, id: u64) {
        if self.is_tapped.load(Relaxed) {
            let mut taps = self.taps.0.write();
            let is_empty = taps.remove(id);
            self.is_tapped.store(!is_empty, Relaxed);
        }
    }

    pub(crate) fn tap_ids(&self) -> Vec<u64> {
        self.taps.0.read().list.iter().map(|(_, client)| client.id).collect()
    }

    /// Sends a message to the taps. `is_of_shard`: it is a keyspace event or on a sharded channel.
    #[inline]
    pub(super) fn tell_taps(
        &self,
        delivery: &mut Delivery,
        words: [&[u8]; 3],
        is_of_shard: bool,
        hold: ReplyWait,
    ) {
        if self.is_tapped.load(Relaxed) {
            let limit = self.subscriber_bytes_max.load(Relaxed);
            delivery.message.encode(|frame| write_frame(frame, &words));
            let taps = self.taps.0.read();
            let taps = taps.list.iter().filter(|(_, client)| is_of_shard || !client.has(flag::ONE_SERVER));
            taps.for_each(|(_, client)| delivery.give(client, limit, hold));
        }
    }
}
