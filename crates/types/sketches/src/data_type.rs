//! Sketches as a data type, and their layouts in the files of Redis and Valkey.

use crate::{Bloom, CountMin, Cuckoo, Sketch, TDigest, TopK, bloom, cuckoo, t_digest, top_k};
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite, TypeFormat, located, mark};
use redoubt_datatype::text_part::{TextProgress, text_part};
use redoubt_datatype::{DataType, PART_BYTES};
use std::borrow::Cow;

const BLOOM: TypeFormat = TypeFormat::module("MBbloom--", &[4]);
const CUCKOO: TypeFormat = TypeFormat::module("MBbloomCF", &[4]);
const COUNT_MIN: TypeFormat = TypeFormat::module("CMSk-TYPE", &[0, 1]);
const TOP_K: TypeFormat = TypeFormat::module("TopK-TYPE", &[0]);
const T_DIGEST: TypeFormat = TypeFormat::module("TDIS-TYPE", &[0]);
const VALKEY_BLOOM: TypeFormat = TypeFormat::module("bloomfltr", &[1]);

/// Bytes of a place of a top-k list: fingerprint, length of the item, 8 bytes that mean nothing to Redis, count.
const PLACE: usize = 24;
/// Strings from here on are written in parts.
const LONG: usize = 64 * 1024;

// Sketches are not defragmented: their large arrays fill pages of their own.
impl DataType for Sketch {
    type View = Sketch;
    /// The number of the next field, and the position in it if it is a long string.
    type Progress = (usize, TextProgress);

    const FORMATS: &'static [TypeFormat] = &[BLOOM, CUCKOO, COUNT_MIN, TOP_K, T_DIGEST, VALKEY_BLOOM];

    #[inline]
    fn view(&self) -> &Sketch {
        self
    }

    fn copy(sketch: &Sketch) -> Sketch {
        sketch.clone()
    }

    fn format(sketch: &Sketch) -> &'static TypeFormat {
        match sketch {
            Sketch::Bloom(bloom) if bloom.valkey().is_some() => &VALKEY_BLOOM,
            Sketch::Bloom(_) => &BLOOM,
            Sketch::Cuckoo(_) => &CUCKOO,
            Sketch::CountMin(_) => &COUNT_MIN,
            Sketch::TopK(_) => &TOP_K,
            Sketch::TDigest(_) => &T_DIGEST,
        }
    }

    fn memory(&self) -> usize {
        self.mem_usage()
    }

    #[inline]
    fn prefetch(sketch: &Sketch, items: &[&[u8]], prefetch: impl Fn(&u8) + Copy) {
        sketch.visit_bytes_of(items, prefetch);
    }

    fn read(input: &mut impl RdbRead, format: &TypeFormat, version: u64) -> RdbResult<Sketch> {
        Ok(match *format {
            BLOOM => bloom(input)?.into(),
            VALKEY_BLOOM => valkey_bloom(input)?.into(),
            CUCKOO => cuckoo(input)?.into(),
            COUNT_MIN => count_min(input, version)?.into(),
            TOP_K => top_k(input)?.into(),
            _ => t_digest(input)?.into(),
        })
    }

    fn write(sketch: &Sketch, out: &mut impl RdbWrite) -> RdbResult<()> {
        if let Sketch::TDigest(digest) = sketch {
            return digest_fields(digest).iter().try_for_each(|field| out.field(field));
        }
        (0..).map_while(|at| field(sketch, at)).try_for_each(|field| out.field(&field))
    }

    fn write_part(
        sketch: &Sketch,
        out: &mut impl RdbWrite,
        (at, within): &mut Self::Progress,
    ) -> RdbResult<bool> {
        if let Sketch::TDigest(_) = sketch {
            return Self::write(sketch, out).map(|()| false);
        }
        let end = out.position() + PART_BYTES;
        while out.position() < end {
            match field(sketch, *at) {
                None => return Ok(false),
                Some(Field::Text(Cow::Borrowed(text))) if text.len() > LONG => {
                    if within.is_at_start() {
                        out.length(mark::STRING);
                    }
                    if text_part(out, text, within)? {
                        return Ok(true);
                    }
                    *within = TextProgress::default();
                }
                Some(field) => out.field(&field)?,
            }
            *at += 1;
        }
        Ok(true)
    }

    fn for_dump(sketch: &Sketch) -> Option<Sketch> {
        let Sketch::TDigest(digest) = sketch else { return None };
        // Redis joins what a digest has gathered before it writes it.
        let mut digest = digest.clone();
        digest.settle();
        Some(Sketch::TDigest(digest))
    }
}

