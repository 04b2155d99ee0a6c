//! Builds the released server from this repository's history, for the tests of upgrades.

use crate::process::{cargo, output, root, target_dir};
use anyhow::{Context, Result};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The name of the server in its folder.
pub(super) const SERVER: &str = "redoubt-server";

fn git(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root()).args(arguments);
    command
}

/// True if the history has this commit. A shallow clone or a source archive has not.
pub(super) fn is_in_history(commit: &str) -> bool {
    output(&mut git(&["cat-file", "-e", commit])).is_ok()
}

/// Puts the sources of a commit into `folder`, and its server beside them.
pub(super) fn build(folder: &Path, commit: &str) -> Result<()> {
    fs::create_dir_all(folder)?;
    let (archive, target) = (folder.join("sources.tar"), folder.join("target"));
    output(git(&["archive", commit, "--output"]).arg(&archive))?;
    output(Command::new("tar").arg("-xf").arg(&archive).current_dir(folder))?;
    fs::remove_file(archive)?;
    let mut build = cargo();
    // With the tests' build folder and `--workspace`, cargo finds the dependencies compiled, with the same features.
    build.current_dir(folder).env("CARGO_INCREMENTAL", "0").env("CARGO_BUILD_BUILD_DIR", target_dir());
    build.args(["build", "--locked", "--workspace", "--bin", SERVER, "--target-dir"]).arg(&target);
    for package in own_packages(folder)? {
        // Cargo tells two versions of a package apart only by their profiles, so each commit has one of its own.
        for setting in ["opt-level=0".to_owned(), format!("codegen-units={}", units_of(commit))] {
            build.arg("--config").arg(format!("profile.dev.package.{package}.{setting}"));
        }
    }
    output(&mut build)?;
    fs::rename(target.join("debug").join(SERVER), folder.join(SERVER))?;
    Ok(fs::remove_dir_all(target)?)
}

/// Returns a number of code generation units that no profile of the workspace has, and hardly another commit.
fn units_of(commit: &str) -> u32 {
    1000 + u32::from_str_radix(&commit[..4], 16).expect("a commit is named by hexadecimal digits")
}

/// Returns the names of the packages of the workspace in `folder`.
fn own_packages(folder: &Path) -> Result<Vec<String>> {
    let text = output(cargo().current_dir(folder).args(["metadata", "--format-version", "1", "--no-deps"]))?;
    let metadata: Value = serde_json::from_str(&text)?;
    let packages = metadata["packages"].as_array().context("metadata without packages")?;
    Ok(packages.iter().filter_map(|package| Some(package["name"].as_str()?.to_owned())).collect())
}
