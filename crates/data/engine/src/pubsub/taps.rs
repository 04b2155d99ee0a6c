//! Taps: clients that get every published message, and count as no subscribers. A witness passes the messages on to its own.
//! A node of another shard gets only those that stay within this shard.
//!
//! A tap gets messages only while this node leads, between the frames `leads` and `follows`. A listener with one on each
//! node of a shard thus gets each message once, also across a handover, and sees when it may have missed some.

use super::{Delivery, Hub, Subscribers, write_frame};
use crate::client::{Client, flag};
use redoubt_ha::release::ReplyWait;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The taps of a hub, and the role that they have been told.
#[derive(Default)]
pub(super) struct Taps {
    clients: Subscribers,
    leads: bool,
}

impl Taps {
    fn tell_role<'c>(&self, clients: impl Iterator<Item = &'c Arc<Client>>) {
        let mut delivery = Delivery::default();
        delivery
            .message
            .encode(|frame| write_frame(frame, &[if self.leads { b"leads" } else { b"follows" }]));
        clients.for_each(|client| delivery.give(client, 0, ReplyWait::default()));
        delivery.wake_all();
    }
}

impl Hub {
    /// Sends this client all messages while this node is a primary, as `message` or `smessage` with channel and text. The client is told
    /// the present role first.
    pub fn add_tap(&self, client: &Arc<Client>) {
        let mut taps = self.taps.0.write();
        taps.clients.add(client);
        self.is_tapped.store(true, Relaxed);
        taps.tell_role([client].into_iter());
    }

    /// Notes that further messages begin on this node, or that they are those of its primary.
    pub fn set_leads(&self, leads: bool) {
        let mut taps = self.taps.0.write();
        if std::mem::replace(&mut taps.leads, leads) != leads {
            taps.tell_role(taps.clients.list.iter().map(|(_, client)| client));
        }
    }

    /// Ends the tap of the client with this id, if it has one.
    pub fn remove_tap(&self, id: u64) {
        if self.is_tapped.load(Relaxed) {
            let mut taps = self.taps.0.write();
            let is_empty = taps.clients.remove(id);
            self.is_tapped.store(!is_empty, Relaxed);
        }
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
            let all = taps.clients.list.iter().filter(|_| taps.leads);
            let chosen = all.filter(|(_, client)| is_of_shard || !client.has(flag::ONE_SERVER));
            chosen.for_each(|(_, client)| delivery.give(client, limit, hold));
        }
    }
}
