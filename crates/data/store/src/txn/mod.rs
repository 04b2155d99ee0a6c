//! A transaction: the partitions of its keys, held, and everything a command may do to them.
#![allow(unsafe_code)]

mod blessing;
mod changes;
mod events;
mod expiry;
mod indexing;
mod reads;
mod suspended;
mod views;

pub use changes::PreparedKey;

use crate::access::AccessClock;
use crate::effects::Effects;
use crate::entry::KeyEntry;
use crate::events::Event;
use crate::garbage::{Garbage, Lazy};
use crate::inline::OpenedCollection;
use crate::key::Key;
use crate::keyspace::{CursorLoan, Database, DatabasePart, Keyspace, PARTITION_ORDER};
use crate::partition_set::PartitionSet;
use crate::recorder::Recorder;
use crate::table::EntryLocation;
use crate::value::ValueRef;
use crate::watchers::Signal;
use bytes::Bytes;
pub(crate) use indexing::ChangedPart;
use indexing::UnindexedKeys;
use std::cell::Cell;
pub use suspended::SuspendedTxn;
use views::ViewArena;

/// The expiry that a key gets when its value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry.
    Clear,
    /// As before.
    Keep,
    /// At this Unix time, milliseconds.
    At(i64),
}

/// Counters of one transaction, which the server adds to its statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// `keyspace_hits`.
    pub hits: u64,
    /// `keyspace_misses`.
    pub misses: u64,
    /// `expired_keys`.
    pub expired: u64,
    /// `expired_subkeys`: fields of hashes.
    pub expired_fields: u64,
    /// Changes to the data set (`rdb_changes_since_last_save`).
    pub dirty: u64,
    /// Times that all databases were emptied at once.
    pub emptied: u64,
}

/// A key's idle time, access frequency and protection from eviction, for OBJECT.
#[derive(Clone, Copy, Debug)]
pub struct Access {
    /// Seconds since the last access (LRU policies).
    pub idle_seconds: u32,
    /// LFU counter after decay (LFU policies).
    pub frequency: u32,
    /// True if the key is never evicted.
    pub is_blessed: bool,
}

/// A record of an expiry that a transaction has set: database, key and time. A writable replica uses it to expire the
/// key itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenExpiry {
    /// Its database.
    pub db: usize,
    /// Its name.
    pub key: Box<[u8]>,
    /// Unix ms.
    pub at_ms: i64,
}

/// `Txn::single` where nothing is held.
const NOTHING: usize = usize::MAX;
/// `Txn::single` where `Txn::many` says what is held.
const MANY: usize = usize::MAX - 1;
/// Before every expiry, Unix ms.
const NEVER_MS: i64 = i64::MIN;
/// Times that `acquire` gives its partitions back to wait for another. Then it keeps them, so that it cannot starve.
const YIELDS_MAX: usize = 8;

