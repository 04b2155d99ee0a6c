//! Programs in JavaScript and Python that use the server by its clients' libraries.

use crate::needs;
use std::path::Path;
use std::process::{Command, Stdio};

/// Requires Node.js with the client libraries, and returns its command without arguments.
pub fn node_interpreter() -> Option<Command> {
    let mut command = Command::new(needs::variable("REDOUBT_NODE")?);
    command.env("NODE_PATH", needs::variable("REDOUBT_NODE_MODULES")?);
    Some(command)
}

/// Requires Python with the client libraries, and returns its command without arguments.
pub fn python_interpreter() -> Option<Command> {
    needs::variable("REDOUBT_PYTHON").map(Command::new)
}

/// Returns the command for a program of `tests/node`, without its arguments.
pub fn node(script: &str) -> Option<Command> {
    let mut command = node_interpreter()?;
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("node").join(script)).stdout(Stdio::piped());
    Some(command)
}

/// Returns the command for a program of `tests/python`, without its arguments.
pub fn python(script: &str) -> Option<Command> {
    let mut command = python_interpreter()?;
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("python").join(script));
    Some(command)
}
