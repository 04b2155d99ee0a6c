//! Programs that embed the server, under faults. This test program allocates with jemalloc, as such a program does for `maxmemory`.
#![allow(clippy::unwrap_used, reason = "a test may")]

// This repository builds jemalloc with sizes that need the server's adapter.
#[path = "../../../../crates/redoubt/src/allocator.rs"]
mod allocator;
mod conversations;
mod generated;
mod memory;
mod web_service;

#[global_allocator]
static ALLOCATOR: allocator::AlignedJemalloc = allocator::AlignedJemalloc;

/// Returns a configuration with these settings.
fn config_of(settings: &[(&str, &str)]) -> redoubt_server::Config {
    settings
        .iter()
        .try_fold(redoubt_server::Config::new(), |config, (name, value)| config.with(name, value))
        .unwrap()
}
