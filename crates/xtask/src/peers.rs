//! `cargo xtask peers`: current valkey and redis servers, and an old one, in a folder of their own, from Debian's and conda-forge's packages.
//!
//! Nothing is installed: packages are unpacked, and each program runs on the libraries unpacked beside it, so a
//! newer suite's programs work on an older system.

use crate::apt::{Apt, files};
use crate::peer_modules;
use crate::process::{find_program, output, run as run_program, target_dir};
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A reference server: its folder, program and Debian packages.
struct PeerPackage {
    folder: &'static str,
    /// Its program, which says whether it works.
    program: &'static str,
    packages: &'static [&'static str],
    suite: &'static Suite,
}

/// A release of Debian, and the libraries that its servers link against.
struct Suite {
    name: &'static str,
    libraries: &'static [&'static str],
}

const PEERS: &[PeerPackage] = &[
    PeerPackage {
        folder: "valkey9",
        program: "valkey-server",
        packages: &["valkey-server", "valkey-tools"],
        suite: &CURRENT,
    },
    PeerPackage {
        folder: "redis8",
        program: "redis-server",
        packages: &["redis-server", "redis-tools"],
        suite: &CURRENT,
    },
    PeerPackage {
        folder: "redis6",
        program: "redis-server",
        packages: &["redis-server", "redis-tools"],
        suite: &OLD,
    },
];

/// The suite that has both servers in their current versions.
const CURRENT: Suite = Suite { name: "sid", libraries: CURRENT_LIBRARIES };

/// The suite that has redis 6.0.
const OLD: Suite = Suite {
    name: "bullseye",
    libraries: &[
        "libc6",
        "libssl1.1",
        "libjemalloc2",
        "libsystemd0",
        "liblzf1",
        "liblua5.1-0",
        "lua-bitop",
        "lua-cjson",
        "libatomic1",
        "libstdc++6",
        "libgcc-s1",
        "libhiredis0.14",
        "liblzma5",
        "libzstd1",
        "liblz4-1",
        "libgcrypt20",
        "libgpg-error0",
    ],
};

const CURRENT_LIBRARIES: &[&str] = &[
    "libc6",
    "libssl3t64",
    "libjemalloc2",
    "libsystemd0",
    "liblzf1",
    "libatomic1",
    "libstdc++6",
    "libgcc-s1",
    "libzstd1",
    "zlib1g",
    "libcap2",
];

/// Unpacks the peers into the given folder, or `target/peers`.
///
/// # Errors
/// When this is not a Debian with package sources, or a package cannot be had.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let folder = arguments.first().map_or_else(|| target_dir().join("peers"), PathBuf::from);
    fs::create_dir_all(&folder)?;
    let folder = folder.canonicalize()?;
    for peer in PEERS {
        let apt = Apt::prepare(&folder.join("apt").join(peer.suite.name), peer.suite.name)?;
        install(&apt, &folder.join(peer.folder), &[peer.packages, peer.suite.libraries].concat())?;
        let program = folder.join(peer.folder).join(peer.program);
        print!("{}", output(Command::new(program).arg("--version"))?);
    }
    peer_modules::install(&folder)?;
    install_newest(&folder.join("redis8.8"))
}

/// Installs Redis 8.8, which Debian does not have, as an environment of conda-forge's packages.
fn install_newest(folder: &Path) -> Result<()> {
    let Some(installer) = ["micromamba", "mamba", "conda"].into_iter().find_map(find_program) else {
        eprintln!("there is no micromamba, mamba or conda in PATH: comparisons with Redis 8.8 are skipped");
        return Ok(());
    };
    let mut create = Command::new(installer);
    create.args([
        "create",
        "--quiet",
        "--yes",
        "--override-channels",
        "--channel",
        "conda-forge",
        "--prefix",
    ]);
    run_program(create.arg(folder).arg("redis-server=8.8.0"))?;
    print!("{}", output(Command::new(folder.join("bin/redis-server")).arg("--version"))?);
    Ok(())
}

fn install(apt: &Apt, folder: &Path, packages: &[&str]) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    let root = folder.join("root");
    fs::create_dir_all(&root)?;
    for package in apt.download(packages)? {
        run_program(Command::new("dpkg").arg("-x").arg(package).arg(&root))?;
    }
    let loader = find_loader(&root)?.context("libc6 holds no dynamic loader")?;
    let libraries = loader.parent().context("the loader is in a folder")?;
    let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
    let path = format!("{}:{}", libraries.display(), root.join("usr/lib").join(triplet).display());
    for program in files(&root.join("usr/bin"))? {
        let (loader, target) = (loader.display(), program.display());
        let script = format!("#!/bin/sh\nexec \"{loader}\" --library-path \"{path}\" \"{target}\" \"$@\"\n");
        let wrapper = folder.join(program.file_name().context("a program has a name")?);
        fs::write(&wrapper, script)?;
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// `ld-linux-x86-64.so.2`, or `ld-2.31.so` in older releases.
fn is_loader(name: &str) -> bool {
    name.starts_with("ld-") && name.contains(".so")
}

fn find_loader(folder: &Path) -> Result<Option<PathBuf>> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            if let Some(found) = find_loader(&path)? {
                return Ok(Some(found));
            }
        } else if path.file_name().is_some_and(|name| is_loader(&name.to_string_lossy())) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}
