//! `cargo xtask test`: the basic tests, which need only what the server's build needs, and with `--all` everything that CI checks.

use crate::needs::{self, SetUp};
use crate::process::{in_workspace, root, run as run_program, target_dir, whole};
use crate::suite::budget::CpuBudget;
use crate::suite::{self, NeedsPolicy, TestGroup, TestJob, TestTier, is_quick};
use crate::times::StepTimer;
use anyhow::{Context, Result};
use std::process::ExitCode;

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct TestOptions {
    /// Runs only the short unit tests, and conversations with our server
    #[arg(long, group = "scope")]
    quick: bool,
    /// Adds the linters, the heavy tests, and those that need other programs or root. First says what it installs
    #[arg(long, group = "scope")]
    all: bool,
    /// Runs only what --all adds
    #[arg(long, group = "scope")]
    rest: bool,
    /// Parts of the names of the tests to run, such as cluster_slots::, store/unit or clippy. Only what these tests ask for is
    /// installed. With any other option, such as --test, all arguments go to `cargo test`, and everything is installed
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    names: Vec<String>,
}

impl TestOptions {
    /// Takes our own options out of the names, where clap leaves those that follow a name.
    fn with_late_options(mut self) -> TestOptions {
        for (option, is_set) in
            [("--quick", &mut self.quick), ("--all", &mut self.all), ("--rest", &mut self.rest)]
        {
            *is_set |= self.names.extract_if(.., |name| name == option).count() > 0;
        }
        self
    }

    fn runs(&self, tier: TestTier) -> bool {
        match tier {
            TestTier::Basic => !self.rest,
            TestTier::Rest => self.all || self.rest || !(self.quick || self.names.is_empty()),
        }
    }

    fn chooses(&self, job: &TestJob) -> bool {
        let is_left_to_soak = self.names.is_empty() && suite::is_soak_only(&job.name);
        self.runs(job.tier) && (!self.quick || is_quick(&job.name)) && !is_left_to_soak
    }
}

/// Runs the chosen tests.
///
/// # Errors
/// When the tests cannot be built or started, or CI lacks a reference server.
pub(crate) fn run(options: TestOptions) -> Result<ExitCode> {
    let (times, seed, options) = (StepTimer::new(), seed()?, options.with_late_options());
    if options.names.iter().any(|name| name.starts_with('-')) {
        SetUp::all().install()?;
        run_program(whole("test").envs(needs::variables()).arg("--no-fail-fast").args(&options.names))?;
        return Ok(ExitCode::SUCCESS);
    }
    let installs_all = options.runs(TestTier::Rest) && options.names.is_empty();
    let set_up = installs_all.then(SetUp::all);
    if let Some(set_up) = set_up.as_ref().filter(|_| std::env::var_os("CI").is_some()) {
        set_up.require_reference_servers()?;
    }
    let mut budget = CpuBudget::read()?;
    let mut jobs = budget.charge_build(TestTier::Basic, || times.take("build", suite::build_basic))?;
    if options.runs(TestTier::Rest) {
        jobs = budget.charge_build(TestTier::Rest, || build_rest(&times, jobs, set_up))?;
    }
    let again = suite::with_failed_seeds(&jobs);
    jobs.iter_mut().for_each(|job| job.set_seed(seed));
    let jobs = checks()?.into_iter().chain(jobs).chain(again).filter(|job| options.chooses(job));
    let jobs = suite::named(jobs.collect(), &options.names)?;
    // Another seed may choose another release.
    let policy = if installs_all && seed == 1 { NeedsPolicy::AsTheyAre } else { NeedsPolicy::Install };
    let report = times.take("tests", || suite::run(jobs, policy, None))?;
    let table = target_dir().join(if options.rest { "tests-rest.txt" } else { "tests.txt" });
    std::fs::write(&table, report.table())?;
    times.print();
    if options.names.is_empty() && !options.quick {
        report.processor_times().for_each(|(name, time)| budget.charge_test(name, time));
        println!("\n{}", budget.table(|tier| options.runs(tier)));
    }
    println!("\nThe verdict and time of each test are in {}\n{}", table.display(), report.summary());
    Ok(if report.failed().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the seed that the caller has set, or that of the suite.
fn seed() -> Result<u32> {
    let Ok(text) = std::env::var("REDOUBT_SEED") else { return Ok(1) };
    let seed = text.parse().ok().filter(|seed| *seed > 0);
    seed.with_context(|| format!("REDOUBT_SEED is '{text}', and must be a number from 1 to {}", u32::MAX))
}

/// Builds the other tests, and meanwhile installs what was planned. Returns all tests.
fn build_rest(times: &StepTimer, basic: Vec<TestJob>, set_up: Option<SetUp>) -> Result<Vec<TestJob>> {
    std::thread::scope(|scope| {
        let installing = set_up.map(|set_up| scope.spawn(move || times.take("set-up", || set_up.install())));
        let jobs = times.take("build of the rest", || suite::add_rest(basic));
        if let Some(Err(error)) = installing.map(|thread| thread.join().expect("installing does not panic")) {
            // The tests that need it say so: they are skipped, and with `CI` they fail.
            eprintln!("{error:#}");
        }
        jobs
    })
}

/// Returns the checks that are no tests of a package.
fn checks() -> Result<[TestJob; 4]> {
    let mut examples = whole("test");
    examples.arg("--doc");
    let job = |name, command| TestJob::program(name, command, TestGroup::Computing);
    let own = |name: &str| {
        let mut command = in_workspace(std::env::current_exe()?);
        command.arg(name);
        anyhow::Ok(command)
    };
    Ok([
        job("examples in the documentation", examples),
        job("tidy", own("tidy")?),
        job("clippy", own("clippy")?),
        TestJob::program("training for PGO", own("check-training")?, TestGroup::Servers),
    ])
}

/// `cargo xtask clippy`: lints all code.
///
/// # Errors
/// When there is a warning.
pub(crate) fn clippy() -> Result<()> {
    // `--all-targets` leaves out the test programs that `cargo test` does not run.
    for targets in [vec!["--all-targets".to_owned()], suite::rest_targets()?] {
        let mut clippy = whole("clippy");
        // The fuzz targets are checked, not run: any file will do for libFuzzer, which would be compiled otherwise.
        clippy.env("CUSTOM_LIBFUZZER_PATH", root().join("fuzz/Cargo.toml"));
        run_program(clippy.arg("--keep-going").args(targets).args(["--", "-D", "warnings"]))?;
    }
    Ok(())
}
