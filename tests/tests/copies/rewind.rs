//! A former primary undoes the writes that no other node has, without a full sync.

use super::*;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, TestRunner};
use redoubt_tests::client::{encode, encode_lines};
use redoubt_tests::random::{
    self,
    current::CURRENT,
    families::{FAMILIES, LATEST, NEWER},
    modules::MODULES,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The lease must outlast the writes of a tail.
pub(super) const PATIENT: Settings<'_> = &[("ha-node-timeout", "2500"), ("enable-debug-command", "yes")];
/// Commands after which a node copies everything.
const IRREVERSIBLE: [&str; 6] = ["FLUSH", "SWAPDB", "FUNCTION", "SCRIPT", "FT.", "TS.CREATERULE"];

/// Runs requests on the primary that reach no replica, and freezes it. Returns it and its successor.
pub(super) fn branch(deployment: &mut TestDeployment, tail: &[u8]) -> (usize, usize) {
    let order = start_all(deployment);
    let (old, replicas) =
        (&deployment.nodes[order[0]], [order[1], order[2]].map(|node| &deployment.nodes[node]));
    write(old, 0..1);
    let (mut client, marker) = (old.client(), old.field("commandstats", "cmdstat_lolwut"));
    replicas.iter().for_each(|node| node.signal("STOP"));
    client.run("CLIENT KILL TYPE replica");
    until("the replicas are cut off", || old.field("replication", "connected_slaves") == "0");
    client
        .send_raw(
            &[&encode_lines(&["CLIENT REPLY OFF", "INCR unacknowledged"]), tail, &encode(&["LOLWUT"])]
                .concat(),
        )
        .unwrap();
    until("the tail has run", || old.field("commandstats", "cmdstat_lolwut") != marker);
    old.signal("STOP");
    replicas.iter().for_each(|node| node.signal("CONT"));
    let new = until_some("a replica takes over", || {
        order[1..].iter().copied().find(|node| deployment.nodes[*node].field("ha", "ha_serving") == "1")
    });
    write(&deployment.nodes[new], 0..1);
    (order[0], new)
}

/// Returns random calls of all families, each in its own database.
pub(super) fn random_calls(runner: &mut TestRunner) -> Vec<Vec<Vec<u8>>> {
    let families = [FAMILIES, NEWER, LATEST, CURRENT, MODULES].concat();
    let mut strategies =
        Vec::from_iter(families.iter().map(|(_, templates)| random::template::calls(&templates.concat())));
    strategies.push(random::json::calls());
    let mut calls = Vec::new();
    for (family, strategy) in strategies.iter().enumerate() {
        calls.push(vec![b"SELECT".to_vec(), family.to_string().into_bytes()]);
        calls.extend((0..12).map(|_| strategy.new_tree(runner).unwrap().current()));
        calls.push(vec![b"EXEC".to_vec()]);
    }
    calls.retain(|call| {
        !IRREVERSIBLE.iter().any(|name| call[0].to_ascii_uppercase().starts_with(name.as_bytes()))
    });
    // A restarted node puts pings in place of the messages that its files leave out, and no ping has 30 bytes.
    calls.retain(|call| !(call[0].ends_with(b"PUBLISH") && encode(call).len() == 30));
    let script = "for i = 1, 5 do local key = 'doc:' .. math.random(ARGV[1]) % 40; redis.call('HINCRBY', key, 'n', i); redis.call('EXPIRE', key, 9000 + ARGV[1]) end";
    let number = (100..9000u32).new_tree(runner).unwrap().current().to_string();
    for call in
        [&["SELECT", "0"][..], &["EVAL", script, "0", &number], &["SET", &number, "short", "PX", "200"]]
    {
        calls.push(call.iter().map(|word| word.as_bytes().to_vec()).collect());
    }
    calls
}

pub(super) fn run_calls(node: &TestNode, calls: &[Vec<Vec<u8>>]) {
    let mut client = node.client();
    calls.iter().for_each(|call| drop(client.call(call)));
}

/// Compares the index and the expiry times too, which a digest leaves out.
fn assert_equal(deployment: &mut TestDeployment) {
    await_equal(deployment);
    let read = |node: &TestNode| {
        let mut client = node.client();
        client.run("READONLY");
        Vec::from_iter((0..40).map(|n| {
            [
                client.run(&format!("PEXPIRETIME doc:{n}")),
                client.run(&format!("FT.SEARCH docs '@n:[{n} {n}]' LIMIT 0 0")),
            ]
        }))
    };
    deployment.nodes[1..].iter().for_each(|node| assert_eq!(read(node), read(&deployment.nodes[0])));
}

/// Rewinds a random tail for each way of returning: `wakes`, `restarts`, or a step at which the node crashes.
fn check_random_tails(persistence: Settings<'_>, ways: &[&str]) {
    let (mut runner, _) = random::seeded_runner(Config::default());
    let (mut deployment, order) = deploy(3, &[persistence, PATIENT, &[("databases", "64")]].concat());
    redoubt_tests::data::fill(&mut deployment.nodes[order[0]].client(), true);
    deployment.nodes[order[0]].client().run("FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC");
    run_calls(&deployment.nodes[order[0]], &random_calls(&mut runner));
    let before = full_syncs(&deployment);
    for way in ways.repeat(random::cases(1) as usize) {
        let (old, new) = branch(
            &mut deployment,
            &Vec::from_iter(random_calls(&mut runner).iter().flat_map(|call| encode(call))),
        );
        run_calls(&deployment.nodes[new], &random_calls(&mut runner));
        let node = &mut deployment.nodes[old];
        match way {
            "wakes" => node.signal("CONT"),
            "restarts" => node.kill(),
            step => {
                let folder = if step == "listed" { node.dir.join("appendonlydir") } else { node.dir.clone() };
                std::fs::write(folder.join(format!("crash-when-{step}")), "").unwrap();
                node.signal("CONT");
                until("the node has crashed", || node.has_ended());
                node.kill();
            }
        }
        assert_equal(&mut deployment);
        // Now from its files.
        deployment.nodes[old].stop();
        assert_equal(&mut deployment);
        assert_eq!(full_syncs(&deployment), before, "{way}: {}", deployment.nodes[old].log_tail(60));
        assert_eq!(deployment.nodes[new].client().run("EXISTS unacknowledged").int(), 0);
    }
}

#[test]
fn random_tails_are_undone() {
    check_random_tails(EVERYSEC, &["wakes", "restarts"]);
    check_random_tails(SNAPSHOTS, &["wakes"]);
}

#[test]
fn a_crash_at_any_step_leaves_the_old_copy_or_the_new_one() {
    check_random_tails(EVERYSEC, &["received", "applying", "applied", "listed", "installed"]);
}

#[test]
fn a_tail_that_keys_cannot_express_leads_to_a_full_sync() {
    let (mut deployment, order) = deploy(3, &[EVERYSEC, PATIENT].concat());
    deployment.nodes[order[0]].client().run_all(&[
        "TS.CREATE raw",
        "TS.CREATE sums",
        "TS.CREATERULE raw sums AGGREGATION sum 10",
        "TS.ADD raw 1 1",
    ]);
    for tail in ["FLUSHALL", "SWAPDB 0 1", "FT.CREATE docs SCHEMA n NUMERIC", "TS.ADD raw 11 1"] {
        let before = full_syncs(&deployment);
        let (old, _) = branch(&mut deployment, &encode_lines(&[tail]));
        deployment.nodes[old].signal("CONT");
        await_equal(&mut deployment);
        assert_eq!(full_syncs(&deployment), before + 1, "{tail}");
    }
}

#[test]
fn keys_that_depend_on_undone_ones_are_copied_while_clients_write() {
    let (mut deployment, order) = deploy(3, &[EVERYSEC, PATIENT].concat());
    deployment.nodes[order[0]].client().run_all(&[
        "RPUSH ids 1 2",
        "MSET w1 1 w2 2",
        "SADD set a",
        "RPUSH ring0 a b c",
    ]);
    let before = full_syncs(&deployment);
    let (old, new) = branch(
        &mut deployment,
        &encode_lines(&["SET w1 3", "SADD set b", "DEL ring0", "SELECT 9", "SET lost 1"]),
    );
    let (mut client, is_over) = (deployment.nodes[new].client(), AtomicBool::new(false));
    client.run_all(&[
        "SORT ids BY w* STORE sorted",
        "SUNIONSTORE union set",
        "COPY union copy DB 4",
        "SWAPDB 9 12",
        "SELECT 3",
        "FLUSHDB",
        "SELECT 0",
    ]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for turn in (0..20_000).take_while(|_| !is_over.load(Relaxed)) {
                client.run(&format!("LMOVE ring{} ring{} LEFT RIGHT", turn % 50, (turn + 1) % 50));
            }
        });
        deployment.nodes[old].signal("CONT");
        until("the node is rewound", || deployment.nodes[old].log().contains("This node is rewound"));
        is_over.store(true, Relaxed);
    });
    await_equal(&mut deployment);
    assert_eq!(full_syncs(&deployment), before);
}

#[test]
fn a_node_whose_patch_fails_serves_no_reads_until_its_full_sync() {
    let (mut deployment, order) = deploy(3, &[EVERYSEC, PATIENT].concat());
    write(&deployment.nodes[order[0]], 0..1000);
    // No log has this key, so the node does not know that it differs.
    deployment.nodes[order[0]].client().run("DEBUG POPULATE 1");
    let (old, new) = branch(&mut deployment, b"");
    deployment.nodes[new].client().run("RPUSH key:0 a");
    hold_snapshots(&deployment.nodes[new], true);
    let node = &deployment.nodes[old];
    node.signal("CONT");
    until("the full sync has begun", || node.field("ha", "ha_catch_up") == "copying");
    assert!(node.log().contains("Rewind from"));
    let mut client = node.client();
    client.run("READONLY");
    assert!(client.line("GET key:0").is_error(), "its own memory has a string there");
    until("it reports no position", || {
        deployment.nodes[new].client().run("INFO ha").text().contains(",offset=-1")
    });
    hold_snapshots(&deployment.nodes[new], false);
    await_equal(&mut deployment);
}
