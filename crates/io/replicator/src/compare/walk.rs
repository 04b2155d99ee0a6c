//! Divides a primary's data into samples, each of which holds its partition only briefly. Clients write in between.

use super::sample::{DataSample, ValuePart, as_hyperloglog, used_databases};
use crate::digest::length;
use redoubt_store::{SLOTS, StreamId, Txn, ValueRef};

/// The work for one sample. Work is counted in bytes to hash, about five of which take a nanosecond.
const SAMPLE_WORK: usize = 1 << 20;
const KEY_WORK: usize = 3000;
const ELEMENT_WORK: usize = 1000;
/// The work for each byte of a value that is serialised first.
const DUMP_WORK: usize = 16;
/// Serialising a value takes up to so many times its memory, on all nodes at the same moment.
const DUMP_MEMORY: u64 = 7;
const HYPERLOGLOG_WORK: usize = 150_000;
/// Keys and members with longer names are only counted.
const NAME_BYTES_MAX: usize = 256 << 10;

/// The place within a large value.
#[derive(Default)]
struct ComparedValue {
    /// An index, the cursor of a scan, or the id of a stream's entry.
    at: (u64, u64),
    /// 0 for the entries of a stream, and then one more than the position of a group.
    group: usize,
    /// Number of parts after which a value that keeps growing is left.
    parts_left: usize,
}

/// The progress of one pass over the data.
#[derive(Default)]
pub struct SampleWalk {
    slot: usize,
    /// The database and the cursor at which the scan of the slot goes on.
    db: usize,
    cursor: u64,
    /// Keys that the scan has found. `within` belongs to the last one.
    found: Vec<(usize, Vec<u8>)>,
    within: Option<ComparedValue>,
    keys: u64,
    skipped: u64,
}

impl SampleWalk {
    /// Returns the number of keys so far, and that of the values among them whose content was left out.
    pub fn counts(&self) -> (u64, u64) {
        (self.keys, self.skipped)
    }

    /// True once all slots have been sampled.
    pub fn is_over(&self) -> bool {
        self.slot == SLOTS
    }

    pub(super) fn next_slot(&self) -> u16 {
        self.slot as u16
    }

    /// Returns the next sample. The partition of `next_slot` is held. Large values that cannot be divided are left out, unless
    /// the pass may take `room` bytes for them and that is enough.
    pub(super) fn next(&mut self, txn: &mut Txn<'_>, room: Option<u64>) -> DataSample {
        let (space, used) = (txn.keyspace(), used_databases(txn));
        let (mut sample, mut work, end) =
            (DataSample::default(), 0, space.slots_of(space.partition_of(self.slot as u16)).end);
        while self.slot < end && work < SAMPLE_WORK {
            let slot = self.slot as u16;
            if space.hidden().has(slot) {
                (self.found, self.within, self.db) = (Vec::new(), None, usize::MAX);
            } else if sample.slots.last() != Some(&slot) {
                sample.slots.push(slot);
            }
            if let Some((db, name)) = self.found.pop() {
                txn.set_db(db);
                let (part, cost) = self.next_part(txn, &name, room);
                work += KEY_WORK + name.len() + cost;
                self.found.extend(self.within.is_some().then(|| (db, name.clone())));
                self.keys += u64::from(self.within.is_none());
                sample.keys.push((db, name, part));
            } else if let Some(&db) = used.iter().find(|db| **db >= self.db) {
                txn.set_db(db);
                self.cursor = txn.walk_slot(
                    slot,
                    if db == self.db { self.cursor } else { 0 },
                    0,
                    |key, _, _| match key.bytes.len() {
                        ..=NAME_BYTES_MAX => self.found.push((db, key.bytes.into())),
                        _ => self.skipped += 1,
                    },
                );
                self.db = db + usize::from(self.cursor == 0);
                work += ELEMENT_WORK / 4;
            } else {
                (self.slot, self.db, self.cursor) = (self.slot + 1, 0, 0);
            }
        }
        sample
    }

