//! A call of a script or function, and the ways in which it fails.

use crate::host::AbortReason;

/// The input of one run of a script or function: code, keys and arguments.
#[derive(Clone, Copy, Debug)]
pub struct ScriptCall<'c> {
    /// The script; none for a function.
    pub body: Option<&'c [u8]>,
    /// Its hash, in lower case, or the name of the function.
    pub name: &'c str,
    /// Values of KEYS.
    pub keys: &'c [&'c [u8]],
    /// Values of ARGV.
    pub args: &'c [&'c [u8]],
}

/// Reason why a script returned no result: an error for the client, or an abort or a suspension by the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScriptError {
    /// The error for the client.
    Error(String),
    /// The host has ended it. The interpreter is not to be used again.
    Ended(AbortReason),
    /// The host has suspended it. The interpreter serves nothing else until `Engine::resume` has run it to its end.
    Suspended,
}
