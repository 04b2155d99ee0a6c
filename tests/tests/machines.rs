//! Deployments on ordinary machines: ports and names of their own, restored folders, and the explanation of an outage.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::slowness::SlowSystem;
use redoubt_tests::wait::{field, until, until_some};
use redoubt_tests::{http, needs};
use std::fs;

fn start(deployment: &mut TestDeployment) {
    deployment.nodes.iter_mut().for_each(TestNode::start);
    deployment.wait_ready();
}

/// Kills the primary, and writes through another node.
fn fail_over(deployment: &mut TestDeployment) {
    deployment.kill_primary();
    deployment.wait_ready();
    assert_eq!(deployment.other().client().line("SET after 1").text(), "OK");
}

#[test]
fn nodes_with_their_own_ports_find_each_other() {
    let mut deployment = TestDeployment::new(3, &[("masterauth", "secret")]);
    deployment.nodes.iter_mut().for_each(|node| node.set("ha-port", &free_port().to_string()));
    start(&mut deployment);
    fail_over(&mut deployment);
}

#[test]
fn a_node_tells_its_port_without_a_password() {
    let (mut deployment, port) = (TestDeployment::new(1, &[("requirepass", "secret")]), free_port());
    deployment.nodes[0].set("ha-port", &port.to_string());
    deployment.nodes[0].start();
    let told =
        until_some("it answers", || deployment.nodes[0].ask("HELLO 2 HA-PORT").filter(|it| !it.is_error()));
    assert_eq!(told.int(), i64::from(port));
}

#[test]
fn nodes_find_each_other_over_ipv6() {
    if !needs::has(std::net::TcpListener::bind("[::1]:0").is_ok(), "IPv6") {
        return;
    }
    let mut deployment = TestDeployment::new(3, &[("ha-sentinel-port", "0")]);
    deployment.nodes.iter_mut().for_each(|node| node.port = free_port());
    let peers: Vec<String> = deployment.nodes.iter().map(|node| format!("[::1]:{}", node.port)).collect();
    for node in &mut deployment.nodes {
        node.set("port", &node.port.to_string());
        node.set("ha-peers", &peers.join(","));
        node.set_all(&[("bind", &format!("::1 {}", node.ip))]);
    }
    start(&mut deployment);
    assert!(field(&deployment.nodes[0], "ha", "ha_node0").contains("address=[::1]:"));
    fail_over(&mut deployment);
}

#[test]
fn names_with_several_addresses_lead_to_the_one_that_listens() {
    let (Some(system), mut deployment) =
        (SlowSystem::new(), TestDeployment::new(4, &[("ha-bootstrap-expect", "3")]))
    else {
        return;
    };
    let unused = deployment.nodes.remove(3).ip;
    system.install_with_names(&mut deployment.nodes, |node| format!("{unused}_{}.test", node.ip));
    system.delay(0, 300);
    start(&mut deployment);
    fail_over(&mut deployment);
}

#[test]
fn a_leader_is_elected_on_slow_disks() {
    let (Some(system), mut deployment) =
        (SlowSystem::new(), TestDeployment::new(3, &[("ha-node-timeout", "500")]))
    else {
        return;
    };
    deployment.nodes.iter_mut().for_each(|node| system.install(node));
    start(&mut deployment);
    system.delay(400, 0);
    let leader = until_some("a node leads", || {
        deployment.nodes.iter().position(|node| node.field("ha", "ha_raft_role") == "leader")
    });
    drop(deployment.nodes.remove(leader));
    deployment.wait_ready();
}

fn page(node: &TestNode, path: &str) -> String {
    http::get((node.ip, 9121).into(), path).unwrap().1
}

/// Returns the cause that a node names in CLUSTERDOWN, after checking that its log and status page name it too.
fn outage_cause(node: &TestNode, words: &str) -> String {
    let error = until_some(words, || {
        node.ask("SET a 1").map(|reply| reply.text()).filter(|text| text.contains(words))
    });
    assert!(error.starts_with("CLUSTERDOWN"), "{error}");
    assert_eq!(
        node.log().lines().filter(|line| line.contains("No primary for") && line.contains(words)).count(),
        1
    );
    assert!(page(node, "/").contains(words));
    error
}

