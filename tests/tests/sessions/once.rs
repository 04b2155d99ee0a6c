//! Calls that have run and whose replies are lost with their session: the true replies, and the limits of that.

use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::replication::{settle, wait_link};
use redoubt_tests::server::ServerKind;
use redoubt_tests::wait::until_some;

/// A frozen replica holds replies up for as long as a test needs to cause its event.
const PATIENT: [(&str, &str); 2] = [("ha-node-timeout", "2000"), ("ha-replica-timeout", "60000")];

fn is_unknown(reply: &TestReply) -> bool {
    reply.is_error() && reply.text().ends_with("the outcome of this command is unknown")
}

fn local_reply(node: &TestNode, line: &str) -> String {
    let mut client = node.client();
    client.run("READONLY");
    client.line(line).to_string()
}

/// Returns the primary, and then the other nodes.
fn roles<const N: usize>(all: &TestDeployment) -> [usize; N] {
    let primary = all.wait_ready();
    std::array::from_fn(|step| (primary + step) % N)
}

/// Sends calls and a last write through `own` while `frozen` holds their replies up. Returns once `own` has that write.
fn run_unanswered(all: &TestDeployment, [own, frozen]: [usize; 2], client: &mut TestClient, lines: &[&str]) {
    client.run("DEL ran");
    all.nodes[frozen].signal("STOP");
    client.send_raw(&encode_lines(&[lines, &["SET ran 1"]].concat())).unwrap();
    until("the calls have run", || local_reply(&all.nodes[own], "EXISTS ran").contains('1'));
}

fn replies(client: &mut TestClient, count: usize) -> Vec<TestReply> {
    (0..count).map(|_| client.read().unwrap()).collect()
}

#[test]
fn calls_that_have_run_get_the_replies_of_a_single_server_up_to_the_stated_size() {
    let (mut all, single) = (TestDeployment::start(3, &PATIENT), TestServer::ours(&[]));
    let [primary, own, frozen] = roles(&all);
    let (mut client, mut twin) = (all.nodes[own].client(), single.client());
    let [most, more] = [256 * 1024 - 11, 256 * 1024].map(|length| "v".repeat(length));
    for client in [&mut client, &mut twin] {
        client.hello3();
        client.run_all(&["RPUSH jobs a b", "SADD one a"]);
        client.call(&["RPUSH", "large", &more, &most]);
        client.call(&["SET", "page", &most[..50_000]]);
    }
    let lines = [
        "INCR n",
        "LPOP large",
        "LPOP large",
        "GET n",
        "MGET page n page",
        "APPEND page more",
        "SETNX n 0",
        "DEL n",
        "BLPOP jobs 0",
        "BLPOP none 0.01",
        "WAIT 0 0",
        "MULTI",
        "SPOP one",
        "INCR jobs",
        "HGETALL none",
        "EXEC",
        "EVAL return{redis.call('incr','n'),{double=1.5}} 0",
        "PUBLISH news x",
    ];
    run_unanswered(&all, [own, frozen], &mut client, &lines);
    all.nodes[primary].kill();
    all.nodes[frozen].signal("CONT");
    for (at, (line, reply)) in lines.iter().zip(replies(&mut client, lines.len())).enumerate() {
        let wanted = twin.line(line);
        assert!(
            if at == 1 { is_unknown(&reply) } else { reply == wanted || *line == "WAIT 0 0" },
            "{line}: {reply}"
        );
    }
    assert_eq!(client.read().unwrap(), ok());
    for line in ["GET n", "LRANGE jobs 0 -1", "EXISTS large one"] {
        assert_eq!(client.line(line), twin.line(line), "{line}");
    }
    assert_eq!(number(&all.nodes[own], "ha", "ha_relayed_unknown_outcomes"), 1);
}

