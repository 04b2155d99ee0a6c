//! Side effects of a change: counters, WATCH marks, keyspace events, blocked clients and the log.
#![allow(unsafe_code)]

use super::Txn;
use crate::entry::{Collection, KeyEntry};
use crate::events::{Class, Event};
use crate::key::Key;
use crate::watchers::Signal;
use std::sync::atomic::Ordering::Relaxed;

// SAFETY note for the whole file: as in `txn`.
impl Txn<'_> {
    /// Tells that the key changed: counts it, marks its WATCHers, notes the keyspace event.
    /// `event` is Redis's name for it ("lpush"), `class` its class in `notify-keyspace-events`.
    #[inline]
    pub fn changed(&mut self, key: &Key<'_>, class: Class, event: &'static str) {
        self.counters.dirty += 1;
        self.notify(key, class, event);
    }

    /// As `changed` for a call that made several changes: Redis counts the elements.
    #[inline]
    pub fn changed_times(&mut self, key: &Key<'_>, class: Class, event: &'static str, times: usize) {
        self.counters.dirty += times as u64;
        self.notify(key, class, event);
    }

    /// Records another keyspace event for a change that is already counted, such as "del" when the last element was removed.
    pub fn changed_too(&mut self, key: &Key<'_>, class: Class, event: &'static str) {
        self.notify(key, class, event);
    }

    /// Counts a change of the key and marks its WATCHers, like `changed`, but records no keyspace event.
    #[inline]
    pub fn modified(&mut self, key: &Key<'_>) {
        self.counters.dirty += 1;
        self.mark_watchers(key);
    }

    #[inline]
    pub(crate) fn mark_watchers(&mut self, key: &Key<'_>) {
        let partition = self.space.partition_of(key.slot);
        assert!(self.holds(partition), "the key's partition is not held");
        // SAFETY: the partition is held, and the reference ends here.
        let side = unsafe { self.space.side(partition) };
        if side.is_watched() {
            side.mark(self.db, key.bytes);
        }
        if !self.unindexed.is_empty() {
            self.note_written(key);
        }
        self.event(key, Class::Changed, "");
    }

    /// Records an event that invalidates the caches of tracking clients (CLIENT TRACKING) after a database was flushed
    /// or swapped. Does nothing unless `Class::Changed` events are enabled.
    pub(crate) fn note_emptied(&mut self, db: usize) {
        if self.space.events.load(Relaxed) & Class::Changed.bit() != 0 {
            self.events.push(Event { db, class: Class::Changed, name: Event::EMPTIED, key: Box::default() });
        }
    }

    #[inline]
    pub(crate) fn notify(&mut self, key: &Key<'_>, class: Class, event: &'static str) {
        self.mark_watchers(key);
        self.event(key, class, event);
    }

    /// Notes a keyspace event that changes nothing ("keymiss"), if its class is listened to.
    #[inline]
    pub fn event(&mut self, key: &Key<'_>, class: Class, event: &'static str) {
        if self.space.events.load(Relaxed) & class.bit() != 0 {
            self.events.push(Event { db: self.db, class, name: event, key: key.bytes.into() });
        }
    }

    /// Returns the type of a value that is about to be replaced, for `overwritten`, if such events are enabled.
    #[inline]
    pub fn type_told(&mut self, key: &Key<'_>) -> Option<&'static str> {
        const TOLD: u32 = Class::Overwritten.bit() | Class::TypeChanged.bit();
        if self.space.events.load(Relaxed) & TOLD == 0 {
            return None;
        }
        self.peek(key).map(|value| value.type_name())
    }

    /// Records the keyspace event "overwritten", and "type_changed" if the key's type is no longer `before`. Does
    /// nothing if `before` is `None`.
    #[inline]
    pub fn overwritten(&mut self, key: &Key<'_>, before: Option<&'static str>) {
        let Some(before) = before else { return };
        self.event(key, Class::Overwritten, "overwritten");
        if self.peek(key).is_some_and(|value| value.type_name() != before) {
            self.event(key, Class::TypeChanged, "type_changed");
        }
    }

    /// Marks the key as ready for the clients blocked on it.
    #[inline]
    pub fn signal(&mut self, key: &Key<'_>) {
        self.signal_as(key, false);
    }

    #[inline]
    fn signal_as(&mut self, key: &Key<'_>, lost: bool) {
        let partition = self.space.partition_of(key.slot);
        // SAFETY: the partition is held (the key was just written), and the reference ends here.
        let side = unsafe { self.space.side(partition) };
        if side.has_waiters() && side.is_waited_for(self.db, key.bytes) {
            self.signalled.push(Signal { db: self.db, key: key.bytes.into(), lost });
        }
    }

    /// Signals the removal of a stream to the consumer group clients blocked on it.
    pub(super) fn signal_lost(&mut self, key: &Key<'_>, entry: KeyEntry) {
        // SAFETY: see the note above `impl`.
        if matches!(unsafe { entry.collection() }, Some(Collection::Stream(_))) {
            self.signal_as(key, true);
        }
    }

    /// Records a command for the replication log. Costs nothing while recording is off.
    #[inline]
    pub fn effect(&mut self, words: &[&[u8]]) {
        self.effects.push(self.db, words);
    }
}
