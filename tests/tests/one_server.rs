//! Clients of different nodes see one server: the same events, counts and clients.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::scripts::node;
use redoubt_tests::wait::{number, until, until_some};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

fn subscriber(node: &TestNode, line: &str) -> TestClient {
    let mut client = node.client();
    client.run(line);
    client
}

/// Returns the events that a subscriber of `__keyevent@*` hears before one about the key `end`.
fn events_until_end(client: &mut TestClient) -> Vec<String> {
    let event = |_| {
        let message = client.read().unwrap().list();
        (message[3].text() != "end").then(|| format!("{} {}", message[2].text(), message[3].text()))
    };
    (0..).map_while(event).collect()
}

#[test]
fn subscribers_hear_the_same_events_in_the_same_order_on_every_node() {
    let all = TestDeployment::start(3, &[("notify-keyspace-events", "EAmn")]);
    let plain = TestServer::ours(&[("notify-keyspace-events", "EA")]);
    let primary = &all.nodes[all.primary()];
    plain.client().run(&format!("REPLICAOF {} {}", primary.ip, primary.port));
    until("the plain replica follows", || plain.field("replication", "master_link_status") == "up");
    let nodes = all.nodes.iter().chain([&*plain]);
    let mut listeners: Vec<TestClient> =
        nodes.map(|node| subscriber(node, "PSUBSCRIBE __keyevent@*")).collect();
    std::thread::scope(|scope| {
        for (number, node) in all.nodes.iter().enumerate() {
            scope.spawn(move || {
                let mut client = node.client();
                client.run(&format!("SELECT {number}"));
                for round in 0..100 {
                    client.run_all(&[
                        &format!("SET timer{round} v PX 1"),
                        "INCRBYFLOAT f 1.5",
                        "GET missing",
                    ]);
                    client.run_all(&["HSET h f v", "HPEXPIRE h 1 FIELDS 1 f", "SADD s a b", "SPOP s 2"]);
                    client.run_all(&["MULTI", "RPUSH l a", "BLMOVE l m LEFT LEFT 0", "GETDEL f", "EXEC"]);
                }
                until("the timers have expired", || client.run("KEYS [th]*").list().is_empty());
            });
        }
    });
    let mut client = primary.client();
    client.run_all(&["SET cached v EX 1000", "CONFIG SET maxmemory-policy volatile-ttl maxmemory 1"]);
    until("the key is evicted", || client.run("KEYS cached").list().is_empty());
    client.run_all(&["CONFIG SET maxmemory 0", "SET end 1"]);
    let heard: Vec<Vec<String>> = listeners.iter_mut().map(events_until_end).collect();
    let count = |node: usize, part: &str| heard[node].iter().filter(|event| event.contains(part)).count();
    assert_eq!(
        [":expired timer", ":keymiss missing", ":spop", ":evicted"].map(|part| count(0, part)),
        [300, 300, 300, 1]
    );
    assert!(count(0, ":hexpired h") >= 3);
    assert!(
        heard[0] == heard[1] && heard[0] == heard[2],
        "{:?}",
        heard.iter().map(Vec::len).collect::<Vec<_>>()
    );
    assert_eq!((count(3, ":expired"), count(3, ":del timer")), (0, 300), "as on a replica of Redis");
}

#[test]
fn a_setting_or_a_user_holds_on_every_node_once_its_change_is_answered() {
    let all = TestDeployment::start(3, &[]);
    let mut clients: Vec<TestClient> = all.nodes.iter().map(TestNode::client).collect();
    for round in 1..=90 {
        let (change, question, shown) = match round % 2 {
            0 => ("CONFIG SET stream-node-max-entries ", "CONFIG GET stream-node-max-entries", ""),
            _ => ("ACL SETUSER app resetkeys ~", "ACL GETUSER app", "~"),
        };
        assert_eq!(clients[round % 3].run(&format!("{change}{round}")), ok());
        for client in &mut clients {
            let answer = client.run(question).to_string();
            assert!(answer.contains(&format!("\"{shown}{round}\"")), "{change}{round}: {answer}");
        }
    }
}

