//! Runs each test once, several at a time, each within a time limit.

use super::idle::IdleMeter;
use super::report::{TestOutcome, TestReport, TestResult};
use super::{TestGroup, TestJob, TestTier, generated};
use crate::process::{processor_time_of_children, show};
use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// The interval of the lines that show progress.
const PROGRESS: Duration = Duration::from_secs(30);

/// Limits of a run.
pub(crate) struct RunLimits {
    /// Tests of servers that run at a time.
    pub(crate) servers: usize,
    /// Tests of servers that may run in addition. One starts whenever the others have left the machine idle for a while.
    pub(crate) further: usize,
    /// Tests that only compute and run at a time.
    pub(crate) computing: usize,
    /// True if these get the lowest priority. Beside any other load on the machine they would hardly run then.
    pub(crate) lowers_priority: bool,
    /// A test that takes longer is killed, and has failed. One that only computes gets ten times as long.
    pub(crate) time: Duration,
    /// No test starts after this.
    pub(crate) until: Option<Instant>,
}

/// A test whose process has been started.
struct RunningTest {
    job: TestJob,
    child: Child,
    began: Instant,
    /// Its stdout and stderr. A file, because a server that outlives the test would keep a pipe open.
    output: PathBuf,
    /// The file in which it records why it is skipped.
    skips: PathBuf,
    /// The file in which it and its servers report locks that they take in opposite orders.
    inversions: PathBuf,
    /// The command lines of its processes, once they are killed for exceeding the time limit.
    killed: Option<String>,
}

/// Runs the jobs. `folder` takes their output while they run.
///
/// # Errors
/// When a process cannot be started or waited for.
pub(crate) fn run(mut jobs: Vec<TestJob>, limits: &RunLimits, folder: &Path) -> Result<TestReport> {
    fs::create_dir_all(folder)?;
    let (total, began, mut shown) = (jobs.len(), Instant::now(), Instant::now());
    // A run that may be cut short keeps its order, so that every group gets its share.
    jobs.sort_by_key(|job| if limits.until.is_some() { None } else { Some(job.group) });
    let (computing, others): (VecDeque<_>, _) =
        jobs.into_iter().partition(|job| job.group == TestGroup::Computing);
    let (mut queues, mut running, mut report) = ([computing, others], Vec::new(), TestReport::default());
    let mut idleness = IdleMeter::start();
    while !running.is_empty() || queues.iter().any(|queue| !queue.is_empty()) {
        let mut is_idle = idleness.found_room();
        for queue in &mut queues {
            if limits.until.is_some_and(|until| Instant::now() > until) {
                queue.clear();
            }
            while let Some(job) = queue.pop_front_if(|job| has_room(job.group, &running, limits, is_idle)) {
                is_idle = false;
                let files = folder.join((report.len() + running.len()).to_string());
                running.push(RunningTest::start(job, &files, limits)?);
            }
        }
        // Most tests end within milliseconds, and the others take seconds.
        let youngest = running.iter().map(|test| test.began.elapsed()).min().unwrap_or_default();
        std::thread::sleep((youngest / 8).clamp(Duration::from_millis(2), Duration::from_millis(50)));
        for index in (0..running.len()).rev() {
            if let Some(result) = running[index].poll(limits.time)? {
                running.swap_remove(index);
                report.add(result);
            }
        }
        if shown.elapsed() >= PROGRESS {
            shown = Instant::now();
            let oldest = running.iter().min_by_key(|test| test.began).map_or("", |test| &test.job.name);
            println!(
                "[{} s] {} of {total} have run; the longest running is {oldest}",
                began.elapsed().as_secs(),
                report.len()
            );
        }
    }
    fs::remove_dir_all(folder)?;
    Ok(report)
}

fn has_room(group: TestGroup, running: &[RunningTest], limits: &RunLimits, is_idle: bool) -> bool {
    let count = |group| running.iter().filter(|test| test.job.group == group).count();
    let servers = 2 * count(TestGroup::Faults) + count(TestGroup::Servers);
    match group {
        TestGroup::Computing => count(TestGroup::Computing) < limits.computing,
        _ if count(TestGroup::Alone) > 0 => false,
        _ if servers == 0 => true,
        TestGroup::Faults => servers + 2 <= limits.servers,
        TestGroup::Servers => servers < limits.servers + if is_idle { limits.further } else { 0 },
        TestGroup::Alone => false,
    }
}

