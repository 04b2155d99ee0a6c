//! The encoding of an entry: `[head][payload][back length]`.

use crate::number::parse_i64;

/// Longest head: tag and a 64-bit length.
const HEAD_MAX: usize = 9;
/// Longest back length: 64 bits in groups of seven.
const BACK_MAX: usize = 10;

const TAG_STR32: u8 = 0xF0;
const TAG_I16: u8 = 0xF1;
const TAG_I24: u8 = 0xF2;
const TAG_I32: u8 = 0xF3;
const TAG_I64: u8 = 0xF4;
/// Ours: a string of 4 GiB or more.
const TAG_STR64: u8 = 0xF5;

/// The byte offset of an entry in a `PackedSequence`, or of its end. Valid until the sequence changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pos(pub(super) usize);

/// The value of a listpack entry: an integer or bytes.
#[derive(Clone, Copy, Debug)]
pub enum PackedValue<'a> {
    /// Was written as the decimal text of this integer.
    Int(i64),
    /// Any other text.
    Bytes(&'a [u8]),
}

impl<'a> PackedValue<'a> {
    /// The text, formatted into `buffer` where it is stored as a number.
    #[inline]
    pub fn as_bytes<'b>(&self, buffer: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            PackedValue::Int(value) => buffer.format(value).as_bytes(),
            PackedValue::Bytes(bytes) => bytes,
        }
    }

    /// An owned copy of the text.
    pub fn to_vec(&self) -> Vec<u8> {
        self.as_bytes(&mut itoa::Buffer::new()).to_vec()
    }

    /// Length of the text in bytes.
    pub fn len(&self) -> usize {
        self.as_bytes(&mut itoa::Buffer::new()).len()
    }

    /// True if the value is the empty string.
    pub fn is_empty(&self) -> bool {
        matches!(self, PackedValue::Bytes([]))
    }

    /// The value as an integer, if its text is a canonical one.
    pub fn as_int(&self) -> Option<i64> {
        match *self {
            PackedValue::Int(value) => Some(value),
            PackedValue::Bytes(bytes) => parse_int(bytes),
        }
    }
}

impl PartialEq<[u8]> for PackedValue<'_> {
    #[inline]
    fn eq(&self, text: &[u8]) -> bool {
        Needle::new(text).matches(*self)
    }
}

/// A value to search a listpack for, with its integer form parsed once.
#[derive(Clone, Copy)]
pub struct Needle<'n> {
    text: &'n [u8],
    int: Option<i64>,
}

impl<'n> Needle<'n> {
    /// Prepares `text`.
    #[inline]
    pub fn new(text: &'n [u8]) -> Needle<'n> {
        Needle { text, int: parse_int(text) }
    }

    /// True if `value` equals this text.
    #[inline]
    pub fn matches(&self, value: PackedValue<'_>) -> bool {
        match (value, self.int) {
            (PackedValue::Int(value), Some(int)) => value == int,
            (PackedValue::Bytes(bytes), _) => bytes == self.text,
            (PackedValue::Int(_), None) => false,
        }
    }
}

/// Parses `text` as a canonical integer, which an entry stores as a number. Returns `None` otherwise, mostly from the
/// first byte.
#[inline]
pub(super) fn parse_int(text: &[u8]) -> Option<i64> {
    match text {
        [b'-' | b'0'..=b'9', ..] if text.len() <= 20 => parse_i64(text),
        _ => None,
    }
}

/// A listpack entry that is ready to be written: its encoded header and trailer, and the borrowed payload between them.
pub(crate) struct EncodedEntry<'a> {
    pub(crate) head: [u8; HEAD_MAX],
    pub(crate) head_len: u8,
    pub(super) back: [u8; BACK_MAX],
    back_len: u8,
    pub(crate) payload: &'a [u8],
}

impl<'a> EncodedEntry<'a> {
    #[inline]
    pub(crate) fn new(text: &'a [u8]) -> EncodedEntry<'a> {
        match parse_int(text) {
            Some(value) => EncodedEntry::int(value),
            None => EncodedEntry::bytes(text),
        }
    }

    pub(super) fn int(value: i64) -> EncodedEntry<'a> {
        let mut head = [0u8; HEAD_MAX];
        let le = value.to_le_bytes();
        let head_len = match value {
            0..=127 => {
                head[0] = value as u8;
                1
            }
            -4096..=4095 => {
                let bits = (value & 0x1FFF) as u16;
                head[0] = 0xC0 | (bits >> 8) as u8;
                head[1] = bits as u8;
                2
            }
            _ => {
                let (tag, width) = match value {
                    -0x8000..=0x7FFF => (TAG_I16, 2),
                    -0x80_0000..=0x7F_FFFF => (TAG_I24, 3),
                    -0x8000_0000..=0x7FFF_FFFF => (TAG_I32, 4),
                    _ => (TAG_I64, 8),
                };
                head[0] = tag;
                head[1..=width].copy_from_slice(&le[..width]);
                1 + width
            }
        };
        EncodedEntry::with_back(head, head_len, &[])
    }

