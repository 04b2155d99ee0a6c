//! Set values: sorted integers, a flat listpack, or a hash table.
//!
//! Which encoding holds what: <https://redis.io/docs/latest/commands/object-encoding/>; small sets of texts are
//! listpacks as from Redis 7.2 on.
//!
//! A member that is due stays until somebody takes it out: a transaction does so before it hands out the set.

mod cursor;

pub(crate) use cursor::SetCursor;

use super::cursor_slot::CursorSlot;
use super::deadlines::MemberExpiries;
use super::intset::IntSet;
use super::numbered::NumberedMembers;
use crate::EncodingLimits;
use crate::number::parse_i64;
use crate::packed::{self, ForwardPacked, PackedValue};
use crate::thin::ThinBytes;
use redoubt_datatype::mover::Mover;

/// The Redis set type: unique strings, which may have expiry times of their own.
#[derive(Clone)]
pub struct Set {
    repr: SetRepr,
}

/// The members of a `Set` in one of its encodings: an intset, a listpack, a hash table, or one of these with expiries.
#[derive(Clone)]
enum SetRepr {
    Ints(IntSet),
    Packed(ForwardPacked),
    /// With the place for the cursor of a snapshot, which would make `Set` larger if it stood there.
    Table(Box<NumberedMembers<ThinBytes>>, CursorSlot<SetCursor>),
    /// Members may expire. Once a set is one of these it stays one.
    Timed(Box<TimedSet>),
}

/// A set whose members may expire: the members in any other encoding, and their expiry times.
#[derive(Clone)]
struct TimedSet {
    members: Set,
    deadlines: MemberExpiries,
}

impl Default for Set {
    fn default() -> Set {
        Set::from_ints(IntSet::new())
    }
}

impl Set {
    /// An empty value.
    pub fn new() -> Set {
        Set::default()
    }

    /// A set of these members. None may be there twice, and the caller has looked at the limits.
    pub fn from_packed(members: ForwardPacked) -> Set {
        Set { repr: SetRepr::Packed(members) }
    }

    pub(crate) fn from_ints(ints: IntSet) -> Set {
        Set { repr: SetRepr::Ints(ints) }
    }

    /// Returns the packed form, if the set has it.
    pub(crate) fn as_packed(&self) -> Option<&ForwardPacked> {
        match &self.repr {
            SetRepr::Packed(packed) => Some(packed),
            _ => None,
        }
    }

    /// Returns the intset, if the set has that encoding.
    pub(crate) fn as_ints(&self) -> Option<&IntSet> {
        match &self.repr {
            SetRepr::Ints(ints) => Some(ints),
            _ => None,
        }
    }

    /// Takes the buffer out of an intset, leaving the set empty. Returns `None` for other encodings.
    pub(crate) fn take_ints(&mut self) -> Option<Vec<u8>> {
        match &mut self.repr {
            SetRepr::Ints(ints) => Some(std::mem::replace(ints, IntSet::new()).into_vec()),
            _ => None,
        }
    }

    /// Returns mutable access to the packed members, or `None` if the set has another encoding.
    pub(crate) fn packed_mut(&mut self) -> Option<&mut ForwardPacked> {
        match &mut self.repr {
            SetRepr::Packed(packed) => Some(packed),
            _ => None,
        }
    }

    /// Releases the spare capacity of a flat encoding.
    pub(crate) fn shrink(&mut self) {
        match &mut self.repr {
            SetRepr::Ints(ints) => ints.shrink(),
            SetRepr::Packed(packed) => packed.shrink(),
            SetRepr::Timed(timed) => timed.members.shrink(),
            SetRepr::Table(..) => {}
        }
    }

    /// True if the members are in a hash table.
    pub(crate) fn is_table(&self) -> bool {
        match &self.repr {
            SetRepr::Timed(timed) => timed.members.is_table(),
            other => matches!(other, SetRepr::Table(..)),
        }
    }

    /// Returns the place for the cursor of a snapshot, if the members are in a hash table.
    pub(crate) fn cursor_slot(&mut self) -> Option<&mut CursorSlot<SetCursor>> {
        match &mut self.repr {
            SetRepr::Table(_, cursor) => Some(cursor),
            SetRepr::Timed(timed) => timed.members.cursor_slot(),
            SetRepr::Ints(_) | SetRepr::Packed(_) => None,
        }
    }