    /// Returns the next part of a key and its work. Leaves `within` set if more follow.
    fn next_part(&mut self, txn: &mut Txn<'_>, name: &[u8], room: Option<u64>) -> (ValuePart, usize) {
        let (key, within) = (txn.key(name), self.within.take());
        let (bytes, elements) = (txn.memory_usage(&key).unwrap_or(0), txn.elements(&key).max(1));
        let Some(value) = txn.peek(&key) else { return (ValuePart::Nothing, 0) };
        let (work, units) = match value {
            _ if as_hyperloglog(value).is_some() => (bytes + HYPERLOGLOG_WORK, 1),
            ValueRef::Str(text) => (text.len(), text.len()),
            ValueRef::Extension(_) => (bytes * DUMP_WORK, 1),
            _ => (bytes + elements * ELEMENT_WORK, elements),
        };
        let needed = if matches!(value, ValueRef::Extension(_)) { bytes as u64 * DUMP_MEMORY } else { 0 };
        if work / units.max(1) > 2 * SAMPLE_WORK && room.is_none_or(|room| room < needed) {
            self.skipped += 1;
            return (ValuePart::Nothing, 0);
        }
        if work <= SAMPLE_WORK || units == 1 {
            return (ValuePart::Whole, work);
        }
        let count = (SAMPLE_WORK / (work / units)).max(1);
        let mut cursor =
            within.unwrap_or(ComparedValue { parts_left: 4 * units / count + 4, ..ComparedValue::default() });
        let (part, has_more) = cursor.advance(value, count);
        cursor.parts_left -= 1;
        self.within = Some(cursor).filter(|cursor| has_more && cursor.parts_left > 0);
        (part, SAMPLE_WORK)
    }
}

impl ComparedValue {
    /// Returns the next `count` elements, and true if more follow.
    fn advance(&mut self, value: ValueRef<'_>, count: usize) -> (ValuePart, bool) {
        let from = self.at;
        match value {
            ValueRef::Hash(_) | ValueRef::Set(_) => (self.scan(value, count), self.at.0 != 0),
            ValueRef::Stream(stream) => {
                let (id, group) = (
                    StreamId::new(from.0, from.1),
                    self.group.checked_sub(1).and_then(|at| stream.group_at(at)),
                );
                let next = match group {
                    Some(group) => group.pending_from(id).nth(count).map(|(id, _)| id),
                    None => stream.range(id, StreamId::MAX).nth(count).map(|entry| entry.id),
                };
                self.at = next.map_or((0, 0), |id| (id.ms, id.seq));
                self.group += usize::from(next.is_none());
                self.parts_left += usize::from(next.is_none());
                (
                    ValuePart::Entries { group: group.map(|group| group.name().into()), from, count },
                    self.group <= stream.groups().len(),
                )
            }
            _ => {
                self.at.0 = from.0.saturating_add(count as u64);
                (ValuePart::Range { from: from.0 as usize, count }, self.at.0 < length(value))
            }
        }
    }

    fn scan(&mut self, value: ValueRef<'_>, count: usize) -> ValuePart {
        let mut names = Vec::new();
        loop {
            self.at.0 = match value {
                ValueRef::Hash(hash) => hash.scan_timed(self.at.0, |field, _, _| names.push(field.to_vec())),
                ValueRef::Set(set) => set.scan(self.at.0, 1, |member| names.push(member.to_vec())),
                _ => 0,
            };
            // A flat encoding is scanned at once, and looking each member up in it would take quadratic time.
            if self.at.0 == 0 && names.len() as u64 == length(value) {
                return ValuePart::Whole;
            }
            if self.at.0 == 0 || names.len() >= count {
                names.retain(|name| name.len() <= NAME_BYTES_MAX);
                return ValuePart::Members(names);
            }
        }
    }
}
