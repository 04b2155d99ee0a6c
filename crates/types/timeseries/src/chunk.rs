//! A run of samples, compressed as in the Gorilla paper (Pelkonen et al., VLDB 2015) with the bits of RedisTimeSeries.
//!
//! The first sample is kept beside the bits. Each further one has the change of its distance from the time before, and its value
//! XOR the value before. Bits are filled from the lowest of each word.

use redoubt_datatype::alloc_size::alloc_size;
use std::hint::select_unpredictable;

/// The latest time of a sample, milliseconds.
pub const TIME_MAX: u64 = i64::MAX as u64;
/// Bytes of a sample in an uncompressed chunk of a file.
pub(crate) const PLAIN_BYTES: usize = 16;
/// Bits of a change of the distance. The number of ones before it selects the width.
const GAP_WIDTHS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
/// Bits that describe a new window.
const WINDOW_BITS: u32 = 5 + 6;

/// A value at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TimeSample {
    /// Milliseconds, at most `TIME_MAX`.
    pub time: u64,
    /// The value.
    pub value: f64,
}

/// The layout of chunks in files, which also decides how many samples a chunk takes. In memory all chunks are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkEncoding {
    /// 16 bytes for each sample.
    Uncompressed = 1,
    /// The bits of this module.
    Compressed = 2,
}

impl ChunkEncoding {
    /// Returns the name in commands, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            ChunkEncoding::Uncompressed => "uncompressed",
            ChunkEncoding::Compressed => "compressed",
        }
    }

    /// Finds an encoding by its name in any case.
    pub fn parse(word: &[u8]) -> Option<ChunkEncoding> {
        let all = [ChunkEncoding::Uncompressed, ChunkEncoding::Compressed];
        all.into_iter().find(|encoding| word.eq_ignore_ascii_case(encoding.name().as_bytes()))
    }
}

/// The figures of a chunk in TS.INFO DEBUG.
#[derive(Clone, Copy, Debug)]
pub struct ChunkSummary {
    /// The times of its first and last sample, unless it is empty.
    pub times: Option<(u64, u64)>,
    /// Number of samples.
    pub samples: usize,
    /// Bytes in a file.
    pub size: usize,
}

/// The state of the encoding after some samples, which the encoder and the decoder share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkEnd {
    pub(crate) last: TimeSample,
    /// Distance between the last two times.
    pub(crate) gap: u64,
    pub(crate) count: u32,
    pub(crate) bits: u32,
    /// The window: the number of bits in which the last values differed, and of the zeros behind them.
    pub(crate) length: u8,
    pub(crate) trailing: u8,
}

impl ChunkEnd {
    const EMPTY: ChunkEnd = ChunkEnd {
        last: TimeSample { time: 0, value: 0.0 },
        gap: 0,
        count: 0,
        bits: 0,
        length: 0,
        trailing: 32,
    };

    /// Returns the number of zeros before the window.
    pub(crate) fn leading(&self) -> u8 {
        64 - self.length - self.trailing
    }
}

/// Samples in ascending order of time. Its buffer grows with them.
#[derive(Clone, Debug)]
pub(crate) struct SampleChunk {
    pub(crate) first: TimeSample,
    pub(crate) end: ChunkEnd,
    /// All bits behind `end.bits` are zero.
    pub(crate) words: Box<[u64]>,
    /// Bytes at which the chunk is full.
    pub(crate) capacity: u32,
}

fn low_bits(word: u64, count: u32) -> u64 {
    word & u64::MAX.checked_shr(64 - count).unwrap_or(0)
}

impl SampleChunk {
    pub(crate) fn new(capacity: u32) -> SampleChunk {
        SampleChunk { first: TimeSample::default(), end: ChunkEnd::EMPTY, words: Box::default(), capacity }
    }

    /// Encodes samples, whether they fit into `capacity` or not.
    pub(crate) fn of(samples: impl IntoIterator<Item = TimeSample>, capacity: u32) -> SampleChunk {
        let mut chunk = SampleChunk::new(capacity);
        chunk.extend(samples);
        chunk
    }

