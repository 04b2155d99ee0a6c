//! Indexes in deployments and clusters, while primaries die and slots move.

use super::corpus::{compare, count, create, document, fill, info, run};
use crate::cluster_slots::migrate;
use fastrand::Rng;
use redoubt_tests::TestServer;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::until;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn the_first_search_after_a_failover_finds_every_acknowledged_document() {
    let mut deployment = TestDeployment::start(3, &[]);
    let primary = deployment.wait_ready();
    let (mut writer, acknowledged) = (deployment.nodes[primary].client(), AtomicU32::new(0));
    create(&mut writer, "HNSW");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for id in 0..100_000 {
                let words = redoubt_tests::words::split(&document(&mut Rng::new(), id)[0]).unwrap();
                if !writer.try_call(&words).is_ok_and(|reply| !reply.is_error()) {
                    break;
                }
                acknowledged.fetch_add(1, Relaxed);
            }
        });
        until("documents are written", || acknowledged.load(Relaxed) > 500);
        deployment.nodes[primary].kill();
    });
    let (mut client, all) = (deployment.nodes[(primary + 1) % 3].client(), acknowledged.into_inner());
    let found = run(
        &mut client,
        &format!(
            "FT.SEARCH h '@id:[0 ({all}]=>[KNN {all} @v $v]' LIMIT 0 0 DIALECT 2 PARAMS 2 v 0000000000000000"
        ),
    );
    assert_eq!(found.list()[0].int(), i64::from(all));
}

/// A failover could take back a write that a replica lacks, so no search may show it before its writer gets the reply.
#[test]
fn no_search_shows_a_write_that_is_not_on_all_replicas() {
    let deployment =
        TestDeployment::start(3, &[("ha-replica-timeout", "60000"), ("ha-node-timeout", "2000")]);
    let primary = deployment.wait_ready();
    let replica = (0..3).find(|node| *node != primary && Some(*node) != deployment.leader()).unwrap();
    let [mut writer, mut plain, mut transaction, mut script] =
        [(); 4].map(|()| deployment.nodes[primary].client());
    let count = "return redis.call('FT.SEARCH', 'i', '*', 'LIMIT', 0, 0)[1]";
    run(&mut writer, "FT.CREATE i SCHEMA n NUMERIC");
    assert_eq!(script.call(&["EVAL", count, "0"]).int(), 0);
    ["MULTI", "FT.SEARCH i * LIMIT 0 0"].into_iter().for_each(|line| drop(run(&mut transaction, line)));
    deployment.nodes[replica].signal("STOP");
    writer.send(&["HSET", "key", "n", "1"]).unwrap();
    until("it is indexed", || {
        deployment.nodes[primary].field("search", "search_index0").contains("documents=1")
    });
    plain.send(&["FT.SEARCH", "i", "*", "LIMIT", "0", "0"]).unwrap();
    transaction.send(&["EXEC"]).unwrap();
    script.send(&["EVAL", count, "0"]).unwrap();
    for client in [&mut plain, &mut transaction, &mut script, &mut writer] {
        assert!(!client.has_data(Duration::from_millis(100)).unwrap());
    }
    deployment.nodes[replica].signal("CONT");
    assert_eq!(plain.read().unwrap().list()[0].int(), 1);
    assert_eq!(transaction.read().unwrap().list()[0].list()[0].int(), 1);
    assert_eq!(script.read().unwrap().int(), 1);
}

#[test]
fn a_replica_answers_reads_that_need_a_thread_of_their_own() {
    let deployment = TestDeployment::start(3, &[]);
    let mut client = deployment.nodes[(deployment.wait_ready() + 1) % 3].client();
    for from in (0..60_000).step_by(1000) {
        run(
            &mut client,
            &format!("EVAL \"for n = {from}, {from} + 999 do redis.call('HSET', n, 'n', n) end\" 0"),
        );
    }
    run(&mut client, "FT.CREATE i SCHEMA n NUMERIC");
    run(&mut client, "READONLY");
    until("the replica has the index", || !client.line("FT.INFO i").is_error());
    assert_eq!((count(&mut client, "i"), client.line("KEYS 5999?").list().len()), (60_000, 10));
}

