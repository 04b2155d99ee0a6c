//! Arrays as a data type. Files have them as Redis 8.8 writes them.

use super::{Array, INDEX_MAX};
use crate::packed::PackedValue;
use redoubt_datatype::aof::{CommandWriter, ElementBatch};
use redoubt_datatype::mover::Mover;
use redoubt_datatype::rdb::{RdbRead, RdbResult, RdbSkip, RdbTag, RdbWrite, TypeFormat, located};
use redoubt_datatype::{DataType, PART_BYTES, PART_ELEMENTS};

/// Forms of elements.
mod tag {
    pub(super) const STRING: u64 = 0;
    pub(super) const INTEGER: u64 = 1;
    pub(super) const DOUBLE: u64 = 2;
    pub(super) const SHORT_STRING: u64 = 3;
}

impl DataType for Array {
    type View = Array;
    /// The index at which the next part begins. It is 0 only for the first part.
    type Progress = u64;

    const FORMATS: &'static [TypeFormat] = &[TypeFormat { name: "array", tag: RdbTag::Byte(28) }];
    const ENCODING: &'static str = "sliced-array";
    const REWRITES_IN_STEPS: bool = true;

    #[inline]
    fn view(&self) -> &Array {
        self
    }

    fn copy(array: &Array) -> Array {
        array.clone()
    }

    fn elements(&self) -> usize {
        self.count as usize
    }

    fn is_exhausted(array: &Array) -> bool {
        array.is_empty()
    }

    fn memory(&self) -> usize {
        self.mem_usage()
    }

    fn defragment(&mut self, from: u64, mover: &mut Mover) -> Option<u64> {
        let (number, slice) = self.slices.range_mut(from..).next()?;
        slice.defragment(mover);
        Some(number + 1)
    }

    fn read(input: &mut impl RdbRead, _format: &TypeFormat, _version: u64) -> RdbResult<Array> {
        let mut array = Array::new();
        let count = input.length()?;
        let last = match input.length()? {
            0 => None,
            _ => Some(input.length()?),
        };
        for _ in 0..count {
            if input.begins_part() {
                array = Array::new();
            }
            let offset = input.position();
            let index = input.length()?;
            let value = match input.length()? {
                tag::INTEGER => i64::from_le_bytes(input.array()?).to_string().into_bytes(),
                tag::DOUBLE => double_text(f64::from_le_bytes(input.array()?)).into_bytes(),
                tag::STRING | tag::SHORT_STRING => input.string()?,
                _ => return input.corrupt("an element of an array of unknown form"),
            };
            let is_new = index <= INDEX_MAX && array.set(index, &value);
            located(offset, is_new.then_some(()).ok_or("an index that is out of range or repeated"))?;
        }
        if let Some(last) = last {
            let next = last.checked_add(1).ok_or("an index out of range");
            array.seek(located(input.position(), next)?);
        }
        Ok(array)
    }

    fn skip<S: RdbSkip>(input: &mut S) -> Option<Result<(), S::Error>> {
        Some(skip_array(input))
    }

    fn write(array: &Array, out: &mut impl RdbWrite) -> RdbResult<()> {
        write_head(out, array);
        array.iter().try_for_each(|element| write_element(out, element))
    }

    fn write_part(array: &Array, out: &mut impl RdbWrite, from: &mut u64) -> RdbResult<bool> {
        if *from == 0 {
            write_head(out, array);
        }
        let end = out.position() + PART_BYTES;
        let mut rest = array.range(*from..=INDEX_MAX);
        for element in rest.by_ref().take(PART_ELEMENTS) {
            write_element(out, element)?;
            *from = element.0 + 1;
            if out.position() >= end {
                break;
            }
        }
        Ok(rest.next().is_some())
    }

    fn rewrite_part(array: &Array, key: &[u8], out: &mut Vec<u8>, from: &mut u64) -> Option<bool> {
        let end = out.len() + PART_BYTES as usize;
        let mut batch = ElementBatch::new(b"ARMSET", key, 2);
        let mut rest = array.range(*from..=INDEX_MAX);
        for (index, value) in rest.by_ref() {
            batch.add(out, |call| {
                call.count(index).word(value.as_bytes(&mut itoa::Buffer::new()));
            });
            *from = index + 1;
            if out.len() >= end {
                break;
            }
        }
        batch.end(out);
        let more = rest.next().is_some();
        if let Some(last) = array.last_insertion().filter(|_| !more) {
            CommandWriter::new(out, 3).word(b"ARSEEK").word(key).count(last + 1);
        }
        Some(more)
    }

    fn digest(array: &Array, visit: &mut dyn FnMut(&[&[u8]])) -> bool {
        let last = array.last_insertion().map_or([0; 9], |last| {
            let [a, b, c, d, e, f, g, h] = last.to_le_bytes();
            [1, a, b, c, d, e, f, g, h]
        });
        visit(&[b"array", &last]);
        for (index, element) in array.iter() {
            visit(&[b"array", &index.to_le_bytes(), element.as_bytes(&mut itoa::Buffer::new())]);
        }
        true
    }
}

fn skip_array<S: RdbSkip>(input: &mut S) -> Result<(), S::Error> {
    let count = input.length()?;
    // If there was an insertion, its index follows.
    if input.length()? != 0 {
        input.length()?;
    }
    (0..count).try_for_each(|_| {
        input.length()?;
        match input.length()? {
            tag::INTEGER | tag::DOUBLE => input.skip(8),
            _ => input.string(),
        }
    })
}

/// Writes the number of elements and, if there was an insertion, its index.
fn write_head(out: &mut impl RdbWrite, array: &Array) {
    out.length(array.count());
    let last = array.last_insertion();
    out.length(last.is_some().into());
    last.into_iter().for_each(|index| out.length(index));
}

fn write_element(out: &mut impl RdbWrite, (index, value): (u64, PackedValue<'_>)) -> RdbResult<()> {
    out.length(index);
    match value {
        PackedValue::Int(number) => {
            out.length(tag::INTEGER);
            out.raw(&number.to_le_bytes())
        }
        PackedValue::Bytes(text) => {
            out.length(tag::STRING);
            out.string(text)
        }
    }
}

/// Returns the text of an element that Redis keeps as a double. A whole number ends in `.0`: without that it is kept as an integer.
fn double_text(number: f64) -> String {
    /// Redis prints all digits of whole numbers up to this one, and only the significant ones of others.
    const EXACT_MAX: f64 = (1u64 << 62) as f64;
    match number.fract() {
        0.0 if number.abs() <= EXACT_MAX => format!("{number:.1}"),
        0.0 => format!("{number}.0"),
        _ => number.to_string(),
    }
}
