//! List values: one packed node while small, a deque of packed nodes beyond.
//!
//! Node limits and the moments of conversion between "listpack" and "quicklist" follow `list-max-listpack-size`
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/optimization/memory-optimization/>).

mod cursor;
mod nodes;

pub(crate) use cursor::ListCursor;

use super::cursor_slot::CursorSlot;
use crate::encoding::EncodingLimits;
use crate::packed::{self, Needle, Packed, PackedValue};
use nodes::{Nodes, remove_from_node};
use redoubt_datatype::alloc_size::sampled_sum;
use redoubt_datatype::mover::Mover;
use std::collections::vec_deque;

/// Header and end mark of a listpack, which the limits count.
const FRAME: usize = 7;
/// Bytes assumed for an entry beyond its text when a node is checked for room.
const ENTRY_OVERHEAD: usize = 8;
/// Bytes of a node when `list-max-listpack-size` limits the count only.
const NODE_BYTES_SAFE: usize = 8192;

/// The Redis list type: a sequence of strings, in one listpack while it is small and in several beyond.
#[derive(Clone, Debug)]
pub struct List {
    repr: ListRepr,
    pub(crate) cursor: CursorSlot<ListCursor>,
}

/// The elements of a `List` in one of its encodings: a single listpack, or a deque of them.
#[derive(Clone, Debug)]
enum ListRepr {
    /// Encoding "listpack".
    One(Packed),
    /// Encoding "quicklist".
    Many(Box<Nodes>),
}

/// Size limits of a list node.
#[derive(Clone, Copy)]
struct NodeLimit {
    bytes: usize,
    count: usize,
    by_count: bool,
}

impl NodeLimit {
    fn new(limits: &EncodingLimits) -> NodeLimit {
        let by_size = |bytes| NodeLimit { bytes, count: usize::MAX, by_count: false };
        match limits.list_listpack_size {
            count @ 0.. => {
                NodeLimit { bytes: NODE_BYTES_SAFE, count: (count as usize).max(1), by_count: true }
            }
            -1 => by_size(4096),
            -2 => by_size(8192),
            -3 => by_size(16_384),
            -4 => by_size(32_768),
            _ => by_size(65_536),
        }
    }

    #[inline]
    fn has_room(self, node: &Packed, text: &[u8]) -> bool {
        node.byte_len() + FRAME + text.len() + ENTRY_OVERHEAD <= self.bytes && node.len() < self.count
    }

    fn can_merge(self, a: &Packed, b: &Packed) -> bool {
        a.byte_len() + b.byte_len() + FRAME <= self.bytes && a.len() + b.len() <= self.count
    }

    /// True if the only remaining node is small enough to be a listpack again. Uses half the limit, so that a list near
    /// it does not convert back and forth.
    fn fits_one(self, node: &Packed) -> bool {
        let bytes = if self.by_count { self.bytes } else { self.bytes / 2 };
        node.byte_len() + FRAME <= bytes && node.len() <= self.count / 2
    }
}

impl Default for List {
    fn default() -> List {
        List::from_packed(Packed::new())
    }
}

impl List {
    /// An empty list.
    pub fn new() -> List {
        List::default()
    }

    /// A list of these elements, whose limits the caller has looked at.
    pub(crate) fn from_packed(packed: Packed) -> List {
        List { repr: ListRepr::One(packed), cursor: CursorSlot::default() }
    }

    /// Returns the packed form, if the list has it.
    pub(crate) fn as_packed(&self) -> Option<&Packed> {
        match &self.repr {
            ListRepr::One(packed) => Some(packed),
            _ => None,
        }
    }

    /// Returns the packed form for modification, if the list has it.
    pub(crate) fn packed_mut(&mut self) -> Option<&mut Packed> {
        match &mut self.repr {
            ListRepr::One(packed) => Some(packed),
            _ => None,
        }
    }

