//! Values that modules of Redis and Valkey write. They begin with the name of a type; then each number, double and string
//! has a mark before it.

use super::input::RdbResult;
use super::kind;
use super::output::RdbOutput;
use super::read_value::{ValueReader, located};
use super::text_part::text_part;
use crate::error::ErrorKind;
use crate::part_cursor::{BYTES, PartPlace, TextCursor};
use redoubt_store::Value;
use redoubt_store::sketches::{
    Bloom, CountMin, Cuckoo, Sketch, TDigest, TopK, bloom, cuckoo, t_digest, top_k,
};
use std::borrow::Cow;
use std::io::{Read, Write};

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Marks before values, and behind the last one.
pub(super) mod mark {
    pub(in crate::rdb) const END: u64 = 0;
    pub(in crate::rdb) const SIGNED: u64 = 1;
    pub(in crate::rdb) const UNSIGNED: u64 = 2;
    pub(in crate::rdb) const DOUBLE: u64 = 4;
    pub(in crate::rdb) const STRING: u64 = 5;
}

/// Bytes of a place of a top-k list: fingerprint, length of the item, 8 bytes that mean nothing to Redis, count.
const PLACE: usize = 24;
/// Strings from here on are written in parts.
const LONG: usize = 64 * 1024;

/// Name of the type of vector sets.
pub(super) const VECTORS: &str = "vectorset";
/// Name of the type of JSON documents.
pub(super) const JSON: &str = "ReJSON-RL";
/// The version that is written, which every server reads: text.
pub(super) const JSON_VERSION: u64 = 3;
/// The versions that are read: the tree of RedisJSON 1.x, text with the name of an index, text, and CBOR.
const JSON_VERSIONS: [u64; 4] = [0, 2, JSON_VERSION, 4];

/// Returns the format version that is read and written for the module type of this name, or `None` for an unknown type.
fn version_of(name: &str) -> Option<u64> {
    match name {
        "MBbloom--" | "MBbloomCF" => Some(4),
        "bloomfltr" => Some(1),
        "CMSk-TYPE" | "TopK-TYPE" | "TDIS-TYPE" | VECTORS => Some(0),
        JSON => Some(JSON_VERSION),
        _ => None,
    }
}

/// Decodes the name of a module type from its id: nine characters of six bits, above ten bits of a version.
pub(super) fn name_of(id: u64) -> String {
    let letter = |at: u32| char::from(ALPHABET[(id >> (10 + 6 * at) & 0x3F) as usize]);
    (0..9).rev().map(letter).collect()
}

pub(super) fn id_of(name: &str) -> u64 {
    let digit = |letter: u8| ALPHABET.iter().position(|other| *other == letter).unwrap_or(0) as u64;
    name.bytes().fold(0, |id, letter| id << 6 | digit(letter)) << 10 | version_of(name).unwrap_or(0)
}

