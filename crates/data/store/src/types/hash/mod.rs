//! Hash values: packed pairs while small, a table of pairs beyond; both with expiries once a field had one.
//!
//! Conversion follows `hash-max-listpack-entries` and `hash-max-listpack-value`; a table stays one
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/optimization/memory-optimization/>).
//!
//! A field that is due stays until somebody takes it out; reads are told the time and pass it over.

mod cursor;
mod due_items;
mod pair;
mod timed;

pub(crate) use cursor::HashCursor;

use super::cursor_slot::CursorSlot;
use crate::encoding::EncodingLimits;
use crate::member_table::MemberTable;
use crate::packed::{ForwardPacked, PackedValue};
use pair::FieldPair;
use redoubt_datatype::mover::Mover;
use timed::{ExpiryAction, KeepTtl, NEVER, TimedHash, TimedHashRepr, TimedTable, Triples};

/// The Redis hash type: fields with values.
#[derive(Clone, Debug)]
pub struct Hash {
    repr: HashRepr,
    pub(crate) cursor: CursorSlot<HashCursor>,
}

/// The contents of a `Hash` in one of its encodings: a listpack, a hash table, or a form with field expiries.
#[derive(Clone, Debug)]
enum HashRepr {
    /// Encoding "listpack": field, value, field, value...
    Packed(ForwardPacked),
    /// Encoding "hashtable".
    Table(Box<MemberTable<FieldPair>>),
    /// Fields may expire. Once a hash is one of these it stays one.
    Timed(Box<TimedHash>),
}

impl HashRepr {
    /// Returns the pair of a field, unless the hash is packed.
    fn pair(&self, field: &[u8]) -> Option<&FieldPair> {
        match self {
            HashRepr::Table(table) => table.get(field),
            HashRepr::Timed(timed) => timed.pair(field),
            HashRepr::Packed(_) => None,
        }
    }
}

/// A borrowed hash field with its value and its expiry time, if any, in Unix ms.
pub type TimedField<'a> = (PackedValue<'a>, PackedValue<'a>, Option<i64>);

impl Default for Hash {
    fn default() -> Hash {
        Hash::from_packed(ForwardPacked::new())
    }
}

impl Hash {
    /// An empty hash.
    pub fn new() -> Hash {
        Hash::default()
    }

    /// A hash of these pairs: field, value, field, value... No field may be there twice, and the caller has looked at the
    /// limits.
    pub fn from_packed(pairs: ForwardPacked) -> Hash {
        Hash { repr: HashRepr::Packed(pairs), cursor: CursorSlot::default() }
    }

