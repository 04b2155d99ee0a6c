//! Forwarded clients as sessions on the links between nodes: their state, and what they notice of a failure.

mod blocked;
mod fatal_calls;
mod generated;
mod impatient;
mod listeners;
mod once;
mod open_calls;

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, needs};
use std::io::Write;
use std::net::Shutdown;
use std::time::Duration;

const SERVICE: (&str, &str) = ("ha-service-port", "6380");
/// For tests that wait for failures to be noticed.
const QUICK: (&str, &str) = ("ha-node-timeout", "1000");

fn service(node: &TestNode) -> TestClient {
    TestClient::connect((node.ip, 6380).into()).unwrap()
}

fn send(client: &mut TestClient, line: &str) {
    client.send(&Vec::from_iter(line.split(' '))).unwrap();
}

fn await_blocked(all: &TestDeployment, count: usize) {
    until("the calls wait at the primary", || {
        number(&all.nodes[all.primary()], "clients", "blocked_clients") == count as i64
    });
}

fn begin_handover(all: &TestDeployment) -> usize {
    let from = all.wait_ready();
    let to = (from + 1) % all.nodes.len();
    let line = format!("FAILOVER TO {} 6379", all.nodes[to].ip);
    until("the handover begins", || all.nodes[from].ask(&line) == Some(ok()));
    to
}

fn hand_over(all: &TestDeployment) {
    let to = begin_handover(all);
    until("the next node leads", || all.primary() == to);
}

#[test]
fn short_connections_scripts_and_transactions_need_no_connection_or_login_between_nodes() {
    let all = TestDeployment::start(3, &[]);
    let (primary, replica) = (&all.nodes[all.primary()], all.other());
    let before = number(primary, "stats", "total_connections_received");
    for db in 0..200 {
        replica.client().run_all(&[
            &format!("SELECT {}", db % 16),
            "EVAL 'return 1' 0",
            "WATCH k",
            "MULTI",
            "INCR k",
            "EXEC",
        ]);
    }
    assert!(number(primary, "stats", "total_connections_received") < before + 20);
    let stats = primary.client().line("INFO commandstats").text();
    assert!(stats.contains("cmdstat_exec:calls=200,") && !stats.contains("cmdstat_select"), "{stats}");
    until("the sessions have ended", || number(primary, "ha", "ha_relays_served") == 0);
}

#[test]
fn sessions_move_between_released_and_new_primaries() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(3, &[]);
    all.nodes.iter_mut().for_each(|node| node.start_program(&released));
    let new = (all.wait_ready() + 1) % 3;
    all.nodes[new].kill();
    all.nodes[new].start();
    until("it has synced", || all.nodes[new].field("ha", "ha_ready") == "1");
    all.nodes[new].client().run("ACL SETUSER app on nopass +@all ~own*");
    let (mut clients, value) = (Vec::from_iter(all.nodes.iter().map(TestNode::client)), "v".repeat(3 << 20));
    clients.iter_mut().for_each(|client| client.run_all(&["SELECT 3", "AUTH app x"]));
    for _ in 0..2 {
        clients.iter_mut().for_each(|client| send(client, "BLPOP own-jobs 0"));
        await_blocked(&all, 3);
        hand_over(&all);
        all.nodes[new].client().run_all(&["SELECT 3", "RPUSH own-jobs job job job"]);
        for client in &mut clients {
            assert_eq!(client.read().unwrap().list()[1].text(), "job");
            assert!(client.line("GET other").text().starts_with("NOPERM"));
            assert_eq!(client.call(&["SET", "own", &value]), ok());
            client.run_all(&["WATCH own", "MULTI", "GET own"]);
            assert!(client.line("EXEC").list()[0].text() == value);
        }
    }
}

#[test]
fn a_node_without_a_primary_closes_the_clients_that_depend_on_one() {
    let mut all = TestDeployment::start(3, &[SERVICE, QUICK]);
    let node = all.nodes.remove((all.primary() + 1) % 3);
    let start = |line: &str| {
        let mut client = node.client();
        client.run(line);
        client
    };
    let [mut operator, mut reader, mut writer] = ["INFO", "READONLY", "SET k v"].map(start);
    let mut dependent = vec![start("SUBSCRIBE news"), start("CLIENT TRACKING ON"), service(&node)];
    all.nodes.clear();
    until("it has no majority", || node.field("ha", "ha_majority") == "0");
    assert!(writer.line("SET k w").text().starts_with("CLUSTERDOWN"));
    for (mut client, line) in
        [(service(&node), "SET k w"), (service(&node), "PING"), (node.client(), "BLPOP jobs 0")]
    {
        send(&mut client, line);
        dependent.push(client);
    }
    dependent.iter_mut().chain([&mut writer]).for_each(TestClient::expect_close);
    assert_eq!([operator.line("PING").text(), reader.line("GET k").text()], ["PONG", "v"]);
    assert!(service(&node).line("PING").text().starts_with("CLUSTERDOWN"));
}

