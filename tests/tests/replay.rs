//! A write that a primary has run gives the same data when a replica, a load or the target of a move repeats it.

use redoubt_tests::node::TestNode;
use redoubt_tests::replication::{follow, wait_link};
use redoubt_tests::wait::{number, until, until_rewritten};
use redoubt_tests::{TestClient, TestServer};

const DEBUG: (&str, &str) = ("enable-debug-command", "yes");
const LOW_LIMITS: &[(&str, &str)] = &[
    ("proto-max-bulk-len", "1mb"),
    ("client-query-buffer-limit", "1mb"),
    ("maxmemory-per-call", "1mb"),
    ("rename-command", "SETBIT hidden"),
];

fn write_beyond_low_limits(client: &mut TestClient) {
    client.run_all(&[
        "SETBIT bits 20000000 1",
        "BITFIELD fields SET u8 20000000 1",
        "SETRANGE text 2000000 x",
        "APPEND text y",
        "BF.RESERVE filter 0.01 2000000",
        "JSON.SET document $ '\"\"'",
    ]);
    assert!(
        !client.call(&["JSON.STRAPPEND", "document", "$", &format!("{:?}", "x".repeat(2 << 20))]).is_error()
    );
}

fn digest(node: &TestNode) -> String {
    node.client().run("DEBUG DIGEST").text()
}

fn replica_of(primary: &TestNode, options: &[(&str, &str)]) -> TestServer {
    let replica = TestServer::ours(options);
    follow(&replica, primary.port);
    wait_link(&replica);
    replica
}

fn catch_up(primary: &TestNode, replica: &TestNode) {
    let end = number(primary, "replication", "master_repl_offset");
    until("the replica has everything", || number(replica, "replication", "master_repl_offset") >= end);
    assert_eq!(number(primary, "stats", "sync_full"), 1);
}

#[test]
fn limits_for_clients_do_not_apply_to_the_primary() {
    let primary = TestServer::ours(&[DEBUG, ("repl-backlog-size", "16mb")]);
    let replica = replica_of(&primary, &[LOW_LIMITS, &[DEBUG, ("maxmemory", "1")]].concat());
    replica.client().run("ACL SETUSER default -@write");
    write_beyond_low_limits(&mut primary.client());
    catch_up(&primary, &replica);
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn limits_for_clients_do_not_apply_to_the_append_only_file() {
    let mut server = TestServer::ours(&[DEBUG, ("appendonly", "yes"), ("appendfsync", "always")]);
    until_rewritten(&server);
    write_beyond_low_limits(&mut server.client());
    let before = digest(&server);
    server.kill();
    server.set_all(LOW_LIMITS);
    server.start();
    until("the file is loaded", || server.field("persistence", "loading") == "0");
    assert_eq!(digest(&server), before);
}

#[test]
fn writes_that_read_expired_data_store_the_same_on_a_replica() {
    // In this mode reads leave expired keys and fields in place.
    let primary = TestServer::ours(&[("import-mode", "yes")]);
    let replica = replica_of(&primary, &[]);
    let mut client = primary.client();
    client.run_all(&[
        "RPUSH ids 1",
        "HSET h1 sorted old counted 7 stays 1",
        "SADD gone old",
        "SADD stays new",
    ]);
    client.run_all(&["HPEXPIRE h1 1 FIELDS 2 sorted counted", "PEXPIRE gone 1"]);
    until("the set has expired", || client.line("EXISTS gone").int() == 0);
    client.run_all(&[
        "SORT ids GET h*->sorted STORE list",
        "HINCRBY h1 counted 1",
        "SUNIONSTORE union gone stays",
    ]);
    catch_up(&primary, &replica);
    let read = |node: &TestNode| {
        ["LRANGE list 0 -1", "HGET h1 counted", "SCARD union"].map(|line| node.client().run(line))
    };
    assert_eq!(read(&replica), read(&primary));
}
