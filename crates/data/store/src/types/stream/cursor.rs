//! Reads a stream as it was when the reading began, while commands go on changing it: first its blocks of entries, then its groups.
//!
//! Blocks are read in the order of their ids. The cursor keeps a copy of an unread block before a command changes it, and the block
//! itself if a command removes it. For example, an XADD with MAXLEN makes it keep the newest block, and those that the trim
//! takes before they were read. The invariant: an unread block of the stream is in `changed` exactly if it is new or has changed.

use super::block::StreamBlock;
use super::group::{Consumer, Group, Pending};
use super::group::{GroupCursor, GroupItem};
use super::range::Entry;
use super::{Stream, StreamId, StreamInner};
use crate::types::cursor_slot::{CursorSlot, PartRoom, tree_item_bytes};
use std::collections::{BTreeMap, BTreeSet};

/// One step of reading a stream, in the order of an RDB file.
pub enum StreamItem<'a> {
    /// The entries of one block.
    Block(&'a [Entry<'a>]),
    /// The end of the entries: the stream without its entries and pending entries, their number, and the first id.
    Summary(&'a Stream, u64, StreamId),
    /// The start of a group, with the number of its pending entries.
    Group(&'a Group, usize),
    /// A pending entry of the group.
    Pending(StreamId, Pending),
    /// The end of the pending entries, with the number of the group's consumers.
    Consumers(usize),
    /// The start of a consumer, with the number of its pending entries.
    Consumer(&'a Consumer, usize),
    /// A pending entry of the consumer.
    Owned(StreamId),
}

/// The progress of reading a stream, with the unread blocks and pending entries that commands have changed or removed.
pub(crate) struct StreamCursor {
    /// Number of blocks at the beginning.
    pub(crate) count: usize,
    /// The stream as it was, without entries and pending entries.
    pub(crate) outline: Stream,
    outline_bytes: usize,
    /// The number of entries and the first id, until they are read.
    summary: Option<(u64, StreamId)>,
    /// The least and the greatest id at which an unread block may begin.
    unread: Option<(StreamId, StreamId)>,
    changed: BTreeSet<StreamId>,
    kept: BTreeMap<StreamId, Box<StreamBlock>>,
    kept_bytes: usize,
    /// One for each group of `outline`; `None` while the group has it, and once the group is read.
    groups: Vec<Option<Box<GroupCursor>>>,
    /// The positions of the groups that have their cursors.
    lent: Vec<usize>,
    /// The groups that were removed before they were read, by their positions.
    removed_groups: BTreeMap<usize, Box<Group>>,
    /// The position of the group that is read next.
    next_group: usize,
    /// Bytes of the cursors in `groups`, and of `removed_groups`.
    group_bytes: usize,
}

fn block_bytes(block: &StreamBlock) -> usize {
    size_of::<StreamBlock>() + block.mem_usage() + tree_item_bytes::<(StreamId, Box<StreamBlock>)>()
}

impl StreamCursor {
    pub(crate) fn new(stream: &Stream) -> StreamCursor {
        let inner = StreamInner {
            older: BTreeMap::new(),
            tail: None,
            len: 0,
            groups: stream.groups().map(|group| Box::new(group.without_pending())).collect(),
            producers: stream.inner.producers.clone(),
            ..*stream.inner
        };
        let outline = Stream { inner: Box::new(inner), cursor: CursorSlot::default() };
        let groups = Vec::from_iter(stream.groups().map(|group| Some(Box::new(GroupCursor::new(group)))));
        StreamCursor {
            count: stream.blocks(),
            outline_bytes: outline.mem_usage(),
            outline,
            summary: Some((stream.len(), stream.first_id())),
            unread: stream.inner.tail.as_ref().map(|tail| (StreamId::MIN, tail.base())),
            changed: BTreeSet::new(),
            kept: BTreeMap::new(),
            kept_bytes: 0,
            group_bytes: groups.iter().flatten().map(|cursor| cursor.memory()).sum(),
            groups,
            lent: Vec::new(),
            removed_groups: BTreeMap::new(),
            next_group: 0,
        }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.outline_bytes
            + self.kept_bytes
            + self.changed.len() * tree_item_bytes::<StreamId>()
            + self.group_bytes
    }

    /// Visits the items of the next part. Returns true if more follow.
    pub(crate) fn read(&mut self, stream: &Stream, mut visit: impl FnMut(StreamItem<'_>)) -> bool {
        let mut room = PartRoom::new();
        while self.unread.is_some() {
            if !room.is_left() {
                return true;
            }
            self.read_block(stream, &mut room, &mut visit);
        }
        if let Some((len, first_id)) = self.summary.take() {
            visit(StreamItem::Summary(&self.outline, len, first_id));
        }
        self.read_groups(stream, &mut room, visit)
    }

    /// Visits the next block, or skips one that has changed.
    fn read_block(&mut self, stream: &Stream, room: &mut PartRoom, visit: &mut impl FnMut(StreamItem<'_>)) {
        let Some((from, to)) = self.unread.take() else { return };
        let in_stream = stream.block_start_from(from).filter(|base| *base <= to);
        let Some(base) = in_stream.into_iter().chain(self.kept.keys().next().copied()).min() else { return };
        self.unread = base.next().filter(|next| *next <= to).map(|next| (next, to));
        let kept = self.kept.remove(&base).inspect(|block| self.kept_bytes -= block_bytes(block));
        let has_changed = self.changed.remove(&base);
        let block = kept.as_deref().or_else(|| stream.block_of(base).filter(|_| !has_changed));
        room.take(block.map_or(0, |block| block.listpack_bytes() as usize));
        if let Some(block) = block {
            visit(StreamItem::Block(&Vec::from_iter(Entry::all_of(block))));
        }
    }

    /// Visits the next items of the groups, which may also be read before the blocks. Returns true if more follow.
    pub(crate) fn read_groups(
        &mut self,
        stream: &Stream,
        room: &mut PartRoom,
        mut visit: impl FnMut(StreamItem<'_>),
    ) -> bool {
        while room.is_left()
            && let Some(outline) = self.outline.group_at(self.next_group)
        {
            let at = self.next_group;
            let removed = self.removed_groups.get(&at).map(|group| &**group);
            let group = removed.or_else(|| stream.group(outline.name())).expect("a removed group is kept");
            let cursor = self.groups[at].as_mut().expect("no command has the cursor of the group");
            let has_more = cursor.read(outline, group, room, |item| {
                visit(match item {
                    GroupItem::Start(count) => StreamItem::Group(outline, count),
                    GroupItem::Pending(id, pending) => StreamItem::Pending(id, pending),
                    GroupItem::Consumers => StreamItem::Consumers(outline.consumers().len()),
                    GroupItem::Consumer(consumer, count) => StreamItem::Consumer(consumer, count),
                    GroupItem::Owned(id) => StreamItem::Owned(id),
                })
            });
            if !has_more {
                self.group_bytes -= cursor.memory() + removed.map_or(0, Group::mem_usage);
                self.groups[at] = None;
                self.removed_groups.remove(&at);
                self.next_group += 1;
            }
        }
        self.next_group < self.groups.len()
    }

    fn is_unread(&self, base: StreamId) -> bool {
        self.unread.is_some_and(|(from, to)| (from..=to).contains(&base))
    }

    /// Notes that a block is about to change.
    #[cold]
    pub(super) fn before_change(&mut self, block: &StreamBlock) {
        if self.is_unread(block.base()) && self.changed.insert(block.base()) {
            self.keep(Box::new(block.clone()));
        }
    }

    /// Notes that the stream has a new block. It can lie among the unread ones after XSETID has lowered the last id.
    #[cold]
    pub(super) fn note_inserted(&mut self, base: StreamId) {
        if self.is_unread(base) {
            self.changed.insert(base);
        }
    }

    /// Takes a block that has left the stream.
    #[cold]
    pub(super) fn take_removed(&mut self, block: Box<StreamBlock>) {
        if self.is_unread(block.base()) && !self.changed.remove(&block.base()) {
            self.keep(block);
        }
    }

    fn keep(&mut self, block: Box<StreamBlock>) {
        self.kept_bytes += block_bytes(&block);
        self.kept.insert(block.base(), block);
    }

    /// Returns the position in `outline` of a group of the stream, unless the group is new or has been read.
    fn unread_position(&self, group: &Group) -> Option<usize> {
        let at = self.outline.find_group(group.name()).ok()?;
        (at >= self.next_group && !self.removed_groups.contains_key(&at)).then_some(at)
    }

    /// Gives a group that may be about to change its own cursor.
    #[cold]
    pub(super) fn lend_to(&mut self, group: &mut Group) {
        if let Some(at) = self.unread_position(group)
            && let Some(cursor) = self.groups[at].take()
        {
            self.group_bytes -= cursor.memory();
            group.cursor.put(cursor);
            self.lent.push(at);
        }
    }

    /// Takes the cursors back that `lend_to` has given to groups.
    pub(super) fn take_back(&mut self, inner: &mut StreamInner) {
        for at in std::mem::take(&mut self.lent) {
            let name = self.outline.inner.groups[at].name();
            let found = inner.groups.binary_search_by(|group| group.name().cmp(name));
            let group = &mut inner.groups[found.expect("a group returns its cursor before it is removed")];
            self.groups[at] = group.cursor.take().inspect(|cursor| self.group_bytes += cursor.memory());
        }
    }

    /// Takes a group that has left the stream, and has no cursor.
    #[cold]
    pub(super) fn take_removed_group(&mut self, group: Box<Group>) {
        if let Some(at) = self.unread_position(&group) {
            self.group_bytes += group.mem_usage();
            self.removed_groups.insert(at, group);
        }
    }
}