#[test]
fn subscribers_of_all_nodes_are_counted() {
    let mut all = TestDeployment::start(3, &[]);
    let lines = ["SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE part"];
    let subscribe = |node| lines.map(|line| subscriber(node, line));
    let mut listeners: Vec<[TestClient; 3]> = all.nodes.iter().map(subscribe).collect();
    let counts = |node: &TestNode| {
        let mut client = node.client();
        let sent = ["PUBLISH news x", "SPUBLISH part x", "PUBSUB NUMPAT"].map(|line| client.line(line));
        let known =
            ["PUBSUB NUMSUB news", "PUBSUB SHARDNUMSUB part"].map(|line| client.run(line).list()[1].clone());
        Vec::from_iter(sent.into_iter().chain(known))
    };
    let of = |nodes: i64| [2 * nodes, nodes, 1, nodes, nodes].map(TestReply::Int);
    // A confirmed subscription counts at once.
    all.nodes.iter().for_each(|node| assert_eq!(counts(node), of(3)));
    let _alone = subscriber(all.other(), "SUBSCRIBE rare");
    for node in &all.nodes {
        let mut client = node.client();
        assert_eq!(client.run("PUBSUB CHANNELS r*").list()[0].text(), "rare");
        assert_eq!(
            client.call(&["EVAL", "return redis.call('PUBLISH', 'rare', 'x')", "0"]),
            TestReply::Int(1)
        );
        client.run_all(&["MULTI", "PUBLISH rare x", "PUBSUB NUMSUB rare"]);
        let replies = client.run("EXEC").list();
        assert_eq!((replies[0].int(), replies[1].list()[1].int()), (1, 1));
    }
    let primary = all.primary();
    all.kill_primary();
    drop(listeners.remove(primary));
    until("the subscribers of the dead node no longer count", || {
        all.nodes.iter().all(|node| counts(node) == of(2))
    });
    listeners.pop();
    until("closed connections no longer count", || all.nodes.iter().all(|node| counts(node) == of(1)));
}

#[test]
fn a_message_reaches_exactly_the_clients_that_were_subscribed_when_it_was_answered() {
    let all = TestDeployment::start(3, &[]);
    let (mut publisher, mut listener) = (all.nodes[all.primary()].client(), all.other().client());
    // A large message takes longer to a replica than the next call of its client.
    let filler = "x".repeat(500_000);
    for _ in 0..100 {
        assert_eq!(publisher.call(&["PUBLISH", "news", &filler]), TestReply::Int(0));
        assert_eq!(listener.line("SUBSCRIBE news").list()[0].text(), "subscribe");
        assert_eq!(publisher.call(&["PUBLISH", "news", &format!("{filler}!")]), TestReply::Int(1));
        assert!(listener.line("UNSUBSCRIBE news").list()[2].text().ends_with('!'));
        assert_eq!(listener.read().unwrap().list()[0].text(), "unsubscribe");
    }
}

/// Returns a field of each line of CLIENT LIST that has this name.
fn listed(client: &mut TestClient, name: &str, field: &str) -> Vec<String> {
    let (list, name) = (client.run("CLIENT LIST").text(), format!(" name={name} "));
    let value = |line: &str| line.split(' ').find_map(|part| part.strip_prefix(field)).map(str::to_owned);
    list.lines().filter(|line| line.contains(&name)).filter_map(value).collect()
}

#[test]
fn clients_of_all_nodes_are_listed_once_and_reached_by_id() {
    let all = TestDeployment::start(3, &[]);
    let primary = &all.nodes[all.primary()];
    for asked in &all.nodes {
        let mut workers: Vec<TestClient> =
            all.nodes.iter().map(|node| subscriber(node, "CLIENT SETNAME worker")).collect();
        let ids: Vec<String> =
            workers.iter_mut().map(|worker| worker.run("CLIENT ID").int().to_string()).collect();
        workers.iter_mut().for_each(|worker| worker.send(&["BLPOP", "jobs", "0"]).unwrap());
        until("all wait", || number(primary, "clients", "blocked_clients") == 3);
        let mut client = asked.client();
        let sorted = |mut texts: Vec<String>| {
            texts.sort();
            texts
        };
        assert_eq!(BTreeSet::from_iter(&ids).len(), 3);
        assert_eq!(sorted(listed(&mut client, "worker", "id=")), sorted(ids.clone()));
        let addresses = all.nodes.iter().map(|node| node.address().to_string()).collect();
        assert_eq!(sorted(listed(&mut client, "worker", "node=")), sorted(addresses));
        for (id, worker) in ids.iter().zip(&mut workers) {
            assert!(client.run(&format!("CLIENT LIST ID {id}")).text().starts_with(&format!("id={id} ")));
            assert_eq!(client.run(&format!("CLIENT UNBLOCK {id} ERROR")), TestReply::Int(1));
            assert!(worker.read().unwrap().text().starts_with("UNBLOCKED"));
        }
        assert_eq!(
            client.run("CLIENT KILL NAME worker"),
            TestReply::Int(1),
            "other filters stay on their node"
        );
        let killed: i64 = ids.iter().map(|id| client.run(&format!("CLIENT KILL ID {id}")).int()).sum();
        assert!(killed >= 2);
        workers.iter_mut().for_each(TestClient::expect_close);
        until("none is listed", || listed(&mut client, "worker", "id=").is_empty());
    }
}

