//! Hash table of members behind one pointer each, for large hashes.
//!
//! A bucket (`buckets`) has seven pointers. Lookups touch one cache line, then the member. The number of buckets is a power of two and
//! a member is found from its home bucket, so a scan cursor that counts in reversed bits, as Redis's SCAN does
//! (<https://redis.io/docs/latest/commands/scan/>), survives growth and shrinking between calls.
//!
//! A large table is resized in steps: the old buckets are emptied a few at a time by the changes that follow.

use crate::buckets::{BucketArray, TaggedBucket};
use crate::prefetch::{NOW, SOON, prefetch};
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::sync::LazyLock;

/// Slots of a bucket.
const SLOTS: usize = 7;
/// Members per bucket, on average, above which the table doubles.
const LOAD_MAX: usize = 6;
/// Buckets of a table that is left whose members move with each change. Until the last has moved, both tables take memory.
const STEP: usize = 16;
/// Tables of up to this many buckets are resized in one go.
const AT_ONCE: usize = 512;
/// Bit of a tag that marks a member whose home is an earlier bucket.
const FOREIGN: u8 = 0x80;

/// An element of a `MemberTable`, identified by its bytes.
pub trait Member {
    /// Returns the member's lookup key, which must not change while the member is in a table.
    fn key(&self) -> &[u8];
    /// Returns the address of the memory of `key` for a prefetch, without reading it.
    fn key_address(&self) -> *const u8;
    /// Bytes on the heap.
    fn mem_usage(&self) -> usize;
}

impl Member for crate::thin::ThinBytes {
    #[inline]
    fn key(&self) -> &[u8] {
        self
    }
    #[inline]
    fn key_address(&self) -> *const u8 {
        self.address()
    }
    fn mem_usage(&self) -> usize {
        crate::thin::ThinBytes::mem_usage(self)
    }
}

/// Hash of a member's key, seeded once per process so that clients cannot choose colliding members.
#[inline]
pub fn member_hash(key: &[u8]) -> u64 {
    static SEED: LazyLock<foldhash::quality::RandomState> = LazyLock::new(Default::default);
    SEED.hash_one(key)
}

/// One bucket of a `MemberTable`.
type MemberBucket<T> = TaggedBucket<Option<T>, SLOTS, 8>;
/// The bucket array of a `MemberTable`.
type Buckets<T> = BucketArray<Option<T>, SLOTS, 8, FOREIGN>;

/// Returns the test for the slot of the member with these bytes.
#[inline]
fn has_key<T: Member>(key: &[u8]) -> impl Fn(&Option<T>) -> bool {
    move |slot| slot.as_ref().is_some_and(|member| member.key() == key)
}

impl<T: Member> Buckets<T> {
    /// Visits the members whose home is the bucket of `cursor`.
    fn visit_home(&self, cursor: u64, visit: &mut impl FnMut(&T)) {
        let mask = self.mask();
        let home = cursor as usize & mask;
        let mut at = home;
        for _ in 0..self.all.len() {
            let bucket = &self.all[at];
            for (tag, member) in bucket.entries() {
                let Some(member) = member else { continue };
                let at_home = if at == home {
                    tag & FOREIGN == 0
                } else {
                    tag & FOREIGN != 0 && member_hash(member.key()) as usize & mask == home
                };
                if at_home {
                    visit(member);
                }
            }
            if !bucket.was_passed() {
                break;
            }
            at = (at + 1) & mask;
        }
    }

    fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.in_order().flat_map(|bucket| bucket.slots().iter().flatten())
    }

    /// Iterates over all buckets, prefetching the members of the next while the current one is used.
    fn in_order(&self) -> impl Iterator<Item = &MemberBucket<T>> + Clone {
        self.all.iter().enumerate().map(|(at, bucket)| {
            let next = self.all.get(at + 1).into_iter();
            next.flat_map(|next| next.slots().iter().flatten())
                .for_each(|member| prefetch::<NOW>(member.key_address()));
            bucket
        })
    }
}

/// The old buckets during an incremental rehash. Members move out a few buckets at a time.
#[derive(Clone)]
struct RehashSource<T: Member> {
    buckets: Buckets<T>,
    /// Buckets before this one are empty. Lookups still walk past them.
    next: usize,
}

/// A hash table of collection members, keyed by their bytes. Empty tables take no memory.
pub struct MemberTable<T: Member> {
    main: Buckets<T>,
    leaving: Option<Box<RehashSource<T>>>,
    len: usize,
}

impl<T: Member + Clone> Clone for MemberTable<T> {
    fn clone(&self) -> MemberTable<T> {
        let main = Buckets { all: self.main.in_order().cloned().collect() };
        MemberTable { main, leaving: self.leaving.clone(), len: self.len }
    }
}

impl<T: Member> Default for MemberTable<T> {
    fn default() -> MemberTable<T> {
        MemberTable { main: Buckets::new(0), leaving: None, len: 0 }
    }
}

impl<T: Member> MemberTable<T> {
    /// An empty table.
    pub fn new() -> MemberTable<T> {
        MemberTable::default()
    }

