//! The Debian package. `deploy/debian/build.sh` says what is in it.

use super::program::Program;
use super::{run_tool, third_party};
use crate::process::root;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// Writes `redoubt_<version>_<machine>.deb`.
///
/// # Errors
/// When dpkg-deb is missing.
pub(super) fn pack(program: &Program, out: &Path) -> Result<()> {
    run_tool(
        Command::new(root().join("deploy/debian/build.sh")).arg(&program.path).arg(out).arg(third_party()),
    )
}