#[test]
fn no_call_runs_again_behind_a_change_of_the_script_cache() {
    let mut all = TestDeployment::start(3, &PATIENT);
    let [primary, own, frozen] = roles(&all);
    let mut client = all.nodes[own].client();
    let sha = client.line("SCRIPT LOAD return(1)").text();
    let position = |node: usize| number(&all.nodes[node], "replication", "master_repl_offset");
    all.nodes[frozen].signal("STOP");
    client.send_raw(&encode_lines(&["INCR n", &format!("EVALSHA {sha} 0"), "SCRIPT FLUSH"])).unwrap();
    until("the calls have run", || number(&all.nodes[own], "memory", "number_of_cached_scripts") == 0);
    until("the replica has the whole stream", || position(primary) == position(own));
    all.nodes[primary].kill();
    all.nodes[frozen].signal("CONT");
    assert_eq!(replies(&mut client, 3), [TestReply::Int(1), TestReply::Int(1), ok()]);
}

#[test]
fn a_pop_whose_reply_is_too_large_for_a_record_is_closed() {
    let mut all = TestDeployment::start(3, &PATIENT);
    let [primary, own, frozen] = roles(&all);
    let mut client = all.nodes[own].client();
    client.call(&["RPUSH", "jobs", &"v".repeat(300_000)]);
    all.nodes[frozen].signal("STOP");
    send(&mut client, "BLPOP jobs 0");
    until("it has run", || local_reply(&all.nodes[own], "EXISTS jobs").contains('0'));
    all.nodes[primary].kill();
    all.nodes[frozen].signal("CONT");
    client.expect_close();
}

#[test]
fn a_call_that_is_unblocked_during_a_failover_ends_on_any_node() {
    let all = TestDeployment::start(3, &[QUICK]);
    let mut workers = Vec::new();
    for (node, how) in all.others().into_iter().flat_map(|node| [(node, "TIMEOUT"), (node, "ERROR")]) {
        let mut worker = node.client();
        let line = format!("CLIENT UNBLOCK {} {how}", worker.line("CLIENT ID").int());
        send(&mut worker, "BLPOP jobs 0");
        workers.push((worker, node.client(), line));
    }
    await_blocked(&all, 4);
    all.nodes[all.primary()].signal("STOP");
    workers.iter_mut().for_each(|(_, operator, line)| assert_eq!(operator.line(line).int(), 1));
    for (worker, _, line) in &mut workers {
        let reply = worker.read().unwrap();
        assert!(
            if line.ends_with("ERROR") { reply.text().ends_with("CLIENT UNBLOCK") } else { reply.is_nil() },
            "{reply}"
        );
    }
}

#[test]
fn a_watched_transaction_that_has_run_keeps_its_reply_and_its_database() {
    let mut all = TestDeployment::start(3, &PATIENT);
    let [primary, own, frozen] = roles(&all);
    let mut client = all.nodes[own].client();
    client.run_all(&["WATCH n", "MULTI", "INCR n", "SELECT 2", "SET k v"]);
    all.nodes[frozen].signal("STOP");
    send(&mut client, "EXEC");
    until("it has run", || local_reply(&all.nodes[own], "EXISTS n").contains('1'));
    all.nodes[primary].kill();
    all.nodes[frozen].signal("CONT");
    assert_eq!(client.read().unwrap().list(), [TestReply::Int(1), ok(), ok()]);
    client.run_all(&["MULTI", "GET k"]);
    assert_eq!(client.line("EXEC").list()[0].text(), "v");
}

#[test]
fn a_link_that_ends_without_a_failover_loses_no_reply() {
    let all = TestDeployment::start(3, &[QUICK]);
    let primary = &all.nodes[all.primary()];
    // The loss of the leader of Raft could cost the primary its lease.
    let own = all.others().into_iter().find(|node| node.field("ha", "ha_raft_role") != "leader").unwrap();
    let mut client = own.client();
    client.send_raw(&encode_lines(&["BLPOP jobs 0", "INCR n", "GET n", "INCR n", "BLPOP jobs 0"])).unwrap();
    await_blocked(&all, 1);
    own.signal("STOP");
    // The replies wait for the frozen node, until after its link has ended.
    primary.client().run("RPUSH jobs a");
    until("the session has ended", || number(primary, "ha", "ha_relays_served") == 0);
    primary.client().run("RPUSH jobs b c");
    own.signal("CONT");
    let texts = replies(&mut client, 5)
        .into_iter()
        .map(|reply| reply.elements().map_or_else(|| reply.text(), |pair| pair[1].text()));
    assert_eq!(Vec::from_iter(texts), ["a", "1", "1", "2", "b"]);
    assert_eq!(client.line("LRANGE jobs 0 -1").list().len(), 1);
    assert!(number(own, "ha", "ha_relayed_resolved_outcomes") > 0);
}

