//! Subscribers and caches get everything, through any node, or lose their connection.

use super::*;
use redoubt_tests::client::{ReadResult, encode_lines};
use std::time::Duration;

fn subscriber(node: &TestNode, channel: &str) -> (i64, TestClient) {
    let mut client = node.client();
    let id = client.line("CLIENT ID").int();
    client.run(&format!("SUBSCRIBE {channel}"));
    (id, client)
}

#[test]
fn invalidations_are_redirected_between_any_nodes_and_leave_out_own_writes() {
    let all = TestDeployment::start(3, &[]);
    let mut writer = all.other().client();
    for (near, far) in all.nodes.iter().flat_map(|near| all.nodes.iter().map(move |far| (near, far))) {
        let (mut cache, (id, mut target)) = (near.client(), subscriber(far, "__redis__:invalidate"));
        assert!(
            cache
                .line(&format!("CLIENT TRACKING ON REDIRECT {}", id + 1_000_000))
                .text()
                .ends_with("does not exist")
        );
        cache.run_all(&[
            &format!("CLIENT TRACKING ON NOLOOP REDIRECT {id}"),
            "MGET own script queued other",
            "SET own 1",
        ]);
        cache.run_all(&[
            "EVAL \"return redis.call('INCR', 'script')\" 0",
            "MULTI",
            "INCR queued",
            "EXEC",
            "GET own",
        ]);
        for key in ["other", "own"] {
            writer.run(&format!("INCR {key}"));
            assert_eq!(target.read().unwrap().list()[2].list()[0].text(), key);
        }
        writer.run("FLUSHALL");
        assert!(target.read().unwrap().list()[2].is_nil());
        drop(target);
        until("the redirection is broken", || {
            cache.run("GET broken");
            writer.run("INCR broken");
            cache.line("CLIENT TRACKINGINFO").to_string().contains("broken_redirect")
        });
    }
}

#[test]
fn both_ends_of_a_redirection_are_closed_when_the_other_node_is_lost() {
    let all = TestDeployment::start(3, &[QUICK]);
    let (frozen, other) = (all.others()[0], all.others()[1]);
    let [(_frozen_cache, mut target), (mut cache, _frozen_target)] =
        [(frozen, other), (other, frozen)].map(|(near, far)| {
            let (mut cache, (id, mut target)) = (near.client(), subscriber(far, "__redis__:invalidate"));
            cache.run_all(&[
                &format!("CLIENT TRACKING ON REDIRECT {id}"),
                &format!("GET {id}"),
                &format!("INCR {id}"),
            ]);
            target.read().unwrap();
            (cache, target)
        });
    frozen.signal("STOP");
    target.expect_close();
    cache.expect_close();
}

#[test]
fn a_full_sync_closes_subscribers_and_a_partial_one_loses_no_message() {
    let all = TestDeployment::start(3, &[QUICK, ("repl-backlog-size", "16kb"), ("ha-backlog-max", "16kb")]);
    let (primary, frozen) = (&all.nodes[all.primary()], all.other());
    let (_, mut listener) = subscriber(frozen, "news");
    for bytes in [1, 4 << 20] {
        all.wait_ready();
        frozen.signal("STOP");
        until("its link is closed", || primary.field("replication", "connected_slaves") == "1");
        let mut client = primary.client();
        client.run("PUBLISH news missed");
        (0..4).for_each(|_| drop(client.run(&format!("SET k {}", "v".repeat(bytes)))));
        until("the backlog is cut", || number(primary, "replication", "repl_backlog_histlen") < 12 << 20);
        frozen.signal("CONT");
        match bytes {
            1 => assert_eq!(listener.read().unwrap().list()[2].text(), "missed"),
            _ => listener.expect_close(),
        }
    }
}

