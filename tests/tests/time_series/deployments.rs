//! Rules and queries while primaries die, slots move and other clients hold the keys.

use super::{append, assert_compacted, create_with_rules};
use crate::cluster_slots::migrate;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn open_buckets_survive_a_failover() {
    let mut deployment = TestDeployment::start(3, &[]);
    let mut client = deployment.nodes[deployment.wait_ready()].client();
    create_with_rules(&mut client, "k", "");
    append(&mut client, "k", 0..100);
    deployment.kill_primary();
    until("another node writes", || {
        deployment.nodes[0].ask("SET ready 1").is_some_and(|reply| !reply.is_error())
    });
    let mut client = deployment.nodes[0].client();
    append(&mut client, "k", 100..130);
    assert_compacted(&mut client, "k");
}

/// The keys of a slot are copied one by one, so buckets close while the target has only the source or only a destination.
#[test]
fn rules_survive_moves_of_their_slot_while_buckets_close() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("cluster-auto-rebalance", "no"), ("ha-route", "forward")]);
    let mut client = cluster.nodes[0].client();
    let (slot, sources) = (client.run("CLUSTER KEYSLOT t").int(), ["{t}a", "{t}b", "{t}c"]);
    let home = cluster.primary_of(slot);
    sources.iter().for_each(|source| create_with_rules(&mut client, source, "CHUNK_SIZE 128"));
    client.run(r#"EVAL "for n = 1, 30000 do redis.call('SET', KEYS[1] .. n, n) end" 1 {t}"#);
    let (is_done, steps) = (AtomicBool::new(false), AtomicU64::new(0));
    let ends = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                let step = 8 * steps.fetch_add(1, Relaxed);
                sources.iter().for_each(|source| append(&mut client, source, step..step + 1));
            }
        });
        until("samples are written", || steps.load(Relaxed) > 3);
        let ends = [1 - home, home, 1 - home].map(|target| migrate(&cluster, (slot, slot), target));
        is_done.store(true, Relaxed);
        ends
    });
    assert_eq!(ends, [(); 3].map(|()| Some("success".to_owned())), "{}", cluster.nodes[home].log_tail(5));
    sources.iter().for_each(|source| assert_compacted(&mut client, source));
    assert_eq!(client.run("TS.QUERYINDEX kind=source").list().len(), 3);
}

/// Each call names keys that the target may lack, and changes a destination that the target may have.
#[test]
fn a_slot_moves_while_calls_with_several_keys_change_destinations() {
    const PAIRS: u64 = 1500;
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("cluster-auto-rebalance", "no"), ("ha-route", "forward")]);
    let mut client = cluster.nodes[0].client();
    let slot = client.run("CLUSTER KEYSLOT t").int();
    let home = cluster.primary_of(slot);
    let make = "for n = 0, ARGV[1] - 1 do local s, d = KEYS[1] .. 's' .. n, KEYS[1] .. 'd' .. n \
        redis.call('TS.CREATE', s) redis.call('TS.CREATE', d) redis.call('TS.CREATERULE', s, d, 'AGGREGATION', 'sum', 1) \
        redis.call('TS.ADD', s, 0, 1) for m = 1, 20 do redis.call('SET', s .. ':' .. m, m) end end";
    assert!(client.call(&["EVAL", make, "1", "{t}", &PAIRS.to_string()]).is_nil());
    let (is_done, steps) = (AtomicBool::new(false), AtomicU64::new(0));
    let ends = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                let step = 1 + steps.fetch_add(1, Relaxed);
                let [a, b, c] = [0, 500, 1000].map(|offset| (step + offset) % PAIRS);
                client.run(&format!("TS.MADD {{t}}s{a} {step} 1 {{t}}s{b} {step} 1"));
                client.run_all(&[
                    &format!("RENAME {{t}}s{c} {{t}}{step}"),
                    &format!("RENAME {{t}}{step} {{t}}s{c}"),
                ]);
            }
        });
        until("samples are written", || steps.load(Relaxed) > 3);
        let ends = [1 - home, home].map(|target| migrate(&cluster, (slot, slot), target));
        is_done.store(true, Relaxed);
        ends
    });
    assert_eq!(ends, [(); 2].map(|()| Some("success".to_owned())), "{}", cluster.nodes[home].log_tail(5));
    for pair in 0..PAIRS {
        let source = client.run(&format!("TS.RANGE {{t}}s{pair} - +"));
        assert_eq!(client.run(&format!("TS.RANGE {{t}}d{pair} - + LATEST")), source, "pair {pair}");
    }
}

fn fill_rooms(client: &mut TestClient) {
    for number in 0..40 {
        let (owner, room) = (if number % 10 == 0 { "ann" } else { "bob" }, number % 4);
        client.run(&format!("TS.ADD {owner}:{number} 10 {number} LABELS owner {owner} room r{room}"));
        client.run(&format!("TS.ADD {owner}:{number} {} 0.5", 20 + number));
    }
    client.run("ACL SETUSER ann on >secret +@all %R~ann:* (+get ~*)");
}

