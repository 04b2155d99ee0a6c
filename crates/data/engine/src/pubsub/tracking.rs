//! Client-side caching: who is told when keys change. <https://redis.io/docs/latest/develop/reference/client-side-caching/>
//!
//! Most clients are told once of each key that they have read. Clients in broadcast mode are told of every change of keys that begin
//! with a prefix.

use super::Delivery;
use crate::client::{Client, flag};
use dashmap::DashMap;
use redoubt_ha::release::ReplyWait;
use redoubt_locks::RwLock;
use redoubt_resp::Reply;
use redoubt_store::{Class, Event, Keyspace};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The channel on which clients that speak RESP2 are told.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The entry of a client with CLIENT TRACKING on in `Tracking`: where its invalidation messages go, and how many were sent.
#[derive(Clone)]
pub struct Tracker {
    /// The client that reads.
    pub client: Arc<Client>,
    /// Id of the client that gets the invalidation messages instead; 0: none.
    pub redirect: u64,
    /// NOLOOP: no invalidations for the client's own changes.
    pub no_loop: bool,
    /// Number of invalidation messages sent.
    pub told: Arc<AtomicUsize>,
}

/// The way to a client of another node, to which invalidations are redirected.
pub trait RemoteRedirect: Send + Sync {
    /// Sends an invalidation of these keys, or of all. False if that client has gone.
    fn invalidate(&self, keys: Option<&[&[u8]]>) -> bool;
}

/// The invalidation table of client-side caching: which clients have read which keys.
#[derive(Default)]
pub struct Tracking {
    trackers: DashMap<u64, Tracker>,
    remote: DashMap<u64, Box<dyn RemoteRedirect>>,
    readers: DashMap<Box<[u8]>, Vec<u64>, foldhash::fast::RandomState>,
    /// `tracking_total_items`.
    items: AtomicUsize,
    /// Clients in broadcast mode.
    prefixes: RwLock<BTreeMap<Box<[u8]>, BTreeSet<u64>>>,
}

impl Tracking {
    /// Makes transactions record changed keys while any client has tracking on.
    pub fn settle(&self, keyspace: &Keyspace) {
        // Clients come and go at the same time: whoever looks last must be the last to say it.
        let _alone = self.prefixes.write();
        keyspace.note_changes(!self.trackers.is_empty());
    }

    /// Starts tracking for a client. `prefixes` are those of broadcast mode.
    pub fn enter(&self, tracker: Tracker, prefixes: &[Vec<u8>]) {
        let id = tracker.client.id;
        self.trackers.insert(id, tracker);
        let mut all = self.prefixes.write();
        for prefix in prefixes {
            all.entry(prefix.as_slice().into()).or_default().insert(id);
        }
    }

    /// Stops tracking for a client. Its entries in the table are removed when their keys change.
    pub fn leave(&self, id: u64) {
        self.trackers.remove(&id);
        self.remote.remove(&id);
        self.prefixes.write().retain(|_, clients| {
            clients.remove(&id);
            !clients.is_empty()
        });
    }

    /// Records that a client has read a key, so that it gets an invalidation when the key changes. The key's partition
    /// is held, or another node answers the read.
    pub fn remember(&self, key: &[u8], client: u64) {
        let mut readers = self.readers.entry(key.into()).or_default();
        if !readers.contains(&client) {
            readers.push(client);
            self.items.fetch_add(1, Relaxed);
        }
    }

    /// Returns the number of invalidation messages sent for a client.
    pub(crate) fn told(&self, client: u64) -> usize {
        self.trackers.get(&client).map_or(0, |tracker| tracker.told.load(Relaxed))
    }

    /// Sends a client invalidations for these keys, or for all, as if they had changed.
    pub(crate) fn tell_again(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        id: u64,
        keys: Option<&[&[u8]]>,
    ) {
        self.send_invalidation(delivery, clients, id, keys, 0);
    }

