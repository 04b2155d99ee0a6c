//! Programs of any Debian release in a folder of their own. Nothing is installed: each program runs on the libraries that are unpacked
//! beside it, so the programs of a newer release work on an older system.

use crate::apt::{Apt, files};
use crate::process::output;
use anyhow::{Context, Result};
use std::collections::btree_map::{BTreeMap, Entry};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The package lists of Debian's releases, each fetched on first use.
pub(super) struct Releases {
    folder: PathBuf,
    fetched: BTreeMap<&'static str, Apt>,
}

impl Releases {
    pub(super) fn new(folder: PathBuf) -> Releases {
        Releases { folder, fetched: BTreeMap::new() }
    }

    pub(super) fn get(&mut self, suite: &'static str) -> Result<&Apt> {
        Ok(match self.fetched.entry(suite) {
            Entry::Occupied(apt) => apt.into_mut(),
            Entry::Vacant(place) => place.insert(Apt::prepare(&self.folder.join(suite), suite)?),
        })
    }
}

/// Unpacks the packages and their libraries into `unpacked` in the folder, and writes a script for each program into the folder itself.
pub(super) fn unpack(apt: &Apt, packages: &[&str], folder: &Path) -> Result<()> {
    let root = folder.join("unpacked");
    fs::create_dir_all(&root)?;
    let dependencies = apt.dependencies(packages)?;
    let libraries = dependencies.iter().map(String::as_str).filter(|name| is_library(name));
    for package in apt.download(&libraries.chain(packages.iter().copied()).collect::<Vec<_>>())? {
        output(Command::new("dpkg").arg("-x").arg(package).arg(&root))?;
    }
    let loader = find_file(&root, &is_loader)?;
    let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
    let path = ["lib", "usr/lib"].map(|lib| root.join(lib).join(&triplet).display().to_string()).join(":");
    for program in ["usr/bin", "usr/sbin"].iter().flat_map(|bin| files(&root.join(bin))).flatten() {
        let (loader, target) = (loader.display(), program.display());
        let script = format!("#!/bin/sh\nexec \"{loader}\" --library-path \"{path}\" \"{target}\" \"$@\"\n");
        write_script(&folder.join(program.file_name().context("a program has a name")?), &script)?;
    }
    Ok(())
}

/// True for a package of shared libraries, or of Go's toolchain, whose name changes with its version. Some packages with programs, data
/// or JavaScript have names that begin like those of libraries.
fn is_library(package: &str) -> bool {
    let is_other = ["libjs-", "libpam", "-bin", "-common", "-perl"].iter().any(|part| package.contains(part));
    ["lib", "zlib", "lua-", "golang-1."].iter().any(|prefix| package.starts_with(prefix)) && !is_other
}

/// True for `ld-linux-x86-64.so.2`, and for `ld-2.31.so` of older releases.
fn is_loader(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("ld-") && name.contains(".so")
}

pub(super) fn write_script(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text)?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o755))?)
}

/// Returns a file below the folder that fits. Symbolic links do not count: they may point out of the folder.
pub(super) fn find_file(folder: &Path, fits: &dyn Fn(&Path) -> bool) -> Result<PathBuf> {
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for path in files(&folder)?.into_iter().filter(|path| !path.is_symlink()) {
            if path.is_dir() {
                folders.push(path);
            } else if fits(&path) {
                return Ok(path);
            }
        }
    }
    anyhow::bail!("{} lacks a file that its packages should have", folder.display())
}
