//! Debian packages of other releases than this machine's, downloaded and not installed.

use crate::process::{find_program, output};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A private apt: its own package lists and cache, so the system's stay as they are.
pub(crate) struct Apt {
    folder: PathBuf,
}

impl Apt {
    /// Prepares apt in `folder` for packages of the Debian release `suite`.
    ///
    /// # Errors
    /// When this is not a Debian with package sources.
    pub(crate) fn prepare(folder: &Path, suite: &str) -> Result<Apt> {
        for sub in ["lists/partial", "cache/archives/partial", "parts", "downloads"] {
            fs::create_dir_all(folder.join(sub))?;
        }
        let keyring = "/usr/share/keyrings/debian-archive-keyring.gpg";
        let source = format!("deb [signed-by={keyring}] {} {} main\n", mirror()?, suite);
        fs::write(folder.join("sources.list"), source)?;
        let apt = Apt { folder: folder.into() };
        output(apt.command().arg("update"))?;
        Ok(apt)
    }

    fn command(&self) -> Command {
        let mut command = Command::new("apt-get");
        command.arg("-qq").current_dir(self.folder.join("downloads"));
        let folder = self.folder.display();
        for option in [
            format!("Dir::Etc::sourcelist={folder}/sources.list"),
            format!("Dir::Etc::sourceparts={folder}/parts"),
            format!("Dir::State::Lists={folder}/lists"),
            format!("Dir::Cache={folder}/cache"),
            // What is installed here is no candidate.
            "Dir::State::status=/dev/null".to_string(),
            "APT::Sandbox::User=root".to_string(),
            "Acquire::Languages=none".to_string(),
            // Images of containers turn this cache off, and each command then reads all lists again.
            "Dir::Cache::pkgcache=pkgcache.bin".to_string(),
        ] {
            command.arg("-o").arg(option);
        }
        command
    }

    /// Returns the names of the packages that these need, at any depth.
    ///
    /// # Errors
    /// When the release has none of that name.
    pub(crate) fn dependencies(&self, packages: &[&str]) -> Result<Vec<String>> {
        let plan =
            output(self.command().args(["--simulate", "--no-install-recommends", "install"]).args(packages))?;
        Ok(plan
            .lines()
            .filter_map(|line| Some(line.strip_prefix("Inst ")?.split(' ').next()?.to_owned()))
            .collect())
    }

    /// Downloads packages and returns the paths of their files.
    ///
    /// # Errors
    /// When the release has none of that name.
    pub(crate) fn download(&self, packages: &[&str]) -> Result<Vec<PathBuf>> {
        let downloads = self.folder.join("downloads");
        for old in files(&downloads)? {
            fs::remove_file(old)?;
        }
        output(self.command().arg("download").args(packages))?;
        files(&downloads)
    }
}

/// Returns the Debian mirror that this machine uses.
///
/// # Errors
/// When this is no Debian.
pub(crate) fn mirror() -> Result<String> {
    for program in ["apt-get", "dpkg"] {
        find_program(program).with_context(|| format!("there is no {program}"))?;
    }
    let mut sources = vec![PathBuf::from("/etc/apt/sources.list")];
    sources.extend(files(Path::new("/etc/apt/sources.list.d")).unwrap_or_default());
    for source in sources {
        let text = fs::read_to_string(source).unwrap_or_default();
        let lines = text.lines().filter(|line| line.starts_with("deb ") || line.starts_with("URIs:"));
        let is_mirror = |word: &&str| word.contains("://") && word.trim_end_matches('/').ends_with("/debian");
        if let Some(found) = lines.flat_map(str::split_whitespace).find(is_mirror) {
            return Ok(found.into());
        }
    }
    bail!("there is no Debian mirror among the apt sources")
}

/// Everything directly in a folder.
///
/// # Errors
/// When it cannot be read.
pub(crate) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    entries.map(|entry| Ok(entry?.path())).collect()
}