#[test]
fn a_node_without_a_primary_names_the_cause() {
    let (Some(system), mut deployment) =
        (SlowSystem::new(), TestDeployment::new(3, &[("http-port", "9121")]))
    else {
        return;
    };
    system.install_with_names(&mut deployment.nodes, |node| format!("{}.test", node.ip));
    system.delay(0, 7000);
    deployment.nodes[0].start();
    assert!(outage_cause(&deployment.nodes[0], "the DNS lookup of").contains("ha-peers"));
    system.delay(0, 0);
    let silent = deployment.nodes[1].ip.to_string();
    assert!(outage_cause(&deployment.nodes[0], "no connection to").contains(&silent));
    deployment.nodes[1..].iter_mut().for_each(TestNode::start);
    deployment.wait_ready();
    let node = &deployment.nodes[0];
    until("the cause is gone", || !node.client().line("INFO ha").text().contains("ha_outage_cause"));
    until("the metrics have the times", || {
        let metrics = page(node, "/metrics");
        metrics.matches("\nredoubt_ha_node_round_trip_seconds{").count() == 2
            && ["sync", "lookup"]
                .iter()
                .all(|kind| metrics.contains(&format!("\nredoubt_ha_{kind}_seconds ")))
    });
}

/// Three nodes, of which one follower has been killed and given an older `raft.redb`. Also returns its number and the leader's.
fn with_older_folder(
    before_restore: impl FnOnce(&mut TestDeployment, usize),
) -> (TestDeployment, usize, usize) {
    let (mut deployment, copy) = (TestDeployment::start(3, &[]), TestDir::empty());
    let leads = |node: &TestNode| node.field("ha", "ha_raft_role") == "leader";
    let leader = until_some("a node leads", || deployment.nodes.iter().position(leads));
    let (restored, copy) = ((leader + 1) % 3, copy.0.join("raft.redb"));
    let file = deployment.nodes[restored].dir.join("raft.redb");
    // As a snapshot of a volume, while the node runs.
    deployment.nodes[restored].signal("STOP");
    fs::copy(&file, &copy).unwrap();
    deployment.nodes[restored].signal("CONT");
    before_restore(&mut deployment, (leader + 2) % 3);
    deployment.nodes[leader].client().run("ACL SETUSER later on nopass");
    until("the node has the entry", || has_later_user(&deployment.nodes[restored]));
    deployment.nodes[restored].kill();
    fs::copy(&copy, &file).unwrap();
    (deployment, restored, leader)
}

fn has_later_user(node: &TestNode) -> bool {
    node.ask("ACL USERS").is_some_and(|users| users.to_string().contains("later"))
}

#[test]
fn a_node_with_an_older_folder_catches_up_and_votes_again() {
    let (mut deployment, restored, leader) = with_older_folder(|_, _| {});
    deployment.nodes[restored].start();
    until("it has caught up", || deployment.nodes[restored].log().contains("votes again"));
    until("it has the entry again", || has_later_user(&deployment.nodes[restored]));
    deployment.wait_ready();
    deployment.nodes[restored].kill();
    deployment.nodes[restored].start();
    deployment.wait_ready();
    assert_eq!(deployment.nodes[restored].log().matches("older copy").count(), 1);
    drop(deployment.nodes.remove(leader));
    deployment.wait_ready();
}

#[test]
fn a_node_with_an_older_folder_elects_no_node_that_lacks_what_it_had() {
    let (mut deployment, restored, leader) = with_older_folder(|all, third| all.nodes[third].kill());
    let third = 3 - restored - leader;
    deployment.nodes[restored].start();
    until("it has noticed", || deployment.nodes[restored].log().contains("older copy"));
    deployment.nodes[leader].kill();
    // The node still knows of it after a restart, although no node that knew is left.
    deployment.nodes[restored].kill();
    [restored, third].into_iter().for_each(|node| deployment.nodes[node].start());
    until("it waits", || deployment.nodes[restored].field("ha", "ha_outage_cause").contains("older copy"));
    assert_ne!(field(&deployment.nodes[third], "ha", "ha_raft_role"), "leader");
    deployment.nodes[leader].start();
    deployment.wait_ready();
    until("all have the entry", || deployment.nodes.iter().all(has_later_user));
}

