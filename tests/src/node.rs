//! Programs in JavaScript and Python that use the server by its clients' libraries.

use std::path::Path;
use std::process::{Command, Stdio};

/// A program of `tests/node`, without its arguments. None where there is no Node.js.
pub fn node(script: &str) -> Option<Command> {
    let (Some(node), Some(modules)) =
        (std::env::var_os("REDOUBT_NODE"), std::env::var_os("REDOUBT_NODE_MODULES"))
    else {
        eprintln!(
            "skipped: REDOUBT_NODE is not set; `cargo xtask test` sets it where there are node and npm"
        );
        return None;
    };
    let mut command = Command::new(node);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("node").join(script));
    command.env("NODE_PATH", modules).stdout(Stdio::piped());
    Some(command)
}

/// A program of `tests/python`, without its arguments. None where the tests have no Python.
pub fn python(script: &str) -> Option<Command> {
    let Some(python) = std::env::var_os("REDOUBT_PYTHON") else {
        eprintln!("skipped: REDOUBT_PYTHON is not set; `cargo xtask test` sets it");
        return None;
    };
    let mut command = Command::new(python);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("python").join(script));
    Some(command)
}
