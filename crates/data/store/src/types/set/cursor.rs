//! Reads a set member by member as it was when the reading began, while commands go on changing it.
//!
//! The members of a table have the positions from 0 to its length, and the cursor reads them from the highest down. A new member gets
//! the next higher position, so the cursor never comes to it. A removal moves the last member into the hole. The cursor keeps
//! the removed member if that was unread, and skips the hole if the member that now fills it is new or has been read.

use super::Set;
use crate::packed::PackedValue;
use crate::thin::ThinBytes;
use crate::types::cursor_slot::{PartRoom, tree_item_bytes};
use std::collections::BTreeSet;

/// The progress of reading a set, with the unread members that commands have removed.
pub(crate) struct SetCursor {
    /// Number of members at the beginning.
    pub(crate) count: usize,
    /// The positions below this one are unread, except for those in `skipped`.
    unread_below: usize,
    skipped: BTreeSet<usize>,
    kept: Vec<ThinBytes>,
    kept_bytes: usize,
}

impl SetCursor {
    pub(crate) fn new(set: &Set) -> SetCursor {
        let count = set.len();
        SetCursor { count, unread_below: count, skipped: BTreeSet::new(), kept: Vec::new(), kept_bytes: 0 }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.kept_bytes
            + self.kept.capacity() * size_of::<ThinBytes>()
            + self.skipped.len() * tree_item_bytes::<usize>()
    }

    /// Visits the members of the next part. Returns true if more follow.
    pub(crate) fn read(&mut self, set: &Set, mut visit: impl FnMut(PackedValue<'_>)) -> bool {
        if self.unread_below > 0 && !set.is_table() {
            // The flat encodings are small, and the order of their members shows in replies.
            set.iter().for_each(&mut visit);
            self.unread_below = 0;
        }
        let mut room = PartRoom::new();
        while room.is_left() {
            if let Some(member) = self.kept.pop() {
                room.take(member.len());
                visit(PackedValue::Bytes(&member));
                self.kept_bytes -= member.mem_usage();
                continue;
            }
            let Some(at) = self.unread_below.checked_sub(1) else { break };
            self.unread_below = at;
            let member = (!self.skipped.remove(&at)).then(|| set.nth(at).expect("it is below the length"));
            room.take(member.map_or(0, |member| member.len()));
            member.into_iter().for_each(&mut visit);
        }
        self.unread_below > 0 || !self.kept.is_empty()
    }

    /// Takes the member that was removed from position `at`, which the member from position `last` has taken.
    #[cold]
    pub(super) fn take_removed(&mut self, member: ThinBytes, at: usize, last: usize) {
        let is_unread = |at: usize| at < self.unread_below && !self.skipped.contains(&at);
        let (was_unread, is_last_unread) = (is_unread(at), is_unread(last));
        if is_last_unread {
            self.skipped.remove(&at);
        } else if at < self.unread_below {
            self.skipped.insert(at);
        }
        self.skipped.remove(&last);
        self.unread_below = self.unread_below.min(last);
        if was_unread {
            self.kept_bytes += member.mem_usage();
            self.kept.push(member);
        }
    }
}
