//! Folders of the append-only file go from one server to the other: what ours writes the reference loads, and the other
//! way round.

use redoubt_tests::data::TestDir;
use redoubt_tests::random::state::{self, KeyspaceDump};
use redoubt_tests::wait::{until, until_rewritten};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(20);

/// Starts a server that appends in a folder which outlives it.
fn start_in(folder: &TestDir, kind: ServerKind, settings: &[(&str, &str)]) -> Option<TestServer> {
    let own = [("dir", folder.path()), ("appendonly", "yes"), ("aof-timestamp-enabled", "yes")];
    TestServer::start(kind, &[&own[..], settings].concat())
}

/// Every type, several databases, transactions, expiries, removals.
fn fill(client: &mut TestClient, tag: &str) {
    for line in [
        "SELECT 0",
        "SET s1 text",
        "SET s2 12345",
        "APPEND s1 more",
        "INCRBYFLOAT s2 0.5",
        "SETRANGE s3 5 x",
        "SETBIT bits 77 1",
        "PFADD hll a b c",
        "RPUSH list a b c 1 2 3",
        "LPOP list",
        "LINSERT list BEFORE c between",
        "SADD set a b c",
        "SADD ints 1 2 3",
        "SPOP set",
        "ZADD zset 1 a 2.5 b -inf c",
        "ZINCRBY zset 0.1 a",
        "HSET hash f v g 2",
        "HINCRBYFLOAT hash g 0.25",
        "DEL stream",
        "XADD stream * f v",
        "XADD stream 9999999999999-1 f w",
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group consumer COUNT 1 STREAMS stream >",
        "SET soon x PX 5000000",
        "EXPIRE list 5000",
        "SET gone x PX 1",
        "SELECT 3",
        "SET other x",
        "MOVE other 5",
        "SELECT 0",
        "MULTI",
        "SET m1 x",
        "INCR m2",
        "SELECT 7",
        "SET m3 x",
        "EXEC",
        "SELECT 0",
        "COPY s1 s4",
        "RENAME s4 s5",
        "SORT list ALPHA STORE sorted",
        "GEOADD geo 13.361389 38.115556 Palermo",
        "DEL bits",
    ] {
        let reply = client.line(line);
        assert!(!matches!(reply, TestReply::Error(_)), "{line}: {reply}");
    }
    client.call(&["SET", &format!("tag:{tag}"), "binary\0\r\n"]);
    for number in 0..200 {
        client.call(&["SET", &format!("many:{tag}:{number}"), &"x".repeat(number)]);
    }
}

fn state_of(server: &TestServer) -> KeyspaceDump {
    let mut client = server.client();
    until("it has loaded", || client.call(&["INFO", "persistence"]).text().contains("\r\nloading:0"));
    state::read(&mut client).expect("a keyspace")
}

/// Waits for the short-lived key to expire, shuts the server down cleanly, and returns its data.
fn end(mut server: TestServer) -> KeyspaceDump {
    until("the short-lived key is gone", || server.client().call(&["EXISTS", "gone"]) == TestReply::Int(0));
    let state = state_of(&server);
    server.client().send(&["SHUTDOWN"]).expect("an open connection");
    server.wait_exit(PATIENCE).expect("it ends");
    state
}

fn rewrite(server: &TestServer) {
    // Ours begins one at its start if the base file is newer than `rdb-version` allows.
    until_rewritten(server);
    server.client().run("BGREWRITEAOF");
    until_rewritten(server);
}

#[track_caller]
fn same(what: &str, before: &KeyspaceDump, after: &KeyspaceDump) {
    let difference = state::difference(after, before);
    assert!(difference.is_none(), "{what}: {}", difference.unwrap_or_default());
}

/// `from` writes, `to` reads and writes on, `from` reads that.
fn exchange(from: ServerKind, to: ServerKind, settings: &[(&str, &str)]) {
    let folder = TestDir::empty();
    let Some(first) = start_in(&folder, from, &settings_of(from, settings)) else { return };
    fill(&mut first.client(), "first");
    end(first);
    // Redis itself does not get all back: XREADGROUP leaves no `entries-read` in its file.
    let Some(again) = start_in(&folder, from, &settings_of(from, settings)) else { return };
    let before = end(again);
    let Some(second) = start_in(&folder, to, &settings_of(to, settings)) else { return };
    same(&format!("{} loads what {} wrote", to.name(), from.name()), &before, &state_of(&second));
    fill(&mut second.client(), "second");
    rewrite(&second);
    second.client().line("SET after rewrite");
    let before = end(second);
    let Some(third) = start_in(&folder, from, &settings_of(from, settings)) else { return };
    same(&format!("{} loads what {} rewrote", from.name(), to.name()), &before, &state_of(&third));
}

/// Ours writes snapshots that Redis 7.0 can read.
fn settings_of<'a>(kind: ServerKind, settings: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let own = [("rdb-version", "10")];
    settings.iter().chain(own.iter().filter(|_| kind == ServerKind::Ours)).copied().collect()
}