#[test]
fn a_node_of_a_cluster_that_has_missed_a_message_closes_its_subscribers() {
    let cluster = TestDeployment::start_cluster(2, 1, &[QUICK]);
    let (publisher, frozen) =
        (&cluster.nodes[cluster.primary_of(0)], &cluster.nodes[cluster.replica_of(16383)]);
    let (_, mut listener) = subscriber(frozen, "news");
    publisher.client().run("PUBLISH news first");
    assert_eq!(listener.read().unwrap().list()[2].text(), "first");
    frozen.signal("STOP");
    until("it has been silent for long", || {
        let info = publisher.client().line("INFO ha").text();
        info.split(',')
            .filter_map(|part| part.strip_prefix("silent_ms=")?.parse::<i64>().ok())
            .any(|ms| ms > 6000)
    });
    publisher.client().run("PUBLISH news missed");
    frozen.signal("CONT");
    // The message may just make it, but it never is left out silently.
    while let Ok(ReadResult::Reply(message)) = listener.receive(Duration::from_secs(30)) {
        assert_eq!(message.list()[2].text(), "missed");
    }
    listener.expect_close();
}

#[test]
fn handovers_in_a_cluster_leave_out_no_message_of_another_shard() {
    let cluster = TestDeployment::start_cluster(2, 1, &[]);
    let mut publisher = cluster.nodes[cluster.primary_of(0)].client();
    let pair = [cluster.replica_of(16383), cluster.primary_of(16383)].map(|at| &cluster.nodes[at]);
    let mut listeners = pair.map(|node| subscriber(node, "news").1);
    std::thread::scope(|scope| {
        let handovers = scope.spawn(|| {
            for next in pair.iter().cycle().take(4) {
                until("the handover begins", || next.ask("CLUSTER FAILOVER") == Some(ok()));
                until("it leads", || next.field("ha", "ha_serving") == "1");
                cluster.wait_cluster();
            }
        });
        for number in (0..).take_while(|_| !handovers.is_finished()) {
            publisher.run(&format!("PUBLISH news {number}"));
            for listener in &mut listeners {
                assert_eq!(listener.read().unwrap().list()[2].text(), number.to_string());
            }
        }
    });
}

#[test]
fn caches_are_invalidated_when_a_slot_leaves_their_node() {
    let cluster = TestDeployment::start_cluster(2, 1, &[("cluster-auto-rebalance", "no")]);
    let shard = [cluster.primary_of(15495), cluster.replica_of(15495)].map(|at| &cluster.nodes[at]);
    let mut caches = shard.map(TestNode::client);
    caches
        .iter_mut()
        .for_each(|cache| cache.run_all(&["HELLO 3", "READONLY", "CLIENT TRACKING ON", "GET a"]));
    let target = cluster.nodes[cluster.primary_of(0)].client().line("CLUSTER MYID").text();
    shard[0].client().run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {target}"));
    for cache in &mut caches {
        assert!(cache.read().unwrap().to_string().contains("invalidate"));
    }
}

#[test]
fn a_close_for_a_gap_cuts_no_pipeline_that_waits_for_the_next_primary() {
    // The failover takes longer than the close may.
    let mut all = TestDeployment::new(3, &[("ha-drain-timeout", "500")]);
    all.nodes[2].set("ha-witness", "yes");
    all.nodes.iter_mut().for_each(TestNode::start);
    until("both copies are in sync", || {
        all.nodes
            .iter()
            .all(|node| node.field("ha", "ha_ready") == "1" && node.field("ha", "ha_in_sync") == "2")
    });
    let (primary, mut client) = (all.primary(), all.nodes[2].client());
    client.hello3();
    client.send(&["SUBSCRIBE", "news"]).unwrap();
    assert!(matches!(client.read().unwrap(), TestReply::Push(_)));
    all.nodes[primary].signal("STOP");
    client.send_raw(&encode_lines(&["INCR n", "CLIENT SETNAME behind", "INCR n"])).unwrap();
    all.nodes[primary].kill();
    let replies =
        std::iter::from_fn(|| client.read().ok()).filter(|reply| !matches!(reply, TestReply::Push(_)));
    assert_eq!(Vec::from_iter(replies), [TestReply::Int(1), ok(), TestReply::Int(2)]);
}
