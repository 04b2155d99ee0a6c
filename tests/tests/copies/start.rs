//! A start deletes nothing that it could not use.

use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::wait::until_rewritten;
use std::fs;
use std::time::Duration;

/// Returns a killed server with 100 keys in its base file and 900 in its incremental file. `last` is its last command.
fn crashed(last: &str) -> TestServer {
    let mut server = TestServer::ours(ALWAYS);
    write(&server, 0..100);
    server.client().run("BGREWRITEAOF");
    until_rewritten(&server);
    server.client().call(&["SET", "{a}0", &"x".repeat(100_000)]);
    write(&server, 100..1000);
    server.client().run(last);
    server.kill();
    server
}

#[track_caller]
fn assert_refuses(server: &mut TestNode, reason: &str) {
    server.start();
    assert_eq!(server.wait_exit(Duration::from_secs(60)).unwrap(), Some(1));
    assert!(server.log_tail(3).contains(reason), "{}", server.log());
}

/// Checks that a file which the log names still has this text after a rewrite, a save and another start.
#[track_caller]
fn assert_set_aside(server: &mut TestNode, folder: &str, text: &str) {
    until_rewritten(server);
    server.client().run_all(&["SAVE", "BGREWRITEAOF"]);
    until_rewritten(server);
    server.kill();
    server.start();
    keys(server);
    let kept = files_with(&server.dir.join(folder), ".set-aside-")
        .into_iter()
        .find(|path| find(&fs::read(path).unwrap(), text).is_some());
    assert!(
        server.log().contains(kept.expect("a file with the text").file_name().unwrap().to_str().unwrap())
    );
}

#[test]
fn a_manifest_that_lacks_a_file_is_refused() {
    let mut server = crashed("PING");
    let path = aof_file(&server, ".manifest");
    let whole = fs::read_to_string(&path).unwrap();
    let (base, incremental) = whole.split_once('\n').unwrap();
    for (left, missing) in [(base, "2.incr.aof"), (incremental, "2.base.rdb")] {
        fs::write(&path, left).unwrap();
        assert_refuses(&mut server, missing);
    }
    fs::remove_file(&path).unwrap();
    assert_refuses(&mut server, "2.base.rdb, appendonly.aof.2.incr.aof");
    server.set("appendonly", "no");
    assert_refuses(&mut server, "2.base.rdb");
    fs::write(&path, whole).unwrap();
    server.start();
    assert_eq!(keys(&server), 1000);
}

#[test]
fn a_complete_snapshot_beats_a_shortened_increment() {
    for left in [0, 110_000] {
        let mut server = crashed("SAVE");
        edit(&aof_file(&server, ".incr.aof"), |bytes| bytes.truncate(left));
        server.start();
        assert_eq!(keys(&server), 1000);
        assert_set_aside(&mut server, "appendonlydir", "value 99");
    }
}

#[test]
fn a_shortened_increment_before_the_last_is_refused() {
    let mut server = crashed("SAVE");
    edit(&aof_file(&server, ".incr.aof"), Vec::clear);
    fs::write(server.dir.join("appendonlydir/appendonly.aof.3.incr.aof"), encode_lines(&["SET later 1"]))
        .unwrap();
    edit(&aof_file(&server, ".manifest"), |text| {
        text.extend(b"file appendonly.aof.3.incr.aof seq 3 type i\n")
    });
    assert_refuses(&mut server, "2.incr.aof is shorter");
}

#[test]
fn a_snapshot_beside_an_unrelated_append_only_file_is_set_aside() {
    let (mut server, other) = (crashed("SAVE"), TestServer::ours(ALWAYS));
    write(&other, 0..5);
    fs::remove_dir_all(server.dir.join("appendonlydir")).unwrap();
    redoubt_tests::data::copy_folder(&other.dir.join("appendonlydir"), &server.dir.join("appendonlydir"));
    server.start();
    assert_eq!(keys(&server), 5);
    assert_set_aside(&mut server, "", "value 999");
}

