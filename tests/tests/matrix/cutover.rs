//! `redoubt-server migrate` switches to the new server while the old one has admitted a write and not yet committed it.

use super::cell::Stage;
use super::event::Event;
use super::hook::{Hold, within};
use super::site::{Site, Topology};
use redoubt_tests::moving::{command, url};
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::PORT;
use redoubt_tests::wait::field;
use redoubt_tests::{TestReply, TestServer};
use std::process::Child;
use std::time::Duration;

/// The time in which the move would end if it did not wait for the write.
const MOVE_TIME: Duration = Duration::from_secs(2);

/// Runs a move. `hold` gets the old server and functions that start the move and send an INCR, and returns the held INCR.
fn move_with_held_write(hold: impl FnOnce(&TestNode, &mut dyn FnMut(), &mut dyn FnMut()) -> Hold) {
    let site = Site::start(Topology::Pair, Event::Pause);
    if !site.has_hook() {
        return;
    }
    let (old, new) = (&site.nodes()[0], TestServer::ours(&[]));
    let (from, to) = (format!("redis://{}:{PORT}", old.ip), url(&new));
    let (mut writer, mut moving) = (old.client(), None::<Child>);
    let held = hold(
        old,
        &mut || moving = command(&["--from", &from, "--to", &to, "--cutover", "auto"]).spawn().ok(),
        &mut || writer.send(&["INCR", "counter"]).unwrap(),
    );
    let mut moving = moving.expect("the move has started");
    within(MOVE_TIME, || !field(&new, "replication", "master_replid2").trim_matches('0').is_empty());
    drop(held);
    assert_eq!(writer.read().unwrap(), TestReply::Int(1));
    assert!(moving.wait().unwrap().success());
    assert_eq!(new.client().run("GET counter").text(), "1", "the acknowledged write is on the new server");
}

#[test]
fn a_write_admitted_before_the_pause_reaches_the_new_server() {
    move_with_held_write(|old, start, write| {
        let pause = Hold::next(old, Stage::Admitted, "client|pause", start);
        let held = Hold::next(old, Stage::Admitted, "incr", write);
        drop(pause);
        held
    });
}

#[test]
fn a_write_admitted_between_the_end_of_the_pause_and_the_fence_reaches_the_new_server() {
    move_with_held_write(|old, start, write| {
        let pause = Hold::next(old, Stage::Admitted, "client|pause", start);
        let fence = Hold::next(old, Stage::Admitted, "config|set", || drop(pause));
        old.client().run("CLIENT UNPAUSE");
        let held = Hold::next(old, Stage::Admitted, "incr", write);
        drop(fence);
        held
    });
}
