//! A script that never ends does not keep an operator from stopping the server, and makes planned changes fail with an error.

use super::{ENDLESS, send_eval};
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::replication::follow;
use redoubt_tests::wait::{info_field, until};
use redoubt_tests::{TestClient, TestServer};
use std::time::Duration;

const WRITES_FIRST: &str = "redis.call('SET', KEYS[1], 'half') while true do end";
const SOON_BUSY: (&str, &str) = ("busy-reply-threshold", "100");

/// Waits until a script has held the key `k` for `busy-reply-threshold`.
#[track_caller]
fn until_busy(client: &mut TestClient) {
    until("the script holds its key", || client.line("GET k").to_string().contains("BUSY"));
}

/// Stops a server in which `begin` has started an endless call on the key `k`, and looks at what a restart finds.
fn shuts_down(begin: impl Fn(&mut TestClient)) {
    for (threads, appendonly) in [("2", "no"), ("2", "yes"), ("1", "yes")] {
        let folder = TestDir::empty();
        let options =
            [SOON_BUSY, ("io-threads", threads), ("appendonly", appendonly), ("dir", folder.path())];
        let mut server = TestServer::ours(&options);
        let (mut client, mut operator) = (server.client(), server.client());
        client.run_all(&["SET k before", "SAVE"]);
        begin(&mut client);
        until_busy(&mut operator);
        assert!(operator.line("SCRIPT KILL").is_error(), "{options:?}");
        operator.send(&["SHUTDOWN", "NOSAVE"]).unwrap();
        let exit = server.wait_exit(Duration::from_secs(20));
        assert!(matches!(exit, Ok(Some(0))), "{options:?}: {exit:?}\n{}", server.log());
        let reply = client.read();
        assert!(!reply.as_ref().is_ok_and(|reply| !reply.is_error()), "{options:?}: {reply:?}");
        let again = TestServer::ours(&options);
        assert_eq!(again.client().line("GET k").text(), "before", "{options:?}");
        assert_eq!(again.client().line("DBSIZE").int(), 1, "{options:?}");
    }
}

#[test]
fn shutdown_nosave_ends_a_script_that_has_written() {
    shuts_down(|client| send_eval(client, WRITES_FIRST, &["k"]));
}

#[test]
fn shutdown_nosave_ends_a_function_that_has_written() {
    let library = format!("#!lua name=lib\nredis.register_function('f', function(KEYS) {WRITES_FIRST} end)");
    shuts_down(|client| {
        assert_eq!(client.call(&["FUNCTION", "LOAD", &library]).text(), "lib");
        client.send(&["FCALL", "f", "1", "k"]).unwrap();
    });
}

#[test]
fn shutdown_nosave_ends_a_transaction_whose_script_has_written() {
    shuts_down(|client| {
        client.run_all(&["MULTI", "SET first half", &format!("EVAL \"{WRITES_FIRST}\" 1 k")]);
        client.send(&["EXEC"]).unwrap();
    });
}

#[test]
fn a_script_in_a_transaction_is_killed_on_the_only_worker() {
    let server = TestServer::ours(&[SOON_BUSY, ("io-threads", "1")]);
    let (mut client, mut operator) = (server.client(), server.client());
    client.run_all(&["MULTI", &format!("EVAL '{ENDLESS}' 1 k"), "INCR k"]);
    client.send(&["EXEC"]).unwrap();
    until_busy(&mut operator);
    assert_eq!(operator.line("SCRIPT KILL").text(), "OK");
    let replies = client.read().unwrap().list();
    assert!(replies[0].text().starts_with("ERR Script killed by user"), "{}", replies[0]);
    assert_eq!(replies[1].int(), 1);
}

#[test]
fn sigterm_discards_a_transaction_whose_script_it_kills() {
    let folder = TestDir::empty();
    let options = [SOON_BUSY, ("dir", folder.path()), ("save", "3600 1")];
    let mut server = TestServer::ours(&options);
    let (mut client, mut operator) = (server.client(), server.client());
    client.run_all(&["SET k before", "MULTI", &format!("EVAL '{ENDLESS}' 1 k"), "SET k after"]);
    client.send(&["EXEC"]).unwrap();
    until_busy(&mut operator);
    server.signal("TERM");
    let reply = client.read().unwrap();
    assert!(reply.is_error() && reply.text().starts_with("EXECABORT"), "{reply}");
    assert!(matches!(server.wait_exit(Duration::from_secs(20)), Ok(Some(0))));
    assert_eq!(TestServer::ours(&options).client().line("GET k").text(), "before");
}

#[test]
fn a_transaction_that_has_begun_goes_on_after_client_kill() {
    let server = TestServer::ours(&[SOON_BUSY]);
    let (mut client, mut operator) = (server.client(), server.client());
    let id = client.run("CLIENT ID").int();
    client.run_all(&["MULTI", "PUBLISH news sent", &format!("EVAL '{ENDLESS}' 1 k"), "SET k after"]);
    client.send(&["EXEC"]).unwrap();
    until_busy(&mut operator);
    operator.run(&format!("CLIENT KILL ID {id}"));
    client.expect_close();
    operator.run("SCRIPT KILL");
    until("the rest of the transaction has run", || operator.line("GET k").to_string().contains("after"));
}