    /// Sends invalidations for keys changed by client `by` (0: the server). Their partitions are locked.
    pub(crate) fn tell(&self, delivery: &mut Delivery, clients: &Clients, events: &[Event], by: u64) {
        self.tell_keeping(delivery, clients, events, (by, false));
    }

    fn tell_keeping(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        events: &[Event],
        (by, keeps): (u64, bool),
    ) {
        let changed = || events.iter().filter(|event| event.class == Class::Changed);
        if changed().any(|event| event.name == Event::EMPTIED) {
            return self.tell_emptied(delivery, clients);
        }
        let keys: BTreeSet<&[u8]> = changed().map(|event| &*event.key).collect();
        if !keys.is_empty() {
            self.tell_keys(delivery, clients, &Vec::from_iter(keys), (by, keeps), |_| true);
        }
    }

    /// Tells the readers of these keys, and the clients in broadcast mode that are chosen.
    fn tell_keys(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        keys: &[&[u8]],
        (by, keeps): (u64, bool),
        is_chosen: impl Fn(&u64) -> bool,
    ) {
        keys.iter().for_each(|key| self.invalidate_readers(delivery, clients, key, (by, keeps)));
        let prefixes = self.prefixes.read();
        for (prefix, followers) in &*prefixes {
            let names: Vec<&[u8]> = keys.iter().copied().filter(|key| key.starts_with(prefix)).collect();
            if !names.is_empty() {
                let followers = followers.iter().filter(|id| is_chosen(id));
                followers.for_each(|id| self.send_invalidation(delivery, clients, *id, Some(&names), by));
            }
        }
    }

    fn invalidate_readers(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        key: &[u8],
        (by, keeps): (u64, bool),
    ) {
        let Some((_, readers)) = self.readers.remove(key) else { return };
        self.items.fetch_sub(readers.len(), Relaxed);
        if keeps && readers.contains(&by) {
            self.remember(key, by);
        }
        // A client that has switched to broadcast mode since is told by its prefixes alone.
        let reads =
            |id: &u64| self.trackers.get(id).is_some_and(|tracker| !tracker.client.has(flag::BROADCAST));
        for reader in readers.into_iter().filter(reads) {
            self.send_invalidation(delivery, clients, reader, Some(&[key]), by);
        }
    }

    /// Sends the clients that see one server the invalidation of these keys of another shard, or of all.
    pub fn tell_foreign(&self, delivery: &mut Delivery, clients: &Clients, keys: Option<&[&[u8]]>) {
        let sees_them =
            |id: &u64| self.trackers.get(id).is_some_and(|tracker| super::gets_foreign(&tracker.client));
        let Some(keys) = keys else {
            let all: Vec<u64> = self.trackers.iter().map(|tracker| *tracker.key()).collect();
            return all
                .into_iter()
                .filter(sees_them)
                .for_each(|id| self.send_invalidation(delivery, clients, id, None, 0));
        };
        self.tell_keys(delivery, clients, keys, (0, false), sees_them);
    }

    /// Invalidates all keys for all tracking clients.
    pub(crate) fn tell_emptied(&self, delivery: &mut Delivery, clients: &Clients) {
        self.readers.clear();
        self.items.store(0, Relaxed);
        let all: Vec<u64> = self.trackers.iter().map(|tracker| *tracker.key()).collect();
        all.into_iter().for_each(|id| self.send_invalidation(delivery, clients, id, None, 0));
    }

    /// Sends a client an invalidation of these keys, or of all keys.
    fn send_invalidation(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        id: u64,
        keys: Option<&[&[u8]]>,
        by: u64,
    ) {
        let Some(tracker) = self.trackers.get(&id).map(|tracker| tracker.value().clone()) else { return };
        if tracker.no_loop && by == id {
            return;
        }
        tracker.told.fetch_add(1, Relaxed);
        match clients.get(&tracker.redirect).map(|client| Arc::clone(client.value())) {
            Some(client) => give(delivery, &client, keys, true),
            None if tracker.redirect == 0 => give(delivery, &tracker.client, keys, false),
            None if self.remote.get(&id).is_some_and(|remote| remote.invalidate(keys)) => {}
            None => tell_broken(delivery, &tracker),
        }
    }

