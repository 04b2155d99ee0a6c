//! Random documents and queries beside Redis with its search module.

use super::corpus::{clause, compare, create, document, fill, run};
use fastrand::Rng;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::collections::BTreeMap;

fn pair() -> Option<([TestServer; 2], [TestClient; 2])> {
    let servers = [TestServer::start(ServerKind::Redis8Modules, &[])?, TestServer::ours(&[])];
    let mut clients = servers.each_ref().map(|server| server.client());
    for client in &mut clients {
        create(client, "FLAT");
        fill(client, 0..300);
    }
    Some((servers, clients))
}

#[test]
fn the_same_documents_are_found_in_the_same_order() {
    let Some((_servers, [mut peer, mut ours])) = pair() else { return };
    let rng = &mut Rng::with_seed(redoubt_effort::varied(50));
    for round in 0..20 {
        compare(&mut peer, &mut ours, rng, 100);
        for _ in 0..30 {
            let id = rng.u32(..400);
            let lines = match rng.u32(..4) {
                0 => [format!("DEL h:{id}"), format!("DEL j:{id}")],
                1 => [format!("HDEL h:{id} title tag"), format!("JSON.DEL j:{id} $.title")],
                _ => document(rng, id),
            };
            for line in &lines {
                // A removal of nothing would move the document behind those that rank equally, here and not there.
                if run(&mut peer, line) != TestReply::Int(0) || !line.contains("DEL") {
                    run(&mut ours, line);
                }
            }
        }
        for line in [
            "FT.SEARCH h * NOCONTENT SORTBY n LIMIT 0 400",
            "FT.SEARCH j * NOCONTENT SORTBY tag DESC LIMIT 0 400",
        ] {
            assert_eq!(peer.line(line).to_string(), ours.line(line).to_string(), "{line}");
        }
        if round == 10 {
            [&mut peer, &mut ours].into_iter().for_each(TestClient::hello3);
        }
    }
}

#[test]
fn three_nodes_and_six_find_the_same_documents() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let prepare = |client: &mut TestClient| {
        create(client, "FLAT");
        fill(client, 0..300);
    };
    let (peer, rng) = (&mut redis.client(), &mut Rng::with_seed(redoubt_effort::varied(52)));
    prepare(peer);
    let mut check = |deployment: TestDeployment| {
        prepare(&mut deployment.nodes[0].client());
        deployment.nodes.iter().for_each(|node| compare(peer, &mut node.client(), rng, 50));
    };
    let three = TestDeployment::start(3, &[]);
    three.wait_ready();
    check(three);
    check(TestDeployment::start_cluster(3, 1, &[("ha-route", "forward")]));
}

#[test]
fn scores_agree_to_four_digits() {
    let Some((_servers, mut clients)) = pair() else { return };
    let (rng, mut compared) = (&mut Rng::with_seed(redoubt_effort::varied(51)), 0);
    // With alternatives inside an intersection, stems among them, Redis gives equal documents unequal scores. Of the terms
    // that fit a pattern it scores any one.
    let forms = [
        ("A", "BM25STD"),
        ("(A) | (B)", "BM25STD"),
        ("(A) (B)", "BM25STD VERBATIM"),
        ("(A) ~reader", "BM25STD VERBATIM"),
        ("A", "TFIDF VERBATIM"),
        ("A", "TFIDF.DOCNORM VERBATIM"),
        ("A", "BM25 VERBATIM"),
        ("A", "DISMAX"),
    ];
    for (form, scorer) in forms.repeat(100) {
        let mut part = || {
            std::iter::repeat_with(|| clause(rng, 0))
                .find(|part| !part.contains(['*', '%']) && (form == "A" || !part.contains('|')))
                .unwrap()
        };
        let (query, index) =
            (form.replace('A', &part()).replace('B', &part()), rng.choice(["h", "j"]).unwrap());
        let line =
            format!("FT.SEARCH {index} '{query}' SCORER {scorer} WITHSCORES NOCONTENT LIMIT 0 300 DIALECT 2");
        let [peer, ours] = clients.each_mut().map(|client| -> BTreeMap<String, f64> {
            run(client, &line).list()[1..]
                .chunks(2)
                .map(|hit| (hit[0].text(), hit[1].text().parse().unwrap()))
                .collect()
        });
        assert!(peer.keys().eq(ours.keys()), "{line}");
        for (key, score) in &peer {
            assert!(
                (ours[key] - score).abs() <= 1e-5 * score,
                "{line}: {key} has {}, not {score}",
                ours[key]
            );
        }
        compared += peer.len();
    }
    assert!(compared > 10_000, "{compared}");
}
