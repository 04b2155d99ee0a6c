//! `redoubt-check-rdb` and `redoubt-check-aof`: whether files can be loaded, and where they are damaged. Words, order and
//! exit codes are those of redis-check-rdb and redis-check-aof, which scripts look for.

mod aof;
mod rdb;

use std::io::{BufRead, Write};
use std::path::Path;
use std::process::ExitCode;

const HELP: [(&str, &str); 2] = [
    (
        "check-rdb",
        "Checks that a snapshot can be loaded\n\nUsage: redoubt-server --check-rdb [--skip-unknown] <FILE>\n\n\
         Example:\n  redoubt-server --check-rdb dump.rdb",
    ),
    (
        "check-aof",
        "Checks append-only files, and cuts them at a damage or at a time\n\n\
         Usage: redoubt-server --check-aof [--fix [--yes] | --truncate-to-timestamp <UNIX SECONDS>] <FILE or MANIFEST>\n\n\
         Example:\n  redoubt-server --check-aof --fix appendonlydir/appendonly.aof.manifest",
    ),
];

/// Runs the RDB or AOF check if the program's name or first argument asks for one, and returns its exit code; otherwise
/// `None`.
pub fn asked(program: &str, args: &[String]) -> Option<ExitCode> {
    let name =
        Path::new(program).file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let is = |tool: &str| name == format!("redoubt-{tool}") || name == format!("redis-{tool}");
    let by_option = |tool: &str| args.first().is_some_and(|first| first.strip_prefix("--") == Some(tool));
    let (mut out, mut answers) = (std::io::stdout().lock(), std::io::stdin().lock());
    let mut console = Console { out: &mut out, answers: &mut answers };
    if args.last().is_some_and(|last| last == "-h" || last == "--help")
        && let Some((_, help)) = HELP.iter().find(|(tool, _)| is(tool) || by_option(tool))
    {
        console.say(help);
        return Some(ExitCode::SUCCESS);
    }
    let good = match (is("check-rdb"), by_option("check-rdb"), is("check-aof"), by_option("check-aof")) {
        (true, ..) => rdb::run(&name, args, &mut console),
        (_, true, ..) => rdb::run(&format!("{name} --check-rdb"), &args[1..], &mut console),
        (_, _, true, _) => aof::run(&name, args, &mut console),
        (.., true) => aof::run(&format!("{name} --check-aof"), &args[1..], &mut console),
        _ => return None,
    };
    Some(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The output stream of a file check, and the input stream for the operator's answers.
pub(crate) struct Console<'c> {
    pub(crate) out: &'c mut dyn Write,
    pub(crate) answers: &'c mut dyn BufRead,
}

impl Console<'_> {
    /// Prints a line. Write errors are ignored, so that the check goes on without a reader.
    fn say(&mut self, line: impl std::fmt::Display) {
        let _ = writeln!(self.out, "{line}");
    }

    /// Asks the user whether to continue, and returns true if the answer begins with y.
    fn confirms(&mut self) -> bool {
        let _ = write!(self.out, "Continue? [y/N]: ");
        let _ = self.out.flush();
        let mut answer = String::new();
        let _ = self.answers.read_line(&mut answer);
        answer.get(..1).is_some_and(|first| first.eq_ignore_ascii_case("y"))
    }
}

/// Prints the version and returns true if the only argument is "-v" or "--version".
fn tells_version(name: &str, args: &[String], console: &mut Console<'_>) -> bool {
    let asked = matches!(args, [one] if one == "-v" || one == "--version");
    if asked {
        console.say(format_args!("{name} {}", redoubt_engine::version::REDOUBT_VERSION));
    }
    asked
}