#[test]
fn a_blocked_pop_outlasts_any_number_of_lost_links() {
    let mut all = TestDeployment::new(3, &[QUICK]);
    // Its pauses leave the in-sync set as it is, so the primary has no other reason to name its offset.
    all.nodes[2].set("ha-witness", "yes");
    all.nodes.iter_mut().for_each(TestNode::start);
    let witness = &all.nodes[2];
    until("the witness is ready", || witness.field("ha", "ha_ready") == "1");
    let mut worker = witness.client();
    worker.send(&["BLPOP", "jobs", "0"]).unwrap();
    let served = || all.nodes[..2].iter().map(|node| number(node, "clients", "blocked_clients")).sum::<i64>();
    for _ in 0..6 {
        until("the pop waits at the primary", || {
            assert!(!worker.has_data(Duration::from_millis(1)).unwrap(), "the worker is closed");
            served() == 1
        });
        witness.signal("STOP");
        until("the session has ended", || served() == 0);
        witness.signal("CONT");
    }
    witness.client().run("RPUSH jobs a");
    assert_eq!(worker.read().unwrap().list().len(), 2);
}

#[test]
fn the_outcome_outlasts_two_failovers_in_a_row() {
    let mut all = TestDeployment::start(5, &PATIENT);
    let [primary, own, frozen, ..] = roles::<5>(&all);
    all.nodes[own].client().run("CONFIG SET replica-priority 0");
    let mut client = all.nodes[own].client();
    run_unanswered(&all, [own, frozen], &mut client, &["INCR n", "INCR n"]);
    all.nodes[own].signal("STOP");
    all.nodes[primary].kill();
    all.nodes[frozen].signal("CONT");
    let second = until_some("another node serves", || {
        (0..5)
            .find(|node| ![primary, own].contains(node) && all.nodes[*node].field("ha", "ha_serving") == "1")
    });
    all.nodes[second].kill();
    all.nodes[own].signal("CONT");
    assert_eq!(replies(&mut client, 3), [TestReply::Int(1), TestReply::Int(2), ok()]);
    assert_eq!(client.line("GET n").text(), "2");
}

#[test]
fn calls_that_have_waited_since_before_the_successor_started_go_on() {
    let mut all = TestDeployment::start(3, &[QUICK]);
    let [primary, own, successor] = roles(&all);
    all.nodes[own].client().run("CONFIG SET replica-priority 0");
    let (mut worker, mut idle) = (all.nodes[own].client(), all.nodes[own].client());
    idle.run("INCR n");
    send(&mut worker, "BLPOP jobs 0");
    await_blocked(&all, 1);
    all.nodes[successor].kill();
    until("a write is taken", || !all.nodes[primary].client().line("SET k v").is_error());
    let mut paused = all.nodes[own].client();
    paused.run("GET k");
    all.nodes[primary].client().run_all(&["SET k w", "CLIENT PAUSE 300000 WRITE"]);
    send(&mut paused, "INCR paused");
    await_blocked(&all, 2);
    all.nodes[successor].start();
    all.settle();
    // The offsets that the primary has named reach the other node before these replies, on the link of each worker.
    Vec::from_iter((0..8).map(|_| all.nodes[own].client()))
        .iter_mut()
        .for_each(|client| drop(client.run("GET k")));
    all.nodes[primary].signal("STOP");
    assert_eq!((idle.line("INCR n").int(), paused.read().unwrap().int()), (2, 1));
    assert_eq!(all.nodes[successor].field("ha", "ha_serving"), "1");
    idle.run("RPUSH jobs job");
    assert_eq!(worker.read().unwrap().list()[1].text(), "job");
}

