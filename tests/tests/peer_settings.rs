//! The settings of Redis 8.8 and Valkey 9 are known, and those that shape new values reach replicas as results.

use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::server::on_ours_and;
use redoubt_tests::{ServerKind, TestServer};

#[test]
fn the_server_starts_with_every_setting_that_a_peer_lists() {
    for kind in [ServerKind::Redis88, ServerKind::Valkey9] {
        let Some(peer) = TestServer::start(kind, &[]) else { continue };
        let listed: Vec<String> =
            peer.client().run("CONFIG GET *").list().iter().map(|word| word.text()).collect();
        let listed = listed.as_chunks().0.iter().map(|[name, value]| (&**name, &**value));
        // The harness has its own port and files, and splits values at blanks.
        let is_portable = |(name, value): &(&str, &str)| {
            !value.is_empty() && !["port", "dir", "logfile", "pidfile", "proc-title-template"].contains(name)
        };
        let settings: Vec<_> = listed.clone().filter(is_portable).collect();
        assert!(settings.len() > 150, "{settings:?}");
        let ours = TestServer::ours(&settings);
        for (name, _) in listed {
            assert_eq!(
                ours.client().call(&["CONFIG", "GET", name]).list().len(),
                2,
                "{name} of {}",
                kind.name()
            );
        }
    }
}

const FILTERS: [(&str, &str); 7] = [
    ("bf-error-rate", "0.0000001"),
    ("bf-initial-size", "500"),
    ("bf-expansion-factor", "4"),
    ("cf-initial-size", "64"),
    ("cf-bucket-size", "4"),
    ("cf-max-iterations", "7"),
    ("cf-expansion-factor", "2"),
];
const NEW_FILTERS: [&str; 9] = [
    "BF.ADD b1 a",
    "BF.MADD b2 a b",
    "BF.INSERT b3 CAPACITY 9 ITEMS a",
    "BF.INSERT b4 NONSCALING ITEMS a",
    "BF.RESERVE b5 0.1 10",
    "CF.ADD c1 a",
    "CF.ADDNX c2 a",
    "CF.INSERT c3 CAPACITY 16 ITEMS a",
    "CF.RESERVE c4 32",
];

#[test]
fn new_filters_follow_the_settings_of_the_primary_on_every_replica() {
    for (of_primary, kind, of_replica, figures) in [
        (&FILTERS[..], ServerKind::Ours, &[][..], [500, 4, 4, 16, 4, 7, 2]),
        (&FILTERS, ServerKind::Redis8Modules, &[], [500, 4, 4, 16, 4, 7, 2]),
        (&[], ServerKind::Ours, &FILTERS, [100, 2, 2, 512, 2, 20, 1]),
    ] {
        let primary = TestServer::ours(&[of_primary, &[("repl-diskless-sync-delay", "0")]].concat());
        let Some(replica) = TestServer::start(kind, of_replica) else { continue };
        follow(&replica, primary.port);
        primary.client().run_all(&NEW_FILTERS);
        primary.client().run_all(&["CONFIG SET bf-expansion-factor 0", "BF.ADD fixed a"]);
        settle(&primary, &replica);
        let info = |(line, name)| replica.client().run(line).get(name).unwrap();
        let fields = [
            ("BF.INFO b1", "Capacity"),
            ("BF.INFO b3", "Expansion rate"),
            ("BF.INFO b5", "Expansion rate"),
            ("CF.INFO c1", "Number of buckets"),
            ("CF.INFO c3", "Bucket size"),
            ("CF.INFO c4", "Max iterations"),
            ("CF.INFO c2", "Expansion rate"),
        ];
        assert_eq!(fields.map(|field| info(field).int()), figures);
        assert!(info(("BF.INFO fixed", "Expansion rate")).is_nil());
    }
}

#[test]
fn an_expansion_of_zero_in_a_file_of_redis_makes_a_fixed_filter() {
    let file = encode_lines(&[
        "BF.RESERVE a 0.1 9 EXPANSION 0",
        "BF.ADD a item",
        "BF.INSERT b EXPANSION 0 ITEMS item",
    ]);
    let folder = TestDir::with("appendonly.aof", &file);
    let server =
        TestServer::ours(&[("dir", folder.path()), ("appendonly", "yes"), ("enable-debug-command", "yes")]);
    let mut client = server.client();
    client.run("DEBUG RELOAD");
    for key in ["a", "b"] {
        assert_eq!(client.call(&["BF.EXISTS", key, "item"]).int(), 1);
        assert!(client.call(&["BF.INFO", key]).get("Expansion rate").unwrap().is_nil());
    }
}

#[test]
fn a_cuckoo_filter_grows_up_to_its_setting() {
    let server = TestServer::ours(&[("cf-max-expansions", "3"), ("cf-initial-size", "4")]);
    let mut client = server.client();
    let refusal =
        (0..100).map(|item| client.line(&format!("CF.ADD c {item}"))).find(|reply| reply.is_error());
    assert_eq!(refusal.unwrap().text(), "Maximum expansions reached");
    assert_eq!(client.run("CF.INFO c").get("Number of filters").unwrap().int(), 3);
}

#[test]
fn a_stream_takes_the_limits_of_its_primary() {
    let limits = [("stream-idmp-duration", "600"), ("stream-idmp-maxsize", "2")];
    for (of_primary, of_replica, expected) in
        [(&limits[..], &[][..], [600, 2, 2]), (&[], &limits, [100, 100, 3])]
    {
        let primary = TestServer::ours(&[of_primary, &[("repl-diskless-sync-delay", "0")]].concat());
        let replica = TestServer::ours(of_replica);
        follow(&replica, primary.port);
        (0..3).for_each(|message| drop(primary.client().run(&format!("XADD s IDMP p {message} * f v"))));
        settle(&primary, &replica);
        for info in [&primary, &replica].map(|server| server.client().run("XINFO STREAM s")) {
            assert_eq!(
                ["idmp-duration", "idmp-maxsize", "iids-tracked"].map(|name| info.get(name).unwrap().int()),
                expected
            );
        }
    }
}

#[test]
fn the_slow_log_shortens_calls_as_the_settings_say() {
    let settings = [
        ("slowlog-log-slower-than", "0"),
        ("slowlog-entry-max-argc", "3"),
        ("slowlog-entry-max-string-len", "5"),
    ];
    on_ours_and(ServerKind::Redis88, &settings, |server| {
        let mut client = server.client();
        client.run("RPUSH shopping a b c");
        let words = client.run("SLOWLOG GET 1").list()[0].list()[3].list();
        assert_eq!(
            Vec::from_iter(words.iter().map(|word| word.text())),
            ["RPUSH", "shopp... (3 more bytes)", "... (3 more arguments)"]
        );
    });
}
