//! Bloom and cuckoo filters, count-min, top-k and t-digest: what Redis and Redoubt write of them, the other reads, bit by bit.

use redoubt_tests::client::encode;
use redoubt_tests::data::{TestDir, copy_folder};
use redoubt_tests::moving::{migrate, url};
use redoubt_tests::process::printed;
use redoubt_tests::random::state;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::{number, until_rewritten};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::fs;

/// Makes keys of every family: those of one layer and of several, empty ones, and long ones.
const MAKE: &[&str] = &[
    "BF.RESERVE bloom 0.01 100",
    "BF.RESERVE grown 0.001 10 EXPANSION 3",
    "BF.RESERVE fixed 0.1 1000 NONSCALING",
    "BF.RESERVE long 0.0001 200000",
    "BF.RESERVE nobloom 0.1 10",
    "CF.RESERVE cuckoo 1000",
    "CF.RESERVE layers 8 BUCKETSIZE 1 EXPANSION 2",
    "CF.RESERVE nocuckoo 100 BUCKETSIZE 4 MAXITERATIONS 7",
    "CMS.INITBYDIM counts 50 4",
    "CMS.INITBYPROB many 0.0001 0.01",
    "TOPK.RESERVE top 5",
    "TOPK.RESERVE wide 10 200 5 0.8",
    "TOPK.RESERVE notop 10",
    "TDIGEST.CREATE digest",
    "TDIGEST.CREATE fine COMPRESSION 500",
    "TDIGEST.CREATE few",
    "TDIGEST.CREATE none",
    "TDIGEST.ADD few 3 1 2",
    "BF.ADD expiring x",
    "PEXPIREAT expiring 4000000000000",
];

/// Adds to the keys that `MAKE` has made, the numbers from `from` on.
fn add(client: &mut TestClient, from: u32) {
    for number in from..from + 500 {
        let (item, often) = (format!("item{number}"), number % 7 + 1);
        // All different: which of equal numbers a digest joins is not determined.
        let (value, other) = (f64::from(number * 7919 % 10_007) / 8.0, f64::from(number) + 0.3);
        for line in [
            format!("BF.ADD bloom {item}"),
            format!("BF.MADD grown {item} {number}"),
            format!("BF.MADD long {item} a{item} b{item}"),
            format!("BF.ADD fixed {item}"),
            format!("CF.ADD cuckoo {item}"),
            format!("CF.INSERTNX layers ITEMS {item} {number}"),
            format!("CF.DEL layers item{}", number / 3),
            format!("CMS.INCRBY counts {item} {often}"),
            format!("CMS.INCRBY many {item} {often} {number} 1"),
            format!("TOPK.INCRBY top often{often} {often}"),
            format!("TOPK.INCRBY wide {item} 1 often{often} {often}"),
            format!("TDIGEST.ADD digest {value} {other}"),
            format!("TDIGEST.ADD fine {value}"),
        ] {
            client.run(&line);
        }
    }
}

fn fill(client: &mut TestClient) {
    client.run_all(MAKE);
    add(client, 0);
}

#[track_caller]
fn same(one: &mut TestClient, other: &mut TestClient) {
    let (left, right) = (state::read(one).expect("a state"), state::read(other).expect("a state"));
    assert!(left.len() > 15, "{left:?}");
    if let Some(difference) = state::difference(&left, &right) {
        panic!("{difference}");
    }
}

/// Two servers that were told the same have the same, bit by bit, but for top-k lists, which have chance in them.
#[test]
fn dumps_are_equal() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[("rdb-version", "12")]);
    let (mut theirs, mut own) = (redis.client(), ours.client());
    fill(&mut theirs);
    fill(&mut own);
    let dump = |client: &mut TestClient, key: &str| match client.call(&["DUMP", key]) {
        TestReply::Bulk(payload) => payload,
        other => panic!("{key}: {other}"),
    };
    for key in theirs.line("KEYS *").list().iter().map(TestReply::text) {
        let (from_redis, from_ours) = (dump(&mut theirs, &key), dump(&mut own, &key));
        // Each writes what the other has dumped: they compress differently.
        for (client, foreign, written) in
            [(&mut theirs, &from_ours, &from_redis), (&mut own, &from_redis, &from_ours)]
        {
            let reply = client.call(&[b"RESTORE", b"copy".as_slice(), b"0", foreign, b"REPLACE"]);
            assert_eq!(reply.text(), "OK", "{key}");
            let is_random = matches!(key.as_str(), "top" | "wide" | "notop");
            assert!(is_random || dump(client, "copy") == *written, "{key}");
        }
    }
}

/// A full sync, and commands after it.
fn replicate(primary: ServerKind, replica: ServerKind) {
    let at_once = [("repl-diskless-sync-delay", "0")];
    let Some(primary) = TestServer::start(primary, &at_once) else { return };
    let Some(replica) = TestServer::start(replica, &at_once) else { return };
    fill(&mut primary.client());
    follow(&replica, primary.port);
    settle(&primary, &replica);
    let mut client = primary.client();
    add(&mut client, 1000);
    // What is drawn is drawn by each server itself, unless both are ours.
    let draws = (primary.kind, replica.kind) != (ServerKind::Ours, ServerKind::Ours);
    if draws {
        client.line("DEL top wide");
    }
    settle(&primary, &replica);
    assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}\n{}", primary.log(), replica.log());
}

