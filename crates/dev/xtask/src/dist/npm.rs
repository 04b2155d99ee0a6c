//! The npm package: the programs of all machines as one command, and what is in `deploy/npm`.

use super::program::Program;
use super::{VERSION, copy, copy_licenses, run_tool, staging};
use crate::process::root;
use anyhow::Result;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Writes `redoubt-server-<version>.tgz`.
///
/// # Errors
/// When files cannot be written, or npm is missing.
pub(super) fn pack(programs: &[Program], out: &Path) -> Result<()> {
    let folder = staging("npm")?;
    copy("deploy/npm", &["cli.js", "index.js", "index.d.ts", "README.md"], &folder)?;
    copy_licenses(&folder)?;
    let mut about: Value =
        serde_json::from_str(&fs::read_to_string(root().join("deploy/npm/package.json"))?)?;
    about["version"] = VERSION.into();
    about["cpu"] = programs.iter().map(|program| program.machine.node).collect();
    fs::write(folder.join("package.json"), serde_json::to_string_pretty(&about)?)?;
    for program in programs {
        let destination = folder.join("programs").join(program.machine.node);
        fs::create_dir_all(&destination)?;
        fs::copy(&program.path, destination.join("redoubt-server"))?;
    }
    run_tool(
        Command::new("npm").args(["pack", "--silent", "--pack-destination"]).arg(out).current_dir(folder),
    )
}
