//! Packed format of a value. The first byte gives its type:
//!
//! | First byte | What follows |
//! |---|---|
//! | 0 to 63 | nothing: it is this integer |
//! | `NULL`, `FALSE`, `TRUE` | nothing |
//! | `INT8` to `FLOAT64` | the number, little-endian |
//! | `STRING8` to `STRING32` | length, text |
//! | `ARRAY8` to `ARRAY32` | bytes of the elements, their number, the elements |
//! | `OBJECT8` to `OBJECT32` | bytes of the members, their number, the members |
//! | `NUMBERS` + lane | number of elements (4 bytes), then each as the lane says |
//! | 128 to 255 | a text of up to 127 bytes |
//!
//! A member is the length of its name in a byte (255: in the four behind it), the name, and the value.

use crate::number_format::{NumberFormat, first};

/// The first bytes of values.
pub(crate) mod tag {
    pub(crate) const NULL: u8 = 0x40;
    pub(crate) const FALSE: u8 = 0x41;
    pub(crate) const TRUE: u8 = 0x42;
    pub(crate) const INT8: u8 = 0x43;
    pub(crate) const INT16: u8 = 0x44;
    pub(crate) const INT32: u8 = 0x45;
    pub(crate) const INT64: u8 = 0x46;
    pub(crate) const UINT64: u8 = 0x47;
    pub(crate) const FLOAT32: u8 = 0x48;
    pub(crate) const FLOAT64: u8 = 0x49;
    pub(crate) const STRING8: u8 = 0x4A;
    pub(crate) const STRING16: u8 = 0x4B;
    pub(crate) const STRING32: u8 = 0x4C;
    pub(crate) const ARRAY8: u8 = 0x4D;
    pub(crate) const ARRAY32: u8 = 0x4F;
    pub(crate) const OBJECT8: u8 = 0x50;
    pub(crate) const OBJECT32: u8 = 0x52;
    pub(crate) const NUMBERS: u8 = 0x58;
    pub(crate) const NUMBERS_LAST: u8 = 0x62;
    pub(crate) const SHORT: u8 = 0x80;
}

/// Bytes before the elements of a packed array of numbers.
pub(crate) const NUMBERS_HEAD: usize = 5;

/// The length of a name that stands in the four bytes behind this one.
const LONG_NAME: u8 = 0xFF;

/// The decoded header of a packed array or object: its kind, its length in bytes and its number of children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ContainerHeader {
    pub(crate) object: bool,
    /// Bytes of each of the two numbers: 1, 2 or 4.
    pub(crate) width: usize,
    /// Bytes of the elements or members.
    pub(crate) len: usize,
    /// Number of them.
    pub(crate) count: usize,
}

impl ContainerHeader {
    /// The head of an array or object at this place, `None` of any other value.
    #[inline]
    pub(crate) fn read(bytes: &[u8], at: usize) -> Option<ContainerHeader> {
        let rest = &bytes[at..];
        let (object, first_byte) = match rest[0] {
            byte @ tag::OBJECT8..=tag::OBJECT32 => (true, byte - tag::OBJECT8),
            byte @ tag::ARRAY8..=tag::ARRAY32 => (false, byte - tag::ARRAY8),
            _ => return None,
        };
        let width = 1 << first_byte;
        Some(ContainerHeader {
            object,
            width,
            len: uint(&rest[1..], width),
            count: uint(&rest[1 + width..], width),
        })
    }

    /// Bytes of the head itself.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        1 + 2 * self.width
    }

    /// Returns the header, widened if its numbers need more bytes. Never narrows it.
    pub(crate) fn widened(mut self) -> ContainerHeader {
        while self.width < 4 && self.len.max(self.count) >> (8 * self.width) != 0 {
            self.width *= 2;
        }
        self
    }

    /// Writes the header to the beginning of `out`.
    pub(crate) fn write(&self, out: &mut [u8]) {
        let first_byte = if self.object { tag::OBJECT8 } else { tag::ARRAY8 };
        out[0] = first_byte + self.width.trailing_zeros() as u8;
        out[1..1 + self.width].copy_from_slice(&(self.len as u32).to_le_bytes()[..self.width]);
        out[1 + self.width..self.size()].copy_from_slice(&(self.count as u32).to_le_bytes()[..self.width]);
    }
}

