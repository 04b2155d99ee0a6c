//! Builds the test programs and asks them for their tests.

use super::{TestGroup, TestJob};
use crate::process::{output, show};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A compiled test executable.
pub(crate) struct TestProgram {
    path: PathBuf,
    /// The folder of its package.
    folder: PathBuf,
    /// The name of that folder and Cargo's name for the program, such as `tests/servers` or `store/unit`.
    name: String,
}

impl TestProgram {
    /// Reads one line of what cargo says of a build.
    fn parse(line: &str) -> Option<TestProgram> {
        let said: Value = serde_json::from_str(line).ok()?;
        let is_test = said["reason"] == "compiler-artifact" && said["profile"]["test"] == true;
        let path = |name: &str| said[name].as_str().map(PathBuf::from);
        let (path, manifest) = (path("executable")?, path("manifest_path")?);
        is_test.then_some(())?;
        let folder = manifest.parent()?.to_owned();
        let target =
            if said["target"]["kind"][0] == "test" { said["target"]["name"].as_str()? } else { "unit" };
        let name = format!("{}/{target}", folder.file_name()?.to_string_lossy());
        Some(TestProgram { path, folder, name })
    }

    /// Returns a job for each of its tests.
    ///
    /// # Errors
    /// When the program cannot list them.
    pub(crate) fn jobs(&self) -> Result<Vec<TestJob>> {
        let list = output(self.command().args(["--list", "--format", "terse"]))?;
        let job = |test: &str| {
            let (name, mut command) = (format!("{} {test}", self.name), self.command());
            // Without capture, a test that hangs or aborts has left its output.
            command.args(["--exact", test, "--nocapture", "--test-threads", "1", "--color", "never"]);
            TestJob { group: TestGroup::of(&name), name, command, is_single_test: true }
        };
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(job).collect())
    }

    /// Returns the command that runs this program as cargo would.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.env("CARGO_MANIFEST_DIR", &self.folder).current_dir(&self.folder);
        command
    }
}

/// Builds the test programs with this `cargo test` command, and returns them. Cargo's progress goes to stderr.
///
/// # Errors
/// When they cannot be built.
pub(crate) fn build(command: &mut Command) -> Result<Vec<TestProgram>> {
    command.args(["--no-run", "--message-format=json-render-diagnostics"]).stderr(Stdio::inherit());
    let built = command.output().with_context(|| show(command))?;
    ensure!(built.status.success(), "the tests cannot be built");
    let mut programs: Vec<TestProgram> =
        String::from_utf8_lossy(&built.stdout).lines().filter_map(TestProgram::parse).collect();
    ensure!(!programs.is_empty(), "cargo names no tests");
    // Conversations are short, so they fill the gaps at the end.
    programs.sort_by_key(|program| (program.name == "tests/conversations", program.name.clone()));
    Ok(programs)
}
