//! Indexes in snapshots, append-only files, full syncs, backups and migrations.

use super::corpus::{compare, count, create, fill, info, run};
use fastrand::Rng;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::moving::{migrate, text, url};
use redoubt_tests::node::TestNode;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::process::Command;

/// Saved by Redis 8.2 with RediSearch 2.10. `k` has every option that Redoubt supports, `l` has others, and `m` has synonyms.
const OF_REDIS: &[u8] = include_bytes!("../../data/redis-indexes.rdb");

fn prepare(client: &mut TestClient, algorithm: &str) {
    create(client, algorithm);
    for line in [
        "FT.ALTER h SCHEMA ADD more TAG",
        "FT.ALIASADD alias h",
        "FT.CREATE gone SCHEMA x TAG",
        "FT.DROPINDEX gone",
    ] {
        run(client, line);
    }
    fill(client, 0..600);
}

#[track_caller]
fn check(original: &TestNode, copy: &TestNode) {
    let (mut original, mut copy) = (original.client(), copy.client());
    assert_eq!(copy.line("FT._LIST").list().len(), 2);
    assert_eq!(info(&mut copy, "h", "attributes"), info(&mut original, "h", "attributes"));
    compare(&mut original, &mut copy, &mut Rng::with_seed(2), 60);
}

#[test]
fn a_restart_and_a_full_sync_read_the_graph() {
    let primary = TestServer::ours(&[("repl-diskless-sync-delay", "0")]);
    prepare(&mut primary.client(), "HNSW");
    run(&mut primary.client(), "SAVE");
    let folder = TestDir::with("dump.rdb", &std::fs::read(primary.dir.join("dump.rdb")).unwrap());
    let (restarted, replica) = (TestServer::ours(&[("dir", folder.path())]), TestServer::ours(&[]));
    run(&mut replica.client(), "FT.CREATE own SCHEMA x TAG");
    follow(&replica, primary.port);
    for copy in [&restarted, &replica] {
        until("the graph is read", || {
            copy.log().contains("Search index j is loaded: 600 documents, 0 vectors linked anew")
        });
        until("the server answers", || !copy.client().line("DBSIZE").is_error());
        check(&primary, copy);
        let in_order = "FT.SEARCH alias * NOCONTENT LIMIT 0 600";
        assert_eq!(run(&mut copy.client(), in_order), primary.client().line(in_order));
    }
    fill(&mut primary.client(), 550..700);
    settle(&primary, &replica);
    check(&primary, &replica);
}

#[test]
fn keys_that_the_scan_has_skipped_are_indexed_when_they_are_loaded() {
    let folder = TestDir::with("unused", b"");
    let start = || {
        TestServer::ours(&[("dir", folder.path()), ("appendonly", "yes"), ("repl-diskless-sync-delay", "0")])
    };
    let (primary, early, late) = (start(), TestServer::ours(&[]), TestServer::ours(&[]));
    follow(&early, primary.port);
    settle(&primary, &early);
    for line in ["HSET old t x", "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG", "HSET new t x"] {
        run(&mut primary.client(), line);
    }
    follow(&late, primary.port);
    [&early, &late].into_iter().for_each(|replica| settle(&primary, replica));
    assert_eq!([&primary, &early, &late].map(|server| count(&mut server.client(), "i")), [1, 1, 2]);
    let mut server = primary;
    for preamble in ["no", "yes"] {
        run(&mut server.client(), &format!("CONFIG SET aof-use-rdb-preamble {preamble}"));
        run(&mut server.client(), "BGREWRITEAOF");
        until("the file is rewritten", || number(&server, "persistence", "aof_rewrite_in_progress") == 0);
        drop(server);
        server = start();
        until("the file is loaded", || number(&server, "persistence", "loading") == 0);
        assert_eq!(count(&mut server.client(), "i"), 2);
    }
}

