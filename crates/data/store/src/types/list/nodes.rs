//! The nodes of a large list (a quicklist). Every change of a node goes through `node_mut`, `insert_node` or `remove_nodes`, or tells
//! the cursor of a snapshot itself.

use super::cursor::ListCursor;
use super::{Iter, NodeLimit};
use crate::packed::{Needle, Packed};
use crate::types::cursor_slot::CursorSlot;
use std::collections::VecDeque;
use std::ops::Range;

/// The list's place for the cursor of a snapshot.
type ListCursorSlot = CursorSlot<ListCursor>;

/// The contents of a large list: its listpack nodes in order, none empty, and the total number of elements.
#[derive(Clone, Debug)]
pub(super) struct Nodes {
    pub(super) nodes: VecDeque<Packed>,
    pub(super) len: usize,
}

/// Removes up to `most` entries that match, the last ones if `from_back`. Calls `before_change` first if there are any. Returns how many.
pub(super) fn remove_from_node(
    node: &mut Packed,
    needle: &Needle<'_>,
    (most, from_back): (usize, bool),
    before_change: impl FnOnce(&Packed),
) -> usize {
    let matching = node.iter().filter(|value| needle.matches(*value)).count();
    let removed = matching.min(most);
    if removed == 0 {
        return 0;
    }
    before_change(node);
    let spared = if from_back { matching - removed } else { 0 };
    let mut met = 0;
    node.retain(|value| {
        if !needle.matches(value) {
            return true;
        }
        met += 1;
        met <= spared || met > spared + removed
    });
    removed
}

impl Nodes {
    /// Begins with the elements of a listpack.
    pub(super) fn of(node: Packed) -> Box<Nodes> {
        let len = node.len();
        Box::new(Nodes { nodes: if len == 0 { VecDeque::new() } else { VecDeque::from([node]) }, len })
    }

    #[inline]
    pub(super) fn node_mut(&mut self, at: usize, cursor: &mut ListCursorSlot) -> &mut Packed {
        let node = &mut self.nodes[at];
        if let Some(cursor) = cursor.get() {
            cursor.before_change(at, node);
        }
        node
    }

    fn insert_node(&mut self, at: usize, node: Packed, cursor: &mut ListCursorSlot) {
        self.nodes.insert(at, node);
        if let Some(cursor) = cursor.get() {
            cursor.note_inserted(at);
        }
    }

    fn remove_nodes(&mut self, range: Range<usize>, cursor: &mut ListCursorSlot) {
        let removed = self.nodes.drain(range.clone());
        if let Some(cursor) = cursor.get() {
            range.clone().zip(removed).for_each(|(at, node)| cursor.take_removed(at, node));
            cursor.close_gaps(|at| if at < range.start { 0 } else { range.len() });
        } else {
            drop(removed);
        }
        self.shrink_index();
    }

    fn shrink_index(&mut self) {
        if self.nodes.len() < self.nodes.capacity() / 4 {
            self.nodes.shrink_to(self.nodes.len() * 2);
        }
    }

    /// Adds the elements of a node at the end.
    pub(super) fn append_node(&mut self, node: Packed, limit: NodeLimit, cursor: &mut ListCursorSlot) {
        self.len += node.len();
        let count = self.nodes.len();
        if self.nodes.back().is_some_and(|last| limit.can_merge(last, &node)) {
            self.node_mut(count - 1, cursor).append(&node);
        } else {
            self.insert_node(count, node, cursor);
        }
    }

    #[inline]
    pub(super) fn push_back(&mut self, text: &[u8], limit: NodeLimit, cursor: &mut ListCursorSlot) {
        self.len += 1;
        let count = self.nodes.len();
        if self.nodes.back().is_some_and(|node| limit.has_room(node, text)) {
            return self.node_mut(count - 1, cursor).push_back(text);
        }
        self.insert_node(count, node_of(text), cursor);
    }

    #[inline]
    pub(super) fn push_front(&mut self, text: &[u8], limit: NodeLimit, cursor: &mut ListCursorSlot) {
        self.len += 1;
        if self.nodes.front().is_some_and(|node| limit.has_room(node, text)) {
            return self.node_mut(0, cursor).push_front(text);
        }
        self.insert_node(0, node_of(text), cursor);
    }

    /// Returns the index of the node that holds element `index`, and the offset in it. For the length itself, returns
    /// (number of nodes, 0).
    pub(super) fn locate(&self, index: usize) -> (usize, usize) {
        if index <= self.len / 2 {
            let mut before = 0;
            for (at, node) in self.nodes.iter().enumerate() {
                if index < before + node.len() {
                    return (at, index - before);
                }
                before += node.len();
            }
        } else {
            let mut from = self.len;
            for (at, node) in self.nodes.iter().enumerate().rev() {
                from -= node.len();
                if index < self.len && index >= from {
                    return (at, index - from);
                }
            }
        }
        (self.nodes.len(), 0)
    }

