//! A deployment that follows a server outside of it: how people move in without stopping their applications.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::random::state;
use redoubt_tests::replication::{FlakyProxy, fill, random_calls, run};
use redoubt_tests::wait::{field, until, until_some};
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;

/// The backlog is for the time that a failover takes, at full speed.
const SOURCE: &[(&str, &str)] =
    &[("save", ""), ("repl-diskless-sync-delay", "0"), ("repl-backlog-size", "64mb")];

/// Returns the difference between a node's data and the source's, if both answer.
fn compare(source: &TestServer, node: &TestNode) -> Option<Option<String>> {
    let mut client = TestClient::connect(node.address()).ok()?;
    // READONLY has a replica answer by itself.
    client.try_call(&["READONLY"]).ok()?;
    // While a snapshot comes, there are no data.
    client.try_call(&["DBSIZE"]).ok().filter(|reply| !reply.is_error())?;
    let (left, right) = (state::read(&mut source.client()), state::read(&mut client));
    Some(state::difference(&left.ok()?, &right.ok()?))
}

/// Waits until a node has all that the server has.
#[track_caller]
fn wait_same(source: &TestServer, deployment: &TestDeployment, node: usize) {
    let mut difference = None;
    let begun = std::time::Instant::now();
    loop {
        if let Some(found) = compare(source, &deployment.nodes[node]) {
            difference = found;
            if difference.is_none() {
                return;
            }
        }
        assert!(
            begun.elapsed().as_secs() < 60,
            "node {node} differs: {difference:?}\n{}",
            deployment.nodes[node].log()
        );
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// The value of a key, as far as there is one.
fn get(client: &mut TestClient, key: &str) -> String {
    let reply = client.line(&format!("GET {key}"));
    if reply.is_nil() || reply.is_error() { String::new() } else { reply.text() }
}

/// Counts at the server until it is told to stop: a change that is applied twice, or never, shows.
fn count(source: &TestServer, ends: &Arc<AtomicBool>) -> JoinHandle<i64> {
    let (mut client, ends) = (source.client(), Arc::clone(ends));
    std::thread::spawn(move || {
        let mut last = 0;
        while !ends.load(Relaxed) {
            last = client.line("INCR counter").int();
            client.line("RPUSH list x");
            client.line("SELECT 3");
            client.line("INCRBYFLOAT f 0.5");
            client.line("SELECT 0");
        }
        last
    })
}

fn follow(client: &mut TestClient, source: &TestServer) {
    assert_eq!(client.line(&format!("REPLICAOF 127.0.0.1 {}", source.port)).text(), "OK");
}

/// Into a deployment, over the death of its primary, and on as a deployment of its own: no write is lost or done twice.
#[test]
fn a_deployment_follows_and_goes_on_alone() {
    let kinds = [ServerKind::Redis7, ServerKind::Redis8, ServerKind::Valkey9, ServerKind::Ours];
    for kind in redoubt_effort::sample_of(kinds, 1) {
        let Some(source) = TestServer::start(kind, SOURCE) else {
            continue;
        };
        fill(&mut source.client(), 2000);
        run(&mut source.client(), &random_calls(false, 500));
        let library = "#!lua name=moved\nredis.register_function('moved', function() return 7 end)";
        source.client().call(&["FUNCTION", "LOAD", library]);
        let mut deployment = TestDeployment::start(3, &[]);
        let first = deployment.primary();
        let replica = (first + 1) % 3;
        // What the deployment had is gone then, as with any replica.
        deployment.nodes[first].client().line("SET own data");
        follow(&mut deployment.nodes[replica].client(), &source);
        wait_same(&source, &deployment, first);
        for node in &deployment.nodes {
            assert!(node.client().line("SET k v").text().starts_with("READONLY"), "{}", kind.name());
            assert!(!node.client().line("GET counter").is_error());
        }
        assert_eq!(deployment.nodes[first].field("replication", "master_port"), source.port.to_string());

        let ends = Arc::new(AtomicBool::new(false));
        let counting = count(&source, &ends);
        until("it counts", || {
            get(&mut deployment.nodes[replica].client(), "counter").parse().unwrap_or(0) > 100
        });
        deployment.nodes[first].kill();
        let second = deployment.primary();
        let before: i64 = source.client().line("GET counter").text().parse().unwrap();
        until("the next primary goes on", || {
            get(&mut deployment.nodes[second].client(), "counter").parse().unwrap_or(0) > before + 100
        });
        ends.store(true, Relaxed);
        let last = counting.join().unwrap();
        for node in (0..3).filter(|node| *node != first) {
            wait_same(&source, &deployment, node);
        }
        let log = deployment.nodes[second].log();
        assert_eq!(full_syncs(&source), "1", "{}: {log}\n{}", kind.name(), source.log());

        deployment.nodes[first].start();
        wait_same(&source, &deployment, first);
        assert_eq!(deployment.nodes[first].client().line("REPLICAOF NO ONE").text(), "OK");
        assert_eq!(deployment.nodes[second].client().line("FCALL moved 0").int(), 7, "{}", kind.name());
        assert_eq!(deployment.nodes[first].client().line("INCR counter").int(), last + 1, "{}", kind.name());
        deployment.wait_ready();
        // Nobody follows the source any more, also not after a failover.
        let third = deployment.primary();
        deployment.nodes[third].kill();
        deployment.primary();
        let other = (third + 1) % 3;
        assert_eq!(deployment.nodes[other].client().line("INCR counter").int(), last + 2);
        assert!(source.client().line("INFO replication").text().contains("connected_slaves:0"));
    }
}

fn full_syncs(source: &TestServer) -> String {
    field(source, "stats", "sync_full")
}

/// A planned change of primary, and a stop of all nodes, cost no second snapshot.
#[test]
fn it_goes_on_over_handovers_and_restarts() {
    let Some(source) = TestServer::start(ServerKind::Redis7, SOURCE) else {
        return;
    };
    fill(&mut source.client(), 500);
    let mut deployment = TestDeployment::start(3, &[("appendonly", "yes")]);
    let first = deployment.primary();
    follow(&mut deployment.nodes[first].client(), &source);
    wait_same(&source, &deployment, first);
    let ends = Arc::new(AtomicBool::new(false));
    let counting = count(&source, &ends);
    assert_eq!(deployment.nodes[first].client().line("FAILOVER").text(), "OK");
    until("another leads", || deployment.primary() != first);
    ends.store(true, Relaxed);
    counting.join().unwrap();
    (0..3).for_each(|node| wait_same(&source, &deployment, node));
    deployment.nodes.iter_mut().for_each(TestNode::kill);
    source.client().line("INCR counter");
    deployment.nodes.iter_mut().for_each(TestNode::start);
    let next = deployment.primary();
    wait_same(&source, &deployment, next);
    assert_eq!(full_syncs(&source), "1");
    assert!(deployment.nodes[next].client().line("SET k v").text().starts_with("READONLY"));
}

/// The source may be a deployment too, found through its Sentinel API, and may change its primary.
#[test]
fn a_deployment_follows_another_one() {
    let mut source = TestDeployment::start(3, &[]);
    let deployment = TestDeployment::start(1, &[]);
    let sentinels: Vec<String> = source.nodes.iter().map(|node| format!("{}:26379", node.ip)).collect();
    let address = format!("sentinel://{}/mymaster", sentinels.join(","));
    let mut client = deployment.nodes[0].client();
    assert_eq!(client.line(&format!("CONFIG SET ha-follow {address}")).text(), "OK");
    source.nodes[0].client().line("SET k 1");
    until("it follows", || get(&mut client, "k") == "1");
    let first = source.wait_ready();
    source.nodes[first].kill();
    let second = source.primary();
    until("a write there", || source.nodes[second].client().line("SET k 2").text() == "OK");
    until("it follows the next primary", || get(&mut client, "k") == "2");
    assert_eq!(client.line("CONFIG SET ha-follow ''").text(), "OK");
    assert_eq!(client.line("SET k 3").text(), "OK");
    assert_eq!(source.nodes[second].client().line("GET k").text(), "2");
}

/// Requests that would lose all data or make no sense are refused and change nothing.
#[test]
fn a_deployment_does_not_follow_itself() {
    let deployment = TestDeployment::start(1, &[]);
    let mut client = deployment.nodes[0].client();
    client.line("SET k v");
    let own = deployment.nodes[0].ip;
    assert!(client.line(&format!("REPLICAOF {own} 6379")).text().contains("names a node of this deployment"));
    let by_another_name = client.line(&format!("REPLICAOF ::ffff:{own} 6379"));
    assert!(by_another_name.text().contains("names a node of this deployment"), "{by_another_name}");
    assert!(client.line("REPLICAOF somewhere x").text().contains("Invalid master port"));
    assert!(client.line("CONFIG SET ha-follow somewhere").text().contains("redis://"));
    client.line("MULTI");
    client.line("REPLICAOF NO ONE");
    assert!(client.line("EXEC").list()[0].text().contains("transaction"));
    // By a name that only the connection tells is its own.
    assert_eq!(client.line(&format!("CONFIG SET ha-follow redis://[::ffff:{own}]:6379")).text(), "OK");
    until("it says why", || {
        deployment.nodes[0].field("replication", "master_link_down_reason").contains("deployment")
    });
    assert_eq!(client.line("GET k").text(), "v");
    assert_eq!(client.line("REPLICAOF NO ONE").text(), "OK");
    assert_eq!(client.line("SET k w").text(), "OK");
}

/// Two that follow each other would send each other the same writes for ever.
#[test]
fn a_deployment_does_not_follow_its_own_replica() {
    let deployment = TestDeployment::start(1, &[]);
    let node = &deployment.nodes[0];
    node.client().line("SET k v");
    let replica = TestServer::ours(&[("save", "")]);
    replica.client().line(&format!("REPLICAOF {} 6379", node.ip));
    until("it follows", || get(&mut replica.client(), "k") == "v");
    follow(&mut node.client(), &replica);
    until("it says why", || node.field("replication", "master_link_down_reason").contains("deployment"));
    assert_eq!(node.client().line("REPLICAOF NO ONE").text(), "OK");
    assert_eq!(node.client().line("SET k w").text(), "OK");
    until("it follows still", || get(&mut replica.client(), "k") == "w");
}

/// Even without forwarding to the primary, a replica can stop the following. All data has arrived by then.
#[test]
fn any_node_ends_it() {
    let source = TestServer::ours(SOURCE);
    let mut deployment = TestDeployment::start(3, &[("ha-route", "redirect")]);
    let first = deployment.wait_ready();
    deployment.nodes[first].client().line(&format!("CONFIG SET ha-follow redis://127.0.0.1:{}", source.port));
    source.client().line("SET k v");
    wait_same(&source, &deployment, first);
    let mut client = source.client();
    for number in 0..2000 {
        client.line(&format!("SET k {number}"));
    }
    let replica = (first + 1) % 3;
    assert_eq!(deployment.nodes[replica].client().line("CONFIG SET ha-follow ''").text(), "OK");
    deployment.nodes[first].kill();
    let second = deployment.primary();
    assert_eq!(deployment.nodes[second].client().line("GET k").text(), "1999");
}

/// A snapshot goes into the log no faster than the other nodes take it from there: what they lack is in memory.
#[test]
fn a_snapshot_waits_for_a_slow_node() {
    let source = TestServer::ours(&[SOURCE, &[("enable-debug-command", "yes")]].concat());
    assert_eq!(source.client().line("DEBUG POPULATE 100000 key 700").text(), "OK");
    // Long enough for the slow one to stay in sync.
    let deployment = TestDeployment::start(3, &[("ha-node-timeout", "4000")]);
    let first = deployment.wait_ready();
    let (node, slow) = (&deployment.nodes[first], &deployment.nodes[(first + 1) % 3]);
    follow(&mut node.client(), &source);
    slow.signal("STOP");
    let offset = || node.field("replication", "master_repl_offset").parse::<u64>().unwrap();
    let mut last = 0;
    until("it waits", || {
        std::thread::sleep(std::time::Duration::from_millis(300));
        let (now, is_awaited) = (offset(), node.field("ha", "ha_in_sync") == "3");
        assert!(now < 60 << 20 || !is_awaited, "{now} bytes are in the log: {}", node.log());
        // On a busy machine the slow node may be left out before the log has grown so far.
        !is_awaited || (now == std::mem::replace(&mut last, now) && now > 10 << 20)
    });
    slow.signal("CONT");
    until("it has everything", || slow.field("keyspace", "db0").starts_with("keys=100000,"));
    assert_eq!(full_syncs(&source), "1", "{}", node.log());
}

/// The way back: a server of somebody else follows a node, whichever leads, and has every key when it is promoted.
#[test]
fn others_follow_a_deployment_and_go_on_alone() {
    for kind in redoubt_effort::sample_of([ServerKind::Valkey9, ServerKind::Redis7, ServerKind::Redis8], 1) {
        let mut deployment = TestDeployment::start(3, &[]);
        let first = deployment.primary();
        let Some(back) = TestServer::start(kind, &[("save", "")]) else { continue };
        fill(&mut deployment.nodes[first].client(), 500);
        let stays = &deployment.nodes[(first + 1) % 3];
        assert_eq!(back.client().line(&format!("REPLICAOF {} 6379", stays.ip)).text(), "OK");
        wait_same(&back, &deployment, first);
        deployment.nodes[first].kill();
        let second = deployment.primary();
        deployment.wait_ready();
        fill(&mut deployment.nodes[second].client(), 500);
        wait_same(&back, &deployment, second);
        assert_eq!(back.client().line("REPLICAOF NO ONE").text(), "OK");
        assert_eq!(back.client().line("SET k v").text(), "OK", "{}", kind.name());
    }
}

/// The primary is away for longer than a failover takes while the first copy comes: the next one begins it again, and stays primary.
#[test]
fn a_failover_during_the_first_copy_begins_it_again() {
    let source = TestServer::ours(&[SOURCE, &[("enable-debug-command", "yes")]].concat());
    assert_eq!(source.client().line("DEBUG POPULATE 300000 key 200").text(), "OK");
    let deployment = TestDeployment::start(3, &[]);
    let first = deployment.wait_ready();
    let node = &deployment.nodes[first];
    // Slow enough to be interrupted.
    source.client().line("CONFIG SET rdb-key-save-delay 20");
    follow(&mut node.client(), &source);
    until("the copy has begun", || node.field("keyspace", "db0").starts_with("keys="));
    node.signal("STOP");
    let others: Vec<usize> = (0..3).filter(|number| *number != first).collect();
    until("another one leads", || {
        others.iter().any(|number| deployment.nodes[*number].field("ha", "ha_role") == "primary")
    });
    source.client().line("CONFIG SET rdb-key-save-delay 0");
    node.signal("CONT");
    for member in &deployment.nodes[..3] {
        // INFO counts the keys before the copy is complete, while commands are still refused.
        let mut client = member.client();
        client.line("READONLY");
        until("it has everything", || client.line("DBSIZE").text() == "300000");
    }
    let epoch: u64 = node.field("ha", "ha_epoch").parse().unwrap();
    assert!(epoch <= 4, "{epoch}\n{}", node.log());
    assert_eq!(node.client().line("REPLICAOF NO ONE").text(), "OK");
    assert_eq!(node.client().line("SET k v").text(), "OK");
}

#[test]
fn a_standby_behind_a_balancer_leaves_a_frozen_node() {
    let (source, standby) =
        (TestDeployment::on_localhost(&[]), TestDeployment::start(1, &[("repl-timeout", "3600")]));
    let (primary, standby) = (&source.nodes[source.primary()], &standby.nodes[0]);
    let (frozen, healthy) = (source.others()[0], source.others()[1]);
    let balancer = FlakyProxy::start(frozen.port);
    standby.client().run(&format!("CONFIG SET ha-follow redis://127.0.0.1:{}", balancer.port));
    until("the standby follows", || standby.field("ha", "ha_follow_ok") == "1");
    balancer.turn_to(vec![healthy.port]);
    frozen.signal("STOP");
    until("the source takes a write", || primary.ask("SET k after").is_some_and(|reply| !reply.is_error()));
    until("the write is copied", || get(&mut standby.client(), "k") == "after");
}

#[test]
fn replicaof_keeps_the_secret_of_the_nodes_and_names_the_way_to_log_in() {
    let mut deployment = TestDeployment::new(1, &[("requirepass", "clients"), ("masterauth", "nodes")]);
    deployment.nodes[0].start();
    let mut client = until_some("the node takes writes", || {
        let mut client = TestClient::connect(deployment.nodes[0].address()).ok()?;
        (!client.line("AUTH clients").is_error() && !client.line("DEL k").is_error()).then_some(client)
    });
    // This source would accept the secret.
    let source = TestServer::ours(&[("requirepass", "nodes")]);
    let refusal = client.line(&format!("REPLICAOF 127.0.0.1 {}", source.port)).text();
    assert!(refusal.contains("NOAUTH") && refusal.contains("CONFIG SET ha-follow"), "{refusal}");
    source.client().run_all(&["AUTH nodes", "SET k v", "ACL SETUSER default nopass"]);
    follow(&mut client, &source);
    until("the key is copied", || get(&mut client, "k") == "v");
}
