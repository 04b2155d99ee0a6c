//! The pause and the errors that a failover causes. The end-to-end harness measures them, because it has the faults and the checker.

use super::options::BenchOptions;
use super::process::{build, output};
use super::report::MarkdownTable;
use super::server::Contender;
use anyhow::Result;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Builds the harness, and returns its path.
pub(super) fn harness() -> Result<PathBuf> {
    // With the whole workspace, cargo chooses the features of the tests' build and reuses that.
    build(&["--workspace", "--bin", "redoubt-e2e"], "debug/redoubt-e2e")
}

/// Measures all faults, or only those that take little time.
pub(super) fn table(options: &BenchOptions, ours: &Contender, is_brief: bool) -> Result<MarkdownTable> {
    let mut command = Command::new(harness()?);
    command.args(["failover", "--rounds", &options.rounds.to_string(), "--server"]).arg(&ours.program);
    Ok(MarkdownTable::from_text(&output(
        command.args(is_brief.then_some("--brief")).stderr(Stdio::inherit()),
    )?))
}