#[test]
fn options_of_redis_arrive_by_snapshot_and_by_copy() {
    let Some(old) = TestServer::start(ServerKind::Redis8Modules, &[("repl-diskless-sync-delay", "0")]) else {
        return;
    };
    run(
        &mut old.client(),
        "FT.CREATE i FILTER @n>1 LANGUAGE_FIELD l SCORE_FIELD s NOOFFSETS NOFIELDS NOFREQS SCHEMA t TEXT WITHSUFFIXTRIE",
    );
    run(&mut old.client(), "FT.CREATE plain SCHEMA t TEXT");
    for more in [&["--copy"][..], &[]] {
        let new = TestServer::ours(&[]);
        let output =
            migrate(&[&["--from", &url(&old), "--to", &url(&new), "--cutover", "auto"], more].concat());
        assert!(output.status.success(), "{}", text(&output));
        for part in ["index_options", "index_definition", "attributes"] {
            for index in ["i", "plain"] {
                assert_eq!(info(&mut new.client(), index, part), info(&mut old.client(), index, part));
            }
        }
    }
}

#[test]
fn other_servers_pass_over_indexes() {
    let ours = TestServer::ours(&[("rdb-version", "10")]);
    for line in
        ["FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", "HSET k v 1234", "SAVE"]
    {
        run(&mut ours.client(), line);
    }
    for kind in [ServerKind::Redis7, ServerKind::Valkey9, ServerKind::Redis8Modules] {
        let Some(other) = TestServer::start(kind, &[("dir", ours.dir.to_str().unwrap())]) else { continue };
        assert_eq!(other.client().line("HGET k v").text(), "1234");
    }
}

#[test]
fn the_append_only_file_has_indexes_before_and_after_a_rewrite() {
    let model = TestServer::ours(&[]);
    prepare(&mut model.client(), "FLAT");
    let folder = TestDir::with("unused", b"");
    let start = || TestServer::ours(&[("dir", folder.path()), ("appendonly", "yes")]);
    prepare(&mut start().client(), "FLAT");
    for preamble in ["no", "yes", "no"] {
        let server = start();
        until("the file is loaded", || number(&server, "persistence", "loading") == 0);
        check(&model, &server);
        assert_eq!(count(&mut server.client(), "alias"), 600);
        run(&mut server.client(), &format!("CONFIG SET aof-use-rdb-preamble {preamble}"));
        run(&mut server.client(), "BGREWRITEAOF");
        until("the file is rewritten", || number(&server, "persistence", "aof_rewrite_in_progress") == 0);
    }
}

