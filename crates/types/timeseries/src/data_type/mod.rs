//! A time series as a value of the store, and in files as `TSDB-TYPE`: its key, options, source, labels, rules and chunks.

mod chunks;
mod rules;
mod since;

use crate::chunk::{ChunkEncoding, SampleChunk, TIME_MAX};
use crate::labels::SeriesLabels;
use crate::options::{CHUNK_SIZES, DuplicatePolicy, SeriesOptions};
use crate::rule::CompactionRule;
use crate::series::{SeriesLinks, TimeSeries};
use redoubt_datatype::alloc_size::{SAMPLES, alloc_size, sampled_sum};
use redoubt_datatype::mover::Mover;
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite, TypeFormat};
use redoubt_datatype::{BYTES_EACH, DataType, LinkRenamer, PART_BYTES};
use std::sync::Arc;

/// Chunks that one step of a defragmentation moves.
const CHUNKS_MOVED: usize = 64;

fn write_fields<'a>(out: &mut impl RdbWrite, fields: impl IntoIterator<Item = Field<'a>>) -> RdbResult<()> {
    fields.into_iter().try_for_each(|field| out.field(&field))
}

fn text(bytes: &[u8]) -> Field<'_> {
    Field::Text(bytes.into())
}

/// Reads a time or a duration.
fn read_millis(input: &mut impl RdbRead) -> RdbResult<u64> {
    match input.number()? {
        millis @ ..=TIME_MAX => Ok(millis),
        _ => input.corrupt("a time series with a negative time"),
    }
}

/// Writes everything before the chunks.
fn write_head(series: &TimeSeries, out: &mut impl RdbWrite) -> RdbResult<()> {
    let (options, newest) = (&series.options, series.newest().unwrap_or_default());
    out.field(&text(&series.key))?;
    let numbers = [options.retention, options.chunk_size.into(), options.encoding as u64, newest.time];
    write_fields(out, numbers.map(Field::Number))?;
    out.field(&Field::Double(newest.value))?;
    let policy = options.policy.map_or(0, |policy| policy as u64);
    write_fields(
        out,
        [series.samples.count as u64, policy, series.source().is_some().into()].map(Field::Number),
    )?;
    write_fields(out, series.source().map(text))?;
    write_fields(out, [Field::Number(options.ignore_time), Field::Double(options.ignore_value)])?;
    out.field(&Field::Number(series.labels.iter().count() as u64))?;
    write_fields(out, series.labels.iter().flat_map(|(name, value)| [text(name), text(value)]))?;
    out.field(&Field::Number(series.rules().len() as u64))?;
    series.rules().iter().try_for_each(|rule| rules::write(rule, out))?;
    out.field(&Field::Number(series.samples.chunks.len().max(1) as u64))
}

fn read_head(input: &mut impl RdbRead, version: u64) -> RdbResult<TimeSeries> {
    let (key, retention) = (input.text()?.into(), read_millis(input)?);
    // Older modules allowed other sizes.
    let chunk_size =
        input.number()?.clamp(*CHUNK_SIZES.start(), *CHUNK_SIZES.end()).next_multiple_of(8) as u32;
    let is_uncompressed = input.number()? & ChunkEncoding::Uncompressed as u64 != 0;
    let encoding = if is_uncompressed { ChunkEncoding::Uncompressed } else { ChunkEncoding::Compressed };
    // The newest sample and the count follow from the chunks.
    let _ = (input.number()?, input.float()?, input.number()?);
    let policy = if version >= since::POLICY { DuplicatePolicy::with_number(input.number()?) } else { None };
    let source = if input.number()? == 0 { None } else { Some(input.text()?.into()) };
    let (ignore_time, ignore_value) =
        if version >= since::IGNORE { (read_millis(input)?, input.float()?) } else { (0, 0.0) };
    if ignore_value.is_nan() || ignore_value < 0.0 {
        return input.corrupt("a time series with a negative IGNORE");
    }
    let labels = (0..input.number()?)
        .map(|_| Ok((input.text()?, input.text()?)))
        .collect::<RdbResult<SeriesLabels>>()?;
    let mut rules =
        (0..input.number()?).map(|_| rules::read(input, version)).collect::<RdbResult<Vec<_>>>()?;
    rules.shrink_to_fit();
    let links = (source.is_some() || !rules.is_empty()).then(|| Box::new(SeriesLinks { source, rules }));
    let options = SeriesOptions { retention, chunk_size, encoding, policy, ignore_time, ignore_value };
    Ok(TimeSeries { key, links, ..TimeSeries::new(options, labels) })
}

impl DataType for Box<TimeSeries> {
    type View = TimeSeries;
    /// The number of chunks that were written.
    type Progress = usize;

