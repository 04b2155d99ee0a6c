//! `redoubt-server migrate`, and somebody who writes meanwhile.

use crate::node::TestNode;
pub use crate::process::printed as text;
use crate::server::our_program;
use crate::{TestClient, TestReply};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The command with these arguments, which reads and prints nothing.
///
/// # Panics
/// When our program is missing.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(our_program());
    command.arg("migrate").args(arguments).stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// Runs the command to its end.
///
/// # Panics
/// When it cannot be started.
pub fn migrate(arguments: &[&str]) -> Output {
    command(arguments).stdout(Stdio::piped()).output().expect("it starts")
}

/// The address of a server.
pub fn url(server: &TestNode) -> String {
    format!("redis://127.0.0.1:{}", server.port)
}

/// Writes at the old server until that refuses it. Returns the last count that was acknowledged, and the longest time without
/// an answer.
///
/// # Panics
/// At an unexpected answer.
pub fn write(mut client: TestClient) -> (i64, Duration) {
    let (mut last, mut longest) = (0, Duration::ZERO);
    loop {
        let asked = Instant::now();
        match client.try_call(&["INCR", "counter"]) {
            Ok(TestReply::Int(count)) => last = count,
            // A move is in its last step.
            Ok(reply) if reply.text().starts_with("NOREPLICAS") => {}
            Ok(reply) => {
                assert!(reply.text().starts_with("READONLY"), "{reply}");
                return (last, longest.max(asked.elapsed()));
            }
            // It disconnects clients that it held up when it becomes a replica.
            Err(_) => return (last, longest.max(asked.elapsed())),
        }
        longest = longest.max(asked.elapsed());
    }
}
