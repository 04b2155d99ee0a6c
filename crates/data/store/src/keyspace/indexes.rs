//! The search indexes of a keyspace. They cover database 0, as in Redis.

use redoubt_locks::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use redoubt_search::{AgreedDefinitions, Catalog, CatalogStanding, CursorTable};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The search indexes of a keyspace. The catalog changes only while all partitions are held.
#[derive(Default)]
pub struct Indexes {
    catalog: RwLock<Catalog>,
    /// True if the catalog is not empty. Otherwise this is all that a write looks at.
    is_used: AtomicBool,
    /// A bit for each byte that an indexed key can begin with. Most writes of other keys need not lock the catalog.
    first_bytes: [AtomicU64; 4],
    /// Counts the events after which a running search must begin again.
    generation: AtomicU64,
    /// Counts the writes of indexed keys.
    writes: Mutex<u64>,
    agreed: Mutex<AgreedDefinitions>,
    standing: Mutex<CatalogStanding>,
    cursors: CursorTable,
}

impl Indexes {
    /// Locks the catalog for reading. No partition may be waited for meanwhile.
    pub fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read()
    }

    /// Returns the definitions that the nodes of the cluster have agreed on, as far as this node knows.
    pub fn agreed(&self) -> AgreedDefinitions {
        self.agreed.lock().clone()
    }

    /// Records such definitions. The catalog does not change by that.
    pub fn set_agreed(&self, agreed: AgreedDefinitions) {
        *self.agreed.lock() = agreed;
    }

    /// Returns the relation of the catalog to the agreed definitions.
    pub fn standing(&self) -> CatalogStanding {
        *self.standing.lock()
    }

    /// Sets that relation. The catalog must be locked, or all partitions held.
    pub fn set_standing(&self, standing: CatalogStanding) {
        *self.standing.lock() = standing;
    }

    /// Returns the cursors of FT.AGGREGATE. They are no data: replicas and files do not have them.
    pub fn cursors(&self) -> &CursorTable {
        &self.cursors
    }

    pub(crate) fn writes(&self) -> MutexGuard<'_, u64> {
        self.writes.lock()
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

    /// Changes the catalog. `is_own`: a client does that, and no file or other node.
    pub(crate) fn change<R>(&self, is_own: bool, change: impl FnOnce(&mut Catalog) -> R) -> R {
        let mut catalog = self.catalog.write();
        self.set_standing(if is_own { self.standing().changed_here() } else { CatalogStanding::Unknown });
        let result = change(&mut catalog);
        self.is_used.store(!catalog.is_empty(), Relaxed);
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
