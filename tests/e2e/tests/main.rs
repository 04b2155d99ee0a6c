//! Faults, one at a time, on real deployments.

mod applications;
mod copies;
mod data;
mod disks;
mod endurance;
mod faults;
mod links;
mod machines;
mod members;
mod migration;
mod operations;
mod survivors;
mod verdicts;
mod workers;

/// A file that no line above names would not be run.
#[test]
fn all_files_are_here() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    for entry in std::fs::read_dir(folder).expect("this folder") {
        let name = entry.expect("a file").file_name().into_string().expect("a plain name");
        let line = format!("\nmod {};\n", name.trim_end_matches(".rs"));
        assert!(
            name == "main.rs" || include_str!("main.rs").contains(&line),
            "tests/e2e/tests/main.rs lacks{line}"
        );
    }
}
