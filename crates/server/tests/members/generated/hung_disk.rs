//! A disk that hangs at each step of a rewrite in turn.

use super::node::{GeneratedNode, REPLY_LIMIT};
use super::traps::TrapPlace;
use redoubt_persistence::disk::faults::Disk;
use redoubt_tests::TestClient;
use redoubt_tests::wait::{field_in, until};

#[test]
fn no_step_of_a_rewrite_blocks_clients() {
    let settings = [("ha-enabled", "no"), ("appendonly", "yes"), ("appendfsync", "no"), ("save", "")];
    let mut node = GeneratedNode::new(redoubt_tests::ports::free_port(), Disk::new(1), &settings);
    node.start().unwrap();
    let mut client = TestClient::connect(node.address).unwrap();
    client.run("SET key value");
    for step in 0.. {
        node.traps.go_on_until(Some(TrapPlace::Change(step)));
        client.run("BGREWRITEAOF");
        let mut has_ended = || {
            let info = client.call_within(&["INFO"], REPLY_LIMIT);
            let info = info.unwrap_or_else(|error| panic!("{:?} blocks INFO: {error}", node.traps.held()));
            assert_eq!(client.run("GET key").text(), "value");
            field_in(&info.text(), "aof_rewrite_in_progress") == Some("0")
        };
        until("the rewrite hangs or ends", || node.traps.held().is_some() || has_ended());
        if has_ended() {
            assert!(step > 5, "a rewrite has only {step} steps");
            break;
        }
        node.traps.go_on_until(None);
        until("the rewrite ends", has_ended);
    }
}
