//! The results of a run, and the lines that close it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Names of skipped tests that the summary shows for each reason.
const EXAMPLES: usize = 3;

/// The verdict on one test.
pub(crate) enum TestOutcome {
    Passed,
    /// With its output.
    Failed(String),
    /// Left out a part or all of its work, for these reasons. What it did run has passed.
    Skipped(Vec<String>),
}

/// One test's verdict and cost.
pub(crate) struct TestResult {
    pub(crate) name: String,
    pub(crate) outcome: TestOutcome,
    pub(crate) time: Duration,
    /// With that of the servers which it has started.
    pub(crate) processor_time: Duration,
}

/// The results of all tests that have ended.
#[derive(Default)]
pub(crate) struct TestReport {
    results: Vec<TestResult>,
}

impl TestReport {
    /// Adds a result. A failure is printed at once.
    pub(super) fn add(&mut self, result: TestResult) {
        if let TestOutcome::Failed(output) = &result.outcome {
            println!("---- FAILED {}\n{output}\n", result.name);
        }
        self.results.push(result);
    }

    /// Adds the results of another run.
    pub(crate) fn extend(&mut self, other: TestReport) {
        self.results.extend(other.results);
    }

    /// Removes the tests that were skipped for lack of something in `deferred`. Returns their names, and what they lack.
    pub(super) fn take_waiting(&mut self, deferred: &[&str]) -> (BTreeSet<String>, BTreeSet<String>) {
        let (mut waiting, mut wanted) = (BTreeSet::new(), BTreeSet::new());
        self.results.retain(|result| {
            let TestOutcome::Skipped(reasons) = &result.outcome else { return true };
            let missing = reasons.iter().filter_map(|reason| reason.strip_suffix(" is missing"));
            let missing = Vec::from_iter(missing.filter(|name| deferred.contains(name)).map(str::to_owned));
            waiting.extend(missing.first().map(|_| result.name.clone()));
            wanted.extend(missing.iter().cloned());
            missing.is_empty()
        });
        (waiting, wanted)
    }

    /// Returns the names of the tests that have run.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.results.iter().map(|result| result.name.as_str())
    }

    /// Returns the name and the processor time of each test.
    pub(crate) fn processor_times(&self) -> impl Iterator<Item = (&str, Duration)> {
        self.results.iter().map(|result| (result.name.as_str(), result.processor_time))
    }

    pub(super) fn len(&self) -> usize {
        self.results.len()
    }

    /// Returns the names of the tests that have failed.
    pub(crate) fn failed(&self) -> Vec<&str> {
        let failed = self.results.iter().filter(|result| matches!(result.outcome, TestOutcome::Failed(_)));
        failed.map(|result| result.name.as_str()).collect()
    }

    /// Returns a line for each test: seconds, seconds of processor time, verdict and name. The slowest comes first.
    pub(crate) fn table(&self) -> String {
        let mut results: Vec<&TestResult> = self.results.iter().collect();
        results.sort_by_key(|result| std::cmp::Reverse(result.time));
        let line = |result: &TestResult| {
            let verdict = match result.outcome {
                TestOutcome::Passed => "passed",
                TestOutcome::Failed(_) => "failed",
                TestOutcome::Skipped(_) => "skipped",
            };
            let (time, processor) = (result.time.as_secs_f64(), result.processor_time.as_secs_f64());
            format!("{time:7.2} {processor:7.2} {verdict:7} {}\n", result.name)
        };
        results.into_iter().map(line).collect()
    }

    /// Returns the reasons for skips, the failed tests, and last the line with the counts.
    pub(crate) fn summary(&self) -> String {
        let (mut reasons, mut skipped) = (BTreeMap::<&str, BTreeSet<&str>>::new(), 0);
        for result in &self.results {
            let TestOutcome::Skipped(own) = &result.outcome else { continue };
            skipped += 1;
            own.iter().for_each(|reason| _ = reasons.entry(reason).or_default().insert(&result.name));
        }
        let mut text = String::new();
        for (reason, tests) in reasons {
            let plural = if tests.len() == 1 { "" } else { "s" };
            text += &format!("skipped: {reason}: {} test{plural}\n", tests.len());
            text.extend(tests.iter().take(EXAMPLES).map(|test| format!("    {test}\n")));
            text += if tests.len() > EXAMPLES { "    ...\n" } else { "" };
        }
        let failed = self.failed();
        for result in &self.results {
            let TestOutcome::Failed(output) = &result.outcome else { continue };
            text += &format!("FAILED: {}\n{}", result.name, first_panic(output));
        }
        text + &format!(
            "{} passed, {} failed, {skipped} skipped",
            self.len() - failed.len() - skipped,
            failed.len()
        )
    }
}

/// Returns the place and the start of the message of a test's first panic, for readers who see only the end of a long log.
fn first_panic(output: &str) -> String {
    let lines = output.lines().skip_while(|line| !line.contains(" panicked at "));
    let message = lines.take(4).take_while(|line| !line.starts_with("stack backtrace"));
    message.map(|line| format!("    {line:.300}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_says_where_a_test_has_failed() {
        let output = "running 1 test\nthread 'a' panicked at a.rs:1:2:\nno reply\nstack backtrace:\n0: main";
        let (outcome, (time, processor_time)) = (TestOutcome::Failed(output.into()), Default::default());
        let report =
            TestReport { results: vec![TestResult { name: "a".into(), outcome, time, processor_time }] };
        let wanted =
            "FAILED: a\n    thread 'a' panicked at a.rs:1:2:\n    no reply\n0 passed, 1 failed, 0 skipped";
        assert_eq!(report.summary(), wanted);
    }

    #[test]
    fn only_a_test_that_lacks_something_deferred_waits() {
        let skipped = |reason: &str| TestOutcome::Skipped(vec!["needs root".into(), reason.into()]);
        let outcomes = [
            ("waits", skipped("helm is missing")),
            ("cannot run", skipped("chromium is missing")),
            ("has failed", TestOutcome::Failed("helm is missing".into())),
        ];
        let (time, processor_time) = Default::default();
        let results =
            outcomes.map(|(name, outcome)| TestResult { name: name.into(), outcome, time, processor_time });
        let mut report = TestReport { results: results.into() };
        assert_eq!(
            report.take_waiting(&["helm", "rclone"]),
            (["waits".into()].into(), ["helm".into()].into())
        );
        assert_eq!(Vec::from_iter(report.names()), ["cannot run", "has failed"]);
    }
}
