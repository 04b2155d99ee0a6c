//! Chunks in files. Each has a buffer of its full size, of which the samples may use only a part.

use super::write_fields;
use crate::chunk::{ChunkDecoder, ChunkEncoding, PLAIN_BYTES, SampleChunk, TIME_MAX, TimeSample};
use crate::options::CHUNK_SIZES;
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite};

/// Most bytes of a chunk in a file. Late samples let those of Redis grow beyond their size.
const BYTES_MAX: usize = 16 << 20;

pub(super) fn write(chunk: &SampleChunk, encoding: ChunkEncoding, out: &mut impl RdbWrite) -> RdbResult<()> {
    let (size, end) = (chunk.capacity as usize, chunk.end);
    let mut buffer = Vec::with_capacity(size);
    if encoding == ChunkEncoding::Uncompressed {
        write_fields(out, [chunk.first.time, end.count.into(), size as u64].map(Field::Number))?;
        buffer.extend(
            chunk.iter().flat_map(|sample| [sample.time, sample.value.to_bits()]).flat_map(u64::to_le_bytes),
        );
    } else {
        let counts = [size as u64, end.count.into(), end.bits.into()];
        let first = [chunk.first.value.to_bits(), chunk.first.time];
        let last =
            [end.last.time, end.gap, end.last.value.to_bits(), end.leading().into(), end.trailing.into()];
        write_fields(out, counts.into_iter().chain(first).chain(last).map(Field::Number))?;
        buffer.extend(chunk.words.iter().flat_map(|word| word.to_le_bytes()));
    }
    buffer.resize(size, 0);
    out.field(&Field::Text(buffer.into()))
}

/// Reads a chunk that follows the sample `before`. Its samples are encoded anew, so no other field needs to be trusted.
pub(super) fn read(
    input: &mut impl RdbRead,
    encoding: ChunkEncoding,
    before: Option<TimeSample>,
) -> RdbResult<SampleChunk> {
    let (_, count, _) = (input.number()?, input.narrow::<u32>()?, input.number()?);
    let mut first = TimeSample::default();
    if encoding == ChunkEncoding::Compressed {
        (first.value, first.time) = (f64::from_bits(input.number()?), input.number()?);
        (0..5).try_for_each(|_| input.number().map(drop))?;
    }
    let buffer = input.text()?;
    let count_max = match encoding {
        ChunkEncoding::Uncompressed => buffer.len() / PLAIN_BYTES,
        ChunkEncoding::Compressed => 1 + buffer.len() * 4,
    };
    if buffer.len() > BYTES_MAX || count as usize > count_max {
        return input.corrupt("a chunk of a time series with more samples than fit into it");
    }
    let words: Vec<u64> = buffer.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
    let mut earliest = before.map_or(0, |before| before.time + 1);
    let is_in_order = |sample: &TimeSample| {
        let follows = (earliest..=TIME_MAX).contains(&sample.time);
        earliest = if follows { sample.time + 1 } else { earliest };
        follows
    };
    let capacity =
        (buffer.len() as u64).clamp(PLAIN_BYTES as u64, *CHUNK_SIZES.end()).next_multiple_of(8) as u32;
    let chunk = if encoding == ChunkEncoding::Uncompressed {
        let pairs = words.as_chunks().0.iter().take(count as usize);
        let samples = pairs.map(|[time, bits]| TimeSample { time: *time, value: f64::from_bits(*bits) });
        SampleChunk::of(samples.filter(is_in_order), capacity)
    } else {
        let mut decoder = ChunkDecoder::new(first, &words, count);
        let chunk = SampleChunk::of(decoder.by_ref().filter(is_in_order), capacity);
        if decoder.end.bits as usize > words.len() * 64 {
            return input.corrupt("a chunk of a time series that ends within a sample");
        }
        chunk
    };
    if chunk.count() < count as usize {
        input.note_repair("samples of a time series whose times are negative or out of order were left out");
    }
    Ok(chunk)
}
