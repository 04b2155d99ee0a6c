//! Passwords that clients send appear in nothing that the server shows: SLOWLOG, COMMANDLOG, ACL LOG, MONITOR, INFO, the status page,
//! its metrics and the log file. Files that have them are private.

use redoubt_tests::client::encode;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::{TestClient, TestReply, TestServer, http};
use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Part of every password that the test sends.
const MARK: &str = "s3cr3t-mark";

/// Settings that have a password, as the server lists them.
fn secret_settings(client: &mut TestClient) -> Vec<String> {
    let TestReply::Array(pairs) = client.line("CONFIG GET *") else {
        panic!("CONFIG GET answers with pairs")
    };
    let names = pairs.chunks(2).map(|pair| pair[0].text());
    // `ha-sentinel-auth` is yes or no.
    names.filter(|name| name.ends_with("pass") || name == "masterauth").collect()
}

/// Calls that have the mark in the place of a password, well formed or not.
fn calls(settings: &[String]) -> Vec<Vec<String>> {
    let lines = [
        "AUTH MARK",
        "AUTH default MARK",
        "AUTH a b MARK",
        "HELLO 3 AUTH default MARK",
        "HELLO 3 SETNAME me AUTH default MARK",
        "HELLO 9 AUTH default MARK",
        "ACL SETUSER bob on >MARK ~* +@all",
        "ACL SETUSER bob <MARK",
        "ACL SETUSER bob on nonsense >MARK",
        "MIGRATE 127.0.0.1 1 nokey 0 10 AUTH MARK",
        "MIGRATE 127.0.0.1 1 \"\" 0 10 COPY AUTH2 bob MARK KEYS nokey",
        "SENTINEL SET mymaster auth-pass MARK",
        "SENTINEL CONFIG SET sentinel-pass MARK",
    ];
    let text = |word: &str| word.trim_matches('"').replace("MARK", MARK);
    let mut calls: Vec<Vec<String>> = lines.iter().map(|line| line.split(' ').map(text).collect()).collect();
    for name in settings {
        calls.push(["CONFIG", "SET", name, MARK].map(str::to_owned).to_vec());
        calls.push(["config", "set", "hz", "10", &name.to_uppercase(), MARK].map(str::to_owned).to_vec());
    }
    calls
}

/// Everything that the server sends to a client, until it is silent.
fn all_text(client: &mut TestClient) -> String {
    let (bytes, _) = client.drain(Duration::from_millis(300)).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn no_password_is_shown_anywhere() {
    let port = free_port();
    let text = port.to_string();
    let server = TestServer::ours(&[
        ("http-port", &text),
        ("loglevel", "debug"),
        ("slowlog-log-slower-than", "0"),
        ("slowlog-max-len", "1000"),
        ("latency-monitor-threshold", "1"),
        ("commandlog-request-larger-than", "0"),
        ("commandlog-reply-larger-than", "0"),
    ]);
    let mut admin = server.client();
    let mut monitor = server.client();
    monitor.line("MONITOR");
    let settings = secret_settings(&mut admin);
    for name in ["requirepass", "masterauth", "tls-key-file-pass"] {
        assert!(settings.iter().any(|known| known == name), "{name}");
    }
    for call in calls(&settings) {
        let mut client = server.client();
        client.call(&["AUTH", MARK]);
        client.call(&call);
        client.send_raw(&[encode(&["MULTI"]), encode(&call), encode(&["EXEC"])].concat()).unwrap();
        (0..3).for_each(|_| drop(client.read()));
        // The next calls need none.
        admin.call(&["CONFIG", "SET", "requirepass", ""]);
    }
    let mut shown: Vec<(String, String)> = Vec::new();
    for line in [
        "SLOWLOG GET 1000",
        "COMMANDLOG GET 1000 large-request",
        "COMMANDLOG GET 1000 large-reply",
        "ACL LOG 1000",
        "CLIENT LIST",
        "INFO everything",
        "LATENCY LATEST",
    ] {
        admin.send(&line.split(' ').collect::<Vec<_>>()).unwrap();
        shown.push((line.to_owned(), all_text(&mut admin)));
    }
    shown.push(("MONITOR".to_owned(), all_text(&mut monitor)));
    for path in ["/", "/metrics"] {
        let (_, body) = http::get(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), path).unwrap();
        shown.push((path.to_owned(), body));
    }
    shown.push(("log".to_owned(), server.log()));
    for (place, text) in &shown {
        let found = text.find(MARK).map(|at| &text[at.saturating_sub(100)..(at + 40).min(text.len())]);
        assert_eq!(found, None, "{place}");
    }
    for place in [0, 1, 7] {
        assert!(shown[place].1.contains("(redacted)"), "{}: {}", shown[place].0, shown[place].1);
    }
}