#[test]
fn a_snapshot_of_another_server_does_not_beat_the_log_that_began_with_it() {
    let (other, mut server) = (TestServer::ours(ALWAYS), TestServer::ours(&[]));
    write(&other, 0..1000);
    other.client().run("SAVE");
    server.kill();
    fs::copy(other.dir.join("dump.rdb"), server.dir.join("dump.rdb")).unwrap();
    server.set_all(ALWAYS);
    server.start();
    write(&server, 1000..1100);
    server.kill();
    server.start();
    assert_eq!(keys(&server), 1100);
}

#[test]
fn an_emptied_base_file_is_refused() {
    let mut server = crashed("PING");
    edit(&aof_file(&server, ".base.rdb"), Vec::clear);
    assert_refuses(&mut server, "2.base.rdb is empty");
    let mut tool = std::process::Command::new(&server.program[0]);
    assert!(!tool.arg("--check-aof").arg(aof_file(&server, ".manifest")).output().unwrap().status.success());
}

#[test]
fn the_commands_behind_a_damaged_length_are_set_aside() {
    let mut server = crashed("PING");
    edit(&aof_file(&server, ".incr.aof"), |bytes| {
        let at = find(bytes, "$100000").unwrap();
        bytes[at + 1] = b'9';
    });
    assert_refuses(&mut server, "a length is damaged");
    // Without checksums it looks like a torn end.
    edit(&aof_file(&server, ".incr.aof"), |bytes| drop(bytes.drain(.."#redoubt-checksums:1\r\n".len())));
    server.kill();
    server.start();
    assert_eq!(keys(&server), 100);
    assert_set_aside(&mut server, "appendonlydir", "value 999");
}

#[test]
fn a_file_with_a_command_that_fails_is_set_aside() {
    for calls in [&["RPUSH {a}1 precious"][..], &["MULTI", "RPUSH {a}1 precious", "EXEC"]] {
        let mut server = crashed("PING");
        edit(&aof_file(&server, ".incr.aof"), |bytes| bytes.extend(encode_lines(calls)));
        server.start();
        assert_eq!(keys(&server), 1000);
        assert_set_aside(&mut server, "appendonlydir", "precious");
    }
}

#[test]
fn a_file_with_skipped_commands_is_set_aside() {
    let mut server = crashed("PING");
    edit(&aof_file(&server, ".incr.aof"), |bytes| bytes.extend(encode_lines(&["FOREIGN.SET precious"])));
    server.set("load-skip-unknown", "yes");
    server.start();
    assert_eq!(keys(&server), 1000);
    assert_set_aside(&mut server, "appendonlydir", "precious");
}

#[test]
fn the_files_of_a_running_server_are_not_repaired() {
    let server = TestServer::ours(ALWAYS);
    write(&server, 0..10);
    let incremental = aof_file(&server, ".incr.aof");
    edit(&incremental, |bytes| bytes.extend(b"*1\r\n"));
    for file in [&aof_file(&server, ".manifest"), &incremental] {
        let mut tool = std::process::Command::new(&server.program[0]);
        let output = tool.args(["--check-aof", "--fix", "--yes"]).arg(file).output().unwrap();
        assert!(!output.status.success() && find(&output.stderr, "Stop the server").is_some(), "{output:?}");
        assert!(fs::read(&incremental).unwrap().ends_with(b"*1\r\n"));
    }
}

#[test]
fn two_servers_never_write_the_same_append_only_files() {
    let mut first = TestServer::ours(ALWAYS);
    let dir = first.dir.display().to_string();
    let mut second = TestServer::ours(&[("dir", &dir)]);
    assert!(second.client().line("CONFIG SET appendonly yes").is_error());
    assert!(second.client().line("BGREWRITEAOF").is_error());
    second.kill();
    second.set_all(ALWAYS);
    assert_refuses(&mut second, "another server is writing");
    let third = TestServer::ours(&[ALWAYS, &[("enable-protected-configs", "yes")]].concat());
    assert!(third.client().call(&["CONFIG", "SET", "dir", &dir]).text().contains("another server"));
    write(&first, 0..100);
    first.kill();
    second.start();
    assert_eq!(keys(&second), 100);
}
