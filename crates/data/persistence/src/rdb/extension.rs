//! The frame around values of the types beyond Redis's core: a type byte of their own, or a module's id and an end mark.

use super::input::{RdbInput, RdbResult, RdbString, StringStart};
use super::kind;
use super::output::RdbOutput;
use crate::{Error, ErrorKind};
use redoubt_store::datatype::rdb::{RdbRead, RdbTag, RdbWrite, TypeFormat, mark, one_piece};
use redoubt_store::{Extension, ExtensionRef};
use std::io::{Read, Write};

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Decodes the name of a module type from its id: nine characters of six bits, above ten bits of a version.
pub(super) fn name_of(id: u64) -> String {
    let letter = |at: u32| char::from(ALPHABET[(id >> (10 + 6 * at) & 0x3F) as usize]);
    (0..9).rev().map(letter).collect()
}

fn id_of(name: &str, version: u64) -> u64 {
    let digit = |letter: u8| ALPHABET.iter().position(|other| *other == letter).unwrap_or(0) as u64;
    name.bytes().fold(0, |id, letter| id << 6 | digit(letter)) << 10 | version
}

/// Returns the type byte that a value is written with.
pub(super) fn type_byte(value: ExtensionRef<'_>) -> u8 {
    match value.format().tag {
        RdbTag::Module(_) => kind::MODULE,
        RdbTag::Byte(byte) => byte,
    }
}

/// Returns the registered format that has this type byte of its own.
pub(super) fn format_with_byte(byte: u8) -> Option<&'static TypeFormat> {
    Extension::formats().find(|format| format.tag == RdbTag::Byte(byte))
}

/// Writes a part of a value with `write`, which returns whether there is more. Adds a module's id before the first part,
/// and the end mark behind the last.
pub(super) fn write_framed<W: Write>(
    out: &mut RdbOutput<W>,
    value: ExtensionRef<'_>,
    is_first: bool,
    write: impl FnOnce(&mut RdbOutput<W>) -> RdbResult<bool>,
) -> RdbResult<bool> {
    let format = value.format();
    let RdbTag::Module(versions) = format.tag else { return write(out) };
    if is_first {
        out.length(id_of(format.name, versions[0]));
    }
    let more = write(out)?;
    if !more {
        out.length(mark::END);
    }
    Ok(more)
}

/// Reads a value whose type byte is not that of a core type. Fails for an unknown type or version. Returns `None` for a module's
/// value that exceeds the limit of a check, which then only follows its fields to the end.
pub(super) fn read_extension<R: Read>(input: &mut RdbInput<R>, kind: u8) -> RdbResult<Option<Extension>> {
    if kind != kind::MODULE && kind != kind::MODULE_OLD {
        return match format_with_byte(kind) {
            Some(format) => Extension::read(input, format, 0).map(Some),
            None => input.fail(ErrorKind::UnknownType(kind)),
        };
    }
    let id = input.length()?;
    let (name, version) = (name_of(id), id & 0x3FF);
    let Some(format) = Extension::formats().find(|format| format.name == name && kind == kind::MODULE) else {
        return input.fail(ErrorKind::Module(name));
    };
    if !matches!(format.tag, RdbTag::Module(versions) if versions.contains(&version)) {
        return input.fail(ErrorKind::ModuleVersion { name, version });
    }
    let value = match Extension::read(input, format, version) {
        Err(Error { kind: ErrorKind::Corrupt(TOO_LARGE), .. }) => return skip_fields(input).map(|()| None),
        value => value?,
    };
    match input.length()? {
        mark::END => Ok(Some(value)),
        _ => input.corrupt("a module's value that does not end"),
    }
}

/// The error with which a check ends the reading of a module's value between two of its fields.
const TOO_LARGE: &str = "a value that is too large to be built for a check";

/// Reads the remaining fields of a module's value and its end mark, and keeps none of them.
fn skip_fields<R: Read>(input: &mut RdbInput<R>) -> RdbResult<()> {
    loop {
        match input.length()? {
            mark::END => return Ok(()),
            mark::SIGNED | mark::UNSIGNED => drop(input.length()?),
            mark::DOUBLE => drop(input.array::<8>()?),
            mark::STRING => {
                drop(input.string_unless_dropped()?.map(|start| input.rest_of(start)).transpose()?)
            }
            _ => return input.corrupt("a module field of an unexpected type"),
        }
    }
}

