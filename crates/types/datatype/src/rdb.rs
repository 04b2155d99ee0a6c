//! The RDB format as a data type sees it. A module's value begins with the id of its type, and each number, double and
//! string in it has a mark before it.

use crate::error::{Error, ErrorKind};
use std::borrow::Cow;

/// Result of reading or writing RDB data. An error has the byte offset.
pub type RdbResult<T> = Result<T, Error>;

/// Marks before the fields of a module's value, and behind the last one.
#[expect(missing_docs, reason = "each is named for what follows it")]
pub mod mark {
    pub const END: u64 = 0;
    pub const SIGNED: u64 = 1;
    pub const UNSIGNED: u64 = 2;
    pub const DOUBLE: u64 = 4;
    pub const STRING: u64 = 5;
}

/// The name of a data type and its tag in RDB files.
#[derive(Debug, PartialEq, Eq)]
pub struct TypeFormat {
    /// The reply of TYPE. The name of a module type has nine characters, and is part of its id in files.
    pub name: &'static str,
    /// The tag before its values.
    pub tag: RdbTag,
}

/// The tag that identifies the type of a value in an RDB file.
#[derive(Debug, PartialEq, Eq)]
pub enum RdbTag {
    /// A module type with the encoding versions that can be read. The first one is written.
    Module(&'static [u64]),
    /// A type that is built into Redis, with its type byte.
    Byte(u8),
}

impl TypeFormat {
    /// Describes a module type. The first of `versions` is written, and all are read.
    pub const fn module(name: &'static str, versions: &'static [u64]) -> TypeFormat {
        assert!(name.len() == 9 && !versions.is_empty());
        TypeFormat { name, tag: RdbTag::Module(versions) }
    }
}

/// One field of a module type's value in an RDB file.
#[expect(missing_docs, reason = "the types of fields")]
pub enum Field<'a> {
    Number(u64),
    Double(f64),
    Text(Cow<'a, [u8]>),
}

/// Converts the error text of `result` to a `Corrupt` error at `offset`, where the damaged encoding begins.
pub fn located<T>(offset: u64, result: Result<T, &'static str>) -> RdbResult<T> {
    result.map_err(|what| Error { offset, kind: ErrorKind::Corrupt(what) })
}

/// A source of RDB data. Every read fails if the input ends or has something else at this position.
pub trait RdbRead {
    /// Returns the offset of the next byte.
    fn position(&self) -> u64;

    /// Reads a number in length encoding, without a mark.
    fn length(&mut self) -> RdbResult<u64>;

    /// Reads `N` bytes as they are.
    fn array<const N: usize>(&mut self) -> RdbResult<[u8; N]>;

    /// Reads a string without a mark.
    fn string(&mut self) -> RdbResult<Vec<u8>>;

    /// Records that the value had a defect which was repaired. The loader logs it with the key.
    fn note_repair(&mut self, defect: &'static str);

    /// Returns a `Corrupt` error at the current position.
    fn corrupt<T>(&self, what: &'static str) -> RdbResult<T> {
        located(self.position(), Err(what))
    }

    /// Reads a module's integer field.
    fn number(&mut self) -> RdbResult<u64> {
        expect_mark(self, &[mark::UNSIGNED, mark::SIGNED])?;
        self.length()
    }

    /// Reads a module's integer field and converts it to `T`. Fails if it does not fit.
    fn narrow<T: TryFrom<u64>>(&mut self) -> RdbResult<T> {
        T::try_from(self.number()?).or_else(|_| self.corrupt("a number out of range"))
    }

    /// Reads a module's double field.
    fn float(&mut self) -> RdbResult<f64> {
        expect_mark(self, &[mark::DOUBLE])?;
        Ok(f64::from_le_bytes(self.array()?))
    }

    /// Reads a module's string field.
    fn text(&mut self) -> RdbResult<Vec<u8>> {
        expect_mark(self, &[mark::STRING])?;
        self.string()
    }

    /// Reads a module's string field without having all of it in memory. `read` gets its length, and a function that appends the next
    /// piece to a buffer and returns false at the end.
    fn text_in_pieces<T>(
        &mut self,
        read: impl FnOnce(usize, &mut dyn FnMut(&mut Vec<u8>) -> bool) -> T,
    ) -> RdbResult<T> {
        self.text().map(|text| read(text.len(), &mut one_piece(text)))
    }

    /// Call this before each element of a type that has a type byte of its own. It returns true if the caller only checks the data, and
    /// the value so far is large: the type then forgets the elements that it has read.
    fn begins_part(&mut self) -> bool {
        false
    }
}

/// Returns a function that hands out a text as its only piece, for the reader of `RdbRead::text_in_pieces`.
pub fn one_piece(text: Vec<u8>) -> impl FnMut(&mut Vec<u8>) -> bool {
    let mut text = Some(text);
    move |out| {
        let Some(mut text) = text.take() else { return false };
        if out.is_empty() {
            *out = text
        } else {
            out.append(&mut text)
        }
        true
    }
}

fn expect_mark(input: &mut (impl RdbRead + ?Sized), marks: &[u64]) -> RdbResult<()> {
    let mark = input.length()?;
    if marks.contains(&mark) { Ok(()) } else { input.corrupt("a module field of an unexpected type") }
}

/// A cursor that passes over RDB data without decoding it.
pub trait RdbSkip {
    /// The reason why the cursor cannot go on.
    type Error;

    /// Reads a number in length encoding.
    fn length(&mut self) -> Result<u64, Self::Error>;

    /// Skips `len` bytes.
    fn skip(&mut self, len: u64) -> Result<(), Self::Error>;

    /// Skips a string.
    fn string(&mut self) -> Result<(), Self::Error>;
}

/// A sink for RDB data.
pub trait RdbWrite {
    /// Returns the number of bytes written so far.
    fn position(&self) -> u64;

    /// Writes a number in length encoding, without a mark.
    fn length(&mut self, value: u64);

    /// Writes bytes as they are.
    fn raw(&mut self, bytes: &[u8]) -> RdbResult<()>;

    /// Writes a string without a mark, compressed if that pays.
    fn string(&mut self, text: &[u8]) -> RdbResult<()>;

    /// Compresses a piece of a string and appends it to `pieces`. Returns false if compression is off.
    fn compress_piece(&mut self, piece: &[u8], pieces: &mut Vec<u8>) -> bool;

    /// Writes the header of a string of `len` bytes that takes `compressed` bytes.
    fn compressed_head(&mut self, compressed: usize, len: usize);

    /// Writes a field of a module's value with its mark.
    fn field(&mut self, field: &Field<'_>) -> RdbResult<()> {
        match field {
            Field::Number(number) => {
                self.length(mark::UNSIGNED);
                self.length(*number);
                Ok(())
            }
            Field::Double(number) => {
                self.length(mark::DOUBLE);
                self.raw(&number.to_le_bytes())
            }
            Field::Text(text) => {
                self.length(mark::STRING);
                self.string(text)
            }
        }
    }
}
