//! Backups: from a running server or deployment to a file and back, and snapshots that are kept.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::deployment::TestDeployment as Nodes;
use redoubt_tests::moving::url;
use redoubt_tests::node::TestNode;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestReply, TestServer};
use std::process::{Command, Output};

fn run(words: &[&str]) -> Output {
    Command::new(our_program()).args(words).output().unwrap()
}

fn fill(server: &TestNode) {
    let mut client = server.client();
    for key in 0..3000 {
        client.call(&["SET", &format!("key:{key}"), &"x".repeat(key % 300)]);
    }
    for line in [
        "HSET hash a 1 b 2",
        "ZADD zset 1.5 one",
        "XADD stream 1-1 f v",
        "SET soon 1 PX 1",
        "SET later 1 EX 1000",
        "SELECT 3",
        "SADD set a b c",
    ] {
        client.line(line);
    }
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=lib\nredis.register_function('one', function() return 1 end)",
    ]);
}

fn check(server: &TestNode) {
    let mut client = server.client();
    assert_eq!(client.line("DBSIZE"), TestReply::Int(3004));
    assert_eq!(client.line("GET key:299").text().len(), 299);
    assert_eq!(client.line("HGET hash b").text(), "2");
    assert!(matches!(client.line("TTL later"), TestReply::Int(900..=1000)));
    assert_eq!(client.line("FCALL one 0"), TestReply::Int(1));
    client.line("SELECT 3");
    assert_eq!(client.line("SCARD set"), TestReply::Int(3));
}

#[test]
fn a_deployment_is_saved_and_restored() {
    let folder = TestDir::empty();
    let file = folder.0.join("backup.rdb").display().to_string();
    let all = TestDeployment::on_localhost(&[]);
    fill(&all.nodes[all.primary()]);
    // Any node will do.
    let saved = run(&["backup", "--from", &url(&all.nodes[0]), &file]);
    assert!(saved.status.success(), "{}", printed(&saved));
    assert!(run(&["--check-rdb", &file]).status.success());
    let other = TestDeployment::on_localhost(&[]);
    let restored = run(&["restore", "--to", &url(other.other()), &file]);
    assert!(restored.status.success(), "{}", printed(&restored));
    check(&other.nodes[other.primary()]);
    // What is there stays.
    let refused = run(&["restore", "--to", &url(other.other()), &file]);
    assert!(
        !refused.status.success() && printed(&refused).contains("has data already"),
        "{}",
        printed(&refused)
    );
}

/// Somebody has deleted all keys, and the application goes on.
#[test]
fn keys_come_back_beside_those_that_are_written() {
    let folder = TestDir::empty();
    let file = folder.0.join("backup.rdb").display().to_string();
    let server = TestServer::ours(&[]);
    fill(&server);
    let mut client = server.client();
    // Too large for one call.
    let (text, element) = ("x".repeat(9 << 20), "y".repeat(1 << 20));
    client.call(&["SET", "large}", &text, "EX", "1000"]);
    (0..12).for_each(|_| drop(client.call(&["RPUSH", "{tag}list", &element])));
    assert!(run(&["backup", "--from", &url(&server), &file]).status.success());
    for (option, counter) in [("--merge", "7"), ("--replace", "1")] {
        client.line("FLUSHALL");
        client.line("SET later 7");
        client.line("SET new 1");
        let refused = run(&["restore", "--to", &url(&server), &file]);
        assert!(printed(&refused).contains("--merge"), "{}", printed(&refused));
        let restored = run(&["restore", option, "--to", &url(&server), &file]);
        assert!(restored.status.success(), "{}", printed(&restored));
        assert_eq!(client.line("GET later").text(), counter, "{option}");
        assert_eq!(client.line("GET new").text(), "1");
        assert_eq!(client.line("DBSIZE"), TestReply::Int(3007), "nothing else is left");
        assert_eq!(client.line("GET large}").text(), text);
        assert!(matches!(client.line("TTL large}"), TestReply::Int(900..=1000)));
        assert_eq!(client.line("LLEN {tag}list"), TestReply::Int(12));
    }
}