    pub(crate) fn count(&self) -> usize {
        self.end.count as usize
    }

    /// Returns the bytes that the samples take in a file.
    pub(crate) fn used_bytes(&self, encoding: ChunkEncoding) -> usize {
        match encoding {
            ChunkEncoding::Uncompressed => self.count() * PLAIN_BYTES,
            ChunkEncoding::Compressed => self.end.bits.div_ceil(64) as usize * 8,
        }
    }

    pub(crate) fn summary(&self) -> ChunkSummary {
        ChunkSummary {
            times: (self.count() > 0).then_some((self.first.time, self.end.last.time)),
            samples: self.count(),
            size: self.capacity as usize,
        }
    }

    /// Appends a sample that is later than the last one, unless the chunk is full. Returns whether it did.
    #[inline]
    pub(crate) fn try_push(&mut self, sample: TimeSample, encoding: ChunkEncoding) -> bool {
        match encoding {
            ChunkEncoding::Compressed => self.push_within(sample, u64::from(self.capacity) * 8),
            ChunkEncoding::Uncompressed => {
                self.count() < self.capacity as usize / PLAIN_BYTES && self.push_within(sample, u64::MAX)
            }
        }
    }

    /// Appends samples that are later than the last one, also beyond the capacity.
    pub(crate) fn extend(&mut self, samples: impl IntoIterator<Item = TimeSample>) {
        for sample in samples {
            self.push_within(sample, u64::MAX);
        }
    }

    #[inline]
    fn push_within(&mut self, sample: TimeSample, bits_max: u64) -> bool {
        let mut end = ChunkEnd { last: sample, count: self.end.count + 1, ..self.end };
        if self.end.count == 0 {
            (self.first, self.end) = (sample, end);
            return true;
        }
        end.gap = sample.time - self.end.last.time;
        let change = end.gap.wrapping_sub(self.end.gap) as i64;
        let needed = if change == 0 { 0 } else { 65 - (change ^ change >> 63).leading_zeros() };
        let class = GAP_WIDTHS.iter().position(|width| *width >= needed).unwrap_or(6) as u32;
        let difference = sample.value.to_bits() ^ self.end.last.value.to_bits();
        let (leading, trailing) = (difference.leading_zeros().min(31), difference.trailing_zeros());
        let value_head = if difference == 0 {
            (0, 1)
        } else {
            let length = 64 - leading - trailing;
            let fits = leading >= end.leading().into() && trailing >= end.trailing.into();
            if fits && u32::from(end.length) < WINDOW_BITS + length {
                (0b01, 2)
            } else {
                (end.length, end.trailing) = (length as u8, trailing as u8);
                (u64::from(0b11 | leading << 2 | (length - 1) << 7), 2 + WINDOW_BITS)
            }
        };
        let width = GAP_WIDTHS[class as usize];
        let fields = [
            ((1 << class) - 1, (class + 1).min(6)),
            (low_bits(change as u64, width), width),
            value_head,
            (difference >> end.trailing, if difference == 0 { 0 } else { end.length.into() }),
        ];
        end.bits += fields.iter().map(|(_, length)| length).sum::<u32>();
        if u64::from(end.bits) > bits_max {
            return false;
        }
        if end.bits as usize > self.words.len() * 64 {
            self.resize(end.bits);
        }
        let mut at = self.end.bits;
        for (field, length) in fields.into_iter().filter(|(_, length)| *length > 0) {
            let (word, shift) = (at as usize / 64, at % 64);
            self.words[word] |= field << shift;
            if shift + length > 64 {
                self.words[word + 1] = field >> (64 - shift);
            }
            at += length;
        }
        self.end = end;
        true
    }

    /// Gives the buffer the size class of the allocator that holds so many bits.
    #[cold]
    fn resize(&mut self, bits: u32) {
        let (mut words, count) =
            (std::mem::take(&mut self.words).into_vec(), alloc_size(bits.div_ceil(64) as usize * 8) / 8);
        words.reserve_exact(count.saturating_sub(words.len()));
        words.resize(count, 0);
        self.words = words.into_boxed_slice();
    }