#[test]
fn replicas_keep_as_few_evaluated_scripts_as_the_primary() {
    let mut all = TestDeployment::start(3, &[]);
    let (primary, other) = (all.primary(), (all.primary() + 1) % 3);
    let mut client = all.nodes[primary].client();
    let loaded = client.call(&["SCRIPT", "LOAD", "return 'loaded'"]).text();
    let mut evaluate = |numbers: std::ops::Range<u32>| {
        numbers.for_each(|number| {
            assert_eq!(client.call(&["EVAL", &format!("return redis.call('SET', 'k', {number})"), "0"]), ok())
        });
    };
    evaluate(0..700);
    // This one gets the scripts from a snapshot.
    all.nodes[other].kill();
    all.nodes[other].start();
    until("it has synced", || all.nodes[other].field("ha", "ha_ready") == "1");
    evaluate(700..1400);
    let kept = |node| number(node, "memory", "number_of_cached_scripts");
    until("all keep the same", || all.nodes.iter().all(|node| kept(node) == 501));
    let last = client
        .call(&["EVAL", "return redis.sha1hex(ARGV[1])", "0", "return redis.call('SET', 'k', 1399)"])
        .text();
    assert_eq!(client.line(&format!("FAILOVER TO {} 6379", all.nodes[other].ip)), ok());
    until("it has taken over", || all.primary() == other);
    assert_eq!(client.call(&["EVALSHA", &loaded, "0"]).text(), "loaded");
    assert_eq!(client.call(&["EVALSHA", &last, "0"]), ok());
}

#[test]
fn a_released_replica_knows_the_scripts_that_a_newer_primary_has_evaluated() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(3, &[]);
    all.nodes.iter_mut().for_each(|node| node.start_program(&released));
    let old = all.wait_ready();
    let new = (old + 1) % 3;
    all.nodes[new].kill();
    all.nodes[new].start();
    until("it has synced", || all.nodes[new].field("ha", "ha_ready") == "1");
    assert_eq!(all.nodes[old].client().line(&format!("FAILOVER TO {} 6379", all.nodes[new].ip)), ok());
    until("it has taken over", || all.primary() == new);
    assert_eq!(all.nodes[new].client().call(&["EVAL", "return redis.call('SET', 'k', 1)", "0"]), ok());
    until("the released node has it", || number(&all.nodes[old], "memory", "number_of_cached_scripts") == 1);
}

#[test]
fn as_many_clients_as_maxclients_allows_may_wait_on_each_node() {
    let mut all = TestDeployment::new(3, &[]);
    for node in &mut all.nodes {
        node.program.splice(0..0, ["sh", "-c", "ulimit -n 300 && exec \"$@\"", "sh"].map(Into::into));
        node.start();
    }
    let primary = &all.nodes[all.wait_ready()];
    let mut pusher = primary.client();
    let most = pusher.run("CONFIG GET maxclients").list()[1].text().parse::<usize>().unwrap();
    assert!((150..300).contains(&most), "{most}");
    let mut workers = Vec::new();
    // The primary comes last, when it has all its links.
    for node in all.others().into_iter().chain([primary]) {
        for _ in 0..most - 4 {
            let mut worker = subscriber(node, "PING");
            worker.send(&["BRPOP", "jobs", "0"]).unwrap();
            workers.push(worker);
            until("it waits", || {
                pusher.run("INFO clients").text().contains(&format!("blocked_clients:{}\r", workers.len()))
            });
        }
    }
    (0..workers.len()).for_each(|job| drop(pusher.run(&format!("LPUSH jobs {job}"))));
    let jobs: BTreeSet<String> =
        workers.iter_mut().map(|worker| worker.read().unwrap().list()[1].text()).collect();
    assert_eq!(jobs.len(), workers.len());
}

