//! Reads a hash field by field as it was when the reading began, while commands go on changing it.
//!
//! The cursor scans the table as HSCAN does. That order depends only on the hash of a field's name, so a resize does not disturb it, and
//! the name alone tells whether a field has been read. Before a command changes an unread field, the cursor keeps the field as it
//! is, and notes the name so that the scan skips it later. The invariant: an unread field of the table is in `changed` exactly if it
//! is new or has changed.

use super::pair::FieldPair;
use super::{Hash, HashRepr, TimedField};
use crate::member_table::{Member, member_hash};
use crate::types::changed_names::ChangedNames;
use crate::types::cursor_slot::PartRoom;

/// The progress of reading a hash, with the unread fields that commands have changed or removed.
pub(crate) struct HashCursor {
    /// Number of fields at the beginning.
    pub(crate) count: usize,
    /// The soonest expiry of a field at the beginning.
    pub(crate) soonest_expiry: Option<i64>,
    read_count: usize,
    /// The cursor of the scan; `None` at its end.
    next: Option<u64>,
    changed: ChangedNames,
    kept: Vec<FieldPair>,
    kept_bytes: usize,
}

/// True if a scan has yet to visit this field when it goes on from `cursor`. It counts in reversed bits.
fn is_ahead(field: &[u8], cursor: u64) -> bool {
    member_hash(field).reverse_bits() >= cursor.reverse_bits()
}

impl HashCursor {
    pub(crate) fn new(hash: &Hash) -> HashCursor {
        HashCursor {
            count: hash.len(),
            soonest_expiry: hash.next_expiry(),
            read_count: 0,
            next: Some(0),
            changed: ChangedNames::default(),
            kept: Vec::new(),
            kept_bytes: 0,
        }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.kept_bytes + self.kept.capacity() * size_of::<FieldPair>() + self.changed.memory()
    }

    /// Visits the fields of the next part. Returns true if more follow.
    pub(crate) fn read(&mut self, hash: &Hash, mut visit: impl FnMut(TimedField<'_>)) -> bool {
        let (mut room, mut digits) = (PartRoom::new(), itoa::Buffer::new());
        while room.is_left() && self.read_count < self.count {
            if let Some(pair) = self.kept.pop() {
                let (field, value) = pair.parts();
                room.take(field.len() + value.len());
                visit((field, value, pair.ticket().map(|ticket| ticket.at)));
                self.kept_bytes -= pair.mem_usage();
                self.read_count += 1;
                continue;
            }
            let from = self.next.expect("an unread field that is not kept is in the table");
            room.take(0);
            let next = hash.scan_timed(from, |field, value, expiry| {
                let name = field.as_bytes(&mut digits);
                // After the table has shrunk, a bucket also has fields that were read.
                if is_ahead(name, from) && !self.changed.remove(name) {
                    room.take(name.len() + value.len());
                    visit((field, value, expiry));
                    self.read_count += 1;
                }
            });
            self.next = (next != 0).then_some(next);
        }
        assert!(self.read_count <= self.count, "each field is read once");
        self.read_count < self.count
    }

    fn is_unread(&self, field: &[u8]) -> bool {
        self.next.is_some_and(|next| is_ahead(field, next))
    }

    /// Notes that this field is about to be set, changed or removed.
    #[cold]
    pub(super) fn before_change(&mut self, hash: &HashRepr, field: &[u8]) {
        if self.is_unread(field)
            && self.changed.insert(field)
            && let Some(pair) = hash.pair(field)
        {
            self.keep(pair.share_or_copy());
        }
    }

    /// Takes a field that has left the table without a call of `before_change`.
    #[cold]
    pub(super) fn take_removed(&mut self, pair: FieldPair) {
        if self.is_unread(pair.key()) && !self.changed.remove(pair.key()) {
            self.keep(pair);
        }
    }

    fn keep(&mut self, pair: FieldPair) {
        self.kept_bytes += pair.mem_usage();
        self.kept.push(pair);
    }
}
