//! Small collections of a file taken over whole, instead of element by element, where nothing speaks against it.

use redoubt_store::packed::{ForwardPacked, Packed, PackedValue};
use redoubt_store::{EncodingLimits, Hash, List, Set, SortedSet};

/// Bytes before and after the entries of a listpack.
const HEAD: usize = 6;
const END: usize = 1;
/// Entries beyond which a collection is not looked through for equal ones here.
const ENTRIES_MAX: usize = 512;

/// Copies the entries of the listpack `blob`, which holds `values`, into a `Packed`. Returns `None` if they are not
/// encoded as the store would encode them.
fn packed(blob: &[u8], values: &[PackedValue<'_>]) -> Option<Packed> {
    Packed::from_encoded(blob.get(HEAD..blob.len() - END)?, values)
}

/// Encodes the `values` of the listpack `blob` without back lengths, most of which take one byte.
fn forward(blob: &[u8], values: &[PackedValue<'_>]) -> ForwardPacked {
    ForwardPacked::from_values(values.iter().copied(), blob.len().saturating_sub(HEAD + END + values.len()))
}

/// True if the hashes of the values prove them distinct. May return false for distinct values.
fn differ<'v, 'a: 'v>(values: impl Iterator<Item = &'v PackedValue<'a>>) -> bool {
    let mut seen = [0u64; ENTRIES_MAX * 2];
    for value in values {
        let mut buffer = itoa::Buffer::new();
        // FNV-1a; 0 is free.
        let hash = value.as_bytes(&mut buffer).iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        }) | 1;
        let mut at = (hash >> 32) as usize % seen.len();
        while seen[at] != 0 {
            if seen[at] == hash {
                return false;
            }
            at = (at + 1) % seen.len();
        }
        seen[at] = hash;
    }
    true
}

fn longest(values: &[PackedValue<'_>]) -> usize {
    values.iter().map(PackedValue::len).max().unwrap_or(0)
}

/// Builds a packed hash directly from the pairs of a listpack. Returns `None` if it exceeds the limits or may have
/// duplicate fields.
pub(super) fn hash(blob: &[u8], values: &[PackedValue<'_>], limits: &EncodingLimits) -> Option<Hash> {
    let fields = values.len() / 2;
    let fits = fields <= limits.hash_listpack_entries.min(ENTRIES_MAX)
        && longest(values) <= limits.hash_listpack_value;
    (fits && differ(values.iter().step_by(2))).then(|| Hash::from_packed(forward(blob, values)))
}

/// Builds a packed set directly from a listpack. Returns `None` if it exceeds the limits or may have duplicate members.
pub(super) fn set(blob: &[u8], values: &[PackedValue<'_>], limits: &EncodingLimits) -> Option<Set> {
    let fits = values.len() <= limits.set_listpack_entries.min(ENTRIES_MAX)
        && longest(values) <= limits.set_listpack_value;
    (fits && differ(values.iter())).then(|| Set::from_packed(forward(blob, values)))
}

/// Builds a packed sorted set directly from members and scores. Returns `None` if they exceed the limits, are out of
/// order or may have duplicates.
pub(super) fn sorted_set(pairs: &[(PackedValue<'_>, f64)], limits: &EncodingLimits) -> Option<SortedSet> {
    let fits = pairs.len() <= limits.zset_listpack_entries.min(ENTRIES_MAX)
        && pairs.iter().all(|(member, _)| member.len() <= limits.zset_listpack_value);
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    let ordered = fits
        && pairs.windows(2).all(|pair| {
            let ((left, low), (right, high)) = (pair[0], pair[1]);
            low < high || low == high && left.as_bytes(&mut a) < right.as_bytes(&mut b)
        });
    (ordered && differ(pairs.iter().map(|(member, _)| member)))
        .then(|| SortedSet::from_ordered(pairs.iter().copied()))
}

/// Appends a whole listpack to a list as one node. Returns false, with the list unchanged, if the caller must add the
/// elements one by one.
pub(super) fn append(
    list: &mut List,
    blob: &[u8],
    values: &[PackedValue<'_>],
    limits: &EncodingLimits,
) -> bool {
    let node = packed(blob, values).filter(|node| List::takes_node(node, limits));
    match node {
        Some(node) => list.append_node(node, limits),
        None => return false,
    }
    true
}
