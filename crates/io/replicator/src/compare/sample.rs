//! A small part of the data that the copies compare, and its digests.

use crate::digest::{hash, length, visit_entries, visit_group, visit_terms, visit_times};
use redoubt_store::types::hyperloglog::{self, Registers};
use redoubt_store::{Str, StreamId, Txn, ValueRef};
use serde::{Deserialize, Serialize};

/// The part of a value that is compared, besides its type, length and expiry. It means the same in every encoding.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ValuePart {
    Nothing,
    Whole,
    /// Bytes of a string, elements of a list, or ranks of a sorted set.
    Range {
        from: usize,
        count: usize,
    },
    /// Fields of a hash, or members of a set.
    Members(Vec<Vec<u8>>),
    /// Entries of a stream, or the pending ones of one of its groups.
    Entries {
        group: Option<Vec<u8>>,
        from: (u64, u64),
        count: usize,
    },
}

/// Keys of one partition that the primary has chosen. The order of keys differs between nodes, so they are named.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DataSample {
    /// The slots of the keys, ascending. Their keys are also counted, which finds those that the primary lacks.
    pub(super) slots: Vec<u16>,
    /// Database, name and part.
    pub(super) keys: Vec<(usize, Vec<u8>, ValuePart)>,
}

impl DataSample {
    /// Returns the slots, in the order of their digests.
    pub fn slots(&self) -> &[u16] {
        &self.slots
    }

    /// Returns a digest for each slot; `None` if the sample is malformed or a slot belongs to another shard. The partition is held.
    pub(super) fn digests(&self, txn: &mut Txn<'_>) -> Option<Vec<u64>> {
        let space = txn.keyspace();
        let own = space.slots_of(txn.held().iter().next()?);
        if self.slots.iter().any(|slot| !own.contains(&usize::from(*slot)) || space.hidden().has(*slot)) {
            return None;
        }
        let mut sums = vec![0_u64; self.slots.len()];
        for db in used_databases(txn) {
            txn.set_db(db);
            let weight = hash(0, &[&db.to_le_bytes()]) | 1;
            for (slot, sum) in self.slots.iter().zip(&mut sums) {
                *sum = sum.wrapping_add(weight.wrapping_mul(txn.held_slot_len(*slot) as u64));
            }
        }
        for (db, name, part) in self.keys.iter().filter(|(db, ..)| *db < space.databases()) {
            txn.set_db(*db);
            let (key, seed) = (txn.key(name), hash(*db as u64, &[name]));
            let sum = &mut sums[self.slots.binary_search(&key.slot).ok()?];
            let (expiry, is_blessed) = (txn.expire_at(&key).flatten(), txn.is_blessed(&key));
            let Some(value) = txn.peek(&key) else { continue };
            let mut add = |term: &[&[u8]]| *sum = sum.wrapping_add(hash(seed, term));
            add(&[value.type_name().as_bytes(), &time(expiry), &[u8::from(is_blessed)]]);
            part.visit(value, &mut add);
        }
        Some(sums)
    }
}

pub(super) fn used_databases(txn: &Txn<'_>) -> Vec<usize> {
    (0..txn.keyspace().databases()).filter(|db| txn.len(*db) > 0).collect()
}

/// Returns the bytes of a HyperLogLog. They have a cached estimate, and an encoding that depends on a setting.
pub(super) fn as_hyperloglog(value: ValueRef<'_>) -> Option<&[u8]> {
    let ValueRef::Str(Str::Bytes(bytes)) = value else { return None };
    hyperloglog::is_valid(bytes).then_some(bytes)
}

fn time(unix_ms: Option<i64>) -> [u8; 8] {
    unix_ms.unwrap_or(-1).to_le_bytes()
}

impl ValuePart {
    fn visit(&self, value: ValueRef<'_>, visit: &mut impl FnMut(&[&[u8]])) {
        if let Some((bytes, mut registers)) = as_hyperloglog(value).map(|bytes| (bytes, Registers::default()))
            && registers.merge(bytes).is_ok()
        {
            return visit(&[registers.as_slice()]);
        }
        let (mut digits, len) = (itoa::Buffer::new(), length(value) as usize);
        let within = |from: usize, count: usize| from.min(len)..from.saturating_add(count).min(len);
        visit(&[&len.to_le_bytes()]);
        match (self, value) {
            (ValuePart::Whole, _) => {
                visit_terms(value, visit);
                visit_times(value, visit);
            }
            (&ValuePart::Range { from, count }, ValueRef::Str(text)) => {
                visit(&[&text.as_bytes(&mut digits)[within(from, count)]])
            }
            (&ValuePart::Range { from, count }, ValueRef::List(list)) if from < len => {
                for (index, element) in list.range(from, within(from, count).len()).enumerate() {
                    visit(&[&index.to_le_bytes(), element.as_bytes(&mut digits)]);
                }
            }
            (&ValuePart::Range { from, count }, ValueRef::SortedSet(set)) => {
                for (member, score) in set.range(within(from, count), false) {
                    visit(&[member.as_bytes(&mut digits), &(score + 0.0).to_le_bytes()]);
                }
            }
            (ValuePart::Members(fields), ValueRef::Hash(hash)) => {
                for (field, value) in
                    fields.iter().filter_map(|field| Some((field, hash.get(field, i64::MIN)?)))
                {
                    visit(&[field, value.as_bytes(&mut digits), &time(hash.expiry_of(field).flatten())]);
                }
            }
            (ValuePart::Members(members), ValueRef::Set(set)) => {
                members
                    .iter()
                    .filter_map(|member| Some((member, set.expiry_of(member)?)))
                    .for_each(|(member, at)| visit(&[member, &time(at)]));
            }
            (ValuePart::Entries { group, from, count }, ValueRef::Stream(stream)) => {
                let from = StreamId::new(from.0, from.1);
                visit(&[b"groups", &stream.groups().len().to_le_bytes()]);
                match group.as_ref().and_then(|name| stream.group(name)) {
                    Some(group) => visit_group(group, from, *count, visit),
                    None => visit_entries(stream, from, *count, visit),
                }
            }
            _ => {}
        }
    }
}
