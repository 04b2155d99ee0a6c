//! Vector sets: what Redis and Redoubt write of them the other reads, with the graph, and both find the same.

use redoubt_tests::replication::{follow, settle};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};

const DIMENSIONS: usize = 24;

fn blob(rng: &mut fastrand::Rng) -> Vec<u8> {
    (0..DIMENSIONS).flat_map(|_| (rng.f32() - 0.5).to_le_bytes()).collect()
}

/// A random call that changes the set `v`.
fn change(rng: &mut fastrand::Rng, precision: &str) -> Vec<Vec<u8>> {
    let name = format!("element:{}", rng.u32(..400)).into_bytes();
    let attributes = format!(r#"{{"n":{},"tags":["t{}",{}]}}"#, rng.u32(..9), rng.u32(..3), rng.u32(..3));
    match rng.u32(..10) {
        0 => vec![b"VREM".into(), b"v".into(), name],
        1 => vec![b"VSETATTR".into(), b"v".into(), name, attributes.into()],
        choice => {
            let mut words =
                vec![b"VADD".into(), b"v".into(), b"FP32".into(), blob(rng), name, precision.into()];
            if choice < 6 {
                words.extend([b"SETATTR".into(), attributes.into()]);
            }
            words
        }
    }
}

fn sorted(reply: &TestReply) -> Vec<String> {
    let mut names: Vec<String> = reply.list().iter().map(TestReply::text).collect();
    names.sort();
    names
}

/// Both have the same elements with the same attributes, and find the same.
fn compare(one: &mut TestClient, other: &mut TestClient, rng: &mut fastrand::Rng) {
    let calls =
        ["VCARD v", "VDIM v", "VISMEMBER v element:1", "VGETATTR v element:2", "VGETATTR v element:3"];
    calls.iter().for_each(|line| assert_eq!(one.line(line), other.line(line), "{line}"));
    let names = sorted(&one.line("VRANDMEMBER v 1000"));
    assert_eq!(names, sorted(&other.line("VRANDMEMBER v 1000")));
    let mut found = 0;
    for _ in 0..30 {
        let sought = blob(rng);
        for filter in ["1", ".n > 3 and 't1' in .tags", "not (.n == 2) or 1 in .tags", ".n * 2 % 3 == 1"] {
            // Rounding may exchange the last ones.
            let search = [
                &b"VSIM"[..],
                b"v",
                b"FP32",
                &sought,
                b"COUNT",
                b"400",
                b"TRUTH",
                b"FILTER",
                filter.as_bytes(),
            ];
            assert_eq!(sorted(&one.call(&search)), sorted(&other.call(&search)), "{filter}");
        }
        let search = [&b"VSIM"[..], b"v", b"FP32", &sought];
        let near = sorted(&other.call(&search));
        found += sorted(&one.call(&search)).iter().filter(|name| near.contains(name)).count();
    }
    assert!(found > 270, "of 300 elements {found} are near for both");
}

#[test]
fn redis_finds_the_same() {
    let Some(peer) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[]);
    let (mut one, mut other) = (ours.client(), peer.client());
    for (seed, precision) in ["Q8", "NOQUANT"].iter().enumerate() {
        let mut rng = fastrand::Rng::with_seed(seed as u64);
        for _ in 0..1500 {
            let call = change(&mut rng, precision);
            assert_eq!(one.call(&call), other.call(&call), "{:?}", call[0]);
        }
        compare(&mut one, &mut other, &mut rng);
        for (from, to) in [(&ours, &peer), (&peer, &ours)] {
            let (mut from, mut to) = (from.client(), to.client());
            let TestReply::Bulk(dump) = from.line("DUMP v") else { panic!("no payload") };
            assert_eq!(to.call(&[&b"RESTORE"[..], b"v", b"0", &dump, b"REPLACE"]).text(), "OK");
            compare(&mut from, &mut to, &mut rng);
            // It goes on from there.
            for _ in 0..200 {
                let call = change(&mut rng, precision);
                assert_eq!(from.call(&call), to.call(&call));
            }
            compare(&mut from, &mut to, &mut rng);
        }
        one.line("DEL v");
        other.line("DEL v");
    }
}

#[test]
fn replicas_have_the_same_graph() {
    let (primary, replica) = (TestServer::ours(&[]), TestServer::ours(&[]));
    let (mut client, mut rng) = (primary.client(), fastrand::Rng::with_seed(5));
    // Part of it comes with the full sync, the rest as commands.
    for step in 0..1000 {
        if step == 500 {
            follow(&replica, primary.port);
        }
        client.call(&change(&mut rng, "Q8"));
    }
    settle(&primary, &replica);
    let dump = |client: &mut TestClient| client.line("DUMP v");
    assert!(dump(&mut client) == dump(&mut replica.client()), "the graphs differ");
}