#[test]
fn a_majority_with_older_folders_waits_for_the_operator() {
    let (mut deployment, restored, leader) = with_older_folder(|_, _| {});
    deployment.nodes[3 - restored - leader].kill();
    deployment.nodes[restored].start();
    let named = format!("older copy of their folder ({})", deployment.nodes[restored].address());
    until("the leader names the node", || {
        deployment.nodes[leader].field("ha", "ha_outage_cause").contains(&named)
    });
    deployment.nodes[leader].client().run("CLUSTER FAILOVER TAKEOVER");
    deployment.wait_ready();
    until("it has the entry again", || has_later_user(&deployment.nodes[restored]));
}

/// All nodes stop, and two start from older files. The third returns at once, or after either history has become the longer one.
#[test]
fn two_histories_never_form_one_deployment() {
    for seed in redoubt_effort::seeds(3) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut all, copies) = (TestDeployment::start(3, &[("ha-node-timeout", "1000")]), TestDir::empty());
        let add_users = |node: &TestNode, name: &str, count: usize| {
            for line in (0..count).map(|number| format!("ACL SETUSER {name}{number} on")) {
                until(&line, || node.ask(&line).is_some_and(|reply| !reply.is_error()));
            }
        };
        let files = [0, 1].map(|at| (all.nodes[at].dir.join("raft.redb"), copies.0.join(at.to_string())));
        all.nodes.iter_mut().for_each(TestNode::kill);
        files.iter().for_each(|(file, copy)| _ = fs::copy(file, copy).unwrap());
        start(&mut all);
        let forgotten = rng.usize(2..30);
        let other = [0, rng.usize(1..forgotten), forgotten + rng.usize(..20)][seed as usize % 3];
        println!("{forgotten} changes are forgotten, and {other} others are made");
        add_users(&all.nodes[2], "later", forgotten);
        all.nodes.iter_mut().for_each(TestNode::kill);
        files.iter().for_each(|(file, copy)| _ = fs::copy(copy, file).unwrap());
        all.nodes[..2].iter_mut().for_each(TestNode::start);
        add_users(&all.nodes[0], "other", other);
        all.nodes[2].start();
        add_users(&all.nodes[0], "last", 1);
        let users =
            |node: &TestNode| node.ask("ACL USERS").map(|users| users.to_string()).unwrap_or_default();
        let agree = |all: &TestDeployment| all.nodes.iter().all(|node| users(node) == users(&all.nodes[0]));
        until("the nodes agree, or the third is kept out", || {
            agree(&all) || all.nodes[2].field("ha", "ha_outage_cause").contains("different histories")
        });
        if !agree(&all) {
            assert!(has_later_user(&all.nodes[2]) && !users(&all.nodes[2]).contains("last"));
            all.nodes[2].kill();
            all.nodes[2].empty();
            all.nodes[2].start();
            until("the new node has the majority's users", || agree(&all));
        }
        all.wait_ready();
    }
}

/// A replica waits a second for its disk, and then acknowledges what it has. The rest must follow as soon as it is synced.
#[test]
fn a_long_sync_of_the_replicas_is_no_failure_of_the_primary() {
    let Some(systems) = (0..3).map(|_| SlowSystem::new()).collect::<Option<Vec<_>>>() else { return };
    let settings = [
        ("ha-node-timeout", "500"),
        ("appendonly", "yes"),
        ("appendfsync", "always"),
        ("min-replicas-to-write", "2"),
    ];
    let mut deployment = TestDeployment::new(3, &settings);
    for (node, system) in deployment.nodes.iter_mut().zip(&systems) {
        system.install(node);
        node.start();
    }
    let replies = [1050, 1200, 2100].map(|sync_ms| {
        let primary = deployment.wait_ready();
        (1..3).for_each(|step| systems[(primary + step) % 3].delay(sync_ms, 0));
        let reply = deployment.nodes[primary].client().try_call(&["INCR", "n"]);
        systems.iter().for_each(|system| system.delay(0, 0));
        let is_blamed = deployment.nodes.iter().any(|node| node.log().contains("has reached no replica"));
        assert!(!is_blamed, "with syncs of {sync_ms} ms");
        reply
    });
    // On a busy machine a failover for another cause may end a call.
    assert!(
        replies.iter().flatten().any(|reply| !reply.is_error()),
        "no write was acknowledged: {replies:?}"
    );
}
