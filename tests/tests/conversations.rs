//! Runs every conversation file against the server under test, one test each.

use anyhow::Result;
use libtest_mimic::{Arguments, Trial};
use redoubt_tests::ServerKind;
use redoubt_tests::conversation::{cases_dir, check, find, load, name};
use std::process::ExitCode;

fn main() -> Result<ExitCode> {
    let trials = find(&cases_dir())?.into_iter().map(|path| {
        Trial::test(format!("{}::ours", name(&path)), move || {
            let checked = load(&path).and_then(|file| check(&file, ServerKind::Ours));
            checked.map_err(|error| format!("{error:#}").into())
        })
    });
    Ok(libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code())
}