    /// True if a cursor relies on the table, so that the encoding must stay.
    fn has_cursor(&mut self) -> bool {
        self.cursor_slot().is_some_and(|slot| slot.get().is_some())
    }

    /// Number of members.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.repr {
            SetRepr::Ints(ints) => ints.len(),
            SetRepr::Packed(packed) => packed.len(),
            SetRepr::Table(table, _) => table.len(),
            SetRepr::Timed(timed) => timed.members.len(),
        }
    }

    /// True if there are no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Name that OBJECT ENCODING answers.
    pub fn encoding(&self) -> &'static str {
        match &self.repr {
            SetRepr::Ints(_) => "intset",
            SetRepr::Packed(_) => "listpack",
            SetRepr::Table(..) => "hashtable",
            SetRepr::Timed(timed) => timed.members.encoding(),
        }
    }

    /// Chooses the encoding of a set that is empty but about to get `expected` members, the first being `first`.
    pub fn prepare(&mut self, first: &[u8], expected: usize, limits: &EncodingLimits) {
        if !self.is_empty() || self.has_cursor() {
            return;
        }
        self.repr = if parse_i64(first).is_some() && expected <= limits.set_intset_entries {
            SetRepr::Ints(IntSet::new())
        } else if expected <= limits.set_listpack_entries {
            SetRepr::Packed(ForwardPacked::new())
        } else {
            SetRepr::Table(Box::new(NumberedMembers::new()), CursorSlot::default())
        };
    }

    /// Asks the processor for the memory that finding these members takes.
    pub fn look_ahead(&self, members: &[&[u8]]) {
        match &self.repr {
            SetRepr::Table(table, _) => table.look_ahead(members),
            SetRepr::Timed(timed) => timed.members.look_ahead(members),
            SetRepr::Ints(_) | SetRepr::Packed(_) => {}
        }
    }

    /// True if `member` is in the set.
    #[inline]
    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.repr {
            SetRepr::Ints(ints) => parse_i64(member).is_some_and(|value| ints.contains(value)),
            SetRepr::Packed(packed) => packed.find(member, 0).is_some(),
            SetRepr::Table(table, _) => table.find(member).is_some(),
            SetRepr::Timed(timed) => timed.members.contains(member),
        }
    }

    /// Adds a member; false if it was there, whose expiry stays.
    pub fn insert(&mut self, member: &[u8], limits: &EncodingLimits) -> bool {
        match &mut self.repr {
            SetRepr::Ints(ints) => match parse_i64(member) {
                Some(value) => {
                    let added = ints.insert(value);
                    if ints.len() > limits.set_intset_entries {
                        self.become_table();
                    }
                    added
                }
                None => {
                    self.leave_ints(member, limits);
                    self.insert(member, limits)
                }
            },
            SetRepr::Packed(packed) => {
                if packed.find(member, 0).is_some() {
                    return false;
                }
                if packed.len() < limits.set_listpack_entries && member.len() <= limits.set_listpack_value {
                    packed.push_back(member);
                    return true;
                }
                self.become_table();
                self.insert(member, limits)
            }
            SetRepr::Table(table, _) => table.find_or_push(member, || ThinBytes::new(member)).1,
            SetRepr::Timed(timed) => timed.members.insert(member, limits),
        }
    }

    /// Converts an intset to a listpack, or to a table if adding `member` would exceed the listpack limits. Does not add it.
    fn leave_ints(&mut self, member: &[u8], limits: &EncodingLimits) {
        let SetRepr::Ints(ints) = &self.repr else { return };
        let mut buffer = itoa::Buffer::new();
        let mut digits = |at: usize| ints.get(at).map_or(0, |value| buffer.format(value).len());
        let longest = digits(0).max(digits(ints.len().saturating_sub(1))).max(member.len());
        if ints.len() >= limits.set_listpack_entries || longest > limits.set_listpack_value {
            return self.become_table();
        }
        let mut packed = ForwardPacked::new();
        for value in ints.iter() {
            packed.push_back(itoa::Buffer::new().format(value).as_bytes());
        }
        self.repr = SetRepr::Packed(packed);
    }

    fn become_table(&mut self) {
        let mut table = Box::new(NumberedMembers::new());
        let mut buffer = itoa::Buffer::new();
        for member in self.iter() {
            table.push(ThinBytes::new(member.as_bytes(&mut buffer)));
        }
        self.repr = SetRepr::Table(table, CursorSlot::default());
    }

    /// Takes a member out; false if it was not there.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.repr {
            SetRepr::Ints(ints) => parse_i64(member).is_some_and(|value| ints.remove(value)),
            SetRepr::Packed(packed) => {
                let found = packed.find(member, 0);
                if let Some(pos) = found {
                    packed.remove_at(pos, 1);
                }
                found.is_some()
            }
            SetRepr::Table(table, cursor) => {
                let found = table.find(member);
                if let Some(id) = found {
                    remove_at(table, id, cursor);
                }
                found.is_some()
            }
            SetRepr::Timed(timed) => {
                timed.deadlines.set(member, None);
                timed.members.remove(member)
            }
        }
    }

    /// Takes out the member at a position below the length.
    pub fn take(&mut self, at: usize) -> Option<Vec<u8>> {
        let member = self.nth(at)?.to_vec();
        match &mut self.repr {
            SetRepr::Table(table, cursor) => remove_at(table, at as u32, cursor),
            _ => drop(self.remove(&member)),
        }
        Some(member)
    }

    /// Prefetches the memory needed to remove the members at these positions in turn, after one more removal.
    pub fn look_ahead_at(&self, next: [usize; 3]) {
        if let SetRepr::Timed(timed) = &self.repr {
            timed.members.look_ahead_at(next);
        } else if let SetRepr::Table(table, _) = &self.repr
            && next.iter().all(|at| *at < table.len())
        {
            table.look_ahead_swaps(next.map(|at| at as u32));
        }
    }

    /// The member at a position below the length; positions hold until the set changes. A uniformly random position
    /// is a uniformly random member. Source: <https://redis.io/docs/latest/commands/srandmember/>
    pub fn nth(&self, at: usize) -> Option<PackedValue<'_>> {
        match &self.repr {
            SetRepr::Ints(ints) => ints.get(at).map(PackedValue::Int),
            SetRepr::Packed(packed) => isize::try_from(at).ok().and_then(|at| packed.get(at)),
            SetRepr::Table(table, _) if at < table.len() => Some(PackedValue::Bytes(table.get(at as u32))),
            SetRepr::Table(..) => None,
            SetRepr::Timed(timed) => timed.members.nth(at),
        }
    }

    /// Members: ascending integers, listpacks as they were added, tables in no order.
    pub fn iter(&self) -> Iter<'_> {
        Iter {
            kind: match &self.repr {
                SetRepr::Ints(ints) => SetIterRepr::Ints(ints, 0),
                SetRepr::Packed(packed) => SetIterRepr::Packed(packed.iter()),
                SetRepr::Table(table, _) => SetIterRepr::Table(table, 0),
                SetRepr::Timed(timed) => return timed.members.iter(),
            },
        }
    }

    /// Visits some members from `cursor` (0 begins) on and returns the next cursor, 0 at the end. Compact encodings
    /// are visited whole, tables `count` members at a time; every member that is there all along is visited.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(PackedValue<'_>)) -> u64 {
        match &self.repr {
            SetRepr::Table(table, _) => table.scan(cursor, count, |member| visit(PackedValue::Bytes(member))),
            SetRepr::Timed(timed) => timed.members.scan(cursor, count, visit),
            _ => {
                self.iter().for_each(visit);
                0
            }
        }
    }

    /// Makes a set of nothing but integers an intset, if it is not too large for one, as results of SINTERSTORE and its kin are.
    pub fn compact_ints(&mut self, limits: &EncodingLimits) {
        if matches!(self.repr, SetRepr::Ints(_) | SetRepr::Timed(_))
            || self.len() > limits.set_intset_entries
            || self.has_cursor()
        {
            return;
        }
        let mut ints = IntSet::new();
        let mut buffer = itoa::Buffer::new();
        for member in self.iter() {
            let Some(value) = parse_i64(member.as_bytes(&mut buffer)) else { return };
            ints.insert(value);
        }
        self.repr = SetRepr::Ints(ints);
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        self.mem_estimate(usize::MAX)
    }

    /// As `mem_usage`, estimated from this many parts where there are more.
    pub(crate) fn mem_estimate(&self, samples: usize) -> usize {
        match &self.repr {
            SetRepr::Ints(ints) => ints.mem_usage(),
            SetRepr::Packed(packed) => packed.mem_usage(),
            SetRepr::Table(table, _) => size_of::<NumberedMembers<ThinBytes>>() + table.mem_usage(samples),
            SetRepr::Timed(timed) => {
                size_of::<TimedSet>() + timed.members.mem_estimate(samples) + timed.deadlines.mem_usage()
            }
        }
    }

    // --- expiry of members ---------------------------------------------------------------------------------------

    fn deadlines(&self) -> Option<&MemberExpiries> {
        match &self.repr {
            SetRepr::Timed(timed) => Some(&timed.deadlines),
            _ => None,
        }
    }

    /// Expiry of a member, Unix ms: `None` without member, `Some(None)` without expiry.
    pub fn expiry_of(&self, member: &[u8]) -> Option<Option<i64>> {
        self.contains(member).then(|| self.member_expiry(member))
    }

    /// Returns the expiry of a member that is in the set.
    pub(crate) fn member_expiry(&self, member: &[u8]) -> Option<i64> {
        self.deadlines()?.get(member)
    }

    /// Gives a member an expiry or takes it off. False if the member is not there.
    pub fn set_expiry(&mut self, member: &[u8], at: Option<i64>) -> bool {
        if !self.contains(member) {
            return false;
        }
        if at.is_some() && self.deadlines().is_none() {
            let members = std::mem::take(self);
            self.repr = SetRepr::Timed(Box::new(TimedSet { members, deadlines: MemberExpiries::default() }));
        }
        if let SetRepr::Timed(timed) = &mut self.repr {
            timed.deadlines.set(member, at);
        }
        true
    }

    /// Members that expire, with their times, the soonest first.
    pub fn expiries(&self) -> impl Iterator<Item = (&[u8], i64)> {
        self.deadlines().into_iter().flat_map(MemberExpiries::iter)
    }

    /// The soonest expiry of a member.
    #[inline]
    pub fn next_expiry(&self) -> Option<i64> {
        self.deadlines().and_then(MemberExpiries::next)
    }

    /// Takes out a member that is due by `now_ms`, the soonest first.
    pub fn pop_due(&mut self, now_ms: i64) -> Option<Vec<u8>> {
        let SetRepr::Timed(timed) = &mut self.repr else { return None };
        let member = timed.deadlines.pop_due(now_ms)?;
        timed.members.remove(&member);
        Some(member)
    }

    /// Returns the time under which this set is listed in the keyspace's index of member expiries, if it is listed.
    #[inline]
    pub(crate) fn registered(&self) -> Option<i64> {
        self.deadlines().and_then(|deadlines| deadlines.registered)
    }

    pub(crate) fn set_registered(&mut self, at: Option<i64>) {
        if let SetRepr::Timed(timed) = &mut self.repr {
            timed.deadlines.registered = at;
        }
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(crate) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        match &mut self.repr {
            SetRepr::Ints(ints) => ints.defragment(mover),
            SetRepr::Packed(packed) => packed.defragment(mover),
            SetRepr::Table(table, _) => {
                mover.boxed(table);
                return table.defragment(part, mover, ThinBytes::defragment);
            }
            SetRepr::Timed(timed) => {
                mover.boxed(timed);
                return timed.members.defragment(part, mover);
            }
        }
        false
    }
}