#[test]
fn files_of_redis_come_in_by_a_pipe() {
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    fill(&redis);
    let saved = run(&["backup", "--from", &url(&redis), "-"]);
    assert!(saved.status.success(), "{}", printed(&saved));
    let folder = TestDir::empty();
    let file = folder.0.join("half.rdb");
    std::fs::write(&file, &saved.stdout[..saved.stdout.len() / 2]).unwrap();
    let server = TestServer::ours(&[]);
    let half = run(&["restore", "--to", &url(&server), &file.display().to_string()]);
    assert!(!half.status.success() && printed(&half).contains("Nothing was changed"), "{}", printed(&half));
    std::fs::write(&file, &saved.stdout).unwrap();
    let whole = run(&["restore", "--to", &url(&server), &file.display().to_string()]);
    assert!(whole.status.success(), "{}", printed(&whole));
    check(&server);
    let none = run(&["backup", "--from", "redis://127.0.0.1:1", "/tmp/never"]);
    assert!(!none.status.success() && printed(&none).contains("127.0.0.1:1"));
}

#[test]
fn snapshots_are_kept_from_time_to_time() {
    let server = TestServer::ours(&[("snapshot-every", "1"), ("snapshot-keep", "2")]);
    let folder = server.client().line("CONFIG GET dir").list()[1].text();
    let kept = || {
        let entries = std::fs::read_dir(format!("{folder}/snapshots")).into_iter().flatten().flatten();
        entries
            .map(|entry| entry.file_name().into_string().unwrap())
            .collect::<std::collections::BTreeSet<_>>()
    };
    until("there are two", || kept().len() == 2);
    let first = kept().pop_first().unwrap();
    until("old ones go", || !kept().contains(&first) && kept().len() == 2);
}

/// Each shard of a cluster is a file, and all of them together are its data, also for a cluster with other shards.
#[test]
fn a_cluster_is_saved_and_restored() {
    let folder = TestDir::empty();
    let file = folder.0.join("backup.rdb").display().to_string();
    let address = |cluster: &Nodes| format!("redis://{}", cluster.nodes[0].address());
    let keys = |cluster: &Nodes| -> i64 {
        cluster.primaries_by_slot().iter_mut().map(|client| client.line("DBSIZE").int()).sum()
    };
    let old = Nodes::start_cluster(2, 0, &[("ha-route", "forward")]);
    let mut client = old.nodes[0].client();
    for key in 0..300 {
        assert_eq!(client.call(&["SET", &format!("key:{key}"), "v"]).text(), "OK");
    }
    let saved = run(&["backup", "--from", &address(&old), &file]);
    assert!(saved.status.success(), "{}", printed(&saved));
    assert!(folder.0.join("backup-2.rdb").exists() && !folder.0.join("backup.rdb").exists());
    let refused = run(&["backup", "--from", &address(&old), "-"]);
    assert!(
        !refused.status.success() && printed(&refused).contains("each of its shards"),
        "{}",
        printed(&refused)
    );
    let new = Nodes::start_cluster(3, 0, &[]);
    let restored = run(&["restore", "--to", &address(&new), &file]);
    assert!(restored.status.success(), "{}", printed(&restored));
    assert_eq!(keys(&new), 300);
    // No command takes a cluster for a deployment whose data could be replaced.
    let server = TestServer::ours(&[]);
    let moved = run(&["migrate", "--cutover", "auto", "--from", &url(&server), "--to", &address(&new)]);
    assert!(!moved.status.success() && printed(&moved).contains("--copy"), "{}", printed(&moved));
    let follows = new.nodes[0].client().call(&["CONFIG", "SET", "ha-follow", &url(&server)]);
    assert!(follows.to_string().contains("a cluster follows no other server"), "{follows}");
    assert_eq!(keys(&new), 300);
}
