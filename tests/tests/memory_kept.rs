//! Data take as much memory after a restart, on a replica and as a copy as they took when they were written.

use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::replication::follow;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of commands that fill a server.
const COMMANDS: u32 = 120_000;
/// Memory that two empty servers may differ by, bytes: a link to a primary keeps its buffer.
const NOISE: i64 = 300_000;
/// The same for a node before and after a move of slots. An empty node grows by up to 300 kB at each of its first moves.
const MOVE_NOISE: i64 = 800_000;

/// Command of this number that adds to the data.
type FillCommand = fn(u32) -> String;

/// Kinds of data, each with the commands that make it.
const SHAPES: [(&str, FillCommand); 14] = [
    ("short strings", |n| format!("SET key:{n} abcdefgh{n}")),
    ("strings with an expiry", |n| format!("SET key:{n} abcdefgh{n} EX 100000")),
    ("longer strings", |n| format!("SET key:{n} {n:0100}")),
    ("integers", |n| format!("SET key:{n} {n}")),
    ("small lists", |n| format!("RPUSH key:{n} a{n} b c")),
    ("small hashes", |n| format!("HSET key:{n} name a{n} age 7 town x")),
    ("small sets", |n| format!("SADD key:{n} a{n} b c")),
    ("small sorted sets", |n| format!("ZADD key:{n} 1 a{n} 2 b 3.5 c")),
    ("a large list", |n| format!("RPUSH key element:{n}")),
    ("a large hash", |n| format!("HSET key field:{n} value:{n}")),
    ("a large set", |n| format!("SADD key member:{n}")),
    ("a large sorted set", |n| format!("ZADD key {} member:{n}", n * 7919 % 120_011)),
    ("a sorted set that grew in order", |n| format!("ZADD key {n} member:{n}")),
    ("a stream", |n| format!("XADD key {}-0 name value:{n}", n + 1)),
];

fn fill(client: &mut TestClient, command: impl Fn(u32) -> String) {
    let numbers: Vec<u32> = (0..COMMANDS).collect();
    for batch in numbers.chunks(1000) {
        let lines = Vec::from_iter(batch.iter().map(|n| command(*n)));
        client.send_raw(&encode_lines(&Vec::from_iter(lines.iter().map(String::as_str)))).unwrap();
        batch.iter().for_each(|_| assert!(!client.read().unwrap().is_error()));
    }
}

fn used(server: &TestServer) -> i64 {
    number(server, "memory", "used_memory")
}

/// Memory that is taken once that is at most this much, or after a while.
fn settled(used: impl Fn() -> i64, most: i64) -> i64 {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let taken = used();
        if taken <= most || Instant::now() > deadline {
            return taken;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Servers that have their data from elsewhere.
struct RestoredServers {
    from_snapshot: TestServer,
    from_log: TestServer,
    replica: TestServer,
    _folders: [TestDir; 2],
}

impl RestoredServers {
    fn of(primary: &TestServer) -> RestoredServers {
        assert_eq!(primary.client().line("SAVE").text(), "OK");
        let snapshot = TestDir::with("dump.rdb", &std::fs::read(primary.dir.join("dump.rdb")).unwrap());
        let log = TestDir::with("none", b"");
        copy_folder(&primary.dir.join("appendonlydir"), &log.0.join("appendonlydir"));
        let replica = TestServer::ours(&[("repl-backlog-size", "16kb")]);
        follow(&replica, primary.port);
        RestoredServers {
            from_snapshot: TestServer::ours(&[("dir", snapshot.path())]),
            from_log: TestServer::ours(&[("dir", log.path()), ("appendonly", "yes")]),
            replica,
            _folders: [snapshot, log],
        }
    }

    fn all(&self) -> [(&'static str, &TestServer); 3] {
        [
            ("after a restart with a snapshot", &self.from_snapshot),
            ("after a restart with an append-only file", &self.from_log),
            ("on a replica", &self.replica),
        ]
    }
}

#[test]
fn data_take_no_more_memory_elsewhere() {
    let primary = || TestServer::ours(&[("appendonly", "yes"), ("repl-backlog-size", "16kb")]);
    let empty = primary();
    let before = used(&empty);
    let empty_others = RestoredServers::of(&empty);
    let bases = empty_others.all().map(|(_, server)| used(server));
    for (shape, command) in redoubt_effort::sample_of(SHAPES, 4) {
        let primary = primary();
        let mut client = primary.client();
        fill(&mut client, command);
        let mut written = i64::MAX;
        // What the server has to free goes in a moment.
        until("the memory settles", || written == std::mem::replace(&mut written, used(&primary) - before));
        let others = RestoredServers::of(&primary);
        for ((place, server), base) in others.all().into_iter().zip(bases) {
            let most = written + written / 50 + NOISE;
            let taken = settled(|| used(server) - base, most);
            assert!(
                taken <= most,
                "{shape} take {taken} bytes {place}, and {written} where they were written"
            );
        }
        if client.line("EXISTS key").int() == 1 {
            assert_eq!(client.line("COPY key copy").int(), 1);
            let size =
                |client: &mut TestClient, key| client.call(&["MEMORY", "USAGE", key, "SAMPLES", "0"]).int();
            let (original, copy) = (size(&mut client, "key"), size(&mut client, "copy"));
            assert!(copy <= original + original / 50, "{shape}: {original} bytes, the copy has {copy}");
            let TestReply::Bulk(dump) = client.line("DUMP key") else { panic!("{shape}: no payload") };
            let restore = [&b"RESTORE"[..], b"copy", b"0", &dump, b"REPLACE"];
            assert_eq!(client.call(&restore).text(), "OK", "{shape}");
            let restored = size(&mut client, "copy");
            assert!(restored <= original + original / 50, "{shape}: {original} bytes, restored {restored}");
        }
    }
}

/// Each kind of data goes to the other shard, and the next one back.
#[test]
fn data_take_no_more_memory_in_another_shard() {
    let mut cluster = TestDeployment::new_cluster((2, 0), 0, &[("repl-backlog-size", "16kb")]);
    for node in &mut cluster.nodes {
        // Free blocks in the caches of threads count as used, and those of a node vary by more than `NOISE`.
        node.environment.push(("_RJEM_MALLOC_CONF", "tcache:false".into()));
        node.start();
    }
    cluster.wait_cluster();
    let slot = cluster.nodes[0].client().line("CLUSTER KEYSLOT {moves}").int();
    // The backlog keeps a long command as one block, whatever its size.
    let used = |node: usize| {
        let figure = |name| number(&cluster.nodes[node], "memory", name);
        figure("used_memory") - figure("mem_total_replication_buffers")
    };
    for (shape, command) in redoubt_effort::sample_of(SHAPES, 2) {
        let source = cluster.primary_of(slot);
        let target = 1 - source;
        let bases = [used(source), used(target)];
        fill(&mut cluster.nodes[source].client(), |n| command(n).replacen("key", "{moves}", 1));
        let written = used(source) - bases[0];
        assert_eq!(crate::cluster_slots::migrate(&cluster, (slot, slot), target).as_deref(), Some("success"));
        let most = written + written / 50 + MOVE_NOISE;
        let taken = settled(|| used(target) - bases[1], most);
        assert!(
            taken <= most,
            "{shape} take {taken} bytes in another shard, and {written} where they were written"
        );
        assert_eq!(cluster.nodes[target].ask("FLUSHALL").unwrap().text(), "OK");
        until("the memory is free again", || used(target) < bases[1] + MOVE_NOISE);
        // The source frees the keys that have left in the background, and the next base must not have them.
        settled(|| used(source), bases[0] + MOVE_NOISE);
    }
}
