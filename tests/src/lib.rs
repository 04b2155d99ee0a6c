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
pub mod shapes;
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

/// Checks that `main.rs` in a folder of tests names each other file there, except for these programs. Cargo would not notice one that is left out.
///
/// # Panics
/// When it does not.
pub fn assert_all_files_are_modules(folder: &str, programs: &[&str]) {
    let main = std::fs::read_to_string(format!("{folder}/main.rs")).expect("the folder has a main.rs");
    for entry in std::fs::read_dir(folder).expect("it is a folder") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("it has a name").to_string_lossy();
        let line = format!("\nmod {name};\n");
        assert!(
            name == "main" || programs.contains(&&*name) || main.contains(&line),
            "{folder}/main.rs lacks{line}"
        );
    }
}
