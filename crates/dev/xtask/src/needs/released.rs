//! Builds the released server from this repository's history, for the tests of upgrades.

use crate::process::{cargo, output, root};
use anyhow::Result;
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
    build.current_dir(folder).env("CARGO_INCREMENTAL", "0");
    output(build.args(["build", "--locked", "--target-dir"]).arg(&target))?;
    fs::rename(target.join("debug").join(SERVER), folder.join(SERVER))?;
    Ok(fs::remove_dir_all(target)?)
}