/// Reads a little-endian unsigned integer of 1, 2 or 4 bytes.
#[inline]
fn uint(bytes: &[u8], width: usize) -> usize {
    match width {
        1 => bytes[0].into(),
        2 => u16::from_le_bytes(first(bytes)).into(),
        _ => u32::from_le_bytes(first(bytes)) as usize,
    }
}

/// Returns the number format and the length of the packed array of numbers at this offset; `None` for any other value.
#[inline]
pub(crate) fn numbers(bytes: &[u8], at: usize) -> Option<(NumberFormat, usize)> {
    let byte = bytes[at];
    (tag::NUMBERS..=tag::NUMBERS_LAST)
        .contains(&byte)
        .then(|| (NumberFormat::from_index(byte - tag::NUMBERS), uint(&bytes[at + 1..], 4)))
}

/// Returns the start and length of a string's text; `None` if the value is no string.
#[inline]
pub(crate) fn string(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    match bytes[at] {
        byte @ tag::SHORT.. => Some((at + 1, usize::from(byte & 0x7F))),
        byte @ tag::STRING8..=tag::STRING32 => {
            let width = 1 << (byte - tag::STRING8);
            Some((at + 1 + width, uint(&bytes[at + 1..], width)))
        }
        _ => None,
    }
}

/// Bytes of the value at this place.
#[inline]
pub(crate) fn size(bytes: &[u8], at: usize) -> usize {
    match bytes[at] {
        ..=tag::TRUE => 1,
        tag::INT8 => 2,
        tag::INT16 => 3,
        tag::INT32 | tag::FLOAT32 => 5,
        tag::INT64..=tag::FLOAT64 => 9,
        byte @ tag::SHORT.. => 1 + usize::from(byte & 0x7F),
        tag::STRING8..=tag::STRING32 => {
            let (text, len) = string(bytes, at).expect("the byte says so");
            text + len - at
        }
        tag::ARRAY8..=tag::OBJECT32 => {
            let head = ContainerHeader::read(bytes, at).expect("the byte says so");
            head.size() + head.len
        }
        _ => {
            let (lane, count) = numbers(bytes, at).expect("there are no other first bytes");
            NUMBERS_HEAD + count * lane.width()
        }
    }
}

/// Returns the start and length of the name of the member at this offset.
#[inline]
pub(crate) fn name(bytes: &[u8], at: usize) -> (usize, usize) {
    match bytes[at] {
        LONG_NAME => (at + 5, uint(&bytes[at + 1..], 4)),
        len => (at + 1, len.into()),
    }
}

/// Appends the name of a member.
pub(crate) fn write_name(out: &mut Vec<u8>, name: &[u8]) {
    match u8::try_from(name.len()) {
        Ok(len) if len < LONG_NAME => out.push(len),
        _ => {
            out.push(LONG_NAME);
            out.extend_from_slice(&(name.len() as u32).to_le_bytes());
        }
    }
    out.extend_from_slice(name);
}

/// Appends a string.
pub(crate) fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    let len = text.len();
    if len < 0x80 {
        out.push(tag::SHORT | len as u8);
    } else if len <= 0xFF {
        out.extend_from_slice(&[tag::STRING8, len as u8]);
    } else if len <= 0xFFFF {
        out.push(tag::STRING16);
        out.extend_from_slice(&(len as u16).to_le_bytes());
    } else {
        out.push(tag::STRING32);
        out.extend_from_slice(&(len as u32).to_le_bytes());
    }
    out.extend_from_slice(text);
}
