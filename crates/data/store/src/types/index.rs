//! Hash index from bytes to 32-bit ids that grows by small steps: extendible hashing over segments of at most 2 KiB.
//!
//! A bucket (`buckets`) has 12 ids.
//! No insert moves more than one segment, so a large collection never stalls to rehash.

use crate::buckets::BucketArray;
use redoubt_datatype::alloc_size::sampled_sum;
use redoubt_datatype::mover::Mover;

/// Entries of a bucket.
const BUCKET_LEN: usize = 12;
/// Entries per bucket of a segment, on average, before it grows.
const FILL_MAX: usize = 10;
/// A segment of this many buckets splits in two rather than growing.
const SEGMENT_BUCKETS_MAX: usize = 32;
/// Two segments are made by the next bit of the hash up to this many; beyond, a segment grows instead.
const DEPTH_MAX: u8 = 28;

/// One small hash table of an `IdIndex`. It holds the ids of the members whose hashes begin with the same bits.
#[derive(Clone)]
struct Segment {
    buckets: BucketArray<u32, BUCKET_LEN, 16, 0>,
    len: u32,
    /// Leading bits of the hash that all its entries share.
    depth: u8,
}

/// A hash index from member bytes to ids. It stores no bytes: the caller supplies comparisons and hashes.
#[derive(Clone)]
pub(crate) struct IdIndex {
    /// Segment number for each value of the leading `depth` bits of a hash.
    directory: Box<[u32]>,
    segments: Vec<Segment>,
    depth: u8,
}

impl Segment {
    fn new(buckets: usize, depth: u8) -> Segment {
        Segment { buckets: BucketArray::new(buckets), len: 0, depth }
    }

    /// Adds an entry; there is room (`FILL_MAX` is below the size of a bucket).
    #[inline]
    fn insert(&mut self, hash: u64, id: u32) {
        self.buckets.place(hash, id);
        self.len += 1;
    }

    fn remove(&mut self, hash: u64, id: u32) {
        self.len -= u32::from(self.buckets.take(hash, |other| *other == id).is_some());
    }

    fn ids(&self) -> impl Iterator<Item = u32> {
        self.buckets.all.iter().flat_map(|bucket| bucket.entries().map(|(_, id)| *id))
    }

    fn resized(&self, buckets: usize, hash_of: impl Fn(u32) -> u64) -> Segment {
        let mut segment = Segment::new(buckets, self.depth);
        for id in self.ids() {
            segment.insert(hash_of(id), id);
        }
        segment
    }
}

impl IdIndex {
    /// An empty index.
    pub(crate) fn new() -> IdIndex {
        IdIndex { directory: Box::new([0]), segments: vec![Segment::new(1, 0)], depth: 0 }
    }

    #[inline]
    fn slot(&self, hash: u64) -> usize {
        // Two shifts: a depth of 0 would shift by all 64 bits.
        ((hash >> 1) >> (63 - self.depth)) as usize
    }

    #[inline]
    fn segment(&self, hash: u64) -> &Segment {
        &self.segments[self.directory[self.slot(hash)] as usize]
    }

    #[inline]
    fn segment_mut(&mut self, hash: u64) -> &mut Segment {
        let slot = self.slot(hash);
        &mut self.segments[self.directory[slot] as usize]
    }

    /// Asks the processor for the bucket that a look-up of `hash` reads first.
    #[inline]
    pub(crate) fn prefetch<const WHEN: bool>(&self, hash: u64) {
        self.segment(hash).buckets.prefetch::<WHEN>(hash);
    }

    /// The id that a look-up of `hash` compares first, if its bucket has one.
    #[inline]
    pub(crate) fn candidate(&self, hash: u64) -> Option<u32> {
        self.segment(hash).buckets.candidate(hash).copied()
    }

    /// The id with this hash that `is` accepts.
    #[inline]
    pub(crate) fn find(&self, hash: u64, mut is: impl FnMut(u32) -> bool) -> Option<u32> {
        self.segment(hash).buckets.get(hash, |id| is(*id)).copied()
    }

    /// Adds an id that is not there. `hash_of` gives the hash of any id in the index.
    pub(crate) fn insert(&mut self, hash: u64, id: u32, hash_of: impl Fn(u32) -> u64) {
        loop {
            let depth_used = self.segment_mut(hash).depth;
            let segment = self.segment_mut(hash);
            let buckets = segment.buckets.all.len();
            if (segment.len as usize) < buckets * FILL_MAX {
                return segment.insert(hash, id);
            }
            if buckets < SEGMENT_BUCKETS_MAX || depth_used >= DEPTH_MAX {
                *segment = segment.resized(buckets * 2, &hash_of);
            } else {
                self.split(hash, &hash_of);
            }
        }
    }

    /// Splits the segment of `hash` by the next bit.
    fn split(&mut self, hash: u64, hash_of: impl Fn(u32) -> u64) {
        let number = self.directory[self.slot(hash)];
        let old = &self.segments[number as usize];
        let depth = old.depth + 1;
        let mut halves = [Segment::new(SEGMENT_BUCKETS_MAX, depth), Segment::new(SEGMENT_BUCKETS_MAX, depth)];
        for id in old.ids() {
            let hash = hash_of(id);
            halves[(hash >> (64 - depth)) as usize & 1].insert(hash, id);
        }
        if depth > self.depth {
            self.directory = self.directory.iter().flat_map(|&segment| [segment, segment]).collect();
            self.depth = depth;
        }
        let added = self.segments.len() as u32;
        let [low, high] = halves;
        self.segments[number as usize] = low;
        // Segments come in powers of two, so doubling would leave half of the list unused after one early split.
        if self.segments.len() == self.segments.capacity() {
            self.segments.reserve_exact(self.segments.len() / 8 + 1);
        }
        self.segments.push(high);
        // The slots of a segment are neighbours; those with the new bit set are the upper half of them.
        let span = 1usize << (self.depth - depth);
        let first = (self.slot(hash) / (2 * span)) * 2 * span;
        self.directory[first + span..first + 2 * span].fill(added);
    }

    /// Takes an id out.
    pub(crate) fn remove(&mut self, hash: u64, id: u32) {
        self.segment_mut(hash).remove(hash, id);
    }

    /// Puts another id in the place of `old`.
    pub(crate) fn replace(&mut self, hash: u64, old: u32, new: u32) {
        let segment = self.segment_mut(hash);
        if let Some(id) = segment.buckets.get_mut(hash, |id| *id == old) {
            *id = new;
        }
    }

    /// Halves the segment of `hash` if it is nearly empty.
    pub(crate) fn shrink(&mut self, hash: u64, hash_of: impl Fn(u32) -> u64) {
        let segment = self.segment_mut(hash);
        let buckets = segment.buckets.all.len();
        if buckets > 1 && (segment.len as usize) < buckets * FILL_MAX / 5 {
            *segment = segment.resized(buckets / 2, hash_of);
        }
    }

    /// Bytes allocated.
    pub(crate) fn mem_usage(&self, samples: usize) -> usize {
        let buckets =
            sampled_sum(self.segments.len(), samples, |at| size_of_val(&*self.segments[at].buckets.all));
        buckets + self.segments.capacity() * size_of::<Segment>() + size_of_val(&*self.directory)
    }

    /// Moves the allocations of the part with this number where that defragments memory. False if no part follows.
    pub(crate) fn defragment(&mut self, part: usize, mover: &mut Mover) -> bool {
        if part == 0 {
            mover.slice(&mut self.directory);
            mover.vec(&mut self.segments);
        }
        self.segments.get_mut(part).map(|segment| mover.slice(&mut segment.buckets.all)).is_some()
    }
}
