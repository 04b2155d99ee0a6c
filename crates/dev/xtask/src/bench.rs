//! `cargo xtask bench`: builds the program in `benches/servers` and runs it.

use crate::needs::installed_variables;
use crate::process::{cargo, in_workspace, run as run_program, target_dir};
use anyhow::Result;

/// Hands its arguments to that program, which is optimized because some of the load comes from it.
///
/// # Errors
/// When a program is missing or a server fails.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    run_program(cargo().args(["build", "--release", "--package", "redoubt-bench"]))?;
    run_program(
        in_workspace(target_dir().join("release/redoubt-bench")).envs(installed_variables()).args(arguments),
    )
}
