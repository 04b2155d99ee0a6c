//! Clients of nodes that do not lead: what they see is what a client of the primary sees, also while the primary changes.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{field, info_field, until};
use redoubt_tests::{TestClient, TestReply};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

fn is_push(reply: &TestReply) -> bool {
    matches!(reply, TestReply::Push(_))
}

/// The next reply that is no push.
fn answer(client: &mut TestClient) -> TestReply {
    loop {
        let reply = client.read().unwrap();
        if !is_push(&reply) {
            return reply;
        }
    }
}

#[test]
fn caches_hear_of_changes_after_the_values_that_they_end() {
    let all = TestDeployment::on_localhost(&[]);
    let mut writer = all.nodes[all.primary()].client();
    let tracking = |options: &[&str]| {
        let mut client = all.other().client();
        client.hello3();
        assert_eq!(client.call(&[&["CLIENT", "TRACKING", "ON"], options].concat()), ok());
        client
    };
    for options in [&[][..], &["BCAST", "PREFIX", "k"]] {
        for reads in [&[&["GET", "k"][..]][..], &[&["MULTI"], &["GET", "k"], &["EXEC"]]] {
            let mut reader = tracking(options);
            for round in 0..200 {
                writer.call(&["SET", "k", "old"]);
                reads.iter().for_each(|call| reader.send(call).unwrap());
                writer.call(&["SET", "k", "new"]);
                let last = reads.iter().map(|_| answer(&mut reader)).last().unwrap();
                if last.to_string().contains("old") {
                    // Told before, it would have forgotten what it had not got yet.
                    assert!(is_push(&reader.read().unwrap()), "round {round}: {options:?} {reads:?}");
                }
            }
        }
    }
}

#[test]
fn a_planned_change_of_primary_cuts_no_reply() {
    const BYTES: usize = 24 << 20;
    let all = TestDeployment::on_localhost(&[]);
    let primary = all.primary();
    let value = vec![b'x'; BYTES];
    assert_eq!(all.nodes[primary].client().call(&[&b"SET"[..], b"large", &value]), ok());
    let mut streams: Vec<TcpStream> =
        all.nodes.iter().map(|node| TcpStream::connect(node.address()).unwrap()).collect();
    for stream in &mut streams {
        stream.write_all(b"GET large\r\n").unwrap();
        stream.read_exact(&mut [0]).unwrap();
    }
    assert_eq!(all.other().client().call(&["FAILOVER"]), ok());
    // Longer than a node that leads no more may be silent.
    std::thread::sleep(Duration::from_millis(1200));
    for (number, stream) in streams.iter_mut().enumerate() {
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let mut rest = vec![0; format!("{BYTES}\r\n").len() + BYTES + 2];
        stream
            .read_exact(&mut rest)
            .unwrap_or_else(|error| panic!("node {number}, primary {primary}: {error}"));
        stream.write_all(b"PING\r\n").unwrap();
        stream.read_exact(&mut [0; 7]).unwrap();
    }
}

#[test]
fn a_primary_that_wakes_up_sends_its_clients_on() {
    let all = TestDeployment::on_localhost(&[("ha-node-timeout", "1000")]);
    let old = all.primary();
    let mut clients: Vec<TestClient> = (0..5).map(|_| all.nodes[old].client()).collect();
    clients.iter_mut().for_each(|client| drop(client.line("PING")));
    all.nodes[old].signal("STOP");
    let others: Vec<&TestNode> = all.nodes.iter().filter(|node| node.port != all.nodes[old].port).collect();
    until("another leads", || others.iter().any(|node| field(node, "ha", "ha_serving") == "1"));
    assert_eq!(others[0].client().line("SET k v"), ok());
    // So long that it would count as cut off, had it been awake.
    std::thread::sleep(Duration::from_secs(1));
    clients.iter_mut().for_each(|client| client.send(&["GET", "k"]).unwrap());
    all.nodes[old].signal("CONT");
    for client in &mut clients {
        let reply = client.read().unwrap_or_else(|error| panic!("{error}\n{}", all.nodes[old].log()));
        assert_eq!(reply.text(), "v");
    }
}