/// A transaction over the keys of the partitions that it holds. Unlocks what it holds when dropped.
///
/// A worker keeps one for a whole batch and calls `acquire`/`release` around each run of commands.
pub struct Txn<'k> {
    pub(crate) space: &'k Keyspace,
    /// The only partition held, `NOTHING` or `MANY`: the common case takes and releases without looking at a set.
    single: usize,
    many: PartitionSet,
    pub(crate) db: usize,
    pub(crate) now_ms: i64,
    /// The time against which expiries are checked: the current time, or the minimum if nothing may expire.
    judged_ms: i64,
    /// Hash and slot computed ahead for one key of the current call.
    primed: Option<Key<'k>>,
    /// The clock for recording LRU and LFU accesses.
    pub clock: AccessClock,
    /// The entry whose access was counted last in the current call.
    counted: Cell<Option<KeyEntry>>,
    views: ViewArena,
    unindexed: UnindexedKeys,
    /// The number of the first of them among all writes of indexed keys, once they are in the log.
    first_write: Option<u64>,
    /// The collection that is being changed, until something else is looked at (`put_back`).
    opened: Cell<Option<OpenedCollection>>,
    is_open: Cell<bool>,
    /// The cursor of a snapshot that follows the changes of that value.
    loan: Cell<Option<Box<CursorLoan>>>,
    /// A buffer for the next one.
    spare: Cell<Vec<u8>>,
    /// Randomness for LFU counters and sampling.
    pub rng: fastrand::Rng,
    /// Counts since they were last taken.
    pub counters: Counters,
    /// Recorded effects of the current commit.
    pub effects: Effects,
    /// Events of the current commit, when the keyspace collects them.
    pub events: Vec<Event>,
    /// Keys of the current commit that parked clients wait for.
    pub signalled: Vec<Signal>,
    /// Lazily removed values, for the transaction's owner to drain and drop.
    pub garbage: Vec<Garbage>,
    /// Values that the caller drops before it answers, once the locks are released.
    pub garbage_of_caller: Vec<Garbage>,
    /// The removals that are lazy without asking for it.
    pub lazy: Lazy,
    /// Keys of the current database that a scan found expired: `remove_lapsed` is for them.
    pub lapsed: Vec<Box<[u8]>>,
    /// Newest log offset of partitions that were walked through and are not held any more.
    pub(crate) walked_offset: u64,
    /// True if expired data is hidden but not removed (while clients are paused, and on a replica).
    pub keep_expired: bool,
    /// Collects the keys that were given an expiry, if enabled.
    pub own_expiries: Option<Vec<GivenExpiry>>,
    /// True if a value may have been changed since `acquire`, so that a panic may leave it half changed.
    pub touched: bool,
    /// The request that runs, if it is a long one: a string may keep its buffer.
    pub request: Option<Bytes>,
    /// True if a scan ends at the first slot of another shard, whose number it returns as its cursor, instead of skipping it.
    pub scans_one_range: bool,
    /// Records the touched keys, for tests.
    pub recorder: Recorder,
}

