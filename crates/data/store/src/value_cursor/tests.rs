//! Cursors against a clone: whatever changes between two parts, a cursor reads what the value had at the beginning.

use super::{TypedCursor, ValueCursor, ValueItem};
use crate::entry::Collection;
use crate::packed::PackedValue;
use crate::types::stream::{Pending, References, StreamItem, Trim, TrimTo};
use crate::types::text_cursor::TextCursor;
use crate::{EncodingLimits, Hash, List, Set, SortedSet, Stream, StreamId, ValueRef};
use fastrand::Rng;
use proptest::prelude::*;

/// Draws elements and changes. Names come from a range of `names` numbers, so that changes hit present and absent ones.
struct Drawer {
    rng: Rng,
    names: usize,
    /// Bytes that are added to each name. Long names make parts of few elements.
    padding: usize,
    limits: EncodingLimits,
}

impl Drawer {
    fn name(&mut self) -> Vec<u8> {
        let number = self.rng.usize(..self.names);
        format!("{number}{}", "-".repeat(if number.is_multiple_of(7) { 0 } else { self.padding }))
            .into_bytes()
    }

    /// Returns how many elements a change takes: mostly few, and sometimes nearly all.
    fn count(&mut self) -> usize {
        if self.rng.u8(..40) == 0 { self.rng.usize(..self.names) } else { self.rng.usize(1..4) }
    }

    fn change(&mut self, value: &mut Collection, only_adds: bool) {
        let kind = if only_adds { 0 } else { self.rng.u8(..12) };
        match value {
            Collection::List(list) => self.change_list(list, kind),
            Collection::Set(set) => self.change_set(set, kind),
            Collection::Hash(hash) => self.change_hash(hash, kind),
            Collection::SortedSet(zset) => self.change_sorted_set(zset, kind),
            Collection::Stream(stream) if kind < 6 => self.change_entries(stream, kind),
            Collection::Stream(stream) => self.change_group(stream, kind - 6),
            Collection::Extension(_) => unreachable!("no cursor follows it"),
        }
    }

    fn change_list(&mut self, list: &mut List, kind: u8) {
        let (name, count, at, limits) =
            (self.name(), self.count(), self.rng.usize(..=list.len()), self.limits);
        match kind {
            0 | 1 => list.push_back(&name, &limits),
            2 => list.push_front(&name, &limits),
            3 => list.remove_front(count, &limits),
            4 => list.remove_back(count, &limits),
            5 => list.remove(at, count, &limits),
            6 | 7 => list.insert(at, &name, &limits),
            8 => _ = list.set(at as i64, &name.repeat(self.rng.usize(1..30)), &limits),
            9 => list.rotate(self.rng.bool(), &limits),
            _ => _ = list.remove_equal(&name, self.rng.i64(-2..=2), &limits),
        }
    }

    fn change_set(&mut self, set: &mut Set, kind: u8) {
        let name = self.name();
        match kind {
            0..=3 => {
                set.prepare(&name, 1, &self.limits);
                set.insert(&name, &self.limits);
            }
            4..=6 => _ = set.remove(&name),
            7 | 8 => (0..self.count()).for_each(|_| _ = set.take(self.rng.usize(..=set.len()))),
            9 => _ = set.set_expiry(&name, Some(self.rng.i64(..100))),
            10 => set.compact_ints(&self.limits),
            _ => _ = set.pop_due(50),
        }
    }

    fn change_hash(&mut self, hash: &mut Hash, kind: u8) {
        let (name, text, at) = (self.name(), self.name(), self.rng.i64(1..100));
        match kind {
            0 if at < 20 && self.names.is_multiple_of(2) => _ = hash.set_expiry(&name, Some(at)),
            0..=2 => _ = hash.insert(&name, &text, &self.limits),
            3 => _ = hash.insert_keeping(&name, &text, &self.limits),
            // Enough to make the table grow and shrink.
            4 => (0..4 * self.count()).for_each(|_| _ = hash.insert(&self.name(), b"1", &self.limits)),
            5 | 6 => (0..8 * self.count()).for_each(|_| _ = hash.remove(&self.name())),
            7 => _ = hash.set_expiry(&name, Some(at).filter(|at| *at > 20)),
            8 => _ = hash.change_expiry(&name, at, self.rng.bool(), |before| before < Some(50)),
            9 => _ = hash.remove_due(&name, at),
            10 => (0..self.count()).for_each(|_| _ = hash.pop_due(at)),
            _ => hash.settle(),
        }
    }

