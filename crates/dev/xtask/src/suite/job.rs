//! One test or check, ready to run.

use super::TestGroup;
use crate::needs::TestVariables;
use std::ffi::OsStr;
use std::process::Command;

/// The command that runs a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TestTier {
    /// `cargo xtask test`, and `cargo test --workspace`. Such a test needs only what the server's build needs.
    Basic,
    /// `cargo xtask test --all`. The program of such a test has `test = false` in its Cargo.toml.
    Rest,
}

/// The name, command and group of one test or check.
pub(crate) struct TestJob {
    /// The program and the test, such as `tests/servers cluster::slots_move`.
    pub(crate) name: String,
    pub(crate) command: Command,
    pub(crate) group: TestGroup,
    pub(crate) tier: TestTier,
    /// True if libtest runs it, and must say that exactly one test has passed.
    pub(crate) is_single_test: bool,
}

impl TestJob {
    /// Returns the job of a program that is judged by its exit code alone.
    pub(crate) fn program(name: &str, command: Command, group: TestGroup) -> TestJob {
        TestJob { name: name.to_owned(), command, group, tier: TestTier::Rest, is_single_test: false }
    }

    /// Has the test run the sample of this seed.
    pub(crate) fn set_seed(&mut self, seed: u32) {
        self.command.envs(["REDOUBT_SEED", "PROPTEST_RNG_SEED"].map(|name| (name, seed.to_string())));
    }

    /// Returns a copy that knows where the installed things are, unless it is a basic test. Cargo gets no variables either,
    /// since it would compile again for another `PATH`.
    pub(super) fn with_variables(&self, variables: &TestVariables) -> TestJob {
        let mut job = self.clone();
        if self.tier == TestTier::Rest && (self.is_single_test || self.group != TestGroup::Computing) {
            job.command.envs(variables.clone());
        }
        job
    }

    /// Returns this job's command, behind the words of `launcher`.
    pub(super) fn command_behind(&self, launcher: &[&str]) -> Command {
        let words = launcher.iter().map(OsStr::new).chain([self.command.get_program()]);
        let words = Vec::from_iter(words.chain(self.command.get_args()));
        let mut copy = Command::new(words[0]);
        copy.args(&words[1..]);
        for (name, value) in self.command.get_envs() {
            match value {
                Some(value) => copy.env(name, value),
                None => copy.env_remove(name),
            };
        }
        if let Some(folder) = self.command.get_current_dir() {
            copy.current_dir(folder);
        }
        copy
    }
}

impl Clone for TestJob {
    fn clone(&self) -> TestJob {
        TestJob { name: self.name.clone(), command: self.command_behind(&[]), ..*self }
    }
}
