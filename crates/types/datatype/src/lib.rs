//! The interface of the data types beyond Redis's core, and the code that these types share. A type implements
//! [`DataType`] and is listed in `store/src/extension/registry.rs`.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod alloc_size;
pub mod aof;
mod error;
pub mod half;
pub mod mover;
pub mod rdb;
pub mod text_part;

pub use error::{Error, ErrorKind};

use mover::Mover;
use rdb::{RdbRead, RdbResult, RdbSkip, RdbWrite, TypeFormat};
use std::fmt::Debug;

/// Bytes that count as one element in a value that has no elements, such as a string.
pub const BYTES_EACH: usize = 128;
/// Most elements in one part of a value that is written in parts.
pub const PART_ELEMENTS: usize = 1024;
/// Bytes after which such a part ends early.
pub const PART_BYTES: u64 = 64 * 1024;

/// A function that returns the new key of a link, or `None` to remove the link.
pub type LinkRenamer<'a> = dyn FnMut(&[u8]) -> Option<Box<[u8]>> + 'a;

/// A type of value, with everything that the server does to a key without knowing its commands.
///
/// The value is stored in its key's entry, and the largest type sets the size of all entries with collections. A large
/// struct therefore implements the trait for its `Box`.
pub trait DataType: Clone + Debug + Send + 'static {
    /// The value as readers borrow it. This is `Self`, or the content of the `Box`, unless the type can be read in
    /// place from packed bytes.
    type View: Debug + ?Sized;
    /// The position of the next part in `write_part` and `rewrite_part`. The default is the start.
    type Progress: Default + Send + Sync + 'static;

    /// The names of the type, each with its tag in RDB files. Most types have one.
    const FORMATS: &'static [TypeFormat];
    /// The reply of OBJECT ENCODING.
    const ENCODING: &'static str = "raw";
    /// True if `rewrite_part` builds a large value from many short commands. No type does that, and a restore from a backup
    /// sends each value of these types in one RESTORE.
    const REWRITES_IN_STEPS: bool = false;

    /// Borrows the value for reading.
    fn view(&self) -> &Self::View;

    /// Returns an exact copy.
    fn copy(value: &Self::View) -> Self;

    /// Returns the entry of `FORMATS` that this value has.
    fn format(_value: &Self::View) -> &'static TypeFormat {
        &Self::FORMATS[0]
    }

    /// Returns the length in elements, which estimates the work to copy, write or free the value.
    fn elements(&self) -> usize {
        self.memory() / BYTES_EACH
    }

    /// True if the value has lost its last element and its key must go. The loader leaves such keys out. Types that may
    /// be empty keep the default.
    fn is_exhausted(_value: &Self::View) -> bool {
        false
    }

    /// Returns the bytes that the value takes on the heap.
    fn memory(&self) -> usize;

    /// Tells the value its key, whenever it is stored. For types whose layout in files has the key.
    fn set_key(&mut self, _key: &[u8]) {}

    /// Calls `visit` with the name and text of each label by which `Txn::visit_labelled` finds the key. A handler changes labels
    /// only through `Txn::relabel`.
    fn labels(_value: &Self::View, _visit: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Calls `visit` with each key that the value is linked with. A link holds only while both values name each other, so it
    /// ends when either key is removed. RENAME keeps it, and a COPY has none.
    fn links(_value: &Self::View, _visit: &mut dyn FnMut(&[u8])) {}

    /// Replaces the key of each link with what `rename` returns for it. With `None` the link is removed.
    fn relink(&mut self, _rename: &mut LinkRenamer<'_>) {}

    /// Releases spare capacity before the value is stored.
    fn shrink_to_fit(&mut self) {}

    /// Passes the allocations of the part at `cursor` to `mover`, and returns the next cursor if there is one. The first
    /// cursor is 0. The value may change between two calls, so any cursor must be valid.
    fn defragment(&mut self, _cursor: u64, _mover: &mut Mover) -> Option<u64> {
        None
    }

    /// Calls `prefetch` with the bytes that a command on these elements is about to read.
    fn prefetch(_value: &Self::View, _elements: &[&[u8]], _prefetch: impl Fn(&u8) + Copy) {}

    /// Reads and validates a value in one of `FORMATS`. For a module type, `version` is one that the format lists, and
    /// the caller reads the module's id and the end mark.
    ///
    /// # Errors
    /// When the input ends, or describes a value that no commands could have built. The input may come from a client.
    fn read(input: &mut impl RdbRead, format: &TypeFormat, version: u64) -> RdbResult<Self>;

    /// Skips a value that has a type byte of its own, so that another thread can decode it. With `None`, the thread that
    /// reads the file decodes it.
    fn skip<S: RdbSkip>(_input: &mut S) -> Option<Result<(), S::Error>> {
        None
    }

    /// Writes the whole value. For a module type, the caller writes the module's id and the end mark.
    ///
    /// # Errors
    /// When the output fails.
    fn write(value: &Self::View, out: &mut impl RdbWrite) -> RdbResult<()>;

    /// Writes the next part of the value, about `PART_BYTES`, so that a snapshot holds its lock only briefly. Returns
    /// true if there is more. The value does not change between two parts.
    ///
    /// # Errors
    /// When the output fails.
    fn write_part(
        value: &Self::View,
        out: &mut impl RdbWrite,
        _progress: &mut Self::Progress,
    ) -> RdbResult<bool> {
        Self::write(value, out).map(|()| false)
    }

    /// Returns the value that DUMP and MIGRATE write, if Redis changes it first. Files, replicas and slot migrations get
    /// the exact value.
    fn for_dump(_value: &Self::View) -> Option<Self> {
        None
    }

    /// Appends the next part of the commands that rebuild the value in an AOF rewrite, and returns whether there is
    /// more. With `None`, the value is written as one RESTORE.
    fn rewrite_part(
        _value: &Self::View,
        _key: &[u8],
        _out: &mut Vec<u8>,
        _progress: &mut Self::Progress,
    ) -> Option<bool> {
        None
    }

    /// Calls `visit` with each term of the value's digest and returns true. Equal values must have equal terms, in any
    /// order. With false, the serialized value is the only term.
    fn digest(_value: &Self::View, _visit: &mut dyn FnMut(&[&[u8]])) -> bool {
        false
    }
}
