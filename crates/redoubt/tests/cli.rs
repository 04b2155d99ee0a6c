//! The executable: command line, configuration file, log, signals.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_tests::data::TestDir;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::{ChildGuard, refused_start, signal};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

const PROGRAM: &str = env!("CARGO_BIN_EXE_redoubt-server");

fn output(args: &[&str]) -> Output {
    Command::new(PROGRAM).args(args).output().unwrap()
}

/// A running server, killed at the end if it still runs.
struct CliServer {
    process: ChildGuard,
    log: BufReader<std::process::ChildStdout>,
    port: u16,
    /// Folder for the snapshot that the server saves at shutdown.
    _folder: TestDir,
}

impl CliServer {
    /// Starts it with `args` and waits until it says that it is ready.
    fn start(args: &[&str]) -> CliServer {
        CliServer::start_in(&[], args)
    }

    /// As `start`, with variables of the environment.
    fn start_in(environment: &[(&str, &str)], args: &[&str]) -> CliServer {
        let port = free_port();
        let folder = TestDir::empty();
        let mut command = Command::new(PROGRAM);
        command.current_dir(&folder.0);
        command.args(args).args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--io-threads", "1"]);
        command.envs(environment.iter().copied());
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let log = BufReader::new(process.stdout.take().unwrap());
        let mut running = CliServer { process: ChildGuard(process), log, port, _folder: folder };
        running.wait_for("Ready to accept connections");
        running
    }

    /// Reads the log up to a line that contains `text`, and returns that line.
    fn wait_for(&mut self, text: &str) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            assert_ne!(self.log.read_line(&mut line).unwrap(), 0, "the log ended before {text:?}");
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Sends one inline command and reads what comes back within one read.
    fn ask(&self, command: &str) -> String {
        let mut client = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        client.write_all(format!("{command}\r\n").as_bytes()).unwrap();
        let mut reply = [0; 4096];
        let length = client.read(&mut reply).unwrap();
        String::from_utf8_lossy(&reply[..length]).into_owned()
    }

    fn signal(&self, name: &str) {
        signal(self.process.0.id(), name);
    }
}

#[test]
fn version_and_help() {
    let version = output(&["--version"]);
    assert!(version.status.success());
    assert!(String::from_utf8_lossy(&version.stdout).starts_with("Redoubt server v="));
    assert!(String::from_utf8_lossy(&output(&["-h"]).stdout).starts_with("Usage: "));
}

#[test]
fn a_wrong_file_stops_the_start_and_is_named() {
    let folder = TestDir::empty();
    let path = folder.file("wrong.conf", "port 0\n\nno-such-setting 1\n");
    for args in [&[path.as_str()][..], &["--check-config", &path]] {
        let refused = output(args);
        assert_eq!(refused.status.code(), Some(1));
        let text = String::from_utf8_lossy(&refused.stderr);
        assert!(text.contains("*** FATAL CONFIG FILE ERROR (Redoubt "), "{text}");
        assert!(text.contains(&format!("at line 3 of {path}\n>>> 'no-such-setting 1'")), "{text}");
    }
    assert!(output(&["--check-config", "--port", "0"]).status.success());
}

#[test]
fn file_options_and_rewrite() {
    let folder = TestDir::empty();
    let path = folder.file("mine.conf", "# mine\nhz 20\nrename-command FLUSHALL \"\"\n");
    let server = CliServer::start(&[&path, "--loglevel", "verbose"]);
    assert_eq!(server.ask("CONFIG GET hz"), "*2\r\n$2\r\nhz\r\n$2\r\n20\r\n");
    assert!(server.ask("FLUSHALL").starts_with("-ERR unknown command"));
    assert_eq!(server.ask("CONFIG SET hz 30"), "+OK\r\n");
    assert_eq!(server.ask("CONFIG REWRITE"), "+OK\r\n");
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("# mine\nhz 30\nrename-command FLUSHALL \"\"\n"), "{text}");
    assert!(text.contains(&format!("\nport {}\n", server.port)), "{text}");
}

