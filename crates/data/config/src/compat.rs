//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::value::ValueKind;

/// The name of [`ValueKind`] in earlier versions.
#[deprecated(note = "it is called `ValueKind` now")]
pub type Kind = ValueKind;
