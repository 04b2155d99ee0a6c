//! The configuration beside that of other servers: their names and defaults, the files that they ship, and files in containers.

use redoubt_config::Config;
use redoubt_tests::data::TestDir;
use redoubt_tests::needs;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::server::{our_program, shipped_configurations};
use redoubt_tests::wait::until_some;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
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

/// Every name and default of the reference's `CONFIG GET *` is here, but for a reviewed list of differences.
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

/// The files of Redis and Valkey, with nothing but the places of their packages replaced.
#[test]
fn files_of_other_servers_are_read_and_start_unchanged() {
    for file in shipped_configurations() {
        let (folder, port) = (TestDir::empty(), free_port());
        let text = format!("{}dir {}\n", std::fs::read_to_string(&file).unwrap(), folder.path());
        let config = Config::from_file(folder.file("brought.conf", text).as_ref());
        let config = config.unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        assert_eq!(config.get(&["port"])[0].1, "6379");

        let mut command = Command::new(our_program());
        command.arg(&file).args(["--dir", folder.path(), "--pidfile"]).arg(folder.0.join("pid"));
        command.args([
            "--logfile",
            "",
            "--daemonize",
            "no",
            "--bind",
            "127.0.0.1",
            "--port",
            &port.to_string(),
        ]);
        let mut server = ChildGuard::start(&mut command);
        assert_eq!(server.client(port).line("PING").text(), "PONG", "{}", file.display());
    }
}

/// As containers have it: the file is mounted alone, and cannot be replaced.
#[test]
fn a_file_that_is_mounted_alone_is_rewritten() {
    if !needs::mounts() {
        return;
    }
    let folder = TestDir::empty();
    let (real, mounted) = (folder.file("real.conf", "hz 20\n"), folder.file("mounted.conf", ""));
    let script = format!(
        "mount --bind {real} {mounted} && exec {} {mounted} --port 0 --unixsocket {}/socket --save ''",
        our_program().display(),
        folder.path()
    );
    let mut server = ChildGuard::start(Command::new("unshare").args(["-m", "sh", "-c", &script]));
    let mut socket = until_some("the server listens", || {
        assert_eq!(server.0.try_wait().unwrap(), None, "the server has ended");
        UnixStream::connect(folder.0.join("socket")).ok()
    });
    socket.write_all(b"CONFIG SET hz 30\r\nCONFIG REWRITE\r\nSHUTDOWN\r\n").unwrap();
    let mut replies = String::new();
    socket.read_to_string(&mut replies).unwrap();
    server.0.wait().unwrap();
    assert_eq!(replies, "+OK\r\n+OK\r\n");
    assert!(std::fs::read_to_string(&real).unwrap().starts_with("hz 30\n"));
}