/// Users of an included file are changed there: a second line would keep the server from starting.
#[test]
fn a_rewrite_leaves_included_users_where_they_are() {
    let folder = TestDir::empty();
    let users = folder.file("users.conf", "user app on >pw ~app:* +@read\n");
    let path = folder.file("mine.conf", format!("include {users}\n"));
    let server = CliServer::start(&[&path]);
    assert_eq!(server.ask("ACL SETUSER other on >pw +ping"), "+OK\r\n");
    assert_eq!(server.ask("CONFIG REWRITE"), "+OK\r\n");
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains("user other ") && !text.contains("user app "), "{text}");
    assert!(output(&["--check-config", &path]).status.success());
    assert_eq!(server.ask("ACL SETUSER app +@all"), "+OK\r\n");
    let refused = server.ask("CONFIG REWRITE");
    assert!(refused.contains("user 'app' has changed"), "{refused}");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
}

/// A setting that names a file or a folder, changed while the server runs: the next start finds the data.
#[test]
fn data_are_where_a_rewritten_file_says() {
    let folder = TestDir::empty();
    let other = folder.0.join("other");
    std::fs::create_dir(&other).unwrap();
    let path = folder.file("mine.conf", format!("dir {}\nsave 3600 1\n", folder.0.display()));
    let mut key = 0;
    for (name, value) in [("dbfilename", "other.rdb"), ("dir", other.to_str().unwrap())] {
        let server = CliServer::start(&[&path, "--enable-protected-configs", "yes"]);
        assert_eq!(server.ask("DBSIZE"), format!(":{key}\r\n"), "{name}");
        key += 1;
        assert_eq!(server.ask(&format!("SET k{key} v")), "+OK\r\n");
        assert_eq!(server.ask(&format!("CONFIG SET {name} {value}")), "+OK\r\n");
        assert_eq!(server.ask("CONFIG REWRITE"), "+OK\r\n");
        assert_eq!(server.ask("SAVE"), "+OK\r\n");
    }
    assert_eq!(CliServer::start(&[&path]).ask("DBSIZE"), format!(":{key}\r\n"));
}

/// The way back to Redis, which does not know the setting.
#[test]
fn the_version_of_files_is_not_added_to_the_file() {
    let folder = TestDir::empty();
    let path = folder.file("mine.conf", "hz 20\n");
    let server = CliServer::start(&[&path]);
    assert_eq!(server.ask("CONFIG SET rdb-version 10"), "+OK\r\n");
    assert_eq!(server.ask("CONFIG REWRITE"), "+OK\r\n");
    assert!(!std::fs::read_to_string(&path).unwrap().contains("rdb-version"));
}

#[test]
fn listening_sockets_move() {
    let mut server = CliServer::start(&[]);
    let port = free_port();
    assert_eq!(server.ask(&format!("CONFIG SET port {port}")), "+OK\r\n");
    assert!(TcpStream::connect(("127.0.0.1", server.port)).is_err());
    server.port = port;
    assert_eq!(server.ask("PING"), "+PONG\r\n");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let refused = server.ask(&format!("CONFIG SET port {}", taken.local_addr().unwrap().port()));
    assert!(refused.contains("Unable to listen on this port"), "{refused}");
    assert_eq!(server.ask("PING"), "+PONG\r\n");
}

#[test]
fn a_signal_shuts_down_cleanly() {
    let folder = TestDir::empty();
    let pidfile = folder.0.join("pid");
    for signal in ["TERM", "INT"] {
        let mut server = CliServer::start(&["--pidfile", &pidfile.display().to_string()]);
        assert_eq!(std::fs::read_to_string(&pidfile).unwrap().trim(), server.process.0.id().to_string());
        server.signal(signal);
        server.wait_for("bye bye");
        assert!(server.process.0.wait().unwrap().success());
        assert!(!pidfile.exists());
    }
}

#[test]
fn the_log_goes_where_the_settings_say() {
    let folder = TestDir::empty();
    let log = folder.0.join("server.log").display().to_string();
    let port = free_port().to_string();
    let args = ["--port", &port, "--logfile", &log, "--log-format", "json", "--always-show-logo", "yes"];
    let mut process = Command::new(PROGRAM).args(args).stdout(Stdio::piped()).spawn().unwrap();
    let text = loop {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        if text.contains("Ready to accept connections tcp") {
            break text;
        }
        assert!(process.try_wait().unwrap().is_none(), "the server ended: {text}");
        std::thread::yield_now();
    };
    let pid = process.id();
    process.kill().unwrap();
    let mut shown = String::new();
    process.stdout.take().unwrap().read_to_string(&mut shown).unwrap();
    process.wait().unwrap();
    assert!(text.lines().all(|line| line.starts_with("{\"timestamp\":\"")), "{text}");
    assert!(text.contains(&format!("PID: {pid}")), "{text}");
    assert_eq!(shown, "");
    let refused = output(&["--logfile", "/does/not/exist/x.log"]);
    assert!(
        String::from_utf8_lossy(&refused.stderr)
            .contains("Can't open the log file: No such file or directory")
    );
}