    fn change_sorted_set(&mut self, zset: &mut SortedSet, kind: u8) {
        let (name, at) = (self.name(), self.rng.usize(..=zset.len()));
        match kind {
            0..=6 => _ = zset.insert(&name, f64::from(self.rng.i8(-20..20)), &self.limits),
            7 | 8 => _ = zset.remove(&name),
            9 => _ = zset.remove_ranks(at..at + self.count()),
            _ => _ = zset.pop(self.rng.bool()),
        }
    }

    fn id(&mut self, stream: &Stream) -> StreamId {
        StreamId::new(self.rng.u64(..=stream.last_id().ms + 1), 0)
    }

    fn change_entries(&mut self, stream: &mut Stream, kind: u8) {
        let (name, id) = (self.name(), self.id(stream));
        match kind {
            0 | 1 => {
                assert!(stream.add(StreamId::new(stream.last_id().ms + 1, 0), &[b"f", &name], &self.limits))
            }
            2 => _ = stream.delete(id),
            3 => {
                let to = TrimTo::MaxLen(stream.len().saturating_sub(self.count() as u64));
                let references =
                    [References::Keep, References::Delete, References::Acked][self.rng.usize(..3)];
                stream.trim(&Trim { to, approximate: self.rng.bool(), limit: 0, references });
            }
            4 => {
                // As XDEL and XSETID can: new blocks then begin among the ids of former ones.
                let newest = stream.rev_range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id);
                let newest = Vec::from_iter(newest.take(self.count() + 1));
                newest.iter().rev().skip(1).for_each(|id| assert!(stream.delete(*id)));
                stream.set_last_id(newest.last().copied().unwrap_or(StreamId::MIN));
            }
            _ => _ = stream.forget(id),
        }
    }

    fn change_group(&mut self, stream: &mut Stream, kind: u8) {
        let (name, consumer, id) = ([self.rng.u8(..3)], [self.rng.u8(..4)], self.id(stream));
        let now_ms = self.rng.i64(1 << 40..1 << 41);
        stream.create_group(&name, StreamId::MIN, None);
        let group = stream.group_mut(&name).expect("it was created");
        let (owner, _) = group.create_consumer(&consumer, now_ms);
        match kind {
            0 => _ = stream.deliver(&name, owner, 1 + 3 * self.count() as u64, Some(now_ms), |_| ()),
            1 => _ = group.acknowledge(id),
            2 => group.assign(id, owner, Pending::new(now_ms)),
            3 if self.rng.bool() => group.redeliver(id, now_ms),
            3 => group.release(id, 2),
            _ if self.rng.u8(..20) > 0 => group.consumer_mut(owner).active_ms = Some(now_ms),
            4 => _ = group.remove_consumer(&consumer),
            _ => _ = stream.remove_group(&name),
        }
    }
}

fn text(value: PackedValue<'_>) -> String {
    String::from_utf8_lossy(&value.to_vec()).trim_end_matches('-').to_owned() + &format!("({})", value.len())
}

/// Returns a line for each item that a cursor must read, from the ordinary iterators of the value.
fn expected_lines(value: ValueRef<'_>) -> Vec<String> {
    match value {
        ValueRef::List(list) => list.iter().map(text).collect(),
        ValueRef::Set(set) => set.iter().map(text).collect(),
        ValueRef::Hash(hash) => hash
            .timed_fields()
            .map(|(field, value, at)| format!("{} {} {at:?}", text(field), text(value)))
            .collect(),
        ValueRef::SortedSet(zset) => {
            zset.iter().map(|(name, score)| format!("{} {score}", text(name))).collect()
        }
        ValueRef::Stream(stream) => expected_stream_lines(stream),
        _ => unreachable!("the test has no other types"),
    }
}

