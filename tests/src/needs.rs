//! Programs, libraries and rights that not every machine has. A test that goes without one counts as skipped, not as passed.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

/// Names the file to which a test adds its reasons for skipping. `cargo xtask test` sets it for each test.
const SKIPS_FILE: &str = "REDOUBT_SKIPS";
/// Lists, with commas, what `cargo xtask test` has no way to install on this machine.
const UNAVAILABLE: &str = "REDOUBT_UNAVAILABLE";
/// Lists, with commas, what `cargo xtask test NAME` installs if a test asks for it. It then starts that test again.
const DEFERRED: &str = "REDOUBT_DEFERRED";
/// Is set for the tests of `cargo xtask test` without `--all`.
const BASIC: &str = "REDOUBT_BASIC";

/// Fails a basic test that asks for something, also on a machine that has it.
fn assert_not_basic(what: &str) {
    assert!(std::env::var_os(BASIC).is_none(), "a test that needs {what} belongs in a program of --all");
}

fn is_listed(name: &str, variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|list| list.split(',').any(|item| item == name))
}

/// The kind of thing that a test needs.
#[derive(Clone, Copy, Debug)]
pub enum TestNeed<'a> {
    /// The program, variable or file of this name, which `cargo xtask test --all` provides.
    Installed(&'a str),
    /// Something that no installation provides, in words: "root", "a server with debug assertions".
    Other(&'a str),
}

/// Returns `found`. If that is `None`, records that the running test is skipped, and why.
///
/// # Panics
/// When `CI` is set and the missing thing could have been installed, or a basic test asks for an installation.
pub fn require<T>(found: Option<T>, need: TestNeed<'_>) -> Option<T> {
    if let TestNeed::Installed(name) = need {
        assert_not_basic(name);
    }
    // The machine may have a program of that name in another version.
    let is_deferred = matches!(need, TestNeed::Installed(name) if is_listed(name, DEFERRED));
    if found.is_some() && !is_deferred {
        return found;
    }
    let reason = match need {
        TestNeed::Installed(name) => {
            let is_excused = is_deferred || std::env::var_os("CI").is_none() || is_listed(name, UNAVAILABLE);
            assert!(is_excused, "{name} is missing, and CI is set: `cargo xtask test --all` installs it");
            format!("{name} is missing\n")
        }
        TestNeed::Other(what) => format!("needs {what}\n"),
    };
    let recorded = match std::env::var_os(SKIPS_FILE) {
        Some(path) => File::options().create(true).append(true).open(path),
        // Not `eprintln!`: libtest hides what a test prints unless the test fails.
        None => return std::io::stderr().write_all(format!("skipped: {reason}").as_bytes()).ok().and(None),
    };
    recorded.and_then(|mut file| file.write_all(reason.as_bytes())).expect("a skip can be recorded");
    None
}

/// Returns `is_there`. If that is false, records a skip for something that no installation provides.
pub fn has(is_there: bool, what: &str) -> bool {
    require(is_there.then_some(()), TestNeed::Other(what)).is_some()
}

/// Requires a program in `PATH`.
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|folder| folder.join(name)).find(|path| path.is_file());
    require(found, TestNeed::Installed(name))
}

/// Requires a variable in which `cargo xtask test --all` names a program or a folder.
pub fn variable(name: &str) -> Option<PathBuf> {
    require(std::env::var_os(name).map(PathBuf::from), TestNeed::Installed(name))
}

/// Requires the server of the latest release, which is the only one from which a rolling upgrade works.
pub fn released_server() -> Option<PathBuf> {
    variable("REDOUBT_RELEASED")
}

/// Requires a file of a reference server, by its path in `REDOUBT_PEERS` or `target/peers`.
pub fn peer_file(path: &str) -> Option<PathBuf> {
    let peers = std::env::var_os("REDOUBT_PEERS")
        .map_or_else(|| profile_dir().with_file_name("peers"), PathBuf::from);
    let peer = path.split('/').next().unwrap_or(path);
    require(Some(peers.join(path)).filter(|path| path.exists()), TestNeed::Installed(peer))
}

/// True if the tests run as root. Records no skip.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Requires root.
pub fn root() -> bool {
    assert_not_basic("root");
    has(is_root(), "root")
}

/// Requires the right to mount file systems in a mount namespace of the test's own.
pub fn mounts() -> bool {
    let unshare = || Command::new("unshare").args(["--mount", "true"]).output();
    root() && has(unshare().is_ok_and(|output| output.status.success()), "mount namespaces")
}

/// Returns `target/<profile>`: test programs live in its `build/<package>/<hash>/out`.
pub(crate) fn profile_dir() -> PathBuf {
    let program = std::env::current_exe().expect("a test knows its own path");
    let dir = program.parent().expect("a program is in a folder");
    let levels = if dir.ends_with("out") { 4 } else { 0 };
    dir.ancestors().nth(levels).expect("a test is built in a profile folder").into()
}