#[test]
fn it_can_go_into_the_background() {
    let folder = TestDir::empty();
    let pidfile = folder.0.join("pid");
    let socket = folder.0.join("socket");
    let paths = [pidfile.display().to_string(), socket.display().to_string()];
    let dir = folder.0.display().to_string();
    let args = ["--port", "0", "--daemonize", "yes", "--pidfile", &paths[0], "--unixsocket", &paths[1]];
    assert!(output(&[&args[..], &["--dir", &dir]].concat()).status.success());
    let mut client = loop {
        match std::os::unix::net::UnixStream::connect(&socket) {
            Ok(client) => break client,
            Err(_) => std::thread::yield_now(),
        }
    };
    // It may be loading still.
    let mut reply = [0; 7];
    while reply != *b"+PONG\r\n" {
        client.write_all(b"PING\r\n").unwrap();
        client.read_exact(&mut reply).unwrap();
        if reply[0] == b'-' {
            while reply[6] != b'\n' {
                client.read_exact(&mut reply[6..]).unwrap();
            }
        }
    }
    client.write_all(b"SHUTDOWN\r\n").unwrap();
    while pidfile.exists() {
        std::thread::yield_now();
    }
}

/// Shells and containers send signals twice.
#[test]
fn a_second_signal_does_not_end_the_save() {
    for signals in [["INT", "INT"], ["TERM", "TERM"], ["TERM", "INT"]] {
        let folder = TestDir::empty();
        let dir = folder.0.display().to_string();
        // A key that cannot be had yet keeps the save from ending before the second signal.
        let args = ["--dir", &dir, "--enable-debug-command", "yes", "--save", "3600 1"];
        let mut server = CliServer::start(&args);
        assert_eq!(server.ask("DEBUG POPULATE 50000"), "+OK\r\n");
        let mut busy = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        busy.write_all(b"DEBUG SLEEP 1\r\n").unwrap();
        server.signal(signals[0]);
        server.wait_for("scheduling shutdown...");
        server.signal(signals[1]);
        server.wait_for("again: replicas are not waited for");
        server.wait_for("bye bye");
        assert!(server.process.0.wait().unwrap().success(), "{signals:?}");
        let again = CliServer::start(&args);
        assert_eq!(again.ask("DBSIZE"), ":50000\r\n");
    }
}

#[test]
fn a_server_that_cannot_save_ends_at_the_next_signal() {
    let folder = TestDir::empty();
    let dir = folder.0.join("data");
    std::fs::create_dir(&dir).unwrap();
    let mut server = CliServer::start(&["--dir", &dir.display().to_string(), "--save", "3600 1"]);
    assert_eq!(server.ask("SET k v"), "+OK\r\n");
    // A folder that is gone would be made again.
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::write(&dir, "").unwrap();
    server.signal("TERM");
    server.wait_for("The next signal ends the server without saving");
    assert!(server.ask("GET k").contains('v'));
    server.signal("TERM");
    server.wait_for("the shutdown is forced");
    assert!(server.process.0.wait().unwrap().success());
}

#[test]
fn a_second_signal_ends_the_wait_for_replicas() {
    let folder = TestDir::empty();
    let dir = folder.0.display().to_string();
    let args = ["--dir", &dir, "--save", "3600 1", "--shutdown-timeout", "600"];
    let mut primary = CliServer::start(&args);
    let replica = CliServer::start(&["--replicaof", "127.0.0.1", &primary.port.to_string(), "--save", ""]);
    let is_online = || primary.ask("INFO replication").contains("state=online");
    while !is_online() {
        std::thread::sleep(Duration::from_millis(10));
    }
    replica.signal("STOP");
    assert_eq!(primary.ask("SET k v"), "+OK\r\n");
    primary.signal("TERM");
    primary.wait_for("Waiting for replicas before shutting down");
    primary.signal("TERM");
    primary.wait_for("DB saved on disk");
    assert!(primary.process.0.wait().unwrap().success());
    assert!(CliServer::start(&args).ask("GET k").contains('v'));
}