#[test]
fn a_redis_primary_and_our_replica() {
    replicate(ServerKind::Redis8Modules, ServerKind::Ours);
}

#[test]
fn our_primary_and_a_redis_replica() {
    replicate(ServerKind::Ours, ServerKind::Redis8Modules);
}

#[test]
fn our_primary_and_our_replica() {
    replicate(ServerKind::Ours, ServerKind::Ours);
}

/// A snapshot that one server wrote is what the other starts with.
fn load(from: ServerKind, to: ServerKind) {
    let Some(from) = TestServer::start(from, &[]) else { return };
    let mut client = from.client();
    fill(&mut client);
    assert_eq!(client.line("SAVE").text(), "OK");
    let folder = TestDir::with("dump.rdb", &fs::read(from.dir.join("dump.rdb")).expect("a snapshot"));
    let Some(to) = TestServer::start(to, &[("dir", folder.path())]) else { return };
    same(&mut client, &mut to.client());
}

#[test]
fn snapshots_of_redis_are_read() {
    load(ServerKind::Redis8Modules, ServerKind::Ours);
}

#[test]
fn redis_reads_our_snapshots() {
    load(ServerKind::Ours, ServerKind::Redis8Modules);
}

/// An append-only file without a snapshot in it has one command for each sketch, and then what changes them.
#[test]
fn the_append_only_file_keeps_them() {
    for reader in [ServerKind::Ours, ServerKind::Redis8Modules] {
        let ours = TestServer::ours(&[("appendonly", "yes"), ("aof-use-rdb-preamble", "no")]);
        let mut client = ours.client();
        fill(&mut client);
        client.line("BGREWRITEAOF");
        until_rewritten(&ours);
        if reader != ServerKind::Ours {
            client.line("DEL top wide");
            client.line("TOPK.RESERVE top 5");
            client.line("TOPK.RESERVE wide 5");
        } else {
            add(&mut client, 1000);
        }
        assert_eq!(client.line("WAITAOF 1 0 10000").list()[0].int(), 1);
        let folder = TestDir::empty();
        copy_folder(&ours.dir.join("appendonlydir"), &folder.0.join("appendonlydir"));
        let Some(second) = TestServer::start(reader, &[("appendonly", "yes"), ("dir", folder.path())]) else {
            return;
        };
        same(&mut client, &mut second.client());
    }
}

/// Valkey logs a new Bloom filter with everything that decides where its bits are. Clients cannot ask for that.
#[test]
fn filters_of_valkey_are_made_by_its_log() {
    let make: [&[u8]; 13] = [
        b"BF.INSERT",
        b"made",
        b"CAPACITY",
        b"10",
        b"ERROR",
        b"0.01",
        b"EXPANSION",
        b"3",
        b"TIGHTENING",
        b"0.5",
        b"SEED",
        &[7; 32],
        b"ITEMS",
    ];
    let mut log = encode(&make[..12]);
    log.extend(encode(&[&make[..], &[b"x", b"y"]].concat()));
    log.extend(encode(&["BF.ADD", "made", "z"]));
    let folder = TestDir::with("appendonly.aof", &log);
    let server = TestServer::ours(&[("appendonly", "yes"), ("dir", folder.path())]);
    let mut client = server.client();
    assert_eq!(client.line("TYPE made").text(), "bloomfltr");
    let found = client.line("BF.MEXISTS made x y z q").list();
    assert_eq!(found.iter().map(TestReply::int).collect::<Vec<_>>(), [1, 1, 1, 0]);
    assert_eq!(client.line("BF.INFO made EXPANSION").list()[0].int(), 3);
    let TestReply::Bulk(payload) = client.line("DUMP made") else { panic!("no payload") };
    client.call(&[b"RESTORE", b"copy".as_slice(), b"0", &payload]);
    assert_eq!(client.line("BF.MEXISTS copy x y z q").list(), found);
    assert!(client.call(&make[..12]).is_error());
}

#[test]
fn scripts_transactions_and_migrate_give_the_same_bits() {
    let (primary, replica) = (TestServer::ours(&[("repl-diskless-sync-delay", "0")]), TestServer::ours(&[]));
    follow(&replica, primary.port);
    let mut client = primary.client();
    for line in MAKE {
        let words: Vec<&str> = line.split(' ').collect();
        let reply =
            client.call(&[&["EVAL", "return redis.call(unpack(ARGV))", "1", words[1]], &words[..]].concat());
        assert!(!reply.is_error(), "{line}: {reply}");
    }
    client.line("MULTI");
    add(&mut client, 0);
    assert!(!client.line("EXEC").list().iter().any(TestReply::is_error));
    settle(&primary, &replica);
    let (plain, copy) = (TestServer::ours(&[]), TestServer::ours(&[]));
    fill(&mut plain.client());
    same(&mut plain.client(), &mut replica.client());
    let output = migrate(&["--copy", "--from", &url(&primary), "--to", &url(&copy)]);
    assert!(output.status.success(), "{}", printed(&output));
    same(&mut plain.client(), &mut copy.client());
}