#[test]
fn other_nodes_take_no_place_of_a_client() {
    // A failover on a busy machine would end what the primary's own clients wait for.
    let mut all = TestDeployment::on_localhost(&[("maxclients", "20"), ("ha-node-timeout", "3000")]);
    // While the nodes connect, a new connection may find no place.
    let primary = all.primary();
    let mut observer = all.nodes[primary].client();
    observer.run("PING");
    let mut waiting: Vec<TestClient> = Vec::new();
    for node in &all.nodes {
        for _ in 0..15 {
            let mut client = node.client();
            client.send(&["BLPOP", "queue", "0"]).unwrap();
            waiting.push(client);
        }
        // One node after the other: a node's connection takes a client's place until it has said whose it is.
        until("all wait at the primary", || {
            info_field(&mut observer, "clients", "blocked_clients") == waiting.len().to_string()
        });
    }
    // A replica that comes back finds a place, too.
    assert_eq!(observer.call(&["CLIENT", "KILL", "TYPE", "replica"]), TestReply::Int(2));
    drop(observer);
    all.settle();
    for node in &all.nodes {
        assert_eq!(node.client().line("SET k v"), ok());
    }
    let mut pusher = all.nodes[primary].client();
    let mut more: Vec<TestClient> = (0..10).map(|_| all.nodes[primary].client()).collect();
    let refused = more.iter_mut().filter_map(|client| client.try_call(&["PING"]).ok());
    let refused = refused.filter(|reply| reply.text() == "ERR max number of clients reached").count();
    assert!(refused >= 5, "{refused} of 25 clients refused");
    for _ in 0..waiting.len() {
        assert!(!pusher.line("RPUSH queue x").is_error());
    }
    drop((pusher, more));
    waiting.iter_mut().for_each(|client| assert_eq!(client.read().unwrap().list()[1].text(), "x"));
    drop(waiting);
    all.kill_primary();
    all.settle();
}

#[test]
fn a_node_that_changes_its_port_is_found() {
    let mut all = TestDeployment::on_localhost(&[]);
    let primary = all.primary();
    let port = free_port();
    let mut client = all.nodes[primary].client();
    assert_eq!(client.call(&["CONFIG", "SET", "port", &port.to_string()]), ok());
    all.nodes[primary].port = port;
    let knows = |node: &TestNode| node.field("replication", "master_port") == port.to_string();
    until("its replicas know", || {
        all.others().into_iter().all(|node| {
            node.client().line("SET k v") == ok()
                && node.client().line("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").list()[1].text()
                    == port.to_string()
        })
    });
    assert_eq!(client.call(&["CLIENT", "KILL", "TYPE", "replica"]), TestReply::Int(2));
    until("they come again", || all.others().into_iter().all(knows));
    all.settle();
}