#[test]
fn with_redis_7() {
    exchange(ServerKind::Ours, ServerKind::Redis7, &[]);
    exchange(ServerKind::Redis7, ServerKind::Ours, &[("aof-use-rdb-preamble", "no")]);
    exchange(ServerKind::Ours, ServerKind::Redis7, &[("aof-use-rdb-preamble", "no")]);
}

/// A user who lowers `rdb-version` to go back to Redis 7.0 need not know that the AOF directory contains a snapshot.
#[test]
fn redis_7_reads_the_folder_once_the_version_is_lowered() {
    let folder = TestDir::empty();
    let Some(ours) = start_in(&folder, ServerKind::Ours, &[]) else { return };
    let mut client = ours.client();
    client.line("SET key value");
    rewrite(&ours);
    assert_eq!(client.line("CONFIG SET rdb-version 10").text(), "OK");
    until_rewritten(&ours);
    let before = end(ours);
    let Some(redis) = start_in(&folder, ServerKind::Redis7, &[]) else { return };
    same("redis 7.0 loads it", &before, &state_of(&redis));
}

#[test]
fn with_redis_8() {
    exchange(ServerKind::Ours, ServerKind::Redis8, &[("appendfsync", "always")]);
    exchange(ServerKind::Redis8, ServerKind::Ours, &[]);
}

#[test]
fn with_valkey_9() {
    exchange(ServerKind::Ours, ServerKind::Valkey9, &[]);
    exchange(ServerKind::Valkey9, ServerKind::Ours, &[]);
}

/// The expiries are in the base file, in commands and in a payload of RESTORE.
#[test]
fn valkey_9_reads_fields_that_expire_from_files_of_its_version() {
    for appendonly in ["yes", "no"] {
        let (folder, settings) = (TestDir::empty(), [("appendonly", appendonly)]);
        let Some(ours) = start_in(&folder, ServerKind::Ours, &settings) else { return };
        let mut client = ours.client();
        client.run("HSETEX base PXAT 9999999999000 FIELDS 1 f v");
        let TestReply::Bulk(payload) = client.run("DUMP base") else { panic!("no payload") };
        assert!(client.line("CONFIG SET rdb-version 13").is_error());
        client.run("CONFIG SET rdb-version 80");
        until_rewritten(&ours);
        client.run("HSETEX command PXAT 9999999999000 FIELDS 1 f v");
        client.call(&[b"RESTORE".as_slice(), b"payload", b"0", &payload]);
        client.run("SAVE");
        end(ours);
        for kind in [ServerKind::Ours, ServerKind::Valkey9] {
            let Some(reader) = start_in(&folder, kind, &settings) else { return };
            for key in ["base", "command", "payload"] {
                let times = reader.client().run(&format!("HPEXPIRETIME {key} FIELDS 1 f"));
                assert_eq!(times.list(), [TestReply::Int(9_999_999_999_000)], "{key} in {kind:?}");
            }
            end(reader);
        }
    }
}

/// Commands that Redis 7.4 and later lack are logged as equivalents that they have.
#[test]
fn newer_commands_are_logged_as_older_ones() {
    let folder = TestDir::empty();
    let Some(first) = start_in(&folder, ServerKind::Ours, &[]) else { return };
    let mut client = first.client();
    for line in [
        "HSETEX h PX 5000000 FIELDS 2 f v g w",
        "HSETEX h KEEPTTL FIELDS 2 f x new y",
        "XADD x 1-1 f v",
        "XADD x 2-1 f v",
        "XADD x 3-1 f v",
        "XADD x 4-1 f v",
        "XGROUP CREATE x g 0",
        "XREADGROUP GROUP g c COUNT 3 STREAMS x >",
        "XACKDEL x g IDS 1 1-1",
        "XDELEX x DELREF IDS 1 2-1",
        "XADD x DELREF MAXLEN 1 5-1 f v",
        "SET s 1",
        "SET s 2 IFEQ 1 KEEPTTL",
        "MSETEX 2 a 1 b 2 EX 5000",
    ] {
        assert!(!client.line(line).is_error(), "{line}");
    }
    let expiries = client.line("HPEXPIRETIME h FIELDS 3 f g new");
    let before = end(first);
    let Some(second) = start_in(&folder, ServerKind::Redis8, &[]) else { return };
    same("redis 8 loads them", &before, &state_of(&second));
    assert_eq!(second.client().line("HPEXPIRETIME h FIELDS 3 f g new"), expiries);
}

