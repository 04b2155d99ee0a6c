//! Keyspace events, sharded channels and invalidations of other shards.

use super::{KEYS, cluster, move_slots};
use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::{TestClient, TestReply};

/// Returns the words of the next message, without the first.
fn next(client: &mut TestClient) -> String {
    let word = |word: &TestReply| {
        if let TestReply::Array(keys) = word { keys[0].text() } else { word.to_string().replace('"', "") }
    };
    Vec::from_iter(client.read().unwrap().list()[1..].iter().map(word)).join(" ")
}

#[test]
fn events_and_sharded_messages_come_once_from_every_shard() {
    let mut cluster = cluster(&[("notify-keyspace-events", "E$")]);
    let (node, mut writer) = (cluster.replica_of(0), cluster.nodes[cluster.primary_of(8000)].service());
    let (mut events, mut sharded, mut plain) =
        (cluster.nodes[node].service(), cluster.nodes[node].service(), cluster.nodes[node].service());
    let mut ordinary = cluster.nodes[node].client();
    // Not the channels of the Sentinel API, on which a node may still report the start of the cluster.
    events.run("PSUBSCRIBE [_n]*");
    ordinary.run("SUBSCRIBE __keyevent@0__:set");
    plain.run("SUBSCRIBE news");
    sharded.run("SSUBSCRIBE a b c");
    assert_eq!([next(&mut sharded), next(&mut sharded)], ["b (integer) 2", "c (integer) 3"]);
    for moves in [false, true] {
        if moves {
            move_slots(&cluster, (15000, 16000), 8000);
        }
        for key in KEYS.into_iter().rev() {
            writer.run(&format!("SET {key} 1"));
            assert_eq!(next(&mut events), format!("[_n]* __keyevent@0__:set {key}"));
            assert_eq!(writer.run(&format!("SPUBLISH {key} text")).int(), 1);
            assert_eq!(next(&mut sharded), format!("{key} text"));
        }
        assert_eq!(writer.run("PUBLISH news text").int(), 2);
        assert_eq!([next(&mut events), next(&mut plain)], ["[_n]* news text", "news text"]);
        assert_eq!(
            next(&mut ordinary),
            "__keyevent@0__:set b",
            "the ordinary port has those of its own shard"
        );
    }
    // Events of the dead node may be missing, and a subscriber must not take that for silence.
    let victim = cluster.primary_of(16383);
    cluster.nodes[victim].kill();
    events.expect_close();
    let mut events = cluster.nodes[node].service();
    events.run("SUBSCRIBE __keyevent@0__:set");
    writer.run_all(&["SET foo 1", "PUBLISH news more"]);
    assert_eq!([next(&mut events), next(&mut plain)], ["__keyevent@0__:set foo", "news more"]);
}

#[test]
fn a_client_that_caches_hears_of_changes_in_every_shard() {
    let cluster = cluster(&[]);
    let mut writer = cluster.nodes[cluster.primary_of(8000)].service();
    for (node, mode) in
        [(cluster.replica_of(0), "ON"), (cluster.primary_of(0), "ON"), (cluster.primary_of(0), "ON BCAST")]
    {
        let mut reader = cluster.nodes[node].service();
        reader.hello3();
        reader.run(&format!("CLIENT TRACKING {mode}"));
        assert!(reader.run("GET a").is_nil());
        assert_eq!(reader.run("MGET b c").list().len(), 2);
        for key in KEYS {
            writer.run(&format!("SET {key} 1"));
            assert_eq!(next(&mut reader), key, "{mode}");
        }
        cluster.nodes[cluster.primary_of(16383)].client().run("FLUSHALL");
        assert!(reader.read().unwrap().list()[1].is_nil());
    }
}

#[test]
fn a_subscriber_may_not_write_through_any_node() {
    for all in [cluster(&[]), TestDeployment::start(3, ONE_SERVER)] {
        for node in &all.nodes {
            let mut subscriber = node.service();
            subscriber.run("SUBSCRIBE news");
            for call in ["SET a 1", "GET b", "FLUSHALL"] {
                assert!(subscriber.line(call).text().starts_with("ERR Can't execute"), "{call}");
            }
        }
    }
}
