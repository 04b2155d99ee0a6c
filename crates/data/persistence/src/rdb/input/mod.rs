//! Reading what all types are made of: numbers, lengths, strings, doubles.

mod long_string;

pub(super) use long_string::{LONG_FROM, LongString};

use crate::lzf;
use crate::{Error, ErrorKind};
use crc_fast::{CrcAlgorithm, Digest};
use redoubt_store::number::{parse_f64, parse_i64};
use redoubt_store::types::stream::StreamId;
use std::io::{self, Read};

/// Bytes read at a time.
const CHUNK: usize = 64 * 1024;
/// Most bytes of keys that are handed out together.
const BLOCK: usize = 1024 * 1024;
/// Bytes of memory that an element of a collection takes beside its text, about.
const ELEMENT_BYTES: u64 = 64;
/// The longest string, compressed or not: beyond it are only mistakes.
const STRING_MAX: u64 = u32::MAX as u64;

pub(super) use redoubt_store::datatype::rdb::RdbResult;

/// An RDB length field: a plain length, or the marker of a special string encoding.
enum Length {
    Plain(u64),
    Special(u8),
}

/// A string read from an RDB file: its bytes, or the integer it was written as.
pub(super) enum RdbString {
    Int(i64),
    Bytes(Vec<u8>),
}

/// The start of a string: a short one whole, or a long one whose bytes are yet to be read.
pub(super) enum StringStart {
    Whole(RdbString),
    Long(LongString),
}

/// The limit for the values that a check of a file builds, and how far the present one has come.
#[derive(Clone, Copy)]
pub(super) struct CheckLimit {
    pub(super) bytes_max: u64,
    /// The result of `decoded` at the start of the value or its present part.
    pub(super) start: u64,
    /// True once something of the value has been dropped.
    pub(super) is_partial: bool,
}

impl RdbString {
    pub(super) fn into_bytes(self) -> Vec<u8> {
        match self {
            RdbString::Int(value) => itoa::Buffer::new().format(value).as_bytes().to_vec(),
            RdbString::Bytes(bytes) => bytes,
        }
    }
}

/// A buffered reader of RDB data that tracks the byte offset and the checksum so far.
pub(super) struct RdbInput<R> {
    inner: R,
    buf: Vec<u8>,
    /// The next byte, in `buf`.
    at: usize,
    /// Everything of `buf` before this is in the checksum.
    hashed: usize,
    /// Bytes of the input before `buf`.
    before: u64,
    digest: Digest,
    /// The last defect of a value that was repaired while it was read.
    pub(super) repaired: Option<&'static str>,
    /// Bytes that decoding has added to those of the input.
    expanded: u64,
    /// `Some` if the caller only checks the data.
    pub(super) check: Option<CheckLimit>,
}

impl RdbInput<io::Empty> {
    /// Creates an input over a copy of `bytes`, which begin at `offset` of a larger input. Positions count from there.
    pub(super) fn within(bytes: &[u8], offset: u64) -> RdbInput<io::Empty> {
        RdbInput { buf: bytes.to_vec(), before: offset, ..RdbInput::new(io::empty()) }
    }
}

