//! The search indexes of a keyspace. They cover database 0, as in Redis.

use parking_lot::{RwLock, RwLockReadGuard};
use redoubt_search::Catalog;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The search indexes of a keyspace. The catalog changes only while all partitions are held.
#[derive(Default)]
pub struct Indexes {
    catalog: RwLock<Catalog>,
    /// True if there is an index. Without one, this is all that a write looks at.
    is_used: AtomicBool,
    /// A bit for each byte that an indexed key can begin with. Most writes of other keys need not lock the catalog.
    first_bytes: [AtomicU64; 4],
    /// Counts the events after which a running search must begin again.
    generation: AtomicU64,
}

impl Indexes {
    /// Locks the catalog for reading. No partition may be waited for meanwhile.
    pub fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read()
    }

    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// True if an index has a prefix of this key.
    pub(crate) fn cover(&self, key: &[u8]) -> bool {
        let is_possible =
            |first: &u8| self.first_bytes[usize::from(first / 64)].load(Relaxed) >> (first % 64) & 1 != 0;
        key.first().is_none_or(is_possible) && self.catalog().covering(key).next().is_some()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    pub(crate) fn restart_searches(&self) {
        self.generation.fetch_add(1, Relaxed);
    }

    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut Catalog) -> R) -> R {
        let mut catalog = self.catalog.write();
        let result = change(&mut catalog);
        self.is_used.store(catalog.iter().len() > 0, Relaxed);
        let mut first_bytes = [0; 4];
        for prefix in catalog.prefixes() {
            match prefix.first() {
                Some(first) => first_bytes[usize::from(first / 64)] |= 1 << (first % 64),
                None => first_bytes = [u64::MAX; 4],
            }
        }
        self.first_bytes.iter().zip(first_bytes).for_each(|(word, bits)| word.store(bits, Relaxed));
        result
    }
}