    #[inline]
    pub(super) fn bytes(text: &'a [u8]) -> EncodedEntry<'a> {
        let mut head = [0u8; HEAD_MAX];
        let len = text.len();
        let head_len = if len < 64 {
            head[0] = 0x80 | len as u8;
            1
        } else if len < 4096 {
            head[0] = 0xE0 | (len >> 8) as u8;
            head[1] = len as u8;
            2
        } else if let Ok(len) = u32::try_from(len) {
            head[0] = TAG_STR32;
            head[1..5].copy_from_slice(&len.to_le_bytes());
            5
        } else {
            head[0] = TAG_STR64;
            head[1..9].copy_from_slice(&(len as u64).to_le_bytes());
            9
        };
        EncodedEntry::with_back(head, head_len, text)
    }

    #[inline]
    fn with_back(head: [u8; HEAD_MAX], head_len: usize, payload: &'a [u8]) -> EncodedEntry<'a> {
        let mut back = [0u8; BACK_MAX];
        let back_len = encode_back(head_len + payload.len(), &mut back);
        EncodedEntry { head, head_len: head_len as u8, back, back_len: back_len as u8, payload }
    }

    /// Drops the back length unless it is wanted.
    #[inline]
    pub(super) fn with_back_if(self, is_wanted: bool) -> EncodedEntry<'a> {
        if is_wanted { self } else { EncodedEntry { back_len: 0, ..self } }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.head_len as usize + self.payload.len() + self.back_len as usize
    }

    /// Writes the entry into `out`, which has exactly its length.
    #[inline]
    pub(super) fn write(&self, out: &mut [u8]) {
        let (head, rest) = out.split_at_mut(self.head_len as usize);
        head.copy_from_slice(&self.head[..self.head_len as usize]);
        let (payload, back) = rest.split_at_mut(self.payload.len());
        payload.copy_from_slice(self.payload);
        back.copy_from_slice(&self.back[..self.back_len as usize]);
    }

    #[inline]
    pub(super) fn append(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.head[..self.head_len as usize]);
        out.extend_from_slice(self.payload);
        out.extend_from_slice(&self.back[..self.back_len as usize]);
    }
}

/// Writes `len` in groups of seven bits, most significant first; all but the first byte carry the top bit, so that
/// it reads backwards. Returns the bytes used.
#[inline]
fn encode_back(len: usize, out: &mut [u8; BACK_MAX]) -> usize {
    let used = back_size(len);
    for (at, byte) in out[..used].iter_mut().enumerate() {
        let group = (len >> (7 * (used - 1 - at))) as u8 & 0x7F;
        *byte = if at == 0 { group } else { group | 0x80 };
    }
    used
}

/// Bytes the back length of an entry with `len` bytes of head and payload takes. As in Redis, who counts them to find the
/// next entry, the greatest length of two groups or more (16383, 2097151...) takes one more than it needs.
#[inline]
fn back_size(len: usize) -> usize {
    if len < 128 { 1 } else { ((len + 1).ilog2() as usize) / 7 + 1 }
}

/// Decodes the entry at the start of `data`. Returns the length of its head and payload in bytes, and its value.
#[inline]
pub(crate) fn decode(data: &[u8]) -> (usize, PackedValue<'_>) {
    let tag = data[0];
    let text = |head: usize, len: usize| (head + len, PackedValue::Bytes(&data[head..head + len]));
    match tag {
        0..=0x7F => (1, PackedValue::Int(i64::from(tag))),
        0x80..=0xBF => text(1, usize::from(tag & 0x3F)),
        0xC0..=0xDF => {
            let bits = (u16::from(tag & 0x1F) << 8) | u16::from(data[1]);
            // Sign extension of 13 bits.
            (2, PackedValue::Int(i64::from(((bits << 3) as i16) >> 3)))
        }
        0xE0..=0xEF => text(2, (usize::from(tag & 0x0F) << 8) | usize::from(data[1])),
        TAG_STR32 => text(5, little(&data[1..5]) as usize),
        TAG_STR64 => text(9, little(&data[1..9]) as usize),
        _ => {
            let width = match tag {
                TAG_I16 => 2,
                TAG_I24 => 3,
                TAG_I32 => 4,
                _ => 8,
            };
            let unused = 64 - 8 * width as u32;
            let bits = little(&data[1..=width]);
            (1 + width, PackedValue::Int(((bits << unused) as i64) >> unused))
        }
    }
}

/// Decodes a little-endian unsigned integer of two, three, four or eight bytes.
#[inline]
fn little(bytes: &[u8]) -> u64 {
    match *bytes {
        [a, b] => u64::from(u16::from_le_bytes([a, b])),
        [a, b, c] => u64::from(u32::from_le_bytes([a, b, c, 0])),
        [a, b, c, d] => u64::from(u32::from_le_bytes([a, b, c, d])),
        _ => bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)),
    }
}

/// The entry at `pos` of `data`, and the place after it.
#[inline]
pub(super) fn entry_at<const BACK: bool>(data: &[u8], pos: Pos) -> Option<(PackedValue<'_>, Pos)> {
    let data = data.get(pos.0..)?;
    if data.is_empty() {
        return None;
    }
    let (size, value) = decode(data);
    Some((value, Pos(pos.0 + size + if BACK { back_size(size) } else { 0 })))
}

/// Place of the entry of `data` before `pos`.
#[inline]
pub(super) fn entry_before(data: &[u8], pos: Pos) -> Option<Pos> {
    let data = data.get(..pos.0)?;
    let mut size = 0;
    let mut used = 0;
    for &byte in data.iter().rev().take(BACK_MAX) {
        size |= usize::from(byte & 0x7F) << (7 * used);
        used += 1;
        if byte & 0x80 == 0 {
            break;
        }
    }
    if used == 0 { None } else { Some(Pos(pos.0 - used - size)) }
}
