//! One folder, and servers whose settings differ from start to start: every one has what the ones before had.

use redoubt_tests::data::TestDir;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestReply, TestServer};
use std::fs;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);

/// The way in which a server ends: shutdown or kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExitMode {
    Shutdown,
    /// By `kill -9`, after a SAVE where nothing is appended.
    Killed,
}

/// One start: who, with which settings, what is said to it behind its write, and how it ends.
type ServerRun<'r> = (ServerKind, &'r [(&'r str, &'r str)], &'r [&'r str], ExitMode);

/// Has one server after the other write a key, and look for the keys of those before.
fn check(name: &str, runs: &[ServerRun<'_>]) {
    let folder = TestDir::empty();
    for (number, (kind, settings, calls, end)) in runs.iter().enumerate() {
        let own = [("dir", folder.path()), ("save", "3600 1000000")];
        // Redis 7.0 reads no newer ones.
        let version: &[(&str, &str)] = if *kind == ServerKind::Ours { &[("rdb-version", "10")] } else { &[] };
        let Some(mut server) = TestServer::start(*kind, &[&own, version, *settings].concat()) else {
            return;
        };
        let mut client = server.client();
        for before in 0..number {
            let found = client.call(&["GET", &format!("k{before}")]);
            assert_eq!(
                found,
                TestReply::Bulk("v".into()),
                "{name}: run {number} lacks k{before}\n{}",
                server.log()
            );
        }
        let set = if settings.iter().any(|(name, _)| *name == "rename-command") { "PUT" } else { "SET" };
        assert_eq!(client.call(&[set, &format!("k{number}"), "v"]).text(), "OK", "{name}");
        for call in *calls {
            assert!(!client.line(call).is_error(), "{name}: {call}");
        }
        let deadline = Instant::now() + TIMEOUT;
        while ["aof_rewrite_in_progress:1", "aof_rewrite_scheduled:1"]
            .iter()
            .any(|busy| client.call(&["INFO", "persistence"]).text().contains(busy))
        {
            assert!(Instant::now() < deadline, "{name}: the rewrite does not end");
            std::thread::sleep(Duration::from_millis(5));
        }
        if *end == ExitMode::Killed {
            let appends = client.call(&["CONFIG", "GET", "appendonly"]).list()[1].text() == "yes";
            assert!(appends || client.call(&["SAVE"]).text() == "OK", "{name}");
            drop(server);
        } else {
            client.send(&["SHUTDOWN"]).expect("it listens");
            server.wait_exit(TIMEOUT).expect("SHUTDOWN ends it");
        }
    }
}

const NO: &[(&str, &str)] = &[("appendonly", "no")];
const YES: &[(&str, &str)] = &[("appendonly", "yes")];
const OURS: ServerKind = ServerKind::Ours;

#[test]
fn appendonly_is_switched_between_starts() {
    for end in [ExitMode::Shutdown, ExitMode::Killed] {
        let runs = [NO, YES, YES, NO, NO, YES, NO].map(|settings| (OURS, settings, &[][..], end));
        check(&format!("{end:?}"), &runs);
    }
}

#[test]
fn appendonly_is_switched_while_the_server_runs() {
    for end in [ExitMode::Shutdown, ExitMode::Killed] {
        let on: &[&str] = &["CONFIG SET appendonly yes", "SET later x"];
        let off: &[&str] = &["CONFIG SET appendonly no"];
        let runs = [
            (OURS, NO, on, end),
            (OURS, NO, off, end),
            (OURS, YES, off, end),
            (OURS, YES, on, end),
            (OURS, NO, off, end),
        ];
        check(&format!("{end:?}"), &runs);
    }
}

#[test]
fn the_append_only_file_gets_other_names() {
    let file: &[(&str, &str)] = &[("appendonly", "yes"), ("appendfilename", "redis.aof")];
    let folder: &[(&str, &str)] = &[("appendonly", "yes"), ("appenddirname", "log")];
    for end in [ExitMode::Shutdown, ExitMode::Killed] {
        let runs = [YES, file, folder, YES].map(|settings| (OURS, settings, &[][..], end));
        check(&format!("{end:?}"), &runs[..3]);
    }
}

#[test]
fn the_folder_comes_from_another_server() {
    for kind in [ServerKind::Redis7, ServerKind::Redis8] {
        for end in [ExitMode::Shutdown, ExitMode::Killed] {
            let plain = |settings, kind| (kind, settings, &[][..], end);
            check(&format!("{kind:?} no, {end:?}"), &[plain(NO, kind), plain(YES, OURS), plain(YES, kind)]);
            check(&format!("{kind:?} yes, {end:?}"), &[plain(YES, kind), plain(NO, OURS), plain(YES, OURS)]);
        }
    }
}

#[test]
fn a_renamed_command_gets_its_name_back() {
    let renamed: &[(&str, &str)] = &[("appendonly", "yes"), ("rename-command", "SET PUT")];
    for end in [ExitMode::Shutdown, ExitMode::Killed] {
        let plain = |settings| (OURS, settings, &["MULTI", "APPEND other x", "EXEC"][..], end);
        check(&format!("{end:?}"), &[plain(renamed), plain(YES), plain(renamed)]);
    }
}

#[test]
fn what_somebody_has_put_aside_stays_there() {
    let folder = TestDir::empty();
    let settings = [("dir", folder.path()), ("appendonly", "yes"), ("save", "")];
    let server = TestServer::ours(&settings);
    assert_eq!(server.client().call(&["SET", "k", "v"]).text(), "OK");
    drop(server);
    let path = |name| folder.0.join(name);
    fs::rename(path("appendonlydir"), path("appendonlydir.bak")).expect("it is there");
    assert_eq!(TestServer::ours(&settings).client().call(&["DBSIZE"]), TestReply::Int(0));
}

/// The data go where the settings say that they are, at once.
#[test]
fn the_folder_is_changed_while_the_server_runs() {
    for end in [ExitMode::Shutdown, ExitMode::Killed] {
        let (first, second) = (TestDir::empty(), TestDir::empty());
        let settings = [("appendonly", "yes"), ("save", ""), ("enable-protected-configs", "yes")];
        let start = |folder: &TestDir| TestServer::ours(&[&settings[..], &[("dir", folder.path())]].concat());
        let mut server = start(&first);
        let mut client = server.client();
        client.line("SET before v");
        assert_eq!(client.call(&["CONFIG", "SET", "dir", second.path()]).text(), "OK");
        client.line("SET after v");
        let deadline = Instant::now() + TIMEOUT;
        while client.call(&["INFO", "persistence"]).text().contains("aof_rewrite_in_progress:1") {
            assert!(Instant::now() < deadline, "the rewrite does not end");
            std::thread::sleep(Duration::from_millis(5));
        }
        if end == ExitMode::Shutdown {
            client.send(&["SHUTDOWN"]).expect("it listens");
            server.wait_exit(TIMEOUT).expect("SHUTDOWN ends it");
        }
        drop(server);
        let server = start(&second);
        assert_eq!(server.client().line("DBSIZE").int(), 2, "{end:?}\n{}", server.log());
        let refused = server.client().line("CONFIG SET dir /proc/self");
        assert!(refused.is_error(), "nothing can be written there: {refused}");
    }
}

/// As with Redis, whose working folder it is.
#[test]
fn the_folder_is_renamed_or_emptied_while_the_server_runs() {
    for change in ["renamed", "emptied", "removed"] {
        let (parent, settings) = (TestDir::empty(), [("appendonly", "yes"), ("save", "")]);
        let at = |name: &str| parent.0.join(name);
        fs::create_dir(at("data")).expect("a folder");
        let start = |name: &str| {
            let folder = at(name).display().to_string();
            TestServer::ours(&[&settings[..], &[("dir", &*folder)]].concat())
        };
        let server = start("data");
        let mut client = server.client();
        client.line("SET before v");
        // Otherwise it may write new files into the folder that is being removed.
        server.signal("STOP");
        match change {
            "renamed" => fs::rename(at("data"), at("renamed")).expect("nobody is in the way"),
            "emptied" => fs::remove_dir_all(at("data/appendonlydir")).expect("it is there"),
            _ => fs::remove_dir_all(at("data")).expect("it is there"),
        }
        server.signal("CONT");
        let folder = if change == "renamed" { "renamed" } else { "data" };
        // Nobody has to ask for it.
        until("the append-only file is there again", || {
            at(folder).join("appendonlydir/appendonly.aof.manifest").exists()
                && client.line("INFO persistence").text().contains("aof_rewrite_in_progress:0")
        });
        client.line("SET after v");
        let saved = client.line("SAVE");
        assert_eq!(saved.text(), "OK", "{change}\n{}", server.log());
        assert!(at(folder).join("dump.rdb").exists());
        fs::remove_file(at(folder).join("dump.rdb")).expect("it is there");
        assert!(!client.line("BGREWRITEAOF").is_error());
        until("the rewrite ends", || {
            let info = client.line("INFO persistence").text();
            info.contains("aof_rewrite_in_progress:0") && info.contains("aof_last_bgrewrite_status:ok")
        });
        drop(server);
        assert_eq!(start(folder).client().line("DBSIZE").int(), 2, "{change}");
    }
}

/// After the version is lowered in the configuration file, Redis 7.0 must be able to read the existing data.
#[test]
fn the_version_of_files_is_lowered_between_two_starts() {
    let folder = TestDir::empty();
    let settings = [("appendonly", "yes"), ("save", ""), ("dir", folder.path())];
    TestServer::ours(&settings).client().line("SET k v");
    let server = TestServer::ours(&[&settings[..], &[("rdb-version", "10")]].concat());
    until("the base file has the version", || {
        let files = fs::read_dir(folder.0.join("appendonlydir")).expect("it is there");
        let mut files = files.flatten().map(|file| file.path());
        files.any(|file| {
            file.to_string_lossy().ends_with("base.rdb")
                && fs::read(&file).is_ok_and(|bytes| bytes.starts_with(b"REDIS0010"))
        })
    });
    until("the rewrite has ended", || {
        server.client().line("INFO persistence").text().contains("aof_rewrite_in_progress:0")
    });
    drop(server);
    let Some(server) = TestServer::start(ServerKind::Redis7, &settings) else { return };
    assert_eq!(server.client().line("GET k").text(), "v");
}
