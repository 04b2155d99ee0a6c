//! A new shard gets the state outside the keys, however it comes to its slots.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::until;

const SCRIPT: &str = "return 1";
const SHA: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
const OPTIONS: &[(&str, &str)] = &[("cluster-node-timeout", "2000")];

/// Loads a library with one function of the same name, which returns `answer`.
pub(crate) fn load(node: &TestNode, name: &str, answer: &str) {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return '{answer}' end)");
    assert_eq!(node.client().call(&["FUNCTION", "LOAD", "REPLACE", &code]).text(), name);
}

fn call(node: &TestNode, name: &str) -> String {
    node.client().run(&format!("FCALL {name} 0")).text()
}

#[track_caller]
fn until_shows(node: &TestNode, line: &str, part: &str) {
    until(&format!("{line} shows {part}"), || {
        node.ask(line).is_some_and(|reply| !reply.is_error() && reply.to_string().contains(part))
    });
}

fn set_state(node: &TestNode) {
    load(node, "everywhere", "new");
    assert_eq!(node.client().call(&["SCRIPT", "LOAD", SCRIPT]).text(), SHA);
    node.client().run_all(&[
        "FT.CREATE books SCHEMA title TEXT",
        "FT.ALIASADD shelf books",
        "FT.SYNUPDATE books group novel story",
        "FT.DICTADD names tolkien",
        "ACL SETUSER reader on nopass +get",
        "CONFIG SET maxmemory-policy allkeys-lfu",
    ]);
}

/// Waits for all of `set_state` but the script. A search succeeds only if every shard has the agreed definitions.
fn check_state(node: &TestNode) {
    until_shows(node, "FCALL everywhere 0", "new");
    until_shows(node, "FT.SEARCH shelf *", "0");
    until_shows(node, "FT.SYNDUMP books", "story");
    until_shows(node, "FT.DICTDUMP names", "tolkien");
    until_shows(node, "ACL USERS", "reader");
    until_shows(node, "CONFIG GET maxmemory-policy", "allkeys-lfu");
}

fn add_slots(node: &TestNode, range: &str) {
    until("the node takes slots", || node.ask(&format!("CLUSTER ADDSLOTSRANGE {range}")) == Some(ok()));
}

fn meet(node: &TestNode, other: &TestNode) {
    node.client().run(&format!("CLUSTER MEET {} {}", other.ip, other.port));
}

#[test]
fn a_shard_that_starts_by_itself_has_the_state_also_after_a_failover() {
    let mut cluster = TestDeployment::start_part_of_cluster((2, 1), 2, OPTIONS);
    let old = cluster.leaders();
    set_state(&cluster.nodes[cluster.primary_of(0)]);
    cluster.nodes[4..].iter_mut().for_each(TestNode::start);
    until("all shards have their share", || {
        cluster.slot_counts().iter().filter(|count| count.abs_diff(16384 / 3) <= 2).count() == 3
    });
    cluster.wait_cluster();
    let slot = (0..16384).step_by(1000).find(|slot| !old.contains(&cluster.primary_of(*slot))).unwrap();
    let (primary, replica) = (cluster.primary_of(slot), cluster.replica_of(slot));
    assert_eq!(call(&cluster.nodes[primary], "everywhere"), "new");
    check_state(&cluster.nodes[primary]);
    cluster.nodes[replica].client().run("CLUSTER FAILOVER");
    until("the replica leads", || cluster.try_primary_of(slot) == Some(replica));
    check_state(&cluster.nodes[replica]);
    assert_eq!(cluster.nodes[replica].client().call(&["EVALSHA", SHA, "0"]).int(), 1);
}

#[test]
fn a_move_adds_libraries_and_replaces_them_only_on_a_shard_without_slots() {
    let cluster = TestDeployment::start_apart(2, OPTIONS);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    add_slots(source, "0 16383");
    set_state(source);
    meet(target, source);
    load(target, "everywhere", "stale");
    load(target, "own", "kept");
    move_slot(&cluster, 0, 1);
    assert_eq!([call(target, "everywhere"), call(target, "own")], ["new", "kept"]);
    assert_eq!(target.client().call(&["EVALSHA", SHA, "0"]).int(), 1);
    check_state(target);
    load(target, "everywhere", "newer");
    load(source, "later", "added");
    move_slot(&cluster, 1, 1);
    assert_eq!([call(target, "everywhere"), call(target, "later")], ["newer", "added"]);
}

fn move_slot(cluster: &TestDeployment, slot: i64, to: usize) {
    let id = cluster.nodes[to].client().line("CLUSTER MYID").text();
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
    until("the move begins", || cluster.nodes[1 - to].ask(&line) == Some(ok()));
    until("the slot has moved", || cluster.try_primary_of(slot) == Some(to));
}

#[test]
fn a_library_that_is_deleted_shard_by_shard_does_not_return_with_a_move() {
    let cluster = TestDeployment::start_apart(2, OPTIONS);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    add_slots(source, "0 16383");
    meet(target, source);
    move_slot(&cluster, 0, 1);
    for (slot, deletion) in (1..).zip(["FUNCTION DELETE doomed", "FUNCTION FLUSH"]) {
        cluster.nodes.iter().for_each(|node| load(node, "doomed", deletion));
        target.client().run(deletion);
        move_slot(&cluster, slot, 1);
        source.client().run(deletion);
        assert!(target.client().run("FUNCTION LIST").list().is_empty(), "{deletion}");
    }
}

