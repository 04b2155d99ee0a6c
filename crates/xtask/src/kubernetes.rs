//! `cargo xtask test-kubernetes`: builds the servers and installs the programs for the scenarios in `tests/kubernetes`.

use crate::e2e;
use crate::needs::SetUp;
use crate::process::{cargo, output, root, run as run_program, target_dir};
use anyhow::Result;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The commit of the released version.
const RELEASED: &str = "0a1f7cc8";

/// Hands its arguments to the scenarios.
///
/// # Errors
/// When one of them fails.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let set_up = SetUp::all();
    set_up.install()?;
    let mut scenarios = cargo();
    scenarios.envs(set_up.variables()).args(["run", "--quiet", "--package", "redoubt-kubernetes", "--"]);
    if !arguments.iter().any(|argument| argument == "--server") {
        scenarios.args(["--server", &e2e::build(true)?]);
    }
    // Each option has one value, and the other words name scenarios.
    let names_some = arguments.len() > 2 * arguments.iter().filter(|word| word.starts_with("--")).count();
    if !names_some || arguments.iter().any(|argument| argument == "upgrade") {
        scenarios.arg("--released").arg(released()?);
    }
    run_program(scenarios.args(arguments))
}

/// Returns a folder with the sources and the server of the released version. `REDOUBT_RELEASED` saves building that.
fn released() -> Result<PathBuf> {
    let (folder, archive) = (target_dir().join(RELEASED), target_dir().join("released.tar"));
    let server = folder.join("redoubt-server");
    if server.exists() {
        return Ok(folder);
    }
    fs::create_dir_all(&folder)?;
    output(Command::new("git").current_dir(root()).args(["archive", RELEASED, "--output"]).arg(&archive))?;
    output(Command::new("tar").arg("-xf").arg(&archive).current_dir(&folder))?;
    fs::remove_file(archive)?;
    if let Some(given) = std::env::var_os("REDOUBT_RELEASED") {
        fs::copy(given, server)?;
    } else {
        run_program(cargo().current_dir(&folder).args([
            "build",
            "--release",
            "--locked",
            "--target-dir",
            "target",
        ]))?;
        fs::rename(folder.join("target/release/redoubt-server"), server)?;
        fs::remove_dir_all(folder.join("target"))?;
    }
    Ok(folder)
}