#[test]
fn the_shard_that_ran_a_call_answers_for_it_after_its_slot_has_moved() {
    let options = [("ha-route", "forward"), ("cluster-auto-rebalance", "no"), QUICK];
    let mut cluster = TestDeployment::start_cluster(2, 1, &options);
    // {b} is in slot 3300.
    let nodes = [cluster.primary_of(3300), cluster.primary_of(15495), cluster.replica_of(15495)];
    cluster.nodes[nodes[2]].kill();
    cluster.nodes[nodes[2]].environment.push(("REDOUBT_LOSE_REPLIES", "yes".into()));
    cluster.nodes[nodes[2]].start();
    cluster.wait_cluster();
    let [source, target, own] = nodes.map(|node| &cluster.nodes[node]);
    let mut worker = own.client();
    worker.send_raw(&encode_lines(&["BLPOP {b}jobs 0", "INCR {b}n", "BLPOP {b}jobs 0"])).unwrap();
    let mut pusher = source.client();
    // The node loses its first session on purpose, so the pause may find it without one. A busy machine may also delay the push until
    // the source has given up its link. No pop takes the element then.
    until("a pop of the paused node takes the element", || {
        until("the pop waits", || number(source, "clients", "blocked_clients") == 1);
        own.signal("STOP");
        pusher.run("RPUSH {b}jobs a");
        let is_taken = pusher.run("DEL {b}jobs").int() == 0;
        if !is_taken {
            own.signal("CONT");
        }
        is_taken
    });
    until("the calls have run", || source.client().line("EXISTS {b}n").int() == 1);
    let line = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}",
        target.client().line("CLUSTER MYID").text()
    );
    source.client().run(&line);
    until("the slot has moved", || {
        target.client().line("CLUSTER COUNTKEYSINSLOT 3300").int() == 1
            && source.client().line("CLUSTER COUNTKEYSINSLOT 3300").int() == 0
    });
    own.signal("CONT");
    assert_eq!(worker.read().unwrap().list()[1].text(), "a");
    assert_eq!(worker.read().unwrap().int(), 1);
    target.client().run("RPUSH {b}jobs b");
    assert_eq!(worker.read().unwrap().list()[1].text(), "b");
}

#[test]
fn a_slot_does_not_move_with_a_write_that_the_next_primary_could_lack() {
    let options = [("ha-route", "forward"), ("cluster-auto-rebalance", "no")];
    let cluster = TestDeployment::start_cluster(2, 1, &options);
    // A frozen leader of Raft would hold the move up by itself.
    let leads_raft = |slot| cluster.nodes[cluster.replica_of(slot)].field("ha", "ha_raft_role") == "leader";
    let ((slot, key), other) =
        if leads_raft(3300) { ((15495, "{a}n"), 3300) } else { ((3300, "{b}n"), 15495) };
    let [source, frozen, target] =
        [cluster.primary_of(slot), cluster.replica_of(slot), cluster.primary_of(other)]
            .map(|node| &cluster.nodes[node]);
    let count = |node: &TestNode| node.client().line(&format!("CLUSTER COUNTKEYSINSLOT {slot}")).int();
    let (mut client, id) = (target.client(), target.client().line("CLUSTER MYID").text());
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
    frozen.signal("STOP");
    send(&mut client, &format!("INCR {key}"));
    until("the write has run", || source.field("keyspace", "db0").starts_with("keys=1"));
    source.client().run(&line);
    until("the slot has moved", || {
        target.client().line("CLUSTER SLOTS").list().len() > 2 && count(target) == 1
    });
    assert_eq!(number(source, "ha", "ha_in_sync"), 1);
    assert_eq!(client.read().unwrap().int(), 1);
}

