//! `cargo xtask test`: everything CI checks, on a machine that may have nothing but Rust.

use crate::process::{cargo, find_program, root, run as run_program, target_dir};
use crate::times::StepTimer;
use crate::{needs, suite};
use anyhow::{Context, Result};
use std::process::Command;

/// Builds everything, then runs all tests, tidy's among them, clippy, and what checks the dependencies. Arguments are handed to `cargo test`,
/// which is all that is run then.
///
/// # Errors
/// When anything fails.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let times = StepTimer::new();
    let outcome = match arguments {
        [] => all(&times),
        [quick] if quick == "--quick" => some_at_once(&times),
        _ => some(arguments, &times),
    };
    times.print();
    outcome
}

fn all(times: &StepTimer) -> Result<()> {
    check_dependencies()?;
    let (programs, tests) = std::thread::scope(|scope| {
        let needs = scope.spawn(|| times.take("what the tests compare with", needs::get));
        let programs = times.take("build", || suite::build(&mut whole("test")))?;
        anyhow::Ok((programs, tests(needs.join().expect("looking for programs does not panic"))))
    })?;
    let mut clippy = whole("clippy");
    // The fuzz targets are checked, not run: any file will do for libFuzzer, which would be compiled otherwise.
    clippy.env("CUSTOM_LIBFUZZER_PATH", root().join("fuzz/Cargo.toml"));
    clippy.args(["--all-targets", "--", "-D", "warnings"]);
    let mut examples = whole("test");
    examples.arg("--doc");
    suite::run(&programs, &[("clippy", clippy), ("examples in the documentation", examples)], &tests, times)
}

/// The tests that take little time, without what they need from elsewhere.
fn some_at_once(times: &StepTimer) -> Result<()> {
    let mut programs = times.take("build", || suite::build(&mut whole("test")))?;
    programs.retain_mut(suite::Binary::hurry);
    suite::run(&programs, &[], &tests(Vec::new()), times)
}

/// Runs `cargo test` with these arguments, after providing everything that the tests need.
fn some(arguments: &[String], times: &StepTimer) -> Result<()> {
    // It builds the server too: the tests of its command line need it.
    times.take("build", || suite::build(&mut whole("test")))?;
    let mut tests = tests(needs::get());
    times.run("tests", tests.arg("--no-fail-fast").args(arguments))
}

/// `cargo test`, with the variables that tell the tests where things are.
fn tests(needs: Vec<(&'static str, std::path::PathBuf)>) -> Command {
    let mut tests = whole("test");
    tests.envs(needs).env("REDOUBT_SERVER", target_dir().join("debug/redoubt-server"));
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        // Much of their time they wait for servers. Those must not wait for long themselves.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        tests.env("RUST_TEST_THREADS", (cores + cores.div_ceil(2)).to_string());
    }
    tests
}

/// Licences, sources and bans of all dependencies; known vulnerabilities where their list can be fetched.
fn check_dependencies() -> Result<()> {
    if find_program("cargo-deny").is_none() {
        eprintln!(
            "cargo-deny is missing: licences and sources of the dependencies are not checked. \
             `cargo install --locked cargo-deny` installs it."
        );
        return Ok(());
    }
    let deny = |what: &[&str]| {
        let mut command = cargo();
        command.args(["deny", "--log-level", "error", "check"]).args(what);
        command
    };
    run_program(&mut deny(&["bans", "licenses", "sources"]))?;
    let advisories = deny(&["advisories"]).output().context("running cargo deny")?;
    let text = String::from_utf8_lossy(&advisories.stderr);
    match advisories.status.success() {
        true => Ok(()),
        false if text.contains("failed to fetch advisory database") => {
            eprintln!("the list of known vulnerabilities cannot be fetched here: they are not checked");
            Ok(())
        }
        false => anyhow::bail!("cargo deny check advisories:\n{text}"),
    }
}

/// A command of cargo for the whole workspace. All of them name the same packages: with others, cargo would choose other features for the
/// dependencies, and compile them again.
fn whole(subcommand: &str) -> Command {
    let mut command = cargo();
    command.args([subcommand, "--workspace"]);
    command
}
