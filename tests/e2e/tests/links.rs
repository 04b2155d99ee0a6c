//! Streams of data and the talk of the nodes are cut separately, under clients that wait for as long as it takes. What they
//! are told is true, and writes go on.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::network::{E2eNetwork, Namespaces, NetworkSite, PortGroup};
use redoubt_e2e::outage::NodeOutage;
use redoubt_e2e::scenario::{others_go_on, under_load};
use redoubt_e2e::waiting::{WaitingWriters, missing};
use redoubt_e2e::{E2eDeployment, E2eOptions, LoadOptions};
use redoubt_tests::TestClient;
use redoubt_tests::wait::{field, number, until};
use std::time::{Duration, Instant};

const CALL: Duration = Duration::from_secs(2);

fn start() -> Option<E2eDeployment> {
    E2eDeployment::start(&E2eOptions::default().cuttable()).expect("a deployment starts")
}

fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}

/// Checks that every acknowledged write is present.
#[track_caller]
fn keeps_its_word(deployment: &mut E2eDeployment, waiting: WaitingWriters) {
    let primary = deployment.wait_ready().expect("all is well again");
    let address = deployment.nodes[primary].address();
    let missing = missing(address, waiting.told(PATIENCE)).expect("the primary answers");
    assert!(missing.is_empty(), "{} acknowledged writes are lost\n{}", missing.len(), deployment.state());
}

/// Clients reach only one of two networks with the same subnet.
#[test]
fn a_test_network_does_not_take_the_subnet_of_another() {
    let Some(first) = E2eNetwork::namespaces(1, false) else { return };
    let [_, a, b, _] = first.address(0).0.octets();
    let subnets = (0..20).map(|step| (a, b.wrapping_add(step)));
    let second = E2eNetwork::Namespaces(Namespaces::create_in(subnets, 1, false).expect("a subnet is free"));
    assert_ne!(first.address(0), second.address(0));
    for network in [first, second] {
        // Nothing listens there, so only a namespace that is reached refuses the connection.
        let refusal = std::net::TcpStream::connect_timeout(&network.address(0).into(), PATIENCE).unwrap_err();
        assert_eq!(refusal.kind(), std::io::ErrorKind::ConnectionRefused);
    }
}

/// The primary's streams vanish, one after the other and both at once, towards the replicas and back. Everything else arrives.
#[test]
fn streams_to_all_replicas_are_cut() {
    let Some(mut deployment) = start() else { return };
    for (pace, towards, back) in [(100, true, false), (0, true, false), (100, false, true), (0, true, true)] {
        let primary = deployment.wait_ready().expect("all is well");
        let mut waiting = WaitingWriters::default();
        for other in others(primary) {
            if towards {
                deployment.network.cut_wire(primary, other, PortGroup::Clients).expect("cut");
            }
            if back {
                deployment.network.cut_wire(other, primary, PortGroup::Clients).expect("cut");
            }
            waiting.send(deployment.nodes[primary].address(), 20).expect("it listens");
            std::thread::sleep(Duration::from_millis(pace));
        }
        let next = deployment.wait_other_primary(primary).expect("another leads");
        let mut link =
            TestClient::connect_within(deployment.nodes[next].address(), CALL).expect("it listens");
        let reply = link.call_within(&["SET", "e2e:on", "1"], PATIENCE).expect("an answer");
        assert!(!reply.is_error(), "writes go on: {reply}");
        deployment.network.heal().expect("healed");
        keeps_its_word(&mut deployment, waiting);
    }
}

/// One replica gets nothing: it leaves the set and stays out, and the primary goes on.
#[test]
fn the_stream_to_one_replica_is_cut() {
    let Some(mut deployment) = start() else { return };
    let primary = deployment.wait_ready().expect("all is well");
    let epoch = deployment.facts(primary).expect("facts").epoch();
    let [lost, _] = others(primary);
    deployment.network.cut_wire(primary, lost, PortGroup::Clients).expect("cut");
    let mut waiting = WaitingWriters::default();
    waiting.send(deployment.nodes[primary].address(), 20).expect("it listens");
    let mut link = TestClient::connect_within(deployment.nodes[primary].address(), CALL).expect("it listens");
    for _ in 0..300 {
        let reply = link.call_within(&["INCR", "e2e:on"], PATIENCE).expect("an answer");
        assert!(!reply.is_error(), "{reply}");
        std::thread::sleep(Duration::from_millis(10));
    }
    // As often as that it would have been let in again and thrown out, if it were.
    let facts = deployment.facts(primary).expect("facts");
    assert!(facts.is_serving() && facts.epoch() == epoch && facts.number("ha_in_sync") == 2, "{facts}");
    let address = deployment.nodes[lost].address();
    let to = [address.ip().to_string(), address.port().to_string()];
    let reply = link.call_within(&["FAILOVER", "TO", &to[0], &to[1]], CALL).expect("an answer");
    assert!(reply.is_error(), "{reply}");
    deployment.network.heal().expect("healed");
    keeps_its_word(&mut deployment, waiting);
}

