//! Top-k lists (HeavyKeeper): the items that were counted most often, and about how often. Rare items make room for
//! frequent ones by chance; the chances are drawn from a state that belongs to the list, so that all its copies stay alike.

use crate::hash::{for_each_cell, murmur_32};
use crate::{Refusal, within};
use std::hint::select_unpredictable;

/// Seed of the hash that tells items apart.
const FINGERPRINT_SEED: u32 = 1919;
/// Most rows of a new list. More add nothing, and each takes time with every item.
const ROWS_MAX: u64 = 1100;
/// Counts whose chance to be lowered is kept ready.
const READY: usize = 256;

/// Parameters of a top-k list: k, the width and depth of its table of counters, and the decay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// Number of items that are listed.
    pub k: u32,
    /// Buckets of a row.
    pub width: u32,
    /// Number of rows.
    pub depth: u32,
    /// Chance that another item lowers a count of 1; of a count of n it is the power of n.
    pub decay: f64,
}

/// A counter of a top-k sketch: the fingerprint of the item that occupies it, and that item's count.
#[derive(Clone, Copy)]
struct TopKBucket {
    /// Hash of the item.
    fingerprint: u32,
    /// Its count; 0 if there is no item.
    count: u32,
}

/// A top-k bucket in its RDB encoding: fingerprint and count, little-endian.
type BucketBytes = [u8; 8];

impl TopKBucket {
    #[inline]
    fn unpack(packed: BucketBytes) -> TopKBucket {
        let word = u64::from_le_bytes(packed);
        TopKBucket { fingerprint: word as u32, count: (word >> 32) as u32 }
    }

    #[inline]
    fn pack(self) -> BucketBytes {
        (u64::from(self.count) << 32 | u64::from(self.fingerprint)).to_le_bytes()
    }
}

/// An entry of a top-k list: item, fingerprint and count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// Hash of the item.
    pub fingerprint: u32,
    /// Its count.
    pub count: u32,
    /// The item; `None` while the place is free.
    pub item: Option<Box<[u8]>>,
}

/// A top-k sketch (HeavyKeeper): a table of decaying counters, and a heap of the k items that were counted most often.
#[derive(Clone, Debug)]
pub struct TopK {
    shape: Shape,
    /// Row by row.
    buckets: Box<[BucketBytes]>,
    /// A heap: no place has a higher count than the two behind it, at twice its number.
    heap: Box<[Listed]>,
    /// State that the next chance is drawn from.
    random: u64,
    /// Chances to lower counts, in parts of 2^32, as far as they are above zero.
    chances: Box<[u32]>,
}

/// A power with a whole exponent, computed alike on every machine.
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result *= base;
        }
        base *= base;
        exponent >>= 1;
    }
    result
}

/// Converts a probability to parts of 2^32; `u32::MAX` stands for certainty.
fn parts(chance: f64) -> u32 {
    (chance * 4_294_967_296.0) as u32
}

impl TopK {
    /// An empty list.
    ///
    /// # Errors
    /// `TooLarge` where it would take more than `limit` bytes without its items, or has more rows than are of use.
    pub fn new(k: u64, width: u64, depth: u64, decay: f64, limit: usize) -> Result<TopK, Refusal> {
        let narrow = |number: u64| u32::try_from(number).map_err(|_| Refusal::TooLarge);
        let shape = Shape { k: narrow(k)?, width: narrow(width)?, depth: narrow(depth)?, decay };
        let (buckets, places) = (width.checked_mul(depth), size_of::<Listed>() as u64);
        let bytes = buckets.and_then(|buckets| buckets.checked_mul(size_of::<BucketBytes>() as u64));
        within(bytes.and_then(|bytes| bytes.checked_add(k.checked_mul(places)?)), limit)?;
        if depth > ROWS_MAX {
            return Err(Refusal::TooLarge);
        }
        let buckets = vec![BucketBytes::default(); width as usize * depth as usize];
        Ok(TopK::with(shape, buckets, vec![Listed::default(); k as usize], 0))
    }

    fn with(shape: Shape, buckets: Vec<BucketBytes>, heap: Vec<Listed>, random: u64) -> TopK {
        let mut chance = 1.0;
        let chances = std::iter::from_fn(|| {
            let parts = parts(chance);
            chance *= shape.decay;
            (parts > 0).then_some(parts)
        });
        let chances = chances.take(READY).collect();
        TopK { shape, buckets: buckets.into_boxed_slice(), heap: heap.into_boxed_slice(), random, chances }
    }

