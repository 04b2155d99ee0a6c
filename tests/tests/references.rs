//! Runs every conversation file against its reference server, one test each.
//!
//! `REDOUBT_BLESS=1` writes the reference's replies into the files where they differ from what is expected there.

use anyhow::Result;
use libtest_mimic::{Arguments, Trial};
use redoubt_tests::conversation::{self, Conversation};
use std::fs;
use std::process::ExitCode;

fn main() -> Result<ExitCode> {
    let arguments = Arguments::from_args();
    // `cargo xtask test` starts a process for each test, which need not read the other files.
    let only = arguments.filter.as_ref().filter(|_| arguments.exact);
    let mut trials = Vec::new();
    for path in conversation::find(&conversation::cases_dir())? {
        let name = format!("{}::reference", conversation::name(&path));
        if only.is_some_and(|test| *test != name) {
            continue;
        }
        let file = conversation::load(&path)?;
        if !file.ours_only {
            trials.push(Trial::test(name, move || check(file).map_err(|error| format!("{error:#}").into())));
        }
    }
    Ok(libtest_mimic::run(&arguments, trials).exit_code())
}

fn check(mut file: Conversation) -> Result<()> {
    if std::env::var_os("REDOUBT_BLESS").is_some_and(|value| value == "1") {
        file = rewrite(&file)?;
    }
    conversation::check(&file, file.reference)
}

/// Puts the reference's replies in place of expectations that it does not meet, and returns the new file.
fn rewrite(file: &Conversation) -> Result<Conversation> {
    let outcome = conversation::run(file, file.reference, false)?.unwrap_or_default();
    let text = fs::read_to_string(&file.path)?;
    let mut lines: Vec<String> = text.lines().map(str::to_string).collect();
    for (first, count, reply) in outcome.rewrites.into_iter().rev() {
        lines.splice(first..first + count, reply.lines().map(str::to_string));
    }
    fs::write(&file.path, lines.join("\n") + "\n")?;
    conversation::load(&file.path)
}
