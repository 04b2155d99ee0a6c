//! Redis and Redoubt read each other's dumps, files and streams with time series, and go on with their open buckets.

use super::{AGGREGATORS, append, assert_compacted, assert_same, create_with_rules};
use fastrand::Rng;
use redoubt_tests::data::{TestDir, copy_folder};
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::{number, until, until_rewritten};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::fs;

const SOURCES: [&str; 2] = ["small", "plain"];

fn fill(client: &mut TestClient) {
    create_with_rules(client, "small", "CHUNK_SIZE 128 RETENTION 100000");
    create_with_rules(client, "plain", "CHUNK_SIZE 256 UNCOMPRESSED");
    SOURCES.iter().for_each(|source| append(client, source, 0..300));
    create_with_rules(client, "fresh", "IGNORE 1 0.5");
}

/// Adds to the open buckets that `fill` has left, and closes them.
fn go_on(client: &mut TestClient) {
    for source in SOURCES {
        append(client, source, 300..330);
        assert_compacted(client, source);
    }
    client.run("TS.MADD fresh 10 1 fresh 50 9 fresh 200 3");
    assert_compacted(client, "fresh");
}

fn dump(client: &mut TestClient, key: &str) -> Vec<u8> {
    match client.call(&["DUMP", key]) {
        TestReply::Bulk(payload) => payload,
        other => panic!("{key}: {other}"),
    }
}

/// Times and values take every width of the encoding.
#[test]
fn dumps_have_the_same_bits() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[]);
    let (mut theirs, mut own, mut rng, mut time) =
        (redis.client(), ours.client(), Rng::with_seed(redoubt_effort::seed()), 0);
    for _ in 0..3000 {
        time += if rng.bool() { 1000 } else { 1 + (rng.u64(..) >> rng.u32(20..64)) };
        let value = match rng.u8(..4) {
            0 => f64::from(rng.i8(..)),
            1 => f64::from(rng.i32(..)) * 10f64.powi(rng.i32(-20..20)),
            2 => rng.f64(),
            _ => 1.0,
        };
        let line = format!("TS.ADD k {time} {value:?} CHUNK_SIZE 256 DUPLICATE_POLICY LAST LABELS a b");
        assert_eq!(own.run(&line), theirs.run(&line));
    }
    assert_same(&mut own, &mut theirs);
    let (from_redis, from_ours) = (dump(&mut theirs, "k"), dump(&mut own, "k"));
    // Each writes what the other has dumped, since they compress strings differently.
    for (client, foreign, written) in
        [(&mut theirs, &from_ours, &from_redis), (&mut own, &from_redis, &from_ours)]
    {
        assert_eq!(client.call(&[b"RESTORE", b"k".as_slice(), b"0", foreign, b"REPLACE"]).text(), "OK");
        assert!(dump(client, "k") == *written);
        assert_eq!(client.run("TS.QUERYINDEX a=b").list().len(), 1);
    }
}

#[test]
fn a_dump_has_no_rules() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    create_with_rules(&mut client, "k", "");
    let payload = dump(&mut client, "k");
    assert_eq!(client.call(&[b"RESTORE", b"k".as_slice(), b"0", &payload, b"REPLACE"]).text(), "OK");
    assert_eq!(client.run("TS.INFO k").get("rules").unwrap().list(), []);
    assert!(client.run("TS.INFO k:sum").get("sourceKey").unwrap().is_nil());
}

#[test]
fn snapshots_keep_rules_and_open_buckets_in_both_directions() {
    use ServerKind::{Ours, Redis8Modules};
    for (from, to) in [(Ours, Ours), (Redis8Modules, Ours), (Ours, Redis8Modules)] {
        let Some(from) = TestServer::start(from, &[]) else { return };
        fill(&mut from.client());
        from.client().run("SAVE");
        let folder = TestDir::with("dump.rdb", &fs::read(from.dir.join("dump.rdb")).unwrap());
        let Some(to) = TestServer::start(to, &[("dir", folder.path())]) else { return };
        assert_same(&mut from.client(), &mut to.client());
        go_on(&mut to.client());
    }
}

