//! Reads a sorted set member by member as it was when the reading began, while commands go on changing it.
//!
//! The cursor reads from the highest member down, and remembers the score and name of the last one. All members below that are unread.
//! If a command removes an unread member or changes its score, the cursor keeps the member with its old score. The invariant: a
//! member below the last one is in `changed` exactly if it is new or its score has changed.

use super::tree::compare;
use super::{Scored, SortedSet};
use crate::packed::PackedValue;
use crate::thin::ThinBytes;
use crate::types::changed_names::ChangedNames;
use crate::types::cursor_slot::PartRoom;

/// The progress of reading a sorted set, with the unread members that commands have changed or removed.
pub(crate) struct SortedSetCursor {
    /// Number of members at the beginning.
    pub(crate) count: usize,
    read_count: usize,
    /// The last member of the set that the cursor has passed.
    last: Option<(f64, Vec<u8>)>,
    changed: ChangedNames,
    kept: Vec<Scored>,
    kept_bytes: usize,
}

impl SortedSetCursor {
    pub(crate) fn new(zset: &SortedSet) -> SortedSetCursor {
        let (count, changed) = (zset.len(), ChangedNames::default());
        SortedSetCursor { count, read_count: 0, last: None, changed, kept: Vec::new(), kept_bytes: 0 }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.kept_bytes + self.kept.capacity() * size_of::<Scored>() + self.changed.memory()
    }

    /// Visits the members of the next part with their scores. Returns true if more follow.
    pub(crate) fn read(&mut self, zset: &SortedSet, mut visit: impl FnMut(PackedValue<'_>, f64)) -> bool {
        let mut room = PartRoom::new();
        while room.is_left()
            && let Some(Scored { score, name }) = self.kept.pop()
        {
            room.take(name.len());
            visit(PackedValue::Bytes(&name), score);
            self.kept_bytes -= name.mem_usage();
            self.read_count += 1;
        }
        let unread =
            zset.rank_where(|score, name| self.is_unread(name.as_bytes(&mut itoa::Buffer::new()), score));
        let (mut members, mut last) = (zset.range(0..unread, true), None);
        while room.is_left() && self.read_count < self.count {
            let (name, score) = members.next().expect("an unread member that is not kept is in the set");
            room.take(name.len());
            if !self.changed.remove(name.as_bytes(&mut itoa::Buffer::new())) {
                visit(name, score);
                self.read_count += 1;
            }
            last = Some((score, name));
        }
        if let Some((score, name)) = last {
            self.last = Some((score, name.to_vec()));
        }
        self.read_count < self.count
    }

    fn is_unread(&self, name: &[u8], score: f64) -> bool {
        self.last.as_ref().is_none_or(|last| compare((score, name), (last.0, &last.1)).is_lt())
    }

    /// Notes that a member has got the score `now`. `before` is its former score, or `None` if it is new.
    #[cold]
    pub(super) fn note_scored(&mut self, name: &[u8], before: Option<f64>, now: f64) {
        if let Some(score) = before.filter(|score| self.is_unread(name, *score))
            && !self.changed.contains(name)
        {
            self.keep(Scored { score, name: ThinBytes::new(name) });
        }
        if self.is_unread(name, now) {
            self.changed.insert(name);
        } else {
            self.changed.remove(name);
        }
    }

    /// Takes a member that has left the set.
    #[cold]
    pub(super) fn take_removed(&mut self, member: Scored) {
        if self.is_unread(&member.name, member.score) && !self.changed.remove(&member.name) {
            self.keep(member);
        }
    }

    fn keep(&mut self, member: Scored) {
        self.kept_bytes += member.name.mem_usage();
        self.kept.push(member);
    }
}