// SAFETY note for the whole file: a `KeyEntry` reached through a table of a held partition is live and exclusively ours:
// tables change only under their partition's lock (`held` proves it, checked in `table`), and the signatures bind every
// reference handed out to a borrow of the transaction, shared for reads and exclusive for changes.
impl<'k> Txn<'k> {
    /// A transaction that holds nothing yet, on database 0.
    pub fn new(space: &'k Keyspace, now_ms: i64, rng: fastrand::Rng) -> Txn<'k> {
        Txn {
            space,
            single: NOTHING,
            many: PartitionSet::EMPTY,
            db: 0,
            now_ms,
            judged_ms: now_ms,
            primed: None,
            counted: Cell::new(None),
            views: ViewArena::default(),
            unindexed: Vec::new(),
            first_write: None,
            opened: Cell::new(None),
            is_open: Cell::new(false),
            loan: Cell::new(None),
            spare: Cell::default(),
            clock: AccessClock::new(now_ms),
            rng,
            counters: Counters::default(),
            effects: Effects::default(),
            events: Vec::new(),
            signalled: Vec::new(),
            garbage: Vec::new(),
            garbage_of_caller: Vec::new(),
            lazy: Lazy::default(),
            lapsed: Vec::new(),
            walked_offset: 0,
            keep_expired: false,
            own_expiries: None,
            touched: false,
            request: None,
            scans_one_range: false,
            recorder: Recorder::default(),
        }
    }

    // --- locks ---------------------------------------------------------------------------------------------------

    /// Locks the partitions. Nothing may be held. It waits for a slow holder without the other partitions, whose clients
    /// would otherwise wait too, unless it keeps meeting slow holders.
    #[inline]
    pub fn acquire(&mut self, partitions: PartitionSet) {
        for _ in 0..YIELDS_MAX {
            let Err(slow) = self.lock_all(partitions, Keyspace::lock_in_time) else { return };
            self.acquire_one(slow);
            self.release();
        }
        let _ = self.lock_all(partitions, |space, partition| {
            space.lock(partition);
            true
        });
    }

    /// Checks that waiting for a partition cannot deadlock. A wait with a timeout counts too, because callers repeat it.
    #[inline]
    fn check_may_wait(&self) {
        assert!(self.single == NOTHING, "acquiring while holding could deadlock");
        PARTITION_ORDER.check_wait();
    }

    /// Locks one partition. Nothing may be held.
    #[inline]
    pub fn acquire_one(&mut self, partition: usize) {
        self.check_may_wait();
        self.space.lock(partition);
        self.single = partition;
        self.touched = false;
    }

    /// Locks the partitions, unless one of them is held for long. Returns true if they are locked.
    #[must_use]
    pub fn acquire_in_time(&mut self, partitions: PartitionSet) -> bool {
        self.lock_all(partitions, Keyspace::lock_in_time).is_ok()
    }

    /// Locks all partitions in ascending order, or none. Returns the one for which `lock` has failed.
    #[inline]
    fn lock_all(
        &mut self,
        partitions: PartitionSet,
        lock: impl Fn(&Keyspace, usize) -> bool,
    ) -> Result<(), usize> {
        self.check_may_wait();
        let mut taken = PartitionSet::EMPTY;
        for partition in partitions.iter() {
            if !lock(self.space, partition) {
                // SAFETY: locked a moment ago by this loop.
                taken.iter().for_each(|partition| unsafe { self.space.unlock(partition) });
                return Err(partition);
            }
            taken.insert(partition);
        }
        if !partitions.is_empty() {
            self.single = MANY;
            self.many = partitions;
        }
        self.touched = false;
        Ok(())
    }

    /// Locks a partition, unless it is held for long. Returns true if it is locked.
    #[inline]
    #[must_use]
    pub fn acquire_one_in_time(&mut self, partition: usize) -> bool {
        self.check_may_wait();
        let locked = self.space.lock_in_time(partition);
        if locked {
            self.single = partition;
            self.touched = false;
        }
        locked
    }

    /// True if the transaction holds this partition and no other.
    #[inline]
    pub fn holds_only(&self, partition: usize) -> bool {
        self.single == partition
    }

    /// True if the transaction holds this partition.
    #[inline]
    pub(crate) fn holds(&self, partition: usize) -> bool {
        self.single == partition || (self.single == MANY && self.many.contains(partition))
    }

    /// True if a client is blocked in a held partition that needs other partitions too.
    #[inline]
    pub fn has_linked_waiters(&self) -> bool {
        // SAFETY: it is called only for held partitions, and the reference ends here.
        let has_links = |partition| !unsafe { self.space.side(partition) }.links.is_empty();
        match self.single {
            NOTHING => false,
            MANY => self.many.iter().any(has_links),
            single => has_links(single),
        }
    }

    /// Locks further partitions without waiting; false (and nothing changed) if one is taken.
    pub fn try_extend(&mut self, partitions: &PartitionSet) -> bool {
        let mut held = self.held();
        let mut added = PartitionSet::EMPTY;
        for partition in partitions.iter().filter(|p| !held.contains(*p)) {
            if !self.space.try_lock(partition) {
                // SAFETY: locked a moment ago by this loop.
                added.iter().for_each(|p| unsafe { self.space.unlock(p) });
                return false;
            }
            added.insert(partition);
        }
        held.extend(&added);
        if !held.is_empty() {
            self.single = MANY;
            self.many = held;
        }
        true
    }

    /// Unlocks everything.
    #[inline]
    pub fn release(&mut self) {
        self.put_back();
        self.update_indexes();
        match std::mem::replace(&mut self.single, NOTHING) {
            NOTHING => {}
            MANY => self.release_many(),
            // SAFETY: it is locked by this transaction.
            single => unsafe { self.space.unlock(single) },
        }
    }

    #[cold]
    fn release_many(&mut self) {
        for partition in std::mem::take(&mut self.many).iter() {
            // SAFETY: members of `many` are locked by this transaction.
            unsafe { self.space.unlock(partition) };
        }
    }

    /// Returns the partitions that the transaction holds.
    pub fn held(&self) -> PartitionSet {
        match self.single {
            NOTHING => PartitionSet::EMPTY,
            MANY => self.many,
            single => {
                let mut held = PartitionSet::EMPTY;
                held.insert(single);
                held
            }
        }
    }

    /// The keyspace.
    pub fn keyspace(&self) -> &'k Keyspace {
        self.space
    }

