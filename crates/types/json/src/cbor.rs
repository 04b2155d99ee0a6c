//! Reads documents in CBOR, as files of Redis 8.8 and later have them: <https://www.rfc-editor.org/rfc/rfc8949>, and arrays of numbers
//! as in <https://www.rfc-editor.org/rfc/rfc8746>.

use crate::float::Float;
use crate::number::Number;
use crate::packer::Packer;
use crate::{BYTES_MAX, Document, NESTING_MAX};
use redoubt_datatype::half;

/// Types of items, from the three highest bits of their first byte.
mod major {
    pub(super) const UNSIGNED: u8 = 0;
    pub(super) const NEGATIVE: u8 = 1;
    pub(super) const BYTES: u8 = 2;
    pub(super) const TEXT: u8 = 3;
    pub(super) const ARRAY: u8 = 4;
    pub(super) const MAP: u8 = 5;
    pub(super) const TAG: u8 = 6;
}

/// Redis's own tag for arrays of floats whose 16 bits are the upper half of 32.
const BFLOAT16_ARRAY: u64 = 65536;

impl Document {
    /// Reads a document that fills the bytes; `None` if they are anything else.
    pub fn from_cbor(bytes: &[u8]) -> Option<Document> {
        let mut reader = CborReader { bytes, packer: Packer::new(bytes.len().min(BYTES_MAX), None) };
        reader.item(0)?;
        (reader.bytes.is_empty() && reader.packer.out.len() <= BYTES_MAX)
            .then_some(Document { bytes: reader.packer.out })
    }
}

/// Decoder that converts a document in CBOR to the packed form.
struct CborReader<'a> {
    /// Input that is still to be read.
    bytes: &'a [u8],
    packer: Packer,
}

impl<'a> CborReader<'a> {
    fn take(&mut self, len: u64) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(usize::try_from(len).ok()?)?;
        self.bytes = rest;
        Some(taken)
    }

    /// Reads the head of a CBOR item. Returns its major type, the five lowest bits of its first byte, and its argument.
    fn head(&mut self) -> Option<(u8, u8, u64)> {
        let first = self.take(1)?[0];
        let low = first & 0x1F;
        let number = match low {
            0..=23 => low.into(),
            24..=27 => {
                self.take(1 << (low - 24))?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
            }
            // Texts and lists whose end is marked: nobody writes them.
            _ => return None,
        };
        Some((first >> 5, low, number))
    }

    fn item(&mut self, nesting: usize) -> Option<()> {
        if self.packer.out.len() > BYTES_MAX {
            return None;
        }
        let (major, low, number) = self.head()?;
        match major {
            major::UNSIGNED => self.packer.number(unsigned(number)),
            major::NEGATIVE => self.packer.number(match i64::try_from(number) {
                Ok(number) => Number::Int(-1 - number),
                Err(_) => Number::Float(-1.0 - number as f64),
            }),
            major::TEXT => {
                let text = self.take(number)?;
                std::str::from_utf8(text).ok()?;
                self.packer.string(text);
            }
            major::ARRAY | major::MAP if nesting == NESTING_MAX => return None,
            major::ARRAY => {
                let mut open = self.packer.open();
                for _ in 0..number {
                    self.item(nesting + 1)?;
                    open.count += 1;
                }
                self.packer.close_array(open)?;
            }
            major::MAP => {
                let mut open = self.packer.open();
                for _ in 0..number {
                    let (major::TEXT, _, len) = self.head()? else { return None };
                    let name = self.take(len)?;
                    std::str::from_utf8(name).ok()?;
                    self.packer.name(&mut open, name);
                    self.item(nesting + 1)?;
                    open.count += 1;
                }
                self.packer.close_object(open);
            }
            major::TAG => self.numbers(number)?,
            _ => match low {
                20 => self.packer.bool(false),
                21 => self.packer.bool(true),
                22 => self.packer.null(),
                25 => self.packer.number(finite_half(number as u16)?),
                26 => self.packer.number(finite(f32::from_bits(number as u32).into())?),
                27 => self.packer.number(finite(f64::from_bits(number))?),
                _ => return None,
            },
        }
        Some(())
    }

    /// Reads a CBOR typed array and packs it as an array of numbers; `None` if it is invalid. The bits of the tag give
    /// the type: `010`, float, signed, little-endian, and the size.
    fn numbers(&mut self, tag: u64) -> Option<()> {
        let (major::BYTES, _, len) = self.head()? else { return None };
        let bytes = self.take(len)?;
        let (float, signed, little) = (tag & 16 != 0, tag & 8 != 0, tag & 4 != 0);
        let width = match tag {
            BFLOAT16_ARRAY => 2,
            64..=95 if float => 2 << (tag & 3),
            64..=95 => 1 << (tag & 3),
            _ => return None,
        };
        if bytes.len() % width != 0 || width > 8 {
            return None;
        }
        let mut open = self.packer.open();
        for number in bytes.chunks_exact(width) {
            let add = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
            let little = little && width > 1 || tag == BFLOAT16_ARRAY;
            let bits = if little { number.iter().rev().fold(0, add) } else { number.iter().fold(0, add) };
            let unused = 64 - 8 * width as u32;
            self.packer.number(match width {
                _ if tag == BFLOAT16_ARRAY => {
                    decimal(Float::Bf16, f32::from_bits((bits as u32) << 16).into())?
                }
                2 if float => decimal(Float::Fp16, finite_half(bits as u16)?.as_f64())?,
                4 if float => decimal(Float::Fp32, f32::from_bits(bits as u32).into())?,
                _ if float => finite(f64::from_bits(bits))?,
                _ if signed => Number::Int((bits << unused) as i64 >> unused),
                _ => unsigned(bits),
            });
            open.count += 1;
        }
        self.packer.close_array(open)
    }
}

