//! Nothing is written while writes are paused, however long ago the call began.

use super::fill;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::process::StopGuard;
use redoubt_tests::replication::follow;
use redoubt_tests::wait::{field, info_field, number, until};
use redoubt_tests::{TestClient, TestServer};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Starts a primary and a replica that acknowledges its writes.
fn with_replica() -> [TestServer; 2] {
    let options =
        [("repl-diskless-sync-delay", "0"), ("io-threads", "2"), ("busy-reply-threshold", "600000")];
    let [primary, replica] = [(); 2].map(|()| TestServer::ours(&options));
    follow(&replica, primary.port);
    let mut client = primary.client();
    client.run("SET ready 1");
    until("the replica is online", || client.run("WAIT 1 100").int() == 1);
    [primary, replica]
}

/// Pauses writes, and asserts that the data do not change from the reply to that until after a read of the key `k`.
#[track_caller]
fn pause_holds(operator: &mut TestClient, what: &str) {
    // The replication offset would also move with the primary's PING.
    let changes = |client: &mut TestClient| info_field(client, "persistence", "rdb_changes_since_last_save");
    operator.run("CLIENT PAUSE 600000 WRITE");
    let before = changes(operator);
    operator.run("EXISTS k");
    let after = changes(operator);
    operator.run("CLIENT UNPAUSE");
    assert_eq!(before, after, "changes during the pause: {what}");
}

#[test]
fn client_pause_answers_after_a_long_write_that_has_begun() {
    let server = TestServer::ours(&[("io-threads", "2"), ("busy-reply-threshold", "600000")]);
    let (mut client, mut operator) = (server.client(), server.client());
    fill(&mut client, "SADD set", 0..210_000, |n| n.to_string());
    let (write, compute) = ("redis.call('INCR', KEYS[1])", "for n = 1, 20000000 do end");
    let library =
        format!("#!lua name=lib\nredis.register_function('f', function(KEYS) {compute} {write} end)");
    client.call(&["FUNCTION", "LOAD", &library]);
    let (writes_first, computes_first) = (format!("{write} {compute} {write}"), format!("{compute} {write}"));
    let calls = [
        &["EVAL", &writes_first, "1", "k"][..],
        &["EVAL", &computes_first, "1", "k"],
        &["FCALL", "f", "1", "k"],
        &["SUNIONSTORE", "k", "set"],
        &["SORT", "set", "STORE", "k"],
    ];
    for call in calls {
        let before = number(&server, "stats", "redoubt_long_calls");
        client.send(call).unwrap();
        until("the call has left its worker", || number(&server, "stats", "redoubt_long_calls") > before);
        pause_holds(&mut operator, &call.join(" "));
        assert!(!client.read().unwrap().is_error(), "{call:?}");
    }
}

#[test]
fn no_short_write_gets_through_a_pause() {
    let server = TestServer::ours(&[("io-threads", "4")]);
    let (mut operator, ended) = (server.client(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopGuard(&ended);
        for _ in 0..4 {
            let (mut client, ended) = (server.client(), &ended);
            scope.spawn(move || {
                while !ended.load(Relaxed) {
                    client.send_raw(&b"INCR k\r\n".repeat(16)).unwrap();
                    (0..16).for_each(|_| assert!(!client.read().unwrap().is_error()));
                }
            });
        }
        (0..500).for_each(|_| pause_holds(&mut operator, "INCR"));
    });
}

#[test]
fn a_new_script_that_only_reads_does_not_move_the_offset_of_a_paused_deployment() {
    let deployment =
        TestDeployment::start(3, &[("repl-ping-replica-period", "3600"), ("repl-timeout", "7200")]);
    let primary = &deployment.nodes[deployment.wait_ready()];
    let mut client = primary.client();
    client.run("CLIENT PAUSE 600000 WRITE");
    let before = number(primary, "replication", "master_repl_offset");
    assert_eq!(client.run("EVAL_RO 'return 41' 0").int(), 41);
    assert_eq!(number(primary, "replication", "master_repl_offset"), before);
}

#[test]
fn client_unpause_does_not_let_writes_through_during_a_plain_failover() {
    let [primary, replica] = with_replica();
    let (mut client, mut operator) = (primary.client(), primary.client());
    replica.signal("STOP");
    operator.run_all(&["SET k before", "FAILOVER", "CLIENT UNPAUSE"]);
    client.send(&["SET", "k", "during"]).unwrap();
    until("the write waits or is answered", || {
        client.has_data(Duration::ZERO).unwrap() || number(&primary, "clients", "blocked_clients") == 1
    });
    assert_eq!(field(&primary, "replication", "master_failover_state"), "waiting-for-sync");
    assert_eq!(operator.run("GET k").text(), "before");
    operator.run("FAILOVER ABORT");
    assert_eq!(client.read().unwrap().text(), "OK");
}