    /// Builds a top-k sketch from its saved shape, buckets, heap and random state. Returns `None` if they are
    /// inconsistent.
    pub fn from_parts(shape: Shape, buckets: &[u8], heap: Vec<Listed>, random: u64) -> Option<TopK> {
        let (buckets, []) = buckets.as_chunks::<8>() else { return None };
        let count = u64::from(shape.width) * u64::from(shape.depth);
        let fits = count == buckets.len() as u64 && shape.k as usize == heap.len();
        let is_sound = !buckets.is_empty() && !heap.is_empty() && shape.decay > 0.0 && shape.decay <= 1.0;
        (fits && is_sound).then(|| TopK::with(shape, buckets.to_vec(), heap, random))
    }

    /// Returns the list's parameters.
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Buckets as files have them: fingerprint and count of each, row by row.
    pub fn bucket_bytes(&self) -> &[u8] {
        self.buckets.as_flattened()
    }

    /// Returns the entries of the top-k heap in stored order, empty ones included.
    pub fn places(&self) -> &[Listed] {
        &self.heap
    }

    /// Returns the state of the random number generator.
    pub fn random(&self) -> u64 {
        self.random
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        let items: usize =
            self.heap.iter().filter_map(|place| place.item.as_ref()).map(|item| item.len()).sum();
        size_of_val(&*self.buckets) + size_of_val(&*self.heap) + size_of_val(&*self.chances) + items
    }

    /// Items and their counts, from the most frequent down.
    pub fn list(&self) -> Vec<(&[u8], u32)> {
        let places = self.heap.iter().filter(|place| place.count > 0);
        let mut list: Vec<(&[u8], u32)> =
            places.filter_map(|place| Some((place.item.as_deref()?, place.count))).collect();
        list.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        list
    }

    fn place_of(&self, fingerprint: u32, item: &[u8]) -> Option<usize> {
        let is_it = |place: &Listed| place.fingerprint == fingerprint && place.item.as_deref() == Some(item);
        self.heap.iter().position(is_it)
    }

    /// Returns true if the item is listed.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.place_of(murmur_32(item, FINGERPRINT_SEED), item).is_some()
    }

    /// Returns the estimated count of an item.
    pub fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = murmur_32(item, FINGERPRINT_SEED);
        // What is listed was counted at least as often as the last one of the list: a lower count is somebody else's.
        let is_listed = self.place_of(fingerprint, item).is_some();
        let least = if is_listed { self.heap[0].count } else { 0 };
        let mut highest = 0;
        for_each_cell(item, self.shape.width, self.shape.depth, |cell| {
            let bucket = TopKBucket::unpack(self.buckets[cell]);
            if bucket.fingerprint == fingerprint && bucket.count >= least {
                highest = highest.max(bucket.count);
            }
        });
        highest
    }

    /// Counts an item so many times more. Returns the item that it takes the place of in the list, if there is one.
    #[inline]
    pub fn add(&mut self, item: &[u8], by: u32) -> Option<Box<[u8]>> {
        let fingerprint = murmur_32(item, FINGERPRINT_SEED);
        let mut chance =
            DecaySampler { random: &mut self.random, ready: &self.chances, decay: self.shape.decay };
        let mut highest = 0;
        for_each_cell(item, self.shape.width, self.shape.depth, |cell| {
            let packed = &mut self.buckets[cell];
            let mut bucket = TopKBucket::unpack(*packed);
            if by == 1 {
                bucket = chance.count_once(bucket, fingerprint);
            } else if bucket.count == 0 {
                bucket = TopKBucket { fingerprint, count: by };
            } else if bucket.fingerprint == fingerprint {
                bucket.count = bucket.count.saturating_add(by);
            } else {
                chance.contest(&mut bucket, fingerprint, by);
            }
            *packed = bucket.pack();
            if bucket.fingerprint == fingerprint {
                highest = highest.max(bucket.count);
            }
        });
        if highest < self.heap[0].count { None } else { self.enlist(fingerprint, item, highest) }
    }

    fn enlist(&mut self, fingerprint: u32, item: &[u8], count: u32) -> Option<Box<[u8]>> {
        if let Some(at) = self.place_of(fingerprint, item) {
            self.heap[at].count = count;
            self.sink(at);
            return None;
        }
        let new = Listed { fingerprint, count, item: Some(item.into()) };
        let old = std::mem::replace(&mut self.heap[0], new);
        self.sink(0);
        old.item
    }

    /// Sifts an entry whose count has risen down the heap.
    fn sink(&mut self, mut at: usize) {
        let count = self.heap[at].count;
        // At the first step a place also changes with one of the same count: files of Redis have this order.
        let mut changes_equal = true;
        loop {
            let (left, right) = (2 * at + 1, 2 * at + 2);
            let Some(mut lower) = self.heap.get(left).map(|_| left) else { return };
            if self.heap.get(right).is_some_and(|place| place.count < self.heap[left].count) {
                lower = right;
            }
            let below = self.heap[lower].count;
            if below > count || (below == count && !changes_equal) {
                return;
            }
            self.heap.swap(at, lower);
            (at, changes_equal) = (lower, false);
        }
    }
}

