//! Running other programs, and where the workspace keeps things.

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde_json::Value;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The folder of the workspace's Cargo.toml.
pub(crate) fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(3).expect("xtask is in crates/dev/xtask").into()
}

/// The folder cargo builds into.
pub(crate) fn target_dir() -> PathBuf {
    let dir = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    root().join(dir)
}

/// The folder of the reference servers.
pub(crate) fn peers_dir() -> PathBuf {
    std::env::var_os("REDOUBT_PEERS").map_or_else(|| target_dir().join("peers"), PathBuf::from)
}

/// Returns the program that `REDOUBT_SERVER` names, or the server of the tests' build.
pub(crate) fn server_under_test() -> PathBuf {
    let named = std::env::var_os("REDOUBT_SERVER").map(|path| root().join(path));
    named.unwrap_or_else(|| target_dir().join("debug/redoubt-server"))
}

/// The cargo that started this program.
pub(crate) fn cargo() -> Command {
    in_workspace(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// A command of cargo for the whole workspace. All of them name the same packages: with others, cargo would choose other features for the
/// dependencies, and compile them again.
pub(crate) fn whole(subcommand: &str) -> Command {
    let mut command = cargo();
    command.args([subcommand, "--workspace"]);
    command
}

/// Returns a command that runs in the workspace's folder, and may itself run cargo.
pub(crate) fn in_workspace(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    // `cargo run` describes this package to us. Build scripts of others look at the same variables: with them, and then without them again,
    // cargo would compile ring and all that needs it, the server too.
    let ours = ["CARGO_PKG_", "CARGO_MANIFEST_"];
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| ours.iter().any(|prefix| name.starts_with(prefix))) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns Cargo's description of each package of the workspace in `folder`.
///
/// # Errors
/// When a manifest cannot be read.
pub(crate) fn packages(folder: &Path) -> Result<Vec<Value>> {
    let text = output(cargo().current_dir(folder).args(["metadata", "--format-version", "1", "--no-deps"]))?;
    Ok(serde_json::from_value(serde_json::from_str::<Value>(&text)?["packages"].take())?)
}

/// Builds a program of the workspace and returns the command that runs it. It is built with the features that the tests have: with others, cargo would compile what it
/// needs a second time.
///
/// # Errors
/// When it cannot be built.
pub(crate) fn build_own(program: &str) -> Result<Command> {
    run(whole("build").args(["--quiet", "--bin", program]))?;
    Ok(in_workspace(target_dir().join("debug").join(program)))
}

/// Runs a command with our stdout and stderr.
///
/// # Errors
/// When it cannot be started or fails.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let shown = show(command);
    eprintln!("+ {shown}");
    let start = Instant::now();
    let status = command.status().with_context(|| format!("starting {shown}"))?;
    ensure!(status.success(), "{shown}: {status}");
    let seconds = start.elapsed().as_secs();
    if seconds > 0 {
        eprintln!("  took {seconds} s");
    }
    Ok(())
}

/// Runs a command and returns what it wrote to stdout.
///
/// # Errors
/// When it cannot be started or fails; the message holds its stderr.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let shown = show(command);
    let output = command.output().with_context(|| format!("starting {shown}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{shown}: {}\n{stderr}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The program of that name in PATH.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|path| path.is_file())
}

pub(crate) fn show(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Returns the processor time of all child processes that have been waited for, with that of their own children.
///
/// # Errors
/// When the system does not say.
pub(crate) fn processor_time_of_children() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok(Duration::from_micros((usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs()))
}
