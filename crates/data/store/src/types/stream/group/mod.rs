//! Consumer groups and their pending entries: delivered but not yet acknowledged.

mod cursor;

pub(super) use cursor::{GroupCursor, GroupItem};

use super::id::StreamId;
use crate::types::cursor_slot::CursorSlot;
use crate::types::run_map::RunMap;
use redoubt_datatype::alloc_size::alloc_size;
use std::collections::BTreeSet;

/// Times of delivery below this one, Unix milliseconds, are turns: the order in which entries were released. No entry was ever
/// delivered in January 1970.
const TURNS_END: i64 = 1 << 31;
/// Name of the placeholder consumer that owns released entries. Servers without releases show it as an ordinary,
/// inactive consumer.
const NOBODY: &[u8] = b"";

/// Identifies a consumer within its group, until the consumer is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerId(pub(super) u32);

/// The record of a stream entry that was delivered and not acknowledged: its consumer, last delivery time and delivery
/// count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// Time of the last delivery, Unix milliseconds.
    pub delivered_ms: i64,
    /// Number of deliveries.
    pub deliveries: u64,
    consumer: u32,
}

impl Pending {
    /// Creates the record of a pending entry that was delivered once, at `now_ms`.
    pub fn new(now_ms: i64) -> Pending {
        Pending { delivered_ms: now_ms, deliveries: 1, consumer: 0 }
    }

    /// Returns the delivery count after one more delivery. It stops at the greatest number that a reply can hold.
    pub fn once_more(&self) -> u64 {
        self.deliveries.saturating_add(1).min(i64::MAX as u64)
    }

    /// Returns the consumer that owns the entry.
    pub fn consumer(&self) -> ConsumerId {
        ConsumerId(self.consumer)
    }
}

/// A consumer in a stream's consumer group: its name, its times of activity and the ids of its pending entries.
#[derive(Clone, Debug)]
pub struct Consumer {
    name: Box<[u8]>,
    /// Time of the consumer's last attempt to get entries, Unix milliseconds.
    pub seen_ms: i64,
    /// Time at which the consumer last got entries, Unix milliseconds.
    pub active_ms: Option<i64>,
    pending: RunMap<StreamId, ()>,
}

impl Consumer {
    /// Returns the consumer's name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// True for the pseudo consumer that owns the entries released by XNACK.
    fn is_nobody(&self) -> bool {
        self.name() == NOBODY && self.seen_ms == 0
    }

    /// Number of its pending entries.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// Ids of its pending entries from `from` on, in order.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = StreamId> {
        self.pending.from(from).map(|(id, ())| id)
    }
}

/// A consumer group of a stream: its name, last delivered id, pending entries and consumers.
#[derive(Clone, Debug, Default)]
pub struct Group {
    name: Box<[u8]>,
    last_id: StreamId,
    entries_read: Option<u64>,
    pending: RunMap<StreamId, Pending>,
    /// Times of delivery and ids of the pending entries, once somebody has asked for them in this order.
    by_delivery: Option<BTreeSet<(i64, StreamId)>>,
    /// Places of `consumers`, sorted by name.
    order: Vec<u32>,
    /// By `ConsumerId`; removed ones leave a gap.
    consumers: Vec<Option<Consumer>>,
    /// Places of the gaps in `consumers`.
    gaps: Vec<usize>,
    pub(super) cursor: CursorSlot<GroupCursor>,
}

impl Group {
    pub(super) fn new(name: &[u8], last_id: StreamId, entries_read: Option<u64>) -> Group {
        Group { name: name.into(), last_id, entries_read, ..Group::default() }
    }

    /// Returns a copy with the consumers, but without pending entries.
    pub(super) fn without_pending(&self) -> Group {
        let outline =
            |one: &Consumer| Consumer { name: one.name.clone(), pending: RunMap::default(), ..*one };
        Group {
            order: self.order.clone(),
            consumers: self.consumers.iter().map(|one| one.as_ref().map(outline)).collect(),
            ..Group::new(&self.name, self.last_id, self.entries_read)
        }
    }

    /// Returns the group's name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns the id of the last entry delivered to the group.
    pub fn last_id(&self) -> StreamId {
        self.last_id
    }

    /// Sets the id of the last delivered entry.
    pub fn set_last_id(&mut self, id: StreamId) {
        self.last_id = id;
    }

    /// Number of entries ever added to the stream up to `last_id`, if known.
    pub fn entries_read(&self) -> Option<u64> {
        self.entries_read
    }

