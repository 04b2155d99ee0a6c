//! The server can load what it has accepted, and no small call takes it down (docs/limits.md).

mod edge_calls;
mod edge_values;
mod files;
mod memory;
mod time;

use redoubt_tests::node::TestNode;
use redoubt_tests::wait::number;
use redoubt_tests::{TestClient, TestReply};

const DEBUG: (&str, &str) = ("enable-debug-command", "yes");

/// Returns a word so many times, with a separator between.
fn many(word: &str, count: usize, separator: &str) -> String {
    vec![word; count].join(separator)
}

/// Sends a call whose words are separated by single blanks, without any quoting.
fn call(client: &mut TestClient, line: &str) -> TestReply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the most memory that the process has had resident, in MB.
fn peak_mb(server: &TestNode) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

/// Returns the number of calls that have left their worker.
fn long_calls(server: &TestNode) -> i64 {
    number(server, "stats", "redoubt_long_calls")
}