    /// Number of fields, including expired ones that are not removed yet.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.repr {
            HashRepr::Packed(pairs) => pairs.len() / 2,
            HashRepr::Table(table) => table.len(),
            HashRepr::Timed(timed) => timed.len(),
        }
    }

    /// True if there are no fields.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of fields that have not expired at `now_ms`.
    #[inline]
    pub fn live_len(&self, now_ms: i64) -> usize {
        match &self.repr {
            HashRepr::Timed(timed) => timed.len() - timed.due(now_ms),
            _ => self.len(),
        }
    }

    /// Advances a running rehash by a few fields. Reads call this too, so that the rehash finishes.
    #[inline]
    pub(crate) fn settle(&mut self) {
        if let HashRepr::Table(table) = &mut self.repr {
            table.settle();
        }
    }

    /// Name that OBJECT ENCODING answers.
    pub fn encoding(&self) -> &'static str {
        match &self.repr {
            HashRepr::Packed(_) => "listpack",
            HashRepr::Table(_) => "hashtable",
            HashRepr::Timed(timed) => timed.encoding(),
        }
    }

    /// Bytes on the heap; those of a table are estimated from a sample.
    pub fn mem_usage(&self) -> usize {
        match &self.repr {
            HashRepr::Packed(pairs) => pairs.mem_usage(),
            HashRepr::Table(table) => size_of::<MemberTable<FieldPair>>() + table.mem_usage(),
            HashRepr::Timed(timed) => timed.mem_usage(),
        }
    }

    /// Returns the packed form, if the hash has it: field, value, field, value...
    pub fn as_packed(&self) -> Option<&ForwardPacked> {
        match &self.repr {
            HashRepr::Packed(pairs) => Some(pairs),
            _ => None,
        }
    }

    /// Returns the packed form for modification, if the hash has it.
    pub(crate) fn packed_mut(&mut self) -> Option<&mut ForwardPacked> {
        match &mut self.repr {
            HashRepr::Packed(packed) => Some(packed),
            _ => None,
        }
    }

    /// True if the hash is small enough for a linear search.
    pub fn is_compact(&self) -> bool {
        match &self.repr {
            HashRepr::Packed(_) => true,
            HashRepr::Table(_) => false,
            HashRepr::Timed(timed) => matches!(timed.fields, TimedHashRepr::Packed(_)),
        }
    }

    /// Asks the processor for the memory that finding these fields takes.
    pub fn look_ahead(&self, fields: &[&[u8]]) {
        if let HashRepr::Table(table) = &self.repr {
            table.look_ahead(fields);
        }
    }

    /// Value of `field`, unless it is due by `now_ms`.
    #[inline]
    pub fn get(&self, field: &[u8], now_ms: i64) -> Option<PackedValue<'_>> {
        match &self.repr {
            HashRepr::Packed(pairs) => {
                let value = pairs.after(pairs.find(field, 1)?);
                pairs.at(value).map(|(value, _)| value)
            }
            HashRepr::Table(table) => table.get(field).map(|pair| PackedValue::Bytes(pair.value())),
            HashRepr::Timed(timed) => timed.get(field).filter(|(_, at)| *at > now_ms).map(|(value, _)| value),
        }
    }

    /// Returns the value of `field` without a copy, if it is long and has an allocation of its own.
    pub(crate) fn share(&self, field: &[u8]) -> Option<bytes::Bytes> {
        self.repr.pair(field)?.share()
    }

    /// True if `field` exists and has not expired by `now_ms`.
    pub fn contains(&self, field: &[u8], now_ms: i64) -> bool {
        match &self.repr {
            HashRepr::Packed(pairs) => pairs.find(field, 1).is_some(),
            HashRepr::Table(table) => table.contains(field),
            HashRepr::Timed(timed) => timed.get(field).is_some_and(|(_, at)| at > now_ms),
        }
    }

    /// Prepares for `fields` fields given in one call: more than a listpack may hold make it a table at once.
    pub fn reserve(&mut self, fields: usize, limits: &EncodingLimits) {
        if fields <= limits.hash_listpack_entries {
            return;
        }
        match &mut self.repr {
            HashRepr::Packed(_) => self.convert(fields),
            HashRepr::Table(_) => {}
            HashRepr::Timed(timed) => timed.convert(fields),
        }
    }

    /// Sets `field` to `value` and clears its expiry. Returns true if the field is new; an expired one that is still
    /// stored is not.
    #[inline]
    pub fn insert(&mut self, field: &[u8], value: &[u8], limits: &EncodingLimits) -> bool {
        self.set(field, value, KeepTtl::No, limits)
    }

    /// Sets `field` to `value`; its expiry stays. Returns as `insert` does.
    #[inline]
    pub fn insert_keeping(&mut self, field: &[u8], value: &[u8], limits: &EncodingLimits) -> bool {
        self.set(field, value, KeepTtl::Yes, limits)
    }

    /// Tells the cursor of a snapshot, if there is one, that this field is about to change.
    #[inline]
    fn before_change(&mut self, field: &[u8]) {
        if let Some(cursor) = self.cursor.get() {
            cursor.before_change(&self.repr, field);
        }
    }

    #[inline]
    fn set(&mut self, field: &[u8], value: &[u8], keep: KeepTtl, limits: &EncodingLimits) -> bool {
        self.before_change(field);
        let longest = field.len().max(value.len());
        if longest > limits.hash_listpack_value && matches!(self.repr, HashRepr::Packed(_)) {
            self.convert(1);
        }
        match &mut self.repr {
            HashRepr::Packed(pairs) => {
                if let Some(at) = pairs.find(field, 1) {
                    let at = pairs.after(at);
                    pairs.replace_at(at, value);
                    return false;
                }
                pairs.push_back(field);
                pairs.push_back(value);
                if pairs.len() / 2 > limits.hash_listpack_entries {
                    self.convert(0);
                }
                true
            }
            HashRepr::Table(table) => insert_pair(table, field, value),
            HashRepr::Timed(timed) => timed.set(field, value, keep, limits),
        }
    }

    /// Turns packed pairs into a table with room for `extra` more.
    #[cold]
    fn convert(&mut self, extra: usize) {
        let HashRepr::Packed(pairs) = &self.repr else { return };
        let mut table = Box::new(MemberTable::with_capacity(pairs.len() / 2 + extra));
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        let mut texts = pairs.iter();
        while let (Some(field), Some(value)) = (texts.next(), texts.next()) {
            table.insert(FieldPair::new(field.as_bytes(&mut a), value.as_bytes(&mut b)));
        }
        self.repr = HashRepr::Table(table);
    }

    /// Removes `field`. Returns whether it was there.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.before_change(field);
        match &mut self.repr {
            HashRepr::Packed(pairs) => {
                let at = pairs.find(field, 1);
                if let Some(at) = at {
                    pairs.remove_at(at, 2);
                }
                at.is_some()
            }
            HashRepr::Table(table) => table.remove(field).is_some(),
            HashRepr::Timed(timed) => timed.remove(field),
        }
    }

    /// All fields that are not due by `now_ms`, with their values: in order of insertion while packed, then those
    /// that expire soonest first, and in no order beyond.
    pub fn iter(&self, now_ms: i64) -> impl Iterator<Item = (PackedValue<'_>, PackedValue<'_>)> {
        let (packed, table, timed) = match &self.repr {
            HashRepr::Packed(pairs) => (Some(pairs.iter()), None, None),
            HashRepr::Table(table) => (None, Some(table.iter().map(FieldPair::parts)), None),
            HashRepr::Timed(timed) => {
                let live = timed.iter().filter(move |(_, _, at)| *at > now_ms);
                (None, None, Some(live.map(|(field, value, _)| (field, value))))
            }
        };
        let mut packed = packed.into_iter().flatten();
        std::iter::from_fn(move || Some((packed.next()?, packed.next()?)))
            .chain(table.into_iter().flatten())
            .chain(timed.into_iter().flatten())
    }

    /// Visits the same fields as `iter` in the same order, but faster.
    #[inline]
    pub fn visit(&self, now_ms: i64, mut visit: impl FnMut(PackedValue<'_>, PackedValue<'_>)) {
        match &self.repr {
            HashRepr::Packed(pairs) => {
                let mut texts = pairs.iter();
                while let (Some(field), Some(value)) = (texts.next(), texts.next()) {
                    visit(field, value);
                }
            }
            HashRepr::Table(table) => {
                table.iter().map(FieldPair::parts).for_each(|(field, value)| visit(field, value))
            }
            HashRepr::Timed(timed) => timed
                .iter()
                .filter(|(_, _, at)| *at > now_ms)
                .for_each(|(field, value, _)| visit(field, value)),
        }
    }

    /// All fields, due ones included, with their values and expiries.
    pub fn timed_fields(&self) -> impl Iterator<Item = TimedField<'_>> {
        let (plain, timed) = match &self.repr {
            HashRepr::Timed(timed) => (None, Some(timed.iter())),
            _ => (Some(self.iter(NEVER)), None),
        };
        let plain = plain.into_iter().flatten().map(|(field, value)| (field, value, None));
        let timed = timed.into_iter().flatten();
        plain.chain(timed.map(|(field, value, at)| (field, value, (at != NEVER).then_some(at))))
    }

    /// Visits some of the fields that have not expired by `now_ms`. Starts at cursor 0 and is complete when it returns
    /// 0. Fields present throughout are visited, regardless of changes between calls.
    pub fn scan(
        &self,
        cursor: u64,
        now_ms: i64,
        mut visit: impl FnMut(PackedValue<'_>, PackedValue<'_>),
    ) -> u64 {
        match &self.repr {
            HashRepr::Packed(_) => {
                self.visit(now_ms, visit);
                0
            }
            HashRepr::Table(table) => table.scan(cursor, |pair| visit(pair.parts().0, pair.parts().1)),
            HashRepr::Timed(timed) => timed.scan(cursor, |(field, value, at)| {
                if at > now_ms {
                    visit(field, value);
                }
            }),
        }
    }

    /// As `scan`, for all fields, with their expiries.
    pub fn scan_timed(
        &self,
        cursor: u64,
        mut visit: impl FnMut(PackedValue<'_>, PackedValue<'_>, Option<i64>),
    ) -> u64 {
        match &self.repr {
            HashRepr::Timed(timed) => {
                timed.scan(cursor, |(field, value, at)| visit(field, value, (at != NEVER).then_some(at)))
            }
            _ => self.scan(cursor, i64::MIN, |field, value| visit(field, value, None)),
        }
    }

    /// A field, chosen with equal chances from all that are there, and its value.
    pub fn random(&self, rng: &mut fastrand::Rng) -> Option<(PackedValue<'_>, PackedValue<'_>)> {
        match &self.repr {
            HashRepr::Packed(pairs) if pairs.is_empty() => None,
            HashRepr::Packed(pairs) => {
                let (field, value) = pairs.at(pairs.seek(2 * rng.usize(..pairs.len() / 2) as isize)?)?;
                pairs.at(value).map(|(value, _)| (field, value))
            }
            HashRepr::Table(table) => table.random(rng).map(FieldPair::parts),
            HashRepr::Timed(timed) => timed.random(rng),
        }
    }

    // --- expiry of fields ----------------------------------------------------------------------------------------

    /// Converts the hash to the representation that can store field expiries, unless it has that already. This can
    /// change its encoding.
    pub fn make_timed(&mut self) {
        let fields = match &mut self.repr {
            HashRepr::Packed(pairs) => TimedHashRepr::Packed(Triples::from_pairs(pairs)),
            HashRepr::Table(table) => {
                TimedHashRepr::Table(Box::new(TimedTable::new(std::mem::take(&mut **table))))
            }
            HashRepr::Timed(_) => return,
        };
        self.repr = HashRepr::Timed(Box::new(TimedHash::new(fields)));
    }

    /// Expiry of a field, Unix ms: `None` without field (one that is due is there), `Some(None)` without expiry.
    pub fn expiry_of(&self, field: &[u8]) -> Option<Option<i64>> {
        match &self.repr {
            HashRepr::Timed(timed) => timed.get(field).map(|(_, at)| (at != NEVER).then_some(at)),
            _ => self.contains(field, 0).then_some(None),
        }
    }

    /// Gives a field an expiry or takes it off. False if the field is not there.
    pub fn set_expiry(&mut self, field: &[u8], at: Option<i64>) -> bool {
        self.before_change(field);
        if at.is_some() {
            self.make_timed();
        }
        match &mut self.repr {
            HashRepr::Timed(timed) => {
                timed.change(field, |_| ExpiryAction::Expire(at.unwrap_or(NEVER))).is_some()
            }
            _ => self.contains(field, 0),
        }
    }

    /// Sets a field's expiry to `at`, or deletes the field if `remove` is set, provided that `allows` accepts its
    /// current expiry. Returns whether it did, or `None` if the field is missing. Calls `make_timed` first.
    #[inline]
    pub fn change_expiry(
        &mut self,
        field: &[u8],
        at: i64,
        remove: bool,
        allows: impl FnOnce(Option<i64>) -> bool,
    ) -> Option<bool> {
        self.before_change(field);
        self.make_timed();
        let HashRepr::Timed(timed) = &mut self.repr else { return None };
        let fate = timed.change(field, |before| match allows((before != NEVER).then_some(before)) {
            false => ExpiryAction::Stay,
            true if remove => ExpiryAction::Remove,
            true => ExpiryAction::Expire(at),
        });
        fate.map(|fate| fate != ExpiryAction::Stay)
    }

    /// The soonest expiry of a field.
    #[inline]
    pub fn next_expiry(&self) -> Option<i64> {
        match &self.repr {
            HashRepr::Timed(timed) => Some(timed.next_expiry()).filter(|at| *at != NEVER),
            _ => None,
        }
    }

    /// True if a field has expired by `now_ms`.
    #[inline]
    pub fn has_due(&self, now_ms: i64) -> bool {
        match &self.repr {
            HashRepr::Timed(timed) => timed.next_expiry() <= now_ms,
            _ => false,
        }
    }

    /// Removes `field` if it is due by `now_ms`. Returns whether it was.
    pub fn remove_due(&mut self, field: &[u8], now_ms: i64) -> bool {
        let due = self.expiry_of(field).flatten().is_some_and(|at| at <= now_ms);
        due && self.remove(field)
    }

    /// Removes the field with the earliest expiry time and returns its name, if it has expired by `now_ms`.
    pub fn pop_due(&mut self, now_ms: i64) -> Option<Vec<u8>> {
        match &mut self.repr {
            HashRepr::Timed(timed) => timed.pop_due(now_ms, |pair| {
                if let Some(cursor) = self.cursor.get() {
                    cursor.take_removed(pair);
                }
            }),
            _ => None,
        }
    }

    /// Returns the time under which this hash is listed in the keyspace's index of field expiries, if it is listed.
    #[inline]
    pub(crate) fn registered(&self) -> Option<i64> {
        match &self.repr {
            HashRepr::Timed(timed) => Some(timed.registered).filter(|at| *at != NEVER),
            _ => None,
        }
    }

    pub(crate) fn set_registered(&mut self, at: Option<i64>) {
        if let HashRepr::Timed(timed) = &mut self.repr {
            timed.registered = at.unwrap_or(NEVER);
        }
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(crate) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        match &mut self.repr {
            HashRepr::Packed(packed) => {
                packed.defragment(mover);
                false
            }
            HashRepr::Table(table) => {
                if part == 0 {
                    mover.boxed(table);
                }
                table.defragment(part, mover, FieldPair::defragment)
            }
            HashRepr::Timed(timed) => {
                if part == 0 {
                    mover.boxed(timed);
                }
                timed.defragment(part, mover)
            }
        }
    }
}

fn insert_pair(table: &mut MemberTable<FieldPair>, field: &[u8], value: &[u8]) -> bool {
    match table.get_mut(field) {
        Some(pair) => {
            pair.set_value(value);
            false
        }
        None => {
            table.insert(FieldPair::new(field, value));
            true
        }
    }
}

#[cfg(test)]
mod tests;
