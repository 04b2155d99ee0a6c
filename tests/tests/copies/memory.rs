//! A snapshot or a rewind of a large value evicts no keys, and a start fits the machine.

use super::rewind::{PATIENT, branch};
use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::wait::{field_in, number};

const EVICTS: Settings<'_> = &[("maxmemory-policy", "allkeys-lru"), ("rdbcompression", "no")];

/// Writes small keys and a queue of 40 MB, and leaves room for half of another such queue.
fn fill(node: &TestNode) {
    write(node, 0..1000);
    let (mut client, push) =
        (node.client(), "for i = 1, 500 do redis.call('RPUSH', KEYS[1], string.rep('x', 1000)) end");
    (0..80).for_each(|_| assert!(!client.call(&["EVAL", push, "1", "queue"]).is_error()));
    client.run(&format!("CONFIG SET maxmemory {}", number(node, "memory", "used_memory") + 20_000_000));
}

/// Writes until `is_done`, and checks that no key was evicted.
#[track_caller]
fn assert_keeps_keys(node: &TestNode, mut is_done: impl FnMut() -> bool) {
    let mut client = node.client();
    until("the work is done", || {
        client.run("SET tick 1");
        is_done()
    });
    client.run("SET tick 1");
    assert_eq!((number(node, "stats", "evicted_keys"), keys(node)), (0, 1002));
}

#[test]
fn a_write_to_a_large_value_during_a_snapshot_evicts_nothing() {
    let server = TestServer::ours(EVICTS);
    fill(&server);
    hold_snapshots(&server, true);
    server.client().run("BGSAVE");
    until("the snapshot has begun", || number(&server, "persistence", "current_save_keys_total") > 0);
    server.client().run_all(&["RPUSH queue job", "SET tick 1"]);
    hold_snapshots(&server, false);
    assert_keeps_keys(&server, || server.field("persistence", "rdb_bgsave_in_progress") == "0");
}

#[test]
fn a_rewind_of_a_value_larger_than_the_backlog_evicts_nothing() {
    let (mut all, order) = deploy(3, &[EVICTS, PATIENT, &[("ha-backlog-max", "4mb")]].concat());
    fill(&all.nodes[order[0]]);
    let before = full_syncs(&all);
    let (old, new) = branch(&mut all, &encode_lines(&["RPUSH queue lost"]));
    all.nodes[old].signal("CONT");
    let mut client = all.nodes[new].client();
    assert_keeps_keys(&all.nodes[new], || {
        client.run("RPUSH queue job");
        all.nodes[old].log().contains("This node is rewound")
    });
    await_equal(&mut all);
    assert_eq!(full_syncs(&all), before);
}

/// Returns the most memory that a node has had, without the pages of its program.
fn peak_kilobytes(node: &TestNode) -> i64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let kilobytes = |name| field_in(&status, name).unwrap().trim_end_matches(" kB").parse::<i64>().unwrap();
    kilobytes("VmHWM") - kilobytes("RssFile")
}

/// Long strings take more bytes in a document than in its text.
#[test]
fn a_document_of_long_strings_takes_its_size_once_while_it_is_loaded_and_grows() {
    const RECORDS: i64 = 650;
    let folder = TestDir::empty();
    let address = (std::net::Ipv4Addr::LOCALHOST, redoubt_tests::ports::free_port());
    let mut node = TestNode::new(&redoubt_tests::server::our_program(), address, folder.0.join("data"));
    node.set("rdbcompression", "no");
    let start = |node: &mut TestNode| {
        node.start();
        until("the file is loaded", || node.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
    };
    start(&mut node);
    let (mut client, record) = (node.client(), format!("\"{}\"", "x".repeat(100_000)));
    client.run("JSON.SET catalog $ []");
    (0..RECORDS).for_each(|_| assert!(!client.call(&["JSON.ARRAPPEND", "catalog", "$", &record]).is_error()));
    client.run("SAVE");
    node.kill();
    start(&mut node);
    assert!(!node.client().call(&["JSON.ARRAPPEND", "catalog", "$", &record]).is_error());
    assert_eq!(node.client().run("JSON.ARRLEN catalog").int(), RECORDS + 1);
    let peak = peak_kilobytes(&node);
    assert!(peak < RECORDS * 150, "the start has taken {peak} kB");
}

#[test]
fn a_start_that_replays_the_growth_of_a_document_fits_its_machine() {
    const MACHINE_KB: i64 = 128 << 10;
    if !redoubt_tests::needs::mounts() {
        return;
    }
    let folder = TestDir::with("meminfo", format!("MemTotal: {MACHINE_KB} kB\n").as_bytes());
    let address = (std::net::Ipv4Addr::LOCALHOST, redoubt_tests::ports::free_port());
    let mut node = TestNode::new(&redoubt_tests::server::our_program(), address, folder.0.join("data"));
    let script = r#"mount --bind "$0" /proc/meminfo && exec "$@""#;
    let launcher = ["unshare", "--mount", "sh", "-c", script].map(Into::into);
    node.program.splice(..0, launcher.into_iter().chain([folder.0.join("meminfo").into()]));
    node.set_all(&[("appendonly", "yes"), ("auto-aof-rewrite-percentage", "0"), ("maxmemory", "75%")]);
    let is_loaded = |node: &TestNode| {
        let reply = TestClient::connect(node.address()).and_then(|mut client| client.try_call(&["DBSIZE"]));
        reply.is_ok_and(|reply| !reply.is_error())
    };
    node.start();
    until("the server has started", || is_loaded(&node));
    let (mut client, record) = (node.client(), format!("\"{}\"", "x".repeat(200_000)));
    (0..250).for_each(|key| assert!(!client.call(&["SET", &key.to_string(), &record]).is_error()));
    client.run("JSON.SET catalog $ []");
    (0..100).for_each(|_| assert!(!client.call(&["JSON.ARRAPPEND", "catalog", "$", &record]).is_error()));
    node.kill();
    node.start();
    until("the file is loaded", || is_loaded(&node));
    assert_eq!(node.client().run("JSON.ARRLEN catalog").int(), 100);
    let peak = peak_kilobytes(&node);
    assert!(peak < MACHINE_KB, "the start has taken {peak} kB");
}