/// Libraries of functions go from one server to the other and back.
#[test]
fn functions_pass_through() {
    for preamble in ["yes", "no"] {
        let folder = TestDir::empty();
        let settings = [("aof-use-rdb-preamble", preamble)];
        let Some(first) = start_in(&folder, ServerKind::Redis7, &settings) else { return };
        let library = |name: &str| {
            format!("#!lua name={name}\nredis.register_function('{name}', function() return '{name}' end)")
        };
        for name in ["kept", "gone", "restored"] {
            assert_eq!(first.client().call(&["FUNCTION", "LOAD", &library(name)]).text(), name);
        }
        let TestReply::Bulk(payload) = first.client().line("FUNCTION DUMP") else { panic!("no payload") };
        first.client().line("FUNCTION FLUSH");
        first.client().call(&[b"FUNCTION", &b"RESTORE"[..], &payload]);
        first.client().line("FUNCTION DELETE gone");
        end(first);
        let Some(second) = start_in(&folder, ServerKind::Ours, &settings_of(ServerKind::Ours, &settings))
        else {
            return;
        };
        assert_eq!(second.client().line("FCALL restored 0").text(), "restored");
        assert!(second.client().line("FCALL gone 0").is_error());
        rewrite(&second);
        end(second);
        let Some(third) = start_in(&folder, ServerKind::Redis7, &settings) else { return };
        let mut client = third.client();
        assert_eq!(client.line("FUNCTION LIST").list().len(), 2);
        assert_eq!(client.line("FCALL kept 0").text(), "kept");
        assert_eq!(client.line("FCALL restored 0").text(), "restored");
    }
}

/// A name that is quoted in the manifest.
#[test]
fn a_name_that_needs_quotes() {
    let folder = TestDir::empty();
    let settings = [("appendfilename", "my'file.aof")];
    let Some(first) = start_in(&folder, ServerKind::Ours, &settings) else { return };
    first.client().line("SET k v");
    rewrite(&first);
    let before = end(first);
    assert!(folder.0.join("appendonlydir/my'file.aof.manifest").exists());
    let Some(second) = start_in(&folder, ServerKind::Redis8, &settings) else { return };
    same("a quoted name", &before, &state_of(&second));
}

/// The single file of versions before 7.
#[test]
fn an_old_file() {
    for kind in [ServerKind::Ours, ServerKind::Redis7] {
        let folder = TestDir::empty();
        let old = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
        fs::write(folder.0.join("appendonly.aof"), old).expect("a file");
        let Some(server) = start_in(&folder, kind, &[]) else { return };
        until("it is loaded", || server.client().call(&["GET", "k"]) == TestReply::Bulk(b"v".to_vec()));
        server.client().line("SET k2 v2");
        end(server);
        assert!(
            !folder.0.join("appendonly.aof").exists()
                && folder.0.join("appendonlydir/appendonly.aof").exists()
        );
        let Some(server) = start_in(&folder, ServerKind::Ours, &[]) else { return };
        until("it is loaded", || server.client().call(&["DBSIZE"]) == TestReply::Int(2));
        rewrite(&server);
        assert!(!folder.0.join("appendonlydir/appendonly.aof").exists());
    }
}

/// Killed at random moments of writing and rewriting, the server has everything it acknowledged, whatever `appendfsync`
/// is: the system has what the process has written.
#[test]
fn killed_servers_have_what_they_acknowledged() {
    let folder = TestDir::empty();
    let mut acknowledged = [0i64; 3];
    for round in 0..12usize {
        let policy = ["always", "everysec", "no"][round % 3];
        let preamble = if round % 2 == 0 { "yes" } else { "no" };
        let settings = [("appendfsync", policy), ("aof-use-rdb-preamble", preamble)];
        let Some(server) = start_in(&folder, ServerKind::Ours, &settings) else { return };
        let mut client = server.client();
        until("it has loaded", || client.call(&["INFO", "persistence"]).text().contains("\r\nloading:0"));
        for (number, last) in acknowledged.iter_mut().enumerate() {
            let key = format!("list{number}");
            let length = client.call(&["LLEN", &key]).int();
            assert!(length >= *last, "{key} has {length} of {last} at the start of round {round}");
            let whole = client.call(&["LRANGE", &key, "0", "-1"]).list();
            let right = whole.iter().enumerate().all(|(at, element)| element.text() == (at + 1).to_string());
            assert!(right, "round {round}: {key} is not 1, 2, 3...");
            *last = length;
        }
        acknowledged = write_and_kill(server, acknowledged);
    }
    assert!(acknowledged.iter().sum::<i64>() > 100, "{acknowledged:?} writes prove little");
}

/// Appends to three lists and rewrites, until the server is killed in the middle of it. The lengths acknowledged.
fn write_and_kill(server: TestServer, before: [i64; 3]) -> [i64; 3] {
    let address = server.address();
    std::thread::scope(|scope| {
        let writers = [0, 1, 2].map(|number| {
            scope.spawn(move || {
                let mut last = before[number];
                let Ok(mut client) = TestClient::connect(address) else { return last };
                let key = format!("list{number}");
                while let Ok(TestReply::Int(length)) =
                    client.try_call(&["RPUSH", &key, &(last + 1).to_string()])
                {
                    last = length;
                }
                last
            })
        });
        let mut client = server.client();
        for _ in 0..fastrand::u32(1..4) {
            client.call(&["BGREWRITEAOF"]);
            std::thread::sleep(Duration::from_millis(fastrand::u64(1..40)));
        }
        // With SIGKILL.
        drop(server);
        writers.map(|writer| writer.join().expect("no panic"))
    })
}
