//! Reads the pending entries of a consumer group as they were when the reading began, while commands go on changing them.
//!
//! A file has each pending entry twice, once for the group and once for its consumer. The cursor therefore keeps the former state of
//! each changed entry until the whole group is read. Entries that are delivered for the first time lie above all that it reads, and
//! cost nothing.

use super::{Consumer, ConsumerId, Group, Pending};
use crate::types::cursor_slot::{PartRoom, tree_item_bytes};
use crate::types::stream::StreamId;
use std::collections::{BTreeMap, BTreeSet};

/// Bytes that a pending entry takes in a file, about.
const PENDING_BYTES: usize = 32;

/// One step of reading a group. Each number counts the pending entries that follow.
pub(in crate::types::stream) enum GroupItem<'a> {
    Start(usize),
    Pending(StreamId, Pending),
    Consumers,
    Consumer(&'a Consumer, usize),
    Owned(StreamId),
}

/// The place of a `GroupCursor`. Consumers are numbered in the order of their names.
#[derive(Clone, Copy)]
enum GroupStage {
    Start,
    /// The group's pending entries from this id on.
    Pending(StreamId),
    Consumer(usize),
    /// The consumer's pending entries from this id on.
    Owned(usize, StreamId),
    End,
}

/// The progress of reading a group, with the former state of the pending entries that commands have changed.
pub(in crate::types::stream) struct GroupCursor {
    stage: GroupStage,
    /// Number of pending entries at the beginning: of the group, and of each consumer.
    count: usize,
    owned_counts: Vec<usize>,
    /// The greatest pending id at the beginning.
    last: Option<StreamId>,
    /// The former state of each changed id up to `last`; `None` if it was not pending.
    former: BTreeMap<StreamId, Option<Pending>>,
    /// The former owners of those that were pending.
    former_owners: BTreeSet<(u32, StreamId)>,
}

/// Joins the present ids with the former states of changed ones, in order. `None` stands for an id to skip.
fn merged<T>(
    present: impl Iterator<Item = (StreamId, Option<T>)>,
    former: impl Iterator<Item = (StreamId, Option<T>)>,
) -> impl Iterator<Item = (StreamId, Option<T>)> {
    let (mut present, mut former) = (present.peekable(), former.peekable());
    std::iter::from_fn(move || {
        let Some(changed) = former.peek().map(|(id, _)| *id) else { return present.next() };
        present.next_if(|(id, _)| *id < changed).or_else(|| {
            present.next_if(|(id, _)| *id == changed);
            former.next()
        })
    })
}

/// Visits items while the part has room. Returns the id of the first one that is left.
fn visit_some<T>(
    items: impl Iterator<Item = (StreamId, Option<T>)>,
    room: &mut PartRoom,
    mut visit: impl FnMut(StreamId, T),
) -> Option<StreamId> {
    for (id, item) in items {
        if !room.is_left() {
            return Some(id);
        }
        room.take(PENDING_BYTES);
        item.into_iter().for_each(|item| visit(id, item));
    }
    None
}

impl GroupCursor {
    pub(in crate::types::stream) fn new(group: &Group) -> GroupCursor {
        GroupCursor {
            stage: GroupStage::Start,
            count: group.pending_len(),
            owned_counts: group.consumers().map(Consumer::pending_len).collect(),
            last: group.pending_bounds().map(|(_, last)| last),
            former: BTreeMap::new(),
            former_owners: BTreeSet::new(),
        }
    }

    /// Returns the bytes of the cursor.
    pub(in crate::types::stream) fn memory(&self) -> usize {
        size_of::<GroupCursor>()
            + self.owned_counts.len() * size_of::<usize>()
            + self.former.len() * tree_item_bytes::<(StreamId, Option<Pending>)>()
            + self.former_owners.len() * tree_item_bytes::<(u32, StreamId)>()
    }

    /// Notes that the entry with this id changes, whose state was `before`.
    #[cold]
    pub(in crate::types::stream) fn note_change(&mut self, id: StreamId, before: Option<Pending>) {
        if Some(id) <= self.last && !self.former.contains_key(&id) {
            self.former.insert(id, before);
            self.former_owners.extend(before.map(|pending| (pending.consumer().0, id)));
        }
    }

    /// Visits items while the part has room. `outline` is the group as it was, without pending entries. Returns true if more follow.
    pub(in crate::types::stream) fn read<'o>(
        &mut self,
        outline: &'o Group,
        group: &Group,
        room: &mut PartRoom,
        mut visit: impl FnMut(GroupItem<'o>),
    ) -> bool {
        while room.is_left() {
            self.stage = match self.stage {
                GroupStage::Start => {
                    room.take(outline.name().len());
                    visit(GroupItem::Start(self.count));
                    GroupStage::Pending(StreamId::MIN)
                }
                GroupStage::Pending(from) => {
                    let all = self.pending_from(group, from);
                    let rest = visit_some(all, room, |id, pending| visit(GroupItem::Pending(id, pending)));
                    rest.map(GroupStage::Pending).unwrap_or_else(|| {
                        visit(GroupItem::Consumers);
                        GroupStage::Consumer(0)
                    })
                }
                GroupStage::Consumer(number) => outline.consumer_at(number).map_or(GroupStage::End, |one| {
                    room.take(one.name().len());
                    visit(GroupItem::Consumer(one, self.owned_counts[number]));
                    GroupStage::Owned(number, StreamId::MIN)
                }),
                GroupStage::Owned(number, from) => {
                    let all = self.owned_from(group, outline.consumer_id_at(number), from);
                    let rest = visit_some(all, room, |id, ()| visit(GroupItem::Owned(id)));
                    rest.map_or(GroupStage::Consumer(number + 1), |id| GroupStage::Owned(number, id))
                }
                GroupStage::End => return false,
            };
        }
        !matches!(self.stage, GroupStage::End)
    }

    fn pending_from(
        &self,
        group: &Group,
        from: StreamId,
    ) -> impl Iterator<Item = (StreamId, Option<Pending>)> {
        let present = group.pending_from(from).take_while(|(id, _)| Some(*id) <= self.last);
        let former = self.former.range(from..).map(|(id, pending)| (*id, *pending));
        merged(present.map(|(id, pending)| (id, Some(*pending))), former)
    }

    /// If the consumer was removed and another has its id now, all entries of both have changed, so the result is the same.
    fn owned_from(
        &self,
        group: &Group,
        consumer: ConsumerId,
        from: StreamId,
    ) -> impl Iterator<Item = (StreamId, Option<()>)> {
        let present = group.consumer_if_any(consumer).into_iter().flat_map(move |one| one.pending_from(from));
        let present = present.take_while(|id| Some(*id) <= self.last);
        let former = self.former_owners.range((consumer.0, from)..=(consumer.0, StreamId::MAX));
        merged(
            present.map(|id| (id, (!self.former.contains_key(&id)).then_some(()))),
            former.map(|(_, id)| (*id, Some(()))),
        )
    }
}