    pub(super) fn insert(
        &mut self,
        index: usize,
        text: &[u8],
        limit: NodeLimit,
        cursor: &mut ListCursorSlot,
    ) {
        if index >= self.len {
            return self.push_back(text, limit, cursor);
        }
        if index == 0 {
            return self.push_front(text, limit, cursor);
        }
        let (at, offset) = self.locate(index);
        self.len += 1;
        if limit.has_room(&self.nodes[at], text) {
            return self.node_mut(at, cursor).insert(offset, text);
        }
        if offset > 0 {
            let tail = self.node_mut(at, cursor).split_off(offset);
            self.insert_node(at + 1, tail, cursor);
            // The new element goes between the halves; they may now fit their neighbours.
            self.insert_between(at + 1, text, limit, cursor);
        } else {
            self.insert_between(at, text, limit, cursor);
        }
    }

    /// Puts `text` between nodes `at - 1` and `at`, into either if it has room, and joins what has become small.
    fn insert_between(&mut self, at: usize, text: &[u8], limit: NodeLimit, cursor: &mut ListCursorSlot) {
        if limit.has_room(&self.nodes[at - 1], text) {
            self.node_mut(at - 1, cursor).push_back(text);
        } else if limit.has_room(&self.nodes[at], text) {
            self.node_mut(at, cursor).push_front(text);
        } else {
            self.insert_node(at, node_of(text), cursor);
        }
        for left in [at + 1, at, at - 1, at.saturating_sub(2)] {
            if left + 1 < self.nodes.len() && limit.can_merge(&self.nodes[left], &self.nodes[left + 1]) {
                let right = std::mem::take(self.node_mut(left + 1, cursor));
                self.remove_nodes(left + 1..left + 2, cursor);
                self.node_mut(left, cursor).append(&right);
            }
        }
    }

    pub(super) fn set(&mut self, index: usize, text: &[u8], limit: NodeLimit, cursor: &mut ListCursorSlot) {
        let (at, offset) = self.locate(index);
        if text.len() <= limit.bytes || self.nodes[at].len() == 1 {
            self.node_mut(at, cursor).replace(offset as isize, text);
        } else {
            // Too large to share a node.
            self.remove(index, 1, cursor);
            self.insert(index, text, limit, cursor);
        }
    }

    #[inline]
    pub(super) fn remove(&mut self, index: usize, count: usize, cursor: &mut ListCursorSlot) {
        let mut left = count.min(self.len.saturating_sub(index));
        if left == 0 {
            return;
        }
        let (mut at, mut offset) = self.locate(index);
        self.len -= left;
        while left > 0 {
            let len = self.nodes[at].len();
            let here = left.min(len - offset);
            left -= here;
            if here == len {
                let whole = self.whole_nodes(at, left);
                left -= self.nodes.range(at + 1..whole).map(Packed::len).sum::<usize>();
                self.remove_nodes(at..whole, cursor);
            } else {
                self.node_mut(at, cursor).remove(offset, here);
                at += 1;
            }
            offset = 0;
        }
    }

    /// Returns the index of the first node after `at` that is not completely covered by the next `left` elements.
    fn whole_nodes(&self, at: usize, mut left: usize) -> usize {
        let mut end = at + 1;
        while let Some(node) = self.nodes.get(end)
            && node.len() <= left
        {
            left -= node.len();
            end += 1;
        }
        end
    }

    pub(super) fn remove_equal(
        &mut self,
        needle: &Needle<'_>,
        (most, from_back): (usize, bool),
        cursor: &mut ListCursorSlot,
    ) -> usize {
        let mut removed = 0;
        let mut clean = |(at, node): (usize, &mut Packed)| {
            if removed < most {
                let tell =
                    |node: &Packed| cursor.get().into_iter().for_each(|one| one.before_change(at, node));
                removed += remove_from_node(node, needle, (most - removed, from_back), tell);
            }
        };
        if from_back {
            self.nodes.iter_mut().enumerate().rev().for_each(&mut clean);
        } else {
            self.nodes.iter_mut().enumerate().for_each(&mut clean);
        }
        self.len -= removed;
        if removed > 0 {
            self.remove_empty_nodes(cursor);
        }
        removed
    }

    fn remove_empty_nodes(&mut self, cursor: &mut ListCursorSlot) {
        if let Some(cursor) = cursor.get() {
            let empty = Vec::from_iter((0..self.nodes.len()).filter(|at| self.nodes[*at].is_empty()));
            cursor.close_gaps(|at| empty.partition_point(|other| *other < at));
        }
        self.nodes.retain(|node| !node.is_empty());
        self.shrink_index();
    }

    pub(super) fn range(&self, start: usize, count: usize) -> Iter<'_> {
        let (first, from) = self.locate(start);
        let (last, to) = self.locate(start + count - 1);
        if first == last {
            return Iter { front: self.nodes[first].range(from, count), ..Iter::empty() };
        }
        Iter {
            front: self.nodes[first].range(from, usize::MAX),
            middle: self.nodes.range(first + 1..last),
            back: self.nodes[last].range(0, to + 1),
        }
    }
}

fn node_of(text: &[u8]) -> Packed {
    let mut node = Packed::new();
    node.push_back(text);
    node
}