    /// An empty table with room for `members`.
    pub fn with_capacity(members: usize) -> MemberTable<T> {
        let mut table = MemberTable::new();
        table.reserve(members);
        table
    }

    /// Number of members.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if there are no members.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Makes room for `extra` more members.
    pub fn reserve(&mut self, extra: usize) {
        let wanted = self.len.saturating_add(extra);
        if wanted > self.main.all.len() * LOAD_MAX {
            self.resize(wanted.div_ceil(LOAD_MAX));
        }
    }

    /// The member with these bytes.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<&T> {
        let hash = member_hash(key);
        match self.main.get(hash, has_key(key)) {
            Some(slot) => slot.as_ref(),
            None => self.leaving.as_ref()?.buckets.get(hash, has_key(key))?.as_ref(),
        }
    }

    /// Advances a running rehash by a few buckets. Changes do so themselves; the owner calls this on reads, so that any
    /// table in use finishes.
    #[inline]
    pub fn settle(&mut self) {
        self.migrate(STEP);
    }

    /// True if no rehash is in progress.
    pub fn is_settled(&self) -> bool {
        self.leaving.is_none()
    }

    /// Returns mutable access to the member with this key. The caller must not change the key.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        self.migrate(STEP);
        self.find_mut(key, member_hash(key))
    }

    #[inline]
    fn find_mut(&mut self, key: &[u8], hash: u64) -> Option<&mut T> {
        match self.main.get_mut(hash, has_key(key)) {
            Some(slot) => slot.as_mut(),
            None => self.leaving.as_mut()?.buckets.get_mut(hash, has_key(key))?.as_mut(),
        }
    }

    /// Prefetches the memory needed to look up these members, one stage at a time for all of them.
    pub fn look_ahead(&self, members: &[&[u8]]) {
        if self.main.all.is_empty() {
            return;
        }
        let hashes: SmallVec<u64, 32> = members.iter().map(|member| member_hash(member)).collect();
        hashes.iter().for_each(|hash| self.main.prefetch::<SOON>(*hash));
        let candidates = hashes.iter().filter_map(|hash| self.main.candidate(*hash)?.as_ref());
        candidates.for_each(|member| prefetch::<SOON>(member.key_address()));
    }

    /// True if a member has these bytes.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Adds the member that `make` builds, unless one with these bytes is there. Returns whether it was added.
    #[inline]
    pub fn insert_with(&mut self, key: &[u8], make: impl FnOnce() -> T) -> bool {
        let hash = member_hash(key);
        self.migrate(STEP);
        if self.find_mut(key, hash).is_some() {
            return false;
        }
        self.insert_new(hash, make());
        true
    }

    /// Adds `member`; returns the one with the same bytes that it replaces.
    pub fn insert(&mut self, member: T) -> Option<T> {
        let hash = member_hash(member.key());
        self.migrate(STEP);
        if let Some(there) = self.find_mut(member.key(), hash) {
            return Some(std::mem::replace(there, member));
        }
        self.insert_new(hash, member);
        None
    }

    #[inline]
    fn insert_new(&mut self, hash: u64, member: T) {
        if self.len >= self.main.all.len() * LOAD_MAX {
            self.resize((self.main.all.len() * 2).max(1));
        }
        self.main.place(hash, Some(member));
        self.len += 1;
    }

    /// Removes the member with these bytes.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        self.remove_where(member_hash(key), |member| member.key() == key)
    }

    /// Removes the member whose bytes have this hash and that `is` accepts. At most one may be.
    pub fn remove_where(&mut self, hash: u64, is: impl Fn(&T) -> bool) -> Option<T> {
        self.migrate(STEP);
        let is = |slot: &Option<T>| slot.as_ref().is_some_and(&is);
        let member = self.main.take(hash, is).or_else(|| self.leaving.as_mut()?.buckets.take(hash, is))??;
        self.len -= 1;
        if self.len == 0 {
            self.clear();
        } else if self.len < self.main.all.len() * LOAD_MAX / 8 {
            self.resize(self.len.div_ceil(LOAD_MAX / 2));
        }
        Some(member)
    }

    /// Removes all members.
    pub fn clear(&mut self) {
        *self = MemberTable::default();
    }

    /// Begins to move all members to a table of at least `buckets` buckets; small tables move at once.
    #[cold]
    fn resize(&mut self, buckets: usize) {
        self.migrate(usize::MAX);
        let buckets = Buckets::new(buckets.next_power_of_two());
        let left = std::mem::replace(&mut self.main, buckets);
        if left.all.is_empty() {
            return;
        }
        let at_once = left.all.len() <= AT_ONCE;
        self.leaving = Some(Box::new(RehashSource { buckets: left, next: 0 }));
        if at_once {
            self.migrate(usize::MAX);
        }
    }

    /// Moves the members of up to `count` buckets on.
    #[inline]
    fn migrate(&mut self, count: usize) {
        if self.leaving.is_some() {
            self.migrate_some(count);
        }
    }

    #[cold]
    fn migrate_some(&mut self, count: usize) {
        let Some(leaving) = &mut self.leaving else { return };
        let end = leaving.next.saturating_add(count).min(leaving.buckets.all.len());
        for bucket in &mut leaving.buckets.all[leaving.next..end] {
            for member in bucket.drain().flatten() {
                self.main.place(member_hash(member.key()), Some(member));
            }
        }
        leaving.next = end;
        if end == leaving.buckets.all.len() {
            self.leaving = None;
        }
    }

    /// All members, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        let leaving = self.leaving.iter().flat_map(|leaving| leaving.buckets.iter());
        leaving.chain(self.main.iter())
    }

    /// All members by value.
    pub fn into_members(self) -> impl Iterator<Item = T> {
        let leaving = self.leaving.into_iter().flat_map(|leaving| leaving.buckets.all);
        leaving.chain(self.main.all).flat_map(MemberBucket::into_slots).flatten()
    }

    /// Visits the members of one home bucket; begins at cursor 0 and is complete when it returns 0.
    ///
    /// Every member that is there from the first call to the last is visited at least once, however the table grows
    /// or shrinks between calls; a member may be visited more than once.
    pub fn scan(&self, cursor: u64, mut visit: impl FnMut(&T)) -> u64 {
        if self.main.all.is_empty() {
            return 0;
        }
        let Some(leaving) = &self.leaving else {
            self.main.visit_home(cursor, &mut visit);
            return next_cursor(cursor, self.main.mask());
        };
        // A bucket of the smaller table and all those of the larger that it splits into or merges from: they follow
        // each other in cursor order.
        let (small, large) = if leaving.buckets.all.len() < self.main.all.len() {
            (&leaving.buckets, &self.main)
        } else {
            (&self.main, &leaving.buckets)
        };
        small.visit_home(cursor, &mut visit);
        let split = (small.mask() ^ large.mask()) as u64;
        let mut cursor = cursor;
        loop {
            large.visit_home(cursor, &mut visit);
            cursor = next_cursor(cursor, large.mask());
            if cursor & split == 0 {
                return cursor;
            }
        }
    }

    /// A member chosen with equal chances. The load is bounded from below, so few slots are tried.
    pub fn random(&self, rng: &mut fastrand::Rng) -> Option<&T> {
        if self.len == 0 {
            return None;
        }
        // Buckets that were left behind empty are not tried.
        let (leaving, skipped) = match &self.leaving {
            Some(leaving) => (&*leaving.buckets.all, leaving.next),
            None => (&[][..], 0),
        };
        let leaving = &leaving[skipped..];
        loop {
            let at = rng.usize(..(leaving.len() + self.main.all.len()) * SLOTS);
            let bucket = at / SLOTS;
            let bucket = leaving.get(bucket).unwrap_or_else(|| &self.main.all[bucket - leaving.len()]);
            if let Some(member) = &bucket.slots()[at % SLOTS] {
                return Some(member);
            }
        }
    }

    /// Bytes on the heap: the buckets, and the members' share estimated from a sample of them.
    pub fn mem_usage(&self) -> usize {
        const SAMPLE: usize = 64;
        // Not `iter`, which would first pass all buckets that a resize has emptied.
        let waiting = self.leaving.iter().flat_map(|leaving| &leaving.buckets.all[leaving.next..]);
        let members = waiting.chain(&self.main.all).flat_map(|bucket| bucket.slots().iter().flatten());
        let (members, sampled) =
            (members.take(SAMPLE).map(Member::mem_usage).sum::<usize>(), self.len.min(SAMPLE));
        let average = if sampled == 0 { 0.0 } else { members as f64 / sampled as f64 };
        let buckets = |table: &Buckets<T>| alloc_size(size_of_val(&*table.all));
        let leaving = self.leaving.as_ref().map_or(0, |leaving| buckets(&leaving.buckets));
        buckets(&self.main) + leaving + (average * self.len as f64) as usize
    }

    /// Moves the allocations of the part with this number where that defragments memory; `member` moves those of a member. False if no
    /// part follows.
    pub(crate) fn defragment(
        &mut self,
        part: usize,
        mover: &mut Mover,
        member: fn(&mut T, &mut Mover),
    ) -> bool {
        self.settle();
        if part == 0 {
            mover.slice(&mut self.main.all);
        }
        let Some(bucket) = self.main.all.get_mut(part) else { return false };
        bucket.slots_mut().iter_mut().flatten().for_each(|one| member(one, mover));
        true
    }
}

/// Increments the bits under the mask, highest first: buckets that split or merge stay together in this order.
#[inline]
fn next_cursor(cursor: u64, mask: usize) -> u64 {
    (cursor | !(mask as u64)).reverse_bits().wrapping_add(1).reverse_bits()
}

impl<T: Member> Extend<T> for MemberTable<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, members: I) {
        for member in members {
            self.insert(member);
        }
    }
}

impl<T: std::fmt::Debug + Member> std::fmt::Debug for MemberTable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
#[path = "member_table_tests.rs"]
mod tests;
