//! Changing, making and removing keys.
#![allow(unsafe_code)]

use super::{ChangedPart, Expiry, GivenExpiry, Txn};
use crate::effects::words_of;
use crate::entry::{Collection, EMBED_BYTES_MAX, InitialPayload, KeyEntry};
use crate::events::Class;
use crate::garbage::{Garbage, RemovedValue};
use crate::inline::OpenedCollection;
use crate::key::Key;
use crate::keyspace::{CursorLoan, DatabasePart};
use crate::number;
use crate::table::EntryLocation;
use crate::value::{StrMut, Value, ValueMut, ValueRef};
use bytes::Bytes;

/// A key with its value that is in no table yet. Making it needs no lock.
pub struct PreparedKey(KeyEntry);

/// True if a request takes hardly more memory than a long string in it would by itself. jemalloc gives each of them whole pages.
fn costs_little(request: &[u8], string: &[u8]) -> bool {
    let taken = |bytes: &[u8]| bytes.len().next_multiple_of(4096);
    taken(request) <= taken(string) + string.len() / 64
}

impl Drop for PreparedKey {
    fn drop(&mut self) {
        // SAFETY: the entry is in no table, and this is its only handle.
        unsafe { self.0.free() };
    }
}

// SAFETY note for the whole file: as in `txn`.
impl<'k> Txn<'k> {
    /// Returns the value for modification and counts a write access. Call `changed` afterwards.
    pub fn get_mut(&mut self, key: &Key<'_>) -> Option<ValueMut<'_>> {
        let location = self.find(key)?;
        self.access(&location);
        Some(self.open(key, location))
    }

    /// Returns the value for modification like `get_mut`, first inserting the result of `new` if the key is missing.
    pub fn get_or_insert(&mut self, key: &Key<'_>, new: impl FnOnce() -> Value) -> ValueMut<'_> {
        let location = match self.find(key) {
            Some(location) => {
                self.access(&location);
                location
            }
            None => {
                self.insert(key, new(), None);
                self.find_raw(key).expect("it has just been inserted")
            }
        };
        self.open(key, location)
    }

    #[inline]
    fn open(&mut self, key: &Key<'_>, location: EntryLocation) -> ValueMut<'_> {
        self.touch_for_change(key);
        let entry = location.entry();
        if let Some(loan) = self.lend_cursor(entry) {
            return self.open_with_cursor(location, loan);
        }
        if let Some(small) = entry.as_small() {
            let taken = small.take_out(self.spare.take());
            let opened = self.opened.get_mut().insert(OpenedCollection { location, taken: Some(taken) });
            self.is_open.set(true);
            return opened.taken.as_mut().expect("it was just put there").into();
        }
        // SAFETY: see the note above `impl`: the result borrows the transaction exclusively.
        let Some(collection) = (unsafe { entry.collection_mut() }) else {
            return ValueMut::Str(StrMut::new(location, None));
        };
        self.opened.set(Some(OpenedCollection { location, taken: None }));
        self.is_open.set(true);
        collection.into()
    }

    /// Opens a large value whose changes a snapshot follows.
    #[cold]
    fn open_with_cursor(&mut self, location: EntryLocation, loan: Box<CursorLoan>) -> ValueMut<'_> {
        self.opened.set(Some(OpenedCollection { location, taken: None }));
        self.is_open.set(true);
        let loan = self.loan.get_mut().insert(loan);
        // SAFETY: see the note above `impl`: the result borrows the transaction exclusively.
        match unsafe { location.entry().collection_mut() } {
            Some(collection) => collection.into(),
            None => ValueMut::Str(StrMut::new(location, loan.text.as_deref_mut())),
        }
    }

    /// Sets a string, replacing a value of any type. Stored as an integer when the text is one.
    #[inline]
    pub fn set_string(&mut self, key: &Key<'_>, bytes: &[u8], expiry: Expiry) {
        let before = self.type_told(key);
        self.renew_string(key, bytes, expiry);
        self.overwritten(key, before);
    }

    /// Like `set_string`, for a value derived from the previous one: emits no overwrite event.
    #[inline]
    pub fn renew_string(&mut self, key: &Key<'_>, bytes: &[u8], expiry: Expiry) {
        self.put(key, self.text(bytes), expiry);
    }

    /// Sets a string to the third word of a SET, and records that command. A long string shares its bytes with the record.
    #[inline]
    pub fn set_logged_string(&mut self, key: &Key<'_>, words: &[&[u8]], expiry: Expiry) {
        let Some(frame) =
            (words[2].len() > EMBED_BYTES_MAX).then(|| self.effects.long_frame(words)).flatten()
        else {
            self.set_string(key, words[2], expiry);
            return self.effect(words);
        };
        let request = self.request.replace(frame.clone());
        self.set_string(key, words_of(&frame)[2], expiry);
        self.request = request;
        self.effects.push_frame(self.db, frame);
    }

    #[inline]
    fn text<'b>(&self, bytes: &'b [u8]) -> InitialPayload<'b> {
        match number::parse_i64(bytes) {
            Some(value) => InitialPayload::Int(value),
            None if bytes.len() <= EMBED_BYTES_MAX => InitialPayload::Embedded(bytes),
            None => self.long_text(bytes),
        }
    }

