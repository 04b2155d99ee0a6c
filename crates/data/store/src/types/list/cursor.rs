//! Reads a list node by node as it was when the reading began, while commands go on changing it.
//!
//! The nodes are numbered as they stood at the beginning. An unread node is either still in the list, unchanged, or the cursor
//! keeps it: a copy if a command has changed it, and the node itself if a command has removed it. For example, LPOP and RPUSH on a
//! queue of any length make the cursor keep two nodes, the first and the last.

use super::{List, ListRepr};
use crate::packed::Packed;
use crate::types::cursor_slot::{PartRoom, tree_item_bytes};
use std::collections::{BTreeMap, VecDeque};

/// Unread nodes that still stand next to each other in the list.
#[derive(Clone, Copy)]
struct NodeRun {
    /// The present index of the first of them.
    at: usize,
    /// The index that it had at the beginning.
    number: usize,
    len: usize,
}

impl NodeRun {
    /// Returns the run without its first `count` nodes.
    fn skip(self, count: usize) -> NodeRun {
        NodeRun { at: self.at + count, number: self.number + count, len: self.len - count }
    }
}

/// The progress of reading a list, with the unread nodes that commands have changed or removed.
pub(crate) struct ListCursor {
    /// Number of nodes at the beginning.
    pub(crate) count: usize,
    /// The number of the node that is read next.
    next: usize,
    /// In the order of the list, and none empty.
    runs: VecDeque<NodeRun>,
    kept: BTreeMap<usize, Packed>,
    kept_bytes: usize,
}

impl ListCursor {
    pub(crate) fn new(list: &List) -> ListCursor {
        let count = match &list.repr {
            ListRepr::One(_) => 1,
            ListRepr::Many(many) => many.nodes.len(),
        };
        let runs = (count > 0).then_some(NodeRun { at: 0, number: 0, len: count }).into_iter().collect();
        ListCursor { count, next: 0, runs, kept: BTreeMap::new(), kept_bytes: 0 }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.kept_bytes
            + self.kept.len() * tree_item_bytes::<(usize, Packed)>()
            + self.runs.capacity() * size_of::<NodeRun>()
    }

    /// Visits the nodes of the next part. Returns true if more follow.
    pub(crate) fn read(&mut self, list: &List, mut visit: impl FnMut(&Packed)) -> bool {
        let mut room = PartRoom::new();
        while self.next < self.count && room.is_left() {
            let kept = self.kept.remove(&self.next).inspect(|node| self.kept_bytes -= node.mem_usage());
            let node = kept.as_ref().unwrap_or_else(|| self.next_in(list));
            room.take(node.byte_len());
            visit(node);
            self.next += 1;
        }
        self.next < self.count
    }

    fn next_in<'l>(&mut self, list: &'l List) -> &'l Packed {
        let at = self.runs.front().expect("an unread node that is not kept is in the list").at;
        assert_eq!(self.release(at), Some(self.next), "unread nodes keep their order");
        match &list.repr {
            ListRepr::One(node) => node,
            ListRepr::Many(many) => &many.nodes[at],
        }
    }

    /// Notes that the node at this index is about to change.
    #[cold]
    pub(super) fn before_change(&mut self, at: usize, node: &Packed) {
        if let Some(number) = self.release(at) {
            self.keep(number, node.clone());
        }
    }

    /// Takes a node that has left the list from this index. The caller then calls `close_gaps`.
    pub(super) fn take_removed(&mut self, at: usize, node: Packed) {
        if let Some(number) = self.release(at) {
            self.keep(number, node);
        }
    }

    /// Moves the unread nodes to their new indexes. `removed_before` returns how many nodes below an old index have gone.
    pub(super) fn close_gaps(&mut self, removed_before: impl Fn(usize) -> usize) {
        self.runs.iter_mut().for_each(|run| run.at -= removed_before(run.at));
    }

    /// Notes that the list has a new node at this index.
    #[cold]
    pub(super) fn note_inserted(&mut self, at: usize) {
        let first = self.split_at(at);
        self.runs.range_mut(first..).for_each(|run| run.at += 1);
    }

    fn keep(&mut self, number: usize, node: Packed) {
        self.kept_bytes += node.mem_usage();
        self.kept.insert(number, node);
    }

    /// Stops relying on the node at this index. Returns its number if it was unread.
    fn release(&mut self, at: usize) -> Option<usize> {
        let index = self.split_at(at);
        let run = self.runs.get(index).copied().filter(|run| run.at == at)?;
        if run.len > 1 {
            self.runs[index] = run.skip(1);
        } else {
            self.runs.remove(index);
        }
        Some(run.number)
    }

    /// Splits the run that has nodes on both sides of this index. Returns the position of the first run from there on.
    fn split_at(&mut self, at: usize) -> usize {
        let index = self.runs.partition_point(|run| run.at + run.len <= at);
        let Some(run) = self.runs.get_mut(index).filter(|run| run.at < at) else { return index };
        let rest = run.skip(at - run.at);
        run.len -= rest.len;
        self.runs.insert(index + 1, rest);
        index + 1
    }
}
