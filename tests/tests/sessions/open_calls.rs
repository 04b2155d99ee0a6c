//! Calls that have no reply yet, in the states that a comparison of replies cannot see or takes too long to reach.

use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::ONE_SERVER;

#[test]
fn the_pipeline_of_a_caching_or_muted_client_is_sent_before_its_first_reply() {
    for all in [TestDeployment::start(3, ONE_SERVER), TestDeployment::start_cluster(2, 1, ONE_SERVER)] {
        let replica = all.nodes.iter().find(|node| node.field("ha", "ha_serving") == "0").unwrap();
        for (state, replies) in [("CLIENT TRACKING ON", 301), ("CLIENT REPLY OFF", 0)] {
            let (mut admin, mut client) = (replica.service(), replica.service());
            admin.run_all(&["SET n 0", "CLIENT PAUSE 300000 WRITE"]);
            let before = number(replica, "ha", "ha_relayed_commands");
            let calls = [&[state][..], &["INCR n", "GET n"].repeat(150), &["CLIENT REPLY ON"]].concat();
            client.send_raw(&encode_lines(&calls)).unwrap();
            until("all are forwarded", || number(replica, "ha", "ha_relayed_commands") == before + 300);
            admin.run("CLIENT UNPAUSE");
            (0..replies).for_each(|_| assert!(!client.read().unwrap().is_error()));
            assert_eq!((client.read().unwrap(), client.run("GET n").text()), (ok(), "150".into()));
        }
    }
}

#[test]
fn a_script_that_does_not_end_is_not_sent_to_the_next_primary() {
    let mut all = TestDeployment::start(3, &[QUICK, ("ha-script-timeout", "1000")]);
    for (script, is_killed) in [("redis.call('incr', KEYS[1])", false), ("", true)] {
        let (old, mut client) = (all.wait_ready(), all.other().client());
        client.run("SET n 0");
        client.send(&["EVAL", &format!("{script} while true do end"), "1", "n"]).unwrap();
        if is_killed {
            // A script that only reads causes no failover by itself.
            assert!(!client.has_data(Duration::from_secs(6)).unwrap());
            all.nodes[old].kill();
        }
        let reply = client.read_unless(Duration::from_secs(60), || false).unwrap();
        assert!(reply.text().contains("a script that did not end"), "{reply}");
        assert_eq!(client.run("INCR n").int(), 1);
    }
}

#[test]
fn a_script_that_a_replica_runs_is_killed_there() {
    let all = TestDeployment::start(3, &[]);
    let (mut reader, mut admin) = (all.other().client(), all.other().client());
    reader.run("READONLY");
    reader.send(&["EVAL_RO", "while true do end", "1", "k"]).unwrap();
    until("the script is killed", || admin.line("SCRIPT KILL") == ok());
    assert!(reader.read().unwrap().text().contains("killed"));
}

#[test]
fn a_call_that_wakes_by_its_timer_has_the_present_rights() {
    let server = TestServer::ours(&[]);
    let (mut admin, mut worker) = (server.client(), server.client());
    admin.run_all(&["ACL SETUSER w on nopass ~* +@all", "XGROUP CREATE s g $ MKSTREAM", "XADD s * a b"]);
    admin.run("XREADGROUP GROUP g first STREAMS s >");
    worker.run("AUTH w x");
    send(&mut worker, "XREADGROUP GROUP g second BLOCK 0 CLAIM 3000 STREAMS s >");
    until("it waits", || number(&server, "clients", "blocked_clients") == 1);
    admin.run("ACL SETUSER w resetkeys");
    assert!(worker.read().unwrap().text().starts_with("NOPERM"));
}

#[test]
fn a_script_is_found_in_all_shards_also_without_eval_or_script() {
    for (disabled, first) in
        [("EVAL", &["SCRIPT", "LOAD", "return 7"][..]), ("SCRIPT", &["EVAL", "return 7", "1", "b"])]
    {
        let mut cluster = TestDeployment::new_cluster((3, 0), 0, ONE_SERVER);
        for node in &mut cluster.nodes {
            node.set_all(&[("rename-command", &format!("{disabled} "))]);
            node.start();
        }
        cluster.wait_cluster();
        let sha = TestServer::ours(&[]).client().run("SCRIPT LOAD 'return 7'").text();
        assert!(!cluster.nodes[0].service().call(first).is_error());
        for (node, key) in cluster.nodes.iter().flat_map(|node| ["a", "b", "c"].map(|key| (node, key))) {
            assert_eq!(node.service().run(&format!("EVALSHA {sha} 1 {key}")).int(), 7, "{disabled}");
        }
    }
}

#[test]
fn a_wait_for_all_shards_is_answered_after_its_client_has_closed_its_side() {
    let cluster = TestDeployment::start_cluster(2, 0, ONE_SERVER);
    let mut client = cluster.nodes[0].service();
    send(&mut client, "WAIT 0 0");
    client.stream().shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.read().unwrap().int(), 0);
}