    // --- time, database, keys ------------------------------------------------------------------------------------

    /// Unix time in milliseconds; stands still within a call.
    #[inline]
    pub fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Sets the transaction's current time, in Unix milliseconds, which is used for expiry checks and LRU or LFU
    /// updates.
    #[inline]
    pub fn set_now_ms(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        if self.judged_ms != NEVER_MS {
            self.judged_ms = now_ms;
        }
        self.clock.set(now_ms);
    }

    /// Returns the Unix time in milliseconds that expiries are compared with: the current time, unless `judge_nothing`
    /// has turned expiry off.
    #[inline]
    pub fn judged_ms(&self) -> i64 {
        self.judged_ms
    }

    /// Turns expiry off and makes expired keys visible. Used for commands from a file or a primary, whose writer has
    /// checked expiries and logs removals explicitly.
    pub fn judge_nothing(&mut self) {
        self.judged_ms = NEVER_MS;
    }

    /// True if expiry was turned off with `judge_nothing`.
    pub fn judges_nothing(&self) -> bool {
        self.judged_ms == NEVER_MS
    }

    /// The database that keys are looked up in.
    #[inline]
    pub fn db(&self) -> usize {
        self.db
    }

    /// Chooses the database (below `Keyspace::databases`) and returns the one before.
    #[inline]
    pub fn set_db(&mut self, db: usize) -> usize {
        std::mem::replace(&mut self.db, db)
    }