impl RunningTest {
    /// Starts a job. `files` is the path of its files, without an extension.
    fn start(mut job: TestJob, files: &Path, limits: &RunLimits) -> Result<RunningTest> {
        let (output, skips) = (files.with_extension("output"), files.with_extension("skips"));
        let (file, _) = (File::create(&output)?, File::create(&skips)?);
        if job.group == TestGroup::Computing && limits.lowers_priority {
            job.command = job.command_behind(&["nice", "-n", "19"]);
        }
        let inversions = files.with_extension("inversions");
        File::create(&inversions)?;
        job.command
            .env("REDOUBT_LOCK_ORDER", &inversions)
            .env("REDOUBT_SEED_MARK", output.with_extension("seed"));
        job.command.env("REDOUBT_SKIPS", &skips).stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = job.command.spawn().with_context(|| format!("starting {}", show(&job.command)))?;
        Ok(RunningTest { job, child, began: Instant::now(), output, skips, inversions, killed: None })
    }

    /// Returns the result if the test has ended. Kills it if it has exceeded its time.
    fn poll(&mut self, limit: Duration) -> Result<Option<TestResult>> {
        let limit = if self.job.group == TestGroup::Computing { 10 * limit } else { limit };
        if self.began.elapsed() > limit && self.killed.is_none() {
            self.killed = Some(kill_with_descendants(self.child.id()));
        }
        let before = processor_time_of_children()?;
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let processor_time = processor_time_of_children()?.saturating_sub(before);
        let output = String::from_utf8_lossy(&fs::read(&self.output)?).into_owned();
        let reasons: Vec<String> = fs::read_to_string(&self.skips)?.lines().map(str::to_owned).collect();
        let inversions = fs::read_to_string(&self.inversions)?;
        let outcome = match () {
            () if !inversions.is_empty() => TestOutcome::Failed(format!("{output}\n{inversions}")),
            () if let Some(killed) = &self.killed => {
                TestOutcome::Failed(format!("{output}\nkilled after {limit:?}:\n{killed}"))
            }
            () if !status.success() => TestOutcome::Failed(format!("{output}\n{status}")),
            () if self.output.with_extension("seed").exists() && !generated::is_listed(&self.job.name) => {
                TestOutcome::Failed("it draws from the seed, and the soak leaves it out: add it to xtask/src/suite/generated.rs".into())
            }
            () if !reasons.is_empty() => self.skipped(reasons),
            // The harness writes the counts in one piece. Another thread's output can split the words before them.
            () if !self.job.is_single_test || output.contains(". 1 passed") => {
                TestOutcome::Passed
            }
            () if output.contains("; 1 ignored") => self.skipped(vec!["marked as ignored".into()]),
            () => TestOutcome::Failed(format!("{output}\nthe process ended without the result of its test")),
        };
        Ok(Some(TestResult {
            name: self.job.name.clone(),
            outcome,
            time: self.began.elapsed(),
            processor_time,
        }))
    }

    fn skipped(&self, reasons: Vec<String>) -> TestOutcome {
        match self.job.tier {
            TestTier::Basic => TestOutcome::Failed(format!("a basic test may not be skipped: {reasons:?}")),
            TestTier::Rest => TestOutcome::Skipped(reasons),
        }
    }
}