#[test]
fn a_snapshot_that_waits_for_a_script_holds_up_no_other_partition() {
    let server = TestServer::ours(&[SOON_BUSY, ("io-threads", "1")]);
    let (mut client, mut operator, mut waiter) = (server.client(), server.client(), server.client());
    // The partitions of `b` and `f` come before that of `k`.
    waiter.send(&["BLPOP", "b", "f", "0"]).unwrap();
    until("BLPOP waits", || info_field(&mut operator, "clients", "blocked_clients") == "1");
    send_eval(&mut client, "redis.call('GET', KEYS[1]) while true do end", &["k"]);
    until_busy(&mut operator);
    operator.run("CONFIG SET appendonly yes");
    until("the snapshot waits", || {
        info_field(&mut operator, "persistence", "aof_rewrite_in_progress") == "1"
    });
    (0..100).for_each(|_| assert!(operator.run("GET f").is_nil()));
    operator.run("RPUSH b element");
    assert_eq!(waiter.read().unwrap().list()[1].text(), "element");
    operator.run("SCRIPT KILL");
}

#[test]
fn scripts_and_libraries_of_a_running_transaction_are_shown_only_if_they_are_safe() {
    let deployment = TestDeployment::start(3, &[SOON_BUSY]);
    let primary = deployment.wait_ready();
    let (mut client, mut other) = (deployment.nodes[primary].client(), deployment.nodes[primary].client());
    client.run("MULTI");
    client.call(&["FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)"]);
    client.run_all(&["EVAL 'return 42' 0", &format!("EVAL '{ENDLESS}' 1 k")]);
    client.send(&["EXEC"]).unwrap();
    until_busy(&mut other);
    assert!(other.line("FUNCTION LIST").to_string().contains("BUSY"));
    let sha = other.run("SCRIPT LOAD 'return 42'").text();
    deployment.nodes[primary].signal("KILL");
    let next = &deployment.nodes[(primary + 1) % 3];
    let run = || next.ask(&format!("EVALSHA {sha} 0")).filter(|reply| !reply.is_error());
    until("the next primary knows the script", || run().is_some_and(|reply| reply.int() == 42));
}

#[test]
fn a_script_that_only_reads_ends_when_its_client_leaves() {
    let server = TestServer::ours(&[SOON_BUSY]);
    let (mut client, mut other) = (server.client(), server.client());
    client.send(&["EVAL_RO", ENDLESS, "1", "k"]).unwrap();
    until_busy(&mut other);
    drop(client);
    until("the script has let go of its key", || !other.line("SET k v").is_error());
    assert!(other.line("SCRIPT KILL").text().starts_with("NOTBUSY"));
}

/// Sends a call that has to wait for all writes beside one that never ends. The server must refuse it, and go on as a primary.
#[track_caller]
fn is_refused(connect: impl Fn() -> TestClient, call: &str) {
    let (mut client, mut operator) = (connect(), connect());
    send_eval(&mut client, WRITES_FIRST, &["k"]);
    until_busy(&mut operator);
    let reply = operator.line(call);
    assert!(reply.is_error(), "{call}: {reply}");
    // This key is in another partition than the script's.
    assert_eq!(connect().line("SET other v").text(), "OK", "after {call}");
    assert_eq!(info_field(&mut operator, "replication", "role"), "master", "after {call}");
}

#[test]
fn client_pause_is_refused_beside_a_script_that_has_written() {
    for call in ["CLIENT PAUSE 600000 WRITE", "CLIENT PAUSE 600000 ALL"] {
        let server = TestServer::ours(&[SOON_BUSY]);
        is_refused(|| server.client(), call);
    }
}

#[test]
fn replicaof_is_refused_beside_a_script_that_has_written() {
    let [server, other] = [(); 2].map(|()| TestServer::ours(&[SOON_BUSY]));
    is_refused(|| server.client(), &format!("REPLICAOF 127.0.0.1 {}", other.port));
}

#[test]
fn a_plain_failover_is_refused_beside_a_script_that_has_written() {
    let [primary, replica] =
        [(); 2].map(|()| TestServer::ours(&[SOON_BUSY, ("repl-diskless-sync-delay", "0")]));
    follow(&replica, primary.port);
    let mut client = primary.client();
    client.run("SET ready 1");
    until("the replica is online", || client.run("WAIT 1 100").int() == 1);
    is_refused(|| primary.client(), "FAILOVER");
    assert_eq!(info_field(&mut client, "replication", "master_failover_state"), "no-failover");
}

#[test]
fn a_handover_is_refused_beside_a_script_that_has_written() {
    let deployment = TestDeployment::start(3, &[SOON_BUSY]);
    let primary = &deployment.nodes[deployment.wait_ready()];
    is_refused(|| primary.client(), "FAILOVER");
}
