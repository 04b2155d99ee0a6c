//! The pages of the manual, and what their code blocks do when somebody follows them.

mod block;
mod elsewhere;
mod shell;

pub use block::{CodeBlock, blocks, files_below, pages};
pub use shell::PageRunner;

use std::path::{Path, PathBuf};

/// The folder of the workspace's Cargo.toml.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("this package is in a folder of the workspace")
        .into()
}