    /// Builds the payload for a string that is too long to be stored inline. Shares the request's buffer if a copy
    /// of the string would take about as much memory, so that a key counts the same however it has arrived.
    #[cold]
    fn long_text(&self, bytes: &[u8]) -> InitialPayload<'static> {
        let is_in = |request: &&Bytes| {
            let (whole, part) = (request.as_ptr_range(), bytes.as_ptr_range());
            whole.start <= part.start && part.end <= whole.end && costs_little(request, bytes)
        };
        match self.request.as_ref().filter(is_in) {
            Some(request) => InitialPayload::Shared(request.slice_ref(bytes)),
            None => InitialPayload::Shared(Bytes::copy_from_slice(bytes)),
        }
    }

    /// Sets a value of any type, replacing what was there. A list, sorted set or stream wakes clients parked on the key.
    pub fn insert(&mut self, key: &Key<'_>, value: Value, expire_ms: Option<i64>) {
        let before = self.type_told(key);
        self.renew(key, value, expire_ms);
        self.overwritten(key, before);
    }

    /// Like `insert`, for a value derived from the previous one: emits no overwrite event.
    pub fn renew(&mut self, key: &Key<'_>, mut value: Value, expire_ms: Option<i64>) {
        let expiry = expire_ms.map_or(Expiry::Clear, Expiry::At);
        let wakes = matches!(value, Value::List(_) | Value::SortedSet(_) | Value::Stream(_));
        self.put(key, value.payload(), expiry);
        if wakes {
            self.signal(key);
        }
    }

    /// Prepares a key with a string for `insert_prepared`. No partition need be held.
    pub fn prepare_string(&self, name: &[u8], bytes: &[u8], expire_ms: Option<i64>) -> PreparedKey {
        PreparedKey(KeyEntry::new(name, self.text(bytes), expire_ms, self.clock.initial()))
    }

    /// Like `prepare_string`, for a value of any type.
    pub fn prepare(&self, name: &[u8], mut value: Value, expire_ms: Option<i64>) -> PreparedKey {
        PreparedKey(KeyEntry::new(name, value.payload(), expire_ms, self.clock.initial()))
    }

    /// Inserts a prepared key while data are loaded, and wakes no client. If the key exists, it `replaces` that, or else returns false.
    pub fn insert_prepared(&mut self, key: &Key<'_>, prepared: PreparedKey, replaces: bool) -> bool {
        assert!(prepared.0.key() == key.bytes && !self.keep_expired, "a key is in its table only once");
        if let Some(location) = self.find(key) {
            if !replaces {
                return false;
            }
            self.detach(key, location, false);
        }
        let entry = std::mem::ManuallyDrop::new(prepared).0;
        entry.set_phase(self.space.cuts.phase());
        self.link(key, entry);
        true
    }

    fn put(&mut self, key: &Key<'_>, payload: InitialPayload<'_>, expiry: Expiry) {
        self.touch_for_change(key);
        // What is hidden must not come to be there twice.
        let keep_expired = std::mem::take(&mut self.keep_expired);
        let location = self.find(key);
        self.keep_expired = keep_expired;
        let Some(location) = location else {
            let expire_ms = match expiry {
                Expiry::At(at) => Some(at),
                Expiry::Clear | Expiry::Keep => None,
            };
            let stamp = self.clock.initial() | self.space.cuts.phase();
            return self.link(key, KeyEntry::new(key.bytes, payload, expire_ms, stamp));
        };
        let entry = location.entry();
        // A large value is not overwritten in place but replaced, and the cut takes it as it is.
        self.preserve(entry);
        let before = entry.expire_ms();
        let after = match expiry {
            Expiry::Clear => None,
            Expiry::Keep => before,
            Expiry::At(at) => Some(at),
        };
        if before == after {
            let string = matches!(payload, InitialPayload::Int(_) | InitialPayload::Embedded(_));
            if string && entry.overwrite(&payload) {
                return self.access(&location);
            }
        }
        let clock = if self.clock.lfu { self.accessed(entry) } else { self.clock.initial() };
        self.signal_lost(key, entry);
        let stamp = clock | self.space.cuts.phase() | entry.blessing();
        let new = KeyEntry::new(key.bytes, payload, after, stamp);
        self.counted.set(Some(new));
        let old = location.replace(new);
        self.count_expire(key, before, after);
        self.forget_fields(key, old);
        self.forget_labels(key, old);
        self.adopt_fields(key, new);
        self.adopt_extension(key, new);
        self.discard(old);
    }

    fn count_expire(&mut self, key: &Key<'_>, before: Option<i64>, after: Option<i64>) {
        let delta = i32::from(after.is_some()) - i32::from(before.is_some());
        match after {
            Some(at) => self.note_expire(key, at, delta),
            None if delta != 0 => self.note_expire(key, i64::MAX, delta),
            None => {}
        }
    }

    fn discard(&mut self, old: KeyEntry) {
        // SAFETY: see the note above `impl`; the entry is out of its table.
        unsafe { self.dispose(old, self.lazy.overwrite) };
    }

    /// Removes a key. True if it existed.
    pub fn remove(&mut self, key: &Key<'_>) -> bool {
        self.remove_with(key, false)
    }

    /// Removes a key; a heavy value goes to `garbage` instead of being dropped here (UNLINK).
    pub fn unlink_key(&mut self, key: &Key<'_>) -> bool {
        self.remove_with(key, true)
    }

    fn remove_with(&mut self, key: &Key<'_>, lazy: bool) -> bool {
        let Some(location) = self.find(key) else { return false };
        self.detach(key, location, lazy);
        true
    }

    /// Removes the key if its collection is empty. True if it did.
    pub fn remove_if_empty(&mut self, key: &Key<'_>) -> bool {
        self.view(key).is_some_and(ValueRef::is_exhausted) && self.remove(key)
    }

    /// Takes the value and its expiry out of the keyspace. A running snapshot may need a copy of it.
    pub fn take(&mut self, key: &Key<'_>) -> Option<(Value, Option<i64>)> {
        let location = self.find(key)?;
        self.preserve_by_copy(location.entry());
        Some(self.take_at(key, location))
    }

    fn take_at(&mut self, key: &Key<'_>, location: EntryLocation) -> (Value, Option<i64>) {
        let expire_ms = location.entry().expire_ms();
        let entry = self.unlink(key, location);
        let mut scratch = Vec::new();
        // SAFETY: see the note above `impl`; the entry is out of its table.
        (Value::from_payload(unsafe { entry.into_payload(&mut scratch) }), expire_ms)
    }

    /// Moves a value and its expiry to the key `to` of database `db`, which must not exist (RENAME, MOVE). Selects that database.
    /// Returns false if there is no such value.
    pub fn move_value(&mut self, from: &Key<'_>, db: usize, to: &Key<'_>) -> bool {
        let Some(location) = self.find(from) else { return false };
        // SAFETY: see the note above `impl`; no change of the value is under way.
        if let Some(Collection::Extension(_)) = unsafe { location.entry().collection() } {
            // Such a value may have its key in it.
            self.preserve_by_copy(location.entry());
        }
        let touched = self.preserve(location.entry());
        let (value, expire_ms) = self.take_at(from, location);
        self.set_db(db);
        self.insert(to, value, expire_ms);
        if let Some(touched) = touched {
            self.follow_move(&touched, self.find_raw(to).expect("it has just been inserted").entry());
        }
        true
    }

    /// A copy of the value, and its expiry (COPY).
    pub fn copy_of(&mut self, key: &Key<'_>) -> Option<(Value, Option<i64>)> {
        let entry = self.find(key)?.entry();
        Some((entry.clone_value(), entry.expire_ms()))
    }

    /// Sets or clears the expiry of an existing key. True if the key exists.
    pub fn set_expire(&mut self, key: &Key<'_>, expire_ms: Option<i64>) -> bool {
        let Some(location) = self.find(key) else { return false };
        self.touch_part(key, ChangedPart::Expiry);
        let entry = location.entry();
        let before = entry.expire_ms();
        match expire_ms {
            None if before.is_none() => return true,
            _ => drop(self.preserve(entry)),
        }
        match expire_ms {
            Some(at) if entry.overwrite_expire(at) => {}
            _ => {
                let bytes = entry.key();
                let stamp = entry.stamp();
                let mut scratch = Vec::new();
                // The header's size changes, so the entry is built anew around the moved payload.
                let holder = KeyEntry::new(bytes, InitialPayload::Int(0), None, 0);
                location.replace(holder);
                // SAFETY: `entry` is out of the table; `holder` takes its place until the new one does.
                unsafe {
                    let payload = entry.into_payload(&mut scratch);
                    let new = KeyEntry::new(holder.key(), payload, expire_ms, stamp);
                    location.replace(new).free();
                }
            }
        }
        self.count_expire(key, before, expire_ms);
        true
    }

    /// Removes the entry from its table and disposes of it. With `lazy`, a heavy value goes to `garbage` instead of
    /// being dropped.
    pub(super) fn detach(&mut self, key: &Key<'_>, location: EntryLocation, lazy: bool) {
        let entry = self.unlink(key, location);
        // SAFETY: see the note above `impl`; the entry is out of its table.
        unsafe { self.dispose(entry, lazy) };
    }

    /// Frees an entry, unless a running snapshot still needs it.
    ///
    /// # Safety
    /// The entry is out of its table, and nothing refers to it.
    unsafe fn dispose(&mut self, entry: KeyEntry, lazy: bool) {
        // SAFETY: by the caller.
        if self.is_pending(entry) && unsafe { self.hand_to_cut(entry) } {
            return;
        }
        // SAFETY: by the caller.
        unsafe {
            if lazy && entry.collection().is_some_and(|value| value.is_heavy()) {
                if let InitialPayload::Collection(value) = entry.into_payload(&mut Vec::new()) {
                    self.garbage.push(Garbage::Value(RemovedValue(value)));
                }
            } else {
                entry.free();
            }
        }
    }

    fn unlink(&mut self, key: &Key<'_>, location: EntryLocation) -> KeyEntry {
        self.touch_for_change(key);
        self.forget_fields(key, location.entry());
        self.forget_labels(key, location.entry());
        self.signal_lost(key, location.entry());
        let space = self.space;
        let part = self.part_with(key);
        let (table, _) = part.slot(key.slot);
        if location.entry().expire_ms().is_some() {
            table.add_expires(-1);
            part.expires.add(-1);
        }
        part.keys.add(-1);
        table.remove(location, |key| space.hasher.hash(key))
    }

    fn link(&mut self, key: &Key<'_>, entry: KeyEntry) {
        self.touch_for_change(key);
        let space = self.space;
        assert!(self.holds(space.partition_of(key.slot)), "the key's partition is not held");
        let (part, table) = space.database_or_create(self.db).make_table(key.slot);
        table.insert(key.hash, entry, |key| space.hasher.hash(key));
        // It is new, and has not been accessed besides.
        self.counted.set(Some(entry));
        part.keys.add(1);
        if part.keys.get() == 1 {
            space.note_keys(space.partition_of(key.slot), self.db);
        }
        if let Some(at) = entry.expire_ms() {
            self.note_expire(key, at, 1);
        }
        self.adopt_fields(key, entry);
        self.adopt_extension(key, entry);
        self.event(key, Class::New, "new");
    }

    /// Adds `delta` to the counts of keys with an expiry, and lowers the slot's earliest expiry to `at`. Also records
    /// the expiry in `own_expiries`, if those are collected.
    fn note_expire(&mut self, key: &Key<'_>, at: i64, delta: i32) {
        if let Some(own) = self.own_expiries.as_mut().filter(|_| at != i64::MAX) {
            own.push(GivenExpiry { db: self.db, key: key.bytes.into(), at_ms: at });
        }
        let part = self.part_with(key);
        let (table, next_expiry) = part.slot(key.slot);
        table.add_expires(delta);
        part.expires.add(delta as isize);
        if let Some(ranges) = part.expiry_ranges.borrow_mut().get_mut(&key.slot) {
            ranges.note(key.place(), at);
        }
        if at < next_expiry.get() {
            next_expiry.set(at);
        }
    }

    #[inline]
    fn part_with(&self, key: &Key<'_>) -> &'k DatabasePart {
        self.database(key.slot).and_then(|database| database.part_of(key.slot)).expect("the key is there")
    }
}
