//! Running other programs.

use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Runs a command and returns what it wrote to stdout. An error holds its stderr.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the program of that name in PATH.
pub(super) fn find_program(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(name)).find(|path| path.is_file())
}

/// Returns the folder that cargo builds into.
pub(super) fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from)
}

/// Runs `cargo build` with these arguments, and returns the path of `program` below the target folder.
pub(super) fn build(arguments: &[&str], program: &str) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    output(Command::new(cargo).arg("build").args(arguments).stderr(Stdio::inherit()))?;
    Ok(std::path::absolute(target_dir().join(program))?)
}

/// Restricts the main thread, and the threads and programs that it starts from now on, to these cores.
pub(super) fn pin(cores: &str) -> Result<()> {
    output(Command::new("taskset").args(["-cp", cores, &std::process::id().to_string()])).map(drop)
}
