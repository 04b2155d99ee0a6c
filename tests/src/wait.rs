//! Waiting for a condition, and fields of INFO to wait for.

use crate::client::TestClient;
use crate::server::TestServer;
use std::time::{Duration, Instant};

/// The default timeout of all waits.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Waits for a condition.
#[track_caller]
pub fn until(what: &str, mut done: impl FnMut() -> bool) {
    until_some(what, || done().then_some(()));
}

/// Waits until `find` returns a value, and returns that.
#[track_caller]
pub fn until_some<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until no rewrite of the append-only file runs or is scheduled.
#[track_caller]
pub fn until_rewritten(server: &TestServer) {
    until("the append-only file is rewritten", || {
        let info = server.client().line("INFO persistence").text();
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
}

/// The value of a field in a text that INFO has answered.
pub fn field_in<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// A field of INFO; empty if it is not there.
pub fn field(server: &TestServer, section: &str, name: &str) -> String {
    // Whoever changes a node's role may close its clients.
    let asked = (0..5).find_map(|_| server.client().try_call(&["INFO", section]).ok());
    let info = asked.expect("INFO is answered").text();
    field_in(&info, name).unwrap_or_default().to_owned()
}

/// A field of INFO that is a number.
pub fn number(server: &TestServer, section: &str, name: &str) -> i64 {
    field(server, section, name).parse().unwrap_or(-1)
}

/// Reads a field of INFO on an open connection. Panics if the field is missing.
pub fn info_field(client: &mut TestClient, section: &str, name: &str) -> String {
    let info = client.call(&["INFO", section]).text();
    field_in(&info, name).unwrap_or_else(|| panic!("no {name} in\n{info}")).to_owned()
}
