//! Runs every conversation file against the server under test and against the reference, one test each. Each folder of files also
//! has a test in which they run through three nodes.
//!
//! `REDOUBT_BLESS=1` writes the reference's replies into the files where they differ from what is expected there.

use libtest_mimic::{Arguments, Failed, Trial};
use redoubt_tests::conversation::{self, Conversation, NodeRunner};
use redoubt_tests::server::ServerKind;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The clusters among which the files are divided.
const CLUSTERS: usize = 4;

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let bless = std::env::var_os("REDOUBT_BLESS").is_some_and(|value| value == "1");
    let root = conversation::cases_dir();
    let files = conversation::find(&root).expect("tests/cases can be read");
    // `cargo xtask test` starts a process for each test, which need not read the other files.
    let only = arguments.filter.as_ref().filter(|_| arguments.exact);
    let folders = files.chunk_by(|one, other| one.parent() == other.parent()).filter(|_| !bless);
    let through_nodes = folders.map(|files| {
        let (folder, files) = (name(&root, files[0].parent().unwrap_or(&root)), files.to_vec());
        Trial::test(format!("{folder}::through_nodes"), move || check_through_nodes(&files))
    });
    let through_cluster = (0..CLUSTERS).filter(|_| !bless).map(|part| {
        let files = Vec::from_iter(files.iter().skip(part).step_by(CLUSTERS).cloned());
        Trial::test(format!("one_server_{part}::through_nodes"), move || check_through_cluster(&files))
    });
    let files = files.iter().map(|path| (name(&root, path), path));
    let files = files.filter(|(name, _)| only.is_none_or(|test| test.starts_with(name)));
    let trials = files
        .flat_map(|(name, path)| trials(name, path, bless))
        .chain(through_nodes)
        .chain(through_cluster)
        .collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn name(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).with_extension("").display().to_string().replace('/', "::")
}

fn trials(name: String, path: &Path, bless: bool) -> Vec<Trial> {
    let file = match conversation::load(path) {
        Ok(file) => file,
        Err(error) => return vec![Trial::test(name, move || Err(Failed::from(format!("{error:#}"))))],
    };
    let mut trials = Vec::new();
    if !bless {
        let ours = file.clone();
        trials.push(Trial::test(format!("{name}::ours"), move || check(&ours, ServerKind::Ours)));
    }
    if !file.ours_only {
        let kind = file.reference;
        let trial = Trial::test(format!("{name}::reference"), move || {
            if bless { rewrite(&file, kind) } else { check(&file, kind) }
        });
        trials.push(trial);
    }
    trials
}

fn check(file: &Conversation, kind: ServerKind) -> Result<(), Failed> {
    let versions: &[bool] = if file.both { &[false, true] } else { &[false] };
    let mut failures = Vec::new();
    for &resp3 in versions {
        let outcome =
            conversation::run(file, kind, resp3).map_err(|error| Failed::from(format!("{error:#}")))?;
        failures.extend(outcome.unwrap_or_default().failures);
    }
    if failures.is_empty() { Ok(()) } else { Err(Failed::from(failures.join("\n"))) }
}

fn check_through_nodes(files: &[PathBuf]) -> Result<(), Failed> {
    let (mut runner, mut failures) = (NodeRunner::default(), Vec::new());
    for path in files {
        let found = conversation::load(path).and_then(|file| runner.run(&file));
        failures.extend(found.unwrap_or_else(|error| vec![format!("{}: {error:#}", path.display())]));
    }
    if failures.is_empty() { Ok(()) } else { Err(Failed::from(failures.join("\n"))) }
}

fn check_through_cluster(paths: &[PathBuf]) -> Result<(), Failed> {
    let files: anyhow::Result<Vec<_>> = paths.iter().map(|path| conversation::load(path)).collect();
    let files = files.map_err(|error| format!("{error:#}"))?;
    let (failures, steps) = conversation::run_on_cluster(&files).map_err(|error| format!("{error:#}"))?;
    let all: usize = files.iter().map(|file| file.steps.len()).sum();
    println!("{steps} of {all} steps ran");
    assert!(steps > all / 2, "the exceptions leave only {steps} of {all} steps");
    if failures.is_empty() { Ok(()) } else { Err(Failed::from(failures.join("\n"))) }
}

/// Puts the reference's replies in place of expectations it does not meet, then checks the result.
fn rewrite(file: &Conversation, kind: ServerKind) -> Result<(), Failed> {
    let error = |error: anyhow::Error| Failed::from(format!("{error:#}"));
    let outcome = conversation::run(file, kind, false).map_err(error)?.unwrap_or_default();
    let text = fs::read_to_string(&file.path)?;
    let mut lines: Vec<String> = text.lines().map(str::to_string).collect();
    for (first, count, reply) in outcome.rewrites.into_iter().rev() {
        lines.splice(first..first + count, reply.lines().map(str::to_string));
    }
    fs::write(&file.path, lines.join("\n") + "\n")?;
    check(&conversation::load(&file.path).map_err(error)?, kind)
}