fn read_some(inner: &mut impl Read, buf: &mut [u8]) -> io::Result<usize> {
    loop {
        match inner.read(buf) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}

impl<R: Read> RdbInput<R> {
    pub(super) fn new(inner: R) -> RdbInput<R> {
        let digest = Digest::new(CrcAlgorithm::Crc64Redis);
        RdbInput {
            inner,
            buf: Vec::new(),
            at: 0,
            hashed: 0,
            before: 0,
            digest,
            repaired: None,
            expanded: 0,
            check: None,
        }
    }

    /// Returns the whole buffer, including consumed bytes.
    pub(super) fn buffered(&self) -> &[u8] {
        &self.buf
    }

    /// Position in the buffer of the next byte.
    pub(super) fn at(&self) -> usize {
        self.at
    }

    /// Consumes the buffer up to position `at`.
    pub(super) fn take_to(&mut self, at: usize) {
        self.at = at;
    }

    /// Returns the buffer and its offset in the input. Unconsumed bytes are copied to the next buffer.
    pub(super) fn hand_over(&mut self) -> (Vec<u8>, u64) {
        self.checksum();
        let mut next = Vec::with_capacity(BLOCK);
        next.extend_from_slice(&self.buf[self.at..]);
        let offset = self.before;
        self.before += self.at as u64;
        (self.at, self.hashed) = (0, 0);
        (std::mem::replace(&mut self.buf, next), offset)
    }

    /// Reads more behind what was not taken yet. False at the end of the input, or if the buffer is as large as it gets.
    pub(super) fn refill(&mut self) -> RdbResult<bool> {
        self.checksum();
        self.before += self.at as u64;
        self.buf.drain(..self.at);
        (self.at, self.hashed) = (0, 0);
        let len = self.buf.len();
        if len >= BLOCK {
            return Ok(false);
        }
        self.buf.resize(BLOCK, 0);
        let read = read_some(&mut self.inner, &mut self.buf[len..]);
        self.buf.truncate(len + read.as_ref().unwrap_or(&0));
        match read {
            Ok(read) => Ok(read > 0),
            Err(error) => Err(Error { offset: self.before + len as u64, kind: error.into() }),
        }
    }

    /// Returns the unconsumed buffered bytes and the underlying reader.
    pub(super) fn into_rest(mut self) -> (Vec<u8>, R) {
        self.buf.drain(..self.at);
        (self.buf, self.inner)
    }

    /// Bytes taken so far.
    pub(super) fn position(&self) -> u64 {
        self.before + self.at as u64
    }

    /// The checksum of everything taken so far.
    pub(super) fn checksum(&mut self) -> u64 {
        self.digest.update(&self.buf[self.hashed..self.at]);
        self.hashed = self.at;
        self.digest.finalize()
    }

    /// Returns an `Err` of this kind at the current position.
    pub(super) fn fail<T>(&self, kind: ErrorKind) -> RdbResult<T> {
        Err(Error { offset: self.position(), kind })
    }

    pub(super) fn corrupt<T>(&self, what: &'static str) -> RdbResult<T> {
        self.fail(ErrorKind::Corrupt(what))
    }

    /// Returns the unconsumed buffered bytes, reading more if there are none.
    fn available(&mut self) -> RdbResult<&[u8]> {
        if self.at == self.buf.len() {
            self.checksum();
            self.before += self.at as u64;
            (self.at, self.hashed) = (0, 0);
            self.buf.resize(CHUNK, 0);
            let read = read_some(&mut self.inner, &mut self.buf);
            self.buf.truncate(*read.as_ref().unwrap_or(&0));
            match read {
                Ok(0) => return self.fail(ErrorKind::Truncated),
                Ok(_) => {}
                Err(error) => return self.fail(error.into()),
            }
        }
        Ok(&self.buf[self.at..])
    }

    #[inline]
    pub(super) fn byte(&mut self) -> RdbResult<u8> {
        let byte = self.available()?[0];
        self.at += 1;
        Ok(byte)
    }

    pub(super) fn array<const N: usize>(&mut self) -> RdbResult<[u8; N]> {
        let mut out = [0; N];
        if let Some(whole) = self.buf.get(self.at..self.at + N) {
            out.copy_from_slice(whole);
            self.at += N;
            return Ok(out);
        }
        for byte in &mut out {
            *byte = self.byte()?;
        }
        Ok(out)
    }

    /// Reads `len` bytes into a new vector, which grows only as they arrive.
    pub(super) fn bytes(&mut self, len: u64) -> RdbResult<Vec<u8>> {
        if len > STRING_MAX {
            return self.fail(ErrorKind::TooLong(len));
        }
        if len >= LONG_FROM {
            return LongString::plain(len).read(self);
        }
        let mut out = Vec::with_capacity(len as usize);
        self.append_bytes(len, &mut out)?;
        Ok(out)
    }

    /// Appends the next `len` bytes to `out`.
    pub(super) fn append_bytes(&mut self, len: u64, out: &mut Vec<u8>) -> RdbResult<()> {
        let mut left = len as usize;
        while left > 0 {
            let part = self.available()?;
            let part = &part[..part.len().min(left)];
            out.extend_from_slice(part);
            left -= part.len();
            self.at += part.len();
        }
        Ok(())
    }

    /// Returns an estimate of the memory that all values so far take.
    fn decoded(&self) -> u64 {
        self.position() + self.expanded
    }

    /// Notes the start of a value.
    pub(super) fn begin_value(&mut self) {
        self.repaired = None;
        self.check = self.check.map(|check| CheckLimit { start: self.decoded(), is_partial: false, ..check });
    }

    /// Counts an element that is about to be read. Returns true if the caller only checks the data, and must now drop what it has built of
    /// the value, because that has reached its limit.
    #[inline]
    pub(super) fn begins_part(&mut self) -> bool {
        let Some(check) = self.check else { return false };
        self.expanded += ELEMENT_BYTES;
        let is_full = self.decoded() - check.start > check.bytes_max;
        if is_full {
            self.check = Some(CheckLimit { start: self.decoded(), is_partial: true, ..check });
        }
        is_full
    }

    /// True if a check has dropped something of the present value.
    pub(super) fn is_partial(&self) -> bool {
        self.check.is_some_and(|check| check.is_partial)
    }

    /// Reads the start of a string. A check reads one that exceeds its limit to the end, and gets `None`.
    pub(super) fn string_unless_dropped(&mut self) -> RdbResult<Option<StringStart>> {
        match (self.string_start()?, &mut self.check) {
            (StringStart::Long(long), Some(check)) if long.len > check.bytes_max => {
                check.is_partial = true;
                long.skip(self).map(|()| None)
            }
            (start, _) => Ok(Some(start)),
        }
    }

    /// Reads `len` bytes. Borrows them from the buffer if they are all there, and otherwise copies them into `scratch`.
    #[inline]
    fn bytes_in<'b>(&'b mut self, len: u64, scratch: &'b mut Vec<u8>) -> RdbResult<&'b [u8]> {
        let at = self.at;
        if len <= (self.buf.len() - at) as u64 {
            self.at += len as usize;
            return Ok(&self.buf[at..self.at]);
        }
        *scratch = self.bytes(len)?;
        Ok(scratch)
    }

    /// Reads a string, using `scratch` only if it cannot be borrowed from the buffer.
    #[inline]
    pub(super) fn string_in<'b>(&'b mut self, scratch: &'b mut Vec<u8>) -> RdbResult<&'b [u8]> {
        if let Length::Plain(len) = self.raw_length()? {
            return self.bytes_in(len, scratch);
        }
        // The one byte that was taken is still in the buffer.
        self.at -= 1;
        *scratch = self.string()?;
        Ok(scratch)
    }

    /// Returns the number of elements to reserve room for when a file announces `count`: only as many as the buffered
    /// bytes can hold, at `least` bytes each.
    pub(super) fn expected(&self, count: u64, least: usize) -> usize {
        ((self.buf.len() - self.at) / least).min(usize::try_from(count).unwrap_or(usize::MAX))
    }

    fn raw_length(&mut self) -> RdbResult<Length> {
        let first = self.byte()?;
        Ok(match (first >> 6, first) {
            (0, _) => Length::Plain(first.into()),
            (1, _) => Length::Plain(u64::from(first & 0x3F) << 8 | u64::from(self.byte()?)),
            (3, _) => Length::Special(first & 0x3F),
            (_, 0x80) => Length::Plain(u32::from_be_bytes(self.array()?).into()),
            (_, 0x81) => Length::Plain(u64::from_be_bytes(self.array()?)),
            _ => return self.corrupt("a length of unknown form"),
        })
    }

    /// Reads a number in RDB length encoding.
    pub(super) fn length(&mut self) -> RdbResult<u64> {
        match self.raw_length()? {
            Length::Plain(value) => Ok(value),
            Length::Special(_) => self.corrupt("a string where a length should be"),
        }
    }

    pub(super) fn text(&mut self) -> RdbResult<RdbString> {
        self.string_start().and_then(|start| self.rest_of(start))
    }

    /// Reads the rest of a string that has begun.
    pub(super) fn rest_of(&mut self, start: StringStart) -> RdbResult<RdbString> {
        match start {
            StringStart::Whole(string) => Ok(string),
            StringStart::Long(long) => long.read(self).map(RdbString::Bytes),
        }
    }

    fn string_start(&mut self) -> RdbResult<StringStart> {
        Ok(StringStart::Whole(match self.raw_length()? {
            Length::Plain(len @ LONG_FROM..=STRING_MAX) => {
                return Ok(StringStart::Long(LongString::plain(len)));
            }
            Length::Plain(len) => RdbString::Bytes(self.bytes(len)?),
            Length::Special(0) => RdbString::Int(i8::from_le_bytes(self.array()?).into()),
            Length::Special(1) => RdbString::Int(i16::from_le_bytes(self.array()?).into()),
            Length::Special(2) => RdbString::Int(i32::from_le_bytes(self.array()?).into()),
            Length::Special(3) => return self.compressed(),
            Length::Special(_) => return self.corrupt("a string of unknown form"),
        }))
    }

    fn compressed(&mut self) -> RdbResult<StringStart> {
        let offset = self.position();
        let (packed, len) = (self.length()?, self.length()?);
        if len.max(packed) > STRING_MAX {
            return self.fail(ErrorKind::TooLong(len.max(packed)));
        }
        self.expanded += len.saturating_sub(packed);
        if len >= LONG_FROM {
            return Ok(StringStart::Long(LongString::compressed(len, packed, offset)));
        }
        let text = lzf::decompress(&self.bytes(packed)?, len as usize);
        let text = text.ok_or(Error { offset, kind: ErrorKind::Corrupt(lzf::DAMAGED) })?;
        Ok(StringStart::Whole(RdbString::Bytes(text)))
    }

    /// Reads an RDB string and returns its decoded bytes.
    pub(super) fn string(&mut self) -> RdbResult<Vec<u8>> {
        Ok(self.text()?.into_bytes())
    }

    /// Reads a score that is stored as text, as in old sorted sets.
    pub(super) fn text_double(&mut self) -> RdbResult<f64> {
        let text = match self.byte()? {
            253 => return self.corrupt("a score that is not a number"),
            254 => return Ok(f64::INFINITY),
            255 => return Ok(f64::NEG_INFINITY),
            len => self.bytes(len.into())?,
        };
        match parse_f64(&text) {
            Some(score) => Ok(score),
            None => self.corrupt("a score that is not a number"),
        }
    }

    pub(super) fn double(&mut self) -> RdbResult<f64> {
        let score = f64::from_le_bytes(self.array()?);
        if score.is_nan() { self.corrupt("a score that is not a number") } else { Ok(score) }
    }

    /// Reads a time in milliseconds, stored as eight little-endian bytes.
    pub(super) fn millis(&mut self) -> RdbResult<i64> {
        Ok(i64::from_le_bytes(self.array()?))
    }

    /// Reads a stream id that is stored as two length-encoded numbers.
    pub(super) fn id(&mut self) -> RdbResult<StreamId> {
        Ok(StreamId::new(self.length()?, self.length()?))
    }

    /// Reads a stream id that is stored as sixteen big-endian bytes.
    pub(super) fn fixed_id(&mut self) -> RdbResult<StreamId> {
        let ms = u64::from_be_bytes(self.array()?);
        Ok(StreamId::new(ms, u64::from_be_bytes(self.array()?)))
    }
}

/// Returns the integer that `text` spells in canonical form, or `None`.
pub(super) fn as_number(text: &[u8]) -> Option<i64> {
    if text.len() <= 20 { parse_i64(text) } else { None }
}
