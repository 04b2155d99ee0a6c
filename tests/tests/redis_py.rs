//! The own tests of the redis-py client, as far as they are about commands that came with redis 8 and later. `cargo xtask test --all` provides
//! them in `REDOUBT_REDIS_PY`.

use redoubt_tests::TestServer;
use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use std::net::SocketAddr;
use std::process::Command;

/// Names of the tests to run, or their beginnings, without `test_`.
const ABOUT: &[&str] = &[
    "arcount_",
    "ardel_",
    "arget_",
    "argrep_",
    "arinfo_",
    "arinsert_",
    "arlastitems_",
    "arlen_",
    "armget_",
    "armset_",
    "arnext_",
    "arop_",
    "arring_",
    "arscan_",
    "arseek_",
    "arset_",
    "bitop_",
    "bless_",
    "blmovem",
    "bzmove",
    "delex",
    "digest",
    "himport",
    "hotkeys",
    "increx",
    "lmovem",
    "msetex",
    "pipeline_digest",
    "saddex",
    "sdiffcard",
    "set_if",
    "set_member",
    "sexpire",
    "spersist",
    "spexpire",
    "sttl",
    "sunioncard",
    "xackdel",
    "xadd",
    "xcfgset",
    "xdelex",
    "xnack",
    "xread",
    "xtrim",
    "zinter",
    "zmove",
    "zunion",
];

/// Marks tests that need a cluster.
const NOT_HERE: &str = "with_cluster_client";

/// Runs these tests of the client's, and returns how many have passed. None where they are not.
fn passed(server: &TestServer, arguments: &[&str]) -> Option<u32> {
    passed_at(server, server.address(), arguments)
}

/// Like `passed`, at one port of a node.
fn passed_at(server: &TestNode, address: SocketAddr, arguments: &[&str]) -> Option<u32> {
    let (python, source) =
        (needs::variable("REDOUBT_REDIS_PY_PYTHON")?, needs::variable("REDOUBT_REDIS_PY")?);
    let address = format!("redis://{address}/0");
    let output = Command::new(python)
        .current_dir(source)
        .args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "-W", "ignore", "--tb=short"])
        .args(["--redis-url", &address, "--redis-mod-url", &address])
        .args(arguments)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", server.log());
    let mut words = text.split_whitespace().zip(text.split_whitespace().skip(1));
    let count = words.find(|(_, what)| what.starts_with("passed")).map(|(count, _)| count.parse().unwrap());
    count.or_else(|| panic!("{text}"))
}

#[test]
fn commands_of_redis_8_pass_the_clients_own_tests() {
    // The tests ask for the version, and skip what is newer.
    let server = TestServer::ours(&[("announce-version", "8.12.0")]);
    let chosen: Vec<String> = ABOUT.iter().map(|name| format!("test_{name}")).collect();
    let chosen = format!("({}) and not {NOT_HERE}", chosen.join(" or "));
    let count =
        passed(&server, &["-k", &chosen, "tests/test_commands.py", "tests/test_himport_integration.py"]);
    // None of them is skipped in silence, for example because the names have changed.
    assert!(count.is_none_or(|count| count > 230), "{count:?}");
}

/// Commands that Redis has in modules.
#[test]
fn commands_of_modules_pass_the_clients_own_tests() {
    let server = TestServer::ours(&[("announce-version", "8.12.0")]);
    // Some tests of vector sets choose the protocol themselves.
    let both = &["2", "3"][..];
    let files = [
        ("tests/test_bloom.py", both, 25),
        ("tests/test_json.py", both, 45),
        ("tests/test_vsets.py", &["2"], 60),
    ];
    for (file, protocols, least) in files {
        for protocol in protocols {
            let count = passed(&server, &["--protocol", protocol, file]);
            assert!(count.is_none_or(|count| count >= least), "{file}: {count:?}");
        }
    }
}

#[test]
fn time_series_pass_the_clients_own_tests() {
    // Later versions have further commands, which docs/time-series.md lists as missing.
    let server = TestServer::ours(&[("announce-version", "8.8.0")]);
    for protocol in ["2", "3"] {
        let count = passed(&server, &["--protocol", protocol, "tests/test_timeseries.py"]);
        assert!(count.is_none_or(|count| count >= 40), "{count:?}");
    }
}

#[test]
fn search_passes_the_clients_own_tests() {
    // These need what docs/search.md lists as missing or different, or fail with Redis too.
    const LEFT_OUT: &str = "Vamana Profile int8 geoshape phonetic chinese new_default_scorer query_with_timeout \
        test_client test_get test_index_definition test_synupdate test_dialect empty_fields in_pipeline BytesKeys";
    let server = TestServer::ours(&[("announce-version", "8.2.3")]);
    let chosen = format!("not ({})", LEFT_OUT.split(' ').collect::<Vec<_>>().join(" or "));
    for protocol in ["2", "3"] {
        let count = passed(&server, &["--protocol", protocol, "-k", &chosen, "tests/test_search.py"]);
        assert!(count.is_none_or(|count| count >= 70), "{count:?}");
    }
}

#[test]
fn a_replica_that_is_one_server_passes_the_tests_of_operators_commands() {
    let all = TestDeployment::start(3, ONE_SERVER);
    let arguments = [
        "-k",
        "monitor or slowlog or acl_log or latency or client_pause",
        "tests/test_commands.py",
        "tests/test_monitor.py",
    ];
    let count = passed_at(all.other(), all.other().service_address(), &arguments);
    assert!(count.is_none_or(|count| count >= 12), "{count:?}");
}
