//! Sorted set values: a flat listpack of (member, score) pairs in order, or a counted B+tree beside a member table.
//!
//! Every range (by rank, score or member) is a range of ranks; reads, counts and removals work on those.

mod bounds;
mod cursor;
mod from_score;
mod tree;

pub use bounds::{LexBound, LexRange, ScoreRange};
pub(crate) use cursor::SortedSetCursor;
pub use from_score::{ByScore, FromScore, MemberRef};

use super::cursor_slot::CursorSlot;
use super::numbered::NumberedMembers;
use crate::EncodingLimits;
use crate::member_table::Member;
use crate::packed::{self, Packed, PackedValue};
use crate::prefetch::{NOW, prefetch};
use crate::thin::ThinBytes;
use redoubt_datatype::mover::Mover;
use std::ops::Range;
use tree::{MemberNames, ScoreTree, TreeIter, compare};

/// The Redis sorted set type: unique members ordered by their scores. Scores are never NaN: callers refuse it.
#[derive(Clone)]
pub struct SortedSet {
    repr: SortedSetRepr,
    pub(crate) cursor: CursorSlot<SortedSetCursor>,
}

/// The members and scores of a `SortedSet` in one of its encodings: a listpack, or a B+tree with a member table.
#[derive(Clone)]
enum SortedSetRepr {
    /// Member, score, member, score... in order.
    Packed(Packed),
    Tree(Box<LargeSortedSet>),
}

/// The contents of a large sorted set: a table of its members with their scores, and a B+tree that orders them.
#[derive(Clone)]
struct LargeSortedSet {
    members: NumberedMembers<Scored>,
    tree: ScoreTree,
}

/// A member and its score, as stored in the member table of a large sorted set.
#[derive(Clone)]
struct Scored {
    score: f64,
    name: ThinBytes,
}

impl Member for Scored {
    #[inline]
    fn key(&self) -> &[u8] {
        &self.name
    }
    #[inline]
    fn key_address(&self) -> *const u8 {
        self.name.address()
    }
    fn mem_usage(&self) -> usize {
        self.name.mem_usage()
    }
}

impl MemberNames for NumberedMembers<Scored> {
    #[inline]
    fn name(&self, id: u32) -> &[u8] {
        &self.get(id).name
    }
}

impl Default for SortedSet {
    fn default() -> SortedSet {
        SortedSet::from_packed(Packed::new())
    }
}

/// First byte of a score that is not an integer; the leading bytes of the big-endian double follow, up to its last
/// byte that is not zero.
const FLOAT_MARK: u8 = b'f';
/// Integers up to here are exact as doubles and are stored as integers.
const INT_MAX: f64 = 9_007_199_254_740_992.0;

/// Encodes a score as a packed sorted set stores it, and calls `put` with the bytes.
fn write_score(score: f64, put: impl FnOnce(&[u8])) {
    // As in Redis, -0 becomes 0 here and stays -0 in the tree.
    if score.fract() == 0.0 && score.abs() <= INT_MAX {
        return put(itoa::Buffer::new().format(score as i64).as_bytes());
    }
    let mut text = [FLOAT_MARK; 9];
    text[1..].copy_from_slice(&score.to_be_bytes());
    let used = text.iter().rposition(|&byte| byte != 0).map_or(1, |last| last + 1);
    put(&text[..used]);
}

fn read_score(value: PackedValue<'_>) -> f64 {
    match value {
        PackedValue::Int(value) => value as f64,
        PackedValue::Bytes(text) => {
            let mut bytes = [0u8; 8];
            let stored = &text[1..];
            bytes[..stored.len()].copy_from_slice(stored);
            f64::from_be_bytes(bytes)
        }
    }
}

impl SortedSet {
    /// An empty value.
    pub fn new() -> SortedSet {
        SortedSet::default()
    }

