//! `cargo xtask soak`: rounds of the generated tests, the fuzzers and the torture, each round with the next seed, beside one
//! deployment that lives throughout.

use crate::fuzz::{self, FuzzTarget};
use crate::needs::SetUp;
use crate::process::{build_own, in_workspace, target_dir};
use crate::suite::report::TestReport;
use crate::suite::{self, NeedsPolicy, TestGroup, TestJob};
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::process::{Child, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// The subjects of the torture, each of which is a job.
const TORTURES: [&str; 6] = [
    "torture/nodes",
    "torture/deployment",
    "torture/cluster",
    "torture/copies",
    "torture/links",
    "torture/survivors",
];

/// The name of the long-lived deployment.
const ENDURANCE: &str = "endurance";

/// Options of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct SoakOptions {
    /// Starts jobs for so many minutes after the build, or until a round has failed
    #[arg(long, value_parser = minutes)]
    minutes: Duration,
    /// The seed of the first round; each further round has the next [default: random]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1 << 31))]
    seed: Option<u32>,
    /// Goes on after a failure, so that the long-lived deployment gets its full time
    #[arg(long)]
    keep_going: bool,
    /// The program of the long-lived deployment [default: a release build]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Parts of the names of the jobs to run, such as sim/, matrix::, fuzz/rdb, torture or endurance
    names: Vec<String>,
}

fn minutes(text: &str) -> Result<Duration, &'static str> {
    let minutes = text.parse::<f64>().ok().filter(|minutes| *minutes > 0.0 && *minutes < 1e6);
    minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0)).ok_or("expected a number above 0")
}

/// The chosen jobs of all kinds, built.
struct SoakJobs {
    tests: Vec<TestJob>,
    fuzzers: Vec<FuzzTarget>,
    tortures: Vec<&'static str>,
}

impl SoakJobs {
    fn build(parts: &[String]) -> Result<SoakJobs> {
        let mut tests = suite::generated_tests(suite::add_rest(suite::build_basic()?)?)?;
        let mut fuzzers = fuzz::names()?;
        tests.retain(|job| suite::is_named(&job.name, parts));
        fuzzers.retain(|name| suite::is_named(name, parts));
        let tortures = Vec::from_iter(TORTURES.into_iter().filter(|name| suite::is_named(name, parts)));
        let count = tests.len() + fuzzers.len() + tortures.len();
        ensure!(
            count > 0 || suite::is_named(ENDURANCE, parts),
            "no job of the soak has {} in its name",
            parts.join(" or ")
        );
        if !tortures.is_empty() {
            build_own("redoubt-e2e")?;
            SetUp::libraries().install()?;
        }
        Ok(SoakJobs { tests, fuzzers: fuzz::build(&fuzzers)?, tortures })
    }

    /// Returns the jobs of one round in random order, each with the command that repeats it.
    fn round(&self, seed: u32) -> Result<Vec<(TestJob, String)>> {
        let test = |job: &TestJob| {
            let mut job = job.clone();
            job.set_seed(seed);
            let again = format!("REDOUBT_SEED={seed} cargo xtask test '{}'", job.name);
            (job, again)
        };
        let torture = |name: &&str| {
            let subject = name.trim_start_matches("torture/");
            let arguments = format!("torture --on {subject} --seed {seed} --minutes 0");
            let mut command = in_workspace(target_dir().join("debug/redoubt-e2e"));
            command.args(arguments.split(' '));
            (TestJob::program(name, command, TestGroup::Faults), format!("cargo xtask {arguments}"))
        };
        let mut jobs = self.fuzzers.iter().map(|target| target.job(seed)).collect::<Result<Vec<_>>>()?;
        jobs.extend(self.tests.iter().map(test).chain(self.tortures.iter().map(torture)));
        let order = RandomState::new();
        jobs.sort_by_key(|(job, _)| order.hash_one(&job.name));
        Ok(jobs)
    }
}

fn start_endurance(options: &SoakOptions, seed: u32) -> Result<Child> {
    let server = options.server.clone().map_or_else(|| crate::e2e::build(true), Ok)?;
    let mut harness = build_own("redoubt-e2e")?;
    harness.args([ENDURANCE, "--seed", &seed.to_string(), "--server"]).arg(server);
    Ok(harness.stdin(Stdio::piped()).spawn()?)
}

/// Runs rounds until one fails or the time is over, and prints how to repeat each failure.
///
/// # Errors
/// When the jobs cannot be built or started.
pub(crate) fn run(options: &SoakOptions) -> Result<ExitCode> {
    let chosen = SoakJobs::build(&options.names)?;
    let first = options.seed.unwrap_or_else(|| 2 + (RandomState::new().hash_one(()) % (1 << 30)) as u32);
    let is_chosen = suite::is_named(ENDURANCE, &options.names);
    let mut endurance = is_chosen.then(|| start_endurance(options, first)).transpose()?;
    let (until, mut report, mut count) = (Instant::now() + options.minutes, TestReport::default(), 0);
    let mut lives = || endurance.as_mut().is_none_or(|child| matches!(child.try_wait(), Ok(None)));
    for seed in (first..).take_while(|_| Instant::now() < until && (options.keep_going || lives())) {
        let (jobs, commands): (Vec<TestJob>, Vec<String>) = chosen.round(seed)?.into_iter().unzip();
        count = jobs.len();
        if count == 0 {
            std::thread::sleep(Duration::from_secs(1));
            continue;
        }
        println!("Seed {seed}: {count} jobs");
        let round = suite::run(jobs.clone(), NeedsPolicy::Install, Some(until))?;
        for (job, again) in jobs.iter().zip(commands).filter(|(job, _)| round.failed().contains(&&*job.name))
        {
            println!("{} has failed. To repeat it:\n    {again}", job.name);
        }
        report.extend(round);
        if !report.failed().is_empty() && !options.keep_going {
            break;
        }
    }
    // `wait` closes its input, which ends it.
    let has_endured = endurance.map_or(Ok(true), |mut child| child.wait().map(|status| status.success()))?;
    if !has_endured {
        println!(
            "{ENDURANCE} has failed. To repeat it:\n    cargo xtask soak --minutes 120 --seed {first} {ENDURANCE}"
        );
    }
    let ran = BTreeSet::from_iter(report.names()).len();
    println!("\n{ran} of {count} jobs have run at least once\n{}", report.summary());
    Ok(if has_endured && report.failed().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
