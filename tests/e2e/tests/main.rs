//! Faults, one at a time, on real deployments.

mod applications;
mod boots;
mod copies;
mod data;
mod disks;
mod endurance;
mod links;
mod machines;
mod members;
mod migration;
mod operations;
mod rehearsal;
mod survivors;
mod verdicts;
mod workers;

#[test]
fn all_files_are_here() {
    redoubt_tests::assert_all_files_are_modules(
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests"),
        &["embedded", "faults"],
    );
}
