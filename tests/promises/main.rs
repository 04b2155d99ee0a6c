//! The promises of the README, on real processes. These tests are part of `cargo xtask test`, and need no other program.
//! `tests/e2e/tests/faults.rs` has those that put a deployment under load.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod cluster_forward;
mod coverage;
mod draining;
mod first_steps;
mod forward;
mod redis_formats;
mod sentinel_api;
mod service_port;

#[test]
fn all_files_are_here() {
    redoubt_tests::assert_all_files_are_modules(concat!(env!("CARGO_MANIFEST_DIR"), "/promises"), &[]);
}
