//! A call arrives while its slot is handed over, and its thread stands still until the slot has another owner.

use super::cell::Stage;
use super::event::Event;
use super::hook::Hold;
use super::site::{Site, Topology, first_slot, tags};
use redoubt_tests::TestReply;
use redoubt_tests::wait::until;

#[test]
fn a_write_that_is_routed_during_a_handover_reaches_the_new_owner() {
    let site = Site::start(Topology::Cluster, Event::Pause);
    if !site.has_hook() {
        return eprintln!("skipped: only a server with debug assertions can hold calls");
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
