//! Hashes whose fields may expire: packed triples while small, a table with an index of expiries beyond.

use super::due_items::{DueItem, DueItems};
use super::pair::{ExpiryKey, FieldPair};
use crate::buckets::HASH_BITS;
use crate::encoding::EncodingLimits;
use crate::member_table::{Member, MemberTable, member_hash};
use crate::packed::{ForwardPacked, Packed, PackedValue, Pos};
use redoubt_datatype::mover::Mover;

/// Expiry of a field that has none: later than any.
pub(super) const NEVER: i64 = i64::MAX;

/// Selects whether a field keeps its expiry when its value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeepTtl {
    /// The expiry is cleared.
    No,
    /// The expiry is kept.
    Yes,
}

/// The action to take on a field after inspecting its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpiryAction {
    /// Nothing.
    Stay,
    /// Remove the field.
    Remove,
    /// Set this expiry; `NEVER` clears it.
    Expire(i64),
}

/// A hash with field expiries, and the time under which the keyspace has registered it for active expiry.
#[derive(Clone, Debug)]
pub(super) struct TimedHash {
    pub(super) fields: TimedHashRepr,
    /// Time under which the keyspace looks after this hash, `NEVER` when it does not.
    pub(super) registered: i64,
}

/// The fields, values and expiries of a `TimedHash`: a listpack while it is small, a hash table beyond.
#[derive(Clone, Debug)]
pub(super) enum TimedHashRepr {
    /// Encoding "listpackex".
    Packed(Triples),
    /// Encoding "hashtable".
    Table(Box<TimedTable>),
}

/// The listpack of a small hash with field expiries: (field, value, expiry) triples, the soonest expiry first. Fields
/// without expiry (stored as 0) come last, in order of arrival.
#[derive(Clone, Debug)]
pub(super) struct Triples(Packed);

/// A borrowed hash field with its value and its expiry time (`NEVER` if it has none).
pub(super) type Triple<'a> = (PackedValue<'a>, PackedValue<'a>, i64);

fn read_expiry(value: PackedValue<'_>) -> i64 {
    value.as_int().filter(|at| *at != 0).unwrap_or(NEVER)
}

fn expiry_text(at: i64, buffer: &mut itoa::Buffer) -> &[u8] {
    if at == NEVER { b"0" } else { buffer.format(at).as_bytes() }
}

impl Triples {
    /// Converts packed field-value pairs to triples of field, value and expiry, with no expiry set.
    pub(super) fn from_pairs(pairs: &ForwardPacked) -> Triples {
        let mut triples = Packed::new();
        let mut buffer = itoa::Buffer::new();
        for (index, text) in pairs.iter().enumerate() {
            triples.push_back(text.as_bytes(&mut buffer));
            if index % 2 == 1 {
                triples.push_back(b"0");
            }
        }
        Triples(triples)
    }

    fn len(&self) -> usize {
        self.0.len() / 3
    }

    fn triple_at(&self, pos: Pos) -> Option<(Triple<'_>, Pos)> {
        let (field, pos) = self.0.at(pos)?;
        let (value, pos) = self.0.at(pos)?;
        let (at, pos) = self.0.at(pos)?;
        Some(((field, value, read_expiry(at)), pos))
    }

    fn find(&self, field: &[u8]) -> Option<Pos> {
        self.0.find(field, 2)
    }

