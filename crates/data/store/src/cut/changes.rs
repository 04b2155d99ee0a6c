//! The steps that keep a running cut whole when a command changes, moves or removes a pending entry.
#![allow(unsafe_code)]

use crate::entry::KeyEntry;
use crate::key::Key;
use crate::keyspace::{CursorLoan, KeyPlace, LargeKeyHandle, OwnedEntry, RunningCut, ValueSource};
use crate::table::DetachedTable;
use crate::txn::Txn;
use crate::value_cursor::{TypedCursor, ValueCursor};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The record of a large key that a command touches, with its cut.
pub(crate) type TouchedKey = (Arc<RunningCut>, LargeKeyHandle);

// SAFETY note for the whole file: as in `txn`.
impl Txn<'_> {
    /// True if the running snapshot has yet to save this entry.
    #[inline]
    pub(crate) fn is_pending(&self, entry: KeyEntry) -> bool {
        entry.phase() != self.space.cuts.phase()
    }

    /// Lets the running snapshot take what it needs of an entry of the current database, before its name, expiry or protection changes,
    /// or its value is replaced. A small entry is saved at once. A large one gets its record, which is returned, and stays pending.
    #[inline]
    pub(crate) fn preserve(&self, entry: KeyEntry) -> Option<TouchedKey> {
        if self.is_pending(entry) { self.preserve_pending(entry) } else { None }
    }

    #[cold]
    fn preserve_pending(&self, entry: KeyEntry) -> Option<TouchedKey> {
        let running = self.space.cuts.running().expect("entries are pending only while a cut runs");
        let db = running.origin(self.db);
        let key = running.large_key(db, entry);
        if key.is_none() {
            running.save_whole(db, entry, self.space.cuts.phase());
        }
        Some((running, key?))
    }

    /// Like `preserve`, for a value that the caller takes away. The snapshot goes on in a copy of a large one.
    #[inline]
    pub(crate) fn preserve_by_copy(&self, entry: KeyEntry) {
        if let Some(touched) = self.preserve(entry) {
            self.leave_copy(&touched, entry);
        }
    }

    fn leave_copy(&self, (running, key): &TouchedKey, entry: KeyEntry) {
        if !running.is_cancelled() {
            running.own(key, OwnedEntry::copy_of(entry));
        }
        entry.set_phase(self.space.cuts.phase());
    }

    /// Like `preserve`, before the value changes in place. Lends the cursor of a large value to it, or leaves the snapshot a copy if the
    /// cursor cannot follow changes. The caller passes the loan to `end_loan` after the change.
    #[inline]
    pub(crate) fn lend_cursor(&self, entry: KeyEntry) -> Option<Box<CursorLoan>> {
        self.preserve(entry).and_then(|touched| self.lend_cursor_of(touched, entry))
    }

    #[cold]
    fn lend_cursor_of(&self, touched: TouchedKey, entry: KeyEntry) -> Option<Box<CursorLoan>> {
        let cursor = touched.1.lock().cursor.take_if(|cursor| cursor.follows_changes);
        let Some(ValueCursor { typed, .. }) = cursor else {
            self.leave_copy(&touched, entry);
            return None;
        };
        let text = match typed {
            TypedCursor::Text(text) => Some(text),
            typed => {
                // SAFETY: see the note above `impl`; the caller has not borrowed the value yet.
                unsafe { entry.collection_mut() }.expect("the entry has a collection").put_cursor(typed);
                None
            }
        };
        Some(Box::new(CursorLoan { running: touched.0, key: touched.1, text }))
    }

    /// Takes the cursor back from the value of `entry`. `store` then stores the changed value, and returns its entry.
    #[cold]
    pub(crate) fn end_loan(&self, loan: CursorLoan, entry: KeyEntry, store: impl FnOnce() -> KeyEntry) {
        let CursorLoan { running, key, text } = loan;
        // SAFETY: see the note above `impl`; the borrow for the change has ended.
        let typed = text.map(TypedCursor::Text).or_else(|| unsafe { entry.collection_mut() }?.take_cursor());
        let entry = store();
        let Some(typed) = typed else {
            running.sink.note_lost(entry.key());
            return running.cancelled.store(true, Relaxed);
        };
        running.return_cursor(&key, ValueCursor { typed, follows_changes: true });
        if entry.is_flat() {
            // Only entries with memory of their own are looked up among the records.
            self.leave_copy(&(running, key), entry);
        }
    }

    /// Tells the snapshot that the value of a large key is now that of `entry` in the current database, which becomes pending.
    #[cold]
    pub(crate) fn follow_move(&self, touched: &TouchedKey, entry: KeyEntry) {
        let (running, key) = touched;
        if entry.is_flat() {
            return self.leave_copy(touched, entry);
        }
        entry.set_phase(self.space.cuts.pending_phase());
        let place = KeyPlace { db: running.origin(self.db), name: entry.key().into() };
        running.change_source(key, ValueSource::Keyspace(place));
    }

    /// Sees to it that a pending entry is saved although it has left its table. True if the cut keeps it for that,
    /// and will free it.
    ///
    /// # Safety
    /// The entry is in no table and nothing refers to it.
    #[cold]
    pub(crate) unsafe fn hand_to_cut(&self, entry: KeyEntry) -> bool {
        let Some((running, key)) = self.preserve(entry) else { return false };
        // SAFETY: by the caller.
        running.own(&key, unsafe { OwnedEntry::new(entry) });
        true
    }

    /// Moves the values that have records out of a database that is about to be flushed. All partitions are held.
    pub(crate) fn hand_large_keys_to_cut(&self, db: usize) {
        let Some((running, database)) = self.space.cuts.running().zip(self.database_of(db)) else { return };
        let keys = running.large.lock().keys_in(running.origin(db));
        for (name, key) in keys {
            // A cancelled cut does not hear of removals.
            let Some(location) = database.find(&self.space.key(&name)).filter(|_| !running.is_cancelled())
            else {
                continue;
            };
            let entry = location.entry();
            // SAFETY: see the note above `impl`; the new entry is in no table.
            running.own(&key, unsafe { OwnedEntry::new(entry.move_value_out()) });
            entry.set_phase(self.space.cuts.phase());
        }
    }

    /// Hands the tables of a flushed database to the running snapshot and returns `None`. Returns the tables if no
    /// snapshot runs, or if an earlier flush has given it all pending keys of this database.
    pub(crate) fn hand_tables_to_cut(
        &self,
        db: usize,
        tables: Vec<DetachedTable>,
    ) -> Option<Vec<DetachedTable>> {
        let running = self.space.cuts.running().filter(|running| !running.is_cancelled());
        match running.filter(|running| running.flushed.lock().insert(running.origin(db))) {
            Some(running) => running.adopt_tables(running.origin(db), tables),
            None => return Some(tables),
        }
        None
    }

    /// Tells the running snapshot, if there is one, that databases `a` and `b` are about to be swapped (SWAPDB), so
    /// that it saves their keys under their original database numbers. The caller must hold all partitions.
    pub(crate) fn swap_in_cut(&self, a: usize, b: usize) {
        if let Some(running) = self.space.cuts.running() {
            let (first, second) = (&running.origins[a], &running.origins[b]);
            let before = first.load(Relaxed);
            first.store(second.load(Relaxed), Relaxed);
            second.store(before, Relaxed);
        }
    }

    /// Returns true if a change of this key would make the running snapshot copy more than `bytes_max` bytes. The snapshot then
    /// saves the key next, and the caller should wait for that with the partition unlocked.
    pub fn must_be_saved_first(&self, key: &Key<'_>, bytes_max: usize) -> bool {
        let entry =
            self.database(key.slot).and_then(|database| database.find(key)).map(|found| found.entry());
        let Some(entry) = entry.filter(|entry| self.is_pending(*entry) && !entry.is_flat()) else {
            return false;
        };
        if ValueCursor::can_follow(entry.view(&Default::default())) {
            return false;
        }
        let Some(running) = self.space.cuts.running() else { return false };
        let large = running.large_key(running.origin(self.db), entry);
        let Some(large) = large.filter(|large| large.lock().copy_bytes > bytes_max) else { return false };
        running.large.lock().hurry(&large);
        true
    }
}

/// Moves the value of a large entry of flushed tables to a record of the cut. Returns false if the entry is not large.
///
/// # Safety
/// The caller owns the tables, and nothing refers to the entry.
pub(super) unsafe fn adopt_flushed(running: &RunningCut, db: usize, entry: KeyEntry) -> bool {
    // SAFETY: by the caller; the new entry is in no table.
    running.adopt_flushed(db, entry, || unsafe { OwnedEntry::new(entry.move_value_out()) })
}
