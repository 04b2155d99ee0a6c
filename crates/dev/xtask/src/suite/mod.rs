//! The test suite: each test runs once, in a process of its own.

mod groups;
pub(crate) mod programs;
pub(crate) mod report;
pub(crate) mod runner;

pub(crate) use groups::{TestGroup, is_quick, unmatched_names};

use std::process::Command;

/// One test or check, ready to run.
pub(crate) struct TestJob {
    /// The program and the test, such as `tests/servers cluster::slots_move`.
    pub(crate) name: String,
    pub(crate) command: Command,
    pub(crate) group: TestGroup,
    /// True if libtest runs it, and must say that exactly one test has passed.
    pub(crate) is_single_test: bool,
}
