//! Virtual environments with packages of PyPI.

use crate::process::{output, target_dir};
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The folder in an environment that holds a package's source.
pub(super) const SOURCE: &str = "source";

/// True if there is a Python that can create virtual environments. Debian has that part in a package of its own.
pub(super) fn is_usable() -> bool {
    output(Command::new("python3").args(["-c", "import ensurepip, venv"])).is_ok()
}

/// Creates a virtual environment with these packages.
pub(super) fn create(folder: &Path, packages: &[&str]) -> Result<()> {
    output(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
    // Compiling all modules takes longer than the rest, and the tests import few of them.
    output(pip(folder, "install").arg("--no-compile").args(packages)).map(drop)
}

/// Creates a virtual environment, and unpacks the source of the first package into it.
pub(super) fn create_with_source(folder: &Path, packages: &[&str]) -> Result<()> {
    create(folder, packages)?;
    let from_source = ["--no-deps", "--no-binary", ":all:", "--no-build-isolation", packages[0]];
    output(pip(folder, "download").args(from_source).current_dir(folder))?;
    let name = packages[0].replace("==", "-");
    output(
        Command::new("tar").args(["--no-same-owner", "-xzf", &format!("{name}.tar.gz")]).current_dir(folder),
    )?;
    Ok(std::fs::rename(folder.join(name), folder.join(SOURCE))?)
}

/// Returns the command for the pip of a virtual environment.
pub(super) fn pip(environment: &Path, subcommand: &str) -> Command {
    let mut pip = Command::new(environment.join("bin/python"));
    pip.args(["-m", "pip", subcommand, "--quiet", "--disable-pip-version-check", "--no-cache-dir"]);
    pip
}

/// Returns the interpreter of the virtual environment of this name below `target/`. Installs the packages unless it can import the modules.
///
/// # Errors
/// When there is no Python, or a package cannot be had.
pub(crate) fn environment(folder: &str, modules: &str, packages: &[&str]) -> Result<PathBuf> {
    let folder = target_dir().join(folder);
    let program = folder.join("bin/python");
    if output(Command::new(&program).args(["-c", &format!("import {modules}")])).is_err() {
        create(&folder, packages)?;
    }
    Ok(program)
}