/// Decides at random whether a colliding item decrements a top-k bucket.
struct DecaySampler<'a> {
    random: &'a mut u64,
    ready: &'a [u32],
    decay: f64,
}

impl DecaySampler<'_> {
    /// A random number (SplitMix64).
    #[inline]
    fn draw(&mut self) -> u64 {
        *self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (*self.random ^ *self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    /// Chance that one try lowers this count, in parts of 2^32.
    #[inline]
    fn of(&self, count: u32) -> u32 {
        match self.ready.get(count as usize) {
            Some(chance) => *chance,
            None if self.ready.len() < READY => 0,
            None => parts(power(self.decay, count)),
        }
    }

    /// Returns the bucket after an item has come once, with the draws of `contest`. Whose bucket it is and what is drawn cannot be
    /// predicted, so nothing branches on it.
    #[inline(always)]
    fn count_once(&mut self, bucket: TopKBucket, fingerprint: u32) -> TopKBucket {
        let is_own = (bucket.count == 0) | (bucket.fingerprint == fingerprint);
        let chance = self.of(select_unpredictable(is_own, 0, bucket.count));
        let before = *self.random;
        let hits = (self.draw() >> 32 < u64::from(chance)) | (chance == u32::MAX);
        // A certain outcome takes no draw, and the chance of a count of 0 is certainty.
        *self.random = select_unpredictable(chance.wrapping_add(1) <= 1, before, *self.random);
        let count = select_unpredictable(
            is_own,
            bucket.count.saturating_add(1),
            bucket.count.wrapping_sub(hits.into()),
        );
        TopKBucket {
            fingerprint: select_unpredictable(is_own | (count == 0), fingerprint, bucket.fingerprint),
            count: count.max(1),
        }
    }

    /// Lets another item decay a bucket's count, with one random try per increment. If the count reaches zero, that
    /// item's fingerprint takes over the bucket, with the remaining tries as its count.
    #[inline]
    fn contest(&mut self, bucket: &mut TopKBucket, fingerprint: u32, mut tries: u32) {
        while tries > 0 {
            let Some(needed) = self.tries_until_hit(self.of(bucket.count), tries) else { return };
            bucket.count -= 1;
            if bucket.count == 0 {
                *bucket = TopKBucket { fingerprint, count: tries - (needed - 1) };
                return;
            }
            tries -= needed;
        }
    }

    /// Number of tries up to the first that succeeds; `None` if all `most` of them fail.
    #[inline]
    fn tries_until_hit(&mut self, chance: u32, most: u32) -> Option<u32> {
        if chance == 0 {
            return None;
        }
        if most > 1 && chance < 1 << 31 {
            return self.skip_misses(chance, most);
        }
        (1..=most).find(|_| chance == u32::MAX || (self.draw() >> 32) < u64::from(chance))
    }

    /// Returns the number of tries up to the first success, or `None` if all `most` fail, like `tries_until_hit` but
    /// from a single random draw. For many tries with a low chance.
    fn skip_misses(&mut self, chance: u32, most: u32) -> Option<u32> {
        let draw = ((self.draw() >> 11) + 1) as f64 / 9_007_199_254_740_992.0;
        // Chance that 1, 2, 4 and so on tries fail.
        let mut misses = [0.0; 32];
        let mut miss = 1.0 - f64::from(chance) / 4_294_967_296.0;
        for slot in &mut misses {
            *slot = miss;
            miss *= miss;
        }
        let (mut all, mut missed) = (1.0, 0u32);
        for (bit, miss) in misses.iter().enumerate().rev() {
            if all * miss > draw {
                all *= miss;
                missed |= 1 << bit;
            }
        }
        (missed < most).then(|| missed + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    /// Replicas of other versions must draw alike.
    #[test]
    fn a_single_increment_draws_as_a_contest_does() {
        for decay in [0.1, 0.925, 1.0] {
            let ready = TopK::new(1, 1, 1, decay, 1000).expect("it is small").chances;
            let (mut quick, mut plain) = (0, 0);
            for count in (1..300).cycle().take(9000) {
                let mut bucket = TopKBucket { fingerprint: 1, count };
                let once = DecaySampler { random: &mut quick, ready: &ready, decay }.count_once(bucket, 2);
                DecaySampler { random: &mut plain, ready: &ready, decay }.contest(&mut bucket, 2, 1);
                assert_eq!((once.pack(), quick), (bucket.pack(), plain));
            }
        }
    }

    #[test]
    fn frequent_items_are_listed() {
        let mut top = TopK::new(10, 100, 5, 0.9, LIMIT).expect("it is small");
        for round in 0..1000u32 {
            (0..10u32).for_each(|number| drop(top.add(&number.to_le_bytes(), 1 + number % 2)));
            (0..10u32).for_each(|number| drop(top.add(&(100 + 10 * round + number).to_le_bytes(), 1)));
        }
        let mut listed: Vec<u32> = top
            .list()
            .iter()
            .map(|(item, _)| u32::from_le_bytes((*item).try_into().expect("items have four bytes")))
            .collect();
        assert!(top.list().is_sorted_by(|a, b| a.1 >= b.1));
        listed.sort_unstable();
        assert_eq!(listed, (0..10).collect::<Vec<u32>>());
        assert!(top.list().iter().all(|(_, count)| (900..=2000).contains(count)), "{:?}", top.list());
    }

    /// As Redis 8.2 answers: what makes room in the list keeps its count, and what is listed may have lost it.
    #[test]
    fn counts_are_known_beyond_the_list() {
        let mut top = TopK::new(1, 100, 4, 1.0, LIMIT).expect("it is small");
        top.add(b"a", 2);
        assert_eq!(top.add(b"b", 3).as_deref(), Some(&b"a"[..]));
        assert_eq!([&b"a"[..], b"b", b"c"].map(|item| top.count(item)), [2, 3, 0]);
        let mut narrow = TopK::new(1, 1, 1, 1.0, LIMIT).expect("it is small");
        narrow.add(b"a", 5);
        narrow.add(b"b", 2);
        assert_eq!((narrow.count(b"a"), narrow.contains(b"a")), (0, true));
    }

    #[test]
    fn copies_stay_alike() {
        let mut one = TopK::new(3, 4, 3, 0.9, LIMIT).expect("it is small");
        (0..500u32).for_each(|number| drop(one.add(&(number % 37).to_le_bytes(), 1 + number % 5)));
        let heap = one.places().to_vec();
        let copy = TopK::from_parts(one.shape(), one.bucket_bytes(), heap, one.random());
        let mut copy = copy.expect("it is one");
        for number in 0..500u32 {
            let item = (number % 41).to_le_bytes();
            assert_eq!(one.add(&item, 1), copy.add(&item, 1));
        }
        assert_eq!((one.bucket_bytes(), one.places()), (copy.bucket_bytes(), copy.places()));
    }

    #[test]
    fn many_tries_hit_as_often_as_single_ones() {
        let mut random = 1;
        let mut chance = DecaySampler { random: &mut random, ready: &[], decay: 0.9 };
        let one_percent = parts(0.01);
        let mut waits = |most| {
            let hits = (0..100_000).filter_map(|_| chance.tries_until_hit(one_percent, most));
            hits.fold((0u32, 0u32), |(count, sum), wait| (count + 1, sum + wait))
        };
        let (hits, sum) = waits(100_000);
        assert!(hits == 100_000 && (99 * hits..101 * hits).contains(&sum), "{hits} {sum}");
        // 1 - 0.99^10 of them.
        let (hits, _) = waits(10);
        assert!((9_400..9_750).contains(&hits), "{hits}");
    }

    #[test]
    fn nothing_is_allocated_beyond_the_limit() {
        for (k, width, depth) in
            [(1 << 33, 8, 7), (1 << 20, 8, 7), (1, 1 << 31, 7), (1, u64::MAX, u64::MAX), (1, 1, 2000)]
        {
            assert!(TopK::new(k, width, depth, 0.9, LIMIT).is_err(), "{k} {width} {depth}");
        }
    }
}
