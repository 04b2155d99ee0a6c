//! A built server, and what it runs on.

use crate::process::output;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A CPU architecture that packages are built for, with its names in Linux, Node.js and readelf.
#[derive(Debug)]
pub(super) struct Architecture {
    /// The name that Linux, Rust and Python use.
    pub(super) name: &'static str,
    pub(super) node: &'static str,
    /// The name that readelf uses.
    elf: &'static str,
}

impl Architecture {
    /// Returns the Rust target triple.
    pub(super) fn target(&self) -> String {
        format!("{}-unknown-linux-gnu", self.name)
    }
}

pub(super) const ARM64: Architecture = Architecture { name: "aarch64", node: "arm64", elf: "AArch64" };

pub(super) const MACHINES: [Architecture; 2] =
    [Architecture { name: "x86_64", node: "x64", elf: "X86-64" }, ARM64];

/// A built server executable for one CPU architecture.
pub(super) struct Program {
    pub(super) path: PathBuf,
    pub(super) machine: &'static Architecture,
    /// The oldest glibc that it runs on: 17 is 2.17.
    pub(super) glibc: u32,
}

impl Program {
    /// Looks at a file.
    ///
    /// # Errors
    /// When it is no program for a machine that we know, or readelf is missing.
    pub(super) fn read(path: &Path) -> Result<Program> {
        let mut readelf = Command::new("readelf");
        readelf.args(["--wide", "--file-header", "--version-info"]).arg(path).env("LC_ALL", "C");
        let text = output(&mut readelf).context("readelf is in the package binutils")?;
        let kind = text.lines().find_map(|line| line.trim().strip_prefix("Machine:"));
        let machine = MACHINES.iter().find(|machine| kind.is_some_and(|kind| kind.contains(machine.elf)));
        let machine = machine.with_context(|| format!("{} is for another machine", path.display()))?;
        Ok(Program { path: path.into(), machine, glibc: glibc(&text) })
    }
}

/// The newest version of glibc that is asked for.
fn glibc(text: &str) -> u32 {
    let versions = text.split("Name: GLIBC_2.").skip(1);
    let minor = |rest: &str| rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok();
    versions.filter_map(minor).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_counts() {
        let text = "  0x0010:   Name: GLIBC_2.9  Flags: none\n  0x0020:   Name: GLIBC_2.17  Flags: none\n  Name: GLIBC_2.2.5  Flags\n";
        assert_eq!(glibc(text), 17);
    }

    #[test]
    fn this_program_runs_here() {
        let program = Program::read(&std::env::current_exe().expect("a path")).expect("a program");
        assert_eq!(program.machine.name, std::env::consts::ARCH);
    }
}
