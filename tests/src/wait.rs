//! Waiting for a condition, and fields of INFO to wait for.

use crate::client::TestClient;
use crate::node::TestNode;
pub use crate::poll::{field_in, until, until_some};

/// Waits until no rewrite of the append-only file runs or is scheduled.
#[track_caller]
pub fn until_rewritten(server: &TestNode) {
    until("the append-only file is rewritten", || {
        let info = server.client().line("INFO persistence").text();
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
}

/// Returns a field of INFO.
///
/// # Panics
/// When the field is missing.
#[track_caller]
pub fn field(server: &TestNode, section: &str, name: &str) -> String {
    // A change of the node's role may close its clients.
    let asked = (0..5).find_map(|_| server.client().try_call(&["INFO", section]).ok());
    let info = asked.expect("INFO is answered").text();
    let Some(value) = field_in(&info, name) else { panic!("no {name} in\n{info}") };
    value.to_owned()
}

/// Returns a field of INFO that is a number.
///
/// # Panics
/// When the field is missing, or no number.
#[track_caller]
pub fn number(server: &TestNode, section: &str, name: &str) -> i64 {
    let value = field(server, section, name);
    let Ok(number) = value.parse() else { panic!("{name} is {value:?}, not a number") };
    number
}

/// Reads a field of INFO on an open connection. Panics if the field is missing.
pub fn info_field(client: &mut TestClient, section: &str, name: &str) -> String {
    let info = client.call(&["INFO", section]).text();
    field_in(&info, name).unwrap_or_else(|| panic!("no {name} in\n{info}")).to_owned()
}