#[test]
fn queries_cover_all_shards_and_respect_key_patterns() {
    let cluster = TestDeployment::start_cluster(3, 1, &[("ha-route", "forward"), ("cluster-databases", "2")]);
    let single = TestServer::ours(&[]);
    let mut alone = single.client();
    for client in [&mut alone, &mut cluster.nodes[0].client()] {
        fill_rooms(client);
        client.run_all(&["SELECT 1", "TS.ADD other 1 1 LABELS owner ann", "SELECT 0"]);
    }
    for node in &cluster.nodes {
        let mut client = node.client();
        for line in [
            "TS.QUERYINDEX owner=(ann,bob) room!=r1",
            "TS.MGET WITHLABELS FILTER owner=bob",
            "TS.MREVRANGE - + AGGREGATION min,max 30 SELECTED_LABELS room FILTER owner=ann",
            "TS.MRANGE - + COUNT 3 WITHLABELS FILTER owner=(ann,bob) GROUPBY room REDUCE avg",
            "SELECT 1",
            "TS.MGET FILTER owner=ann",
            "SELECT 0",
        ] {
            assert_eq!(client.run(line), alone.run(line), "{line}");
        }
    }
    for mut client in [single.client(), cluster.nodes[1].client()] {
        client.run("AUTH ann secret");
        assert_eq!(client.run("TS.MGET FILTER owner=ann").list().len(), 4);
        let listed: Vec<String> =
            client.run("TS.QUERYINDEX room=r0").list().iter().map(TestReply::text).collect();
        assert_eq!(listed, ["ann:0", "ann:20"]);
        for line in ["TS.MGET FILTER room=r0", "TS.MRANGE - + FILTER room=r0 GROUPBY room REDUCE sum"] {
            assert!(client.line(line).text().contains("doesn't have read permission"), "{line}");
        }
    }
    let mut client = cluster.nodes[0].client();
    let in_script = client.line(r#"EVAL "return redis.call('TS.QUERYINDEX', 'owner=ann')" 0"#);
    assert!(in_script.text().contains("multi sharded"), "{in_script}");
    assert!(client.line("TS.CREATERULE ann:0 ann:10 AGGREGATION sum 10").text().starts_with("CROSSSLOT"));
}

/// The script holds only the partition of the destination, which the call that closes the bucket does not name.
#[test]
fn a_closing_bucket_waits_for_a_script_that_holds_its_destination() {
    let server = TestServer::ours(&[("busy-reply-threshold", "60000")]);
    let [mut writer, mut holder, mut other] = [(); 3].map(|()| server.client());
    writer.run_all(&[
        "TS.CREATE {a}",
        "TS.CREATE {b}",
        "TS.CREATERULE {a} {b} AGGREGATION sum 10",
        "TS.ADD {a} 1 5",
    ]);
    holder.send(&["EVAL", "while true do redis.call('EXISTS', KEYS[1]) end", "1", "{b}"]).unwrap();
    until("the script runs", || number(&server, "stats", "redoubt_long_calls") == 1);
    writer.run("TS.ADD {a} 2 1");
    writer.send(&["TS.ADD", "{a}", "11", "1"]).unwrap();
    assert!(!writer.has_data(Duration::from_millis(100)).unwrap());
    other.run("SCRIPT KILL");
    assert_eq!(writer.read().unwrap().int(), 11);
    assert_eq!(other.run("TS.GET {b}").list()[1].text(), "6");
    assert_eq!(other.run("TS.RANGE {a} - +").list().len(), 3);
}

/// Each call is long before it comes to its rule. There are more of them than the pool runs at once, beside the script.
#[test]
fn long_calls_that_wait_for_a_destination_leave_its_holder_a_thread() {
    let server = TestServer::ours(&[("busy-reply-threshold", "60000"), ("io-threads", "2")]);
    let (mut holder, mut other) = (server.client(), server.client());
    let sources = ["{a}", "{c}", "{d}", "{e}", "{f}", "{g}"];
    for source in sources {
        other.run_all(&[
            &format!("TS.CREATE {source}"),
            &format!("TS.CREATE {source}plain"),
            &format!("TS.CREATE {{b}}{source}"),
        ]);
        other.run_all(&[
            &format!("TS.CREATERULE {source} {{b}}{source} AGGREGATION sum 10"),
            &format!("TS.ADD {source} 1 5"),
        ]);
    }
    holder.send(&["EVAL", "while true do redis.call('EXISTS', KEYS[1]) end", "1", "{b}"]).unwrap();
    until("the script runs", || number(&server, "stats", "redoubt_long_calls") == 1);
    let mut writers = sources.map(|source| {
        let samples: String = (0..20_000).map(|time| format!("{source}plain {time} 1 ")).collect();
        let mut writer = server.client();
        writer.send(&Vec::from_iter(format!("TS.MADD {samples}{source} 11 1").split(' '))).unwrap();
        writer
    });
    writers.iter_mut().for_each(|writer| assert!(!writer.has_data(Duration::from_millis(100)).unwrap()));
    other.run("SCRIPT KILL");
    for (writer, source) in writers.iter_mut().zip(sources) {
        assert!(writer.read().unwrap().list().iter().all(|reply| !reply.is_error()));
        assert_eq!(other.run(&format!("TS.GET {{b}}{source}")).list()[1].text(), "5");
    }
}

#[test]
fn clients_on_several_workers_keep_destinations_exact() {
    let server = TestServer::ours(&[("io-threads", "4")]);
    let sources = ["a", "b", "c", "d"];
    sources.iter().for_each(|source| create_with_rules(&mut server.client(), source, ""));
    std::thread::scope(|scope| {
        for source in sources {
            let mut client = server.client();
            scope.spawn(move || {
                for step in 0..150 {
                    append(&mut client, source, step * 8..step * 8 + 2);
                    client.run(&format!("RENAME {source}:sum moved{step}{source}"));
                    client.run(&format!("RENAME moved{step}{source} {source}:sum"));
                    assert_eq!(client.run("TS.MGET LATEST FILTER kind=sum").list().len(), 4);
                }
            });
        }
    });
    sources.iter().for_each(|source| assert_compacted(&mut server.client(), source));
}
