//! Runs the programs of `tests/counters`, and judges what they print.
//!
//! A program takes the name of a library, a host, a port, and the pause between two calls in milliseconds. It increments the key that
//! has the library's name, and prints a line for each call: the reply, or the error that the library gave its caller.

use redoubt_tests::data::TestDir;
use redoubt_tests::manual::root;
use redoubt_tests::needs;
use redoubt_tests::process::{ChildGuard, printed};
use redoubt_tests::scripts::{node_interpreter, python_interpreter};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

/// The language of a client library.
#[derive(Clone, Copy)]
pub(super) enum Language {
    Go,
    JavaScript,
    Php,
    Python,
    Ruby,
}

impl Language {
    /// Requires the language, and returns the command for its counter. Go's is compiled into the folder.
    pub(super) fn program(self, folder: &TestDir) -> Option<Command> {
        let source = |extension| root().join("tests/counters/counter").with_extension(extension);
        let named_in = |variable| needs::variable(variable).map(Command::new);
        let (mut interpreter, extension) = match self {
            Language::Go => {
                let (mut go, program) = (named_in("REDOUBT_GO")?, folder.0.join("counter"));
                let built = go.args(["build", "-o"]).arg(&program).arg(source("go")).output().unwrap();
                assert!(built.status.success(), "{}", printed(&built));
                return Some(Command::new(program));
            }
            Language::JavaScript => (node_interpreter()?, "js"),
            Language::Php => (named_in("REDOUBT_PHP")?, "php"),
            Language::Python => (python_interpreter()?, "py"),
            Language::Ruby => (named_in("REDOUBT_RUBY")?, "rb"),
        };
        interpreter.arg(source(extension));
        Some(interpreter)
    }
}

/// A running program, and the tally of the lines that were read from it.
pub(super) struct Counter {
    pub(super) library: &'static str,
    pub(super) tally: Tally,
    process: ChildGuard,
    output: BufReader<File>,
    line: String,
}

impl Counter {
    pub(super) fn start(
        library: &'static str,
        mut program: Command,
        at: SocketAddr,
        folder: &TestDir,
    ) -> Counter {
        let path = folder.0.join(library);
        let pause_ms = if library.ends_with("-without-pause") { "0" } else { "2" };
        program.args([library, &at.ip().to_string(), &at.port().to_string(), pause_ms]);
        let process =
            ChildGuard(program.stdin(Stdio::null()).stdout(File::create(&path).unwrap()).spawn().unwrap());
        let output = BufReader::new(File::open(path).unwrap());
        Counter { library, tally: Tally::default(), process, output, line: String::new() }
    }

    /// Reads the program's new lines, and returns the number of its replies so far.
    pub(super) fn replies(&mut self) -> usize {
        while self.output.read_line(&mut self.line).unwrap() > 0 && self.line.ends_with('\n') {
            self.tally.add(self.line.trim());
            self.line.clear();
        }
        assert_eq!(self.process.0.try_wait().unwrap(), None, "{} has ended: {:?}", self.library, self.tally);
        self.tally.replies
    }
}

/// The outcomes of the calls of a key's only writer.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) replies: usize,
    /// Increments that no call accounts for.
    pub(super) doubled: u64,
    /// Acknowledged increments that a later reply lacks.
    pub(super) lost: u64,
    /// The errors, except for timeouts.
    pub(super) errors: Vec<String>,
    /// Attempts for which the library has stopped waiting. A busy machine exceeds GLIDE's 250 ms and redis-rb's second.
    pub(super) timeouts: u64,
    /// Those of them that have not shown up in a reply. Each may still run once.
    undecided: u64,
    value: u64,
}

impl Tally {
    /// A call that has failed otherwise than by a timeout must not have run: the application would repeat it.
    fn add(&mut self, line: &str) {
        if let Ok(value) = line.parse::<u64>() {
            let excess = value.saturating_sub(self.value + 1);
            self.lost += (self.value + 1).saturating_sub(value);
            self.doubled += excess.saturating_sub(self.undecided);
            self.undecided = self.undecided.saturating_sub(excess);
            self.value = value;
            self.replies += 1;
        } else if line.starts_with("TimeoutError") {
            self.timeouts += 1;
            self.undecided += 1;
        } else {
            self.errors.push(line.to_owned());
        }
    }
}

#[test]
fn a_tally_finds_doubled_and_lost_writes() {
    let doubled_and_lost = |lines: &str| {
        let mut tally = Tally::default();
        lines.split(' ').for_each(|line| tally.add(line));
        (tally.doubled, tally.lost)
    };
    assert_eq!(doubled_and_lost("1 2 closed 3"), (0, 0));
    assert_eq!(doubled_and_lost("1 3 closed 5"), (2, 0));
    assert_eq!(doubled_and_lost("1 2 2 4"), (1, 1));
    assert_eq!(doubled_and_lost("1 TimeoutError 3 5"), (1, 0));
}
