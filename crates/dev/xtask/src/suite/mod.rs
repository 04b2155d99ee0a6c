//! The test suite: each test runs once, in a process of its own.

pub(crate) mod budget;
mod compiler;
mod generated;
mod groups;
mod idle;
mod job;
mod programs;
pub(crate) mod report;
mod runner;

pub(crate) use compiler::run_rustc;
pub(crate) use generated::{generated_tests, is_soak_only, with_failed_seeds};
pub(crate) use groups::{TestGroup, is_quick};
pub(crate) use job::{TestJob, TestTier};
pub(crate) use programs::rest_targets;

use crate::needs::{self, SetUp};
use crate::process::target_dir;
use anyhow::{Result, ensure};
use report::TestReport;
use runner::RunLimits;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The time after which a test counts as hanging.
const TIME_LIMIT: Duration = Duration::from_secs(420);

/// The treatment of programs and libraries that a test asks for and that are not installed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NeedsPolicy {
    AsTheyAre,
    /// They are installed, and the test starts again.
    Install,
}

/// Builds the basic tests, and returns a job for each.
///
/// # Errors
/// When they cannot be built.
pub(crate) fn build_basic() -> Result<Vec<TestJob>> {
    programs::build(TestTier::Basic)
}

/// Builds the other tests, and returns their jobs and the basic ones.
///
/// # Errors
/// When they cannot be built, or a list of this module names a test that does not exist.
pub(crate) fn add_rest(basic: Vec<TestJob>) -> Result<Vec<TestJob>> {
    let mut jobs = programs::build(TestTier::Rest)?;
    jobs.extend(basic);
    let names = Vec::from_iter(jobs.iter().map(|job| job.name.as_str()));
    let unmatched = [groups::unmatched_names(&names), generated::unmatched_names(&names)].concat();
    ensure!(unmatched.is_empty(), "xtask/src/suite names tests that do not exist: {unmatched:?}");
    Ok(jobs)
}

/// True if no part is given, or the name has one of them.
pub(crate) fn is_named(name: &str, parts: &[String]) -> bool {
    parts.is_empty() || parts.iter().any(|part| name.contains(part))
}

/// Returns the jobs that `is_named` chooses.
///
/// # Errors
/// When there is none.
pub(crate) fn named(mut jobs: Vec<TestJob>, parts: &[String]) -> Result<Vec<TestJob>> {
    jobs.retain(|job| is_named(&job.name, parts));
    ensure!(!jobs.is_empty(), "none of these tests has {} in its name", parts.join(" or "));
    Ok(jobs)
}

/// Runs the jobs, and starts none after `until`.
///
/// # Errors
/// When a process cannot be started or waited for.
pub(crate) fn run(mut jobs: Vec<TestJob>, policy: NeedsPolicy, until: Option<Instant>) -> Result<TestReport> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u32>().ok());
    let threads = number("RUST_TEST_THREADS").map(|count| count as usize);
    let time = TIME_LIMIT.saturating_mul(number("REDOUBT_EFFORT").unwrap_or(1));
    let has_rest = jobs.iter().any(|job| job.tier == TestTier::Rest);
    let (servers, further) = threads.map_or((2 * cores, 2 * cores), |count| (count, 0));
    let mut limits = RunLimits { servers, further, computing: cores, lowers_priority: has_rest, time, until };
    let output = target_dir().join(format!("tmp/output-{}", std::process::id()));
    let (mut report, mut tried) = (TestReport::default(), BTreeSet::new());
    loop {
        let (mut deferred, mut variables) = (Vec::new(), Vec::new());
        if has_rest {
            if policy == NeedsPolicy::Install {
                deferred.extend(needs::missing_names().0.into_iter().filter(|name| !tried.contains(*name)));
            }
            variables = needs::variables();
            variables.push(("REDOUBT_DEFERRED", deferred.join(",").into()));
        }
        let mut pass =
            runner::run(jobs.iter().map(|job| job.with_variables(&variables)).collect(), &limits, &output)?;
        let (waiting, wanted) = pass.take_waiting(&deferred);
        report.extend(pass);
        if wanted.is_empty() {
            return Ok(report);
        }
        let began = Instant::now();
        if let Err(error) = SetUp::providing(&wanted).install() {
            // The tests that need it say so: they are skipped, and with `CI` they fail.
            eprintln!("{error:#}");
        }
        limits.until = limits.until.map(|until| until + began.elapsed());
        tried.extend(wanted);
        jobs.retain(|job| waiting.contains(&job.name));
    }
}
