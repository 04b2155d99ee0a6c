//! `cargo xtask test`: everything CI checks, on a machine that may have nothing but Rust.

use crate::needs::{self, SetUp};
use crate::process::{cargo, root, run as run_program, target_dir};
use crate::suite::programs::{self, TestProgram};
use crate::suite::runner::{self, RunLimits};
use crate::suite::{TestGroup, TestJob, is_quick, unmatched_names};
use crate::times::StepTimer;
use anyhow::{Result, ensure};
use std::ffi::OsString;
use std::process::{Command, ExitCode};
use std::time::Duration;

/// The time after which a test counts as hanging.
const TIME_LIMIT: Duration = Duration::from_secs(420);

/// Variables of the environment that tell the tests where things are.
type Variables = Vec<(&'static str, OsString)>;

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct TestOptions {
    /// Runs only the short unit tests, and conversations with our server. Installs nothing
    #[arg(long, conflicts_with = "arguments")]
    quick: bool,
    /// Parts of the names of the tests to run, such as cluster_slots::, store/unit or clippy. With any option, such as --test, all
    /// arguments go to `cargo test`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Runs all tests, the quick ones, or those whose names have one of the arguments in them. Other options go to `cargo test`.
///
/// # Errors
/// When the tests cannot be built or started.
pub(crate) fn run(TestOptions { quick, arguments }: &TestOptions) -> Result<ExitCode> {
    let times = StepTimer::new();
    if *quick {
        let mut jobs = jobs(&times.take("build", || programs::build(&mut whole("test")))?)?;
        jobs.retain(|job| is_quick(&job.name));
        return run_jobs(jobs, needs::installed_variables(), &times);
    }
    let (programs, variables) = build_and_set_up(&times)?;
    if arguments.iter().any(|argument| argument.starts_with('-')) {
        run_program(whole("test").envs(variables).arg("--no-fail-fast").args(arguments))?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut jobs: Vec<TestJob> = checks().into_iter().chain(jobs(&programs)?).collect();
    jobs.retain(|job| arguments.is_empty() || arguments.iter().any(|part| job.name.contains(part)));
    ensure!(!jobs.is_empty(), "no test has {} in its name", arguments.join(" or "));
    run_jobs(jobs, variables, &times)
}

/// Builds the tests, and meanwhile installs what they need.
fn build_and_set_up(times: &StepTimer) -> Result<(Vec<TestProgram>, Variables)> {
    let set_up = SetUp::all();
    let (programs, installed) = std::thread::scope(|scope| {
        let installing = scope.spawn(|| times.take("set-up", || set_up.install()));
        let programs = times.take("build", || programs::build(&mut whole("test")));
        (programs, installing.join().expect("installing does not panic"))
    });
    if let Err(error) = installed {
        // The tests that need it say so: they are skipped, and with `CI` they fail.
        eprintln!("{error:#}");
    }
    Ok((programs?, set_up.variables()))
}

fn jobs(programs: &[TestProgram]) -> Result<Vec<TestJob>> {
    let jobs: Vec<TestJob> =
        programs.iter().map(TestProgram::jobs).collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    let unmatched = unmatched_names(&Vec::from_iter(jobs.iter().map(|job| job.name.as_str())));
    ensure!(unmatched.is_empty(), "xtask/src/suite/groups.rs names tests that do not exist: {unmatched:?}");
    Ok(jobs)
}

/// Returns the checks that compile, and so cannot be tests themselves.
fn checks() -> Vec<TestJob> {
    let mut clippy = whole("clippy");
    // The fuzz targets are checked, not run: any file will do for libFuzzer, which would be compiled otherwise.
    clippy.env("CUSTOM_LIBFUZZER_PATH", root().join("fuzz/Cargo.toml"));
    clippy.args(["--all-targets", "--", "-D", "warnings"]);
    let mut examples = whole("test");
    examples.arg("--doc");
    let job = |(name, command): (&str, Command)| TestJob {
        name: name.to_owned(),
        command,
        group: TestGroup::Computing,
        is_single_test: false,
    };
    [("examples in the documentation", examples), ("clippy", clippy)].map(job).into()
}

fn run_jobs(mut jobs: Vec<TestJob>, variables: Variables, times: &StepTimer) -> Result<ExitCode> {
    for job in jobs.iter_mut().filter(|job| job.is_single_test) {
        job.command.envs(variables.clone()).env("REDOUBT_SERVER", target_dir().join("debug/redoubt-server"));
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let servers = std::env::var("RUST_TEST_THREADS").ok().and_then(|count| count.parse().ok());
    let limits = RunLimits { servers: servers.unwrap_or(2 * cores), computing: cores, time: TIME_LIMIT };
    let output = target_dir().join(format!("tmp/output-{}", std::process::id()));
    let report = times.take("tests", || runner::run(jobs, &limits, &output))?;
    let table = target_dir().join("tests.txt");
    std::fs::write(&table, report.table())?;
    times.print();
    println!("\nThe verdict and time of each test are in {}\n{}", table.display(), report.summary());
    Ok(if report.failed().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A command of cargo for the whole workspace. All of them name the same packages: with others, cargo would choose other features for the
/// dependencies, and compile them again.
fn whole(subcommand: &str) -> Command {
    let mut command = cargo();
    command.args([subcommand, "--workspace"]);
    command
}
