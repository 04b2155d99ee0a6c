//! A real Sentinel watches plain nodes and fails them over.

use redoubt_tests::replication::{follow, settle};
use redoubt_tests::sentinel::RealSentinel;
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{ServerKind, TestServer};

/// A real primary with one of its own and one of ours behind it: ours takes over, and the others follow it.
#[test]
fn a_sentinel_fails_a_real_primary_over_to_ours() {
    let quick = [("repl-diskless-sync-delay", "0")];
    let start = |priority: &'static str| {
        TestServer::start(ServerKind::Redis7, &[quick[0], ("replica-priority", priority)])
    };
    let (Some(old), Some(theirs)) = (start("100"), start("0")) else { return };
    let ours = TestServer::ours(&[]);
    old.client().line("SET before 1");
    follow(&ours, old.port);
    follow(&theirs, old.port);
    let Some(sentinel) = RealSentinel::start(old.port) else { return };
    until("it has found the replicas", || sentinel.replicas() == 2);
    let mut client = old.client();
    client.line("SET while 2");
    assert_eq!(client.line("WAIT 2 5000").int(), 2);
    old.signal("STOP");
    until("ours leads", || sentinel.primary() == ours.port);
    until("it knows", || field(&ours, "replication", "role") == "master");
    until("the other follows it", || {
        theirs.field("replication", "master_port") == ours.port.to_string()
            && theirs.field("replication", "master_link_status") == "up"
    });
    ours.client().line("SET after 3");
    settle(&ours, &theirs);
    assert_eq!(number(&ours, "stats", "sync_full"), 0, "it had all it needed\n{}", ours.log());
    old.signal("CONT");
    until("the old primary follows", || old.field("replication", "master_port") == ours.port.to_string());
    settle(&ours, &old);
    let mut there = old.client();
    for (key, value) in [("before", "1"), ("while", "2"), ("after", "3")] {
        assert_eq!(there.call(&["GET", key]).text(), value, "{}", sentinel.log());
    }
}

#[test]
fn a_sentinel_fails_three_nodes_over_and_back() {
    let nodes = [TestServer::ours(&[]), TestServer::ours(&[]), TestServer::ours(&[])];
    let mut client = nodes[0].client();
    client.line("SET before 1");
    follow(&nodes[1], nodes[0].port);
    follow(&nodes[2], nodes[0].port);
    let Some(sentinel) = RealSentinel::start(nodes[0].port) else { return };
    until("it has found the replicas", || sentinel.replicas() == 2);
    client.line("SET while 2");
    assert_eq!(client.line("WAIT 2 5000").int(), 2);
    // A node that hangs and comes back is no worse than one that dies.
    nodes[0].signal("STOP");
    until("another node leads", || sentinel.primary() != nodes[0].port);
    let leader = nodes.iter().find(|node| node.port == sentinel.primary()).unwrap();
    let other = nodes[1..].iter().find(|node| node.port != leader.port).unwrap();
    until("it knows", || field(leader, "replication", "role") == "master");
    until("the other follows it", || {
        other.field("replication", "master_port") == leader.port.to_string()
            && other.field("replication", "master_link_status") == "up"
    });
    leader.client().line("SET after 3");
    settle(leader, other);
    assert_eq!(number(leader, "stats", "sync_full"), 0, "the other had all it needed\n{}", leader.log());
    nodes[0].signal("CONT");
    until("the old primary follows", || {
        nodes[0].field("replication", "master_port") == leader.port.to_string()
    });
    settle(leader, &nodes[0]);
    let mut there = nodes[0].client();
    for (key, value) in [("before", "1"), ("while", "2"), ("after", "3")] {
        assert_eq!(there.call(&["GET", key]).text(), value, "{}", sentinel.log());
    }
}
