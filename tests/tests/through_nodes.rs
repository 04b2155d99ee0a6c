//! Runs each folder of conversation files through three nodes, and all files through a cluster that presents itself as one server.

use libtest_mimic::{Arguments, Failed, Trial};
use redoubt_tests::conversation::{self, NodeRunner};
use std::path::PathBuf;
use std::process::ExitCode;

/// The clusters among which the files are divided.
const CLUSTERS: usize = 4;

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let root = conversation::cases_dir();
    let files = conversation::find(&root).expect("tests/cases can be read");
    let folders = files.chunk_by(|one, other| one.parent() == other.parent());
    let through_nodes = folders.map(|files| {
        let (folder, files) = (conversation::name(files[0].parent().unwrap_or(&root)), files.to_vec());
        Trial::test(format!("{folder}::through_nodes"), move || check_through_nodes(&files))
    });
    let through_cluster = (0..CLUSTERS).map(|part| {
        let files = Vec::from_iter(files.iter().skip(part).step_by(CLUSTERS).cloned());
        Trial::test(format!("one_server_{part}::through_nodes"), move || check_through_cluster(&files))
    });
    let trials = through_nodes.chain(through_cluster).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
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