/// Kills a process and all that it has started, and returns their command lines. Tests get no process group of their own, because
/// Ctrl-C would not reach that.
fn kill_with_descendants(pid: u32) -> String {
    let Ok(process) = i32::try_from(pid).map(Pid::from_raw) else { return String::new() };
    let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default().replace('\0', " ");
    // A process that has ended meanwhile needs no signal.
    let _ = kill(process, Signal::SIGSTOP);
    let has_this_parent = |other: &u32| {
        let status = fs::read_to_string(format!("/proc/{other}/status")).unwrap_or_default();
        status.contains(&format!("\nPPid:\t{pid}\n"))
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let descendants: String = all.filter(has_this_parent).map(kill_with_descendants).collect();
    let _ = kill(process, Signal::SIGKILL);
    format!("    {command:.160}\n{descendants}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Runs shell scripts as tests, in a folder of their own, and returns the closing lines and the file `marks` of that folder.
    fn run_scripts(test: &str, time: Duration, scripts: &[(TestGroup, &str)]) -> (String, String) {
        let folder = std::env::temp_dir().join(format!("redoubt-runner-{}-{test}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let job = |(group, script): &(TestGroup, &str)| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(&folder);
            let tier = if script.ends_with("# basic") { TestTier::Basic } else { TestTier::Rest };
            TestJob { name: (*script).to_owned(), command, group: *group, tier, is_single_test: true }
        };
        let limits =
            RunLimits { servers: 4, further: 0, computing: 2, lowers_priority: true, time, until: None };
        let report =
            run(scripts.iter().map(job).collect(), &limits, &folder.join("output")).expect("they run");
        let marks = fs::read_to_string(folder.join("marks")).expect("a script has written it");
        fs::remove_dir_all(folder).expect("it is ours");
        (report.summary(), marks)
    }

    const LONG: Duration = Duration::from_secs(600);

    #[test]
    fn a_test_that_would_pass_the_second_time_has_failed() {
        let script = "test -e marks && echo test result: ok. 1 passed && exit; echo run >> marks; false";
        let (summary, marks) = run_scripts("once", LONG, &[(TestGroup::Servers, script)]);
        assert!(summary.ends_with("0 passed, 1 failed, 0 skipped"), "{summary}");
        assert_eq!(marks, "run\n");
    }

    #[test]
    fn a_test_whose_server_reports_a_lock_inversion_has_failed() {
        let script =
            "sh -c 'echo inversion >> $REDOUBT_LOCK_ORDER'; echo test result: ok. 1 passed | tee marks";
        let (summary, _) = run_scripts("locks", LONG, &[(TestGroup::Servers, script)]);
        assert!(summary.ends_with("0 passed, 1 failed, 0 skipped"), "{summary}");
    }

    #[test]
    fn a_generated_test_that_the_soak_leaves_out_has_failed() {
        let script = "touch $REDOUBT_SEED_MARK; echo test result: ok. 1 passed | tee marks";
        let listed = format!("{script} # tests/servers matrix::");
        let (summary, _) = run_scripts("seed", LONG, &[script, &listed].map(|one| (TestGroup::Servers, one)));
        assert!(summary.ends_with("tee marks\n1 passed, 1 failed, 0 skipped"), "{summary}");
    }

    #[test]
    fn only_a_test_that_ran_whole_has_passed() {
        let scripts = [
            "echo test result: ok, and another thread. 1 passed | tee marks",
            "echo helm is missing >> $REDOUBT_SKIPS; echo test result: ok. 1 passed",
            "echo helm is missing >> $REDOUBT_SKIPS; false",
            "echo helm is missing >> $REDOUBT_SKIPS; echo test result: ok. 1 passed # basic",
            "echo test result: ok. 0 passed",
            "echo 'test result: ok. 0 passed; 0 failed; 1 ignored'",
        ];
        let (summary, _) = run_scripts("whole", LONG, &scripts.map(|script| (TestGroup::Computing, script)));
        assert!(summary.contains("helm is missing: 1 test\n"), "{summary}");
        assert!(summary.ends_with("\n1 passed, 3 failed, 2 skipped"), "{summary}");
    }

    #[test]
    fn a_test_that_needs_a_quiet_machine_runs_before_all_other_tests_of_servers() {
        let others = [TestGroup::Servers, TestGroup::Faults].repeat(4);
        let mut scripts = Vec::from_iter(others.into_iter().map(|group| (group, "echo other >> marks")));
        scripts.extend([(TestGroup::Alone, "echo begun >> marks; sleep 0.05; echo ended >> marks"); 2]);
        assert_eq!(run_scripts("alone", LONG, &scripts).1, "begun\nended\n".repeat(2) + &"other\n".repeat(8));
    }

    #[test]
    fn a_test_that_hangs_is_killed_with_its_servers() {
        let script = "sleep 600 & echo $! > marks; wait";
        let (summary, server) =
            run_scripts("hangs", Duration::from_secs(10), &[(TestGroup::Servers, script)]);
        assert!(summary.ends_with("0 passed, 1 failed, 0 skipped"), "{summary}");
        let status = || fs::read_to_string(format!("/proc/{}/status", server.trim()));
        while status().is_ok_and(|status| !status.contains("zombie")) {
            assert!(!status().is_ok_and(|status| status.contains("sleeping")), "the server is still there");
        }
    }
}
