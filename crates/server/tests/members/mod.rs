//! Replication in a deployment: epochs, acknowledgements, full syncs that are agreed on, places that outlive a process.

mod common;
mod generated;
mod restarts;

use crate::common::{config_of, connect, eventually};
use common::{MemberNode, join, pair, text};
use redoubt_ha::{Epoch, ShardPosition};
use redoubt_tests::{TestClient, TestReply};
use std::time::{Duration, Instant};

#[test]
fn a_node_that_was_told_nothing_takes_no_writes() {
    let node = MemberNode::new(1, &[]);
    assert!(node.line("SET k v").contains("READONLY"));
    assert_eq!(node.position(), Some(ShardPosition::default()));
    assert!(node.line("REPLICAOF 127.0.0.1 1").contains("ERR REPLICAOF not allowed"));
    assert!(node.line("PSYNC ? -1").contains("NOMASTERLINK"));
    node.lead(1);
    assert_eq!(node.line("SET k v"), "OK");
    assert_eq!(node.position(), Some(ShardPosition { epoch: Epoch(1), offset: node.end() }));
    node.rest();
    assert!(node.line("SET k v").contains("READONLY"));
}

#[test]
fn no_replica_resumes_with_the_old_id_during_a_promotion() {
    let node = MemberNode::new(1, &[]);
    let id = || redoubt_tests::wait::info_field(&mut node.client(), "replication", "master_replid");
    node.lead(1);
    node.rest();
    let (shared, psync) = (node.server.shared(), format!("PSYNC {} {}", id(), node.end() + 1));
    let resume = || {
        let mut replica = node.client();
        replica.run("REPLCONF capa psync2");
        text(replica.line(&psync))
    };
    // The promotion needs the partitions to change the id.
    let early = std::thread::scope(|scope| {
        shared.while_all_held(|_| {
            scope.spawn(|| node.lead(2));
            eventually("the role has changed", || !shared.replication.has_no_stream(true));
            resume()
        })
    });
    assert!(early.contains("NOMASTERLINK"), "{early}");
    assert_eq!(resume(), format!("CONTINUE {}", id()));
}

#[test]
fn everything_is_sent_only_when_that_was_agreed_on() {
    let (primary, mut follower) = (MemberNode::new(1, &[]), MemberNode::new(2, &[]));
    primary.lead(3);
    primary.line("SET k v");
    follower.follow(&primary, 3);
    eventually("a full sync is needed", || follower.resyncs() == [3]);
    // Nothing happens meanwhile.
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(follower.resyncs(), [3]);
    assert_eq!(primary.acked(follower.me, 3), None);
    assert_eq!(follower.position(), Some(ShardPosition::default()));
    let before = follower.me;
    follower.new_life();
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!(primary.line("INFO replication").matches("slave0").count(), 0);
    follower.server.shared().replication.allow_replacement();
    primary.await_ack(&follower, 3);
    assert_eq!(primary.acked(before, 3), None);
    assert_eq!(follower.position(), primary.position());
    assert_eq!(follower.line("GET k"), "v");
    assert!(follower.line("SET k w").contains("READONLY"));
}

#[test]
fn each_piece_is_acknowledged_at_once() {
    let (primary, follower) = pair(&[]);
    let mut client = primary.client();
    let mut times = Vec::new();
    for number in 0..200 {
        client.call(&["SET", "k", &number.to_string()]);
        let (end, began) = (primary.end(), Instant::now());
        eventually("the follower acknowledges", || primary.acked(follower.me, 1) >= Some(end));
        times.push(began.elapsed());
    }
    // It would be a second if it were left to the clock. The machine may be busy now and then.
    times.sort_unstable();
    let middle = times[times.len() / 2];
    assert!(middle < Duration::from_millis(250), "{middle:?}");
    assert_eq!(follower.position(), primary.position());
}

