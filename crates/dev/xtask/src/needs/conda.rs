//! Programs that Debian does not have, from conda-forge.

use crate::process::{find_program, output, target_dir};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn installer() -> Option<PathBuf> {
    ["micromamba", "mamba", "conda"].into_iter().find_map(find_program)
}

/// Creates an environment with these packages, and leaves nothing in the user's home folder.
pub(crate) fn create(folder: &Path, packages: &[&str]) -> Result<()> {
    let mut create = Command::new(installer().context("there is no micromamba")?);
    let cache = target_dir().join("downloads/conda");
    create.env("MAMBA_ROOT_PREFIX", &cache).env("CONDA_PKGS_DIRS", cache.join("pkgs"));
    create.env("MAMBA_REGISTER_ENVS", "false").env("CONDA_REGISTER_ENVS", "false");
    create.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]);
    output(create.arg("--prefix").arg(folder).args(packages)).map(drop)
}
