//! Scans the keys of one slot for a migration, while clients keep using them.

use crate::inspect::ViewCell;
use crate::key::Key;
use crate::txn::Txn;
use crate::value::ValueRef;

/// A key's expiry time and its protection from eviction, which a slot migration passes on with the value.
#[derive(Clone, Copy, Debug)]
pub struct Lasting {
    /// Its expiry, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// True if it is never evicted.
    pub is_blessed: bool,
}

impl Txn<'_> {
    /// Runs one step of a scan over the live keys of a slot whose partition is locked. Returns the next cursor, 0 at
    /// the end. Keys present throughout are visited at least once: all whose [`Key::place`] is before the cursor have
    /// been. Values of `elements` elements or more, or as slow to copy, are passed as `None`.
    pub fn walk_slot(
        &self,
        slot: u16,
        cursor: u64,
        elements: usize,
        mut visit: impl FnMut(&Key<'_>, Option<ValueRef<'_>>, Lasting),
    ) -> u64 {
        assert!(self.holds(self.space.partition_of(slot)), "the slot's partition is not held");
        let Some(database) = self.database_of(self.db()) else { return 0 };
        database.table(slot).scan(cursor, &mut |entry| {
            if self.is_live(entry) {
                let holder = ViewCell::new();
                let value = (entry.elements() < elements).then(|| entry.view(&holder));
                let lasting = Lasting { expire_ms: entry.expire_ms(), is_blessed: entry.is_blessed() };
                visit(&self.space.key(entry.key()), value, lasting);
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{EncodingLimits, EvictionPolicy, EvictionPool, Expiry, Hash, Keyspace, Txn, Value, slot_of};
    use std::collections::HashSet;

    /// A migration tells from a key's place whether the key was already copied.
    #[test]
    fn a_walk_visits_keys_by_their_places() {
        let space = Keyspace::new(1, 8, 1);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        txn.acquire(space.all_partitions());
        let add = |txn: &mut Txn<'_>, number: usize| {
            let name = format!("{{a}}{number}").into_bytes();
            txn.set_string(&txn.key(&name), b"v", Expiry::Clear);
        };
        (0..500).for_each(|number| add(&mut txn, number));
        let (slot, mut cursor, mut seen, mut number) = (slot_of(b"a"), 0, HashSet::new(), 500);
        loop {
            let next = txn.walk_slot(slot, cursor, 10, |key, value, _| {
                assert!(value.is_some());
                seen.insert(key.bytes.to_vec());
            });
            let is_behind = |name: &[u8]| next == 0 || txn.key(name).place() < next;
            let all = (0..number).map(|number| format!("{{a}}{number}").into_bytes());
            // New ones behind the walk were not seen.
            all.take(500).for_each(|name| assert_eq!(seen.contains(&name), is_behind(&name), "{name:?}"));
            if next == 0 {
                break;
            }
            // The table grows meanwhile.
            let more = if number < 2000 { 100 } else { 0 };
            (number..number + more).for_each(|number| add(&mut txn, number));
            (cursor, number) = (next, number + more);
        }
        assert!(cursor > 0);
        txn.flush(0);
        txn.insert(&txn.key(b"a"), Value::Raw(vec![b'v'; 2000]), None);
        for (elements, is_shown) in [(10, false), (1000, true)] {
            txn.walk_slot(slot, 0, elements, |_, value, _| assert_eq!(value.is_some(), is_shown));
        }
    }

    /// Hidden keys belong to another server, which decides when they are removed.
    #[test]
    fn what_is_hidden_neither_expires_nor_is_evicted() {
        let space = Keyspace::new(1, 8, 1);
        let mut txn = Txn::new(&space, 1000, fastrand::Rng::with_seed(1));
        txn.acquire(space.all_partitions());
        for name in [&b"a"[..], b"b"] {
            let key = txn.key(name);
            txn.set_string(&key, b"v", Expiry::At(1500));
            let (hash, key) = ([name, b"hash"].concat(), txn.key(name).slot);
            let hash = [&b"{"[..], name, b"}", &hash].concat();
            assert_eq!(txn.key(&hash).slot, key);
            let mut fields = Hash::new();
            fields.insert(b"f", b"v", &EncodingLimits::default());
            fields.insert(b"g", b"v", &EncodingLimits::default());
            fields.set_expiry(b"f", Some(1500));
            txn.insert(&txn.key(&hash), Value::Hash(fields), None);
        }
        space.hidden().set([slot_of(b"a")].into_iter());
        let all = |txn: &mut Txn<'_>| {
            (0..space.partitions()).map(|p| txn.expire_partition(p, 100).0).sum::<usize>()
        };
        txn.set_now_ms(2000);
        assert_eq!(all(&mut txn), 2, "the key and the field of b");
        let mut pool = EvictionPool::default();
        for _ in 0..50 {
            txn.sample(EvictionPolicy::AllkeysRandom, 5, &mut pool);
        }
        let found: Vec<_> = std::iter::from_fn(|| pool.pop()).collect();
        assert!(!found.is_empty() && found.iter().all(|one| slot_of(&one.key) == slot_of(b"b")));
        space.hidden().set([].into_iter());
        assert_eq!(all(&mut txn), 2, "now those of a");
    }

    #[test]
    fn hidden_slots_are_passed_over() {
        let space = Keyspace::new(1, 8, 1);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        txn.acquire(space.all_partitions());
        for name in [&b"a"[..], b"b", b"c"] {
            let key = txn.key(name);
            txn.set_string(&key, b"v", Expiry::Clear);
        }
        space.hidden().set([slot_of(b"a"), slot_of(b"b")].into_iter());
        let (mut walked, mut scanned) = (0, 0);
        txn.for_each(|_, _, _| walked += 1);
        assert_eq!(txn.scan(0, 100, |_, _| scanned += 1), 0);
        assert_eq!((walked, scanned, txn.visible_len(0), txn.len(0)), (1, 1, 1, 3));
        assert_eq!(txn.random_key().as_deref(), Some(&b"c"[..]));
    }
}