fn text(bytes: &[u8]) -> Field<'_> {
    Field::Text(Cow::Borrowed(bytes))
}

/// Returns field number `at` of a sketch's serialized form, or `None` after the last one and for a t-digest.
fn field(sketch: &Sketch, at: usize) -> Option<Field<'_>> {
    match sketch {
        Sketch::Bloom(bloom) => match bloom.valkey() {
            Some(hashing) => valkey_field(bloom, hashing, at),
            None => bloom_field(bloom, at),
        },
        Sketch::Cuckoo(cuckoo) => cuckoo_field(cuckoo, at),
        Sketch::CountMin(sketch) => Some(match at {
            0 => Field::Number(sketch.width().into()),
            1 => Field::Number(sketch.depth().into()),
            2 => Field::Number(sketch.count()),
            3 => text(sketch.as_bytes()),
            _ => return None,
        }),
        Sketch::TopK(top) => top_field(top, at),
        // A t-digest is written in one part.
        Sketch::TDigest(_) => None,
    }
}

fn bloom_field(bloom: &Bloom, at: usize) -> Option<Field<'_>> {
    let Some(at) = at.checked_sub(4) else {
        let head =
            [bloom.len(), bloom.layers().len() as u64, bloom.options().into(), bloom.expansion().into()];
        return Some(Field::Number(head[at]));
    };
    let layer = bloom.layers().get(at / 8)?;
    Some(match at % 8 {
        0 => Field::Number(layer.capacity),
        1 => Field::Double(layer.error),
        2 => Field::Number(layer.hashes.into()),
        3 => Field::Double(layer.bits_per_item),
        4 => Field::Number(layer.bit_count),
        5 => Field::Number(layer.log2.into()),
        6 => text(&layer.bits),
        _ => Field::Number(layer.items),
    })
}

fn valkey_field<'a>(bloom: &'a Bloom, hashing: &bloom::ValkeyHashing, at: usize) -> Option<Field<'a>> {
    let layers = bloom.layers();
    match at {
        0 => return Some(Field::Number(layers.len() as u64)),
        1 => return Some(Field::Number(bloom.expansion().into())),
        2 => return Some(Field::Double(hashing.error)),
        3 => return Some(Field::Double(hashing.tightening)),
        4 => return Some(Field::Number(hashing.random.into())),
        _ => {}
    }
    let at = at - 5;
    let Some(layer) = layers.get(at / 2) else {
        return (at == 2 * layers.len()).then(|| Field::Number(layers.last().map_or(0, |layer| layer.items)));
    };
    if at % 2 == 1 {
        return Some(Field::Number(layer.capacity));
    }
    Some(Field::Text(Cow::Owned(hashing.write_layer(layer))))
}

fn cuckoo_field(cuckoo: &Cuckoo, at: usize) -> Option<Field<'_>> {
    let shape = cuckoo.shape();
    let Some(at) = at.checked_sub(7) else {
        let sizes = [shape.bucket_size, shape.iterations, shape.expansion].map(u64::from);
        let head = [cuckoo.layers().len() as u64, shape.buckets, cuckoo.len(), cuckoo.deleted()];
        return Some(Field::Number(if at < 4 { head[at] } else { sizes[at - 4] }));
    };
    let (buckets, slots) = cuckoo.layer(at / 2)?;
    Some(if at % 2 == 0 { Field::Number(buckets) } else { text(slots) })
}

fn top_field(top: &TopK, at: usize) -> Option<Field<'_>> {
    let shape = top.shape();
    Some(match at {
        0 => Field::Number(shape.k.into()),
        1 => Field::Number(shape.width.into()),
        2 => Field::Number(shape.depth.into()),
        3 => Field::Double(shape.decay),
        4 => text(top.bucket_bytes()),
        5 => Field::Text(Cow::Owned(places(top))),
        _ => {
            let item = top.places().get(at - 6)?.item.as_deref().unwrap_or_default();
            Field::Text(Cow::Owned([item, b"\0"].concat()))
        }
    })
}

