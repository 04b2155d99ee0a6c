//! A file in parts for several threads: keys whose values are still as in the file, in blocks, and the other records.

use super::input::RdbInput;
use super::read_file::{Reader, Record};
use super::read_value::ValueReader;
use super::split::{SplitError, plain, split};
use crate::Error;
use redoubt_store::{EncodingLimits, Value};
use std::io::Read;
use std::ops::Range;

/// A piece of an RDB file for parallel loading: a record, an undecoded key or a block of bytes.
#[derive(Debug)]
pub enum Part {
    /// Anything but a key; or a key that was read on the way, because it is long.
    Record(Record),
    /// A key of the block that will follow, which its number finds.
    Key(RawKey),
    /// The bytes of the keys since the block before.
    Block(Block),
}

/// A block of an RDB file that holds undecoded keys.
#[derive(Debug)]
pub struct Block {
    bytes: Vec<u8>,
    /// Offset of the bytes in the file.
    offset: u64,
    /// Keys that are written otherwise than they are.
    written: Vec<u8>,
}

/// A key in a block of an RDB file, with its value still encoded.
#[derive(Clone, Debug)]
pub struct RawKey {
    /// Its database.
    pub db: u64,
    /// Expiry time, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// Seconds since it was used.
    pub idle_s: Option<u64>,
    /// The LFU counter, as OBJECT FREQ shows it.
    pub frequency: Option<u8>,
    kind: u8,
    /// In `Block::bytes`, or in `Block::written`.
    key: Range<u32>,
    decoded: bool,
    value: Range<u32>,
}

/// The value of a `RawKey`: a string borrowed from the block, or a decoded value.
#[derive(Debug)]
pub enum RawValue<'b> {
    /// A string, with digits where it is a number.
    Text(&'b [u8]),
    /// Anything else, with the defect that it had in the file, if it was repaired.
    Value(Value, Option<&'static str>),
}

fn range(span: &Range<u32>) -> Range<usize> {
    span.start as usize..span.end as usize
}

fn narrow(span: Range<usize>) -> Range<u32> {
    // A block is far smaller than 4 GiB.
    span.start as u32..span.end as u32
}

impl RawKey {
    /// Returns the key's name.
    pub fn name<'b>(&self, block: &'b Block) -> &'b [u8] {
        let bytes = if self.decoded { &block.written } else { &block.bytes };
        &bytes[range(&self.key)]
    }

    /// Returns the offset of the value in the file.
    pub fn offset(&self, block: &Block) -> u64 {
        block.offset + u64::from(self.value.start)
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// When it is damaged, or of a type that is not known; `ErrorKind::Empty` where a collection has no elements.
    pub fn value<'b>(&self, block: &'b Block, limits: &EncodingLimits) -> Result<RawValue<'b>, Error> {
        let bytes = &block.bytes[range(&self.value)];
        if self.kind == super::kind::STRING
            && let Some(text) = plain(bytes)
        {
            return Ok(RawValue::Text(text));
        }
        let mut input = RdbInput::within(bytes, self.offset(block));
        let value = ValueReader { input: &mut input, limits }.value(self.kind)?;
        Ok(RawValue::Value(value, input.repaired))
    }
}

impl<R: Read> Reader<R> {
    /// Reads the next part of the file. Returns `None` after `Record::End` or an error.
    ///
    /// # Errors
    /// When the file is damaged. Values of keys are not looked into.
    pub fn next_part(&mut self) -> Option<Result<Part, Error>> {
        if self.done {
            return None;
        }
        let part = self.part();
        self.done = matches!(part, Err(_) | Ok(Part::Record(Record::End)));
        Some(part)
    }

    /// Returns the name of the key that was found last, whose block has not been handed out yet.
    pub fn name_of(&self, key: &RawKey) -> &[u8] {
        self.name_at(&key.key, key.decoded)
    }

    fn name_at(&self, span: &Range<u32>, decoded: bool) -> &[u8] {
        let bytes = if decoded { &self.written } else { self.input.buffered() };
        &bytes[range(span)]
    }

    fn part(&mut self) -> Result<Part, Error> {
        loop {
            match split(self.input.buffered(), self.input.at(), self.dialect) {
                Ok(spans) => {
                    let (key, decoded) = match self.key_span(spans.key) {
                        // What stands before a mistake goes before it.
                        Err(_) if self.unsent => return Ok(Part::Block(self.block())),
                        named => named?,
                    };
                    self.input.take_to(spans.value.end);
                    if !self.arriving.is_empty() && self.is_unfinished(self.name_at(&key, decoded)) {
                        self.unfinished += 1;
                        continue;
                    }
                    self.unsent = true;
                    return Ok(Part::Key(RawKey {
                        db: self.db,
                        expire_ms: spans.expire_ms,
                        idle_s: spans.idle_s,
                        frequency: spans.frequency,
                        kind: spans.kind,
                        key,
                        decoded,
                        value: narrow(spans.value),
                    }));
                }
                // What keys refer to goes before anything moves.
                Err(_) if self.unsent => return Ok(Part::Block(self.block())),
                Err(SplitError::Short) if self.input.refill()? => {}
                // At the end of the file, or of what a block can be; or no key.
                Err(_) => return self.record().map(Part::Record),
            }
        }
    }

    /// Returns the range of a key's name, and true if the range is in the buffer of decoded names.
    fn key_span(&mut self, span: Range<usize>) -> Result<(Range<u32>, bool), Error> {
        let string = &self.input.buffered()[span.clone()];
        match plain(string) {
            Some(name) => Ok((narrow(span.end - name.len()..span.end), false)),
            None => {
                let offset = self.input.position() + (span.start - self.input.at()) as u64;
                let name = RdbInput::within(string, offset).string()?;
                let start = self.written.len();
                self.written.extend_from_slice(&name);
                Ok((narrow(start..self.written.len()), true))
            }
        }
    }

    fn block(&mut self) -> Block {
        self.unsent = false;
        let (bytes, offset) = self.input.hand_over();
        Block { bytes, offset, written: std::mem::take(&mut self.written) }
    }

    /// Returns the bytes read past the file's last record, and the underlying reader.
    pub fn into_rest(self) -> (Vec<u8>, R) {
        self.input.into_rest()
    }
}