#[test]
fn full_syncs_and_streams_work_in_both_directions() {
    use ServerKind::{Ours, Redis8Modules};
    let at_once = [("repl-diskless-sync-delay", "0")];
    for (primary, replica) in [(Ours, Ours), (Redis8Modules, Ours), (Ours, Redis8Modules)] {
        let Some(primary) = TestServer::start(primary, &at_once) else { return };
        let Some(replica) = TestServer::start(replica, &at_once) else { return };
        let mut client = primary.client();
        fill(&mut client);
        follow(&replica, primary.port);
        settle(&primary, &replica);
        go_on(&mut client);
        client.run_all(&[
            "TS.ADD now * 1 DUPLICATE_POLICY SUM LABELS a b",
            "TS.MADD now * 2 missing 1 1",
            "TS.INCRBY counter 2.5 TIMESTAMP 5 DUPLICATE_POLICY LAST",
            "TS.ALTER now LABELS c d",
            "TS.DELETERULE small small:twa",
            "TS.ADD small 4200 1",
            "TS.DEL small 4150 4180",
            "RENAME small renamed",
            "TS.ADD renamed 5000 1",
        ]);
        settle(&primary, &replica);
        assert_same(&mut client, &mut replica.client());
        assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}", replica.log());
    }
}

#[test]
fn the_append_only_file_keeps_rules_and_open_buckets() {
    let server = TestServer::ours(&[("appendonly", "yes"), ("aof-use-rdb-preamble", "no")]);
    let mut client = server.client();
    fill(&mut client);
    for rewrites in [false, true] {
        if rewrites {
            client.run("BGREWRITEAOF");
            until_rewritten(&server);
        }
        assert_eq!(client.run("WAITAOF 1 0 10000").list()[0].int(), 1);
        let folder = TestDir::empty();
        copy_folder(&server.dir.join("appendonlydir"), &folder.0.join("appendonlydir"));
        let second = TestServer::ours(&[("appendonly", "yes"), ("dir", folder.path())]);
        assert_same(&mut client, &mut second.client());
        go_on(&mut second.client());
    }
}

/// The replica is stopped while the primary writes, so its clock shows another time when it applies the stream.
#[test]
fn a_replica_follows_neither_its_own_clock_nor_its_own_settings() {
    let primary = TestServer::ours(&[
        ("repl-diskless-sync-delay", "0"),
        ("ts-compaction-policy", "sum:10m:1h"),
        ("ts-duplicate-policy", "sum"),
    ]);
    let replica = TestServer::ours(&[
        ("ts-compaction-policy", "max:1s:0m"),
        ("ts-duplicate-policy", "last"),
        ("ts-retention-policy", "5"),
        ("ts-chunk-size-bytes", "48"),
        ("ts-ignore-max-time-diff", "1000"),
        ("ts-ignore-max-val-diff", "1000"),
    ]);
    follow(&replica, primary.port);
    settle(&primary, &replica);
    replica.signal("STOP");
    let mut client = primary.client();
    client.run_all(&[
        "TS.ADD k 1 1",
        "TS.ADD k 1 2",
        "TS.MADD k 25 1 k 3 4 k * 7",
        "TS.CREATE plain",
        "TS.ADD plain * 1",
    ]);
    let first = client.run("TS.INCRBY counter 1").int();
    until("the clock has moved on", || client.run("TS.DECRBY counter 3 TIMESTAMP *").int() > first + 20);
    replica.signal("CONT");
    settle(&primary, &replica);
    assert_same(&mut client, &mut replica.client());
    assert_eq!(client.run("TS.RANGE k_SUM_10 0 0").list()[0].list()[1].text(), "7");
}

/// Deletions stay clear of the newest bucket, on which Redis crashes, and its `twa` is wrong after them.
#[test]
fn random_changes_of_a_source_reach_its_destinations_as_in_redis() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[]);
    let (mut theirs, mut own) = (redis.client(), ours.client());
    for seed in redoubt_effort::seeds(12).map(|seed| seed + 1) {
        let (mut rng, mut newest, deletes) = (Rng::with_seed(seed), 10, seed % 2 == 0);
        for client in [&mut theirs, &mut own] {
            client.run("FLUSHALL");
            create_with_rules(client, "k", "CHUNK_SIZE 48");
            client.run(if deletes { "DEL k:twa" } else { "PING" });
            client.run("TS.ADD k 10 1");
        }
        for _ in 0..150 {
            let (time, value) = (rng.u64(10..=newest), rng.i8(..));
            let line = match rng.u8(..10) {
                0 if deletes && time + 300 < newest => format!("TS.DEL k {time} {}", time + rng.u64(..190)),
                0..3 => format!("TS.ADD k {time} {value} ON_DUPLICATE SUM"),
                3 => format!("TS.INCRBY k {value} TIMESTAMP {newest}"),
                _ => {
                    newest += rng.u64(1..90);
                    format!("TS.MADD k {newest} {value}")
                }
            };
            assert_eq!(own.line(&line), theirs.line(&line), "seed {seed}: {line}");
        }
        for aggregator in AGGREGATORS {
            let line = format!("TS.MRANGE - + LATEST FILTER kind=(source,{aggregator})");
            assert_eq!(own.run(&line), theirs.run(&line), "seed {seed}: {line}");
        }
    }
}
