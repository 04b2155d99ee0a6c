//! A cluster that forms by itself: what it answers beside a Redis Cluster, and what its clients see while nodes come and go.

use redoubt_tests::cluster::{CountingClients, ReferenceCluster};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Returns placeholders for node ids and addresses, which differ between the compared clusters.
fn names(clients: &mut [TestClient]) -> Vec<(String, String)> {
    let mut names = Vec::new();
    for (number, client) in clients.iter_mut().enumerate() {
        names.push((client.stream().peer_addr().unwrap().to_string(), format!("<address{number}>")));
        names.push((client.line("CLUSTER MYID").text(), format!("<id{number}>")));
    }
    names
}

fn told(reply: &TestReply, names: &[(String, String)]) -> String {
    names.iter().fold(reply.to_string(), |text, (own, common)| text.replace(own, common))
}

/// The first of three shards is asked. Slots: a 15495, b 3300, c 7365.
const LINES: &[&str] = &[
    "GET a",
    "GET b",
    "SET c 1",
    "SET b 1",
    "MGET b {b}1 {b}2",
    "MGET b a",
    "MSET b 1 a 1",
    "DEL a {a}b",
    "OBJECT ENCODING a",
    "OBJECT ENCODING b",
    "EVAL return(redis.call('get',KEYS[1])) 1 b",
    "EVAL return(redis.call('get',KEYS[1])) 1 a",
    "EVAL return(1) 2 a b",
    "MULTI",
    "GET b",
    "GET a",
    "EXEC",
    "MULTI",
    "GET b",
    "GET {b}2",
    "EXEC",
    "MULTI",
    "SET b 1",
    "SET bb 1",
    "EXEC",
    "WATCH a",
    "BLPOP a 1",
    "XREAD STREAMS a 0",
    "SPUBLISH a x",
    "SPUBLISH b x",
    "PUBLISH a x",
    "SELECT 0",
    "SELECT 1",
    "SWAPDB 0 1",
    "MOVE b 1",
    "COPY b {b}c DB 1",
    "REPLICAOF NO ONE",
    "FAILOVER",
    "DBSIZE",
    "READONLY",
    "READWRITE",
    "CLUSTER KEYSLOT {a}b",
    "CLUSTER COUNTKEYSINSLOT 3300",
    "CLUSTER COUNTKEYSINSLOT 99999",
    "CLUSTER GETKEYSINSLOT 3300 10",
    "CLUSTER GETKEYSINSLOT 3300 -1",
    "CLUSTER GETKEYSINSLOT 1 x",
    "CLUSTER REPLICAS x",
    "CLUSTER COUNT-FAILURE-REPORTS x",
    "CLUSTER SAVECONFIG",
    "CLUSTER NOSUCH",
    "INFO cluster",
];

