//! One fault at a time, on a deployment under load: what was acknowledged stays, and writes go on.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::history::RequestOutcome;
use redoubt_e2e::outage::NodeOutage;
use redoubt_e2e::scenario::{others_go_on, under_load};
use redoubt_e2e::torture::{PrimaryFailure, SurvivorShape, SurvivorsPlan, judge, run_survivors};
use redoubt_e2e::{ClientLoad, ClientTarget, E2eDeployment, E2eOptions, LoadOptions};
use redoubt_tests::TestClient;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::our_program;
use std::time::{Duration, Instant};

const CALL: Duration = Duration::from_secs(2);

fn start(options: &E2eOptions) -> Option<E2eDeployment> {
    E2eDeployment::start(options).expect("a deployment starts")
}

#[test]
fn the_primary_is_killed() {
    under_load(&E2eOptions::default(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.nodes[primary].kill();
        others_go_on(deployment, load, primary);
    });
}

#[test]
fn clients_of_a_replica_and_a_witness_get_each_true_reply_when_the_primary_is_killed() {
    // A busy machine must not cause a second failure.
    let options = E2eOptions::default().with("ha-node-timeout", "1000");
    let failures = vec![PrimaryFailure::Outage(NodeOutage::Kill)];
    let plan = SurvivorsPlan { options, shape: SurvivorShape::Witness, failures, seed: 1 };
    println!("{}", run_survivors(&plan).unwrap_or_else(|error| panic!("{error:#}")));
}

#[test]
fn a_replica_is_killed() {
    under_load(&E2eOptions::default(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.nodes[(primary + 1) % 3].kill();
        load.wait_acked(200, PATIENCE).expect("writes go on with the other replica");
    });
}

/// The one that was stopped acknowledges nothing that was sent to it in the meantime, and nothing later.
#[test]
fn the_primary_sleeps_and_wakes() {
    // Replicas of such a deployment answer reads from what they have: only writes are judged.
    let load = LoadOptions { plain: true, ..LoadOptions::default() };
    under_load(&E2eOptions::default().with("ha-route", "off"), &load, |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.nodes[primary].signal("STOP");
        others_go_on(deployment, load, primary);
        let address = deployment.nodes[primary].address();
        let mut late: Vec<TestClient> =
            (0..20).map(|_| TestClient::connect_within(address, CALL).expect("accepted")).collect();
        for link in &mut late {
            link.send(&["SET", "e2e:zombie", "1"]).expect("sent");
        }
        std::thread::sleep(Duration::from_secs(2));
        deployment.nodes[primary].signal("CONT");
        for link in &mut late {
            // Closing is an answer too.
            if let Ok(reply) = link.read_unless(CALL, || false) {
                assert!(reply.is_error(), "the zombie says {reply}");
            }
        }
    });
}

/// Data threads that hang for too long are a dead node: what they were told in time to do is not answered when they wake.
#[test]
fn the_primarys_data_threads_hang() {
    let load = LoadOptions { plain: true, ..LoadOptions::default() };
    let options = E2eOptions::default()
        .with("ha-route", "off")
        .with("enable-debug-command", "yes")
        .with("ha-stall-timeout", "1500");
    under_load(&options, &load, |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let begun = Instant::now();
        let hung = deployment.hang(primary, Duration::from_secs(6)).expect("it hangs");
        others_go_on(deployment, load, primary);
        assert!(begun.elapsed() < Duration::from_secs(6), "not before it woke: {:?}", begun.elapsed());
        let leads = deployment.primary().and_then(|node| deployment.facts(node)).expect("facts");
        assert!(leads.get("ha_last_cause").starts_with("data threads hung"), "{leads}");
        // The first is the command that slept: it wrote nothing.
        for mut link in hung.into_iter().skip(1) {
            if let Ok(reply) = link.read_unless(Duration::from_secs(10), || false) {
                assert!(reply.is_error(), "the zombie says {reply}");
            }
        }
    });
}

#[test]
fn a_slow_command_is_no_failure() {
    // Longer than writes wait for a replica that lags.
    let options = E2eOptions::default().with("enable-debug-command", "yes").with("ha-stall-timeout", "6000");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let epoch = deployment.facts(primary).expect("facts").epoch();
        for node in 0..3 {
            let slow = deployment.hang(node, Duration::from_millis(2500)).expect("it is slow");
            for mut link in slow {
                let reply = link.read_unless(PATIENCE, || false).expect("it is answered in the end");
                assert!(!reply.is_error(), "{reply}");
            }
            load.wait_acked(50, PATIENCE).expect("writes go on");
        }
        let facts = deployment.facts(primary).expect("facts");
        assert!(facts.is_serving() && facts.epoch() == epoch, "{facts}");
    });
}

