//! Streams of data and the talk of the nodes are cut separately, under clients that wait for as long as it takes. What they
//! are told is true, and writes go on.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::network::PortGroup;
use redoubt_e2e::waiting::{WaitingWriters, missing};
use redoubt_e2e::{E2eDeployment, E2eOptions};
use redoubt_tests::TestClient;
use std::time::Duration;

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