    /// Hash and slot of a key.
    #[inline]
    pub fn key<'a>(&self, bytes: &'a [u8]) -> Key<'a> {
        match &self.primed {
            Some(primed) if std::ptr::eq(primed.bytes, bytes) => Key { bytes, ..*primed },
            _ => self.space.key(bytes),
        }
    }

    /// Caches an already hashed key for the next call, which recognises it by its address and need not hash it again.
    /// The bytes must outlive the call, and nothing else may stand at that address before the next `prime`.
    #[inline]
    pub fn prime(&mut self, key: Option<&Key<'_>>) {
        // SAFETY: the stretched lifetime is never used to read: `key` only compares the address.
        self.primed = key.map(|key| Key {
            bytes: unsafe { std::slice::from_raw_parts(key.bytes.as_ptr(), key.bytes.len()) },
            ..*key
        });
    }

    /// Marks the start of a call, within which consecutive look-ups of a key count as one access for its LFU counter.
    #[inline]
    pub fn begin_call(&mut self) {
        self.counted.set(None);
    }

    // --- inner look-ups ------------------------------------------------------------------------------------------

    #[inline(always)]
    pub(crate) fn database(&self, slot: u16) -> Option<&'k Database> {
        let partition = self.space.partition_of(slot);
        assert!(self.holds(partition), "a command touched a key whose partition it does not hold");
        self.database_of(self.db)
    }

    #[inline(always)]
    pub(crate) fn find_raw(&self, key: &Key<'_>) -> Option<EntryLocation> {
        self.recorder.note(self.db, key.bytes, false);
        self.database(key.slot)?.find(key)
    }

    /// Records that the key's value may be changed from here on.
    #[inline]
    fn touch_for_change(&mut self, key: &Key<'_>) {
        self.touch_part(key, ChangedPart::Value);
    }

    #[inline]
    fn touch_part(&mut self, key: &Key<'_>, part: ChangedPart) {
        self.note_for_indexes(key, part);
        self.note_recent_write(key);
        self.touched = true;
        self.recorder.note(self.db, key.bytes, true);
    }

    /// Finds a live entry. Removes the key, or members of a set, if they have expired.
    #[inline(always)]
    fn find(&mut self, key: &Key<'_>) -> Option<EntryLocation> {
        let location = self.find_whole(key)?;
        let gone = self.has_due_members(location.entry()) && self.drop_due_members(key, location.entry());
        (!gone).then_some(location)
    }

    /// Finds a live entry without removing its expired set members.
    #[inline(always)]
    pub(crate) fn find_whole(&mut self, key: &Key<'_>) -> Option<EntryLocation> {
        self.views.forget();
        let location = self.find_raw(key)?;
        if let Some(at) = location.entry().expire_ms()
            && at <= self.judged_ms
        {
            if !self.keep_expired {
                self.expire(key, location);
            }
            return None;
        }
        Some(location)
    }

    /// The live entry of a key.
    pub(crate) fn find_entry(&mut self, key: &Key<'_>) -> Option<KeyEntry> {
        self.find(key).map(|location| location.entry())
    }

    /// Returns the access bits that an entry should have after this call's access to it, without storing them.
    #[inline]
    fn accessed(&mut self, entry: KeyEntry) -> u32 {
        if self.clock.lfu && self.counted.replace(Some(entry)) == Some(entry) {
            return entry.clock();
        }
        self.clock.accessed(entry.clock(), &mut self.rng)
    }

    #[inline]
    fn access(&mut self, location: &EntryLocation) {
        let entry = location.entry();
        let before = entry.clock();
        let clock = self.accessed(entry);
        // Most accesses fall into the second of the one before: a line left clean need not be written back.
        if clock != before {
            entry.set_clock(clock);
        }
    }

    /// Updates the entry's access clock for a read, except under an LRM policy, where only writes count.
    #[inline]
    fn read_access(&mut self, location: &EntryLocation) {
        if !self.clock.lrm {
            self.access(location);
        }
    }

    #[inline]
    fn view_of(&self, location: &EntryLocation) -> ValueRef<'_> {
        location.entry().view_in(|| self.views.next())
    }

    /// Returns a database, with all of this transaction's changes visible.
    #[inline]
    pub(crate) fn database_of(&self, db: usize) -> Option<&'k Database> {
        self.put_back();
        self.space.database(db)
    }

    /// Returns the keys of a database in a held partition.
    pub(crate) fn part_of(&self, db: usize, partition: usize) -> Option<&'k DatabasePart> {
        assert!(self.holds(partition), "the partition is not held");
        self.database_of(db)?.part(partition)
    }

    /// Puts the collection that was being changed back into its entry. Everything that looks at entries begins with this.
    #[inline]
    pub(crate) fn put_back(&self) {
        if self.is_open.get() {
            self.put_back_opened();
        }
    }

    #[inline(never)]
    fn put_back_opened(&self) {
        self.is_open.set(false);
        let Some(opened) = self.opened.take() else { return };
        match self.loan.take() {
            None => self.close(opened),
            Some(loan) => {
                let location = opened.location;
                self.end_loan(*loan, location.entry(), || {
                    self.close(opened);
                    location.entry()
                });
            }
        }
    }

    #[inline(always)]
    fn close(&self, opened: OpenedCollection) {
        let location = opened.location;
        if let Some(new) = opened.close(&self.spare) {
            let old = location.replace(new);
            if self.counted.get() == Some(old) {
                self.counted.set(Some(new));
            }
            // SAFETY: see the note above `impl`: the entry is out of its table, and the exclusive borrow for the change has
            // ended, since somebody looks at something else.
            unsafe { old.free() };
        }
    }
}

impl Drop for Txn<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