#[test]
fn a_rolling_restart() {
    under_load(&E2eOptions::default(), &LoadOptions::default(), |deployment, load| {
        for node in 0..3 {
            deployment.nodes[node].signal("TERM");
            deployment.nodes[node].wait_exit(PATIENCE).expect("it ends");
            load.wait_acked(50, PATIENCE).expect("writes go on");
            deployment.start_node(node);
            deployment.wait_ready().expect("it is back in sync");
        }
    });
}

/// A majority, then all of them, in different orders; everything is on the disks.
#[test]
fn restarts_with_disks() {
    under_load(&E2eOptions::default().durable(), &LoadOptions::default(), |deployment, load| {
        let orders = [&[0, 1][..], &[0, 2, 1], &[2, 1, 0]];
        for order in orders {
            for &node in order {
                deployment.nodes[node].kill();
            }
            for &node in order.iter().rev() {
                deployment.start_node(node);
            }
            deployment.wait_ready().expect("all come back");
            load.wait_acked(50, PATIENCE).expect("writes go on");
        }
        for node in &mut deployment.nodes[..3] {
            node.kill();
        }
        for node in [1, 0, 2] {
            deployment.start_node(node);
            std::thread::sleep(Duration::from_millis(500));
        }
    });
}

/// Memory is the only place data is; one restart at a time loses nothing.
#[test]
fn restarts_without_disks_one_by_one() {
    under_load(&E2eOptions::default(), &LoadOptions::default(), |deployment, load| {
        for _ in 0..2 {
            let primary = deployment.wait_primary().expect("a primary");
            deployment.nodes[primary].kill();
            // At once: it is back before anybody missed it, and empty.
            deployment.start_node(primary);
            deployment.wait_ready().expect("all are back in sync");
            load.wait_acked(50, PATIENCE).expect("writes go on");
        }
    });
}

/// With its disk it loses who it was: it comes back as somebody new, and takes what there is.
#[test]
fn a_disk_is_lost() {
    under_load(&E2eOptions::default().durable(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let id = deployment.facts(primary).expect("facts").node().to_owned();
        deployment.nodes[primary].kill();
        deployment.nodes[primary].empty();
        deployment.start_node(primary);
        others_go_on(deployment, load, primary);
        deployment.wait_ready().expect("it is in sync again");
        let facts = deployment.facts(primary).expect("facts");
        assert!(facts.node() != id && facts.get("ha_role") == "replica", "{facts}");
    });
}

/// All memory is gone: that is said, and all go on from the same.
#[test]
fn everything_is_lost() {
    let Some(mut deployment) = start(&E2eOptions::default()) else { return };
    let mut link =
        TestClient::connect_within(deployment.nodes[deployment.primary().unwrap()].address(), CALL).unwrap();
    assert!(!link.call_within(&["SET", "e2e:gone", "1"], CALL).unwrap().is_error());
    for node in &mut deployment.nodes[..3] {
        node.kill();
    }
    for node in 0..3 {
        deployment.start_node(node);
    }
    let primary = deployment.wait_ready().expect("they go on");
    let facts = deployment.facts(primary).unwrap();
    assert_eq!(facts.number("ha_recoveries"), 1, "{facts}");
    let logs: String = deployment.nodes.iter().map(TestNode::log).collect();
    assert!(logs.contains("All nodes with the newest data have restarted"), "{}", deployment.state());
}

/// All restart; those with files have data, one has lost its own: it does not lead over fuller ones, in whatever order
/// they come.
#[test]
fn the_empty_never_lead() {
    for empty in 0..2 {
        let Some(mut deployment) = start(&E2eOptions::default().durable()) else { return };
        let primary = deployment.wait_ready().unwrap();
        let mut link = TestClient::connect_within(deployment.nodes[primary].address(), CALL).unwrap();
        for value in 0..200 {
            let reply = link.call_within(&["RPUSH", "e2e:kept", &value.to_string()], CALL).unwrap();
            assert!(!reply.is_error(), "{reply}");
        }
        for node in &mut deployment.nodes[..3] {
            node.kill();
        }
        let victim = (primary + empty) % 3;
        let files = std::fs::read_dir(deployment.nodes[victim].dir.join("appendonlydir")).unwrap();
        files.for_each(|file| std::fs::remove_file(file.unwrap().path()).unwrap());
        for node in [victim, (victim + 1) % 3, (victim + 2) % 3] {
            deployment.start_node(node);
        }
        let primary = deployment.wait_ready().expect("they go on");
        let mut link = TestClient::connect_within(deployment.nodes[primary].address(), CALL).unwrap();
        assert_eq!(
            link.call_within(&["LLEN", "e2e:kept"], CALL).unwrap().int(),
            200,
            "{}",
            deployment.state()
        );
    }
}