#[test]
fn only_the_owner_may_read_the_raft_files() {
    let mut all = TestDeployment::start(1, &[]);
    let files =
        ["raft.redb", "raft.redb.damaged", "raft.redb.forgotten"].map(|name| all.nodes[0].dir.join(name));
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&files[0]), 0o600);
    all.nodes[0].kill();
    for path in &files {
        std::fs::File::options().append(true).create(true).open(path).unwrap();
        std::fs::set_permissions(path, Permissions::from_mode(0o644)).unwrap();
    }
    all.nodes[0].start();
    all.wait_ready();
    assert_eq!(files.map(|path| mode(&path)), [0o600; 3]);
}

fn program(arguments: &[&str]) -> std::process::Command {
    let mut command = std::process::Command::new(redoubt_tests::server::our_program());
    command.args(arguments);
    command
}

/// Returns the files below a folder that any user of the machine could read, and that have a text.
fn readable_files_with(text: &str, folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let found = |path: PathBuf| match path.metadata().unwrap() {
        about if about.permissions().mode() & 0o004 == 0 => Vec::new(),
        about if about.is_dir() => readable_files_with(text, &path),
        _ => Vec::from_iter(
            String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains(text).then_some(path),
        ),
    };
    paths.flat_map(found).collect()
}

#[test]
fn other_users_read_no_data_in_new_files_in_backups_or_in_files_that_a_start_finds() {
    let mut server =
        TestServer::ours(&[("appendonly", "yes"), ("appendfsync", "always"), ("rdbcompression", "no")]);
    server.client().run_all(&[&format!("SET key {MARK}"), "SAVE"]);
    let (url, backup) = (format!("redis://{}", server.address()), server.dir.join("backup.rdb"));
    let made = program(&["backup", "--from", &url, backup.to_str().unwrap()]).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    assert_eq!(readable_files_with(MARK, &server.dir), [""; 0].map(PathBuf::from));

    server.kill();
    std::fs::rename(backup, server.dir.join("dump.rdb.set-aside-1")).unwrap();
    assert!(
        std::process::Command::new("chmod").args(["-R", "o+rX"]).arg(&server.dir).status().unwrap().success()
    );
    assert_eq!(readable_files_with(MARK, &server.dir).len(), 3);
    server.start();
    redoubt_tests::wait::until("the data are loaded", || {
        server.ask("GET key").is_some_and(|value| value.text() == MARK)
    });
    assert_eq!(readable_files_with(MARK, &server.dir), [""; 0].map(PathBuf::from));
}

/// Waits until the process list shows a process with this text and without a password.
fn await_hidden(process: &ChildGuard, shown: &str) {
    redoubt_tests::wait::until(&format!("the process list has only {shown}"), || {
        let line =
            std::fs::read_to_string(format!("/proc/{}/cmdline", process.0.id())).unwrap().replace('\0', " ");
        line.contains(shown) && !line.contains(MARK)
    });
}

#[test]
#[cfg(target_os = "linux")]
fn no_password_stays_in_the_process_list() {
    let settings = secret_settings(&mut TestServer::ours(&[]).client());
    let (folder, port) = (redoubt_tests::data::TestDir::empty(), free_port().to_string());
    for is_joined in [false, true] {
        let mut command = program(&["--dir", folder.path(), "--bind", "127.0.0.1"]);
        for name in &settings {
            let words = [format!("--{name}"), format!("--{MARK}")];
            command.args(if is_joined { vec![words.join(" ")] } else { words.into() });
        }
        command.args(["--user", "app", "on", &format!(">{MARK}"), "--port", &port]);
        await_hidden(&ChildGuard::start(&mut command), &format!("--port {port}"));
    }
    // This listener never answers, so the tool goes on waiting.
    let silent = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("redis://:{MARK}@{}", silent.local_addr().unwrap());
    let mut backup = program(&["backup", "--from", &url, "backup.rdb"]);
    await_hidden(&ChildGuard::start(backup.current_dir(folder.path())), " backup ");
}

#[test]
fn a_saved_password_is_not_readable_by_other_users() {
    let mut all = TestDeployment::new(1, &[]);
    let node = &mut all.nodes[0];
    node.keep_settings();
    let [configuration, users] = ["redis.conf", "users.acl"].map(|name| node.dir.join(name));
    for (path, text) in [(&configuration, "aclfile users.acl\n"), (&users, "")] {
        std::fs::write(path, text).unwrap();
        std::fs::set_permissions(path, Permissions::from_mode(0o664)).unwrap();
    }
    node.start();
    let mut client = all.nodes[all.wait_ready()].client();
    client.run_all(&[&format!("CONFIG SET requirepass {MARK}"), "CONFIG REWRITE", "ACL SAVE"]);
    assert!(std::fs::read_to_string(&configuration).unwrap().contains(MARK));
    assert_eq!(
        [configuration, users].map(|path| path.metadata().unwrap().permissions().mode() & 0o777),
        [0o660; 2]
    );
}