#[test]
fn a_client_that_closes_its_side_is_served_as_at_the_primary() {
    let all = TestDeployment::start(3, &[("io-threads", "1")]);
    let (primary, replica) = (&all.nodes[all.primary()], all.other());
    let calls = ["BLPOP jobs 0", "BLPOP none 0", "XREAD STREAMS s 0", "XREAD BLOCK 0 STREAMS s $", "INCR n"];
    for call in calls {
        for rest in ["", "INCR n\r\n", "SELECT 0\r\nINCR n\r\n"] {
            let outcomes = [primary, replica].map(|node| {
                let (mut client, mut observer) = (node.client(), primary.client());
                client.run_all(&["FLUSHALL", "RPUSH jobs a b"]);
                client.stream().write_all(format!("{call}\r\n{rest}").as_bytes()).unwrap();
                client.stream().shutdown(Shutdown::Write).unwrap();
                let replies = client.drain(Duration::from_secs(60)).unwrap();
                (replies, observer.line("LLEN jobs"), observer.line("GET n"))
            });
            assert_eq!(outcomes[0], outcomes[1], "{call}, {rest:?}");
            await_blocked(&all, 0);
        }
    }
}

/// The calls wait because no majority answers, and their clients leave meanwhile.
#[test]
fn a_blocking_call_that_is_held_up_takes_no_job_after_its_client_has_left() {
    let all = TestDeployment::start(3, &[SERVICE]);
    let (primary, others) = (&all.nodes[all.wait_ready()], all.others());
    primary.client().run("RPUSH jobs a b");
    others.iter().for_each(|node| node.signal("STOP"));
    until("the majority is missed", || primary.field("ha", "ha_majority") == "0");
    let mut idle = service(primary);
    let mut workers = ["", "INCR started\r\n"].map(|before| {
        let mut worker = service(primary);
        worker.send_raw(format!("{before}BLPOP jobs 0\r\n").as_bytes()).unwrap();
        worker.stream().shutdown(Shutdown::Write).unwrap();
        worker
    });
    // A long outage closes all clients, but this one goes before that.
    workers[0].expect_close();
    (0..8).for_each(|_| drop(idle.run("CLIENT ID")));
    others.iter().for_each(|node| node.signal("CONT"));
    for mut worker in workers {
        assert!(worker.drain(Duration::from_secs(60)).unwrap().1, "the connection closes");
    }
    assert_eq!(all.nodes[all.wait_ready()].client().run("LLEN jobs").int(), 2);
}

#[test]
fn the_pipeline_of_a_client_that_has_left_runs_to_its_end() {
    let all = TestDeployment::start(3, &[]);
    let pipeline = "SELECT 1\r\nINCR n\r\nSELECT 0\r\nINCR n\r\n".repeat(10);
    all.other().client().stream().write_all(pipeline.as_bytes()).unwrap();
    until("all writes have run", || all.other().client().line("INCRBY n 0").int() == 10);
}

#[test]
fn a_watch_that_has_failed_aborts_no_later_transaction() {
    let all = TestDeployment::start(3, &[QUICK]);
    let own = (all.primary() + 1) % 3;
    let (mut client, others) = (all.nodes[own].client(), [1, 2].map(|step| &all.nodes[(own + step) % 3]));
    client.run("GET k");
    others.iter().for_each(|node| node.signal("STOP"));
    assert!(client.line("WATCH k").is_error());
    others.iter().for_each(|node| node.signal("CONT"));
    until("writes work", || !client.line("SET k 1").is_error());
    all.wait_ready();
    client.run_all(&["MULTI", "INCR n"]);
    assert_eq!(client.line("EXEC").list().len(), 1);
}

#[test]
fn a_read_of_several_shards_keeps_the_watches() {
    let cluster = TestDeployment::start_cluster(2, 1, &[("ha-route", "forward")]);
    for (node, key) in cluster.nodes.iter().flat_map(|node| [(node, "a"), (node, "b")]) {
        for is_changed in [false, true] {
            let (mut client, write) = (node.client(), format!("INCR {key}"));
            client.run_all(&[&format!("WATCH {key}"), "MGET a b", "MGET b a", "MULTI", &write]);
            if is_changed {
                node.client().run(&write);
            }
            assert_eq!(client.line("EXEC").is_nil(), is_changed, "{key} at {}", node.ip);
        }
    }
}

