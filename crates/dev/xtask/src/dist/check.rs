//! `cargo xtask check-dist`: the server that is shipped, its packages on an old distribution, and those for ARM64 in an emulator.

use super::program::ARM64;
use super::{cross, staging};
use crate::process::{find_program, root, run as run_program, target_dir, whole};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::process::Command;

/// An old release of Debian, of 2021.
const OLD: &str = "bullseye";

/// The packages whose unit tests run on the emulated machine: what is written for the processor, and what C code is called by.
const LOW: [&str; 3] = ["redoubt-store", "redoubt-vectors", "redoubt-script"];

/// Tests what `dist` has left in `target/packages`.
///
/// # Errors
/// When a test fails, or a tool is missing.
pub(crate) fn run() -> Result<()> {
    let packages = packages()?;
    server(None)?;
    let old = debian("old-root", &["--include=python3-pip"])?;
    unit_tests(&[])?;
    let mut tests = Command::new(std::env::current_exe()?);
    tests.args(["test", "packages::"]).current_dir(root());
    tests.env("REDOUBT_PACKAGES", packages);
    run_program(tests.env("REDOUBT_OLD_ROOT", old).env("REDOUBT_ARM64_ROOT", arm64_root()?))
}

fn packages() -> Result<PathBuf> {
    let packages = target_dir().join("packages");
    ensure!(packages.exists(), "there is no {}: `cargo xtask dist` makes it", packages.display());
    Ok(packages)
}

/// Runs the conversations and a short torture on this program, or on the one that is shipped. The other tests run a build without LTO
/// and PGO, so they would not notice a fault of these.
///
/// # Errors
/// When a reply differs, or the torture finds a violation.
pub(crate) fn server(program: Option<PathBuf>) -> Result<()> {
    let program =
        std::fs::canonicalize(program.map_or_else(shipped, Ok)?).context("there is no such program")?;
    let mut conversations = whole("test");
    conversations.args(["--test", "conversations", "--test", "through_nodes", "--", "--quiet"]);
    run_program(conversations.env("REDOUBT_SERVER", &program))?;
    crate::e2e::torture(vec!["--minutes=2".into(), format!("--server={}", program.display())])
}

/// Unpacks the tarball for this machine, and returns the path of its program.
fn shipped() -> Result<PathBuf> {
    let (name, folder) = (super::tarball::name(std::env::consts::ARCH), staging("shipped")?);
    run_program(
        Command::new("tar").arg("-xf").arg(packages()?.join(format!("{name}.tar.gz"))).current_dir(&folder),
    )?;
    Ok(folder.join(name).join("redoubt-server"))
}

/// Runs the unit tests of these packages for ARM64 in an emulator; without names, those of `LOW`.
///
/// # Errors
/// When a test fails, or a tool is missing.
pub(crate) fn unit_tests(names: &[String]) -> Result<()> {
    let emulator = find_program("qemu-aarch64").context("qemu-aarch64 is in the package qemu-user")?;
    let packages = if names.is_empty() { LOW.to_vec() } else { names.iter().map(String::as_str).collect() };
    cross::test(&ARM64, &packages, &format!("{} -L {}", emulator.display(), arm64_root()?.display()))
}

/// Returns a root with the libraries for ARM64. Its packages are unpacked and not installed, which would take an emulator.
fn arm64_root() -> Result<PathBuf> {
    debian("arm64-root", &["--arch=arm64", "--foreign"])
}

/// The root of a small Debian, made on first use.
fn debian(name: &str, options: &[&str]) -> Result<PathBuf> {
    let folder = target_dir().join(name);
    if !folder.exists() {
        find_program("debootstrap").context("debootstrap is missing: it is a package of Debian")?;
        // What is left of an interrupted run has another name.
        let unfinished = folder.with_extension("unfinished");
        let _ = std::fs::remove_dir_all(&unfinished);
        let mut make = Command::new("debootstrap");
        make.arg("--variant=minbase").args(options).arg(OLD).arg(&unfinished);
        run_program(&mut make)?;
        std::fs::rename(unfinished, &folder)?;
    }
    Ok(folder)
}
