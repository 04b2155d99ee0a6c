//! Everything that is tested against running servers, but for the conversation files: `cargo test -p redoubt-tests --test servers -- forward::`
//! runs one file. They are one program, because linking each on its own took longer than running it.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod alerts;
mod aof_exchange;
mod backup;
mod backup_checks;
mod backup_series;
mod before_auth;
mod blocked;
mod cache;
mod certificates;
mod chart;
mod check_tools;
mod client_handshakes;
mod client_node;
mod client_python;
mod client_restarts;
mod client_rust;
mod clients;
mod cluster;
mod cluster_by_hand;
mod cluster_forward;
mod cluster_growth;
mod cluster_recovery;
mod cluster_scan;
mod cluster_slots;
mod cluster_tools;
mod command_table;
mod concurrency;
mod control_format;
mod copies;
mod coverage;
mod current_redis;
mod deployment;
mod differential;
mod draining;
mod every_type;
mod forward;
mod forwarded_pipelines;
mod golden;
mod hash_expiry;
mod http;
mod image;
mod job_queues;
mod joining;
mod json;
mod large_values;
mod limits;
mod linters;
mod loading;
mod loading_aof;
mod logins;
mod long_calls;
mod machines;
mod manual;
mod matrix;
mod maxmemory;
mod membership;
mod memory;
mod memory_kept;
mod migrate;
mod migrate_checks;
mod migrate_keys;
mod migrate_killed;
mod new_shards;
mod node_passwords;
mod node_rights;
mod notifications;
mod object_stores;
mod one_server;
mod outside;
mod packages;
mod procedures;
mod protocol;
mod push;
mod random_scripts;
mod rare_requests;
mod rdb_exchange;
mod redis_py;
mod reload;
mod renamed_commands;
mod replay;
mod replication;
mod replication_peers;
mod role_changes;
mod rolling;
mod scripting;
mod search;
mod secrets;
mod sentinel;
mod sentinel_api;
mod sentinel_clients;
mod sentinel_libraries;
mod service_port;
mod service_port_tools;
mod settings;
mod sketches;
mod snapshot;
mod stateful_set;
mod switched;
mod through_replicas;
mod time_series;
mod tls;
mod uninterrupted_writes;
mod users;
mod valkey;
mod vectors;
mod without_peer;
mod witness;
mod writable_replica;
mod write_path;

/// A file that no line above names would not be run.
#[test]
fn all_files_are_here() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let names =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    for name in names.filter_map(|name| name.strip_suffix(".rs").map(str::to_owned)) {
        let is_program = name == "main" || name == "conversations";
        let line = format!("\nmod {name};\n");
        assert!(is_program || include_str!("main.rs").contains(&line), "tests/tests/main.rs lacks{line}");
    }
}