#[test]
fn strangers_are_refused_by_both_sides() {
    let (primary, mut follower) = pair(&[]);
    let refused = |follower: &MemberNode, epoch: u64| {
        follower.follow(&primary, epoch);
        std::thread::sleep(Duration::from_millis(200));
        assert_eq!(primary.acked(follower.me, epoch), None);
        assert_eq!(primary.line("INFO replication").matches("slave0").count(), 0);
    };
    follower.new_life();
    refused(&follower, 2);
    follower.cluster = 1;
    refused(&follower, 1);
    follower.cluster = primary.cluster;
    primary.rest();
    refused(&follower, 1);
    primary.lead(2);
    follower.follow(&primary, 2);
    primary.await_ack(&follower, 2);
    assert_eq!(follower.resyncs().len(), 1, "it can go on from where it was");
    // One that leads nothing of ours, and one that knows nothing of deployments.
    let plain = redoubt_server::Server::builder()
        .config(config_of(&[&[("port", "0")]]))
        .start()
        .expect("a free port");
    let mut client = connect(&plain);
    let line = format!("REPLCONF redoubt 1 member {:x} 0 2 2 1", primary.cluster);
    assert!(text(client.line(&line)).contains("Unrecognized REPLCONF option"));
    let mut client = primary.client();
    assert!(matches!(client.line(&line), TestReply::Status(text) if text.starts_with(b"MEMBER ")));
    assert!(text(client.line("REPLCONF redoubt 1 member 1 0 2 2 1")).contains("another deployment"));
    assert!(primary.line("REPLCONF redoubt 1 member x 0 2 2 1").contains("syntax"));
}

#[test]
fn after_a_failover_those_go_on_who_have_nothing_more() {
    let (old, second) = pair(&[]);
    let mut third = MemberNode::new(3, &[]);
    join(&mut third, &old, 1);
    old.line("SET shared yes");
    old.await_ack(&second, 1);
    old.await_ack(&third, 1);
    // The followers hear nothing of this.
    second.rest();
    third.rest();
    old.line("SET lost yes");
    third.lead(2);
    second.follow(&third, 2);
    third.await_ack(&second, 2);
    assert_eq!(second.resyncs().len(), 1, "only the one it began with");
    assert_eq!(second.position(), third.position());
    assert_eq!(third.position().map(|position| position.epoch), Some(Epoch(2)));
    // The old primary has a write that nobody has: it does not keep it, and does not throw anything away by itself.
    let mut old = old;
    old.follow(&third, 2);
    eventually("a full sync is needed", || old.resyncs() == [2]);
    assert_eq!(old.line("GET lost"), "yes");
    old.start_over();
    third.await_ack(&old, 2);
    assert_eq!(old.line("GET lost"), "(nil)");
    third.line("SET k v");
    for node in [&second, &old] {
        third.await_ack(node, 2);
        assert_eq!(node.digest(), third.digest());
    }
}

#[test]
fn a_new_life_acknowledges_nothing() {
    let (primary, mut follower) = pair(&[]);
    let before = follower.me;
    follower.new_life();
    let acked = primary.acked(before, 1);
    primary.line("SET k v");
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!((primary.acked(before, 1), primary.acked(follower.me, 1)), (acked, None));
    // Another primary may go on from what it has.
    primary.lead(2);
    follower.follow(&primary, 2);
    primary.await_ack(&follower, 2);
    assert_eq!(follower.resyncs().len(), 1);
}

#[test]
fn the_position_of_a_full_sync_is_reported_only_with_all_its_data() {
    let (primary, mut follower) = (MemberNode::new(1, &[]), MemberNode::new(2, &[]));
    primary.lead(1);
    primary.line("DEBUG POPULATE 20000 k 1000");
    follower.follow(&primary, 1);
    eventually("a full sync is needed", || follower.resyncs() == [1]);
    let before = follower.position();
    follower.start_over();
    eventually("it arrives", || {
        let position = follower.position();
        assert!([None, before, primary.position()].contains(&position), "{position:?}");
        position == primary.position()
    });
    assert_eq!(follower.line("DBSIZE"), "20000");
}

/// Clients go on writing while their server loses its role: what was let in is in the log before the call returns, and
/// replies that nobody has confirmed never leave.
#[test]
fn writes_end_before_another_is_followed() {
    let (first, mut second) = pair(&[("io-threads", "2")]);
    let (mut first, mut epoch) = (first, 1);
    for round in 0..6 {
        let stop = std::sync::atomic::AtomicBool::new(false);
        let address = first.server.addresses()[0];
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let stop = &stop;
                scope.spawn(move || {
                    let mut client = TestClient::connect(address).expect("the server listens");
                    while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                        for number in 0..16 {
                            let key = format!("k{writer}:{number}");
                            if client.send(&["SET", &key, &round.to_string()]).is_err() {
                                return;
                            }
                        }
                        if (0..16).any(|_| client.read().is_err()) {
                            return;
                        }
                    }
                });
            }
            eventually("writes run", || first.end() > 20_000);
            epoch += 1;
            second.rest();
            first.rest();
            let closed = MemberNode::new(100 + round, &[]);
            first.follow(&closed, epoch);
            let end = first.end();
            std::thread::sleep(Duration::from_millis(30));
            assert_eq!(first.end(), end, "a write came late");
            stop.store(true, std::sync::atomic::Ordering::Relaxed);
        });
        // The one with the longer log leads, as is the rule: the other goes on from where it was.
        first.lead(epoch + 1);
        epoch += 1;
        second.follow(&first, epoch);
        first.await_ack(&second, epoch);
        assert_eq!(second.resyncs().len(), 1);
        assert_eq!(second.digest(), first.digest());
        std::mem::swap(&mut first, &mut second);
        epoch += 1;
        first.lead(epoch);
        second.follow(&first, epoch);
        first.await_ack(&second, epoch);
        assert!(second.resyncs().len() <= 1);
        std::mem::swap(&mut first, &mut second);
        epoch += 1;
        first.lead(epoch);
        second.follow(&first, epoch);
        first.await_ack(&second, epoch);
    }
}

