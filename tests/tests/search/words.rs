//! Synonyms, dictionaries, spelling checks and suggestions, in files and in a cluster.

use super::corpus::run;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};

fn fill(client: &mut TestClient) {
    run(client, "FT.CREATE i PREFIX 1 k SCHEMA t TEXT g TAG");
    for n in 0..40 {
        run(client, &format!("HSET k{n} t {} g tag{}", ["child", "chill", "child", "boy"][n % 4], n % 3));
    }
    for line in
        ["FT.SYNUPDATE i young boy child", "FT.DICTADD d chil1 other", "FT.SUGADD s Hello 2 PAYLOAD p"]
    {
        run(client, line);
    }
}

fn answers(client: &mut TestClient) -> [String; 6] {
    [
        "FT.SEARCH i boy LIMIT 0 0",
        "FT.SYNDUMP i",
        "FT.DICTDUMP d",
        "FT.SPELLCHECK i chile TERMS INCLUDE d",
        "FT.TAGVALS i g",
        "FT.SUGGET s he WITHSCORES WITHPAYLOADS",
    ]
    .map(|line| run(client, line).to_string())
}

/// Returns the answers of a single server.
fn expected() -> [String; 6] {
    let server = TestServer::ours(&[]);
    let client = &mut server.client();
    fill(client);
    assert_eq!(run(client, "FT.SEARCH i boy LIMIT 0 0").list()[0].int(), 30);
    let check = run(client, "FT.SPELLCHECK i chile TERMS INCLUDE d");
    let pairs = check.list()[0].list()[2].list();
    let found = pairs.iter().map(|pair| format!("{} {}", pair.list()[0].text(), pair.list()[1].text()));
    assert_eq!(found.collect::<Vec<_>>(), ["0.5 child", "0.25 chill", "0 chil1"]);
    answers(client)
}

#[test]
fn they_are_in_the_snapshot_and_go_with_a_flush() {
    let server = TestServer::ours(&[("enable-debug-command", "yes")]);
    let client = &mut server.client();
    fill(client);
    run(client, "DEBUG RELOAD");
    assert_eq!(answers(client), expected());
    ["FT.DROPINDEX i", "FLUSHALL"].into_iter().for_each(|line| drop(run(client, line)));
    assert_eq!(run(client, "FT.DICTDUMP d").list().len(), 0);
}

#[test]
fn a_cluster_answers_as_one_server_also_after_a_failover() {
    let mut cluster = TestDeployment::start_cluster(3, 1, &[("ha-route", "forward")]);
    let (primary, expected) = (cluster.primary_of(0), expected());
    let client = &mut cluster.nodes[cluster.replica_of(0)].client();
    fill(client);
    assert_eq!(answers(client), expected);
    cluster.nodes[primary].kill();
    until("the replica leads", || !client.line("FT._LIST").is_error());
    assert_eq!(answers(client), expected);
}

#[test]
fn suggestions_move_to_redis_and_back() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let server = TestServer::ours(&[]);
    let (ours, theirs) = (&mut server.client(), &mut redis.client());
    (0..5000).for_each(|n| drop(run(ours, &format!("FT.SUGADD s Wörd{n} {} PAYLOAD p{n}", n + 1))));
    let copy = |from: &mut TestClient, to: &mut TestClient| {
        let TestReply::Bulk(dump) = run(from, "DUMP s") else { panic!("no dump") };
        assert!(!to.call(&[&b"RESTORE"[..], b"s", b"0", &dump, b"REPLACE"]).is_error());
    };
    let best = |client: &mut TestClient| run(client, "FT.SUGGET s wörd1 WITHSCORES WITHPAYLOADS");
    let before = best(ours);
    copy(ours, theirs);
    copy(theirs, ours);
    assert_eq!([best(theirs), best(ours)], [before.clone(), before]);
    assert_eq!(run(ours, "FT.SUGLEN s").int(), 5000);
}
