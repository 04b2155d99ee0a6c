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
fn a_client_whose_pushes_wait_is_read_no_faster_than_it_is_forwarded() {
    const CALLS: usize = 20_000;
    let all = TestDeployment::start(3, &[("client-query-buffer-limit", "4mb")]);
    let mut client = all.other().client();
    client.run_all(&["HELLO 3", "CLIENT TRACKING ON BCAST"]);
    let (mut stream, call) = (client.stream().try_clone().unwrap(), format!("SET k {}", "x".repeat(1000)));
    std::thread::spawn(move || stream.write_all(&encode_lines(&[&call]).repeat(CALLS)));
    (0..CALLS).for_each(|_| while client.read().unwrap() != ok() {});
}

#[test]
fn a_script_that_does_not_end_is_not_sent_to_the_next_primary() {
    let mut all = TestDeployment::start(3, &[QUICK, ("ha-script-timeout", "1000")]);
    // The second has few slices, each of which is long.
    for (script, is_killed) in [
        ("redis.call('incr', KEYS[1]) while true do end", false),
        ("redis.call('incr', KEYS[1]) local s = ('x'):rep(1e6) while true do redis.sha1hex(s) end", false),
        ("while true do end", true),
    ] {
        let (old, mut client) = (all.wait_ready(), all.other().client());
        client.run("SET n 0");
        client.send(&["EVAL", script, "1", "n"]).unwrap();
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
fn a_script_that_only_reads_begins_again_when_the_primary_stops() {
    for mode in ["READONLY", "READWRITE"] {
        let mut all = TestDeployment::start(3, &[("busy-reply-threshold", "600000")]);
        let old = all.wait_ready();
        let mut readers = [1, 2].map(|more| all.nodes[(old + more) % 3].client());
        for (reader, key) in readers.iter_mut().zip(["a", "b"]) {
            reader.run(mode);
            reader.send(&["EVAL_RO", "while true do end", "1", key]).unwrap();
        }
        until("both scripts run", || {
            all.nodes.iter().map(|node| number(node, "stats", "redoubt_long_calls")).sum::<i64>() >= 2
        });
        all.nodes[old].stop();
        for node in [1, 2].map(|more| &all.nodes[(old + more) % 3]) {
            until("the node leads or follows", || {
                node.field("ha", "ha_serving") == "1"
                    || node.field("replication", "master_link_status") == "up"
            });
        }
        readers.iter_mut().for_each(|reader| assert!(!reader.has_data(Duration::ZERO).unwrap(), "{mode}"));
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

#[test]
fn the_reply_behind_muted_writes_waits_for_their_commit() {
    let all = TestDeployment::start(3, &[QUICK]);
    let primary = &all.nodes[all.wait_ready()];
    let mut client = primary.client();
    all.others().iter().for_each(|node| node.signal("STOP"));
    client.send_raw(&encode_lines(&["CLIENT REPLY OFF", "SET a 1", "SET b 1", "CLIENT REPLY ON"])).unwrap();
    until("the lease has ended", || number(primary, "ha", "ha_lease_left_ms") == 0);
    let is_confirmed = client.has_data(Duration::from_millis(10)).unwrap_or(false)
        && client.read().is_ok_and(|reply| reply == ok());
    assert!(!is_confirmed);
}

#[test]
fn a_half_closed_pipeline_runs_past_a_pop_that_need_not_wait() {
    let all = TestDeployment::start(3, &[]);
    let long = "EVAL \"for i = 1, 3000000 do end\" 0";
    for (node, first) in all
        .nodes
        .iter()
        .flat_map(|node| ["SELECT 0", "CONFIG SET maxmemory 0", long].map(|first| (node, first)))
    {
        let (mut admin, mut client) = (node.client(), node.client());
        admin.run_all(&["FLUSHALL", "RPUSH list a"]);
        client
            .send_raw(
                format!("SET a 1\r\n{first}\r\nBLMOVE list other LEFT LEFT 1\r\nSET last 1\r\n").as_bytes(),
            )
            .unwrap();
        client.stream().shutdown(Shutdown::Write).unwrap();
        let replies = [(); 4].map(|()| client.read().unwrap_or_else(|error| panic!("{first}: {error}")));
        assert_eq!((replies[2].text(), &replies[3]), ("a".into(), &ok()));
    }
}

#[test]
fn the_first_forwarded_read_is_invalidated_behind_its_reply() {
    let all = TestDeployment::start(3, &[]);
    let (mut writer, mut client) = (all.nodes[all.wait_ready()].client(), all.other().client());
    client.hello3();
    client.run("CLIENT TRACKING ON OPTIN");
    // The read waits for the script, whose write reaches the replica before the reply.
    let script = "redis.call('set', KEYS[1], 1) for i = 1, 30000000 do end redis.call('set', KEYS[1], 2)";
    writer.send(&["EVAL", script, "1", "k"]).unwrap();
    client.send_raw(&encode_lines(&["CLIENT CACHING YES", "GET k"])).unwrap();
    let mut replies = 0;
    while replies < 2 {
        replies += usize::from(!matches!(client.read().unwrap(), TestReply::Push(_)));
    }
    writer.read().unwrap();
    writer.run("INCR k");
    assert!(matches!(client.read().unwrap(), TestReply::Push(_)));
}

#[test]
fn a_caching_client_that_is_being_closed_for_a_gap_keeps_no_reply() {
    let options = [ONE_SERVER, &[QUICK, ("ha-drain-timeout", "600000")]].concat();
    let mut cluster = TestDeployment::start_cluster(3, 0, &options);
    let has_key = |node: &TestNode| !node.client().line("GET a").is_error();
    let own = cluster.nodes.iter().position(has_key).unwrap();
    let mut client = cluster.nodes[own].service();
    client.hello3();
    // An open transaction delays the close.
    client.run_all(&["CLIENT TRACKING ON", "WATCH a"]);
    cluster.nodes[(own + 1) % 3].kill();
    let mut in_a_row = 0;
    until("each reply is invalidated", || {
        send(&mut client, "GET a");
        let pushes =
            std::iter::repeat_with(|| client.read().unwrap()).take_while(|reply| !reply.is_nil()).count();
        in_a_row = if pushes > 0 { in_a_row + 1 } else { 0 };
        in_a_row == 20
    });
}

#[test]
fn a_shard_that_has_flushed_its_scripts_fetches_only_newer_ones() {
    let cluster = TestDeployment::start_cluster(3, 0, ONE_SERVER);
    let owner = cluster.nodes.iter().find(|node| !node.client().line("GET a").is_error()).unwrap();
    // Another node would send the text from its own cache.
    let mut client = owner.service();
    let sha = client.run("SCRIPT LOAD 'return 7'").text();
    let loaded = std::time::Instant::now();
    until("the script is older than a question takes", || loaded.elapsed() > Duration::from_secs(3));
    owner.client().run("SCRIPT FLUSH");
    assert!(client.line(&format!("EVALSHA {sha} 1 a")).text().starts_with("NOSCRIPT"));
    client.run_all(&["SCRIPT FLUSH", "EVAL 'return 7' 1 b"]);
    assert_eq!(client.run(&format!("EVALSHA {sha} 1 a")).int(), 7);
}

#[test]
fn a_busy_former_primary_holds_back_no_invalidation() {
    let cluster = TestDeployment::start_cluster(2, 1, ONE_SERVER);
    let reads = |node: &&TestNode| {
        let mut client = node.client();
        client.run("READONLY");
        !client.line("GET a").is_error()
    };
    let (mut shard, others): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(reads);
    shard.sort_by_key(|node| node.field("ha", "ha_serving") == "0");
    let caching = || {
        let mut client = others[0].service();
        client.hello3();
        client.run("CLIENT TRACKING ON");
        client
    };
    let _listener = caching();
    shard[1].client().run("CLUSTER FAILOVER");
    until("the replica leads", || shard[1].field("ha", "ha_serving") == "1");
    cluster.wait_cluster();
    let (mut busy, mut client) = (shard[0].client(), caching());
    until("the former primary follows", || reads(&shard[0]));
    busy.run("READONLY");
    busy.send(&["EVAL_RO", "while true do end", "1", "a"]).unwrap();
    for _ in 0..20 {
        send(&mut client, "GET a");
        while matches!(client.read().unwrap(), TestReply::Push(_)) {}
        shard[1].client().run("INCR a");
        assert!(matches!(client.read().unwrap(), TestReply::Push(_)));
    }
}

#[test]
fn a_pause_of_one_node_holds_up_no_client_of_another() {
    let all = TestDeployment::start(3, &[]);
    let (others, mut client) = (all.others(), all.nodes[all.primary()].client());
    let mut paused = others[0].client();
    paused.run("CLIENT PAUSE 300000 ALL");
    until("the paused node answers", || {
        client.run("CLIENT LIST").text().contains(&format!("node={}", others[0].address()))
    });
}
