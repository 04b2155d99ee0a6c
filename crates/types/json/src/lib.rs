//! JSON documents: packed into one piece of memory, read and changed where they are, and found by path. No clock, no IO: the
//! same calls give the same documents everywhere.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod ancestors;
mod apply;
mod budget;
mod cbor;
mod change;
mod data_type;
mod equal;
mod float;
mod form;
mod legacy_rdb;
mod merge;
mod node;
mod number;
mod number_format;
mod packer;
mod parse;
pub mod path;
mod print;
mod rewrite;
mod utf8;
mod windows;

pub use budget::{JsonBudget, PathFailure};
pub use change::{Change, TooLarge};
pub use equal::{alike, same};
pub use float::Float;
pub use merge::merge;
pub use node::{Array, Kind, Node, Object, Place, View};
pub use number::Number;
pub use parse::ParseError;
pub use path::{Path, PathFinder};
pub use print::{Format, Printer, write_string};
pub use utf8::as_utf8;

/// Deepest nesting of arrays and objects: what a text may have, and what changes may make.
pub const NESTING_MAX: usize = 127;

/// Most bytes of a packed document.
pub const BYTES_MAX: usize = 1 << 30;

/// An owned JSON document in packed form.
#[derive(Clone, Debug)]
pub struct Document {
    /// One value: see `form`.
    bytes: Vec<u8>,
}

impl Document {
    /// Reads a text, and ignores what follows the first value, as Redis Stack does.
    pub fn parse(text: &[u8]) -> Result<Document, ParseError> {
        parse::read(text, None, false)
    }

    /// Reads a text that has nothing but blanks behind the value.
    pub fn parse_whole(text: &[u8]) -> Result<Document, ParseError> {
        parse::read(text, None, true)
    }

    /// As `parse_whole`, with all arrays of numbers rounded to floats of this type.
    pub fn parse_floats(text: &[u8], float: Float) -> Result<Document, ParseError> {
        parse::read(text, Some(float), true)
    }

    /// A document that `into_bytes` or `Node::packed` gave.
    pub fn from_bytes(bytes: Vec<u8>) -> Document {
        Document { bytes }
    }

    /// The packed form.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// The outermost value.
    #[inline]
    pub fn root(&self) -> Node<'_> {
        Node::root(&self.bytes)
    }

    /// Returns the capacity of the document's buffer, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Releases spare capacity.
    pub fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
    }
}

/// Packs a text, given in parts.
pub fn string(parts: &[&[u8]]) -> Vec<u8> {
    let text = parts.concat();
    let mut packed = Vec::with_capacity(text.len() + 5);
    form::write_string(&mut packed, &text);
    packed
}

impl Default for Document {
    /// The value `null`.
    fn default() -> Document {
        Document { bytes: vec![form::tag::NULL] }
    }
}
