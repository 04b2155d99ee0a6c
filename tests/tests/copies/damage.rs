//! One node's file is damaged: no wrong data are served, and no operator is needed.

use super::*;

const FILES: [&str; 7] =
    [".incr.aof", ".base.rdb", ".manifest", "dump.rdb", "raft.redb", "raft.backup", "recovery.state"];
const HARMS: [&str; 4] = ["flipped", "zeroed", "truncated", "deleted"];
const STOPS: [&str; 3] = ["alone", "all killed", "all stopped"];
const SHAPES: [&str; 3] = ["three nodes", "witness", "cluster"];
const CELLS: usize = FILES.len() * HARMS.len() * STOPS.len() * SHAPES.len() * 2;
/// The slot of the keys that `write` writes.
const SLOT: i64 = 15495;

fn harm(node: &TestNode, file: &str, how: &str, rng: &mut fastrand::Rng) {
    let path = if file.starts_with('.') { aof_file(node, file) } else { node.dir.join(file) };
    if how == "deleted" {
        return std::fs::remove_file(path).unwrap();
    }
    edit(&path, |bytes| {
        // Most of a Raft file is unused.
        let at = rng.choice(Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at] != 0))).unwrap();
        match how {
            "flipped" => bytes[at] ^= 1 << rng.u8(..8),
            "zeroed" => bytes.chunks_mut(4096).nth(at / 4096).unwrap().fill(0),
            _ => bytes.truncate(at),
        }
    });
}

/// Returns true if the node has answered with all keys. Fails if it has answered anything else than that or an error.
#[track_caller]
fn serves_all(node: &TestNode, mode: &str) -> bool {
    let script = "for i = 0, 999 do if redis.call('GET', KEYS[1] .. i) ~= 'value ' .. i then return i end end return -1";
    let reply = TestClient::connect(node.address()).and_then(|mut client| {
        client.try_call(&[mode]).and_then(|_| client.try_call(&["EVAL_RO", script, "1", "{a}"]))
    });
    reply
        .ok()
        .filter(|reply| !reply.is_error())
        .inspect(|reply| assert_eq!(reply.int(), -1, "a wrong key"))
        .is_some()
}

/// Writes 1,000 keys, of which half are in the base files.
fn fill(deployment: &TestDeployment, copies: &[usize]) {
    let nodes = || copies.iter().map(|node| &deployment.nodes[*node]);
    write(&deployment.nodes[copies[0]], 0..500);
    for node in nodes().filter(|node| node.field("persistence", "aof_enabled") == "1") {
        node.client().run("BGREWRITEAOF");
        until("the rewrite ends", || {
            ["aof_rewrite_scheduled", "aof_rewrite_in_progress"]
                .iter()
                .all(|name| node.field("persistence", name) == "0")
        });
    }
    (5..10).for_each(|part| write(&deployment.nodes[copies[0]], part * 100..part * 100 + 100));
    for node in nodes() {
        until("the file has all keys", || match node.field("persistence", "aof_enabled") == "1" {
            true => find(&std::fs::read(aof_file(node, ".incr.aof")).unwrap(), "value 999").is_some(),
            false => !node.client().line("SAVE").is_error(),
        });
    }
}

/// Returns the file, the harm, the stop, the shape and the role of a cell.
fn choices_of(number: usize) -> [&'static str; 5] {
    let mut rest = number;
    [&FILES[..], &HARMS, &STOPS, &SHAPES, &["primary", "replica"]].map(|choices| {
        let choice = choices[rest % choices.len()];
        rest /= choices.len();
        choice
    })
}

fn run_cell(number: usize) {
    let [file, how, stop, shape, role] = choices_of(number);
    println!("cell {number}: {file} {how}, {stop}, {shape}, {role}");
    let settings = match file {
        "dump.rdb" => SNAPSHOTS,
        "recovery.state" => ALWAYS,
        _ => EVERYSEC,
    };
    let (mut all, copies) = if shape == "cluster" {
        let all = TestDeployment::start_cluster(3, 1, settings);
        let copies = vec![all.primary_of(SLOT), all.replica_of(SLOT)];
        (all, copies)
    } else {
        deploy(if shape == "witness" { 2 } else { 3 }, settings)
    };
    fill(&all, &copies);
    let damaged = copies[usize::from(role == "replica")];
    match stop {
        "alone" => all.nodes[damaged].kill(),
        "all killed" => kill_all(&mut all),
        _ => {
            all.nodes.iter().for_each(|node| node.signal("TERM"));
            until("all have stopped", || all.nodes.iter_mut().all(TestNode::has_ended));
            all.nodes.iter_mut().for_each(TestNode::kill);
        }
    }
    harm(
        &all.nodes[damaged],
        file,
        how,
        &mut fastrand::Rng::with_seed(redoubt_effort::varied(number as u64)),
    );
    start_without(&mut all, usize::MAX);
    let count = copies.len().to_string();
    for node in copies.iter().map(|node| &all.nodes[*node]) {
        until(&format!("cell {number} is repaired"), || {
            serves_all(node, "READWRITE");
            node.field("ha", "ha_ready") == "1"
                && ["ha_in_sync", "ha_copies"].iter().all(|name| node.field("ha", name) == count)
                && serves_all(node, "READONLY")
        });
    }
    assert!(!all.nodes[damaged].log().contains("panicked"));
}