impl<R: Read> RdbInput<R> {
    /// Reads the mark before a field of a module's value, which must be one of these.
    fn begin_field(&mut self, marks: &[u64]) -> RdbResult<()> {
        if self.begins_part() {
            return self.corrupt(TOO_LARGE);
        }
        match marks.contains(&self.length()?) {
            true => Ok(()),
            false => self.corrupt("a module field of an unexpected type"),
        }
    }

    fn begin_text_field(&mut self) -> RdbResult<StringStart> {
        self.begin_field(&[mark::STRING])?;
        self.string_unless_dropped()?.map_or_else(|| self.corrupt(TOO_LARGE), Ok)
    }
}

impl<R: Read> RdbRead for RdbInput<R> {
    fn position(&self) -> u64 {
        RdbInput::position(self)
    }

    fn length(&mut self) -> RdbResult<u64> {
        RdbInput::length(self)
    }

    fn array<const N: usize>(&mut self) -> RdbResult<[u8; N]> {
        RdbInput::array(self)
    }

    fn string(&mut self) -> RdbResult<Vec<u8>> {
        RdbInput::string(self)
    }

    fn note_repair(&mut self, defect: &'static str) {
        self.repaired = Some(defect);
    }

    fn number(&mut self) -> RdbResult<u64> {
        self.begin_field(&[mark::UNSIGNED, mark::SIGNED])?;
        RdbInput::length(self)
    }

    fn text(&mut self) -> RdbResult<Vec<u8>> {
        let start = self.begin_text_field()?;
        self.rest_of(start).map(RdbString::into_bytes)
    }

    fn text_in_pieces<T>(
        &mut self,
        read: impl FnOnce(usize, &mut dyn FnMut(&mut Vec<u8>) -> bool) -> T,
    ) -> RdbResult<T> {
        let mut long = match self.begin_text_field()? {
            StringStart::Long(long) => long,
            StringStart::Whole(text) => {
                let text = text.into_bytes();
                return Ok(read(text.len(), &mut one_piece(text)));
            }
        };
        let mut failed = None;
        let result = read(long.len as usize, &mut |out| {
            failed.is_none()
                && long.next_piece(self, out).map_err(|error| failed = Some(error)).unwrap_or(false)
        });
        failed.map_or_else(|| long.skip(self), Err).map(|()| result)
    }

    fn begins_part(&mut self) -> bool {
        RdbInput::begins_part(self)
    }
}

impl<W: Write> RdbWrite for RdbOutput<W> {
    fn position(&self) -> u64 {
        RdbOutput::position(self)
    }

    fn length(&mut self, value: u64) {
        RdbOutput::length(self, value);
    }

    fn raw(&mut self, bytes: &[u8]) -> RdbResult<()> {
        RdbOutput::raw(self, bytes)
    }

    fn string(&mut self, text: &[u8]) -> RdbResult<()> {
        RdbOutput::string(self, text)
    }

    fn compress_piece(&mut self, piece: &[u8], pieces: &mut Vec<u8>) -> bool {
        RdbOutput::compress_piece(self, piece, pieces)
    }

    fn compressed_head(&mut self, compressed: usize, len: usize) {
        RdbOutput::compressed_head(self, compressed, len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::read_value::ValueReader;
    use redoubt_store::EncodingLimits;
    use redoubt_store::datatype::rdb::Field;

    #[test]
    fn registered_formats_can_be_told_apart() {
        for format in Extension::formats() {
            assert_eq!(Extension::formats().filter(|other| other.name == format.name).count(), 1);
            match format.tag {
                RdbTag::Module(versions) => {
                    for &version in versions {
                        let id = id_of(format.name, version);
                        assert_eq!((name_of(id).as_str(), id & 0x3FF), (format.name, version));
                    }
                }
                RdbTag::Byte(byte) => assert_eq!(format_with_byte(byte), Some(format)),
            }
        }
    }

    /// The loader leaves such a key out and goes on, so the end mark must have been read.
    #[test]
    fn a_module_value_without_elements_is_read_to_its_end() {
        let mut out = RdbOutput::new(Vec::new(), false, false);
        out.length(id_of("vectorset", 0));
        // Dimensions, elements, links and flags.
        for number in [3, 0, 16 << 8, 0] {
            out.field(&Field::Number(number)).unwrap();
        }
        out.length(mark::END);
        let bytes = out.into_inner().unwrap();
        let (input, limits) = (&mut RdbInput::within(&bytes, 0), &EncodingLimits::default());
        let error = ValueReader { input, limits }.value(kind::MODULE).unwrap_err();
        assert!(matches!(error.kind, ErrorKind::Empty), "{error}");
        assert_eq!(error.offset, bytes.len() as u64);
    }
}
