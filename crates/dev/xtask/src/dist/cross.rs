//! Building the server for other machines, and for older systems than this one.

use super::pgo::GuidedBuilder;
use super::program::{Architecture, Program};
use super::{SERVER, keep};
use crate::apt::Apt;
use crate::needs::python::environment;
use crate::process::{output, root, run as run_program, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// The oldest glibc that Rust's library runs on: that of 2012.
const GLIBC: &str = "2.17";

/// Zig is a C compiler and linker for all machines, with the libraries of all versions of glibc.
const PACKAGES: [&str; 2] = ["ziglang==0.17.1", "cargo-zigbuild==0.24.1"];

/// Builds the server with this profile, and with PGO if there is a builder for that. Returns a copy without symbols.
///
/// # Errors
/// When it does not compile, or what it needs cannot be had.
pub(super) fn build(
    machine: &'static Architecture,
    profile: &str,
    guided: Option<&GuidedBuilder>,
) -> Result<Program> {
    let mut build = zigbuild("zigbuild", machine, profile)?;
    build.args(SERVER);
    let built = build_folder().join(machine.target()).join(profile).join("redoubt-server");
    match guided {
        Some(builder) => builder.build(build, &built)?,
        None => run_program(&mut build)?,
    }
    let kind = if guided.is_some() { "pgo" } else { profile };
    Program::read(&keep(&built, &format!("{}-{kind}", machine.name), guided.is_some())?)
}

/// Returns the folder of these builds. In the usual one, they and the builds for this machine would replace each other's build scripts.
fn build_folder() -> PathBuf {
    target_dir().join("cross")
}

/// Runs the unit tests of these packages, with an emulator before each program.
///
/// # Errors
/// When one fails.
pub(super) fn test(machine: &Architecture, packages: &[&str], emulator: &str) -> Result<()> {
    let mut tests = zigbuild("test", machine, "release")?;
    tests.args(packages.iter().flat_map(|package| ["--package", package])).arg("--lib");
    let runner = format!("CARGO_TARGET_{}_RUNNER", machine.target().to_uppercase().replace('-', "_"));
    // An emulated processor is slow, and this one's tests have run these properties in all their cases.
    run_program(tests.env(runner, emulator).env("PROPTEST_CASES", "16"))
}

/// Returns a cargo-zigbuild command that cross-compiles for the target architecture `machine`, with this subcommand and
/// profile. Installs Zig and cargo-zigbuild first if necessary.
fn zigbuild(command: &str, machine: &Architecture, profile: &str) -> Result<Command> {
    let python = environment("zig", "ziglang", &PACKAGES)?;
    let programs = python.parent().context("a folder of programs")?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([programs.into()].into_iter().chain(std::env::split_paths(&path)))?;
    let target = machine.target();
    let mut build = Command::new(programs.join("cargo-zigbuild"));
    build.current_dir(root()).env("PATH", path);
    build.args([command, "--locked", "--target", &format!("{target}.{GLIBC}")]);
    build.args(["--profile", profile, "--target-dir"]).arg(build_folder());
    // The profile `dist` inherits it.
    build.env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    if !has_library(&target)? {
        let source = library_source().with_context(|| {
            format!("neither the toolchain nor Debian has Rust's library: run `rustup target add {target}`")
        })?;
        // Cargo builds Rust's library too, from this folder.
        build.arg("-Zbuild-std").env("RUSTC_BOOTSTRAP", "1").env("__CARGO_TESTS_ONLY_SRC_ROOT", source);
    }
    Ok(build)
}

/// Returns true if the toolchain has Rust's standard library for this target.
fn has_library(target: &str) -> Result<bool> {
    let mut rustc = Command::new("rustc");
    let folder = output(rustc.args(["--print", "target-libdir", "--target", target]).current_dir(root()))?;
    Ok(PathBuf::from(folder.trim()).exists())
}

/// The source of Rust's library, from Debian's package for the version that we build with.
fn library_source() -> Result<PathBuf> {
    let rustc = output(Command::new("rustc").arg("--version").current_dir(root()))?;
    let version = rustc.split(' ').nth(1).context("rustc has a version")?;
    let folder = target_dir().join("rust-src");
    let library = folder.join(format!("usr/src/rustc-{version}/library"));
    if !library.exists() {
        let apt = Apt::prepare(&folder.join("apt"), "trixie-backports")?;
        for package in apt.download(&[&format!("rust-src={version}*")])? {
            run_program(Command::new("dpkg").arg("-x").arg(package).arg(&folder))?;
        }
    }
    Ok(library)
}