fn unsigned(number: u64) -> Number {
    i64::try_from(number).map_or(Number::Large(number), Number::Int)
}

/// Returns an element of an array of floats as Redis shows it; `None` unless it is finite.
fn decimal(float: Float, number: f64) -> Option<Number> {
    float.shortest(number).map(Number::Float)
}

fn finite_half(bits: u16) -> Option<Number> {
    let bytes = bits.to_le_bytes();
    half::is_finite(bytes).then(|| Number::Float(half::widen(bytes).into()))
}

fn finite(number: f64) -> Option<Number> {
    number.is_finite().then_some(Number::Float(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> Option<String> {
        Document::from_cbor(bytes)
            .map(|document| String::from_utf8_lossy(&document.root().to_text()).into_owned())
    }

    /// Cases from appendix A of RFC 8949.
    #[test]
    fn items_are_read() {
        let cases: [(&[u8], &str); 14] = [
            (b"\x17", "23"),
            (b"\x18\x18", "24"),
            (b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff", "18446744073709551615"),
            (b"\x20", "-1"),
            (b"\x39\x03\xe7", "-1000"),
            (b"\xf9\x3e\x00", "1.5"),
            (b"\xf9\x00\x01", "5.960464477539063e-8"),
            (b"\xfa\x47\xc3\x50\x00", "100000.0"),
            (b"\xfb\xc0\x10\x66\x66\x66\x66\x66\x66", "-4.1"),
            (b"\xf4", "false"),
            (b"\xf6", "null"),
            (b"\x62\xc3\xbc", "\"ü\""),
            (b"\x82\x01\x82\x02\x03", "[1,[2,3]]"),
            (b"\xa2\x61\x61\x01\x61\x62\x82\x02\x03", r#"{"a":1,"b":[2,3]}"#),
        ];
        for (bytes, expected) in cases {
            assert_eq!(text(bytes).as_deref(), Some(expected), "{bytes:x?}");
        }
        assert_eq!(text(b"\x62\xc3\xbc\x00"), None);
        assert_eq!(text(b"\x63\xc3\xbcx").as_deref(), Some("\"üx\""));
    }

    #[test]
    fn arrays_of_numbers_are_read() {
        let cases: [(&[u8], &str); 9] = [
            (b"\xd8\x40\x42\x01\xff", "[1,255]"),
            (b"\xd8\x45\x42\x01\x02", "[513]"),
            (b"\xd8\x48\x42\x01\xff", "[1,-1]"),
            (b"\xd8\x4d\x42\xfe\xff", "[-2]"),
            (b"\xd8\x4f\x48\xfe\xff\xff\xff\xff\xff\xff\xff", "[-2]"),
            (b"\xd8\x54\x44\x00\x3e\x00\x80", "[1.5,-0.0]"),
            (b"\xd8\x55\x44\x00\x00\xc0\x3f", "[1.5]"),
            (b"\xd8\x56\x48\x00\x00\x00\x00\x00\x00\xf8\x3f", "[1.5]"),
            (b"\xda\x00\x01\x00\x00\x42\xc0\x3f", "[1.5]"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(text(bytes).as_deref(), Some(expected), "{bytes:x?}");
        }
    }

    #[test]
    fn anything_else_is_refused_at_once() {
        let deep = [&[0x81; 128][..], &[0x01]].concat();
        let refused: [&[u8]; 9] = [
            b"",
            b"\x01\x01",
            b"\x9f\x01\xff",
            b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            b"\xd8\x55\x43\x00\x00\x00",
            b"\xf9\x7c\x00",
            b"\xa1\x01\x01",
            b"\xd8\x57\x50\x00",
            &deep,
        ];
        for bytes in refused {
            assert_eq!(text(bytes), None, "{bytes:x?}");
        }
        assert!(text(&deep[1..]).is_some());
    }
}