    fn get(&self, field: &[u8]) -> Option<Triple<'_>> {
        self.triple_at(self.find(field)?).map(|(triple, _)| triple)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Triple<'_>> {
        let mut pos = self.0.first();
        std::iter::from_fn(move || {
            let (triple, next) = self.triple_at(pos)?;
            pos = next;
            Some(triple)
        })
    }

    /// Returns the position of the first triple at or after `pos` that does not expire before `at`, or the end.
    fn place_of(&self, at: i64, mut pos: Pos) -> Pos {
        while pos < self.0.end() {
            let expiry = self.0.after(self.0.after(pos));
            match self.0.at(expiry) {
                Some((value, next)) if read_expiry(value) < at => pos = next,
                _ => break,
            }
        }
        pos
    }

    /// Adds a field that is not there: before those that do not expire sooner.
    fn add(&mut self, field: &[u8], value: &[u8], at: i64) {
        let mut pos = self.0.first();
        if at == NEVER {
            pos = self.0.end();
        }
        pos = self.place_of(at, pos);
        let mut buffer = itoa::Buffer::new();
        let expiry = expiry_text(at, &mut buffer);
        if pos >= self.0.end() {
            [field, value, expiry].into_iter().for_each(|text| self.0.push_back(text));
        } else {
            // Each goes before the one inserted last.
            [expiry, value, field].into_iter().for_each(|text| self.0.insert_at(pos, text));
        }
    }

    /// Sets a field. Returns whether it is new.
    fn set(&mut self, field: &[u8], value: &[u8], keep: KeepTtl) -> bool {
        let Some(pos) = self.find(field) else {
            self.add(field, value, NEVER);
            return true;
        };
        let expires = self.triple_at(pos).is_some_and(|((_, _, at), _)| at != NEVER);
        if expires && keep == KeepTtl::No {
            self.0.remove_at(pos, 3);
            self.add(field, value, NEVER);
        } else {
            let value_pos = self.0.after(pos);
            self.0.replace_at(value_pos, value);
        }
        false
    }

    /// Passes the field's expiry to `decide` and applies the returned action.
    fn change(&mut self, field: &[u8], decide: impl FnOnce(i64) -> ExpiryAction) -> Option<ExpiryAction> {
        let pos = self.find(field)?;
        let ((_, _, before), next) = self.triple_at(pos)?;
        let fate = decide(before);
        match fate {
            ExpiryAction::Stay => {}
            ExpiryAction::Remove => self.remove_at(pos),
            ExpiryAction::Expire(at) => self.set_expiry(pos, next, before, at),
        }
        Some(fate)
    }

    /// Changes the expiry of the triple between `pos` and `next` from `before` to `at`, and moves it to keep the order
    /// by expiry.
    fn set_expiry(&mut self, pos: Pos, next: Pos, before: i64, at: i64) {
        let from = if at == NEVER {
            self.0.end()
        } else if at > before {
            next
        } else {
            self.0.first()
        };
        let to = self.place_of(at, from);
        let pos = self.0.move_before(pos, next, to);
        let expiry = self.0.after(self.0.after(pos));
        self.0.replace_at(expiry, expiry_text(at, &mut itoa::Buffer::new()));
    }

    fn remove(&mut self, field: &[u8]) -> bool {
        self.find(field).map(|pos| self.remove_at(pos)).is_some()
    }

    /// Removes a triple, and the room that it took. Triples never go back into their entry, as other small collections do.
    fn remove_at(&mut self, pos: Pos) {
        self.0.remove_at(pos, 3);
        if self.0.byte_len() < self.0.mem_usage() * 3 / 4 {
            self.0.shrink();
        }
    }

    fn first(&self) -> Option<Triple<'_>> {
        self.triple_at(self.0.first()).map(|(triple, _)| triple)
    }
}

/// A hash table of fields, with an index of the expiring ones by time.
#[derive(Clone, Debug, Default)]
pub(super) struct TimedTable {
    pub(super) pairs: MemberTable<FieldPair>,
    due: DueFields,
}

/// The expiring fields of a table by time. Each item has a field's time, and then the number of its ticket above those bits of its
/// hash by which the table finds it.
#[derive(Clone, Debug, Default)]
struct DueFields {
    items: DueItems,
    next_number: u32,
}

impl DueFields {
    fn item(ticket: ExpiryKey, field: &[u8]) -> DueItem {
        (ticket.at, u64::from(ticket.number) << HASH_BITS | member_hash(field) & ((1 << HASH_BITS) - 1))
    }

    /// Adds a field for the time `at`, and returns its ticket.
    fn add(&mut self, field: &[u8], at: i64) -> ExpiryKey {
        loop {
            self.next_number = (self.next_number + 1) % (1 << (u64::BITS - HASH_BITS));
            let ticket = ExpiryKey { at, number: self.next_number };
            // The counter may have gone round.
            if self.items.insert(DueFields::item(ticket, field)) {
                return ticket;
            }
        }
    }

    /// Removes the field of a pair, if that has an expiry.
    fn remove(&mut self, pair: &FieldPair) {
        if let Some(ticket) = pair.ticket() {
            let was_there = self.items.remove(DueFields::item(ticket, pair.key()));
            assert!(was_there, "each ticket has its item");
        }
    }
}

impl TimedTable {
    pub(super) fn new(pairs: MemberTable<FieldPair>) -> TimedTable {
        TimedTable { pairs, ..TimedTable::default() }
    }