    /// Sets the group's count of entries read.
    pub fn set_entries_read(&mut self, count: Option<u64>) {
        self.entries_read = count;
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        let consumers = self.consumers.iter().flatten();
        let consumers =
            consumers.map(|one| alloc_size(one.name.len()) + one.pending.mem_usage()).sum::<usize>();
        // A node of the index holds 11 items, and is two thirds full.
        let indexed =
            self.by_delivery.as_ref().map_or(0, |index| index.len() * size_of::<(i64, StreamId)>() * 3 / 2);
        alloc_size(self.name.len())
            + self.pending.mem_usage()
            + indexed
            + alloc_size(self.order.capacity() * size_of::<u32>())
            + alloc_size(self.consumers.capacity() * size_of::<Option<Consumer>>())
            + consumers
    }

    // --- consumers -----------------------------------------------------------------------------------------------

    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        self.order.binary_search_by(|index| self.slot(*index).name.as_ref().cmp(name))
    }

    fn slot(&self, index: u32) -> &Consumer {
        self.consumers[index as usize].as_ref().expect("an index in use")
    }

    fn slot_mut(&mut self, index: u32) -> &mut Consumer {
        self.consumers[index as usize].as_mut().expect("an index in use")
    }

    /// The consumer of this name.
    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerId> {
        self.find(name).ok().map(|at| ConsumerId(self.order[at]))
    }

    /// A consumer of the group.
    pub fn consumer(&self, id: ConsumerId) -> &Consumer {
        self.slot(id.0)
    }

    /// A consumer of the group, for change.
    pub fn consumer_mut(&mut self, id: ConsumerId) -> &mut Consumer {
        self.slot_mut(id.0)
    }

    /// The consumers, sorted by name.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> {
        self.order.iter().map(|index| self.slot(*index))
    }

    /// Returns the consumer at this position of `consumers`.
    pub fn consumer_at(&self, position: usize) -> Option<&Consumer> {
        self.order.get(position).map(|index| self.slot(*index))
    }

    /// Returns the id of the consumer at this position of `consumers`.
    pub(super) fn consumer_id_at(&self, position: usize) -> ConsumerId {
        ConsumerId(self.order[position])
    }

    /// Returns the consumer that has this id now, if any has.
    pub(super) fn consumer_if_any(&self, id: ConsumerId) -> Option<&Consumer> {
        self.consumers.get(id.0 as usize)?.as_ref()
    }

    /// Finds or creates the consumer of this name. Returns its id, and true if it was created.
    pub fn create_consumer(&mut self, name: &[u8], now_ms: i64) -> (ConsumerId, bool) {
        let at = match self.find(name) {
            Ok(at) => return (ConsumerId(self.order[at]), false),
            Err(at) => at,
        };
        let index = self.gaps.pop().unwrap_or_else(|| {
            // Many groups have a single consumer.
            self.consumers.reserve_exact(usize::from(self.consumers.is_empty()));
            self.order.reserve_exact(usize::from(self.order.is_empty()));
            self.consumers.push(None);
            self.consumers.len() - 1
        });
        let pending = RunMap::default();
        self.consumers[index] =
            Some(Consumer { name: name.into(), seen_ms: now_ms, active_ms: None, pending });
        self.order.insert(at, index as u32);
        (ConsumerId(index as u32), true)
    }

    /// Removes a consumer and its pending entries. Returns the number of those entries.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let at = self.find(name).ok()?;
        let index = self.order.remove(at);
        self.gaps.push(index as usize);
        let consumer = self.consumers[index as usize].take().expect("an index in use");
        consumer.pending.iter().for_each(|(id, ())| {
            let pending = self.pending.remove(id);
            self.note_change(id, pending);
            if let Some((index, pending)) = self.by_delivery.as_mut().zip(pending) {
                index.remove(&(pending.delivered_ms, id));
            }
        });
        Some(consumer.pending.len())
    }

    // --- pending entries -----------------------------------------------------------------------------------------

    /// Number of pending entries.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// Least and greatest id of the pending entries.
    pub fn pending_bounds(&self) -> Option<(StreamId, StreamId)> {
        Some((self.pending.first()?, self.pending.last()?))
    }

    /// The pending entries from `from` on, in order.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = (StreamId, &Pending)> {
        self.pending.from(from)
    }

    /// Returns the pending entry with this id.
    pub fn pending_at(&self, id: StreamId) -> Option<&Pending> {
        self.pending.get(id)
    }

    /// Tells the cursor of a snapshot, if there is one, the former state of a pending entry that changes.
    #[inline]
    fn note_change(&mut self, id: StreamId, before: Option<Pending>) {
        if let Some(cursor) = self.cursor.get() {
            cursor.note_change(id, before);
        }
    }

    /// Marks an entry as pending for a consumer, taking it from its previous owner.
    pub fn assign(&mut self, id: StreamId, consumer: ConsumerId, pending: Pending) {
        let new = Pending { consumer: consumer.0, ..pending };
        let old = self.pending.insert(id, new);
        self.note_change(id, old);
        if let Some(index) = &mut self.by_delivery {
            if let Some(old) = &old {
                index.remove(&(old.delivered_ms, id));
            }
            index.insert((new.delivered_ms, id));
        }
        match old {
            Some(old) if old.consumer == consumer.0 => return,
            Some(old) => self.slot_mut(old.consumer).pending.remove(id),
            None => None,
        };
        self.slot_mut(consumer.0).pending.insert(id, ());
    }

    /// Notes that a pending entry was handed out again.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) {
        if let Some(pending) = self.pending.get_mut(id) {
            if let Some(index) = &mut self.by_delivery {
                index.remove(&(pending.delivered_ms, id));
                index.insert((now_ms, id));
            }
            let before = *pending;
            pending.delivered_ms = now_ms;
            pending.deliveries = pending.once_more();
            self.note_change(id, Some(before));
        }
    }

    /// Takes an entry off the pending ones. True if it was one.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(id) else { return false };
        self.note_change(id, Some(pending));
        if let Some(index) = &mut self.by_delivery {
            index.remove(&(pending.delivered_ms, id));
        }
        self.slot_mut(pending.consumer).pending.remove(id);
        true
    }

    // --- released entries ----------------------------------------------------------------------------------------

    /// Iterates over the ids of pending entries in the order of redelivery: those released by XNACK, then those
    /// delivered longest ago. Leaves out those delivered after `until_ms`.
    pub fn waiting_since(&mut self, until_ms: i64) -> impl Iterator<Item = StreamId> {
        let until = (until_ms.max(TURNS_END - 1), StreamId::MAX);
        self.index().range(..=until).map(|(_, id)| *id)
    }

    fn index(&mut self) -> &BTreeSet<(i64, StreamId)> {
        let pending = self.pending.iter();
        self.by_delivery
            .get_or_insert_with(|| pending.map(|(id, pending)| (pending.delivered_ms, id)).collect())
    }

    /// Marks an entry as pending without an owner, last in the order of released entries. `deliveries` is its delivery
    /// count.
    pub fn release(&mut self, id: StreamId, deliveries: u64) {
        let last = self.index().range(..(TURNS_END, StreamId::MIN)).next_back();
        let turn = last.map_or(0, |(turn, _)| (turn + 1).min(TURNS_END - 1));
        self.release_at(id, Pending { delivered_ms: turn, deliveries, consumer: 0 });
    }

    /// Like `release`, with the rank that another server gave the entry in place of the delivery time.
    pub fn release_at(&mut self, id: StreamId, pending: Pending) {
        let (nobody, _) = self.create_consumer(NOBODY, 0);
        self.assign(id, nobody, pending);
    }

    /// True if a consumer name and delivery time from a file or the log denote an entry released by XNACK.
    pub fn means_released(name: &[u8], delivered_ms: i64) -> bool {
        name == NOBODY && (0..TURNS_END).contains(&delivered_ms)
    }

    /// True if the pending entry was released by XNACK and not delivered since.
    pub fn is_released(&self, pending: &Pending) -> bool {
        Group::means_released(self.consumer(pending.consumer()).name(), pending.delivered_ms)
    }

    /// Number of entries that were released, and not delivered since.
    pub fn released_len(&self) -> usize {
        let nobody = self.find_consumer(NOBODY).map(|id| self.consumer(id));
        let ids = nobody.into_iter().flat_map(|nobody| nobody.pending_from(StreamId::MIN));
        ids.filter_map(|id| self.pending_at(id)).filter(|pending| self.is_released(pending)).count()
    }

    /// Iterates over the consumers sorted by name, without the pseudo consumer that owns the entries released by XNACK.
    pub fn real_consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> {
        // The empty name is the first.
        self.consumers().skip(self.consumers().next().is_some_and(Consumer::is_nobody).into())
    }
}