    /// Number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.repr {
            ListRepr::One(node) => node.len(),
            ListRepr::Many(nodes) => nodes.len,
        }
    }

    /// True if there are no elements.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Name that OBJECT ENCODING answers.
    pub fn encoding(&self) -> &'static str {
        match &self.repr {
            ListRepr::One(_) => "listpack",
            ListRepr::Many(_) => "quicklist",
        }
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        self.mem_estimate(usize::MAX)
    }

    /// As `mem_usage`, estimated from this many parts where there are more.
    pub(crate) fn mem_estimate(&self, samples: usize) -> usize {
        match &self.repr {
            ListRepr::One(node) => node.mem_usage(),
            ListRepr::Many(nodes) => {
                let handles = nodes.nodes.capacity() * size_of::<Packed>();
                size_of::<Nodes>()
                    + handles
                    + sampled_sum(nodes.nodes.len(), samples, |at| nodes.nodes[at].mem_usage())
            }
        }
    }

    /// Adds elements at the end, in order.
    #[inline]
    pub fn extend_back(&mut self, texts: &[&[u8]], limits: &EncodingLimits) {
        self.convert_for(texts, limits);
        match &mut self.repr {
            ListRepr::One(node) => texts.iter().for_each(|text| node.push_back(text)),
            ListRepr::Many(nodes) => {
                let limit = NodeLimit::new(limits);
                texts.iter().for_each(|text| nodes.push_back(text, limit, &mut self.cursor));
            }
        }
    }

    /// Adds a node's elements at the end. Much like adding each, but a node that is full stays as it is.
    pub fn append_node(&mut self, node: Packed, limits: &EncodingLimits) {
        if node.is_empty() {
            return;
        }
        let limit = NodeLimit::new(limits);
        if let ListRepr::One(one) = &mut self.repr {
            if limit.can_merge(one, &node) {
                return if one.is_empty() { *one = node } else { one.append(&node) };
            }
            self.repr = ListRepr::Many(Nodes::of(std::mem::take(one)));
        }
        if let ListRepr::Many(nodes) = &mut self.repr {
            nodes.append_node(node, limit, &mut self.cursor);
        }
    }

    /// True if a node is within the limits, so that `append_node` may take it.
    pub fn takes_node(node: &Packed, limits: &EncodingLimits) -> bool {
        let limit = NodeLimit::new(limits);
        node.len() == 1 || node.byte_len() + FRAME <= limit.bytes && node.len() <= limit.count
    }

    /// Adds elements at the beginning one after the other: the last of `texts` ends up first.
    #[inline]
    pub fn extend_front(&mut self, texts: &[&[u8]], limits: &EncodingLimits) {
        self.convert_for(texts, limits);
        match &mut self.repr {
            ListRepr::One(node) => texts.iter().for_each(|text| node.push_front(text)),
            ListRepr::Many(nodes) => {
                let limit = NodeLimit::new(limits);
                texts.iter().for_each(|text| nodes.push_front(text, limit, &mut self.cursor));
            }
        }
    }

    /// Adds an element at the end.
    #[inline]
    pub fn push_back(&mut self, text: &[u8], limits: &EncodingLimits) {
        self.extend_back(&[text], limits);
    }

    /// Adds an element at the beginning.
    #[inline]
    pub fn push_front(&mut self, text: &[u8], limits: &EncodingLimits) {
        self.extend_front(&[text], limits);
    }

    /// Converts the list to a quicklist if adding `texts` would take the listpack over its limit. Methods that add call
    /// it themselves; LINSERT does so before it knows whether there is anything to add, and that shows in the encoding.
    #[inline]
    pub fn convert_for(&mut self, texts: &[&[u8]], limits: &EncodingLimits) {
        let ListRepr::One(node) = &mut self.repr else { return };
        let limit = NodeLimit::new(limits);
        let added: usize = texts.iter().map(|text| text.len()).sum();
        if node.byte_len() + FRAME + added > limit.bytes || node.len() + texts.len() > limit.count {
            self.repr = ListRepr::Many(Nodes::of(std::mem::take(node)));
        }
    }

    /// Becomes a listpack again if a single small node is left.
    #[inline]
    fn convert_back(&mut self, limits: &EncodingLimits) {
        let ListRepr::Many(nodes) = &mut self.repr else { return };
        if nodes.nodes.len() != 1 {
            return;
        }
        if nodes.nodes.front().is_some_and(|node| NodeLimit::new(limits).fits_one(node)) {
            // A cursor does not hear of the changes of a listpack, so it takes its copy now.
            self.repr = ListRepr::One(std::mem::take(nodes.node_mut(0, &mut self.cursor)));
        }
    }

    /// The element at `index` (negative: from the end, -1 is the last).
    pub fn get(&self, index: i64) -> Option<PackedValue<'_>> {
        let index = self.resolve(index)?;
        match &self.repr {
            ListRepr::One(node) => node.get(index as isize),
            ListRepr::Many(nodes) => {
                let (node, offset) = nodes.locate(index);
                nodes.nodes.get(node)?.get(offset as isize)
            }
        }
    }

    /// The first element.
    #[inline]
    pub fn front(&self) -> Option<PackedValue<'_>> {
        let node = match &self.repr {
            ListRepr::One(node) => node,
            ListRepr::Many(nodes) => nodes.nodes.front()?,
        };
        node.at(node.first()).map(|(value, _)| value)
    }

    /// The last element.
    #[inline]
    pub fn back(&self) -> Option<PackedValue<'_>> {
        let node = match &self.repr {
            ListRepr::One(node) => node,
            ListRepr::Many(nodes) => nodes.nodes.back()?,
        };
        node.at(node.last()?).map(|(value, _)| value)
    }

    /// Converts an index (negative: from the end) to a position from the start. Returns `None` if it is out of range.
    fn resolve(&self, index: i64) -> Option<usize> {
        let len = self.len();
        let index = if index < 0 {
            len.checked_sub(usize::try_from(index.unsigned_abs()).ok()?)?
        } else {
            usize::try_from(index).ok()?
        };
        (index < len).then_some(index)
    }

    /// Replaces the element at `index` (negative: from the end). False if there is none.
    pub fn set(&mut self, index: i64, text: &[u8], limits: &EncodingLimits) -> bool {
        self.convert_for(&[text], limits);
        let Some(index) = self.resolve(index) else { return false };
        match &mut self.repr {
            ListRepr::One(node) => {
                node.replace(index as isize, text);
            }
            ListRepr::Many(nodes) => nodes.set(index, text, NodeLimit::new(limits), &mut self.cursor),
        }
        self.convert_back(limits);
        true
    }

    /// Inserts before the element at position `index`; at or past the length it appends.
    pub fn insert(&mut self, index: usize, text: &[u8], limits: &EncodingLimits) {
        self.convert_for(&[text], limits);
        match &mut self.repr {
            ListRepr::One(node) => node.insert(index, text),
            ListRepr::Many(nodes) => nodes.insert(index, text, NodeLimit::new(limits), &mut self.cursor),
        }
    }

    /// Removes the first `count` elements, or all.
    #[inline]
    pub fn remove_front(&mut self, count: usize, limits: &EncodingLimits) {
        self.remove(0, count, limits);
    }

    /// Removes the last `count` elements, or all.
    #[inline]
    pub fn remove_back(&mut self, count: usize, limits: &EncodingLimits) {
        let len = self.len();
        self.remove(len.saturating_sub(count), count, limits);
    }

    /// Removes up to `count` elements from position `index` on.
    #[inline]
    pub fn remove(&mut self, index: usize, count: usize, limits: &EncodingLimits) {
        self.remove_part(index, count);
        self.convert_back(limits);
    }

    #[inline]
    fn remove_part(&mut self, index: usize, count: usize) {
        match &mut self.repr {
            ListRepr::One(node) => node.remove(index, count),
            ListRepr::Many(nodes) => nodes.remove(index, count, &mut self.cursor),
        }
    }

    /// Moves the first element to the end if `forward` is set, and otherwise the last to the front. Only afterwards may
    /// the list convert back to a listpack.
    pub fn rotate(&mut self, forward: bool, limits: &EncodingLimits) {
        let Some(value) = (if forward { self.front() } else { self.back() }).map(|value| value.to_vec())
        else {
            return;
        };
        if forward {
            self.remove_part(0, 1);
            self.push_back(&value, limits);
        } else {
            self.remove_part(self.len() - 1, 1);
            self.push_front(&value, limits);
        }
        self.convert_back(limits);
    }

    /// Keeps `count` elements from position `start` on.
    pub fn trim(&mut self, start: usize, count: usize, limits: &EncodingLimits) {
        let end = start.saturating_add(count).min(self.len());
        self.remove_back(self.len() - end, limits);
        self.remove_front(start, limits);
    }

    /// Removes elements equal to `text`: the first `count` of them, the last if `count` is negative, all if it is 0.
    /// Returns how many it removed.
    pub fn remove_equal(&mut self, text: &[u8], count: i64, limits: &EncodingLimits) -> usize {
        let most = match count {
            0 => usize::MAX,
            _ => usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX),
        };
        let needle = Needle::new(text);
        match &mut self.repr {
            ListRepr::One(node) => remove_from_node(node, &needle, (most, count < 0), |_| ()),
            ListRepr::Many(nodes) => {
                let removed = nodes.remove_equal(&needle, (most, count < 0), &mut self.cursor);
                self.convert_back(limits);
                removed
            }
        }
    }

    /// All elements, from both ends.
    pub fn iter(&self) -> Iter<'_> {
        self.range(0, usize::MAX)
    }

    /// Up to `count` elements from position `start` on.
    pub fn range(&self, start: usize, count: usize) -> Iter<'_> {
        let count = count.min(self.len().saturating_sub(start));
        match &self.repr {
            ListRepr::One(node) => Iter { front: node.range(start, count), ..Iter::empty() },
            ListRepr::Many(_) if count == 0 => Iter::empty(),
            ListRepr::Many(nodes) => nodes.range(start, count),
        }
    }

    /// The packed nodes in order, for snapshots.
    pub fn nodes(&self) -> impl Iterator<Item = &Packed> {
        let (one, many) = match &self.repr {
            ListRepr::One(node) => (Some(node), None),
            ListRepr::Many(nodes) => (None, Some(nodes.nodes.iter())),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(crate) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        match &mut self.repr {
            ListRepr::One(packed) => {
                packed.defragment(mover);
                false
            }
            ListRepr::Many(many) => {
                if part == 0 {
                    mover.boxed(many);
                }
                many.nodes.get_mut(part).map(|node| node.defragment(mover)).is_some()
            }
        }
    }
}

/// Iterator over the elements of a list, from both ends.
#[derive(Clone)]
pub struct Iter<'a> {
    front: packed::Iter<'a>,
    middle: vec_deque::Iter<'a, Packed>,
    back: packed::Iter<'a>,
}

impl Iter<'_> {
    fn empty() -> Iter<'static> {
        Iter {
            front: packed::Iter::default(),
            middle: vec_deque::Iter::default(),
            back: packed::Iter::default(),
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = PackedValue<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<PackedValue<'a>> {
        loop {
            if let Some(value) = self.front.next() {
                return Some(value);
            }
            match self.middle.next() {
                Some(node) => self.front = node.iter(),
                None => return self.back.next(),
            }
        }
    }
}

impl<'a> DoubleEndedIterator for Iter<'a> {
    #[inline]
    fn next_back(&mut self) -> Option<PackedValue<'a>> {
        loop {
            if let Some(value) = self.back.next_back() {
                return Some(value);
            }
            match self.middle.next_back() {
                Some(node) => self.back = node.iter(),
                None => return self.front.next_back(),
            }
        }
    }
}

#[cfg(test)]
mod tests;
