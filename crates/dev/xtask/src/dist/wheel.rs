//! The Python package: the program as a command, and what is in `deploy/python`.

use super::program::Program;
use super::{VERSION, copy, copy_licenses, run_tool, staging};
use crate::needs::python::environment;
use crate::process::root;
use anyhow::Result;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Tells pytest where the fixture is.
const ENTRY_POINTS: &str = "[pytest11]\nredoubt = redoubt_server.pytest_plugin\n";

/// Writes `redoubt_server-<version>-py3-none-manylinux_<glibc>_<machine>.whl`.
///
/// # Errors
/// When files cannot be written, or Python is missing.
pub(super) fn pack(program: &Program, out: &Path) -> Result<()> {
    let folder = staging("wheel")?;
    let sources = ["__init__.py", "pytest_plugin.py", "py.typed"];
    copy("deploy/python/redoubt_server", &sources, &folder.join("redoubt_server"))?;
    let name = format!("redoubt_server-{VERSION}");
    let scripts = folder.join(format!("{name}.data/scripts"));
    fs::create_dir_all(&scripts)?;
    fs::copy(&program.path, scripts.join("redoubt-server"))?;

    let about = folder.join(format!("{name}.dist-info"));
    copy_licenses(&about.join("licenses"))?;
    let python = root().join("deploy/python");
    let metadata = fs::read_to_string(python.join("METADATA"))?.replace("@VERSION@", VERSION);
    fs::write(about.join("METADATA"), metadata + &fs::read_to_string(python.join("README.md"))?)?;
    fs::write(about.join("entry_points.txt"), ENTRY_POINTS)?;
    let tag = format!("py3-none-manylinux_2_{}_{}", program.glibc, program.machine.name);
    let wheel = format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n");
    fs::write(about.join("WHEEL"), wheel)?;

    let interpreter = environment("packing", "wheel", &["wheel==0.48.0"])?;
    run_tool(Command::new(interpreter).args(["-m", "wheel", "pack", "--dest-dir"]).arg(out).arg(folder))
}