#[test]
fn a_sample_of_the_matrix_is_repaired() {
    let mut cells =
        redoubt_effort::covering_sample_of(0..CELLS, 2, |cell| choices_of(*cell).map(String::from).into());
    cells.retain(|cell| std::panic::catch_unwind(|| run_cell(*cell)).is_err());
    assert_eq!(cells, [0_usize; 0], "these cells have failed");
}

fn change_value(node: &TestNode) {
    edit(&aof_file(node, ".incr.aof"), |bytes| {
        let at = find(bytes, "value 777").unwrap();
        bytes[at + 6] ^= 1;
    });
}

#[test]
fn the_last_node_to_stop_is_repaired_and_keeps_its_damaged_file() {
    for copies in [2, 3] {
        let (mut all, order) = deploy(copies, EVERYSEC);
        fill(&all, &order);
        order.iter().for_each(|node| all.nodes[*node].stop());
        change_value(&all.nodes[order[copies - 1]]);
        start_all(&mut all);
        let node = &mut all.nodes[order[copies - 1]];
        assert!(serves_all(node, "READONLY"));
        assert_eq!(files_with(&node.dir.join("appendonlydir"), ".incr.aof.set-aside").len(), 1);
        node.kill();
        start_all(&mut all);
        assert_eq!(all.nodes[order[copies - 1]].log().matches("has lost its copy").count(), 1);
    }
}

#[test]
fn an_older_copy_does_not_replace_a_damaged_one_with_writes_of_its_own() {
    let (mut all, order) = deploy(2, ALWAYS);
    write(&all.nodes[order[0]], 0..500);
    all.nodes[order[1]].stop();
    write(&all.nodes[order[0]], 500..1000);
    all.nodes[order[0]].stop();
    let path = aof_file(&all.nodes[order[0]], ".incr.aof");
    let intact = std::fs::read(&path).unwrap();
    change_value(&all.nodes[order[0]]);
    start_without(&mut all, usize::MAX);
    assert_waits_for(&all.nodes[order[1]], &all.nodes[order[0]]);
    assert!(all.nodes[order[0]].field("ha", "ha_damage").contains("checksum"));
    all.nodes[order[0]].stop();
    std::fs::write(path, intact).unwrap();
    start_all(&mut all);
    assert!(serves_all(&all.nodes[order[1]], "READONLY"));
}

#[test]
fn the_only_copy_refuses_to_start_and_keeps_its_files() {
    let mut all = TestDeployment::start(1, ALWAYS);
    let node = &mut all.nodes[0];
    write(node, 0..1000);
    node.kill();
    change_value(node);
    let damaged = std::fs::read(aof_file(node, ".incr.aof")).unwrap();
    for cause in ["No other node has a copy", "raft.redb: "] {
        node.start();
        until(cause, || node.has_ended() && node.log().contains(cause));
        node.kill();
        assert_eq!(std::fs::read(aof_file(node, ".incr.aof")).unwrap(), damaged);
        edit(&node.dir.join("raft.redb"), |bytes| bytes[4096..].fill(7));
    }
}

#[test]
fn replicas_that_have_lost_writes_do_not_replace_the_damaged_file_that_has_them() {
    let (mut all, order) = deploy(3, SNAPSHOTS);
    fill(&all, &order);
    write(&all.nodes[order[0]], 1000..1100);
    order[1..].iter().for_each(|node| all.nodes[*node].kill());
    all.nodes[order[0]].stop();
    edit(&all.nodes[order[0]].dir.join("dump.rdb"), |bytes| bytes[5000] ^= 1);
    start_without(&mut all, usize::MAX);
    assert_waits_for(&all.nodes[order[1]], &all.nodes[order[0]]);
}

#[test]
fn a_shortened_copy_does_not_replace_a_damaged_one_that_has_synced_more() {
    let (mut all, order) = deploy(2, ALWAYS);
    fill(&all, &order);
    kill_all(&mut all);
    change_value(&all.nodes[order[0]]);
    edit(&aof_file(&all.nodes[order[1]], ".incr.aof"), |bytes| bytes.truncate(9000));
    start_without(&mut all, usize::MAX);
    assert_waits_for(&all.nodes[order[1]], &all.nodes[order[0]]);
}
