//! `cargo xtask dist`: packages that people install without a compiler, for each processor.

pub(crate) mod check;
mod cross;
mod debian;
mod licenses;
mod npm;
mod program;
mod tarball;
mod wheel;

use crate::process::{output, root, run as run_program, target_dir};
use anyhow::{Context, Result, bail};
use program::{Architecture, MACHINES, Program};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) const USAGE: &str = "\
  dist [--machine x86_64|aarch64] [--profile dist|release] [--server PATH ...] [--out FOLDER]
                                tarballs, Debian packages, wheels, an npm package and their checksums in target/packages, for both
                                processors or this one; --server, once for each processor, packs these programs instead of building
  check-dist                    installs and tests these packages on Debian 11 too, and for ARM64 in an emulator, with unit tests and a
                                failover (as root on Debian, with debootstrap and qemu-user)
  test-arm64 [PACKAGE ...]      only the unit tests in the emulator: of these packages, or of those with code for one processor
";

/// The licences of the libraries in the program, in every package.
const THIRD_PARTY: &str = "LICENSE-THIRD-PARTY";

/// The version of all packages.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Builds the programs and packs them.
///
/// # Errors
/// When a program cannot be built, or a tool that packs is missing.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (mut machines, mut servers, mut out): (Vec<&Architecture>, Vec<&String>, _) =
        (MACHINES.iter().collect(), Vec::new(), target_dir().join("packages"));
    let mut profile = "dist";
    let mut rest = arguments.iter();
    while let Some(name) = rest.next() {
        let value = rest.next().with_context(|| format!("{name} needs a value\n{USAGE}"))?;
        match name.as_str() {
            "--machine" => machines.retain(|machine| machine.name == value),
            "--profile" if ["dist", "release"].contains(&value.as_str()) => profile = value,
            "--server" => servers.push(value),
            "--out" => out = std::path::absolute(value)?,
            _ => bail!("no such option: {name} {value}\n{USAGE}"),
        }
    }
    let programs: Vec<Program> = match &servers[..] {
        [] => machines.into_iter().map(|machine| cross::build(machine, profile)).collect::<Result<_>>()?,
        built => built.iter().map(|path| stripped(Program::read(Path::new(path))?)).collect::<Result<_>>()?,
    };
    if programs.is_empty() {
        bail!("no such machine\n{USAGE}");
    }
    // What an earlier version left there has no place among the checksums.
    if out.exists() {
        fs::remove_dir_all(&out)?;
    }
    fs::create_dir_all(&out)?;
    fs::write(staging("licenses")?.join(THIRD_PARTY), licenses::third_party()?)?;
    for program in &programs {
        tarball::pack(program, &out)?;
        debian::pack(program, &out)?;
        wheel::pack(program, &out)?;
    }
    npm::pack(&programs, &out)?;
    let sums = output(Command::new("sh").args(["-c", "sha256sum *"]).current_dir(&out))?;
    fs::write(out.join("SHA256SUMS"), &sums)?;
    println!("{sums}in {}", out.display());
    Ok(())
}

/// The program without symbols. Those for other machines stay as they are: this one's strip does not know them.
fn stripped(program: Program) -> Result<Program> {
    if program.machine.name != std::env::consts::ARCH {
        return Ok(program);
    }
    let copy = staging("program")?.join("redoubt-server");
    run_program(Command::new("strip").arg("-o").arg(&copy).arg(&program.path))?;
    Ok(Program { path: copy, ..program })
}

/// An empty folder for the files of a package.
fn staging(name: &str) -> Result<PathBuf> {
    let folder = target_dir().join("staging").join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Copies files of this repository into a folder.
fn copy(from: &str, names: &[&str], to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for name in names {
        let source = root().join(from).join(name);
        fs::copy(&source, to.join(name)).with_context(|| source.display().to_string())?;
    }
    Ok(())
}

/// Copies all licences into a folder.
fn copy_licenses(to: &Path) -> Result<()> {
    copy("", &["LICENSE-APACHE", "LICENSE-MIT"], to)?;
    fs::copy(third_party(), to.join(THIRD_PARTY))?;
    Ok(())
}

/// Returns the path at which `run` has put the libraries' licences.
fn third_party() -> PathBuf {
    target_dir().join("staging/licenses").join(THIRD_PARTY)
}

/// Runs a tool that packs. Files get the time of the commit: the same sources make the same packages.
fn run_tool(command: &mut Command) -> Result<()> {
    let time = output(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(root()));
    run_program(command.env("SOURCE_DATE_EPOCH", time.as_deref().unwrap_or("0").trim()))
}
