//! `cargo xtask test-kubernetes`: builds the servers and installs the programs for the scenarios in `tests/kubernetes`.

use crate::e2e;
use crate::needs::SetUp;
use crate::process::{build_own, run as run_program};
use anyhow::Result;
use clap::Args;
use std::num::NonZero;
use std::path::PathBuf;

/// Options of `cargo xtask test-kubernetes`.
#[derive(Args)]
pub(crate) struct ScenarioOptions {
    /// Uses this cluster instead of starting one
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// The shell command that gives the nodes of that cluster an image. The path of its archive is appended
    #[arg(long, value_name = "COMMAND")]
    load: Option<String>,
    /// Tests this program instead of building one
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Scenarios that run at the same time
    #[arg(long, default_value = "1")]
    jobs: NonZero<usize>,
    /// The scenarios to run, instead of all
    scenarios: Vec<String>,
}

/// Runs the scenarios.
///
/// # Errors
/// When one of them fails.
pub(crate) fn run(options: ScenarioOptions) -> Result<()> {
    SetUp::all().install()?;
    let mut command = build_own("redoubt-kubernetes")?;
    command.envs(crate::needs::variables()).args(["--jobs", &options.jobs.to_string()]);
    command.arg("--server").arg(options.server.map_or_else(|| e2e::build(true), Ok)?);
    if let Some(file) = options.kubeconfig {
        command.arg("--kubeconfig").arg(file);
    }
    if let Some(load) = options.load {
        command.arg("--load").arg(load);
    }
    if options.scenarios.is_empty() || options.scenarios.iter().any(|name| name == "upgrade") {
        command.arg("--released").arg(crate::needs::released_folder());
    }
    run_program(command.args(options.scenarios))
}