#[test]
fn wait_counts_a_write_that_was_forwarded_before_its_node_became_the_primary() {
    let all = TestDeployment::start(3, &[]);
    let next = &all.nodes[(all.wait_ready() + 1) % 3];
    let mut client = next.client();
    client.run("SET k v");
    hand_over(&all);
    // A third replica, which has only the first byte.
    let mut replica = next.client();
    send(&mut replica, "PSYNC ? -1");
    until("all replicas are online", || {
        send(&mut replica, "REPLCONF ACK 1");
        next.client().run("WAIT 3 100").int() == 3
    });
    assert!(client.run("WAIT 3 100").int() < 3);
}

#[test]
fn a_readonly_client_commits_a_watched_transaction_through_each_node_of_a_cluster() {
    let cluster = TestDeployment::start_cluster(2, 1, &[("ha-route", "forward")]);
    for node in &cluster.nodes {
        let mut client = node.client();
        for (other, aborts) in [("PING", false), ("INCR k", true)] {
            client.run_all(&["READONLY", "WATCH k", "GET k"]);
            node.client().run(other);
            client.run_all(&["MULTI", "INCR k"]);
            assert_eq!(client.run("EXEC").is_nil(), aborts, "{other} at {}", node.address());
        }
    }
}

#[test]
fn a_readonly_client_reads_at_the_primary_while_it_watches_keys_there() {
    let all = TestDeployment::start(3, &[]);
    let (primary, mut client) = (&all.nodes[all.wait_ready()], all.other().client());
    client.run_all(&["READONLY", "GET k", "WATCH k", "GET k", "UNWATCH", "GET k"]);
    assert!(primary.field("commandstats", "cmdstat_get").starts_with("calls=1,"));
}

#[test]
fn a_call_stays_blocked_through_handovers_that_are_far_apart() {
    let all = TestDeployment::start(3, &[QUICK]);
    let first = all.wait_ready();
    let mut worker = all.nodes[(first + 2) % 3].client();
    send(&mut worker, "BLPOP jobs 0");
    await_blocked(&all, 1);
    hand_over(&all);
    // Longer than a request waits for a primary.
    assert!(!worker.has_data(Duration::from_secs(9)).unwrap());
    let back = format!("FAILOVER TO {} 6379", all.nodes[first].ip);
    until("the handover begins", || all.nodes[all.primary()].ask(&back) == Some(ok()));
    until("the first node leads again", || all.primary() == first);
    all.nodes[first].client().run("RPUSH jobs a");
    assert_eq!(worker.read().unwrap().list()[1].text(), "a");
}

#[test]
fn a_read_that_comes_back_to_a_promoted_node_is_still_opted_in() {
    let mut all = TestDeployment::start(3, &[QUICK]);
    let primary = all.wait_ready();
    let mut readers = Vec::from_iter(all.others().into_iter().map(TestNode::client));
    for reader in &mut readers {
        reader.hello3();
        reader.run_all(&["CLIENT TRACKING on OPTIN", "CLIENT CACHING yes"]);
        send(reader, "XREAD BLOCK 0 STREAMS s 5");
    }
    await_blocked(&all, 2);
    // This write removes the key from the tracking table. Its id is too low to unblock the readers.
    all.nodes[primary].client().run("XADD s 1 a b");
    all.kill_primary();
    await_blocked(&all, 2);
    assert_eq!(number(&all.nodes[all.primary()], "stats", "tracking_total_keys"), 1);
}

#[test]
fn a_node_that_has_not_caught_up_refuses_subscribers() {
    let mut all = TestDeployment::start(3, &[QUICK]);
    let (primary, replica) = (all.wait_ready(), (all.primary() + 1) % 3);
    let fill = "EVAL 'for i = 1, 1000 do redis.call(\"SET\", i, i) end' 0";
    all.nodes[primary].client().run_all(&[fill, "CONFIG SET rdb-key-save-delay 500000"]);
    all.nodes[replica].kill();
    all.nodes[replica].empty();
    all.nodes[replica].start();
    until("the full sync runs", || all.nodes[replica].field("replication", "master_sync_in_progress") == "1");
    let reply = all.nodes[replica].client().line("SUBSCRIBE news");
    assert!(reply.to_string().contains("LOADING"), "{reply}");
}