/// Sends a write to a frozen primary, has `fail` end that, and returns the reply.
fn write_to_lost_primary(
    all: &mut TestDeployment,
    [primary, own]: [usize; 2],
    fail: impl FnOnce(&mut TestDeployment),
) -> TestReply {
    let mut client = all.nodes[own].client();
    client.run("SET n 1");
    let sent = number(&all.nodes[own], "ha", "ha_relayed_commands");
    all.nodes[primary].signal("STOP");
    send(&mut client, "INCR n");
    until("the write is sent", || number(&all.nodes[own], "ha", "ha_relayed_commands") > sent);
    all.nodes[primary].kill();
    fail(all);
    client.read().unwrap()
}

#[test]
fn the_outcome_stays_unknown_with_local_acknowledgements() {
    let mut all = TestDeployment::start(3, &[QUICK, ("ha-acks", "local")]);
    let [primary, own, _] = roles(&all);
    assert!(is_unknown(&write_to_lost_primary(&mut all, [primary, own], |_| {})));
    assert_eq!(number(&all.nodes[own], "ha", "ha_recorded_outcomes_bytes"), 0);
}

#[test]
fn the_outcome_stays_unknown_after_a_recovery() {
    let mut all = TestDeployment::new(3, &[PATIENT[0], ("appendonly", "yes"), ("appendfsync", "always")]);
    all.nodes[2].set("ha-witness", "yes");
    all.nodes.iter_mut().for_each(TestNode::start);
    let primary = until_some("both servers are in sync", || {
        (0..2).find(|node| {
            all.nodes[*node].ask("INFO ha").is_some_and(|info| {
                ["ha_serving:1", "ha_in_sync:2"].iter().all(|field| info.text().contains(field))
            })
        })
    });
    until("the witness is ready", || all.nodes[2].field("ha", "ha_ready") == "1");
    let reply = write_to_lost_primary(&mut all, [primary, 2], |all| {
        all.nodes[1 - primary].kill();
        all.nodes[..2].iter_mut().for_each(TestNode::start);
    });
    assert!(is_unknown(&reply), "{reply}");
    assert_eq!(number(&all.nodes[2], "ha", "ha_recoveries"), 1, "the answer came before the time limit");
}

#[test]
fn a_call_runs_once_beside_a_released_primary_or_successor() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(3, &[QUICK]);
    all.nodes.iter_mut().for_each(|node| node.start_program(&released));
    let [old, own, new] = roles(&all);
    all.nodes[own].set("replica-priority", "0");
    for node in [own, new] {
        all.nodes[node].kill();
        all.nodes[node].start();
        all.wait_ready();
    }
    assert_eq!(write_to_lost_primary(&mut all, [old, own], |_| {}), TestReply::Int(2));
    all.nodes[old].start_program(&released);
    assert_eq!(all.wait_ready(), new);
    assert_eq!(write_to_lost_primary(&mut all, [new, own], |_| {}), TestReply::Int(2));
    assert_eq!(all.nodes[old].client().line("GET n").text(), "2");
}

#[test]
fn redis_follows_a_stream_with_records_and_loads_its_files() {
    let all =
        TestDeployment::start(3, &[("appendonly", "yes"), ("appendfsync", "always"), ("rdb-version", "10")]);
    let primary = &all.nodes[all.primary()];
    let address = format!("{} {}", primary.ip, primary.port);
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    redis.client().run(&format!("REPLICAOF {address}"));
    wait_link(&redis);
    all.other().client().run_all(&[
        "RPUSH jobs a b",
        "LPOP jobs",
        "SELECT 1",
        "MULTI",
        "INCR n",
        "INCR n",
        "EXEC",
    ]);
    assert!(all.nodes.iter().all(|node| number(node, "ha", "ha_recorded_outcomes_bytes") > 0));
    settle(primary, &redis);
    let dir = primary.dir.display().to_string();
    let loaded = TestServer::start(ServerKind::Redis7, &[("appendonly", "yes"), ("dir", &dir)]).unwrap();
    for mut client in [redis.client(), loaded.client()] {
        assert_eq!(client.line("LRANGE jobs 0 -1").list()[0].text(), "b");
        client.run("SELECT 1");
        assert_eq!(client.line("GET n").text(), "2");
    }
}
