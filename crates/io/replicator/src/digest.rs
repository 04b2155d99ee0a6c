//! Digest of values and of the whole data set, for DEBUG DIGEST: equal data gives equal digests, however it is encoded
//! and in whatever order it is held. The numbers are our own, not Redis's; they hold within one version of Redoubt.

use redoubt_persistence::rdb;
use redoubt_store::types::stream::{Group, Producers};
use redoubt_store::{Stream, StreamId, ValueRef};
use std::hash::{DefaultHasher, Hasher};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The checksum of DEBUG DIGEST: a sum of hashes of 192 bits, independent of the order of its terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest([u64; 3]);

impl Digest {
    /// Hash of a tuple of byte strings.
    pub(crate) fn of(parts: &[&[u8]]) -> Digest {
        Digest(std::array::from_fn(|lane| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u8(lane as u8);
            for part in parts {
                hasher.write_usize(part.len());
                hasher.write(part);
            }
            hasher.finish()
        }))
    }

    fn add(&mut self, other: Digest) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, term)| *sum = sum.wrapping_add(term));
    }

    /// Adds a key with its value; whether it expires counts, not when.
    pub fn add_key(&mut self, db: usize, key: &[u8], value: ValueRef<'_>, expires: bool) {
        let value = Digest::of_value(value).bytes();
        self.add(Digest::of(&[&(db as u64).to_le_bytes(), key, &value, &[u8::from(expires)]]));
    }

    /// Digest of a value.
    pub fn of_value(value: ValueRef<'_>) -> Digest {
        let mut sum = Digest::default();
        visit_terms(value, &mut |term| sum.add(Digest::of(term)));
        sum
    }

    fn bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes
            .as_chunks_mut::<8>()
            .0
            .iter_mut()
            .zip(self.0)
            .for_each(|(chunk, lane)| chunk.copy_from_slice(&lane.to_le_bytes()));
        bytes
    }

    /// 40 hex digits, as Redis's digests have.
    pub fn hex(self) -> String {
        self.bytes()[..20].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// Calls `visit` with each term of a value's digest. Equal values have equal terms, in any order. Slot migrations compare them
/// between versions, so a change of the terms needs a new version of `NodeCommand::SlotsDigest` and `NodeCommand::Compare`.
pub fn visit_terms(value: ValueRef<'_>, visit: &mut dyn FnMut(&[&[u8]])) {
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    match value {
        ValueRef::Str(text) => visit(&[b"string", text.as_bytes(&mut a)]),
        ValueRef::List(list) => {
            for (index, element) in list.iter().enumerate() {
                visit(&[b"list", &(index as u64).to_le_bytes(), element.as_bytes(&mut a)]);
            }
        }
        ValueRef::Set(set) => set.iter().for_each(|member| visit(&[b"set", member.as_bytes(&mut a)])),
        ValueRef::Hash(hash) => {
            // As with keys: whether a field expires counts, not when.
            for (field, value, at) in hash.timed_fields() {
                let kind: &[u8] = if at.is_some() { b"hash, expires" } else { b"hash" };
                visit(&[kind, field.as_bytes(&mut a), value.as_bytes(&mut b)]);
            }
        }
        ValueRef::SortedSet(set) => {
            for (member, score) in set.iter() {
                // The compact encoding has no negative zero.
                visit(&[b"zset", member.as_bytes(&mut a), &(score + 0.0).to_le_bytes()]);
            }
        }
        ValueRef::Stream(stream) => {
            visit_entries(stream, StreamId::MIN, usize::MAX, visit);
            for group in stream.groups() {
                group.consumers().for_each(|consumer| visit(&[b"consumer", group.name(), consumer.name()]));
                visit_group(group, StreamId::MIN, usize::MAX, visit);
            }
        }
        ValueRef::Extension(extension) => {
            if !extension.digest(visit) {
                visit(&[&rdb::dump(value).unwrap_or_default()]);
            }
        }
    }
}

/// Visits the counters of a stream, and so many entries from this id on.
pub(crate) fn visit_entries(stream: &Stream, from: StreamId, count: usize, visit: &mut dyn FnMut(&[&[u8]])) {
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    let ids = [stream.last_id(), stream.max_deleted_id()].map(id_bytes);
    visit(&[b"stream", &ids[0], &ids[1], &stream.entries_added().to_le_bytes()]);
    for entry in stream.range(from, StreamId::MAX).take(count) {
        let id = id_bytes(entry.id);
        for (index, (name, value)) in entry.fields.enumerate() {
            let index = (index as u64).to_le_bytes();
            visit(&[b"entry", &id, &index, name.as_bytes(&mut a), value.as_bytes(&mut b)]);
        }
    }
}

/// Visits the position of a consumer group, and so many pending entries from this id on.
pub(crate) fn visit_group(group: &Group, from: StreamId, count: usize, visit: &mut dyn FnMut(&[&[u8]])) {
    let read = group.entries_read().map_or(-1, |read| read as i64).to_le_bytes();
    visit(&[b"group", group.name(), &id_bytes(group.last_id()), &read]);
    for (id, pending) in group.pending_from(from).take(count) {
        let consumer = group.consumer(pending.consumer()).name();
        let (time, count) = (pending.delivered_ms.to_le_bytes(), pending.deliveries.to_le_bytes());
        visit(&[b"pending", group.name(), consumer, &id_bytes(id), &time, &count]);
    }
}

fn id_bytes(id: StreamId) -> [u8; 16] {
    (u128::from(id.ms) << 64 | u128::from(id.seq)).to_be_bytes()
}

/// Returns a quick hash of a term.
pub fn hash(seed: u64, parts: &[&[u8]]) -> u64 {
    parts.iter().fold(seed, |seed, part| xxh3_64_with_seed(part, seed))
}

/// Returns the length of a value where it is known at once and does not depend on the encoding, and 0 otherwise.
pub fn length(value: ValueRef<'_>) -> u64 {
    match value {
        ValueRef::Str(text) => text.len() as u64,
        ValueRef::List(list) => list.len() as u64,
        ValueRef::Hash(hash) => hash.len() as u64,
        ValueRef::Set(set) => set.len() as u64,
        ValueRef::SortedSet(set) => set.len() as u64,
        ValueRef::Stream(stream) => stream.len(),
        _ => 0,
    }
}

/// Visits the state that depends on time, which DEBUG DIGEST leaves out.
pub fn visit_times(value: ValueRef<'_>, visit: &mut impl FnMut(&[&[u8]])) {
    match value {
        ValueRef::Hash(hash) if hash.next_expiry().is_some() => {
            for (field, _, at) in hash.timed_fields() {
                visit(&[&field.to_vec(), &at.unwrap_or(-1).to_le_bytes()]);
            }
        }
        ValueRef::Set(set) => set.expiries().for_each(|(member, at)| visit(&[member, &at.to_le_bytes()])),
        ValueRef::Stream(stream) => {
            stream.producers().into_iter().for_each(|known| visit_messages(known, visit))
        }
        _ => {}
    }
}

/// Visits the idempotent messages that still count. Each node drops the older ones at a time of its own.
fn visit_messages(known: &Producers, visit: &mut impl FnMut(&[&[u8]])) {
    let newest = known.iter().flat_map(|(_, messages)| messages).map(|(_, id)| id.ms).max().unwrap_or(0);
    let since = newest.saturating_sub(known.duration_s * 1000);
    for (producer, messages) in known.iter() {
        for (message, id) in messages.filter(|(_, id)| id.ms >= since) {
            visit(&[producer, message, &id.ms.to_le_bytes(), &id.seq.to_le_bytes()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_store::Str;

    fn digest(keys: &[(&str, &str, bool)]) -> String {
        let mut sum = Digest::default();
        for (key, value, expires) in keys {
            sum.add_key(0, key.as_bytes(), ValueRef::Str(Str::Bytes(value.as_bytes())), *expires);
        }
        sum.hex()
    }

    #[test]
    fn order_does_not_matter_content_does() {
        assert_eq!(digest(&[]), "0".repeat(40));
        assert_eq!(
            digest(&[("a", "1", false), ("b", "2", false)]),
            digest(&[("b", "2", false), ("a", "1", false)])
        );
        assert_ne!(digest(&[("a", "1", false)]), digest(&[("a", "2", false)]));
        assert_ne!(digest(&[("a", "1", false)]), digest(&[("a", "1", true)]));
        assert_ne!(digest(&[("ab", "c", false)]), digest(&[("a", "bc", false)]));
    }

    #[test]
    fn encoding_does_not_matter() {
        let of = |text| Digest::of_value(ValueRef::Str(text));
        assert_eq!(of(Str::Int(12)), of(Str::Bytes(b"12")));
    }
}