/// One field of a module type's value in an RDB file.
pub(super) enum Field<'a> {
    Number(u64),
    Double(f64),
    Text(Cow<'a, [u8]>),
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
        // They are written all at once.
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

pub(super) fn write_field<W: Write>(out: &mut RdbOutput<W>, field: &Field<'_>) -> RdbResult<()> {
    match field {
        Field::Number(number) => {
            out.length(mark::UNSIGNED);
            out.length(*number);
            Ok(())
        }
        Field::Double(number) => {
            out.length(mark::DOUBLE);
            out.raw(&number.to_le_bytes())
        }
        Field::Text(text) => {
            out.length(mark::STRING);
            out.string(text)
        }
    }
}

/// Writes a sketch, all at once.
pub(super) fn write_sketch<W: Write>(out: &mut RdbOutput<W>, sketch: &Sketch) -> RdbResult<()> {
    out.length(id_of(sketch.type_name()));
    if let Sketch::TDigest(digest) = sketch {
        digest_fields(digest).iter().try_for_each(|field| write_field(out, field))?;
    }
    (0..).map_while(|at| field(sketch, at)).try_for_each(|field| write_field(out, &field))?;
    out.length(mark::END);
    Ok(())
}

/// Writes the part of a sketch that begins at `place`, and moves that on. Returns whether there is more.
pub(super) fn write_sketch_part(
    out: &mut RdbOutput<Vec<u8>>,
    sketch: &Sketch,
    place: &mut PartPlace,
) -> RdbResult<bool> {
    if let Sketch::TDigest(_) = sketch {
        return write_sketch(out, sketch).map(|()| false);
    }
    if place.field == 0 {
        out.length(id_of(sketch.type_name()));
    }
    let end = out.position() + BYTES;
    while out.position() < end {
        match field(sketch, place.field) {
            None => {
                out.length(mark::END);
                return Ok(false);
            }
            Some(Field::Text(Cow::Borrowed(text))) if text.len() > LONG => {
                if place.at == 0 && matches!(&place.text, TextCursor::Compress(done) if done.is_empty()) {
                    out.length(mark::STRING);
                }
                if text_part(out, text, place)? {
                    return Ok(true);
                }
                (place.text, place.at) = (TextCursor::default(), 0);
            }
            Some(field) => write_field(out, &field)?,
        }
        place.field += 1;
    }
    Ok(true)
}

impl<R: Read> ValueReader<'_, R> {
    /// Reads a value of a module type: a JSON document, a vector set or a sketch. Fails for an unknown type or version.
    pub(super) fn module(&mut self, kind: u8) -> RdbResult<Value> {
        let id = self.input.length()?;
        let name = name_of(id);
        let version = id & 0x3FF;
        if kind == kind::MODULE && name == JSON && JSON_VERSIONS.contains(&version) {
            return self.json(version);
        }
        if kind != kind::MODULE || version_of(&name) != Some(version) {
            return self.input.fail(ErrorKind::Module(name));
        }
        if name == VECTORS {
            return self.vectors();
        }
        let sketch = match name.as_str() {
            "MBbloom--" => self.bloom()?.into(),
            "bloomfltr" => self.valkey_bloom()?.into(),
            "MBbloomCF" => self.cuckoo()?.into(),
            "CMSk-TYPE" => self.count_min()?.into(),
            "TopK-TYPE" => self.top_k()?.into(),
            _ => self.t_digest()?.into(),
        };
        self.end()?;
        Ok(Value::Sketch(sketch))
    }

    /// Reads the end mark that follows the last field of a module's value. Fails if something else is there.
    pub(super) fn end(&mut self) -> RdbResult<()> {
        match self.input.length()? {
            mark::END => Ok(()),
            _ => self.input.corrupt("a module's value that does not end"),
        }
    }

    fn expect(&mut self, marks: &[u64]) -> RdbResult<()> {
        let mark = self.input.length()?;
        if marks.contains(&mark) { Ok(()) } else { self.input.corrupt("another kind of data than expected") }
    }

    pub(super) fn number(&mut self) -> RdbResult<u64> {
        self.expect(&[mark::UNSIGNED, mark::SIGNED])?;
        self.input.length()
    }

    /// Reads a number and converts it to `T`. Fails if it does not fit.
    pub(super) fn narrow<T: TryFrom<u64>>(&mut self) -> RdbResult<T> {
        match T::try_from(self.number()?) {
            Ok(number) => Ok(number),
            Err(_) => self.input.corrupt("a number out of range"),
        }
    }

    pub(super) fn float(&mut self) -> RdbResult<f64> {
        self.expect(&[mark::DOUBLE])?;
        Ok(f64::from_le_bytes(self.input.array()?))
    }

    pub(super) fn text(&mut self) -> RdbResult<Vec<u8>> {
        self.expect(&[mark::STRING])?;
        self.input.string()
    }

    fn bloom(&mut self) -> RdbResult<Bloom> {
        let offset = self.input.position();
        let (_items, count, options, expansion) =
            (self.number()?, self.number()?, self.narrow()?, self.narrow()?);
        let mut layers = Vec::new();
        for _ in 0..count {
            layers.push(bloom::Layer {
                capacity: self.number()?,
                error: self.float()?,
                hashes: self.narrow()?,
                bits_per_item: self.float()?,
                bit_count: self.number()?,
                log2: self.narrow()?,
                bits: self.text()?.into_boxed_slice(),
                items: self.number()?,
            });
        }
        for layer in &mut layers {
            if layer.repair() {
                self.input.repaired = Some("a layer of its Bloom filter had no hashes");
            }
        }
        located(offset, Bloom::from_layers(layers, expansion, options))
    }

    fn valkey_bloom(&mut self) -> RdbResult<Bloom> {
        let offset = self.input.position();
        let (count, expansion) = (self.number()?, self.narrow()?);
        let (error, tightening, random) = (self.float()?, self.float()?, self.number()? != 0);
        let mut hashing = bloom::ValkeyHashing { seed: [0; 32], random, error, tightening };
        let mut layers: Vec<bloom::Layer> = Vec::new();
        for number in 0..count {
            let (text, capacity) = (self.text()?, self.number()?);
            let layer = hashing.read_layer(&text, capacity, number as usize);
            layers.push(located(offset, layer.ok_or("a layer of a Bloom filter that cannot be"))?);
        }
        // All but the newest are full.
        layers.iter_mut().for_each(|layer| layer.items = layer.capacity);
        if let Some(newest) = layers.last_mut() {
            newest.items = self.number()?;
        }
        located(offset, Bloom::from_valkey(layers, expansion, hashing))
    }

    fn cuckoo(&mut self) -> RdbResult<Cuckoo> {
        let offset = self.input.position();
        let (count, buckets, items, deleted) =
            (self.number()?, self.number()?, self.number()?, self.number()?);
        let (bucket_size, iterations, expansion) = (self.narrow()?, self.narrow()?, self.narrow()?);
        let mut layers = Vec::new();
        for _ in 0..count {
            layers.push((self.number()?, self.text()?));
        }
        let shape = cuckoo::Shape { buckets, bucket_size, iterations, expansion };
        located(offset, Cuckoo::from_layers(shape, items, deleted, layers))
    }

    fn count_min(&mut self) -> RdbResult<CountMin> {
        let offset = self.input.position();
        let (width, depth, count) = (self.number()?, self.number()?, self.number()?);
        let sketch = CountMin::from_bytes(width, depth, count, &self.text()?);
        located(offset, sketch.ok_or("a count-min sketch whose sizes differ"))
    }

    fn top_k(&mut self) -> RdbResult<TopK> {
        let offset = self.input.position();
        let (k, width, depth, decay) = (self.narrow()?, self.narrow()?, self.narrow()?, self.float()?);
        let (buckets, places) = (self.text()?, self.text()?);
        let (mut heap, mut random) = (Vec::new(), None);
        for place in places.as_chunks::<PLACE>().0 {
            let word =
                |at: usize| u32::from_le_bytes([place[at], place[at + 1], place[at + 2], place[at + 3]]);
            let (fingerprint, count) = (word(0), word(16));
            let mut item = self.text()?;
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

    fn t_digest(&mut self) -> RdbResult<TDigest> {
        let offset = self.input.position();
        let (compression, min, max) = (self.float()?, self.float()?, self.float()?);
        let (_capacity, count, _, joins) = (self.number()?, self.number()?, self.number()?, self.number()?);
        let (_, gathered) = (self.float()?, self.float()?);
        let mut centroids = Vec::new();
        for _ in 0..count {
            centroids.push(t_digest::Centroid { mean: self.float()?, weight: 0.0 });
        }
        for centroid in &mut centroids {
            centroid.weight = self.float()?;
            if centroid.repair() {
                self.input.repaired = Some("the count of its t-digest had overflowed");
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
}