/// Serializes the places of a top-k list. Bytes that Redis does not use hold the random generator's state, in the first
/// place with an item, so that copies stay alike.
fn places(top: &TopK) -> Vec<u8> {
    let (mut out, mut random) = (Vec::with_capacity(top.places().len() * PLACE), Some(top.random()));
    for place in top.places() {
        let (len, state) = match &place.item {
            Some(item) => (item.len() as u32, random.take().unwrap_or(0)),
            None => (0, 0),
        };
        out.extend_from_slice(&place.fingerprint.to_le_bytes());
        out.extend_from_slice(&len.to_le_bytes());
        out.extend_from_slice(&state.to_le_bytes());
        out.extend_from_slice(&u64::from(place.count).to_le_bytes());
    }
    out
}

/// Returns the serialized fields of a t-digest. Files have no place for unmerged values, so they stand among the merged
/// centroids. Their count is hidden in the lowest bits of a weight that other readers see as zero.
fn digest_fields(digest: &TDigest) -> Vec<Field<'static>> {
    let ((min, max), centroids) = (digest.range(), digest.in_order());
    let mut fields = vec![
        Field::Double(digest.compression() as f64),
        Field::Double(min),
        Field::Double(max),
        Field::Number(digest.capacity()),
        Field::Number(centroids.len() as u64),
        Field::Number(0),
        Field::Number(digest.joins()),
        Field::Double(digest.len()),
        Field::Double(f64::from_bits(digest.gathered().len() as u64)),
    ];
    fields.extend(centroids.iter().map(|centroid| Field::Double(centroid.mean)));
    fields.extend(centroids.iter().map(|centroid| Field::Double(centroid.weight)));
    fields
}

fn bloom(input: &mut impl RdbRead) -> RdbResult<Bloom> {
    let offset = input.position();
    let (_items, count, options, expansion) =
        (input.number()?, input.number()?, input.narrow()?, input.narrow()?);
    let mut layers = Vec::new();
    for _ in 0..count {
        layers.push(bloom::Layer {
            capacity: input.number()?,
            error: input.float()?,
            hashes: input.narrow()?,
            bits_per_item: input.float()?,
            bit_count: input.number()?,
            log2: input.narrow()?,
            bits: input.text()?.into_boxed_slice(),
            items: input.number()?,
        });
    }
    for layer in &mut layers {
        if layer.repair() {
            input.note_repair("a layer of its Bloom filter had no hashes");
        }
    }
    located(offset, Bloom::from_layers(layers, expansion, options))
}

fn valkey_bloom(input: &mut impl RdbRead) -> RdbResult<Bloom> {
    let offset = input.position();
    let (count, expansion) = (input.number()?, input.narrow()?);
    let (error, tightening, random) = (input.float()?, input.float()?, input.number()? != 0);
    let mut hashing = bloom::ValkeyHashing { seed: [0; 32], random, error, tightening };
    let mut layers: Vec<bloom::Layer> = Vec::new();
    for number in 0..count {
        let (text, capacity) = (input.text()?, input.number()?);
        let layer = hashing.read_layer(&text, capacity, number as usize);
        layers.push(located(offset, layer.ok_or("an invalid layer of a Bloom filter"))?);
    }
    // All but the newest are full.
    layers.iter_mut().for_each(|layer| layer.items = layer.capacity);
    if let Some(newest) = layers.last_mut() {
        newest.items = input.number()?;
    }
    located(offset, Bloom::from_valkey(layers, expansion, hashing))
}

fn cuckoo(input: &mut impl RdbRead) -> RdbResult<Cuckoo> {
    let offset = input.position();
    let (count, buckets, items, deleted) =
        (input.number()?, input.number()?, input.number()?, input.number()?);
    let (bucket_size, iterations, expansion) = (input.narrow()?, input.narrow()?, input.narrow()?);
    let mut layers = Vec::new();
    for _ in 0..count {
        layers.push((input.number()?, input.text()?));
    }
    let shape = cuckoo::Shape { buckets, bucket_size, iterations, expansion };
    located(offset, Cuckoo::from_layers(shape, items, deleted, layers))
}