/// The nodes do not hear the primary any more, whose streams go on: it is replaced, and acknowledges nothing afterwards.
#[test]
fn the_talk_of_the_primary_is_cut() {
    let Some(mut deployment) = start() else { return };
    for back in [false, true] {
        let primary = deployment.wait_ready().expect("all is well");
        for other in others(primary) {
            deployment.network.cut_wire(primary, other, PortGroup::Nodes).expect("cut");
            if back {
                deployment.network.cut_wire(other, primary, PortGroup::Nodes).expect("cut");
            }
        }
        let mut waiting = WaitingWriters::default();
        waiting.send(deployment.nodes[primary].address(), 20).expect("it listens");
        deployment.wait_other_primary(primary).expect("another leads");
        waiting.send(deployment.nodes[primary].address(), 20).expect("it listens");
        deployment.network.heal().expect("healed");
        keeps_its_word(&mut deployment, waiting);
    }
}

/// Starts nodes with service ports, and returns them with their primary. A busy machine does not make them lose contact.
fn start_serving() -> Option<(E2eDeployment, usize)> {
    let options = E2eOptions::default().with_service_ports().with("ha-node-timeout", "1000");
    let mut deployment = E2eDeployment::start(&options).expect("a deployment starts")?;
    let primary = deployment.restore().expect("all is well");
    Some((deployment, primary))
}

#[test]
fn a_dead_node_takes_no_jobs() {
    let Some((mut deployment, primary)) = start_serving() else { return };
    let [dead, living] = others(primary);
    let block = |deployment: &E2eDeployment, node| {
        let mut workers = [(); 20].map(|()| deployment.service_client(node).expect("it listens"));
        workers.iter_mut().for_each(|worker| worker.send(&["BLPOP", "jobs", "0"]).expect("sent"));
        workers
    };
    let _lost = block(&deployment, dead);
    until("the workers wait", || number(&deployment.nodes[primary], "clients", "blocked_clients") == 20);
    deployment.begin_outage(dead, NodeOutage::SilentDeath).expect("it dies");
    let primary = deployment.wait_down(dead).expect("it is missed");
    let workers = block(&deployment, living);
    deployment.nodes[primary].client().run(&format!("RPUSH jobs{}", " job".repeat(workers.len())));
    for mut worker in workers {
        assert_eq!(worker.read().expect("each living worker gets a job").list()[1].text(), "job");
    }
}

#[test]
fn a_node_that_is_cut_off_closes_its_clients() {
    let Some((mut deployment, primary)) = start_serving() else { return };
    let [node, _] = others(primary);
    let [mut writer, mut worker, mut subscriber, mut cache] =
        [(); 4].map(|()| deployment.service_client(node).expect("it listens"));
    writer.run("SET price 1");
    subscriber.run("SUBSCRIBE news");
    cache.run_all(&["HELLO 3", "CLIENT TRACKING on", "GET price"]);
    worker.send(&["BLPOP", "jobs", "0"]).expect("sent");
    until("the worker waits", || number(&deployment.nodes[primary], "clients", "blocked_clients") == 1);
    deployment.begin_outage(node, NodeOutage::Partition).expect("cut");
    until("it is unready", || field(&deployment.nodes[node], "ha", "ha_ready") == "0");
    writer.send(&["SET", "price", "2"]).expect("sent");
    for (name, mut client) in
        [("subscriber", subscriber), ("cache", cache), ("worker", worker), ("writer", writer)]
    {
        // A cache may be told to forget everything first, and a late write may be refused.
        let (said, is_closed) = client.drain(PATIENCE).expect("it is read");
        let said = String::from_utf8_lossy(&said);
        assert!(is_closed, "the {name} stays connected, and got {said:?}");
        let is_expected = match name {
            "cache" => said.contains("invalidate"),
            "writer" => said.starts_with("-CLUSTERDOWN"),
            _ => false,
        };
        assert!(said.is_empty() || is_expected, "the {name} got {said:?}");
    }
    deployment.restore().expect("all is well again");
}