/// Removes the member with this id from a table, and hands it to the cursor of a snapshot if there is one.
#[inline]
fn remove_at(table: &mut NumberedMembers<ThinBytes>, id: u32, cursor: &mut CursorSlot<SetCursor>) {
    let member = table.swap_remove(id);
    if let Some(cursor) = cursor.get() {
        cursor.take_removed(member, id as usize, table.len());
    }
}

impl std::fmt::Debug for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// Iterator over the members of a set.
#[derive(Clone)]
pub struct Iter<'s> {
    kind: SetIterRepr<'s>,
}

/// The position of a set iterator, for each encoding of the set.
#[derive(Clone)]
enum SetIterRepr<'s> {
    Ints(&'s IntSet, usize),
    Packed(packed::Iter<'s, false>),
    Table(&'s NumberedMembers<ThinBytes>, usize),
}

impl<'s> Iterator for Iter<'s> {
    type Item = PackedValue<'s>;

    #[inline]
    fn next(&mut self) -> Option<PackedValue<'s>> {
        match &mut self.kind {
            SetIterRepr::Ints(ints, at) => {
                *at += 1;
                ints.get(*at - 1).map(PackedValue::Int)
            }
            SetIterRepr::Packed(iter) => iter.next(),
            SetIterRepr::Table(table, at) => {
                let id = *at;
                *at += 1;
                (id < table.len()).then(|| PackedValue::Bytes(table.get(id as u32)))
            }
        }
    }
}

#[cfg(test)]
mod tests;