#[test]
fn no_reply_of_a_script_passes_for_the_refusal_of_a_node() {
    let all = TestDeployment::start(3, &[]);
    let refusal = "NOTPRIMARY not executed: this node is not the primary";
    let ends = [
        "return redis.error_reply(ARGV[1])",
        "return {err = ARGV[1]}",
        "error({err = ARGV[1]})",
        "return {{err = ARGV[1]}}",
    ];
    let mut client = all.other().client();
    for (number, end) in (1..).zip(ends) {
        let call = ["EVAL", &format!("redis.call('INCR', KEYS[1]) {end}"), "1", "n", refusal];
        assert!(client.call(&call).to_string().contains(refusal), "{end}");
        client.run("MULTI");
        client.call(&call);
        assert!(client.run("EXEC").to_string().contains(refusal), "{end}");
        assert_eq!(client.run("GET n").text(), (2 * number).to_string(), "{end}");
    }
}

#[test]
fn a_failed_select_in_a_transaction_leaves_the_client_in_its_database() {
    let all = TestDeployment::start(3, &[]);
    let mut direct = all.nodes[all.primary()].client();
    for (selects, db) in
        [(&["SELECT 99"][..], 0), (&["SELECT 2", "SELECT x"], 2), (&["SELECT -1", "SELECT 3"], 3)]
    {
        let mut client = all.other().client();
        client.run_all(&[&["MULTI"], selects, &["SET inside 1", "EXEC", "SET after 1"]].concat());
        assert!(client.run("CLIENT INFO").text().contains(&format!(" db={db} ")));
        direct.run(&format!("SELECT {db}"));
        assert_eq!(direct.run("DEL inside after"), TestReply::Int(2), "{selects:?}");
    }
}

#[test]
fn socket_io_and_bullmq_find_the_applications_of_all_nodes_over_a_failover() {
    let Some(mut command) = node("presence.js") else { return };
    let mut all = TestDeployment::start(3, &[]);
    command.args(all.nodes.iter().map(|node| node.address().to_string()));
    let mut program = command.stdin(Stdio::piped()).spawn().unwrap();
    let (mut input, mut lines) =
        (program.stdin.take().unwrap(), BufReader::new(program.stdout.take().unwrap()).lines());
    let mut count = || {
        writeln!(input, "count").unwrap();
        lines.next().unwrap().unwrap()
    };
    let complete = "sockets 3,3,3 workers 3,3,3 heard 3,3,3";
    assert_eq!(count(), complete);
    let first = all.primary();
    assert_eq!(all.other().client().line("FAILOVER"), ok());
    until("another node serves", || all.primary() != first);
    all.settle();
    assert_eq!(count(), complete);
    let second = all.primary();
    all.nodes[second].kill();
    all.primary();
    all.nodes[second].start();
    until("the application of the restarted node is back", || count() == complete);
    drop(input);
    assert!(program.wait().unwrap().success());
}

#[test]
fn a_node_that_has_just_started_holds_calls_until_it_hears_the_others() {
    // The Raft leader's first heartbeat comes well after the port is open.
    let options = [("ha-node-timeout", "3000"), ("ha-route", "forward")];
    for is_cluster in [false, true] {
        let mut all = if is_cluster {
            TestDeployment::start_cluster(1, 2, &options)
        } else {
            TestDeployment::start(3, &options)
        };
        let other = (all.primary() + 1) % 3;
        all.nodes[other].kill();
        all.nodes[other].start();
        let is_loading = |reply: &TestReply| reply.to_string().starts_with("-LOADING");
        let answer = || all.nodes[other].ask("SET k v").filter(|reply| !is_loading(reply));
        assert_eq!(until_some("the node answers", answer), ok(), "in a cluster: {is_cluster}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn clients_that_wait_for_a_frozen_node_get_no_thread_each() {
    let all = TestDeployment::start(3, &[("ha-node-timeout", "3000")]);
    let node = &all.nodes[all.primary()];
    let threads = || std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().count();
    let (mut clients, before) = (Vec::from_iter((0..200).map(|_| node.client())), threads());
    all.other().signal("STOP");
    clients.iter_mut().for_each(|client| client.send(&["CLIENT", "LIST", "TYPE", "pubsub"]).unwrap());
    until("all wait", || number(node, "clients", "blocked_clients") == 200);
    assert!(threads() < before + 20, "{} threads after {before}", threads());
    clients.iter_mut().for_each(|client| assert_eq!(client.read().unwrap().text(), ""));
}
