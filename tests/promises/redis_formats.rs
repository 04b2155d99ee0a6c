//! Snapshots and the replication stream are those of Redis. `--all` exchanges them with the real servers.

use redoubt_tests::TestServer;
use redoubt_tests::data::TestDir;
use redoubt_tests::replication::{read_until, sync};
use redoubt_tests::wait::{field, until};
use std::fs;

#[test]
fn a_snapshot_of_redis_is_loaded_and_saved_in_its_format() {
    let folder = TestDir::with("dump.rdb", include_bytes!("../data/redis-7.0.rdb"));
    for _ in ["as Redis wrote it", "as we wrote it"] {
        let server = TestServer::ours(&[("dir", folder.path()), ("rdb-version", "10")]);
        let mut client = server.client();
        assert_eq!(client.run("GET text").text(), "hello");
        assert_eq!(client.run("PEXPIRETIME number").int(), 4_000_000_000_000);
        assert_eq!(client.run("LINDEX list 2").text(), "3");
        assert_eq!(client.run("HGET hash field").text(), "value");
        assert_eq!(client.run("SISMEMBER set 2").int(), 1);
        assert_eq!(client.run("ZSCORE ranks one").text(), "1.5");
        assert_eq!(client.run("XLEN stream").int(), 1);
        fs::remove_file(folder.0.join("dump.rdb")).unwrap();
        client.run("SAVE");
        assert!(fs::read(folder.0.join("dump.rdb")).unwrap().starts_with(b"REDIS0010"));
    }
}

#[test]
fn a_snapshot_needs_no_fork() {
    let server = TestServer::ours(&[("rdb-key-save-delay", "60000000")]);
    server.client().run_all(&["MSET a 1 b 2", "BGSAVE"]);
    until("the snapshot has begun", || field(&server, "persistence", "rdb_bgsave_in_progress") == "1");
    let is_child = |status: String| status.contains(&format!("\nPPid:\t{}\n", server.pid()));
    let mut processes = fs::read_dir("/proc").unwrap().flatten();
    assert!(!processes.any(|entry| fs::read_to_string(entry.path().join("status")).is_ok_and(is_child)));
    assert_eq!(field(&server, "persistence", "rdb_bgsave_in_progress"), "1");
}

#[test]
fn sync_without_psync() {
    let primary = TestServer::ours(&[]);
    primary.client().line("SET before 1");
    let (mut old, snapshot) = sync(&primary);
    assert!(snapshot.starts_with(b"REDIS0010"));
    primary.client().line("SET after 2");
    let mut all = Vec::new();
    read_until(&mut old, &mut all, |all| all.ends_with(b"$5\r\nafter\r\n$1\r\n2\r\n"));
    let stream = String::from_utf8_lossy(&all).into_owned();
    assert!(stream.starts_with("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n"), "{stream}");
}
