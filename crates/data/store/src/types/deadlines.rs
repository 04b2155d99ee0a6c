//! Expiry times of set members.

use redoubt_datatype::alloc_size::alloc_size;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The expiry times of one set's members, indexed by member and by time; times are Unix ms.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberExpiries {
    by_member: HashMap<Arc<[u8]>, i64, foldhash::quality::RandomState>,
    by_time: BTreeSet<(i64, Arc<[u8]>)>,
    /// Time under which the keyspace has registered the set for expiry of its members.
    pub(super) registered: Option<i64>,
}

impl MemberExpiries {
    pub(super) fn get(&self, member: &[u8]) -> Option<i64> {
        self.by_member.get(member).copied()
    }

    /// Sets the time of a member, or takes it off.
    pub(super) fn set(&mut self, member: &[u8], at: Option<i64>) {
        if let Some((name, before)) = self.by_member.remove_entry(member) {
            self.by_time.remove(&(before, name));
        }
        if let Some(at) = at {
            let name: Arc<[u8]> = member.into();
            self.by_member.insert(Arc::clone(&name), at);
            self.by_time.insert((at, name));
        }
    }

    /// Returns the earliest expiry time of any member, or `None` if no member has one.
    pub(super) fn next(&self) -> Option<i64> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Takes out a member whose time is not after `now_ms`, the soonest first.
    pub(super) fn pop_due(&mut self, now_ms: i64) -> Option<Vec<u8>> {
        self.next().filter(|at| *at <= now_ms)?;
        let (_, name) = self.by_time.pop_first()?;
        self.by_member.remove(&name);
        Some(name.to_vec())
    }

    /// Members with their times, the soonest first.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], i64)> {
        self.by_time.iter().map(|(at, name)| (&**name, *at))
    }

    /// Bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        // The name stands behind two counts; a table is 7/8 full at most, a B-tree's nodes are two thirds full on average.
        const EACH: usize = 2 * size_of::<(i64, Arc<[u8]>)>() * 3 / 2;
        let names = self.by_time.iter().map(|(_, name)| alloc_size(name.len() + 16) + EACH);
        names.sum()
    }
}