    fn set(&mut self, field: &[u8], value: &[u8], keep: KeepTtl) -> bool {
        match self.pairs.get_mut(field) {
            Some(pair) => {
                if pair.ticket().is_some() && keep == KeepTtl::No {
                    self.due.remove(pair);
                    *pair = FieldPair::new(field, value);
                } else {
                    pair.set_value(value);
                }
                false
            }
            None => {
                self.pairs.insert(FieldPair::new(field, value));
                true
            }
        }
    }

    /// Passes the field's expiry to `decide` and applies the returned action.
    fn change(&mut self, field: &[u8], decide: impl FnOnce(i64) -> ExpiryAction) -> Option<ExpiryAction> {
        let pair = self.pairs.get_mut(field)?;
        let before = expiry_of(pair);
        let fate = decide(before);
        match fate {
            ExpiryAction::Expire(at) if at != before => {
                self.due.remove(pair);
                pair.set_ticket((at != NEVER).then(|| self.due.add(field, at)));
            }
            ExpiryAction::Stay | ExpiryAction::Expire(_) => {}
            ExpiryAction::Remove => drop(self.remove(field)),
        }
        Some(fate)
    }

    fn remove(&mut self, field: &[u8]) -> bool {
        self.pairs.remove(field).map(|pair| self.due.remove(&pair)).is_some()
    }

    fn pop_due(&mut self, now_ms: i64) -> Option<FieldPair> {
        let item = self.due.items.first().filter(|(at, _)| *at <= now_ms)?;
        self.due.items.remove(item);
        let is_its_pair = |pair: &FieldPair| {
            pair.ticket().is_some_and(|ticket| DueFields::item(ticket, pair.key()) == item)
        };
        self.pairs.remove_where(item.1, is_its_pair)
    }

    fn mem_usage(&self) -> usize {
        size_of::<TimedTable>() + self.pairs.mem_usage() + self.due.items.mem_usage()
    }
}

fn expiry_of(pair: &FieldPair) -> i64 {
    pair.ticket().map_or(NEVER, |ticket| ticket.at)
}

fn triple_of(pair: &FieldPair) -> Triple<'_> {
    let (field, value) = pair.parts();
    (field, value, expiry_of(pair))
}

impl TimedHash {
    pub(super) fn new(fields: TimedHashRepr) -> TimedHash {
        TimedHash { fields, registered: NEVER }
    }

    pub(super) fn len(&self) -> usize {
        match &self.fields {
            TimedHashRepr::Packed(triples) => triples.len(),
            TimedHashRepr::Table(table) => table.pairs.len(),
        }
    }

    /// Returns the pair of a field, unless the hash is packed.
    pub(super) fn pair(&self, field: &[u8]) -> Option<&FieldPair> {
        match &self.fields {
            TimedHashRepr::Packed(_) => None,
            TimedHashRepr::Table(table) => table.pairs.get(field),
        }
    }

