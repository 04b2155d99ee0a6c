//! Harness of the black-box tests: server processes, a blocking client, conversation files, state comparison.
//!
//! Everything here talks to a server over TCP, so the same test runs against Redoubt and against the reference
//! `redis-server`. Nothing links the server crates.

pub mod certificates;
pub mod client;
pub mod cluster;
pub mod conversation;
pub mod data;
pub mod deployment;
pub mod filling;
pub mod foreign_module;
pub mod http;
pub mod manual;
pub mod moving;
pub mod needs;
pub mod node;
pub mod notation;
mod poll;
pub mod ports;
pub mod process;
pub mod random;
pub mod replication;
pub mod reply;
pub mod scripts;
pub mod sentinel;
pub mod server;
pub mod slowness;
pub mod wait;
pub mod words;

pub use client::TestClient;
pub use reply::TestReply;
pub use server::{ServerKind, TestServer};

/// Returns the folders of the crates below `crates/`, most of which are in groups.
pub fn crate_folders() -> Vec<std::path::PathBuf> {
    let children = |folder: &std::path::Path| {
        std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let all = children(&manual::root().join("crates")).flat_map(|folder| children(&folder).chain([folder]));
    all.filter(|folder| folder.join("Cargo.toml").exists()).collect()
}
