//! Changes that can be applied to the values of a document.

use crate::Document;
use crate::node::Node;
use crate::number::Number;
use crate::packer::write_number;
use std::borrow::Cow;

/// A change to one value of a JSON document, such as replacing or removing it. New values are packed as by
/// `Document::into_bytes`.
#[derive(Clone, Debug)]
pub enum Change<'v> {
    /// Nothing.
    Keep,
    /// A number takes its place.
    Number(Number),
    /// A packed value takes its place.
    Put(Cow<'v, [u8]>),
    /// Removes the value. The root cannot be removed.
    Remove,
    /// Elements of an array go, and packed values come to where they were.
    Splice {
        /// The first that goes, or the length.
        from: usize,
        /// Number of those that go.
        removed: usize,
        /// Elements to insert.
        added: &'v [Document],
    },
    /// An object gets a member whose name it does not have yet.
    Member(&'v [u8], Cow<'v, [u8]>),
}

impl Change<'_> {
    /// Returns the bytes of the values that it puts into a document.
    pub fn added_bytes(&self) -> usize {
        match self {
            Change::Keep | Change::Number(_) | Change::Remove => 0,
            Change::Put(value) => value.len(),
            Change::Splice { added, .. } => added.iter().map(|value| value.bytes.len()).sum(),
            Change::Member(name, value) => name.len() + value.len(),
        }
    }
}

/// Error: a change would make a JSON document too large or too deeply nested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// The document would exceed `BYTES_MAX`.
    #[error("the document would be too large")]
    Bytes,
    /// The document would be nested deeper than `NESTING_MAX`.
    #[error("recursion limit exceeded")]
    Nesting,
}

/// True if the number has the same packed size as this value, so that it can be overwritten in place.
pub(crate) fn has_room(node: Node<'_>, number: Number) -> bool {
    match node.place.lane {
        Some(lane) => lane.has(number),
        None if node.number().is_some() => {
            let mut packed = Vec::with_capacity(9);
            write_number(&mut packed, number);
            packed.len() == node.size()
        }
        None => false,
    }
}
