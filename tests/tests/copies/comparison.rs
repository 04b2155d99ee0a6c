//! The comparison of the copies finds a planted difference, and nothing else.

use super::rewind::{random_calls, run_calls};
use super::*;
use proptest::test_runner::TestRunner;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Runs `redoubt-server verify`. Returns true if it has succeeded, and its output.
fn verify(node: &TestNode) -> (bool, String) {
    let words = ["verify", "-h", &node.ip.to_string(), "-p", &node.port.to_string()];
    let done = std::process::Command::new(&node.program[0]).args(words).output().unwrap();
    (done.status.success(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

/// Edits the last letter of these texts in a node's file, and removes the checksums that would show it at the start.
fn plant(all: &mut TestDeployment, node: usize, texts: &[&str]) {
    all.nodes[node].stop();
    edit(&aof_file(&all.nodes[node], ".incr.aof"), |bytes| {
        let is_check =
            |line: &str| line.starts_with("#redoubt-checksums:") || line.starts_with("#redoubt-position:");
        let unchecked: String =
            String::from_utf8_lossy(bytes).split_inclusive('\n').filter(|line| !is_check(line)).collect();
        *bytes = texts
            .iter()
            .fold(unchecked, |file, text| file.replace(text, &format!("{}9", &text[..text.len() - 1])))
            .into();
    });
    start_all(all);
}

#[test]
fn the_copy_that_differs_is_repaired_also_if_it_leads() {
    for leads in [false, true] {
        let (mut all, order) = deploy(3, &[EVERYSEC, DEBUG].concat());
        write(&all.nodes[order[0]], 0..5000);
        plant(&mut all, order[1], &["value 777"]);
        let wrong = &all.nodes[order[1]];
        if leads {
            all.nodes[order[0]].client().run(&format!("FAILOVER TO {} {}", wrong.ip, wrong.port));
            until("it leads", || {
                wrong.field("ha", "ha_serving") == "1" && wrong.field("ha", "ha_in_sync") == "3"
            });
        }
        let (is_ok, text) = verify(wrong);
        assert!(!is_ok && text.contains(&format!("slot 15495. {} is repaired", wrong.address())), "{text}");
        await_equal(&mut all);
        assert_eq!(all.nodes[0].client().line("GET {a}777").text(), "value 777");
        until("the copies are equal", || {
            verify(&all.nodes[0]) == (true, "shard 0: ok: 5000 keys are equal in 3 copies\n".into())
        });
        assert!(all.nodes.iter().all(|node| node.field("ha", "ha_verify_mismatches") == "1"));
        assert!(!files_with(&all.nodes[order[1]].dir.join("appendonlydir"), "set-aside").is_empty());
    }
}

#[test]
fn two_copies_report_differences_in_large_and_busy_values_and_overwrite_nothing() {
    let (mut all, order) = deploy(2, EVERYSEC);
    let script = "local call = redis.call for i = 1, 5000 do local v = i == 4000 and 'planted' or i
        call('RPUSH', 'list', v) call('HSET', 'hash', i, v) call('SADD', 'set', v) call('ZADD', 'zset', i, v) call('XADD', 'stream', '*', 'f', v) end";
    let mut client = all.nodes[order[0]].client();
    assert!(!client.call(&["EVAL", script, "0"]).is_error());
    client.run_all(&[
        "SETRANGE text 3000000 planted",
        "SET counter 7654321",
        "SET timed v PXAT 99999997654321",
        "SET {x}extra v",
    ]);
    client.run_all(&["DEL {x}extra", "SELECT 3", "SET other planted"]);
    plant(&mut all, order[1], &["planted", "7654321", "DEL\r\n$8\r\n{x}extra"]);
    let (syncs, is_over) = (full_syncs(&all), AtomicBool::new(false));
    let mut client = all.nodes[order[0]].client();
    client.run("CONFIG SET ha-verify-interval 1");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                client.run_all(&["INCR counter", "HINCRBY hash 1 1"])
            }
        });
        let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            until("a pass has ended", || all.nodes[order[1]].field("ha", "ha_verify_last_time") != "0")
        }));
        is_over.store(true, Relaxed);
        found.unwrap();
    });
    assert_eq!(all.nodes[order[1]].field("ha", "ha_verify_last_differing_slots"), "10");
    assert!(verify(&all.nodes[2]).1.contains("nothing is overwritten"));
    assert_eq!(full_syncs(&all), syncs);
}

#[test]
fn encodings_caches_restarts_and_expired_keys_cause_no_alarm() {
    let (mut all, order) = deploy(3, &[EVERYSEC, DEBUG, &[("databases", "64")]].concat());
    let mut runner = TestRunner::deterministic();
    // Only for one key: random calls also use a HyperLogLog as a string, which shows its encoding.
    all.nodes[order[0]].client().run_all(&[
        "CONFIG SET hll-sparse-max-bytes 0",
        "PFADD visitors a",
        "CONFIG SET hll-sparse-max-bytes 3000",
    ]);
    all.nodes[order[1]].set_all(&[
        ("hash-max-listpack-entries", "0"),
        ("zset-max-listpack-entries", "0"),
        ("set-max-intset-entries", "0"),
    ]);
    for round in 0..6 {
        let primary = &all.nodes[all.primary()];
        primary.client().run_all(&[
            "DEBUG SET-ACTIVE-EXPIRE 0",
            "SET expired v PX 1",
            "HSET h a 1 b 2",
            "HPEXPIRE h 1 FIELDS 1 a",
            &format!("PFADD visitors {round}"),
        ]);
        (0..3).for_each(|_| run_calls(primary, &random_calls(&mut runner)));
        let replica = &mut all.nodes[order[1 + round % 2]];
        replica.stop();
        if round % 3 == 2 {
            std::fs::remove_dir_all(replica.dir.join("appendonlydir")).unwrap();
        }
        start_all(&mut all);
        all.other().client().run_all(&["READONLY", "PFCOUNT visitors"]);
        let (is_ok, text) = verify(&all.nodes[round % 3]);
        assert!(is_ok, "round {round}: {text}");
    }
}

#[test]
fn verify_covers_all_shards_and_fails_for_one_that_it_cannot_compare() {
    let mut all = TestDeployment::start_cluster(3, 1, &[]);
    until("all shards are compared", || verify(&all.nodes[0]).1.matches("equal in 2 copies").count() == 3);
    let (primary, replica) = (all.primary_of(0), all.replica_of(0));
    all.nodes[replica].kill();
    let (is_ok, text) = verify(&all.nodes[primary]);
    assert!(!is_ok && text.contains("not compared"), "{text}");
}
