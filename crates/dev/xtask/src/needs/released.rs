//! Builds the released server from this repository's history, for the tests of upgrades.

use crate::process::{cargo, output, packages, root};
use anyhow::{Context, Result};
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
    let archive = folder.join("sources.tar");
    output(git(&["archive", commit, "--output"]).arg(&archive))?;
    output(Command::new("tar").arg("-xf").arg(&archive).current_dir(folder))?;
    fs::remove_file(archive)?;
    use_our_profiles(&folder.join("Cargo.toml"))?;
    output(cargo_build_in(folder)?.args(["--bin", SERVER]))?;
    fs::rename(folder.join("target/debug").join(SERVER), folder.join(SERVER))?;
    Ok(fs::remove_dir_all(folder.join("target"))?)
}

/// Replaces the profiles, which end a manifest, by those of this workspace. Those of earlier commits take longer to build.
fn use_our_profiles(manifest: &Path) -> Result<()> {
    let start = |text: &str| text.find("\n[profile.").context("the manifest has no profile");
    let (theirs, ours) = (fs::read_to_string(manifest)?, fs::read_to_string(root().join("Cargo.toml"))?);
    Ok(fs::write(manifest, [&theirs[..start(&theirs)?], &ours[start(&ours)?..]].concat())?)
}

/// Returns the command that builds the sources of a commit in `folder`, with the versions of the libraries that this commit has locked.
fn cargo_build_in(folder: &Path) -> Result<Command> {
    let mut command = cargo();
    let target = folder.join("target");
    command.current_dir(folder).env("CARGO_INCREMENTAL", "0").env("CARGO_BUILD_BUILD_DIR", &target);
    command.args(["build", "--locked", "--target-dir"]).arg(target);
    for package in packages(folder)?.iter().filter_map(|package| package["name"].as_str()) {
        command.arg("--config").arg(format!("profile.dev.package.{package}.opt-level=0"));
    }
    Ok(command)
}