fn expected_stream_lines(stream: &Stream) -> Vec<String> {
    let entries =
        stream.iter().map(|mut entry| format!("{:?} {}", entry.id, text(entry.fields.next().unwrap().1)));
    let mut lines = Vec::from_iter(entries);
    let ids = [stream.first_id(), stream.last_id(), stream.max_deleted_id()];
    lines.push(format!("{} {ids:?} {} {}", stream.len(), stream.entries_added(), stream.groups().len()));
    for group in stream.groups() {
        lines.push(format!("{:?} {:?} {}", group.name(), group.last_id(), group.pending_len()));
        lines.extend(group.pending_from(StreamId::MIN).map(|(id, pending)| format!("{id:?} {pending:?}")));
        lines.push(group.consumers().len().to_string());
        for one in group.consumers() {
            lines.push(format!("{:?} {} {:?} {}", one.name(), one.seen_ms, one.active_ms, one.pending_len()));
            lines.extend(one.pending_from(StreamId::MIN).map(|id| format!("{id:?}")));
        }
    }
    lines
}

fn add_lines(lines: &mut Vec<String>, item: ValueItem<'_>) {
    lines.push(match item {
        ValueItem::Node(node) => return lines.extend(node.iter().map(text)),
        ValueItem::Member(member, expiry) => text(member) + expiry.map_or("", |_| " expires"),
        ValueItem::Field((field, value, at)) => format!("{} {} {at:?}", text(field), text(value)),
        ValueItem::Scored(name, score) => format!("{} {score}", text(name)),
        ValueItem::Stream(StreamItem::Block(entries)) => {
            let first =
                |entry: &crate::types::stream::Entry<'_>| text(entry.fields.clone().next().unwrap().1);
            return lines.extend(entries.iter().map(|entry| format!("{:?} {}", entry.id, first(entry))));
        }
        ValueItem::Stream(StreamItem::Summary(stream, len, first_id)) => {
            let ids = [first_id, stream.last_id(), stream.max_deleted_id()];
            format!("{len} {ids:?} {} {}", stream.entries_added(), stream.groups().len())
        }
        ValueItem::Stream(StreamItem::Group(group, count)) => {
            format!("{:?} {:?} {count}", group.name(), group.last_id())
        }
        ValueItem::Stream(StreamItem::Pending(id, pending)) => format!("{id:?} {pending:?}"),
        ValueItem::Stream(StreamItem::Consumers(count)) => count.to_string(),
        ValueItem::Stream(StreamItem::Consumer(one, count)) => {
            format!("{:?} {} {:?} {count}", one.name(), one.seen_ms, one.active_ms)
        }
        ValueItem::Stream(StreamItem::Owned(id)) => format!("{id:?}"),
    });
}

/// Lends the cursor to the value for a change, as a transaction does.
fn with_cursor(value: &mut Collection, cursor: &mut ValueCursor, change: impl FnOnce(&mut Collection)) {
    value.put_cursor(std::mem::replace(&mut cursor.typed, TypedCursor::Extension));
    change(value);
    cursor.typed = value.take_cursor().expect("the value has kept the cursor");
}

/// Returns a value of one of the five types in its large encoding, with about `names` elements.
fn large_value(kind: u8, drawer: &mut Drawer) -> Collection {
    let mut value = match kind {
        0 => Collection::List(List::new()),
        1 => Collection::Set(Set::new()),
        2 => Collection::Hash(Hash::new()),
        3 => Collection::SortedSet(SortedSet::new()),
        _ => Collection::Stream(Stream::new()),
    };
    (0..drawer.names).for_each(|_| drawer.change(&mut value, true));
    if let Collection::Stream(stream) = &mut value {
        (0..drawer.names).for_each(|step| drawer.change_group(stream, step as u8 % 4));
    }
    value
}

