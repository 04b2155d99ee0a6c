//! Packages of npm in a folder of their own.

use crate::process::{find_program, output, target_dir};
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// True if there are npm and a Node.js that our npm package supports.
pub(super) fn is_usable() -> bool {
    let is_current = "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)";
    find_program("npm").is_some() && output(Command::new("node").args(["-e", is_current])).is_ok()
}

pub(super) fn install(folder: &Path, packages: &[&str]) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    let mut install = Command::new("npm");
    install.args(["install", "--no-audit", "--no-fund", "--no-save", "--cache"]);
    output(install.arg(target_dir().join("downloads/npm")).arg("--prefix").arg(folder).args(packages))
        .map(drop)
}
