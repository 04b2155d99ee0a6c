//! Tests of servers that failed beside others. They wait for things to happen, and on a busy machine that may take longer than any user
//! would wait: so a few of them run once more, alone. The output names them.

use crate::process::show;
use anyhow::{Context, Result, anyhow};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Most tests of a program that run again. More of them have a common cause.
const TESTS_MAX: usize = 3;

/// The failed tests of one test program, with the command to run them again alone and the original error.
pub(crate) struct FailedTests {
    /// Name of the program.
    part: String,
    command: Command,
    tests: Vec<String>,
    error: anyhow::Error,
}

/// Runs a program with tests, whose output is printed as it comes.
pub(crate) fn run(part: &str, mut command: Command) -> Option<FailedTests> {
    let mut tests = Vec::new();
    let outcome = print_and_note(&mut command, &mut tests).with_context(|| part.to_owned());
    outcome.err().map(|error| FailedTests { part: part.to_owned(), command, tests, error })
}

fn print_and_note(command: &mut Command, failed: &mut Vec<String>) -> Result<()> {
    let shown = show(command);
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("starting {shown}"))?;
    let output = child.stdout.take().context("its output is a pipe")?;
    for line in BufReader::new(output).split(b'\n') {
        let line = line.context("reading its output")?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        failed.extend(failed_test(&line).map(str::to_owned));
    }
    let status = child.wait().with_context(|| format!("waiting for {shown}"))?;
    if status.success() { Ok(()) } else { Err(anyhow!("{shown}: {status}")) }
}

/// The test that this line says has failed.
fn failed_test(line: &str) -> Option<&str> {
    line.strip_prefix("test ")?.strip_suffix(" ... FAILED").map(str::trim_end)
}

impl FailedTests {
    /// Runs the failed tests alone, if they are few.
    ///
    /// # Errors
    /// When one fails again, or they were many.
    pub(crate) fn run_again(mut self) -> Result<()> {
        if self.tests.is_empty() || self.tests.len() > TESTS_MAX {
            return Err(self.error);
        }
        let tests = self.tests.join(" ");
        println!("---- {}: once more, alone: {tests}", self.part);
        self.command.arg("--exact").args(&self.tests).env("RUST_TEST_THREADS", "1");
        print_and_note(&mut self.command, &mut Vec::new()).with_context(|| self.part.clone())?;
        println!("---- {}: failed beside other tests, and passed alone: {tests}", self.part);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_test_runs_again_alone() {
        let script = |text: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", text, "tests"]);
            command
        };
        assert!(run("tests", script("echo test a ... ok")).is_none());
        let passes_alone = r#"echo "test a::b   ... FAILED"; [ "$*" = "--exact a::b" ]"#;
        assert!(run("tests", script(passes_alone)).expect("it fails").run_again().is_ok());
        let always_fails = r#"echo "test a::b ... FAILED"; false"#;
        assert!(run("tests", script(always_fails)).expect("it fails").run_again().is_err());
        let many_fail = r#"for n in 1 2 3 4; do echo "test $n ... FAILED"; done; [ "$#" != 0 ]"#;
        assert!(run("tests", script(many_fail)).expect("it fails").run_again().is_err());
        let crashes = r#"[ "$#" != 0 ]"#;
        assert!(run("tests", script(crashes)).expect("it fails").run_again().is_err());
    }
}
