//! Builds the test programs and asks them for their tests.

use super::compiler::wrap_rustc;
use super::{TestGroup, TestJob, TestTier};
use crate::process::{output, packages, root, server_under_test, show, whole};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A compiled test executable.
struct TestProgram {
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
    fn jobs(&self, tier: TestTier) -> Result<Vec<TestJob>> {
        let list = output(self.command().args(["--list", "--format", "terse"]))?;
        let job = |test: &str| {
            let (name, mut command) = (format!("{} {test}", self.name), self.command());
            // Without capture, a test that hangs or aborts has left its output.
            command.args(["--exact", test, "--nocapture", "--test-threads", "1", "--color", "never"]);
            command.envs((tier == TestTier::Basic).then_some(("REDOUBT_BASIC", "1")));
            TestJob { group: TestGroup::of(&name), name, command, tier, is_single_test: true }
        };
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(job).collect())
    }

    /// Returns the command that runs this program as cargo would.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.env("CARGO_MANIFEST_DIR", &self.folder).current_dir(&self.folder);
        command.env("REDOUBT_SERVER", server_under_test());
        command
    }
}

/// Returns Cargo's arguments for the test programs that it builds only when they are named.
///
/// # Errors
/// When the workspace cannot be read.
pub(crate) fn rest_targets() -> Result<Vec<String>> {
    let packages = packages(&root())?;
    let targets = packages.iter().filter_map(|package| package["targets"].as_array()).flatten();
    let rest = targets.filter(|target| target["kind"][0] == "test" && target["test"] == false);
    Ok(rest.filter_map(|target| Some(format!("--test={}", target["name"].as_str()?))).collect())
}

/// Builds the test programs of a tier, and returns a job for each test. Cargo's progress goes to stderr.
///
/// # Errors
/// When they cannot be built, or cannot list their tests.
pub(super) fn build(tier: TestTier) -> Result<Vec<TestJob>> {
    let command = &mut whole("test");
    match tier {
        TestTier::Basic => command.arg("--tests"),
        TestTier::Rest => command.args(rest_targets()?),
    };
    wrap_rustc(command)?;
    command.args(["--no-run", "--message-format=json-render-diagnostics"]).stderr(Stdio::inherit());
    let built = command.output().with_context(|| show(command))?;
    ensure!(built.status.success(), "the tests cannot be built");
    let mut programs: Vec<TestProgram> =
        String::from_utf8_lossy(&built.stdout).lines().filter_map(TestProgram::parse).collect();
    ensure!(!programs.is_empty(), "cargo names no tests");
    // Conversations are short, so they fill the gaps at the end.
    let is_short = |name: &str| ["tests/conversations", "tests/references"].contains(&name);
    programs.sort_by_key(|program| (is_short(&program.name), program.name.clone()));
    let jobs = programs.iter().map(|program| program.jobs(tier)).collect::<Result<Vec<_>>>()?;
    Ok(jobs.into_iter().flatten().collect())
}