/// Settings that decide how much a node keeps may differ from node to node: nothing is lost when another leads.
#[test]
fn a_node_with_less_memory_takes_over_all_keys() {
    let mut all = TestDeployment::new(3, &[("maxmemory-policy", "allkeys-lru")]);
    let small = 2;
    all.nodes[small].set("maxmemory", "30mb");
    all.nodes[small].set("replica-priority", "1000");
    all.nodes.iter_mut().for_each(TestNode::start);
    let leader = all.wait_ready();
    let mut client = all.nodes[leader].client();
    if leader == small {
        let other = all.nodes[0].ip.to_string();
        assert_eq!(client.call(&["FAILOVER", "TO", &other, "6379"]), ok());
    }
    let value = vec![b'x'; 1 << 20];
    for key in 0..60 {
        assert_eq!(client.call(&[b"SET", format!("key:{key}").as_bytes(), &value]), ok());
    }
    let to = all.nodes[small].ip.to_string();
    assert_eq!(client.call(&["FAILOVER", "TO", &to, "6379"]), ok());
    for _ in 0..100 {
        assert_eq!(client.call(&["SET", "small", "v"]), ok());
    }
    let keys: Vec<String> = (0..60).map(|key| format!("key:{key}")).collect();
    let words: Vec<&str> = ["EXISTS"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    assert_eq!(client.call(&words), TestReply::Int(60));
    assert!(all.nodes[small].log().contains("Set the same maxmemory on all nodes"));
    // Whoever sets it anew means it.
    assert_eq!(client.call(&["CONFIG", "SET", "maxmemory", "40mb"]), ok());
    until("keys go", || {
        client.call(&["SET", "small", "v"]) == ok() && client.call(&words) != TestReply::Int(60)
    });
}

/// Names of fields that a client has prepared are known wherever its commands run.
#[test]
fn prepared_fields_go_where_the_client_is_served() {
    let mut all = TestDeployment::on_localhost(&[]);
    let mut client = all.other().client();
    assert_eq!(client.line("HIMPORT PREPARE people name age"), ok());
    assert_eq!(client.line("HIMPORT PREPARE towns name"), ok());
    assert_eq!(client.line("HIMPORT SET ann people Ann 33"), ok());
    assert_eq!(client.line("HGET ann age").text(), "33");
    assert_eq!(client.line("HIMPORT DISCARD towns"), TestReply::Int(1));
    assert!(client.line("HIMPORT SET paris towns Paris").is_error());
    assert_eq!(client.line("HIMPORT PREPARE people name town"), ok());
    all.kill_primary();
    assert_eq!(client.line("HIMPORT SET bob people Bob Rome"), ok());
    assert_eq!(client.line("HGET bob town").text(), "Rome");
    assert!(all.other().client().line("HIMPORT SET bob people Bob Rome").is_error());
}

#[test]
fn scans_miss_nothing_over_a_failover() {
    const COUNT: usize = 2000;
    let mut all = TestDeployment::start(3, &[]);
    let primary = all.wait_ready();
    let mut client = all.nodes[primary].client();
    // Removed members leave holes in the primary's tables, which a copy does not have.
    let fill = "for i = 1, 2 * ARGV[1] do
            redis.call('HSET', 'h', 'm' .. i, 1) redis.call('SADD', 's', 'm' .. i)
            redis.call('ZADD', 'z', -i, 'm' .. i) redis.call('SET', 'm{slot}' .. i, 1)
        end
        for i = 1, 2 * ARGV[1], 2 do
            redis.call('HDEL', 'h', 'm' .. i) redis.call('SREM', 's', 'm' .. i)
            redis.call('ZREM', 'z', 'm' .. i) redis.call('DEL', 'm{slot}' .. i)
        end";
    assert!(!client.call(&["EVAL", fill, "0", &COUNT.to_string()]).is_error());
    let next = (primary + 1) % 3;
    all.nodes[next].kill();
    all.nodes[next].start();
    all.wait_copies(&[0, 1, 2]);
    let mut scans =
        ["HSCAN h", "SSCAN s", "ZSCAN z", "SCAN"].map(|call| (call, "0".to_owned(), BTreeSet::new()));
    // Returns true at the end of the scan.
    let mut step = |(call, cursor, seen): &mut (&str, String, BTreeSet<String>)| {
        let reply = client.line(&format!("{call} {cursor} COUNT {}", COUNT / 3)).list();
        seen.extend(reply[1].list().iter().map(TestReply::text).filter(|word| word.starts_with('m')));
        *cursor = reply[0].text();
        cursor == "0"
    };
    scans.iter_mut().for_each(|scan| assert!(!step(scan)));
    let failover = format!("FAILOVER TO {} 6379", all.nodes[next].ip);
    until("the copy leads", || all.nodes[primary].ask(&failover) == Some(ok()));
    for scan in &mut scans {
        while !step(scan) {}
        assert_eq!(scan.2.len(), COUNT, "{}", scan.0);
    }
}

#[test]
fn nodes_understand_only_version_1_of_their_commands() {
    let all = TestDeployment::on_localhost(&[("enable-debug-command", "yes")]);
    assert!(all.nodes.iter().all(|node| field(node, "ha", "ha_node_protocol") == "1"));
    let primary = &all.nodes[all.primary()];
    let (id, mut node) = (field(primary, "ha", "ha_cluster_id"), primary.client());
    node.run_all(&["DEBUG MARK-INTERNAL-CLIENT", &format!("REPLCONF redoubt 1 room {id}")]);
    assert!(node.line("REPLCONF redoubt 1 room").is_error());
    assert!(node.line(&format!("REPLCONF redoubt 2 room {id}")).text().contains("speaks version 1"));
    assert!(node.line(&format!("REPLCONF redoubt-room {id}")).is_error());
}
