//! `cargo xtask torture`: builds the server and the harness, and runs them.

use crate::needs::{self, SetUp};
use crate::process::{build_own, cargo, run as run_program, target_dir};
use anyhow::Result;
use std::path::PathBuf;

/// Hands its arguments to the harness. `--release` builds the server with optimisations, `--server PATH` takes that program.
///
/// # Errors
/// When something was violated.
pub(crate) fn torture(mut arguments: Vec<String>) -> Result<()> {
    let has = |flag| arguments.iter().any(|argument| argument.split('=').next() == Some(flag));
    let mut harness = build_own("redoubt-e2e")?;
    harness.arg("torture");
    if !has("--help") && !has("-h") {
        if !has("--server") {
            harness.arg("--server").arg(build(has("--release"))?);
        }
        SetUp::libraries().install()?;
    }
    arguments.retain(|argument| argument != "--release");
    run_program(harness.envs(needs::installed_variables()).args(arguments))
}

/// Builds the server, and returns its path.
///
/// # Errors
/// When it cannot be built.
pub(crate) fn build(release: bool) -> Result<PathBuf> {
    let profile: &[&str] = if release { &["--release"] } else { &[] };
    run_program(
        cargo().args(["build", "--package", "redoubt-daemon", "--bin", "redoubt-server"]).args(profile),
    )?;
    Ok(target_dir().join(if release { "release" } else { "debug" }).join("redoubt-server"))
}
