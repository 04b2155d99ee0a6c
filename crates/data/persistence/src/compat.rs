//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::aof::FileKind;

/// The name of [`FileKind`] in earlier versions.
#[deprecated(note = "it is called `FileKind` now")]
pub type Kind = FileKind;
