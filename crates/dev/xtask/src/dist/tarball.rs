//! A folder with the program, to be unpacked anywhere.

use super::program::Program;
use super::{VERSION, copy_licenses, run_tool, staging};
use anyhow::Result;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// Returns the name of the folder for a processor.
pub(super) fn name(machine: &str) -> String {
    format!("redoubt-{VERSION}-linux-{machine}")
}

/// Writes `redoubt-<version>-linux-<machine>.tar.gz`.
///
/// # Errors
/// When files cannot be written, or GNU tar is missing.
pub(super) fn pack(program: &Program, out: &Path) -> Result<()> {
    let name = name(program.machine.name);
    let parent = staging("tarball")?;
    let folder = parent.join(&name);
    copy_licenses(&folder)?;
    fs::copy(&program.path, folder.join("redoubt-server"))?;
    for other in ["redoubt-check-rdb", "redoubt-check-aof"] {
        symlink("redoubt-server", folder.join(other))?;
    }
    let script = "tar --create --sort=name --owner=0 --group=0 --numeric-owner --mtime=@$SOURCE_DATE_EPOCH \"$0\" | gzip --no-name > \"$1\"";
    let archive = out.join(format!("{name}.tar.gz"));
    run_tool(Command::new("sh").args(["-c", script, &name]).arg(archive).current_dir(parent))
}