#[test]
fn any_node_of_a_cluster_answers_for_all_shards() {
    let (mut cluster, single) =
        (TestDeployment::start_cluster(2, 1, &[("ha-route", "forward")]), TestServer::ours(&[]));
    let (mut model, rng) = (single.client(), &mut Rng::with_seed(3));
    let mut client = cluster.nodes[cluster.replica_of(0)].client();
    for client in [&mut client, &mut model] {
        create(client, "FLAT");
        fill(client, 0..300);
    }
    cluster.nodes.iter().for_each(|node| compare(&mut node.client(), &mut model, rng, 25));
    assert_eq!(info(&mut client, "h", "num_docs").int(), 300);
    let (from, to) = (cluster.primary_of(0), cluster.primary_of(16_000));
    std::thread::scope(|scope| {
        let move_to = |target| {
            let outcome = migrate(&cluster, (0, 3000), target).unwrap();
            let has_moved = || [0, 3000].map(|slot| cluster.try_primary_of(slot)) == [Some(target); 2];
            until("the slots have moved", || outcome != "success" || has_moved());
            outcome
        };
        let moving = scope.spawn(move || [to, from].map(move_to));
        while !moving.is_finished() {
            assert_eq!(count(&mut client, "h"), 300);
            compare(&mut client, &mut model, rng, 1);
        }
        assert_eq!(moving.join().unwrap(), ["success", "success"]);
    });
    cluster.nodes[to].kill();
    compare(&mut client, &mut model, rng, 25);
}

#[test]
fn definitions_reach_every_shard_of_a_cluster() {
    let cluster = TestDeployment::start_apart(2, &[("ha-route", "forward")]);
    let (mut first, mut second) = (cluster.nodes[0].client(), cluster.nodes[1].client());
    run(&mut first, "CLUSTER ADDSLOTSRANGE 0 16383");
    cluster.primary_of(0);
    create(&mut first, "FLAT");
    fill(&mut first, 0..50);
    run(&mut first, "FT.ALIASADD alias h");
    run(&mut second, &format!("CLUSTER MEET {} 6379", cluster.nodes[0].ip));
    until("the new shard has slots", || migrate(&cluster, (0, 8000), 1).as_deref() == Some("success"));
    assert_eq!(count(&mut second, "alias"), 50);
    let again = "FT.CREATE half PREFIX 1 h: SCHEMA n NUMERIC";
    assert_eq!([again; 2].map(|line| first.line(line).to_string()), ["+OK", "-Index already exists"]);
    assert_eq!(count(&mut first, "half"), 50);
    assert!(
        first
            .line("EVAL \"return redis.call('FT.SEARCH', 'h', '*')\" 0")
            .to_string()
            .contains("asks all shards")
    );
    run(&mut second, "ACL SETUSER reader on nopass +@all %R~h:*");
    run(&mut second, "AUTH reader any");
    assert_eq!(count(&mut second, "h"), 50);
    for line in ["FT.SEARCH j *", "FT.DROPINDEX h DD", "FT.CREATE all SCHEMA x TAG", "FT.ALIASUPDATE alias j"]
    {
        assert!(second.line(line).to_string().starts_with("-NOPERM"), "{line}");
    }
    // Without the rights, an error does not tell which fields the index has.
    for line in ["FT.SEARCH j * SORTBY absent", "FT.AGGREGATE j * SORTBY 1 @absent"] {
        assert!(second.line(line).to_string().starts_with("-NOPERM"), "{line}");
    }
    run(&mut second, "ACL SETUSER careful on nopass +@all -@dangerous ~*");
    run(&mut second, "AUTH careful any");
    for line in ["FT.DROPINDEX h DD", "FT._DROPINDEXIFX h DD", "FT._SHARDWRITE 0-1 DROPINDEX h DD"] {
        assert!(second.line(line).to_string().starts_with("-NOPERM"), "{line}");
    }
    run(&mut first, "FT.DROPINDEX half DD");
    assert_eq!((count(&mut first, "h"), count(&mut first, "j")), (0, 50));
}