#[test]
fn definitions_that_were_dropped_do_not_return_with_a_shard_that_had_no_slots() {
    let cluster = TestDeployment::start_apart(2, OPTIONS);
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    add_slots(first, "0 16383");
    meet(second, first);
    move_slot(&cluster, 0, 1);
    for by_move in [true, false] {
        set_state(first);
        let applied = || redoubt_tests::wait::number(first, "ha", "ha_raft_applied");
        let before = applied();
        move_slot(&cluster, 0, 0);
        until("the only shard has taken over the definitions", || applied() >= before + 2);
        first.client().run_all(&["FT.DROPINDEX books", "FT.DICTDEL names tolkien"]);
        if by_move {
            move_slot(&cluster, 0, 1);
        } else {
            first.client().run("CLUSTER DELSLOTS 0");
            add_slots(second, "0 0");
        }
        // A change makes the shards agree.
        until_shows(second, "FT.CREATE new SCHEMA title TEXT", "OK");
        first.client().run("FT.DROPINDEX new");
        for line in ["FT._LIST", "FT.DICTDUMP names"] {
            let reply = first.client().line(line).to_string();
            assert!(!reply.contains("books") && !reply.contains("tolkien"), "{by_move}: {reply}");
        }
    }
}

#[test]
fn shards_that_get_slots_without_a_move_have_the_state() {
    ["yes", "no"].into_iter().for_each(check_shards_without_a_move);
}

fn check_shards_without_a_move(full_coverage: &str) {
    let cluster = TestDeployment::start_apart(
        4,
        &[OPTIONS, &[("cluster-require-full-coverage", full_coverage)]].concat(),
    );
    let [first, adds, brings, claims] = &cluster.nodes[..] else { unreachable!("four were started") };
    add_slots(first, "0 16383");
    set_state(first);
    first.client().run("CLUSTER DELSLOTS 0 1 2");
    meet(adds, first);
    add_slots(adds, "0 0");
    assert_eq!(adds.client().run("FUNCTION LIST").list().len(), 1);
    add_slots(brings, "1 1");
    meet(brings, first);
    meet(claims, first);
    // As `redis-cli --cluster fix` does.
    claims.client().run_all(&["MULTI", "CLUSTER ADDSLOTS 2", "EXEC"]);
    cluster.nodes.iter().for_each(check_state);
}

#[test]
fn a_shard_that_restarts_without_its_data_has_the_state() {
    let mut cluster = TestDeployment::start_cluster(3, 0, &[("save", ""), ("appendonly", "no")]);
    cluster.nodes.iter().for_each(|node| load(node, "everywhere", "new"));
    set_state(&cluster.nodes[0]);
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    check_state(&cluster.nodes[2]);
}

#[test]
fn a_deleted_library_does_not_return_with_a_shard_that_had_no_slots() {
    let cluster = TestDeployment::start_cluster(3, 0, &[("cluster-auto-rebalance", "no")]);
    let (full, emptied) = (&cluster.nodes[cluster.primary_of(0)], &cluster.nodes[cluster.primary_of(16383)]);
    let give = |(low, high): (i64, i64), from: &TestNode, to: &TestNode, shards: usize| {
        let id = to.client().line("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {low} {high} NODE {id}");
        until("the move begins", || from.ask(&line) == Some(ok()));
        until("the slots have moved", || cluster.slot_counts().len() == shards);
    };
    for (slots, by_move) in [(cluster.range_of(16383), true), ((0, 0), false)] {
        for name in ["doomed", "kept"] {
            cluster.nodes.iter().for_each(|node| load(node, name, "old"));
        }
        give(slots, emptied, full, 2);
        let others = cluster.nodes.iter().filter(|node| node.address() != emptied.address());
        others.for_each(|node| drop(node.client().run("FUNCTION DELETE doomed")));
        if by_move {
            give((0, 0), full, emptied, 3);
        } else {
            until("the slot is free", || full.ask("CLUSTER DELSLOTS 0") == Some(ok()));
            add_slots(emptied, "0 0");
        }
        let left = emptied.client().run("FUNCTION LIST").to_string();
        assert!(left.contains("kept") && !left.contains("doomed"), "{by_move}: {left}");
    }
}

#[test]
fn a_library_that_is_deleted_shard_by_shard_does_not_return_after_a_failover_or_a_restart() {
    let mut cluster = TestDeployment::start_cluster(3, 1, &[("appendonly", "yes")]);
    let (primary, replica) = (cluster.primary_of(0), cluster.replica_of(0));
    cluster.leaders().iter().for_each(|node| load(&cluster.nodes[*node], "doomed", "old"));
    cluster.nodes[primary].client().run("FUNCTION DELETE doomed");
    // A node that has run the deletion, or finds it in its file, refuses the library for a while.
    for node in [primary, replica] {
        until("it rewrites", || {
            cluster.nodes[node].ask("BGREWRITEAOF").is_some_and(|reply| !reply.is_error())
        });
        redoubt_tests::wait::until_rewritten(&cluster.nodes[node]);
    }
    cluster.nodes[replica].stop();
    cluster.nodes[replica].start();
    cluster.wait_cluster();
    let stays_deleted = |node: &TestNode| {
        // A fetch would begin with the node's next tick.
        let uptime = || redoubt_tests::wait::number(node, "server", "uptime_in_seconds");
        let began = uptime();
        until("the node has led for a while", || uptime() >= began + 2);
        assert!(node.client().run("FUNCTION LIST").list().is_empty());
    };
    until("the handover begins", || cluster.nodes[replica].ask("CLUSTER FAILOVER") == Some(ok()));
    until("the replica leads", || cluster.try_primary_of(0) == Some(replica));
    stays_deleted(&cluster.nodes[replica]);
    [primary, replica].iter().for_each(|node| cluster.nodes[*node].kill());
    [primary, replica].iter().for_each(|node| cluster.nodes[*node].start());
    cluster.wait_cluster();
    stays_deleted(&cluster.nodes[cluster.primary_of(0)]);
}
