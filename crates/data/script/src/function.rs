//! A function that a library has registered.

use crate::shebang::ScriptFlags;

/// The name, description and flags of a library's function, as FUNCTION LIST shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionInfo {
    /// Name used with FCALL.
    pub name: String,
    /// Description given by the library.
    pub description: Option<String>,
    /// Flags such as `no-writes`.
    pub flags: ScriptFlags,
}
