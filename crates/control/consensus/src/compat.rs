//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::codec::RecordKind;

/// The name of [`RecordKind`] in earlier versions.
#[deprecated(note = "it is called `RecordKind` now")]
pub type Kind = RecordKind;
