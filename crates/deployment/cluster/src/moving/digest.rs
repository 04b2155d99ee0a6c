//! The digest of migrating keys, which source and target compute at the same point of the stream of changes.

use redoubt_engine::admission::slots::SlotBounds;
use redoubt_replicator::digest::{hash, length, visit_terms, visit_times};
use redoubt_store::{Keyspace, Txn, slot_of};

/// Keys of one database that are compared together.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ComparedKeys {
    pub(super) db: usize,
    /// Keys whose content is compared.
    pub(super) whole: Vec<Box<[u8]>>,
    /// Keys of which type, expiry and length are compared.
    pub(super) outlined: Vec<Box<[u8]>>,
}

impl ComparedKeys {
    /// Reads the arguments of `slots-digest`. Returns `None` unless they are valid, and all keys are in these slots.
    pub fn parse(space: &Keyspace, slots: SlotBounds, words: &[&[u8]]) -> Option<(ComparedKeys, u64)> {
        let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse::<u64>().ok();
        let [db, digest, count, keys @ ..] = words else { return None };
        let db = usize::try_from(number(db)?).ok().filter(|db| *db < space.databases())?;
        let (whole, outlined) = keys.split_at_checked(usize::try_from(number(count)?).ok()?)?;
        let owned = |keys: &[&[u8]]| keys.iter().map(|key| Box::from(*key)).collect();
        let are_within = keys.iter().all(|key| (slots.0..=slots.1).contains(&slot_of(key)));
        are_within
            .then_some((ComparedKeys { db, whole: owned(whole), outlined: owned(outlined) }, number(digest)?))
    }

    /// Returns the names of the keys, those whose content is compared first.
    pub(super) fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.whole.iter().chain(&self.outlined).map(|name| &**name)
    }

    /// Returns the digest of the keys. The transaction holds their partitions and lets nothing expire.
    pub(super) fn digest(&self, txn: &mut Txn<'_>) -> u64 {
        txn.set_db(self.db);
        let mut sum = 0_u64;
        for (number, name) in self.names().enumerate() {
            let key = txn.key(name);
            let expiry = txn.expire_at(&key).flatten().unwrap_or(-1).to_le_bytes();
            let is_blessed = [u8::from(txn.is_blessed(&key))];
            let Some(value) = txn.peek(&key) else { continue };
            let seed = hash(0, &[name]);
            let mut add = |term: &[&[u8]]| sum = sum.wrapping_add(hash(seed, term));
            add(&[value.type_name().as_bytes(), &expiry, &is_blessed, &length(value).to_le_bytes()]);
            if number < self.whole.len() {
                visit_terms(value, &mut add);
                visit_times(value, &mut add);
            }
        }
        sum
    }
}

/// Returns the number of keys of all databases in these slots, whose partition is held.
pub(super) fn count_keys(txn: &mut Txn<'_>, (first, last): SlotBounds) -> usize {
    let mut count = 0;
    for db in 0..txn.keyspace().databases() {
        txn.set_db(db);
        count += (first..=last).map(|slot| txn.held_slot_len(slot)).sum::<usize>();
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_store::{EncodingLimits, Hash, Stream, StreamId, Value};

    /// Returns the digests of a key with this value: that of its content, and that of its outline.
    fn digests(value: Value, expire_ms: Option<i64>) -> [u64; 2] {
        // Each keyspace has its own order of keys.
        let space = Keyspace::new(1, 8, fastrand::u64(..));
        let mut txn = Txn::new(&space, 0, fastrand::Rng::new());
        txn.acquire(space.all_partitions());
        txn.insert(&txn.key(b"k"), value, expire_ms);
        let (names, none) = (|| vec![Box::from(*b"k") as Box<[u8]>], Vec::new);
        [(names(), none()), (none(), names())]
            .map(|(whole, outlined)| ComparedKeys { db: 0, whole, outlined }.digest(&mut txn))
    }

    #[test]
    fn content_length_and_expiry_count() {
        let of = |text: &str, expire_ms| digests(Value::Bytes(text.into()), expire_ms);
        assert_eq!(of("12", None), digests(Value::Int(12), None));
        assert_ne!(of("ab", None)[0], of("ac", None)[0]);
        assert_ne!(of("ab", None)[1], of("abc", None)[1]);
        assert_ne!(of("ab", Some(5000))[1], of("ab", Some(5001))[1]);
    }

    #[test]
    fn expiries_of_fields_and_idempotent_messages_count() {
        let limits = EncodingLimits::default();
        let timed = |at| {
            let mut hash = Hash::new();
            hash.insert(b"f", b"v", &limits);
            hash.set_expiry(b"f", Some(at));
            digests(Value::Hash(hash), None)[0]
        };
        assert_ne!(timed(5000), timed(5001));
        let remembering = |messages: &[(&str, u64)]| {
            let mut stream = Stream::new();
            for (producer, ms) in messages {
                stream.producers_mut().note(producer.as_bytes(), b"m", StreamId::new(*ms, 0));
            }
            digests(Value::Stream(stream), None)[0]
        };
        assert_ne!(remembering(&[("a", 900_000), ("b", 900_001)]), remembering(&[("a", 900_000)]));
        assert_eq!(remembering(&[("a", 900_000), ("b", 1)]), remembering(&[("a", 900_000)]));
    }

    #[test]
    fn keys_of_other_slots_and_wrong_numbers_are_refused() {
        let space = Keyspace::new(1, 8, 1);
        let parse = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            ComparedKeys::parse(&space, (slot_of(b"a"), slot_of(b"a")), &words).is_some()
        };
        assert!(parse("0 7 1 a {a}b") && parse("0 0 0"));
        assert!(!["0 7 1 b", "1 7 1 a", "0 7 2 a", "0 x 1 a", "0 7"].into_iter().any(parse));
    }
}
