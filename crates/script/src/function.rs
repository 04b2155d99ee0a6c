//! A function that a library has registered.

use crate::shebang::ScriptFlags;
use mlua::Function;

/// A function as FUNCTION LIST shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionInfo {
    /// Name used with FCALL.
    pub name: String,
    /// Description given by the library.
    pub description: Option<String>,
    /// Flags such as `no-writes`.
    pub flags: ScriptFlags,
}

/// A function that a library has registered.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredFunction {
    pub(crate) info: FunctionInfo,
    pub(crate) callback: Function,
}
