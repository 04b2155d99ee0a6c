//! No shape of data takes much more memory than in Valkey, and none takes more after loading. Idle clients take little.

use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::shapes::{NOISE, SETTINGS, STATES, ValueShape, most_after_loading};
use redoubt_tests::wait::{number, until};
use redoubt_tests::{ServerKind, TestServer};

#[test]
fn no_collection_takes_half_as_much_again_as_in_valkey() {
    for shape in redoubt_effort::sample_of(ValueShape::all(), 6) {
        let Some(valkey) = TestServer::start(ServerKind::Valkey9, &SETTINGS) else { return };
        let [ours, theirs] =
            [TestServer::ours(&SETTINGS), valkey].map(|server| shape.measure(&mut server.client()));
        for (at, state) in STATES.into_iter().enumerate() {
            assert!(
                ours[at] <= theirs[at] * 3 / 2 + NOISE,
                "{shape}, {state}: {ours:?}, and Valkey {theirs:?}"
            );
        }
        let [written, loaded, _] = ours;
        assert!(loaded <= most_after_loading(written), "{shape}: {written} written, {loaded} loaded");
    }
}

#[test]
fn small_values_of_further_types_take_no_more_after_loading() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let calls = [
        "BF.ADD key item",
        "CF.ADD key item",
        "CMS.INITBYDIM key 20 3",
        "TOPK.RESERVE key 5",
        "TDIGEST.CREATE key",
        "TS.ADD key 1 1",
        "VADD key VALUES 2 1 1 item",
        "ARSET key 0 item",
    ];
    for call in calls {
        client.run(call);
        let (written, dump) = (client.line("MEMORY USAGE key").int(), client.line("DUMP key"));
        let redoubt_tests::TestReply::Bulk(dump) = dump else { panic!("{call}: {dump:?}") };
        assert_eq!(client.call(&[&b"RESTORE"[..], b"key", b"0", &dump, b"REPLACE"]).text(), "OK");
        let loaded = client.line("MEMORY USAGE key").int();
        assert!(loaded <= written, "{call}: {written} written, {loaded} loaded");
        client.run("DEL key");
    }
}

#[test]
fn idle_clients_of_a_replica_keep_no_buffers() {
    const CLIENTS: i64 = 200;
    let all = TestDeployment::start(3, &[("repl-backlog-size", "16kb"), ("appendonly", "no")]);
    let (replica, page) = (all.other(), format!("SET page {}", "x".repeat(100_000)));
    let pipeline = ["SET small value"; 500];
    let visit = |lines: &[&str]| {
        let mut client = replica.client();
        client.send_raw(&encode_lines(lines)).unwrap();
        lines.iter().for_each(|_| assert!(!client.read().unwrap().is_error()));
        client
    };
    // The links between the nodes get their buffers.
    (0..20).for_each(|_| drop(visit(&[&page, "GET page"])));
    let used =
        || number(replica, "memory", "used_memory") - number(replica, "memory", "mem_not_counted_for_evict");
    for lines in [&["GET small"][..], &[&page], &["GET page"], &pipeline] {
        let before = used();
        let clients = Vec::from_iter((0..CLIENTS).map(|_| visit(lines)));
        until("the idle clients take less than 10 kB each", || used() - before < CLIENTS * 10_000);
        drop(clients);
        until("the clients have gone", || number(replica, "clients", "connected_clients") < 10);
    }
}