fn drawer(seed: u64, names: usize, padding: usize) -> Drawer {
    let limits = EncodingLimits {
        list_listpack_size: 4,
        hash_listpack_entries: 8,
        set_listpack_entries: 8,
        set_intset_entries: 8,
        zset_listpack_entries: 8,
        stream_node_entries: 5,
        ..EncodingLimits::default()
    };
    Drawer { rng: Rng::with_seed(seed), names, padding, limits }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn a_cursor_reads_what_a_collection_had_when_it_began(
        seed: u64,
        kind in 0..5u8,
        (names, padding) in prop_oneof![(60..200usize, 2000..9000usize), (2000..8000usize, 0..3usize)],
        changes_max in prop_oneof![Just(3), Just(40), Just(400)],
    ) {
        let mut drawer = drawer(seed, names, padding);
        let mut value = large_value(kind, &mut drawer);
        let mut expected = expected_lines(value.as_ref());
        let (mut cursor, mut lines, mut has_more) = (ValueCursor::new(value.as_ref()), Vec::new(), true);
        prop_assert!(cursor.follows_changes());
        let (count, mut items) = (cursor.count(), 0);
        while has_more {
            for _ in 0..drawer.rng.usize(..=changes_max) {
                // A transaction may change a value several times before it takes the cursor back.
                with_cursor(&mut value, &mut cursor, |value| (0..2).for_each(|_| drawer.change(value, false)));
            }
            has_more = cursor.read(value.as_ref(), |item| {
                let is_counted = !matches!(&item, ValueItem::Stream(item) if !matches!(item, StreamItem::Block(_)));
                items += usize::from(is_counted);
                add_lines(&mut lines, item);
            });
        }
        if (1..=3).contains(&kind) {
            lines.sort();
            expected.sort();
        }
        prop_assert_eq!(items, count);
        prop_assert_eq!(lines.iter().zip(&expected).find(|(line, expected)| line != expected), None);
        prop_assert_eq!(lines.len(), expected.len());
    }

    #[test]
    fn a_cursor_reads_what_a_string_had_when_it_began(seed: u64, len in 1..40_000usize) {
        let mut rng = Rng::with_seed(seed);
        let mut text = Vec::from_iter(std::iter::repeat_with(|| rng.u8(..)).take(len));
        let (expected, mut cursor) = (text.clone(), TextCursor::new(len));
        // Compression reads the start of a string, and may then begin again.
        for (end, is_last) in [(rng.usize(..=len), false), (len, true)] {
            let mut at = 0;
            while at < end {
                let from = rng.usize(..text.len() + 10);
                let changed = from..from + rng.usize(1..6000);
                cursor.before_change(&text, changed.clone());
                text.resize(text.len().max(changed.end), 0);
                text[changed].fill(rng.u8(..));
                if rng.u8(..30) == 0 {
                    cursor.before_change(&text, 0..usize::MAX);
                    text.clear();
                }
                let range = at..end.min(at + rng.usize(1..9000));
                at = range.end;
                prop_assert!(*cursor.read(&text, range.clone(), is_last) == expected[range]);
            }
        }
    }
}

#[test]
fn a_cursor_keeps_little_for_a_change_and_reads_bounded_parts() {
    for kind in 0..5 {
        let mut drawer = drawer(1, 10_001, 1000);
        let mut value = large_value(kind, &mut drawer);
        let mut cursor = ValueCursor::new(value.as_ref());
        (0..10).for_each(|_| with_cursor(&mut value, &mut cursor, |value| drawer.change(value, true)));
        assert!(cursor.memory() < 40_000, "type {kind} keeps {} bytes", cursor.memory());
        let mut lines = Vec::new();
        assert!(cursor.read(value.as_ref(), |item| add_lines(&mut lines, item)));
        assert!(
            (30..100).contains(&lines.len()),
            "a part of type {kind} has {} elements of 1 kB",
            lines.len()
        );
    }
}