fn count_min(input: &mut impl RdbRead, version: u64) -> RdbResult<CountMin> {
    let offset = input.position();
    let (width, depth) = (input.number()?, input.number()?);
    let (count, counters) = match version {
        0 => (input.number()?, input.text()?),
        _ => sized_counters(input, width.saturating_mul(depth))?,
    };
    let sketch = CountMin::from_bytes(width, depth, count, &counters);
    located(offset, sketch.ok_or("a count-min sketch whose sizes differ"))
}

/// Reads the total, the size of a counter and the counters of version 1, and converts the counters to 32 bits. Redis does
/// not document the order of these fields, so their marks and the length of the counters tell them apart.
fn sized_counters(input: &mut impl RdbRead, cells: u64) -> RdbResult<(u64, Vec<u8>)> {
    let (mut numbers, mut bytes) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        match input.length()? {
            mark::UNSIGNED | mark::SIGNED => numbers.push(input.length()?),
            mark::STRING => bytes = input.string()?,
            _ => break,
        }
    }
    let is_size =
        |size: u64| matches!(size, 1 | 2 | 4 | 8) && cells.checked_mul(size) == Some(bytes.len() as u64);
    let (count, size) = match numbers[..] {
        [count, size] | [size, count] if is_size(size) => (count, size as usize),
        _ => return input.corrupt("a count-min sketch without a valid size of its counters"),
    };
    if bytes.chunks(size).any(|counter| counter.iter().skip(4).any(|byte| *byte != 0)) {
        return input.corrupt("a count-min sketch with a counter beyond 32 bits, which is not supported");
    }
    Ok((
        count,
        bytes.chunks(size).flat_map(|counter| counter.iter().copied().chain([0; 3]).take(4)).collect(),
    ))
}

fn top_k(input: &mut impl RdbRead) -> RdbResult<TopK> {
    let offset = input.position();
    let (k, width, depth, decay) = (input.narrow()?, input.narrow()?, input.narrow()?, input.float()?);
    let (buckets, places) = (input.text()?, input.text()?);
    let (mut heap, mut random) = (Vec::with_capacity(places.len() / PLACE), None);
    for place in places.as_chunks::<PLACE>().0 {
        let word = |at: usize| u32::from_le_bytes([place[at], place[at + 1], place[at + 2], place[at + 3]]);
        let (fingerprint, count) = (word(0), word(16));
        let mut item = input.text()?;
        item.pop();
        let item = (word(4) > 0 || fingerprint > 0).then(|| item.into_boxed_slice());
        if item.is_some() {
            random.get_or_insert(u64::from(word(8)) | u64::from(word(12)) << 32);
        }
        heap.push(top_k::Listed { fingerprint, count, item });
    }
    let shape = top_k::Shape { k, width, depth, decay };
    let top = TopK::from_parts(shape, &buckets, heap, random.unwrap_or(0));
    located(offset, top.ok_or("a top-k list whose sizes differ"))
}

fn t_digest(input: &mut impl RdbRead) -> RdbResult<TDigest> {
    let offset = input.position();
    let (compression, min, max) = (input.float()?, input.float()?, input.float()?);
    let (_capacity, count, _, joins) = (input.number()?, input.number()?, input.number()?, input.number()?);
    let (_, gathered) = (input.float()?, input.float()?);
    let mut centroids = Vec::new();
    for _ in 0..count {
        centroids.push(t_digest::Centroid { mean: input.float()?, weight: 0.0 });
    }
    for centroid in &mut centroids {
        centroid.weight = input.float()?;
        if centroid.repair() {
            input.note_repair("the count of its t-digest had overflowed");
        }
    }
    if centroids.is_empty() && gathered >= 1.0 && min == max {
        // Redis 8.2 leaves out a number that is the only one. It is still known as the least and the greatest.
        centroids.push(t_digest::Centroid { mean: min, weight: gathered });
    }
    // See `digest_fields`. With a weight that is one, everything is joined.
    let gathered = if gathered < f64::MIN_POSITIVE { gathered.to_bits() as usize } else { 0 };
    let digest = TDigest::from_centroids(compression as u64, (min, max), joins, centroids, gathered);
    located(offset, digest.ok_or("a t-digest whose sizes differ"))
}