#[test]
fn it_answers_as_a_redis_cluster_does() {
    let Some(reference) = ReferenceCluster::start(3) else { return };
    let cluster = TestDeployment::start_cluster(3, 0, &[]);
    let mut ours = cluster.primaries_by_slot();
    let mut theirs = reference.clients();
    let (our_names, their_names) = (names(&mut ours), names(&mut theirs));
    for line in LINES {
        let (our, their) = (ours[0].line(line), theirs[0].line(line));
        assert_eq!(told(&our, &our_names), told(&their, &their_names), "{line}");
    }
    // What is told of the whole, where the numbers of epochs and connections are left out.
    let slots = |client: &mut TestClient, names: &[(String, String)]| {
        let mut ranges: Vec<String> =
            client.line("CLUSTER SLOTS").list().iter().map(TestReply::to_string).collect();
        ranges.sort();
        ranges
            .iter()
            .map(|range| names.iter().fold(range.clone(), |text, (own, common)| text.replace(own, common)))
            .collect::<Vec<_>>()
    };
    for (our, their) in slots(&mut ours[0], &our_names).iter().zip(slots(&mut theirs[0], &their_names)) {
        assert_eq!(our.lines().count(), their.lines().count(), "{our}\n{their}");
        assert!(their.contains("<id") && our.contains("<id"), "{our}\n{their}");
    }
    let fields = |client: &mut TestClient| {
        let info = client.line("CLUSTER INFO").text();
        info.lines()
            .filter(|line| !line.contains("epoch") && !line.contains("messages") && !line.contains("links"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(fields(&mut ours[0]), fields(&mut theirs[0]));
    let lines = |client: &mut TestClient, names: &[(String, String)]| {
        let mut nodes: Vec<String> = client
            .line("CLUSTER NODES")
            .text()
            .lines()
            .map(|line| {
                let line =
                    names.iter().fold(line.to_owned(), |text, (own, common)| text.replace(own, common));
                let words: Vec<&str> = line.split(' ').collect();
                // Without the port for nodes, times and epochs.
                format!(
                    "{} {} {} {} {}",
                    words[0],
                    words[1].split('@').next().unwrap(),
                    words[2],
                    words[3],
                    words[7..].join(" ")
                )
            })
            .collect();
        nodes.sort();
        nodes
    };
    assert_eq!(lines(&mut ours[0], &our_names), lines(&mut theirs[0], &their_names));
    // Numbers are times and bytes.
    let links = |client: &mut TestClient, names: &[(String, String)]| {
        let links = client.line("CLUSTER LINKS");
        let link = |link: &TestReply| {
            let words = link.list().iter().map(|word| told(word, names)).collect::<Vec<_>>();
            let is_told = |at: &usize| at.is_multiple_of(2) || *at < 4;
            (0..words.len()).filter(is_told).map(|at| words[at].clone()).collect::<Vec<_>>()
        };
        let mut links = links.list().iter().map(link).collect::<Vec<_>>();
        links.sort();
        links
    };
    let all = links(&mut theirs[0], &their_names);
    until("all nodes are connected", || links(&mut ours[0], &our_names) == all);
    messages_are_counted(&mut ours[0], &mut theirs[0]);
}

/// Counters of messages have names that Redis has too, and grow.
fn messages_are_counted(ours: &mut TestClient, theirs: &mut TestClient) {
    let messages = |client: &mut TestClient| -> Vec<(String, u64)> {
        let info = client.line("CLUSTER INFO").text();
        let fields = info.lines().filter_map(|line| line.split_once(':'));
        let told = fields.filter(|(name, _)| name.starts_with("cluster_stats_messages"));
        told.map(|(name, count)| (name.to_owned(), count.trim().parse().unwrap())).collect()
    };
    let (before, their) = (messages(ours), messages(theirs));
    assert!(before.len() == 6 && before.iter().all(|(name, _)| their.iter().any(|(other, _)| other == name)));
    until("they grow", || {
        let now = messages(ours);
        // Who decides for all asks, and the others answer.
        let is_total = |name: &str| name.ends_with("messages_sent") || name.ends_with("messages_received");
        before.iter().zip(now).all(|((name, before), (_, now))| !is_total(name) || *before < now)
    });
}

#[test]
fn keys_in_slots_are_counted_as_in_valkey() {
    let bus = free_port().to_string();
    let options = [("cluster-enabled", "yes"), ("cluster-port", bus.as_str())];
    let Some(reference) = TestServer::start(ServerKind::Valkey9, &options) else { return };
    let cluster = TestDeployment::start_apart(1, &[]);
    let (mut ours, mut theirs) = (cluster.nodes[0].client(), reference.client());
    for client in [&mut ours, &mut theirs] {
        assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16000").text(), "OK");
        client.line("CONFIG SET cluster-require-full-coverage no");
    }
    until("both serve", || {
        [&mut ours, &mut theirs].iter_mut().all(|client| !client.line("SET a 1").is_error())
    });
    let lines = [
        "MSET {b}1 1 {b}2 2 {b}3 3",
        "CLUSTER SLOT-STATS SLOTSRANGE 15495 15496",
        "CLUSTER SLOT-STATS SLOTSRANGE 15999 16002",
        "CLUSTER SLOT-STATS SLOTSRANGE 5 4",
        "CLUSTER SLOT-STATS SLOTSRANGE 5 99999",
        "CLUSTER SLOT-STATS SLOTSRANGE 5",
        "CLUSTER SLOT-STATS ORDERBY key-count LIMIT 2",
        "CLUSTER SLOT-STATS ORDERBY key-count ASC LIMIT 2",
        "CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0",
        "CLUSTER SLOT-STATS ORDERBY key-count DESC ASC",
        "CLUSTER SLOT-STATS ORDERBY key-count LIMIT",
        "CLUSTER SLOT-STATS ORDERBY cpu-usec",
        "CLUSTER SLOT-STATS NOSUCH 1 2",
    ];
    for resp3 in [false, true] {
        for client in [&mut ours, &mut theirs].into_iter().filter(|_| resp3) {
            client.hello3();
        }
        for line in lines {
            assert_eq!(ours.line(line), theirs.line(line), "{line}");
        }
    }
}

#[test]
fn subscribers_are_told_wherever_they_are() {
    let cluster = TestDeployment::start_cluster(2, 1, &[]);
    let mut listening: Vec<TestClient> = cluster.nodes.iter().map(|node| node.client()).collect();
    listening.iter_mut().for_each(|client| drop(client.line("SUBSCRIBE news")));
    for (number, node) in cluster.nodes.iter().enumerate() {
        assert_eq!(node.client().call(&["PUBLISH", "news", &number.to_string()]), TestReply::Int(1));
        for client in &mut listening {
            assert_eq!(client.read().unwrap().list()[2].text(), number.to_string(), "once, and in order");
        }
    }
}

/// The number of the node that decides for all.
fn decider(cluster: &TestDeployment) -> Option<usize> {
    let told = cluster.nodes.iter().find(|node| node.is_up())?.field("ha", "ha_raft_leader");
    let is_it = |node: &TestNode| node.is_up() && !told.is_empty() && node.field("ha", "ha_node_id") == told;
    cluster.nodes.iter().position(is_it)
}

/// Time after which the clients below stop counting in any case.
const COUNTS_AT_MOST: std::time::Duration = std::time::Duration::from_secs(150);

/// Kills the controller's node while it leads no shard. Clients wait briefly, and no connection ends.
fn check_that_the_decider_is_not_missed(cluster: &mut TestDeployment) {
    until("who decides leads no shard", || {
        let Some(decider) = decider(cluster) else { return false };
        let leads = cluster.nodes[decider].field("replication", "role") == "master";
        let id = cluster.nodes[decider].field("ha", "ha_node_id");
        let follows =
            |node: &&TestNode| node.field("ha", "ha_primary") == id && node.field("ha", "ha_node_id") != id;
        if leads && let Some(replica) = cluster.nodes.iter().find(follows) {
            replica.client().line("CLUSTER FAILOVER");
        }
        // INFO shows the new role a moment before CLUSTER SLOTS names the new primary.
        !leads && !cluster.leaders().contains(&decider)
    });
    let dead = decider(cluster).unwrap();
    let counted = [0, 1, 2].map(|_| AtomicU64::new(0));
    let (ends, began) = (AtomicBool::new(false), std::time::Instant::now());
    let (slots, primaries) = ([0, 8000, 16383], cluster.primaries_by_slot());
    std::thread::scope(|scope| {
        for ((mut client, counted), slot) in primaries.into_iter().zip(&counted).zip(slots) {
            let ends = &ends;
            let mut keys = (0..).map(|number| format!("count{number}"));
            let key = keys.find(|key| (client.call(&["CLUSTER", "KEYSLOT", key]).int() - slot).abs() < 2000);
            let key = key.unwrap();
            // The controller applies a handover before the new primary hears that it is committed.
            until("the primary serves", || !client.call(&["GET", &key]).is_error());
            scope.spawn(move || {
                // The scope waits for this thread also when the test has failed.
                while !ends.load(Relaxed) && began.elapsed() < COUNTS_AT_MOST {
                    let told = client.call(&["INCR", &key]).int();
                    assert_eq!(told, counted.fetch_add(1, Relaxed) as i64 + 1, "once each");
                }
            });
        }
        cluster.nodes[dead].kill();
        until("another decides", || decider(cluster).is_some_and(|decider| decider != dead));
        let before = counted.each_ref().map(|counted| counted.load(Relaxed));
        until("all count on", || {
            counted.iter().zip(before).all(|(counted, before)| counted.load(Relaxed) > before + 10)
        });
        ends.store(true, Relaxed);
    });
    cluster.nodes[dead].start();
    cluster.wait_cluster();
}

#[test]
fn clients_lose_nothing_while_nodes_die() {
    let mut cluster = TestDeployment::start_cluster(3, 1, &[]);
    check_that_the_decider_is_not_missed(&mut cluster);
    let counters = CountingClients::start(&cluster);
    // Two of three primaries at once.
    let both = [cluster.primary_of(0), cluster.primary_of(8000)];
    both.iter().for_each(|dead| cluster.nodes[*dead].kill());
    until("others lead", || {
        [0, 8000]
            .iter()
            .all(|slot| cluster.try_primary_of(*slot).is_some_and(|leader| !both.contains(&leader)))
    });
    both.iter().for_each(|dead| cluster.nodes[*dead].start());
    cluster.wait_cluster();
    counters.finish();
}

/// Of each range the node that leads it, without what is each cluster's own.
fn hosts(client: &mut TestClient, names: &[(String, String)], ip: &str, port: &str) -> Vec<String> {
    let plain = |text: String| {
        let text = names.iter().fold(text, |text, (own, common)| text.replace(own, common));
        text.replace(ip, "<ip>").replace(port, "<port>")
    };
    let moved = client.line("GET a");
    let mut ranges = client.line("CLUSTER SLOTS").list();
    ranges.sort_by_key(|range| range.list()[0].int());
    let mut found: Vec<String> = ranges.iter().map(|range| plain(range.list()[2].to_string())).collect();
    found.push(plain(moved.to_string()));
    let shard = client.line("CLUSTER SHARDS").list()[0].list();
    let fields = shard[3].list()[0].list();
    found.extend(fields.iter().step_by(2).map(TestReply::text));
    let nodes = client.line("CLUSTER NODES").text();
    let mut called: Vec<&str> = nodes
        .lines()
        .filter_map(|line| line.split(' ').nth(1)?.split_once(','))
        .map(|(_, name)| name)
        .collect();
    called.sort_unstable();
    found.push(called.join(" "));
    found
}

#[test]
fn clients_get_a_changed_announced_port_without_a_restart() {
    let cluster = TestDeployment::start_cluster(3, 0, &[]);
    let (node, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    // Other nodes may connect to the announced port, so it is one that this test has reserved: a Sentinel port.
    let port = other.sentinel_address().port();
    node.client().run(&format!("CONFIG SET cluster-announce-port {port}"));
    let announced = format!("{}:{port}@", node.ip);
    until("the others name it", || other.client().run("CLUSTER NODES").text().contains(&announced));
}

#[test]
fn it_tells_host_names_as_a_redis_cluster_does() {
    let Some(reference) = ReferenceCluster::start(3) else { return };
    let cluster = TestDeployment::start_cluster(3, 0, &[]);
    let (mut ours, mut theirs) = (cluster.primaries_by_slot(), reference.clients());
    let (our_names, their_names) = (names(&mut ours), names(&mut theirs));
    for clients in [&mut ours, &mut theirs] {
        for (number, client) in clients.iter_mut().enumerate() {
            let line = format!("CONFIG SET cluster-announce-hostname node{number}.example");
            assert_eq!(client.line(&line).text(), "OK");
        }
        until("all know the names", || {
            clients[0].line("CLUSTER NODES").text().matches(".example").count() == 3
        });
    }
    let refused = "CONFIG SET cluster-announce-hostname a_b";
    assert_eq!(ours[0].line(refused), theirs[0].line(refused));
    // The one that is asked about lives elsewhere.
    let at = |client: &TestClient| client.stream().peer_addr().unwrap();
    let (our_ips, their_port) = (at(&ours[2]), at(&theirs[2]).port().to_string());
    for kind in ["ip", "hostname", "unknown-endpoint"] {
        let line = format!("CONFIG SET cluster-preferred-endpoint-type {kind}");
        assert_eq!((ours[0].line(&line).text(), theirs[0].line(&line).text()), ("OK".into(), "OK".into()));
        let our = hosts(&mut ours[0], &our_names, &our_ips.ip().to_string(), "6379");
        let their = hosts(&mut theirs[0], &their_names, "127.0.0.1", &their_port);
        // The last of three ranges, where the key is too, and what comes after that.
        assert_eq!(our[2..], their[2..], "{kind}");
    }
}
