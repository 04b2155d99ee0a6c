//! Suggestions in files, as RediSearch has them: a count, and then each text with its score and payload. Strings end with a
//! zero byte.

use crate::{EntryKey, Suggestions};
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite, TypeFormat};
use redoubt_datatype::{DataType, PART_BYTES};
use std::ops::Bound;

fn read_string(input: &mut impl RdbRead) -> RdbResult<Vec<u8>> {
    let mut text = input.text()?;
    text.pop();
    Ok(text)
}

fn write_string(out: &mut impl RdbWrite, text: &[u8]) -> RdbResult<()> {
    out.field(&Field::Text([text, b"\0"].concat().into()))
}

impl DataType for Box<Suggestions> {
    type View = Suggestions;
    /// The last entry that was written.
    type Progress = Option<EntryKey>;

    /// Version 0 has no payloads. Version 2 adds a count of documents to each entry, which suggestions do not use.
    const FORMATS: &'static [TypeFormat] = &[TypeFormat::module("trietype0", &[1, 0, 2])];

    fn view(&self) -> &Suggestions {
        self
    }

    fn copy(value: &Suggestions) -> Self {
        Box::new(value.clone())
    }

    fn memory(&self) -> usize {
        size_of::<Suggestions>() + self.bytes
    }

    fn read(input: &mut impl RdbRead, _: &TypeFormat, version: u64) -> RdbResult<Self> {
        let mut list = Box::<Suggestions>::default();
        for _ in 0..input.number()? {
            let (text, score) = (read_string(input)?, input.float()? as f32);
            let payload = if version > 0 { read_string(input)? } else { Vec::new() };
            if version > 1 {
                input.number()?;
            }
            match str::from_utf8(&text) {
                Ok(text) if !score.is_nan() => list.set(text, score, &payload),
                _ => input.note_repair("a suggestion that is not UTF-8, or whose score is NaN, was left out"),
            }
        }
        Ok(list)
    }

    fn write(value: &Suggestions, out: &mut impl RdbWrite) -> RdbResult<()> {
        let mut progress = None;
        while Self::write_part(value, out, &mut progress)? {}
        Ok(())
    }

    fn write_part(
        value: &Suggestions,
        out: &mut impl RdbWrite,
        last: &mut Option<EntryKey>,
    ) -> RdbResult<bool> {
        if last.is_none() {
            out.field(&Field::Number(value.count() as u64))?;
        }
        let (from, start) = (last.take().map_or(Bound::Unbounded, Bound::Excluded), out.position());
        for (key, entry) in value.entries.range((from, Bound::Unbounded)) {
            write_string(out, key.1.as_bytes())?;
            out.field(&Field::Double(entry.score.into()))?;
            write_string(out, &entry.payload)?;
            if out.position() - start >= PART_BYTES {
                *last = Some(key.clone());
                break;
            }
        }
        Ok(last.is_some())
    }
}