    pub(crate) fn iter(&self) -> ChunkDecoder<'_> {
        ChunkDecoder::new(self.first, &self.words, self.end.count)
    }

    /// Returns the state after the samples before `time`, and the samples from there on.
    pub(crate) fn split_at(&self, time: u64) -> (ChunkEnd, Vec<TimeSample>) {
        let mut decoder = self.iter();
        loop {
            let before = decoder.end;
            match decoder.next() {
                Some(sample) if sample.time < time => {}
                sample => return (before, sample.into_iter().chain(decoder).collect()),
            }
        }
    }

    /// Replaces the samples behind a state that `split_at` has returned.
    pub(crate) fn replace_from(&mut self, end: ChunkEnd, samples: impl IntoIterator<Item = TimeSample>) {
        if let Some((partial, rest)) = self.words[end.bits as usize / 64..].split_first_mut() {
            *partial = low_bits(*partial, end.bits % 64);
            rest.fill(0);
        }
        self.end = end;
        self.extend(samples);
        self.resize(self.end.bits);
    }
}

/// Iterator over compressed samples. Damaged bits give wrong samples, and no panic.
pub(crate) struct ChunkDecoder<'a> {
    first: TimeSample,
    words: &'a [u64],
    count: u32,
    pub(crate) end: ChunkEnd,
}

impl<'a> ChunkDecoder<'a> {
    pub(crate) fn new(first: TimeSample, words: &'a [u64], count: u32) -> ChunkDecoder<'a> {
        ChunkDecoder { first, words, count, end: ChunkEnd::EMPTY }
    }

    /// Returns the next 64 bits.
    #[inline(always)]
    fn peek(&self) -> u64 {
        let (at, shift) = (self.end.bits as usize / 64, self.end.bits % 64);
        let [low, high] = match self.words.get(at..at + 2) {
            Some(&[low, high]) => [low, high],
            _ => [self.words.get(at).copied().unwrap_or(0), 0],
        };
        low >> shift | high << 1 << (63 - shift)
    }

    #[inline(always)]
    fn skip_bits(&mut self, count: u32) {
        self.end.bits = self.end.bits.wrapping_add(count);
    }
}

impl Iterator for ChunkDecoder<'_> {
    type Item = TimeSample;

    #[inline(always)]
    fn next(&mut self) -> Option<TimeSample> {
        if self.end.count == self.count {
            return None;
        }
        self.end.count += 1;
        if self.end.count == 1 {
            self.end.last = self.first;
            return Some(self.first);
        }
        let mut head = self.peek();
        if head & 1 == 0 {
            self.skip_bits(1);
            head >>= 1;
        } else {
            let class = head.trailing_ones().min(6);
            self.skip_bits((class + 1).min(6));
            let unused = 64 - GAP_WIDTHS[class as usize];
            self.end.gap = self.end.gap.wrapping_add_signed((self.peek() << unused) as i64 >> unused);
            self.skip_bits(64 - unused);
            head = self.peek();
        }
        self.end.last.time = self.end.last.time.wrapping_add(self.end.gap);
        if head & 1 == 0 {
            self.skip_bits(1);
            return Some(self.end.last);
        }
        // Noisy values change their window at random, so a branch would often be mispredicted.
        let (leading, length) = (head as u32 >> 2 & 31, (head as u32 >> 7 & 63) + 1);
        let is_new = head & 2 != 0;
        let length = select_unpredictable(is_new, length, self.end.length.into());
        let trailing =
            select_unpredictable(is_new, 64u32.wrapping_sub(leading + length) % 64, self.end.trailing.into());
        (self.end.length, self.end.trailing) = (length as u8, trailing as u8);
        self.skip_bits(select_unpredictable(is_new, 2 + WINDOW_BITS, 2));
        let difference = (self.peek() & u64::MAX.wrapping_shr(64 - length)) << trailing;
        self.skip_bits(length);
        self.end.last.value = f64::from_bits(self.end.last.value.to_bits() ^ difference);
        Some(self.end.last)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = (self.count - self.end.count) as usize;
        (left, Some(left))
    }
}