#[test]
fn a_stop_whose_save_has_failed_is_tried_again_under_a_supervisor() {
    let folder = TestDir::empty();
    let (path, obstacle) = (folder.0.join("notify.sock").display().to_string(), folder.0.join("dump.rdb"));
    let _socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    let settings = ["--supervised", "systemd", "--save", "3600", "1", "--dir", folder.path()];
    let mut server = CliServer::start_in(&[("NOTIFY_SOCKET", &path)], &settings);
    std::fs::create_dir(&obstacle).unwrap();
    assert!(server.ask("SET k v").contains("OK") && server.ask("SHUTDOWN").starts_with("-ERR"));
    // That command has not made the first signal a forced one.
    server.signal("TERM");
    server.wait_for("The next signal ends the server without saving");
    std::fs::remove_dir(&obstacle).unwrap();
    assert!(server.process.0.wait().unwrap().success() && obstacle.is_file());
}

#[test]
fn a_supervisor_is_told() {
    let folder = TestDir::empty();
    let path = folder.0.join("notify.sock").display().to_string();
    let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let receive = || {
        let mut text = [0; 4096];
        let length = socket.recv(&mut text).unwrap();
        String::from_utf8_lossy(&text[..length]).into_owned()
    };
    for supervised in ["systemd", "auto"] {
        let mut server = CliServer::start_in(&[("NOTIFY_SOCKET", &path)], &["--supervised", supervised]);
        assert!(receive().contains("READY=1"));
        server.signal("TERM");
        assert_eq!(receive(), "STOPPING=1\n");
        assert!(server.process.0.wait().unwrap().success());
    }
    // The last save may take any time, and comes after the message.
    let slow = ["--supervised", "systemd", "--save", "3600", "1", "--rdb-key-save-delay", "600000000"];
    let server = CliServer::start_in(&[("NOTIFY_SOCKET", &path)], &slow);
    assert!(receive().contains("READY=1") && server.ask("SET k v").contains("OK"));
    server.signal("TERM");
    assert_eq!(receive(), "STOPPING=1\n");
    drop(server);
    // A SHUTDOWN may be aborted, after which systemd must still send its signal.
    let server = CliServer::start_in(&[("NOTIFY_SOCKET", &path)], &slow);
    assert!(receive().contains("READY=1") && server.ask("SET k v").contains("OK"));
    std::thread::scope(|scope| {
        scope.spawn(|| server.ask("SHUTDOWN"));
        while !server.ask("SHUTDOWN ABORT").contains("OK") {}
    });
    drop(server);
    // Nobody is told who did not ask.
    let server = CliServer::start_in(&[("NOTIFY_SOCKET", &path)], &[]);
    server.signal("TERM");
    drop(server);
    socket.set_nonblocking(true).unwrap();
    assert!(socket.recv(&mut [0; 64]).is_err());
}

/// The log of a server that ends at once because its port is taken.
fn log_of_a_start(args: &[&str]) -> String {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let ended = output(&[&["--bind", "127.0.0.1", "--port", &port], args].concat());
    assert!(!ended.status.success());
    String::from_utf8_lossy(&ended.stdout).into_owned()
}

#[test]
fn what_has_no_effect_is_said_in_one_line() {
    let ineffective = [
        "--list-compress-depth",
        "1",
        "--maxmemory-eviction-tenacity",
        "20",
        "--hide-user-data-from-log",
        "yes",
    ];
    let log = log_of_a_start(&ineffective);
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("no effect")).collect();
    assert_eq!(lines.len(), 1, "{log}");
    assert!(
        lines[0].contains("list-compress-depth (") && lines[0].contains("maxmemory-eviction-tenacity ("),
        "{log}"
    );
    assert!(!lines[0].contains("hide-user-data-from-log"), "it holds: {log}");
    assert!(!log_of_a_start(&["--list-compress-depth", "0"]).contains("no effect"));
    assert_eq!(log_of_a_start(&["--loglevel", "nothing"]), "");
    // As a file of Valkey may say it.
    let pairs = log_of_a_start(&["--log-format", "logfmt"]);
    assert!(pairs.starts_with("pid=") && pairs.contains(" role=starting timestamp=\""), "{pairs}");
    assert!(log_of_a_start(&["--log-format", "legacy"]).contains(":C "));
}

