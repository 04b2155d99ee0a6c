//! Packages of the machine's own Debian, for the few programs that do not work from a folder below `target/`.

use super::python;
use super::table::SYSTEM_PACKAGES;
use crate::process::{find_program, output};
use anyhow::Result;
use std::process::Command;

/// Returns the packages whose programs are missing.
pub(super) fn missing_packages() -> Vec<&'static str> {
    let has =
        |program| if program == "python3" { python::is_usable() } else { find_program(program).is_some() };
    SYSTEM_PACKAGES.into_iter().filter(|(program, _)| !has(*program)).map(|(_, package)| package).collect()
}

/// True for root on Debian.
pub(super) fn can_install() -> bool {
    nix::unistd::geteuid().is_root() && crate::apt::mirror().is_ok()
}

pub(super) fn install(packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    output(Command::new("apt-get").args(["-qq", "update"]))?;
    let mut install = Command::new("apt-get");
    install.args(["-qq", "install", "--yes", "--no-install-recommends"]).args(packages);
    // Run level 1 keeps the packages' scripts from starting services.
    output(install.env("RUNLEVEL", "1").env("DEBIAN_FRONTEND", "noninteractive")).map(drop)
}
