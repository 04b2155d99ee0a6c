//! A function that a library has registered.

use crate::shebang::ScriptFlags;
use mlua::Function;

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

/// A function that a library has registered: its name, description and flags, and the Lua callback that FCALL runs.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredFunction {
    pub(crate) info: FunctionInfo,
    pub(crate) callback: Function,
}
