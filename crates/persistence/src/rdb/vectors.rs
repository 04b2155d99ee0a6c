//! Vector sets as Redis writes them: the properties of the set, then each element with its links.

use super::input::RdbResult;
use super::module::{Field, VECTORS, id_of, write_field};
use super::output::RdbOutput;
use super::read_value::{ValueReader, located};
use crate::error::ErrorKind;
use crate::part_cursor::{BYTES, PartPlace};
use redoubt_store::Value;
use redoubt_store::vectors::{
    DIMENSIONS_MAX, Element, LINKS_MAX, LINKS_MIN, Near, Packed, Projection, Quantization, Records, Shape,
    VectorSet, finite,
};
use std::io::{Read, Write};

/// A matrix stands before the elements.
const HAS_PROJECTION: u64 = 1;
/// Each element has attributes behind its name.
const HAS_ATTRIBUTES: u64 = 2;
/// Version of the links of an element, above its highest level.
const LINKS_VERSION: u64 = 1 << 24;

const CODES: [Quantization; 3] = [Quantization::Floats, Quantization::Bytes, Quantization::Bits];

fn number(number: u64) -> Field<'static> {
    Field::Number(number)
}

fn text(text: Vec<u8>) -> Field<'static> {
    Field::Text(text.into())
}

/// Packs the bits of a float (upper half) and a 32-bit integer (lower half) into one `u64`.
fn pair(high: f32, low: u32) -> u64 {
    u64::from(high.to_bits()) << 32 | u64::from(low)
}

fn head(set: &VectorSet) -> Vec<Field<'static>> {
    let shape = set.shape();
    let code = CODES.iter().position(|code| *code == shape.quantization).unwrap_or(0);
    let has_attributes = if set.attribute_count() > 0 { HAS_ATTRIBUTES } else { 0 };
    let has_projection = if set.projection().is_some() { HAS_PROJECTION } else { 0 };
    let mut fields = vec![
        number(shape.dimensions as u64),
        number(set.len() as u64),
        number((shape.links << 8 | code) as u64),
        number(has_projection | has_attributes),
    ];
    if let Some(projection) = set.projection() {
        fields.extend([number(projection.input() as u64), text(projection.to_bytes())]);
    }
    fields
}

/// Returns the serialized fields of element `at` of a vector set: its name, attributes, vector and links.
fn element(set: &VectorSet, at: u32) -> Vec<Field<'static>> {
    let element = set.element(at);
    let (mut fields, vector) = (vec![text(element.name)], &element.vector);
    if set.attribute_count() > 0 {
        fields.push(text(element.attributes));
    }
    fields.push(text(vector.to_bytes()));
    let mut numbers = vec![element.id, LINKS_VERSION + (element.levels.len() - 1) as u64];
    for (level, links) in element.levels.iter().enumerate() {
        numbers.extend([links.len() as u64, set.links_most(level) as u64]);
        numbers.extend(links);
        // The link that Redis replaces first.
        let farthest = set.farthest_link(at, level).map(|near: Near| pair(near.distance(), near.element()));
        numbers.push(farthest.unwrap_or(0));
    }
    numbers.push(pair(vector.range, vector.norm.to_bits()));
    fields.push(number(numbers.len() as u64));
    fields.extend(numbers.into_iter().map(number));
    fields
}

fn write<W: Write>(out: &mut RdbOutput<W>, fields: &[Field<'_>]) -> RdbResult<()> {
    fields.iter().try_for_each(|field| write_field(out, field))
}

/// Writes a set all at once.
pub(super) fn write_vectors<W: Write>(out: &mut RdbOutput<W>, set: &VectorSet) -> RdbResult<()> {
    out.length(id_of(VECTORS));
    write(out, &head(set))?;
    (0..set.len() as u32).try_for_each(|at| write(out, &element(set, at)))?;
    out.length(super::module::mark::END);
    Ok(())
}

/// Writes the part of a set that begins at `place`, and moves that on. Returns whether there is more.
pub(super) fn write_vectors_part(
    out: &mut RdbOutput<Vec<u8>>,
    set: &VectorSet,
    progress: &mut PartPlace,
) -> RdbResult<bool> {
    if progress.at == 0 {
        out.length(id_of(VECTORS));
        write(out, &head(set))?;
    }
    let end = out.position() + BYTES;
    while out.position() < end {
        if progress.at == set.len() as u64 {
            out.length(super::module::mark::END);
            return Ok(false);
        }
        write(out, &element(set, progress.at as u32))?;
        progress.at += 1;
    }
    Ok(true)
}

impl<R: Read> ValueReader<'_, R> {
    /// Reads a vector set. The module's type id has already been read.
    pub(super) fn vectors(&mut self) -> RdbResult<Value> {
        let offset = self.input.position();
        let dimensions: usize = self.narrow()?;
        let (count, kind, flags) = (self.number()?, self.number()?, self.number()?);
        let links = (kind >> 8) as usize;
        let quantization = CODES.get((kind & 0xFF) as usize).copied();
        let fits = (1..=DIMENSIONS_MAX).contains(&dimensions) && (LINKS_MIN..=LINKS_MAX).contains(&links);
        let Some(quantization) = quantization.filter(|_| fits) else {
            return self.input.corrupt("a vector set that cannot be");
        };
        let projection = match flags & HAS_PROJECTION {
            0 => None,
            _ => {
                let input = self.narrow()?;
                let matrix = Projection::from_bytes(input, dimensions, &self.text()?);
                Some(located(offset, matrix.ok_or("a matrix of another size"))?)
            }
        };
        let mut records = Records::new(Shape { dimensions, quantization, links }, projection);
        for _ in 0..count {
            let element = self.element(flags, (dimensions, quantization))?;
            if !records.add(&element) {
                return self.input.corrupt("an element of a vector set that cannot be");
            }
        }
        self.end()?;
        if count == 0 {
            return self.input.fail(ErrorKind::Empty);
        }
        let set = records.finish().ok_or("links of a vector set that do not go both ways");
        Ok(Value::Vectors(Box::new(located(offset, set)?)))
    }

    fn element(
        &mut self,
        flags: u64,
        (dimensions, quantization): (usize, Quantization),
    ) -> RdbResult<Element> {
        let offset = self.input.position();
        let name = self.text()?;
        let attributes = if flags & HAS_ATTRIBUTES == 0 { Vec::new() } else { self.text()? };
        let numbers = self.text()?;
        let mut left = self.number()?;
        let mut next = || {
            left = left.wrapping_sub(1);
            self.number()
        };
        let (id, kind) = (next()?, next()?);
        let mut levels = Vec::new();
        for _ in 0..=(kind & 0xFF_FFFF).min(0xFF) {
            let (links, _most) = (next()?, next()?);
            levels.push((0..links).map(|_| next()).collect::<RdbResult<Vec<u64>>>()?);
            next()?;
        }
        let scales = next()?;
        let (range, norm) = (f32::from_bits((scales >> 32) as u32), f32::from_bits(scales as u32));
        if !norm.is_finite() || !range.is_finite() {
            self.input.repaired = Some("a vector of its set had overflowed");
        }
        let vector = Packed::from_bytes(&numbers, (finite(norm), finite(range)), dimensions, quantization);
        if left != 0 {
            return self.input.corrupt("an element of a vector set with numbers too many or too few");
        }
        let vector = located(offset, vector.ok_or("a vector of another length than its set has"))?;
        Ok(Element { name, attributes, vector, id, levels })
    }
}