/// A configuration that asks for encryption never falls back to plain text.
#[test]
fn what_would_mislead_stops_the_start() {
    let folder = TestDir::empty();
    let path = folder.file("tls.conf", "port 0\ntls-cluster yes\n");
    let refused = output(&[&path]);
    assert_eq!(refused.status.code(), Some(1));
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(text.contains("TLS needs tls-cert-file and tls-key-file"), "{text}");
    assert!(!output(&["--port", "0", "--tls-port", "6380"]).status.success(), "there is no certificate");
    assert!(output(&["--check-config", &path, "--tls-cluster", "no"]).status.success());
    let path =
        folder.file("files.conf", "tls-port 6380\ntls-cert-file /no/such.crt\ntls-key-file /no/such.key\n");
    let checked = output(&["--check-config", &path]);
    let text = String::from_utf8_lossy(&checked.stderr);
    assert!(!checked.status.success() && text.contains("/no/such.crt"), "{text}");
}

/// A server can be looked at before its data are moved.
#[test]
fn migrate_looks_at_a_running_server() {
    let server = CliServer::start(&["--maxmemory-policy", "allkeys-lru", "--requirepass", "p@ss"]);
    let from = format!("redis://:p%40ss@127.0.0.1:{}", server.port);
    let looked = output(&["migrate", "--check", "--from", &from]);
    let text = String::from_utf8_lossy(&looked.stdout);
    assert!(looked.status.success(), "{text}{}", String::from_utf8_lossy(&looked.stderr));
    assert!(text.starts_with(&format!("127.0.0.1:{}: ", server.port)), "{text}");
    assert!(
        text.contains("--maxmemory-policy 'allkeys-lru'") && text.contains("Nothing stands in the way."),
        "{text}"
    );
    let refused = output(&["migrate", "--check", "--from", &format!("redis://127.0.0.1:{}", server.port)]);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("NOAUTH"));
}

#[test]
fn a_file_or_folder_hides_no_command_unless_it_is_a_configuration() {
    let folder = TestDir::empty();
    let run = |words: &[&str]| {
        redoubt_tests::process::printed(
            &Command::new(env!("CARGO_BIN_EXE_redoubt-server"))
                .args(words)
                .current_dir(&folder.0)
                .output()
                .unwrap(),
        )
    };
    std::fs::create_dir(folder.0.join("backup")).unwrap();
    folder.file("restore", "REDIS0011");
    folder.file("demo", "port 0\ntls-cluster yes\n");
    assert!(run(&["backup"]).contains("--from") && run(&["restore"]).contains("--to"));
    assert!(run(&["demo"]).contains("TLS needs"));
    assert!(run(&["bakup"]).contains("'backup'") && run(&["completions", "bash"]).contains("--cutover"));
}

#[test]
fn peers_without_failover_cause_a_warning() {
    assert!(log_of_a_start(&["--ha-peers", "127.0.0.1:1"]).contains("ha-peers has no effect"));
}

#[test]
fn a_name_that_acl_setuser_refuses_is_refused_in_each_source_of_users() {
    let folder = TestDir::empty();
    let (file, port) = (folder.0.join("users"), free_port().to_string());
    let path = file.to_str().unwrap();
    let start = |arguments: &[&str], users_file: &str| {
        let mut command = Command::new(PROGRAM);
        command.args(arguments).args(["--bind", "127.0.0.1", "--port", &port, "--dir", folder.path()]);
        let why = refused_start(command.env("REDOUBT_USERS_FILE", users_file));
        assert!(why.contains("Usernames can't contain spaces"), "{arguments:?}: {why}");
    };
    for name in ["default on >secret ~* +@all", "default\ton", " default"] {
        start(&["--user", name], "");
        std::fs::write(&file, format!("user \"{name}\" on\n")).unwrap();
        start(&[path], "");
        start(&[], path);
    }
}