    /// Version 8 is written, since Redis Stack 7.4 and all of Redis 8 read it.
    const FORMATS: &'static [TypeFormat] = &[TypeFormat::module("TSDB-TYPE", &[8, 2, 3, 4, 5, 6, 7, 9])];

    fn view(&self) -> &TimeSeries {
        self
    }

    fn copy(series: &TimeSeries) -> Self {
        Box::new(series.clone())
    }

    fn elements(&self) -> usize {
        // Loading a sample takes about a quarter of the time of an element, and a chunk is written in its full size.
        let written = self.samples.chunks.len().max(1) * self.options.chunk_size as usize / (8 * BYTES_EACH);
        self.samples.count / 4 + written + self.labels.bytes() / BYTES_EACH + self.rules().len()
    }

    fn memory(&self) -> usize {
        self.bytes()
    }

    fn set_key(&mut self, key: &[u8]) {
        if *self.key != *key {
            self.key = key.into();
        }
    }

    fn labels(series: &TimeSeries, visit: &mut dyn FnMut(&[u8], &[u8])) {
        series.labels.iter().for_each(|(name, value)| visit(name, value));
    }

    fn links(series: &TimeSeries, visit: &mut dyn FnMut(&[u8])) {
        series
            .source()
            .into_iter()
            .chain(series.rules().iter().map(CompactionRule::destination))
            .for_each(visit);
    }

    fn relink(&mut self, rename: &mut LinkRenamer<'_>) {
        self.rename_links(rename);
    }

    fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> Option<u64> {
        if cursor == 0 {
            mover.boxed(self);
            mover.slice(&mut self.key);
            mover.slice(&mut self.labels.0);
            mover.vec(&mut self.samples.chunks);
        }
        let chunks = self.samples.chunks.iter_mut().skip(cursor as usize).take(CHUNKS_MOVED);
        chunks.filter_map(Arc::get_mut).for_each(|chunk| mover.slice(&mut chunk.words));
        Some(cursor + CHUNKS_MOVED as u64).filter(|next| *next < self.samples.chunks.len() as u64)
    }

    fn read(input: &mut impl RdbRead, _: &TypeFormat, version: u64) -> RdbResult<Self> {
        let mut series = Box::new(read_head(input, version)?);
        for _ in 0..input.number()? {
            let chunk = chunks::read(input, series.options.encoding, series.newest())?;
            series.samples.count += chunk.count();
            if chunk.count() > 0 {
                series.samples.chunks.push(Arc::new(chunk));
                series.samples.split_if_overfull(series.samples.chunks.len() - 1, series.options.encoding);
            }
        }
        series.samples.chunks.shrink_to_fit();
        Ok(series)
    }

    fn write(series: &TimeSeries, out: &mut impl RdbWrite) -> RdbResult<()> {
        let mut written = 0;
        while Self::write_part(series, out, &mut written)? {}
        Ok(())
    }

    fn write_part(series: &TimeSeries, out: &mut impl RdbWrite, written: &mut usize) -> RdbResult<bool> {
        let (SeriesOptions { encoding, chunk_size, .. }, all) = (series.options, &series.samples.chunks);
        if *written == 0 {
            write_head(series, out)?;
        }
        if all.is_empty() {
            chunks::write(&SampleChunk::new(chunk_size), encoding, out)?;
        }
        let mut bytes = 0;
        while let Some(chunk) = all.get(*written).filter(|_| bytes < PART_BYTES as usize) {
            chunks::write(chunk, encoding, out)?;
            (*written, bytes) = (*written + 1, bytes + chunk.capacity as usize);
        }
        Ok(*written < all.len())
    }

    fn for_dump(series: &TimeSeries) -> Option<Self> {
        series.links.as_ref().map(|_| Box::new(TimeSeries { links: None, ..series.clone() }))
    }
}

impl TimeSeries {
    /// Returns the bytes that the series takes on the heap.
    pub fn bytes(&self) -> usize {
        let chunks = &self.samples.chunks;
        // An `Arc` has two counts before its content.
        let of_chunk = |at: usize| alloc_size(size_of::<SampleChunk>() + 16) + chunks[at].words.len() * 8;
        let of_links = self.links.as_ref().map_or(0, |links| {
            let names: usize = links.rules.iter().map(|rule| alloc_size(rule.destination.len())).sum();
            let rules = alloc_size(links.rules.capacity() * size_of::<CompactionRule>());
            size_of::<SeriesLinks>() + rules + names + alloc_size(self.source().map_or(0, <[u8]>::len))
        });
        let own = [size_of::<TimeSeries>(), self.key.len(), self.labels.bytes(), chunks.capacity() * 8];
        own.map(alloc_size).iter().sum::<usize>()
            + of_links
            + sampled_sum(chunks.len(), SAMPLES * 8, of_chunk)
    }
}
