//! Servers inside the test's own process. They are one program, because linking each file on its own took longer than running it.

mod alone;
mod aof;
mod apply_streams;
mod clock;
mod common;
mod control_thread;
mod documented;
mod embedded_calls;
mod embedding;
mod features;
mod large_values;
mod load;
mod log;
mod members;
mod saving;
mod secrets;
mod snapshot;
mod vital;

#[test]
fn all_files_are_here() {
    redoubt_tests::assert_all_files_are_modules(concat!(env!("CARGO_MANIFEST_DIR"), "/tests"), &["guards"]);
}
