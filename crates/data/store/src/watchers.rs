//! WATCH marks and blocked clients of keys. One table per partition, under its lock.

use crate::partition_set::PartitionSet;
use crate::recent_writes::RecentWrites;
use crate::types::run_map::RunMap;
use crate::waiter_links::WaiterLinks;
use hashbrown::HashMap;
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Release};

/// A client blocked on a key; the server knows its concrete type.
pub trait Waiter: Any + Send + Sync {
    /// Returns the partitions that serving it takes, and true if it adds an element to a key there. They never change.
    fn partitions(&self) -> (PartitionSet, bool) {
        (PartitionSet::EMPTY, false)
    }
}

/// A notice that a key on which clients are blocked has changed, so that the commit serves them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signal {
    /// Database.
    pub db: usize,
    /// Key.
    pub key: Box<[u8]>,
    /// The stream that was there has gone: clients that need it are told.
    pub lost: bool,
}

/// A client's shared flag that is set when a key that it WATCHes changes.
pub type WatchMark = Arc<AtomicBool>;

/// A database number and a key name.
type DbKey = (u16, Box<[u8]>);
/// A hash map by database number and key name.
type DbKeyMap<V> = HashMap<DbKey, V, foldhash::fast::RandomState>;

/// The WATCH marks and blocked clients of the keys of one partition, and the log offsets of its latest writes.
#[derive(Default)]
pub(crate) struct KeyWatchers {
    watchers: DbKeyMap<Vec<WatchMark>>,
    /// Parked clients in order of arrival.
    waiters: DbKeyMap<RunMap<u64, Arc<dyn Waiter>>>,
    pub(crate) links: WaiterLinks,
    pub(crate) writes: RecentWrites,
}

fn name(db: usize, key: &[u8]) -> DbKey {
    (db as u16, key.into())
}

impl KeyWatchers {
    /// True if any key is WATCHed.
    #[inline]
    pub(crate) fn is_watched(&self) -> bool {
        !self.watchers.is_empty()
    }

    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub(crate) fn watch(&mut self, db: usize, key: &[u8], mark: &WatchMark) {
        self.watchers.entry(name(db, key)).or_default().push(Arc::clone(mark));
    }

    pub(crate) fn unwatch(&mut self, db: usize, key: &[u8], mark: &WatchMark) {
        let name = name(db, key);
        if let Some(marks) = self.watchers.get_mut(&name) {
            marks.retain(|other| !Arc::ptr_eq(other, mark));
            if marks.is_empty() {
                self.watchers.remove(&name);
            }
        }
    }

    /// Sets the marks of all clients that WATCH the key, so that their EXEC aborts.
    #[cold]
    pub(crate) fn mark(&mut self, db: usize, key: &[u8]) {
        if let Some(marks) = self.watchers.get(&name(db, key)) {
            marks.iter().for_each(|mark| mark.store(true, Release));
        }
    }

    /// Names of the WATCHed keys of a database.
    pub(crate) fn watched(&self, db: usize) -> Vec<Box<[u8]>> {
        self.watchers.keys().filter(|(d, _)| usize::from(*d) == db).map(|(_, key)| key.clone()).collect()
    }

    pub(crate) fn park(&mut self, db: usize, key: &[u8], order: u64, waiter: Arc<dyn Waiter>) {
        let link = waiter.partitions();
        // A call may name a key twice.
        if self.waiters.entry(name(db, key)).or_default().insert(order, waiter).is_none() {
            self.links.add(key, link);
        }
    }

    pub(crate) fn unpark(&mut self, db: usize, key: &[u8], order: u64) {
        let name = name(db, key);
        if let Some(queue) = self.waiters.get_mut(&name) {
            queue.remove(order).into_iter().for_each(|waiter| self.links.remove(key, waiter.partitions()));
            if queue.is_empty() {
                self.waiters.remove(&name);
            }
        }
    }

    pub(crate) fn is_waited_for(&self, db: usize, key: &[u8]) -> bool {
        self.waiters.contains_key(&name(db, key))
    }

    /// The first waiter of a key that arrived after `after`.
    pub(crate) fn next_waiter(&self, db: usize, key: &[u8], after: u64) -> Option<(u64, Arc<dyn Waiter>)> {
        let queue = self.waiters.get(&name(db, key))?;
        queue.from(after + 1).next().map(|(order, waiter)| (order, Arc::clone(waiter)))
    }

    /// Names of the keys of a database that clients are parked on.
    pub(crate) fn waited(&self, db: usize) -> Vec<Box<[u8]>> {
        self.waiters.keys().filter(|(d, _)| usize::from(*d) == db).map(|(_, key)| key.clone()).collect()
    }
}