    pub(super) fn encoding(&self) -> &'static str {
        match &self.fields {
            TimedHashRepr::Packed(_) => "listpackex",
            TimedHashRepr::Table(_) => "hashtable",
        }
    }

    pub(super) fn mem_usage(&self) -> usize {
        size_of::<TimedHash>()
            + match &self.fields {
                TimedHashRepr::Packed(triples) => triples.0.mem_usage(),
                TimedHashRepr::Table(table) => table.mem_usage(),
            }
    }

    /// Value and expiry of a field.
    #[inline]
    pub(super) fn get(&self, field: &[u8]) -> Option<(PackedValue<'_>, i64)> {
        match &self.fields {
            TimedHashRepr::Packed(triples) => triples.get(field).map(|(_, value, at)| (value, at)),
            TimedHashRepr::Table(table) => {
                table.pairs.get(field).map(|pair| (PackedValue::Bytes(pair.value()), expiry_of(pair)))
            }
        }
    }

    pub(super) fn set(&mut self, field: &[u8], value: &[u8], keep: KeepTtl, limits: &EncodingLimits) -> bool {
        let longest = field.len().max(value.len());
        if longest > limits.hash_listpack_value {
            self.convert(1);
        }
        match &mut self.fields {
            TimedHashRepr::Packed(triples) => {
                let added = triples.set(field, value, keep);
                if triples.len() > limits.hash_listpack_entries {
                    self.convert(0);
                }
                added
            }
            TimedHashRepr::Table(table) => table.set(field, value, keep),
        }
    }

    /// Turns triples into a table with room for `extra` more.
    #[cold]
    pub(super) fn convert(&mut self, extra: usize) {
        let TimedHashRepr::Packed(triples) = &self.fields else { return };
        let mut table = Box::new(TimedTable::new(MemberTable::with_capacity(triples.len() + extra)));
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        for (field, value, at) in triples.iter() {
            let field = field.as_bytes(&mut a);
            let ticket = (at != NEVER).then(|| table.due.add(field, at));
            table.pairs.insert(FieldPair::with_ticket(field, value.as_bytes(&mut b), ticket));
        }
        self.fields = TimedHashRepr::Table(table);
    }

    /// Passes the field's expiry to `decide` and applies the returned action; `None` if the field is missing.
    #[inline]
    pub(super) fn change(
        &mut self,
        field: &[u8],
        decide: impl FnOnce(i64) -> ExpiryAction,
    ) -> Option<ExpiryAction> {
        match &mut self.fields {
            TimedHashRepr::Packed(triples) => triples.change(field, decide),
            TimedHashRepr::Table(table) => table.change(field, decide),
        }
    }

    pub(super) fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.fields {
            TimedHashRepr::Packed(triples) => triples.remove(field),
            TimedHashRepr::Table(table) => table.remove(field),
        }
    }

    /// The soonest expiry, `NEVER` without.
    #[inline]
    pub(super) fn next_expiry(&self) -> i64 {
        match &self.fields {
            TimedHashRepr::Packed(triples) => triples.first().map_or(NEVER, |(_, _, at)| at),
            TimedHashRepr::Table(table) => table.due.items.first().map_or(NEVER, |(at, _)| at),
        }
    }

    /// Number of fields due by `now_ms`.
    pub(super) fn due(&self, now_ms: i64) -> usize {
        match &self.fields {
            TimedHashRepr::Packed(triples) => triples.iter().take_while(|(_, _, at)| *at <= now_ms).count(),
            TimedHashRepr::Table(table) => table.due.items.count_due(now_ms),
        }
    }

    /// Takes out a field that is due by `now_ms`, the soonest first, and returns its name. `dispose` gets the pair of a table.
    pub(super) fn pop_due(&mut self, now_ms: i64, dispose: impl FnOnce(FieldPair)) -> Option<Vec<u8>> {
        match &mut self.fields {
            TimedHashRepr::Packed(triples) => {
                let field = triples.first().filter(|(_, _, at)| *at <= now_ms)?.0.to_vec();
                triples.remove_at(triples.0.first());
                Some(field)
            }
            TimedHashRepr::Table(table) => {
                let pair = table.pop_due(now_ms)?;
                let field = pair.key().to_vec();
                dispose(pair);
                Some(field)
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Triple<'_>> {
        let (packed, table) = match &self.fields {
            TimedHashRepr::Packed(triples) => (Some(triples.iter()), None),
            TimedHashRepr::Table(table) => (None, Some(table.pairs.iter().map(triple_of))),
        };
        packed.into_iter().flatten().chain(table.into_iter().flatten())
    }

    pub(super) fn scan(&self, cursor: u64, mut visit: impl FnMut(Triple<'_>)) -> u64 {
        match &self.fields {
            TimedHashRepr::Packed(triples) => {
                triples.iter().for_each(visit);
                0
            }
            TimedHashRepr::Table(table) => table.pairs.scan(cursor, |pair| visit(triple_of(pair))),
        }
    }

    pub(super) fn random(&self, rng: &mut fastrand::Rng) -> Option<(PackedValue<'_>, PackedValue<'_>)> {
        match &self.fields {
            TimedHashRepr::Packed(triples) if triples.len() == 0 => None,
            TimedHashRepr::Packed(triples) => {
                let pos = triples.0.seek(3 * rng.usize(..triples.len()) as isize)?;
                triples.triple_at(pos).map(|((field, value, _), _)| (field, value))
            }
            TimedHashRepr::Table(table) => table.pairs.random(rng).map(FieldPair::parts),
        }
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(super) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        match &mut self.fields {
            TimedHashRepr::Packed(triples) => {
                triples.0.defragment(mover);
                false
            }
            TimedHashRepr::Table(table) => {
                if part == 0 {
                    mover.boxed(table);
                }
                table.pairs.defragment(part, mover, FieldPair::defragment)
            }
        }
    }
}