    /// A set of members that come in order. No member may be there twice, no score may be NaN, and the caller has looked at
    /// the limits.
    pub fn from_ordered<'m>(members: impl Iterator<Item = (PackedValue<'m>, f64)>) -> SortedSet {
        let mut packed = Packed::new();
        let mut buffer = itoa::Buffer::new();
        for (member, score) in members {
            packed.push_back(member.as_bytes(&mut buffer));
            write_score(score, |text| packed.push_back(text));
        }
        SortedSet::from_packed(packed)
    }

    /// A sorted set that `as_packed` gave.
    pub(crate) fn from_packed(packed: Packed) -> SortedSet {
        SortedSet { repr: SortedSetRepr::Packed(packed), cursor: CursorSlot::default() }
    }

    /// Returns the packed form, if the sorted set has it.
    pub(crate) fn as_packed(&self) -> Option<&Packed> {
        match &self.repr {
            SortedSetRepr::Packed(packed) => Some(packed),
            _ => None,
        }
    }

    /// Returns the packed form for modification, if the sorted set has it.
    pub(crate) fn packed_mut(&mut self) -> Option<&mut Packed> {
        match &mut self.repr {
            SortedSetRepr::Packed(packed) => Some(packed),
            _ => None,
        }
    }

    /// Number of members.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.repr {
            SortedSetRepr::Packed(packed) => packed.len() / 2,
            SortedSetRepr::Tree(big) => big.members.len(),
        }
    }

    /// True if there are no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Name that OBJECT ENCODING answers.
    pub fn encoding(&self) -> &'static str {
        match &self.repr {
            SortedSetRepr::Packed(_) => "listpack",
            SortedSetRepr::Tree(_) => "skiplist",
        }
    }

    /// Chooses the encoding of a sorted set that is empty but about to get `expected` members, the longest of
    /// `longest` bytes.
    pub fn prepare(&mut self, expected: usize, longest: usize, limits: &EncodingLimits) {
        if self.is_empty()
            && (expected > limits.zset_listpack_entries || longest > limits.zset_listpack_value)
        {
            self.become_tree();
        }
    }

    /// Asks the processor for the memory that finding these members takes.
    pub fn look_ahead(&self, members: &[&[u8]]) {
        if let SortedSetRepr::Tree(big) = &self.repr {
            big.members.look_ahead(members);
        }
    }

    /// Score of a member.
    #[inline]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.repr {
            SortedSetRepr::Packed(packed) => {
                let pos = packed.find(member, 1)?;
                packed.at(packed.after(pos)).map(|(value, _)| read_score(value))
            }
            SortedSetRepr::Tree(big) => big.members.find(member).map(|id| big.members.get(id).score),
        }
    }

    /// Adds a member or changes its score. Returns the previous score, or `None` if the member is new.
    pub fn insert(&mut self, member: &[u8], score: f64, limits: &EncodingLimits) -> Option<f64> {
        debug_assert!(!score.is_nan());
        let fits = self.len() < limits.zset_listpack_entries && member.len() <= limits.zset_listpack_value;
        match &mut self.repr {
            SortedSetRepr::Packed(packed) => {
                let old = packed.find(member, 1);
                if old.is_none() && !fits {
                    self.become_tree();
                    return self.insert(member, score, limits);
                }
                let before =
                    old.and_then(|pos| packed.at(packed.after(pos))).map(|(value, _)| read_score(value));
                // 0 and -0 are equal: as in Redis the sign that came first stays.
                if before == Some(score) {
                    return before;
                }
                if let Some(pos) = old {
                    packed.remove_at(pos, 2);
                }
                insert_packed(packed, member, score);
                before
            }
            SortedSetRepr::Tree(big) => {
                let before = big.insert(member, score);
                if let Some(cursor) = self.cursor.get().filter(|_| before != Some(score)) {
                    cursor.note_scored(member, before, score);
                }
                before
            }
        }
    }

    fn become_tree(&mut self) {
        let mut big = Box::new(LargeSortedSet { members: NumberedMembers::new(), tree: ScoreTree::new() });
        let mut buffer = itoa::Buffer::new();
        for (member, score) in self.iter() {
            big.add(member.as_bytes(&mut buffer), score);
        }
        self.repr = SortedSetRepr::Tree(big);
    }

    /// Removes a member and returns its score, or `None` if it was missing.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.repr {
            SortedSetRepr::Packed(packed) => {
                let pos = packed.find(member, 1)?;
                let score = packed.at(packed.after(pos)).map(|(value, _)| read_score(value));
                packed.remove_at(pos, 2);
                score
            }
            SortedSetRepr::Tree(big) => {
                let id = big.members.find(member)?;
                Some(big.remove(id, &mut self.cursor))
            }
        }
    }

    /// Rank (0 is the lowest) and score of a member.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        match &self.repr {
            SortedSetRepr::Packed(_) => self
                .iter()
                .enumerate()
                .find(|(_, (other, _))| other.eq(member))
                .map(|(rank, (_, score))| (rank, score)),
            SortedSetRepr::Tree(big) => {
                let score = big.members.get(big.members.find(member)?).score;
                let rank = big.tree.rank_where(|other, id| {
                    other < score || (other == score && big.members.name(id) < member)
                });
                Some((rank, score))
            }
        }
    }

    /// Members and scores of a range of ranks, ascending or (`reverse`) from its upper end down.
    pub fn range(&self, ranks: Range<usize>, reverse: bool) -> Iter<'_> {
        let end = ranks.end.min(self.len());
        let left = end.saturating_sub(ranks.start);
        let kind = match &self.repr {
            SortedSetRepr::Packed(packed) => {
                SortedIterRepr::Packed(packed.range(ranks.start * 2, left * 2), reverse)
            }
            SortedSetRepr::Tree(big) if left > 0 => {
                let walk = big.tree.walk(if reverse { end - 1 } else { ranks.start }, reverse);
                SortedIterRepr::Tree(&big.members, walk)
            }
            SortedSetRepr::Tree(big) => SortedIterRepr::Tree(&big.members, big.tree.walk(usize::MAX, false)),
        };
        Iter { kind, left }
    }

    /// All members and scores, ascending.
    pub fn iter(&self) -> Iter<'_> {
        self.range(0..self.len(), false)
    }

    /// The member at a rank.
    pub fn nth(&self, rank: usize) -> Option<(PackedValue<'_>, f64)> {
        self.range(rank..rank.saturating_add(1), false).next()
    }

    /// Number of members for which `before` holds; it must hold for a prefix of the order.
    fn rank_where(&self, before: impl Fn(f64, PackedValue<'_>) -> bool) -> usize {
        match &self.repr {
            SortedSetRepr::Packed(_) => {
                self.iter().take_while(|(member, score)| before(*score, *member)).count()
            }
            SortedSetRepr::Tree(big) => {
                big.tree.rank_where(|score, id| before(score, PackedValue::Bytes(big.members.name(id))))
            }
        }
    }

    /// Ranks of the scores in a range.
    pub fn score_ranks(&self, range: &ScoreRange) -> Range<usize> {
        if range.is_empty() {
            return 0..0;
        }
        let start = self.rank_where(|score, _| !range.reaches_min(score));
        let end = self.rank_where(|score, _| range.reaches_max(score));
        start..end.max(start)
    }

    /// Ranks of the members in a range; meaningful when all scores are equal.
    pub fn lex_ranks(&self, range: &LexRange<'_>) -> Range<usize> {
        let start =
            self.rank_where(|_, member| !range.reaches_min(member.as_bytes(&mut itoa::Buffer::new())));
        let end = self.rank_where(|_, member| range.reaches_max(member.as_bytes(&mut itoa::Buffer::new())));
        start..end.max(start)
    }

    /// Takes out the members of a range of ranks; how many there were.
    pub fn remove_ranks(&mut self, ranks: Range<usize>) -> usize {
        let end = ranks.end.min(self.len());
        let count = end.saturating_sub(ranks.start);
        match &mut self.repr {
            SortedSetRepr::Packed(packed) => packed.remove(ranks.start * 2, count * 2),
            SortedSetRepr::Tree(big) => {
                for _ in 0..count {
                    let (_, id) = big.tree.walk(ranks.start, false).next().expect("a rank below the length");
                    big.remove(id, &mut self.cursor);
                }
            }
        }
        count
    }

    /// Takes out the lowest member, or the highest.
    pub fn pop(&mut self, highest: bool) -> Option<(Vec<u8>, f64)> {
        let last = self.len().checked_sub(1)?;
        let rank = if highest { last } else { 0 };
        if let SortedSetRepr::Tree(big) = &mut self.repr {
            let mut walk = big.tree.walk(rank, highest);
            let (_, id) = walk.next()?;
            // Pops come in rows: what the next three will read can be on its way meanwhile.
            if let Some((_, next)) = walk.next() {
                big.members.prefetch_index(next);
            }
            if let Some((_, second)) = walk.next() {
                prefetch::<NOW>(big.members.get(second).key_address());
            }
            if let Some((_, third)) = walk.next() {
                prefetch::<NOW>(std::ptr::from_ref(big.members.get(third)).cast());
            }
            let name = big.members.name(id).to_vec();
            return Some((name, big.remove(id, &mut self.cursor)));
        }
        let (member, score) = self.range(rank..rank + 1, false).next()?;
        let member = member.to_vec();
        self.remove_ranks(rank..rank + 1);
        Some((member, score))
    }

    /// Visits some members from `cursor` (0 begins) on and returns the next cursor, 0 at the end. Listpacks are
    /// visited whole, trees `count` members at a time; every member that is there all along is visited.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(PackedValue<'_>, f64)) -> u64 {
        match &self.repr {
            SortedSetRepr::Tree(big) => big
                .members
                .scan(cursor, count, |member| visit(PackedValue::Bytes(&member.name), member.score)),
            SortedSetRepr::Packed(_) => {
                self.iter().for_each(|(member, score)| visit(member, score));
                0
            }
        }
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        self.mem_estimate(usize::MAX)
    }

    /// As `mem_usage`, estimated from this many parts where there are more.
    pub(crate) fn mem_estimate(&self, samples: usize) -> usize {
        match &self.repr {
            SortedSetRepr::Packed(packed) => packed.mem_usage(),
            SortedSetRepr::Tree(big) => {
                size_of::<LargeSortedSet>() + big.members.mem_usage(samples) + big.tree.mem_usage()
            }
        }
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(crate) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        match &mut self.repr {
            SortedSetRepr::Packed(packed) => packed.defragment(mover),
            SortedSetRepr::Tree(large) => {
                mover.boxed(large);
                let has_more = large.members.defragment(part, mover, |one, mover| one.name.defragment(mover));
                return large.tree.defragment(part, mover) || has_more;
            }
        }
        false
    }
}

