//! Arrays of redis 8.8.

use super::input::RdbResult;
use super::output::RdbOutput;
use super::read_value::{ValueReader, located};
use crate::part_cursor::{BYTES, ELEMENTS, PartPlace};
use redoubt_store::Array;
use redoubt_store::packed::PackedValue;
use redoubt_store::types::array::INDEX_MAX;
use std::io::{Read, Write};

/// Forms of elements.
pub(super) mod tag {
    pub(in crate::rdb) const STRING: u64 = 0;
    pub(in crate::rdb) const INTEGER: u64 = 1;
    pub(in crate::rdb) const DOUBLE: u64 = 2;
    pub(in crate::rdb) const SHORT_STRING: u64 = 3;
}

/// Writes an array, all at once.
pub(super) fn write_array<W: Write>(out: &mut RdbOutput<W>, array: &Array) -> RdbResult<()> {
    write_head(out, array);
    array.iter().try_for_each(|element| write_element(out, element))
}

/// Writes the part of an array that begins at `place`, and moves that on. Returns whether there is more.
pub(super) fn write_array_part(
    out: &mut RdbOutput<Vec<u8>>,
    array: &Array,
    first: bool,
    progress: &mut PartPlace,
) -> RdbResult<bool> {
    if first {
        write_head(out, array);
    }
    let end = out.position() + BYTES;
    let mut rest = array.range(progress.at..=INDEX_MAX);
    for element in rest.by_ref().take(ELEMENTS) {
        write_element(out, element)?;
        progress.at = element.0 + 1;
        if out.position() >= end {
            break;
        }
    }
    Ok(rest.next().is_some())
}

/// Writes the number of elements and, if there was an insertion, its index.
fn write_head<W: Write>(out: &mut RdbOutput<W>, array: &Array) {
    out.length(array.count());
    let last = array.last_insertion();
    out.length(last.is_some().into());
    last.into_iter().for_each(|index| out.length(index));
}

fn write_element<W: Write>(out: &mut RdbOutput<W>, (index, value): (u64, PackedValue<'_>)) -> RdbResult<()> {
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

impl<R: Read> ValueReader<'_, R> {
    pub(super) fn array(&mut self) -> RdbResult<Array> {
        let mut array = Array::new();
        let count = self.input.length()?;
        let last = match self.input.length()? {
            0 => None,
            _ => Some(self.input.length()?),
        };
        for _ in 0..count {
            let offset = self.input.position();
            let index = self.input.length()?;
            let value = match self.input.length()? {
                tag::INTEGER => i64::from_le_bytes(self.input.array()?).to_string().into_bytes(),
                tag::DOUBLE => double_text(f64::from_le_bytes(self.input.array()?)).into_bytes(),
                tag::STRING | tag::SHORT_STRING => self.input.string()?,
                _ => return self.input.corrupt("an element of an array of unknown form"),
            };
            let is_new = index <= INDEX_MAX && array.set(index, &value);
            located(offset, is_new.then_some(()).ok_or("an index out of range, or twice"))?;
        }
        if let Some(last) = last {
            let next = last.checked_add(1).ok_or("an index out of range");
            array.seek(located(self.input.position(), next)?);
        }
        Ok(array)
    }
}
