//! Compiles test programs without optimization. No profile can say that: Cargo gives a library and its tests the same one. So this
//! program stands in for rustc while the tests are built. Cargo does not tell such a build from its own, and repeats none.

use anyhow::Result;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Is set when Cargo calls this program in place of rustc.
const WRAPS_RUSTC: &str = "REDOUBT_WRAPS_RUSTC";

/// The packages and crates of the test programs that would lose more time than their build saves.
const OPTIMIZED: [(&str, &str); 7] = [
    ("redoubt-agreement", "model"),
    ("redoubt-persistence", "all"),
    ("redoubt-replication", "exactly_once"),
    ("redoubt-search", "redoubt_search"),
    ("redoubt-server", "inside"),
    ("redoubt-store", "redoubt_store"),
    ("redoubt-vectors", "redoubt_vectors"),
];

/// Has this command of Cargo call `run_rustc`, unless the caller has a wrapper already.
pub(super) fn wrap_rustc(cargo: &mut Command) -> Result<()> {
    if std::env::var_os("RUSTC_WRAPPER").is_none() {
        cargo.env("RUSTC_WRAPPER", std::env::current_exe()?).env(WRAPS_RUSTC, "1");
    }
    Ok(())
}

/// Replaces this process by rustc if Cargo has called it for that, and returns otherwise.
///
/// # Errors
/// When rustc cannot be started.
pub(crate) fn run_rustc() -> Result<()> {
    let mut words = std::env::args_os().skip(1);
    let Some(rustc) = words.next().filter(|_| std::env::var_os(WRAPS_RUSTC).is_some()) else { return Ok(()) };
    let [package, name] =
        ["CARGO_PKG_NAME", "CARGO_CRATE_NAME"].map(|name| std::env::var(name).unwrap_or_default());
    let is_test = std::env::args_os().any(|word| word == "--test") && !OPTIMIZED.contains(&(&package, &name));
    Err(Command::new(rustc).args(words).args(is_test.then_some("-Copt-level=0")).exec().into())
}
