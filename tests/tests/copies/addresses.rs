//! An address is no identity: nodes that start in any order, each with the lowest free address, find every key.

use super::*;
use std::time::Duration;

/// A tag in each third of the slots, with its slot.
const TAGS: [(&str, i64); 3] = [("{b}", 3300), ("{c}", 7365), ("{a}", 15495)];
/// `ha-node-timeout`. A silent member is replaced after twenty of them.
const TIMEOUT_MS: u64 = 500;

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Three,
    Witness,
    Cluster,
}

/// The new node in a round of restarts.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Newcomer {
    Nobody,
    /// One member has lost its disk.
    Replacing,
    Added,
}

/// Prepares the founders, and one node more.
fn prepare(shape: Shape) -> TestDeployment {
    let founders = if shape == Shape::Cluster { 6 } else { 3 };
    let (timeout, expect) = (TIMEOUT_MS.to_string(), founders.to_string());
    let own = [("ha-node-timeout", &*timeout), ("ha-bootstrap-expect", &expect), ("io-threads", "1")];
    let mut all = TestDeployment::new(founders + 1, &[&own, ALWAYS].concat());
    let late = all.nodes[usize::from(founders)].address().to_string();
    for node in &mut all.nodes {
        node.set("ha-joining", &late);
        if shape == Shape::Cluster {
            node.set_all(&[("cluster-enabled", "yes"), ("cluster-shards", "3"), ("ha-route", "forward")]);
        }
    }
    all.nodes[2].set("ha-witness", if shape == Shape::Witness { "yes" } else { "no" });
    all
}

/// Waits until each node that runs is a member in good standing, and its shard's primary counts it as in sync.
fn await_members(all: &TestDeployment) {
    let running = || all.nodes.iter().filter(|node| node.is_running());
    until("all nodes are ready", || running().all(|node| node.field("ha", "ha_ready") == "1"));
    let copies = running().filter(|node| node.field("ha", "ha_role") != "witness").count();
    let in_sync = |node: &TestNode| node.field("ha", "ha_in_sync").parse::<usize>().unwrap_or(0);
    until("all copies are in sync", || {
        running().filter(|node| node.field("ha", "ha_serving") == "1").map(in_sync).sum::<usize>() == copies
    });
}

/// Checks that all keys have the number of the last round, and gives them that of this one.
fn count_up(node: &TestNode, round: i64) {
    let script =
        "local old = 0 for i = 1, 100 do old = old + (redis.call('GET', KEYS[1] .. i) or 0) end return old";
    let update = "for i = 1, 100 do redis.call('SET', KEYS[1] .. i, ARGV[1]) end";
    let answer = |call: &[&str]| {
        let reply = || TestClient::connect(node.address()).ok()?.try_call(call).ok();
        until_some("the script has run", || reply().filter(|reply| !reply.is_error()))
    };
    for (tag, slot) in TAGS {
        assert_eq!(answer(&["EVAL", script, "1", tag]).int(), 100 * round, "slot {slot}");
        answer(&["EVAL", update, "1", tag, &(round + 1).to_string()]);
    }
}

fn restart_shuffled(shape: Shape) {
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::varied(shape as u64));
    let mut all = prepare(shape);
    let late = all.nodes.len() - 1;
    all.nodes[..late].iter_mut().for_each(TestNode::start);
    await_members(&all);
    count_up(&all.nodes[0], 0);
    for (round, newcomer) in (1..).zip([Newcomer::Nobody, Newcomer::Replacing, Newcomer::Added]) {
        kill_all(&mut all);
        let mut order = Vec::from_iter(0..late + usize::from(newcomer == Newcomer::Added));
        rng.shuffle(&mut order);
        if newcomer == Newcomer::Replacing {
            all.nodes[order[rng.usize(..late)]].empty();
        }
        println!("{newcomer:?} is new, and the nodes start in the order {order:?}");
        all.deal_addresses(&order);
        for node in order {
            // The fault: long enough for the members so far to miss the others.
            std::thread::sleep(Duration::from_millis(rng.u64(..4 * TIMEOUT_MS)));
            all.nodes[node].start();
        }
        await_members(&all);
        count_up(&all.nodes[0], round);
        forget_the_dead(&all);
    }
}

/// Forgets a member whose disk is gone, as the operator does unless a new node has got its address.
fn forget_the_dead(all: &TestDeployment) {
    let running = Vec::from_iter(all.nodes.iter().map(|node| node.field("ha", "ha_node_id")));
    until("only the running nodes are members", || {
        let info = all.nodes[0].client().line("INFO ha").text();
        let members = info
            .lines()
            .filter(|line| line.contains("voter="))
            .filter_map(|line| line.split(['=', ',']).nth(1));
        let mut dead = members.filter(|id| !running.iter().any(|own| own == id));
        dead.next().map(|id| all.nodes[0].ask(&format!("CLUSTER FORGET {id}"))).is_none()
    });
    let votes = if all.nodes.len() > 4 { 5 } else { 3 };
    until("the votes are given out", || {
        all.nodes[0].client().line("INFO ha").text().matches("voter=1").count() >= votes
    });
}

#[test]
fn three_nodes_restart_with_shuffled_addresses() {
    restart_shuffled(Shape::Three);
}

#[test]
fn two_servers_and_a_witness_restart_with_shuffled_addresses() {
    restart_shuffled(Shape::Witness);
}

#[test]
fn a_cluster_restarts_with_shuffled_addresses() {
    restart_shuffled(Shape::Cluster);
}
