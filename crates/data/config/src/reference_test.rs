//! Every name and default of the reference's `CONFIG GET *` is here, but for a reviewed list of differences.

use super::Config;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::until_some;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

/// Settings whose value differs, and why.
const DIFFERENT: &[(&str, &str)] = &[
    ("dir", "the test's folder"),
    ("disable-thp", "nothing forks here: decision 0014"),
    ("io-threads", "as many workers as cores, not one"),
    ("lazyfree-lazy-user-del", "DEL of a large value answers at once, as in Valkey"),
    ("lazyfree-lazy-user-flush", "FLUSHALL answers at once, as in current servers"),
    ("port", "the test's port"),
    ("save", "the test runs without snapshots"),
];

/// Starts the reference and answers with its settings; `None` where it is not installed.
fn reference() -> Option<BTreeMap<String, String>> {
    let path = redoubt_tests::ServerKind::Redis7.program()?;
    let port = free_port();
    let mut command = Command::new(path);
    command.args(["--port", &port.to_string(), "--save", ""]).stdout(Stdio::null());
    let _server = ChildGuard(command.spawn().unwrap());
    let mut client = until_some("the reference listens", || TcpStream::connect(("127.0.0.1", port)).ok());
    client.write_all(b"CONFIG GET *\r\nQUIT\r\n").unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).unwrap();
    // Bulk strings: each value follows the line with its length.
    let mut values = text.split("\r\n").skip(1).skip(1).step_by(2);
    let mut found = BTreeMap::new();
    while let (Some(name), Some(value)) = (values.next(), values.next()) {
        found.insert(name.into(), value.into());
    }
    Some(found)
}

#[test]
fn names_and_defaults_of_the_reference() {
    let Some(theirs) = reference() else {
        return;
    };
    let config = Config::new();
    let ours: BTreeMap<String, String> = config.get(&["*"]).into_iter().collect();
    let wrong: Vec<String> = theirs
        .iter()
        .filter(|(name, _)| !DIFFERENT.iter().any(|(known, _)| known == name))
        .filter(|(name, value)| ours.get(*name) != Some(value))
        .map(|(name, value)| format!("{name}: {value:?} there, {:?} here", ours.get(name)))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(theirs.len() > 180, "only {} settings were read", theirs.len());
}