    /// Sends the invalidations for a write that the client `by` of this node has made on the primary. With NOLOOP its keys stay
    /// tracked, because it may have read them again before the write has arrived here.
    pub(crate) fn tell_replayed(
        &self,
        delivery: &mut Delivery,
        clients: &Clients,
        events: &[Event],
        by: u64,
    ) {
        let no_loop = self.trackers.get(&by).is_some_and(|tracker| tracker.no_loop);
        self.tell_keeping(delivery, clients, events, (by, no_loop));
    }

    /// Has a tracking client's invalidations go to another node.
    pub fn redirect_remotely(&self, id: u64, remote: Box<dyn RemoteRedirect>) {
        self.remote.insert(id, remote);
    }

    /// Tells a tracking client that its target on another node has gone.
    pub fn break_redirect(&self, id: u64) {
        let mut delivery = Delivery::default();
        self.trackers.get(&id).into_iter().for_each(|tracker| tell_broken(&mut delivery, &tracker));
        delivery.wake_all();
    }

    /// Gives a client an invalidation that another node has redirected to it.
    pub fn invalidate_for(&self, client: &Arc<Client>, keys: Option<&[&[u8]]>) {
        let mut delivery = Delivery::default();
        give(&mut delivery, client, keys, true);
        delivery.wake_all();
    }

    /// Forgets who has read some keys until there are no more than `limit`. Those clients are told as if the keys had changed.
    pub(crate) fn keep_within(&self, delivery: &mut Delivery, clients: &Clients, limit: usize) {
        let excess = self.readers.len().saturating_sub(limit);
        if limit == 0 || excess == 0 {
            return;
        }
        let some: Vec<Box<[u8]>> =
            self.readers.iter().take(excess).map(|entry| entry.key().clone()).collect();
        some.iter().for_each(|key| self.invalidate_readers(delivery, clients, key, (0, false)));
    }

    /// Returns the numbers of tracking clients, tracked keys, pairs of key and reader, and broadcast prefixes.
    pub fn figures(&self) -> [usize; 4] {
        let prefixes = self.prefixes.read().len();
        [self.trackers.len(), self.readers.len(), self.items.load(Relaxed), prefixes]
    }
}

fn give(delivery: &mut Delivery, to: &Arc<Client>, keys: Option<&[&[u8]]>, is_redirected: bool) {
    let resp3 = to.resp.load(Relaxed) == 3;
    let is_subscribed = is_redirected && to.has(flag::PUBSUB);
    // A node would take a push for a part of a reply, unless it has asked for changed keys.
    if !(resp3 || is_subscribed) || (to.has(flag::NODE) && !to.has(flag::BROADCAST)) {
        return;
    }
    delivery.message.encode(|frame| {
        let mut reply = Reply::new(frame, false);
        if resp3 {
            reply.push(2);
            reply.bulk(b"invalidate");
        } else {
            reply.push(3);
            reply.bulk(b"message");
            reply.bulk(CHANNEL);
        }
        match keys {
            Some(keys) => {
                reply.bulk_array(keys);
            }
            None => frame.extend_from_slice(if resp3 { b"_\r\n" } else { b"$-1\r\n" }),
        }
    });
    delivery.give(to, 0, ReplyWait::default());
}

fn tell_broken(delivery: &mut Delivery, tracker: &Tracker) {
    if !tracker.client.has(flag::BROKEN_REDIRECT) {
        tracker.client.set(flag::BROKEN_REDIRECT, true);
        delivery.message.encode(|frame| {
            let mut reply = Reply::new(frame, false);
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.int(tracker.redirect as i64);
        });
        if tracker.client.resp.load(Relaxed) == 3 {
            delivery.give(&tracker.client, 0, ReplyWait::default());
        }
    }
}

/// All connections, by id.
pub(super) type Clients = DashMap<u64, Arc<Client>>;
