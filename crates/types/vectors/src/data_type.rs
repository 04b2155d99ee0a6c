//! Vector sets as a data type. Files have them as Redis writes them: the properties of the set, then each element with
//! its links.

use crate::{
    DIMENSIONS_MAX, Element, LINKS_MAX, LINKS_MIN, Near, Packed, Projection, Quantization, Records, Shape,
    VectorSet, finite,
};
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite, TypeFormat, located};
use redoubt_datatype::{DataType, PART_BYTES};

/// A matrix stands before the elements.
const HAS_PROJECTION: u64 = 1;
/// Each element has attributes behind its name.
const HAS_ATTRIBUTES: u64 = 2;
/// Version of the links of an element, above its highest level.
const LINKS_VERSION: u64 = 1 << 24;

const CODES: [Quantization; 3] = [Quantization::Floats, Quantization::Bytes, Quantization::Bits];

// Vector sets are not defragmented: their large arrays fill pages of their own.
impl DataType for Box<VectorSet> {
    type View = VectorSet;
    /// The number of the next element.
    type Progress = usize;

    const FORMATS: &'static [TypeFormat] = &[TypeFormat::module("vectorset", &[0])];

    #[inline]
    fn view(&self) -> &VectorSet {
        self
    }

    fn copy(set: &VectorSet) -> Self {
        Box::new(set.clone())
    }

    fn elements(&self) -> usize {
        self.len()
    }

    fn is_exhausted(set: &VectorSet) -> bool {
        set.is_empty()
    }

    fn memory(&self) -> usize {
        size_of::<VectorSet>() + self.mem_usage()
    }

    fn read(input: &mut impl RdbRead, _format: &TypeFormat, _version: u64) -> RdbResult<Self> {
        read_set(input).map(Box::new)
    }

    fn write(set: &VectorSet, out: &mut impl RdbWrite) -> RdbResult<()> {
        let mut at = 0;
        while Self::write_part(set, out, &mut at)? {}
        Ok(())
    }

    fn write_part(set: &VectorSet, out: &mut impl RdbWrite, at: &mut usize) -> RdbResult<bool> {
        if *at == 0 {
            head(set).iter().try_for_each(|field| out.field(field))?;
        }
        let end = out.position() + PART_BYTES;
        while *at < set.len() && out.position() < end {
            element(set, *at as u32).iter().try_for_each(|field| out.field(field))?;
            *at += 1;
        }
        Ok(*at < set.len())
    }
}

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

/// Reads a vector set.
fn read_set(input: &mut impl RdbRead) -> RdbResult<VectorSet> {
    let offset = input.position();
    let dimensions: usize = input.narrow()?;
    let (count, kind, flags) = (input.number()?, input.number()?, input.number()?);
    let links = (kind >> 8) as usize;
    let quantization = CODES.get((kind & 0xFF) as usize).copied();
    let fits = (1..=DIMENSIONS_MAX).contains(&dimensions) && (LINKS_MIN..=LINKS_MAX).contains(&links);
    let Some(quantization) = quantization.filter(|_| fits) else {
        return input.corrupt("a vector set with invalid parameters");
    };
    let projection = match flags & HAS_PROJECTION {
        0 => None,
        _ => {
            let columns = input.narrow()?;
            let matrix = Projection::from_bytes(columns, dimensions, &input.text()?);
            Some(located(offset, matrix.ok_or("a projection matrix of the wrong size"))?)
        }
    };
    let mut records = Records::new(Shape { dimensions, quantization, links }, projection);
    for _ in 0..count {
        let element = read_element(input, flags, (dimensions, quantization))?;
        if !records.add(&element) {
            return input.corrupt("an invalid element of a vector set");
        }
    }
    let set = records.finish().ok_or("links of a vector set that do not go both ways");
    located(offset, set)
}

fn read_element(
    input: &mut impl RdbRead,
    flags: u64,
    (dimensions, quantization): (usize, Quantization),
) -> RdbResult<Element> {
    let offset = input.position();
    let name = input.text()?;
    let attributes = if flags & HAS_ATTRIBUTES == 0 { Vec::new() } else { input.text()? };
    let numbers = input.text()?;
    let mut left = input.number()?;
    let mut next = || {
        left = left.wrapping_sub(1);
        input.number()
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
        input.note_repair("a vector of its set had overflowed");
    }
    let vector = Packed::from_bytes(&numbers, (finite(norm), finite(range)), dimensions, quantization);
    if left != 0 {
        return input.corrupt("an element of a vector set with the wrong number of fields");
    }
    let vector = located(offset, vector.ok_or("a vector whose length differs from that of its set"))?;
    Ok(Element { name, attributes, vector, id, levels })
}