/// Puts a member that is not in the sequence where its order wants it.
fn insert_packed(packed: &mut Packed, member: &[u8], score: f64) {
    let mut pos = packed.first();
    let mut buffer = itoa::Buffer::new();
    while let Some((name, score_pos)) = packed.at(pos) {
        let Some((value, next)) = packed.at(score_pos) else { break };
        if compare((read_score(value), name.as_bytes(&mut buffer)), (score, member)).is_gt() {
            break;
        }
        pos = next;
    }
    // The score first: the member goes before it to the same place.
    write_score(score, |text| packed.insert_at(pos, text));
    packed.insert_at(pos, member);
}

impl LargeSortedSet {
    fn add(&mut self, member: &[u8], score: f64) {
        let id = self.members.push(Scored { score, name: ThinBytes::new(member) });
        self.tree.insert(&self.members, score, id);
    }

    fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let made = || Scored { score, name: ThinBytes::new(member) };
        let (id, new) = self.members.find_or_push(member, made);
        if new {
            self.tree.insert(&self.members, score, id);
            return None;
        }
        let before = self.members.get(id).score;
        if before != score {
            self.tree.remove(&self.members, before, id);
            self.members.get_mut(id).score = score;
            self.tree.insert(&self.members, score, id);
        }
        Some(before)
    }

    /// Removes a member, hands it to the cursor of a snapshot if there is one, and returns its score.
    fn remove(&mut self, id: u32, cursor: &mut CursorSlot<SortedSetCursor>) -> f64 {
        self.tree.remove(&self.members, self.members.get(id).score, id);
        let removed = self.members.vacate(id);
        let tree = &mut self.tree;
        self.members.condense(|members, old, new| tree.rename(members, members.get(old).score, old, new));
        let score = removed.score;
        if let Some(cursor) = cursor.get() {
            cursor.take_removed(removed);
        }
        score
    }
}

impl std::fmt::Debug for SortedSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Iterator over the members and scores in a range of a sorted set.
#[derive(Clone)]
pub struct Iter<'s> {
    kind: SortedIterRepr<'s>,
    left: usize,
}

/// The position and direction of a sorted set iterator, in a listpack or in a tree.
#[derive(Clone)]
enum SortedIterRepr<'s> {
    Packed(packed::Iter<'s>, bool),
    Tree(&'s NumberedMembers<Scored>, TreeIter<'s>),
}

impl<'s> Iterator for Iter<'s> {
    type Item = (PackedValue<'s>, f64);

    #[inline]
    fn next(&mut self) -> Option<(PackedValue<'s>, f64)> {
        self.left = self.left.checked_sub(1)?;
        match &mut self.kind {
            SortedIterRepr::Packed(iter, false) => Some((iter.next()?, read_score(iter.next()?))),
            SortedIterRepr::Packed(iter, true) => {
                let score = read_score(iter.next_back()?);
                Some((iter.next_back()?, score))
            }
            SortedIterRepr::Tree(members, walk) => {
                let (score, id) = walk.next()?;
                Some((PackedValue::Bytes(&members.get(id).name), score))
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests;
