//! `cargo xtask dist`: packages that people install without a compiler, for each processor.

pub(crate) mod check;
mod cross;
mod debian;
mod licenses;
mod npm;
pub(crate) mod pgo;
mod program;
mod sbom;
mod tarball;
pub(crate) mod training;
mod wheel;

use crate::process::{output, root, run as run_program, target_dir};
use anyhow::{Context, Result};
use pgo::GuidedBuilder;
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
    /// The profile of the build. With dist, the program for this machine's processor gets profile-guided optimization (PGO)
    #[arg(long, default_value = "dist", value_parser = ["dist", "release"])]
    profile: String,
    /// Leaves out PGO, which takes a second build and a training
    #[arg(long = "no-pgo")]
    no_pgo: bool,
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

/// The arguments of cargo that choose the server.
const SERVER: [&str; 4] = ["--package", "redoubt-daemon", "--bin", "redoubt-server"];

/// The version of all packages.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Builds the programs and packs them.
///
/// # Errors
/// When a program cannot be built, or a tool that packs is missing.
pub(crate) fn run(options: DistOptions) -> Result<()> {
    let out = options.out.as_ref().map_or_else(|| Ok(target_dir().join("packages")), std::path::absolute)?;
    output(helm().arg("version")).context("the chart needs Helm")?;
    let programs: Vec<Program> = match &options.server[..] {
        [] => build(&options)?,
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

/// Builds a program for each chosen processor.
fn build(options: &DistOptions) -> Result<Vec<Program>> {
    let is_chosen =
        |machine: &&Architecture| options.machine.as_ref().is_none_or(|name| name == machine.name);
    let machines = Vec::from_iter(MACHINES.iter().filter(is_chosen));
    let wants_pgo = options.profile == "dist" && !options.no_pgo;
    // Before any build, so that a missing tool costs none.
    let is_here = machines.iter().any(|machine| machine.name == std::env::consts::ARCH);
    let builder = (wants_pgo && is_here).then(GuidedBuilder::new).transpose()?;
    let build = |machine: &'static Architecture| {
        let guided = builder.as_ref().filter(|builder| builder.target == machine.target());
        let program = cross::build(machine, &options.profile, guided)?;
        eprintln!("Built {}", program.path.display());
        if wants_pgo && guided.is_none() {
            eprintln!(
                "warning: the program for {0} has no PGO, because its training cannot run here. Run `cargo xtask dist --machine {0}` \
                 on such a machine with Linux, and pack its target/programs/{0}-pgo/redoubt-server with --server.",
                machine.name
            );
        }
        Ok(program)
    };
    machines.into_iter().map(build).collect()
}

/// Copies a built program to `target/programs/<name>`, where builds with other flags do not replace it. The copy loses its symbols.
fn keep(built: &Path, name: &str, has_symbols: bool) -> Result<PathBuf> {
    let folder = target_dir().join("programs").join(name);
    // A program that runs cannot be overwritten.
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder)?;
    let copy = folder.join("redoubt-server");
    fs::copy(built, &copy)?;
    if has_symbols {
        run_program(Command::new("strip").arg(&copy))?;
    }
    Ok(copy)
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