/// The connections that the primary dials go on working.
fn primary_takes_no_connections(leads_raft: bool) {
    let Some((mut deployment, _)) = start_serving() else { return };
    for ports in [PortGroup::BOTH, &[PortGroup::Clients]] {
        let has_roles = |all: &E2eDeployment| {
            let node = (all.raft_leader()? + usize::from(!leads_raft)) % 3;
            all.nodes[node].ask("CLUSTER FAILOVER");
            all.primary().filter(|primary| *primary == node)
        };
        deployment.until("the chosen node is the primary", PATIENCE, has_roles).expect("it takes over");
        let node = deployment.restore().expect("all is well");
        deployment.begin_outage(node, NodeOutage::Inbound(ports)).expect("cut");
        let serve = |all: &E2eDeployment| {
            all.primary().filter(|primary| *primary != node)?;
            let mut serving = others(node).into_iter().chain(all.is_ready(node).then_some(node));
            serving.try_for_each(|node| all.write_through(node).ok())
        };
        let what = format!("healthy and ready nodes take writes, without {ports:?} of node {node}");
        deployment.until(&what, PATIENCE, serve).expect("writes go on");
        deployment.restore().expect("all is well again");
    }
}

#[test]
fn a_raft_leader_that_takes_no_connections_is_replaced_as_primary() {
    primary_takes_no_connections(true);
}

#[test]
fn a_raft_follower_that_takes_no_connections_is_replaced_as_primary() {
    primary_takes_no_connections(false);
}

#[test]
fn a_primary_that_can_dial_nobody_is_replaced() {
    let Some((mut deployment, _)) = start_serving() else { return };
    for ports in [&[PortGroup::Clients], PortGroup::BOTH] {
        let node = deployment.restore().expect("all is well");
        deployment.begin_outage(node, NodeOutage::Outbound(ports)).expect("cut");
        deployment.wait_other_primary(node).expect("another leads");
        let serve =
            |all: &E2eDeployment| others(node).into_iter().try_for_each(|node| all.write_through(node).ok());
        deployment.until("the other nodes take writes", PATIENCE, serve).expect("writes go on");
    }
}

/// The old connection would be silent until TCP's next retransmission.
#[test]
fn a_healed_replica_has_a_new_link() {
    let Some((mut deployment, primary)) = start_serving() else { return };
    let [replica, _] = others(primary);
    let address = format!(" addr={}:", deployment.nodes[replica].ip);
    let links = |all: &E2eDeployment, primary: usize| {
        let list = all.nodes[primary].client().run("CLIENT LIST TYPE replica").text();
        Vec::from_iter(list.lines().filter_map(|line| Some(line.split_once(&address)?.0.to_owned())))
    };
    let status = |all: &E2eDeployment| field(&all.nodes[replica], "replication", "master_link_status");
    let old = (primary, links(&deployment, primary));
    deployment.begin_outage(replica, NodeOutage::Partition).expect("cut");
    // The wait is shorter than `repl-timeout`.
    let is_down =
        |all: &E2eDeployment| (status(all) == "down" && links(all, primary).is_empty()).then_some(());
    deployment.until("both ends have closed the link", PATIENCE, is_down).expect("it is down");
    let primary = deployment.restore().expect("all is well again");
    until("the replica has a link", || status(&deployment) == "up" && links(&deployment, primary).len() == 1);
    assert_ne!((primary, links(&deployment, primary)), old);
}

/// The Sentinel of a node without a majority must not keep clients from the others.
#[test]
fn a_node_that_is_cut_off_names_no_primary() {
    let options = E2eOptions::default().cuttable().with("ha-sentinel-port", "26379");
    let Some(mut deployment) = E2eDeployment::start(&options).expect("a deployment starts") else { return };
    let primary = deployment.wait_ready().expect("all is well");
    let mut sentinel = deployment.nodes[primary].sentinel();
    let mut is_named = || !sentinel.run("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").is_nil();
    until("it names the primary", &mut is_named);
    deployment.begin_outage(primary, NodeOutage::Partition).expect("cut");
    until("it names none", || !is_named());
}