/// Two of three are gone: every write is refused without a wait for a primary, and the deployment heals by itself.
#[test]
fn no_majority() {
    let options = LoadOptions { clients: vec![ClientTarget::Any; 4], ..LoadOptions::default() };
    under_load(&E2eOptions::default().durable(), &options, |deployment, _| {
        let primary = deployment.primary().expect("a primary");
        let others = [(primary + 1) % 3, (primary + 2) % 3];
        for node in others {
            deployment.nodes[node].kill();
        }
        let address = deployment.nodes[primary].address();
        let write = || {
            let mut link = TestClient::connect_within(address, CALL).expect("it listens");
            link.call_within(&["SET", "e2e:x", "1"], CALL)
        };
        let refused = |_: &E2eDeployment| write().is_ok_and(|reply| reply.is_error()).then_some(());
        deployment.until("writes are refused", Duration::from_secs(10), refused).expect("refused");
        for _ in 0..20 {
            let reply = write().expect("an answer");
            assert!(reply.is_error() && !reply.text().contains("in time"), "{reply}");
        }
        for node in others {
            deployment.start_node(node);
        }
    });
}

/// Clients of the remaining nodes do not notice a planned handover.
#[test]
fn plain_clients_do_not_notice_a_handover() {
    let Some(mut deployment) = start(&E2eOptions::default()) else { return };
    let primary = deployment.wait_ready().unwrap();
    let others = [(primary + 1) % 3, (primary + 2) % 3].map(ClientTarget::Only);
    let clients = LoadOptions { clients: others.repeat(3), probes: false, ..LoadOptions::default() };
    let load = ClientLoad::start(&deployment.addresses(), &clients);
    load.wait_acked(200, PATIENCE).expect("writes flow through any node");
    deployment.nodes[primary].signal("TERM");
    deployment.nodes[primary].wait_exit(PATIENCE).unwrap();
    load.wait_acked(200, PATIENCE).expect("writes go on");
    let mut history = load.finish();
    // What is under way when the load ends has no answer.
    history.records.retain(|record| record.note.as_deref() != Some("given up"));
    let failed: Vec<_> =
        history.records.iter().filter(|record| record.outcome != RequestOutcome::Acked).collect();
    assert!(failed.is_empty(), "{} requests failed: {:?}", failed.len(), &failed[..failed.len().min(5)]);
    deployment.start_node(primary);
    let wrong = judge(&mut deployment, &history).unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Clients that wait at the primary through another node take two descriptors there. However many there are, the nodes have
/// some left for each other.
#[test]
fn waiting_clients_leave_the_nodes_their_files() {
    let dir = std::env::temp_dir().join(format!("redoubt-durability-{}", std::process::id()));
    std::fs::create_dir_all(&dir).expect("a folder");
    let program = dir.join("server");
    let real = our_program();
    let script = format!("#!/bin/sh\nulimit -n 300\nexec {} \"$@\"\n", real.display());
    std::fs::write(&program, script).expect("written");
    let permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&program, permissions).expect("it may be run");
    let options = E2eOptions { program: Some(program), ..E2eOptions::default() };
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let crowded = deployment.nodes[(primary + 1) % 3].address();
        let mut crowd = Vec::new();
        for number in 0..180 {
            let mut link = TestClient::connect_within(crowded, CALL).expect("accepted");
            // Those for whom there is no room are told so.
            let _ = link.send(&["BLPOP", &format!("e2e:none:{number}"), "0"]);
            crowd.push(link);
        }
        deployment.nodes[primary].kill();
        others_go_on(deployment, load, primary);
        deployment.start_node(primary);
        deployment.wait_ready().expect("all find each other again");
        drop(crowd);
    });
    std::fs::remove_dir_all(&dir).expect("removed");
}
