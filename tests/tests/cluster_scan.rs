//! CLUSTERSCAN, which finds the keys of all nodes, and CLUSTER FLUSHSLOT, which empties a slot.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::{TestClient, TestReply};
use std::collections::BTreeSet;

/// The node that clients send a key to, or a cursor.
fn home(cluster: &TestDeployment, word: &str) -> TestClient {
    let slot = cluster.nodes[0].client().call(&["CLUSTER", "KEYSLOT", word]).int();
    cluster.nodes[cluster.primary_of(slot)].client()
}

/// Walks over the cluster with these options; the keys found, sorted, and the number of calls.
fn scan(cluster: &TestDeployment, options: &[&str]) -> (Vec<String>, usize) {
    let (mut cursor, mut found, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
    loop {
        let call = [&["CLUSTERSCAN", &cursor], options].concat();
        let reply = home(cluster, &cursor).call(&call).list();
        found.extend(reply[1].list().iter().map(TestReply::text));
        cursor = reply[0].text();
        calls += 1;
        if cursor == "0" {
            return (found.into_iter().collect(), calls);
        }
    }
}

#[test]
fn a_scan_finds_the_keys_of_all_shards_and_a_slot_can_be_emptied() {
    let cluster = TestDeployment::start_cluster(2, 1, &[]);
    let mut names: Vec<String> = (0..300).map(|number| format!("k{number}")).collect();
    names.extend((0..300).map(|number| format!("{{one}}{number}")));
    names.sort();
    for name in &names {
        assert_eq!(home(&cluster, name).call(&["SET", name, "v"]), TestReply::Status("OK".into()));
    }
    home(&cluster, "set").call(&["SADD", "set", "a"]);
    let (found, calls) = scan(&cluster, &["COUNT", "40", "TYPE", "string"]);
    assert_eq!(found, names);
    assert!(calls > 10, "{calls}");
    assert_eq!(scan(&cluster, &["TYPE", "set"]).0, ["set"]);
    assert_eq!(scan(&cluster, &["MATCH", "k29*", "COUNT", "1000"]).0.len(), 11);

    let slot = cluster.nodes[0].client().call(&["CLUSTER", "KEYSLOT", "one"]).int();
    let mut primary = home(&cluster, "one");
    let text = slot.to_string();
    let in_slot = primary.call(&["CLUSTERSCAN", "0", "SLOT", &text, "COUNT", "10000"]).list();
    assert_eq!((in_slot[0].text(), in_slot[1].list().len()), ("0".to_owned(), 300));
    assert_eq!(primary.call(&["CLUSTER", "FLUSHSLOT", &text, "SYNC"]), TestReply::Status("OK".into()));
    assert_eq!(primary.call(&["CLUSTER", "COUNTKEYSINSLOT", &text]).int(), 0);
    assert_eq!(scan(&cluster, &["COUNT", "1000", "TYPE", "string"]).0.len(), 300);
}
