//! The subscribers of the other nodes of a deployment, as those report them, and the changes that this node has to report.
//!
//! Each node keeps the counts of all, because PUBLISH and PUBSUB cannot wait inside a script or a transaction.

use super::{CacheAligned, ChannelKind, Hub};
use bytes::Bytes;
use redoubt_locks::{Mutex, RwLock};
use redoubt_store::glob;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::Notify;

/// A channel or pattern whose number of subscribers has changed.
pub type ChangedName = (ChannelKind, Bytes);

/// The subscribers of one other node by kind and name, and the id of the connection on which it reports them.
#[derive(Default)]
struct NodeSubscribers {
    client: u64,
    counts: [HashMap<Bytes, usize>; 3],
}

/// The counts that other nodes have reported, and the names that this one has yet to report.
#[derive(Default)]
pub struct OtherSubscribers {
    /// True while the nodes count each other's subscribers.
    is_on: AtomicBool,
    /// True if `nodes` is not empty.
    has_nodes: AtomicBool,
    nodes: CacheAligned<RwLock<BTreeMap<u64, NodeSubscribers>>>,
    /// The number of the last change, and the names that have changed since `take_changes`.
    changes: CacheAligned<Mutex<(u64, HashSet<ChangedName>)>>,
    changed: Notify,
}

impl OtherSubscribers {
    /// Switches the counting across nodes on or off.
    pub fn switch(&self, on: bool) {
        self.is_on.store(on, Relaxed);
    }

    /// True while the nodes count each other's subscribers.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub(super) fn note_change(&self, kind: ChannelKind, name: &Bytes) {
        if self.is_on() {
            let (number, names) = &mut *self.changes.0.lock();
            *number += 1;
            names.insert((kind, name.clone()));
            self.wake();
        }
    }

    /// Returns the number of the last change of this node's subscriptions.
    pub fn last_change(&self) -> u64 {
        self.changes.0.lock().0
    }

    /// Ends the wait of `take_changes`.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// Waits for changes of this node's subscriptions. Returns the number of the last, and the names.
    pub async fn take_changes(&self) -> (u64, HashSet<ChangedName>) {
        self.changed.notified().await;
        let (number, names) = &mut *self.changes.0.lock();
        (*number, std::mem::take(names))
    }

    /// Stores counts that a node reports on the connection `client`. Its first report replaces those of earlier connections.
    pub fn store<'n>(
        &self,
        node: u64,
        client: u64,
        counts: impl Iterator<Item = (ChannelKind, &'n [u8], usize)>,
    ) {
        let mut nodes = self.nodes.0.write();
        let known = nodes.entry(node).or_default();
        if known.client < client {
            *known = NodeSubscribers { client, ..NodeSubscribers::default() };
        }
        for (kind, name, count) in counts.filter(|_| known.client == client) {
            match count {
                0 => known.counts[kind as usize].remove(name),
                _ => known.counts[kind as usize].insert(Bytes::copy_from_slice(name), count),
            };
        }
        self.has_nodes.store(true, Relaxed);
    }

    /// Drops what was reported on a connection that has ended.
    pub fn forget(&self, client: u64) {
        if self.reporters().iter().any(|(_, other)| *other == client) {
            let mut nodes = self.nodes.0.write();
            nodes.retain(|_, known| known.client != client);
            self.has_nodes.store(!nodes.is_empty(), Relaxed);
        }
    }

    /// Returns each node that reports, with the id of its connection.
    pub fn reporters(&self) -> Vec<(u64, u64)> {
        self.nodes.0.read().iter().map(|(node, known)| (*node, known.client)).collect()
    }

    /// Calls `visit` with the counts of one kind of each other node.
    #[inline]
    fn each(&self, kind: ChannelKind, mut visit: impl FnMut(&HashMap<Bytes, usize>)) {
        if self.has_nodes.load(Relaxed) && self.is_on() {
            self.nodes.0.read().values().for_each(|known| visit(&known.counts[kind as usize]));
        }
    }

    /// Returns how often other nodes deliver a message to this channel or shard channel.
    #[inline]
    pub(crate) fn receivers(&self, kind: ChannelKind, channel: &[u8]) -> usize {
        let mut sum = 0;
        self.each(kind, |counts| sum += counts.get(channel).unwrap_or(&0));
        if kind == ChannelKind::Channel {
            self.each(ChannelKind::Pattern, |counts| {
                sum += counts
                    .iter()
                    .filter(|(pattern, _)| glob::matches(pattern, channel))
                    .map(|(_, count)| count)
                    .sum::<usize>();
            });
        }
        sum
    }
}

impl Hub {
    /// Returns the subscribers of the other nodes.
    pub fn others(&self) -> &OtherSubscribers {
        &self.others
    }

    /// As `channels`, of all nodes.
    pub fn all_channels(&self, kind: ChannelKind, pattern: Option<&[u8]>) -> Vec<Bytes> {
        let fits = |name: &&Bytes| pattern.is_none_or(|pattern| glob::matches(pattern, name));
        let mut names = self.channels(kind, pattern);
        self.others.each(kind, |counts| names.extend(counts.keys().filter(fits).cloned()));
        names.sort_unstable();
        names.dedup();
        names
    }

    /// As `subscribers`, of all nodes.
    pub fn all_subscribers(&self, kind: ChannelKind, name: &[u8]) -> usize {
        let mut sum = self.subscribers(kind, name);
        self.others.each(kind, |counts| sum += counts.get(name).unwrap_or(&0));
        sum
    }

    /// As `pattern_count`, of all nodes.
    pub fn all_pattern_count(&self) -> usize {
        match self.others.has_nodes.load(Relaxed) {
            true => self.all_channels(ChannelKind::Pattern, None).len(),
            false => self.pattern_count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ChannelKind::{Channel, Pattern};

    #[test]
    fn only_the_newest_connection_of_a_node_counts() {
        let others = OtherSubscribers::default();
        others.switch(true);
        others.store(1, 10, [(Channel, &b"news"[..], 2), (Pattern, b"n*", 1)].into_iter());
        others.store(2, 11, [(Channel, &b"news"[..], 4)].into_iter());
        assert_eq!((others.receivers(Channel, b"news"), others.receivers(Channel, b"no")), (7, 1));
        others.store(1, 12, [(Channel, &b"news"[..], 1)].into_iter());
        others.store(1, 10, [(Channel, &b"news"[..], 9)].into_iter());
        others.forget(10);
        assert_eq!(others.receivers(Channel, b"news"), 5);
        others.store(2, 11, [(Channel, &b"news"[..], 0)].into_iter());
        others.forget(12);
        assert_eq!(others.receivers(Channel, b"news"), 0);
    }
}