#[test]
fn replies_are_held_until_a_copy_has_what_they_tell() {
    let (primary, follower) = pair(&[]);
    let log = &primary.server.shared().log;
    let hold = log.hold();
    let mut client = primary.client();
    client.send(&["SET", "k", "v"]).expect("an open connection");
    assert!(!client.has_data(Duration::from_millis(50)).expect("an open connection"));
    primary.await_ack(&follower, 1);
    hold.release(primary.end());
    assert_eq!(client.read().expect("a reply"), TestReply::Status("OK".into()));
    // A primary that is none any more does not confirm what it has done last.
    follower.rest();
    client.send(&["SET", "k", "w"]).expect("an open connection");
    assert!(!client.has_data(Duration::from_millis(50)).expect("an open connection"));
    log.void();
    primary.rest();
    drop(hold);
    client.expect_close();
}

/// A client learns that its write may be lost, instead of waiting for replicas that never answer.
#[test]
fn held_replies_end_in_an_error_when_no_copy_confirms() {
    let (primary, follower) = pair(&[]);
    let log = &primary.server.shared().log;
    let hold = log.hold();
    follower.rest();
    let mut client = primary.client();
    client.send(&["SET", "k", "v"]).expect("an open connection");
    assert!(!client.has_data(Duration::from_millis(50)).expect("an open connection"));
    log.give_up_after(0);
    let reply = client.read().expect("a reply");
    assert!(matches!(&reply, TestReply::Error(text) if text.starts_with("NOREPLICAS ")), "{reply:?}");
    client.expect_close();
    drop(hold);
}

/// A replica that knows nothing of deployments is fed all the same, and counts for nothing.
#[test]
fn plain_replicas_are_fed_too() {
    let (primary, follower) = pair(&[]);
    let config =
        config_of(&[&[("port", "0"), ("save", ""), ("replicaof", &format!("127.0.0.1 {}", primary.port()))]]);
    let plain = redoubt_server::Server::builder().config(config).start().expect("a free port");
    let mut client = connect(&plain);
    primary.line("SET k v");
    eventually("it follows", || text(client.line("GET k")) == "v");
    primary.await_ack(&follower, 1);
    let acks = primary.acked(follower.me, 1);
    assert!(acks.is_some());
    primary.lead(2);
    primary.line("SET k w");
    eventually("it comes again", || text(client.line("GET k")) == "w");
}

/// A node takes every database that its primary has, whatever its own setting says, and keeps it through a restart and as the
/// primary.
#[test]
fn a_replica_has_the_databases_of_its_primary() {
    let log = [("appendonly", "yes"), ("appendfsync", "always")];
    let (primary, mut follower) = (MemberNode::new(1, &[("databases", "32")]), MemberNode::new(2, &log));
    primary.lead(1);
    primary.client().line("SELECT 25");
    let mut client = primary.client();
    client.line("SELECT 30");
    client.line("SET early v");
    join(&mut follower, &primary, 1);
    eventually("its file is begun", || {
        follower.line("INFO persistence").contains("aof_rewrite_in_progress:0")
    });
    for line in ["SET k v", "SELECT 20", "SET k other", "MOVE k 21", "SWAPDB 21 0"] {
        client.line(line);
    }
    primary.await_ack(&follower, 1);
    assert_eq!(follower.digest(), primary.digest());
    let incarnation = follower.me.incarnation.0 + 1;
    follower = MemberNode::on(follower.stop(), 2, incarnation, &log);
    follower.follow(&primary, 1);
    primary.await_ack(&follower, 1);
    assert_eq!((follower.resyncs(), follower.digest()), (vec![], primary.digest()));
    follower.lead(2);
    let mut client = follower.client();
    assert_eq!(text(client.line("SELECT 30")), "OK");
    assert_eq!(text(client.line("GET early")), "v");
    assert!(text(client.line("SELECT 40")).contains("out of range"));
}
