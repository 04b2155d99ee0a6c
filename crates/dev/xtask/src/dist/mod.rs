//! `cargo xtask dist`: packages that people install without a compiler, for each processor.

pub(crate) mod check;
mod cross;
mod debian;
mod licenses;
mod npm;
mod program;
mod sbom;
mod tarball;
mod wheel;

use crate::process::{output, root, run as run_program, target_dir};
use anyhow::{Context, Result};
use program::{Architecture, MACHINES, Program};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Options of `cargo xtask dist`.
#[derive(clap::Args)]
pub(crate) struct DistOptions {
    /// Builds for this processor only
    #[arg(long, value_parser = MACHINES.map(|machine| machine.name))]
    machine: Option<String>,
    /// The profile of the build
    #[arg(long, default_value = "dist", value_parser = ["dist", "release"])]
    profile: String,
    /// Packs this program instead of building one. Give it once for each processor
    #[arg(long, value_name = "PATH")]
    server: Vec<PathBuf>,
    /// The folder for the packages, instead of target/packages. It is emptied first
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

/// The licences of the libraries in the program, in every package.
const THIRD_PARTY: &str = "LICENSE-THIRD-PARTY";

const OWN_LICENSES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// The version of all packages.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Builds the programs and packs them.
///
/// # Errors
/// When a program cannot be built, or a tool that packs is missing.
pub(crate) fn run(options: DistOptions) -> Result<()> {
    let out = options.out.map_or_else(|| Ok(target_dir().join("packages")), std::path::absolute)?;
    output(helm().arg("version")).context("the chart needs Helm")?;
    let is_chosen =
        |machine: &&Architecture| options.machine.as_ref().is_none_or(|name| name == machine.name);
    let programs: Vec<Program> = match &options.server[..] {
        [] => MACHINES
            .iter()
            .filter(is_chosen)
            .map(|machine| cross::build(machine, &options.profile))
            .collect::<Result<_>>()?,
        built => built.iter().map(|path| stripped(Program::read(path)?)).collect::<Result<_>>()?,
    };
    // What an earlier version left there has no place among the checksums.
    if out.exists() {
        fs::remove_dir_all(&out)?;
    }
    fs::create_dir_all(&out)?;
    fs::write(staging("licenses")?.join(THIRD_PARTY), licenses::third_party()?)?;
    run_tool(helm().arg("package").arg(root().join("deploy/helm/redoubt")).arg("--destination").arg(&out))?;
    for program in &programs {
        tarball::pack(program, &out)?;
        debian::pack(program, &out)?;
        wheel::pack(program, &out)?;
    }
    npm::pack(&programs, &out)?;
    fs::write(out.join(format!("redoubt-{VERSION}.cdx.json")), sbom::document()?)?;
    let sums = output(Command::new("sh").args(["-c", "sha256sum *"]).current_dir(&out))?;
    fs::write(out.join("SHA256SUMS"), &sums)?;
    println!("{sums}in {}", out.display());
    Ok(())
}

/// Returns the Helm that the tests have installed, or else that of the system.
fn helm() -> Command {
    let mut helm = Command::new("helm");
    helm.envs(crate::needs::installed_variables());
    helm
}

/// Writes all licences into a folder.
///
/// # Errors
/// When cargo does not know the dependencies, or the folder cannot be written.
pub(crate) fn write_licenses(to: &Path) -> Result<()> {
    copy("", &OWN_LICENSES, to)?;
    Ok(fs::write(to.join(THIRD_PARTY), licenses::third_party()?)?)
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
    copy("", &OWN_LICENSES, to)?;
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