/// One link fails at a time, and then a whole shard. A node that stays ready serves every key and gets every message.
#[test]
fn a_node_that_alone_has_lost_another_shard_is_not_ready() {
    let options =
        E2eOptions { nodes: 5, founders: 5, shards: 5, ..E2eOptions::default() }.with_service_ports();
    let options = options
        .with("cluster-replicas-per-shard", "0")
        .with("ha-one-server", "yes")
        .with("ha-node-timeout", "1000");
    let options = options.with("cluster-require-full-coverage", "no");
    let Some(mut deployment) = E2eDeployment::start(&options).expect("a deployment starts") else { return };
    let is_well = |all: &E2eDeployment| (0..5).all(|node| all.is_ready(node));
    until("all are ready", || is_well(&deployment));
    let leader = deployment.raft_leader().expect("a Raft leader");
    let [one, other, third] = [1, 2, 3].map(|distance| (leader + distance) % 5);
    let [mut client, mut subscriber, mut bystander] =
        [one, other, third].map(|node| deployment.service_client(node).expect("it listens"));
    client.run("DBSIZE");
    subscriber.run("SUBSCRIBE news");
    deployment.network.cut_dialled(one, other, &[PortGroup::Clients]).expect("cut");
    until("both are unready", || !deployment.is_ready(one) && !deployment.is_ready(other));
    for client in [&mut client, &mut subscriber] {
        assert!(client.drain(PATIENCE).expect("it is read").1, "the client stays connected");
    }
    assert_eq!(bystander.run("DBSIZE").int(), 0);
    deployment.network.heal().expect("healed");
    until("all are ready again", || is_well(&deployment));
    deployment.nodes[other].kill();
    until("the shard counts as lost", || bystander.line("DBSIZE").is_error());
    assert!(
        [leader, one, third].into_iter().all(|node| deployment.is_ready(node)),
        "the others serve their keys"
    );
}

/// Half of the clients are with the primary, on the side of the minority.
#[test]
fn a_partition_with_clients_on_the_minority_side() {
    let load = LoadOptions { plain: true, ..LoadOptions::default() };
    under_load(&E2eOptions::default().cuttable().with("ha-route", "off"), &load, |deployment, _| {
        let primary = deployment.primary().expect("a primary");
        let epoch = deployment.facts(primary).expect("facts").epoch();
        let others = [NetworkSite::Node((primary + 1) % 3), NetworkSite::Node((primary + 2) % 3)];
        deployment.network.isolate(&others).expect("cut");
        let cut = Instant::now();
        let address = deployment.nodes[primary].address();
        let refused = |_: &E2eDeployment| {
            let mut link = TestClient::connect_within(address, CALL).ok()?;
            let reply = link.call_within(&["SET", "e2e:minority", "1"], CALL).ok()?;
            reply.is_error().then_some(())
        };
        deployment.until("the minority refuses", PATIENCE, refused).expect("refused");
        eprintln!("the minority refuses {:?} after the cut", cut.elapsed());
        std::thread::sleep(Duration::from_secs(2));
        deployment.network.heal().expect("healed");
        let moved =
            |all: &E2eDeployment| all.facts(all.primary()?).filter(|facts| facts.epoch() > epoch).map(drop);
        deployment.until("the majority had chosen another", PATIENCE, moved).expect("a newer epoch");
    });
}

/// The primary hears its followers, and they do not hear it.
#[test]
fn a_primary_that_nobody_hears() {
    under_load(&E2eOptions::default().cuttable(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        for other in [(primary + 1) % 3, (primary + 2) % 3] {
            deployment.network.cut(NetworkSite::Node(primary), NetworkSite::Node(other)).expect("cut");
        }
        others_go_on(deployment, load, primary);
        deployment.network.heal().expect("healed");
    });
}

#[test]
fn without_a_password_a_node_answers_only_its_own_machine() {
    let Some(all) = E2eDeployment::start(&E2eOptions::default().cuttable()).unwrap() else { return };
    let mut admitted = all.nodes[0].client();
    admitted.run("CONFIG SET protected-mode yes");
    assert!(all.nodes[0].client().read().unwrap().text().starts_with("DENIED"));
    admitted.run("ACL SETUSER default >secret");
    all.nodes[0].client().run("AUTH secret");
}