fn tool(words: &[&str]) -> String {
    let output = Command::new(our_program()).args(words).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

#[test]
fn definitions_of_redis_are_read_or_named() {
    let folder = TestDir::with("dump.rdb", OF_REDIS);
    let (started, restored) = (TestServer::ours(&[("dir", folder.path())]), TestServer::ours(&[]));
    let file = format!("{}/dump.rdb", folder.path());
    let strict = TestServer::ours(&[]);
    let output =
        Command::new(our_program()).args(["restore", "--to", &url(&strict), &file]).output().unwrap();
    assert!(!output.status.success() && text(&output).contains("--skip-unknown"), "{}", text(&output));
    let said = tool(&["restore", "--skip-unknown", "--to", &url(&restored), &file]);
    for (server, said) in [(&started, started.log()), (&restored, said)] {
        assert!(
            said.contains("is not supported")
                && said.contains("FT.CREATE l ON HASH PREFIX 1 \"\" FILTER @a>1"),
            "{said}"
        );
        let client = &mut server.client();
        assert!(run(client, "FT.SYNDUMP m").list().iter().any(|word| word.to_string() == "\"aa\""));
        run(
            client,
            "FT.CREATE same ON JSON PREFIX 2 p q LANGUAGE german SCORE 0.5 STOPWORDS 2 xx yy SCHEMA \
             $.a AS a TEXT WEIGHT 3 NOSTEM INDEXEMPTY $.b TAG SEPARATOR ; CASESENSITIVE INDEXMISSING $.c AS c NUMERIC SORTABLE NOINDEX \
             $.e AS e VECTOR HNSW 12 TYPE FLOAT16 DIM 7 DISTANCE_METRIC IP M 9 EF_CONSTRUCTION 77 EF_RUNTIME 33 \
             $.f AS f VECTOR FLAT 6 TYPE FLOAT32 DIM 5 DISTANCE_METRIC COSINE $.g AS g GEO",
        );
        for part in ["index_definition", "attributes", "stopwords_list"] {
            assert_eq!(info(client, "kal", part), info(client, "same", part));
        }
    }
    // The same data under a later version number do not fit its layout.
    let mut later = OF_REDIS.to_vec();
    later[OF_REDIS.windows(3).position(|id| id == [0xB1, 0xD0, 23]).unwrap() + 2] = 99;
    let folder = TestDir::with("dump.rdb", &later);
    let log = TestServer::ours(&[("dir", folder.path()), ("rdbchecksum", "no")]).log();
    assert!(log.contains("ft_index0, version 99") && log.contains("kal"), "{log}");
}

#[test]
fn a_merge_names_the_indexes_and_aliases_that_it_skips() {
    let (server, folder) = (TestServer::ours(&[]), TestDir::with("unused", b""));
    let (client, file) = (&mut server.client(), format!("{}/backup.rdb", folder.path()));
    for line in ["FT.CREATE books SCHEMA t TEXT", "FT.CREATE films SCHEMA t TEXT", "FT.ALIASADD new films"] {
        run(client, line);
    }
    tool(&["backup", "--from", &url(&server), &file]);
    for line in ["FLUSHALL", "FT.CREATE books SCHEMA other TAG", "FT.ALIASADD new books"] {
        run(client, line);
    }
    let said = tool(&["restore", "--merge", "--to", &url(&server), &file]);
    assert!(said.contains("index 'books' is there") && said.contains("alias 'new' is there"), "{said}");
    assert!(!said.contains("'films'") && count(client, "films") == 0, "{said}");
}

#[test]
fn a_copy_keeps_aliases_and_ef_runtime_or_says_that_it_cannot() {
    for kind in [ServerKind::Ours, ServerKind::Redis8Modules] {
        let Some(old) = TestServer::start(kind, &[]) else { continue };
        let new = TestServer::ours(&[]);
        run(
            &mut old.client(),
            "FT.CREATE i SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 EF_RUNTIME 77",
        );
        run(&mut old.client(), "FT.ALIASADD alias i");
        let said = text(&migrate(&["--from", &url(&old), "--to", &url(&new), "--cutover", "auto", "--copy"]));
        if kind == ServerKind::Ours {
            assert!(info(&mut new.client(), "alias", "attributes").to_string().contains("77"), "{said}");
        } else {
            assert!(
                said.contains("aliases of the index 'i'") && said.contains("EF_RUNTIME of 'v'"),
                "{said}"
            );
        }
    }
}

#[test]
fn migrations_bring_indexes_along() {
    for kind in [ServerKind::Ours, ServerKind::Redis8Modules] {
        let Some(old) = TestServer::start(kind, &[("repl-diskless-sync-delay", "0")]) else { continue };
        // One hears of the indexes from the stream, the others from FT.INFO and from a snapshot.
        let (replica, copy, deployment) =
            (TestServer::ours(&[]), TestServer::ours(&[]), TestDeployment::on_localhost(&[]));
        follow(&replica, old.port);
        prepare(&mut old.client(), "FLAT");
        settle(&old, &replica);
        check(&old, &replica);
        run(&mut replica.client(), "REPLICAOF NO ONE");
        for (new, more) in [(&*copy, &["--copy"][..]), (deployment.other(), &[])] {
            let output = migrate(
                &[&["--from", &url(&old), "--to", &url(new), "--cutover", "auto", "--replace"], more]
                    .concat(),
            );
            assert!(output.status.success(), "{}", text(&output));
            check(&replica, new);
        }
        let mut reader = deployment.other().client();
        run(&mut reader, "READONLY");
        until("the other nodes have the index too", || count(&mut reader, "alias") == 600);
    }
}

#[test]
fn the_files_of_several_shards_restore_their_index_once() {
    let cluster = TestDeployment::start_cluster(2, 0, &[("ha-route", "forward")]);
    let (server, folder, node) = (TestServer::ours(&[]), TestDir::empty(), &cluster.nodes[0]);
    let (client, file) = (&mut node.client(), format!("{}/backup.rdb", folder.path()));
    run(client, "FT.CREATE books SCHEMA t TEXT");
    (0..20).for_each(|key| drop(run(client, &format!("HSET {key} t word"))));
    tool(&["backup", "--from", &format!("redis://{}", node.address()), &file]);
    let said = tool(&["restore", "--to", &url(&server), &file]);
    assert!(!said.contains("is there already") && count(&mut server.client(), "books") == 20, "{said}");
}
