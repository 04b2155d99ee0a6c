//! All built tests, run so that the processors have work: tests of servers wait much of their time, and what only computes fills it.

use crate::again;
use crate::process::{find_program, show};
use crate::times::StepTimer;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Folders of the packages whose tests start servers, and wait for them.
const PATIENT: [&str; 6] = ["consensus", "e2e", "programs", "redoubt", "server", "tests"];

/// Tests that `cargo xtask test --quick` skips: those with one of these words in their name, or the whole program.
const SLOW: [(&str, &[&str]); 4] = [
    ("e2e: deployments", &[]),
    ("sim: seeds", &[]),
    ("tests: conversations", &["::reference"]),
    (
        "tests: servers",
        &[
            "cluster",
            "deployment",
            "forward::",
            "manual::",
            "migrate",
            "outside::",
            "role_changes::",
            "rolling::",
            "sentinel",
            "switched::",
            "differential::",
            "rdb_exchange::",
            "replication_peers::",
        ],
    ),
];

/// Tests that need a quiet machine, with their programs. They run at the end, one at a time.
const QUIET: [(&str, &str); 1] = [
    // Three nodes copy and save 200 MB. Without the processors for it, the primary reaches no replica in time and is replaced.
    ("e2e: deployments", "data::a_large_value_is_no_failure"),
];

/// A compiled test executable, with the arguments to run it.
pub(crate) struct Binary {
    program: PathBuf,
    /// The folder of its package.
    folder: PathBuf,
    /// Cargo's name for the program, with its package.
    name: String,
    arguments: Vec<&'static str>,
}

impl Binary {
    /// Reads one line of what cargo says of a build.
    fn parse(line: &str) -> Option<Binary> {
        let said: Value = serde_json::from_str(line).ok()?;
        let is_test = said["reason"] == "compiler-artifact" && said["profile"]["test"] == true;
        let path = |name: &str| said[name].as_str().map(PathBuf::from);
        let (program, manifest) = (path("executable")?, path("manifest_path")?);
        is_test.then_some(())?;
        let folder = manifest.parent()?.to_owned();
        let package = folder.file_name()?.to_string_lossy().into_owned();
        let name = match said["target"]["kind"][0].as_str()? {
            "test" => format!("{package}: {}", said["target"]["name"].as_str()?),
            _ => format!("{package}: unit tests"),
        };
        Some(Binary { program, folder, name, arguments: Vec::new() })
    }

    fn is_patient(&self) -> bool {
        self.folder.file_name().is_some_and(|name| PATIENT.iter().any(|patient| name == *patient))
    }

    /// Leaves out its slow tests. False if nothing is left.
    pub(crate) fn hurry(&mut self) -> bool {
        let Some((_, words)) = SLOW.iter().find(|(name, _)| *name == self.name) else { return true };
        self.arguments = words.iter().flat_map(|word| ["--skip", word]).collect();
        !words.is_empty()
    }

    fn quiet_tests(&self) -> impl Iterator<Item = &'static str> {
        QUIET.iter().filter(|(name, _)| *name == self.name).map(|(_, test)| *test)
    }

    /// Returns the command that runs all of these tests that may run beside others.
    fn command(&self, like: &Command) -> Command {
        let mut command = self.bare_command(like);
        command.args(&self.arguments).args(self.quiet_tests().flat_map(|test| ["--skip", test]));
        command
    }

    /// Returns the command that runs this program as cargo would, with the environment of `like`.
    fn bare_command(&self, like: &Command) -> Command {
        let mut command = Command::new(&self.program);
        let variables = like.get_envs().filter_map(|(name, value)| Some((name, value?)));
        command.envs(variables).env("CARGO_MANIFEST_DIR", &self.folder).current_dir(&self.folder);
        command
    }
}

/// Returns the same command with low scheduling priority.
fn politely(command: &Command) -> Command {
    let mut polite = match find_program("nice") {
        Some(nice) => {
            let mut polite = Command::new(nice);
            polite.args(["-n", "19"]).arg(command.get_program());
            polite
        }
        None => Command::new(command.get_program()),
    };
    polite.args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => polite.env(name, value),
            None => polite.env_remove(name),
        };
    }
    if let Some(folder) = command.get_current_dir() {
        polite.current_dir(folder);
    }
    polite
}

/// Runs a command whenever nobody else needs the processors. What it wrote is printed at its end, so that no other lines are between.
fn run_politely(name: &str, command: &Command, times: &StepTimer) -> Result<()> {
    let output = times.take(name, || politely(command).output()).with_context(|| name.to_owned())?;
    let text = [output.stdout, output.stderr].concat();
    println!("---- {name}\n{}", String::from_utf8_lossy(&text));
    ensure!(output.status.success(), "{name}: {}", output.status);
    Ok(())
}

/// Builds all tests with this command and names them. What cargo says of its progress goes where this program's messages go.
///
/// # Errors
/// When they cannot be built.
pub(crate) fn build(command: &mut Command) -> Result<Vec<Binary>> {
    command.args(["--no-run", "--message-format=json-render-diagnostics"]).stderr(Stdio::inherit());
    let built = command.output().with_context(|| show(command))?;
    ensure!(built.status.success(), "the tests cannot be built");
    let programs: Vec<Binary> =
        String::from_utf8_lossy(&built.stdout).lines().filter_map(Binary::parse).collect();
    ensure!(!programs.is_empty(), "cargo names no tests");
    Ok(programs)
}

/// Runs all tests with the variables of `like`. The `fillers` need nothing but processors: they run beside the tests of servers, and so do the
/// tests that only compute.
///
/// # Errors
/// Which failed.
pub(crate) fn run(
    programs: &[Binary],
    fillers: &[(&str, Command)],
    like: &Command,
    times: &StepTimer,
) -> Result<()> {
    let (patient, computing): (Vec<&Binary>, Vec<&Binary>) =
        programs.iter().partition(|program| program.is_patient());
    let failed = std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            let fillers = fillers.iter().map(|(name, command)| run_politely(name, command, times));
            let tests =
                computing.iter().map(|program| run_politely(&program.name, &program.command(like), times));
            fillers.chain(tests).filter_map(Result::err).collect::<Vec<_>>()
        });
        let tests = patient
            .iter()
            .map(|program| times.take(&program.name, || again::run(&program.name, program.command(like))));
        let tests: Vec<_> = tests.flatten().collect();
        let mut failed = beside.join().expect("running programs does not panic");
        failed.extend(tests.into_iter().filter_map(|failure| failure.run_again().err()));
        for program in programs {
            let run_alone = |test| times.run(test, program.bare_command(like).args(["--exact", test])).err();
            failed.extend(program.quiet_tests().filter_map(run_alone));
        }
        failed
    });
    let lines: Vec<String> = failed.iter().map(|error| format!("{error:#}")).collect();
    ensure!(failed.is_empty(), "failed:\n  {}", lines.join("\n  "));
    Ok(())
}
