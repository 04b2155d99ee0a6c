//! `cargo xtask test`: everything CI checks, on a machine that may have nothing but Rust.

use crate::needs::{self, SetUp};
use crate::process::{root, run as run_program, target_dir, whole};
use crate::suite::{self, NeedsPolicy, TestGroup, TestJob, is_quick};
use crate::times::StepTimer;
use anyhow::{Context, Result};
use std::process::{Command, ExitCode};

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct TestOptions {
    /// Runs only the short unit tests, and conversations with our server. Installs nothing
    #[arg(long)]
    quick: bool,
    /// Parts of the names of the tests to run, such as cluster_slots::, store/unit or clippy. Only what these tests ask for is
    /// installed. With any option, such as --test, all arguments go to `cargo test`, and everything is installed
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Runs all tests, the quick ones, or those whose names have one of the arguments in them. Other options go to `cargo test`.
///
/// # Errors
/// When the tests cannot be built or started.
pub(crate) fn run(options: &TestOptions) -> Result<ExitCode> {
    let (times, seed) = (StepTimer::new(), seed()?);
    let quick = options.quick || options.arguments.iter().any(|argument| argument == "--quick");
    let names = Vec::from_iter(options.arguments.iter().filter(|argument| *argument != "--quick").cloned());
    let is_for_cargo = names.iter().any(|argument| argument.starts_with('-'));
    let installs_all = is_for_cargo || (names.is_empty() && !quick);
    let mut jobs = build(&times, installs_all.then(SetUp::all))?;
    if is_for_cargo {
        run_program(whole("test").envs(needs::variables()).arg("--no-fail-fast").args(names))?;
        return Ok(ExitCode::SUCCESS);
    }
    let again = suite::with_failed_seeds(&jobs);
    jobs.iter_mut().for_each(|job| job.set_seed(seed));
    let jobs = checks().into_iter().filter(|_| !quick).chain(jobs).chain(again);
    let jobs = suite::named(jobs.filter(|job| !quick || is_quick(&job.name)).collect(), &names)?;
    // Another seed may choose another release.
    let policy =
        if quick || (installs_all && seed == 1) { NeedsPolicy::AsTheyAre } else { NeedsPolicy::Install };
    let report = times.take("tests", || suite::run(jobs, policy, None))?;
    let table = target_dir().join("tests.txt");
    std::fs::write(&table, report.table())?;
    times.print();
    println!("\nThe verdict and time of each test are in {}\n{}", table.display(), report.summary());
    Ok(if report.failed().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the seed that the caller has set, or that of the suite.
fn seed() -> Result<u32> {
    let Ok(text) = std::env::var("REDOUBT_SEED") else { return Ok(1) };
    let seed = text.parse().ok().filter(|seed| *seed > 0);
    seed.with_context(|| format!("REDOUBT_SEED is '{text}', and must be a number from 1 to {}", u32::MAX))
}

/// Builds the tests, and meanwhile installs what was planned.
fn build(times: &StepTimer, set_up: Option<SetUp>) -> Result<Vec<TestJob>> {
    std::thread::scope(|scope| {
        let installing = set_up.map(|set_up| scope.spawn(move || times.take("set-up", || set_up.install())));
        let jobs = times.take("build", suite::build);
        if let Some(Err(error)) = installing.map(|thread| thread.join().expect("installing does not panic")) {
            // The tests that need it say so: they are skipped, and with `CI` they fail.
            eprintln!("{error:#}");
        }
        jobs
    })
}

/// Returns the checks that compile, and so cannot be tests themselves.
fn checks() -> Vec<TestJob> {
    let mut clippy = whole("clippy");
    // The fuzz targets are checked, not run: any file will do for libFuzzer, which would be compiled otherwise.
    clippy.env("CUSTOM_LIBFUZZER_PATH", root().join("fuzz/Cargo.toml"));
    clippy.args(["--all-targets", "--", "-D", "warnings"]);
    let mut examples = whole("test");
    examples.arg("--doc");
    let job = |(name, command): (&str, Command)| TestJob::program(name, command, TestGroup::Computing);
    [("examples in the documentation", examples), ("clippy", clippy)].map(job).into()
}
