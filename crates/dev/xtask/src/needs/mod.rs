//! Installs the reference servers, client libraries and tools that the tests need, below `target/` wherever they work from there.

mod conda;
mod debian;
mod languages;
mod modules;
mod npm;
pub(crate) mod python;
mod released;
mod system;
mod table;

use crate::apt;
use crate::process::{find_program, peers_dir, run, target_dir};
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use table::{KUBERNETES, LIBRARIES, Need, NeedSource, PEERS, RELEASED, SOAK_NEEDS, TOOLS};

/// The file that marks a finished installation, and says what was installed.
const STAMP: &str = "installed.txt";

/// Variables of the environment that tell the tests where things are.
pub(crate) type TestVariables = Vec<(&'static str, OsString)>;

/// A set of needs: what is to be installed, and what cannot be on this machine.
pub(crate) struct SetUp {
    system_packages: Vec<&'static str>,
    /// The needs that are not installed yet, each with the reason why it cannot be, if any.
    missing: Vec<(&'static Need, Option<String>)>,
}

impl SetUp {
    /// Plans everything that the suite needs.
    pub(crate) fn all() -> SetUp {
        SetUp::plan(suite_needs(), system::missing_packages())
    }

    /// Plans the clients and job queues of other languages.
    pub(crate) fn libraries() -> SetUp {
        SetUp::plan(LIBRARIES, Vec::new())
    }

    /// Plans the needs that provide one of these names.
    pub(crate) fn providing(names: &BTreeSet<String>) -> SetUp {
        let is_wanted = |need: &&Need| need.provides.iter().any(|name| names.contains(*name));
        let needs = Vec::from_iter(suite_needs().chain(SOAK_NEEDS).filter(is_wanted));
        let uses_python = needs.iter().any(|need| need.source.uses_python());
        let mut packages = system::missing_packages();
        packages.retain(|package| {
            let mut programs = table::SYSTEM_PACKAGES.iter().filter(|(_, other)| other == package);
            programs.any(|(program, _)| names.contains(*program) || (uses_python && *program == "python3"))
        });
        SetUp::plan(needs, packages)
    }

    /// Finds out what is missing, and prints what will be installed and where.
    fn plan(needs: impl IntoIterator<Item = &'static Need>, mut system_packages: Vec<&'static str>) -> SetUp {
        if !system_packages.is_empty() {
            let packages = system_packages.join(", ");
            if system::can_install() {
                eprintln!("Will install on this system, with apt-get: {packages}");
            } else {
                eprintln!("Will not install, because that takes root on Debian: {packages}");
                system_packages.clear();
            }
        }
        let gets_python = system_packages.contains(&"python3-venv");
        let missing = needs.into_iter().filter(|need| !need.is_installed());
        let missing: Vec<_> = missing.map(|need| (need, need.source.obstacle(gets_python))).collect();
        for (need, obstacle) in &missing {
            match obstacle {
                None => eprintln!("Will install into {}: {}", need.path().display(), need.source),
                Some(obstacle) => eprintln!("Will not install, because {obstacle}: {}", need.source),
            }
        }
        SetUp { system_packages, missing }
    }

    /// Checks that this machine can have every reference server. Without one, the tests would pass without their oracle.
    ///
    /// # Errors
    /// Names each that cannot be installed, and the reason.
    pub(crate) fn require_reference_servers(&self) -> Result<()> {
        let servers = self.missing.iter().filter(|(need, _)| need.folder.starts_with("peers/"));
        let lacking =
            Vec::from_iter(servers.filter_map(|(need, obstacle)| {
                Some(format!("{}: {}", need.provides[0], obstacle.as_ref()?))
            }));
        ensure!(
            lacking.is_empty(),
            "CI is set, and these reference servers cannot be installed. Use Debian on x86-64 with micromamba:\n  {}",
            lacking.join("\n  ")
        );
        Ok(())
    }

    /// Installs what was planned, and goes on after a failure.
    ///
    /// # Errors
    /// Names the installations that failed.
    pub(crate) fn install(&self) -> Result<()> {
        let mut failures: Vec<_> = system::install(&self.system_packages).err().into_iter().collect();
        let possible = self.missing.iter().filter(|(_, obstacle)| obstacle.is_none());
        let mut queues = BTreeMap::<_, Vec<&Need>>::new();
        possible.for_each(|(need, _)| queues.entry(need.source.installer()).or_default().push(need));
        let install = |needs: &Vec<&Need>| {
            let mut releases = debian::Releases::new(target_dir().join("downloads/apt"));
            Vec::from_iter(
                needs.iter().filter_map(|need| need.install(&mut releases).context(need.folder).err()),
            )
        };
        std::thread::scope(|scope| {
            for thread in Vec::from_iter(queues.values().map(|needs| scope.spawn(move || install(needs)))) {
                failures.extend(thread.join().expect("installing does not panic"));
            }
        });
        // Package lists and caches: a gigabyte that no test reads.
        let _ = fs::remove_dir_all(target_dir().join("downloads"));
        let failures: Vec<String> = failures.iter().map(|error| format!("{error:#}")).collect();
        ensure!(failures.is_empty(), "not installed:\n  {}", failures.join("\n  "));
        Ok(())
    }
}

fn suite_needs() -> impl Iterator<Item = &'static Need> {
    let kubernetes = if nix::unistd::geteuid().is_root() { KUBERNETES } else { &[] };
    [PEERS, LIBRARIES, kubernetes, TOOLS].into_iter().flatten()
}

/// Returns the names of what is not installed: first those that this machine can have, then the others.
pub(crate) fn missing_names() -> (Vec<&'static str>, Vec<&'static str>) {
    let (mut possible, mut impossible) = (Vec::new(), Vec::new());
    for need in suite_needs().chain(SOAK_NEEDS).filter(|need| !need.is_installed()) {
        let is_possible = need.source.obstacle(system::can_install()).is_none();
        (if is_possible { &mut possible } else { &mut impossible }).extend(need.provides);
    }
    let packages = system::missing_packages();
    let programs = table::SYSTEM_PACKAGES.iter().filter(|(_, package)| packages.contains(package));
    match system::can_install() {
        true => possible.extend(programs.map(|(program, _)| program)),
        false => impossible.extend(programs.map(|(program, _)| program).chain(&["dpkg-deb"])),
    }
    (possible, impossible)
}

/// Returns the variables that tell the tests where the installed things are, and what this machine cannot have.
pub(crate) fn variables() -> TestVariables {
    [installed_variables(), vec![("REDOUBT_UNAVAILABLE", missing_names().1.join(",").into())]].concat()
}

/// `cargo xtask peers`: installs the reference servers, into the given folder or the usual one.
///
/// # Errors
/// When one that this machine can have is not installed.
pub(crate) fn peers(folder: Option<PathBuf>) -> Result<()> {
    match folder.map(std::path::absolute).transpose()? {
        Some(folder) if folder != peers_dir() => {
            run(Command::new(std::env::current_exe()?).arg("peers").env("REDOUBT_PEERS", folder))
        }
        _ => SetUp::plan(PEERS, Vec::new()).install(),
    }
}

/// Unpacks a package of Debian's unstable release into a folder, with a script for each of its programs.
///
/// # Errors
/// When this is no Debian, or the release has no such package.
pub(crate) fn unpack_from_debian(package: &str, folder: &Path) -> Result<()> {
    let mut releases = debian::Releases::new(target_dir().join("downloads/apt"));
    debian::unpack(releases.get("sid")?, &[package], folder)
}

/// Returns the folder with the sources and the server of the released version.
pub(crate) fn released_folder() -> PathBuf {
    RELEASED.path()
}

/// Returns the variables that tell the tests where the things are that are installed already.
pub(crate) fn installed_variables() -> TestVariables {
    let mut variables = vec![
        ("HF_HOME", target_dir().join("tools/models")),
        ("PYTHONPYCACHEPREFIX", target_dir().join("tools/pycache")),
        ("PYTHONDONTWRITEBYTECODE", PathBuf::new()),
    ];
    let mut folders = Vec::new();
    let needs = [PEERS, LIBRARIES, TOOLS, KUBERNETES, SOAK_NEEDS].into_iter().flatten();
    for need in needs.filter(|need| need.is_installed()) {
        let path = need.path();
        let values = match need.source {
            NeedSource::Language(..) => vec![languages::launcher(&path)],
            NeedSource::Commit(_) => vec![path.join(released::SERVER)],
            NeedSource::Python(_) => vec![path.join("bin/python")],
            NeedSource::PythonWithSource(_) => vec![path.join("bin/python"), path.join(python::SOURCE)],
            NeedSource::Npm(_) => {
                find_program("node").map_or(Vec::new(), |node| vec![node, path.join("node_modules")])
            }
            // Of the reference servers, only Redis 7.0 is found by the names of its programs.
            _ if need.folder.starts_with("peers/") && need.folder != "peers/redis7" => continue,
            _ => {
                folders.extend([path.join("bin"), path]);
                continue;
            }
        };
        variables.extend(need.provides.iter().copied().zip(values));
    }
    folders.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    variables.extend(std::env::join_paths(folders).map(|path| ("PATH", path.into())));
    variables.into_iter().map(|(name, path)| (name, path.into())).collect()
}

impl Need {
    fn path(&self) -> PathBuf {
        self.folder
            .strip_prefix("peers/")
            .map_or_else(|| target_dir().join(self.folder), |peer| peers_dir().join(peer))
    }

    /// Scripts in the folder name its path, so a folder that has moved is installed again.
    fn stamp(&self) -> String {
        format!("{}\n{}\n", self.path().display(), self.source)
    }

    fn is_installed(&self) -> bool {
        fs::read_to_string(self.path().join(STAMP)).is_ok_and(|stamp| stamp == self.stamp())
    }

    fn install(&self, releases: &mut debian::Releases) -> Result<()> {
        let path = self.path();
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
        match self.source {
            NeedSource::Debian(suite, packages) => debian::unpack(releases.get(suite)?, packages, &path)?,
            NeedSource::Language(language, suite, packages) => {
                debian::unpack(releases.get(suite)?, packages, &path)?;
                language.prepare(&path)?;
            }
            NeedSource::Conda(packages) => conda::create(&path, packages)?,
            NeedSource::Python(packages) => python::create(&path, packages)?,
            NeedSource::PythonWithSource(packages) => python::create_with_source(&path, packages)?,
            NeedSource::Npm(packages) => npm::install(&path, packages)?,
            NeedSource::Commit(commit) => released::build(&path, commit)?,
            NeedSource::Modules => modules::install(&path, releases)?,
        }
        Ok(fs::write(path.join(STAMP), self.stamp())?)
    }
}

impl NeedSource {
    /// Returns the program that installs from here. Each has a cache, and so installs one need at a time.
    fn installer(&self) -> &'static str {
        match self {
            NeedSource::Debian(..) | NeedSource::Language(..) | NeedSource::Modules => "apt",
            NeedSource::Conda(_) => "conda",
            NeedSource::Python(_) | NeedSource::PythonWithSource(_) => "pip",
            NeedSource::Npm(_) => "npm",
            NeedSource::Commit(_) => "cargo",
        }
    }

    fn uses_python(&self) -> bool {
        matches!(self, NeedSource::Python(_) | NeedSource::PythonWithSource(_) | NeedSource::Modules)
    }

    /// Returns the reason why this machine cannot install from here. `gets_python`: Python is about to be installed.
    fn obstacle(&self, gets_python: bool) -> Option<String> {
        let debian = || apt::mirror().err().map(|error| error.to_string());
        let lacks = |is_there: bool, what: &str| (!is_there).then(|| format!("there is no {what}"));
        let python = || lacks(gets_python || python::is_usable(), "python3 with venv");
        match self {
            NeedSource::Debian(..) | NeedSource::Language(..) => debian(),
            NeedSource::Conda(_) => lacks(conda::installer().is_some(), "micromamba, mamba or conda"),
            NeedSource::Python(_) | NeedSource::PythonWithSource(_) => python(),
            NeedSource::Npm(_) => lacks(npm::is_usable(), "npm with Node.js 26 or later"),
            NeedSource::Commit(commit) => lacks(released::is_in_history(commit), "such commit in this copy"),
            NeedSource::Modules => lacks(cfg!(target_arch = "x86_64"), "build for this processor")
                .or_else(debian)
                .or_else(python),
        }
    }
}

impl std::fmt::Display for NeedSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            NeedSource::Debian(suite, packages) | NeedSource::Language(_, suite, packages) => {
                write!(f, "{} (Debian {suite}, unpacked)", packages.join(" "))
            }
            NeedSource::Conda(packages) => write!(f, "{} (conda-forge)", packages.join(" ")),
            NeedSource::Python(packages) | NeedSource::PythonWithSource(packages) => {
                write!(f, "{} (PyPI)", packages.join(" "))
            }
            NeedSource::Npm(packages) => write!(f, "{} (npm)", packages.join(" ")),
            NeedSource::Commit(commit) => write!(f, "Redoubt {commit} (built from the history)"),
            NeedSource::Modules => f.write_str(&modules::description()),
        }
    }
}
