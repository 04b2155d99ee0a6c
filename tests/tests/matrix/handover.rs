//! A thread of a slot's former owner stands still during the handover, and goes on when the slot has moved.

use super::cell::Stage;
use super::event::Event;
use super::hook::{Hold, can_hold_calls};
use super::site::{Site, Topology, first_slot, tags};
use redoubt_tests::TestReply;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;

#[test]
fn a_write_that_is_routed_during_a_handover_reaches_the_new_owner() {
    let site = Site::start(Topology::Cluster, Event::Pause);
    if !site.has_hook() {
        return;
    }
    let primary = site.reset();
    let other = site.primaries(primary).into_iter().find(|node| *node != primary).unwrap();
    let (source, target) = (&site.nodes()[primary], &site.nodes()[other]);
    let (key, id) = (tags().next().unwrap(), target.client().run("CLUSTER MYID").text());
    let (mut writer, mut operator) = (source.client(), source.client());

    let handover = Hold::next(source, Stage::Locked, "handover", || {
        operator.run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {0} {0} NODE {id}", first_slot()));
    });
    let routing = Hold::next(source, Stage::Admitted, "route", || writer.send(&["INCR", &key]).unwrap());
    drop(handover);
    until("the slot has moved", || source.log().contains("bytes have moved to"));
    drop(routing);

    assert_eq!(writer.read().unwrap(), TestReply::Int(1));
    assert_eq!(target.client().call(&["EXISTS", &key]), TestReply::Int(1), "the acknowledged write is lost");
}

/// The first owner proposes the move until it sees the outcome. If the slot were back by then, it would move without its keys.
#[test]
fn a_slot_that_comes_back_before_its_first_owner_has_seen_it_leave_keeps_its_writes() {
    let options =
        [("enable-debug-command", "yes"), ("ha-route", "forward"), ("cluster-auto-rebalance", "no")];
    let cluster = TestDeployment::start_cluster(3, 0, &options);
    let owner = cluster.primary_of(first_slot());
    let [first, second, third] = [0, 1, 2].map(|step| &cluster.nodes[(owner + step) % 3]);
    if !can_hold_calls(first) {
        return;
    }
    let start = |from: &TestNode, to: &TestNode| {
        let id = to.client().run("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {0} {0} NODE {id}", first_slot());
        until("the node has the slot, and moves it", || !from.client().line(&line).is_error());
    };
    let wait_ended = |from: &TestNode| {
        until("the move has ended", || {
            ["bytes have moved to", "slots did not move"].iter().any(|end| from.log().contains(end))
        });
    };
    let key = tags().next().unwrap();

    let outcome = Hold::next(first, Stage::Committed, "handover", || start(first, second));
    start(second, third);
    wait_ended(second);
    assert_eq!(third.client().call(&["INCR", &key]), TestReply::Int(1));
    start(third, first);
    wait_ended(third);
    drop(outcome);
    wait_ended(first);

    assert_eq!(third.client().call(&["EXISTS", &key]), TestReply::Int(1), "the acknowledged write is lost");
}
