//! Calls that a replica forwards wait neither for other clients nor for a round trip each.

use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{info_field, number, until};
use redoubt_tests::{TestClient, TestReply};
use std::time::Duration;

fn replies(client: &mut TestClient, count: usize) -> Vec<TestReply> {
    (0..count).map(|_| client.read().unwrap()).collect()
}

#[test]
fn an_endless_script_holds_up_neither_other_clients_nor_its_kill() {
    let all = TestDeployment::start(3, &[("io-threads", "1"), ("busy-reply-threshold", "100")]);
    let (mut primary, replica) = (all.nodes[all.primary()].client(), all.other());
    let library = "#!lua name=l\nredis.register_function('spin', function(k) redis.call('GET', k[1]) while true do end end)";
    assert_eq!(primary.call(&["FUNCTION", "LOAD", library]).text(), "l");
    let script = "redis.call('GET', KEYS[1]) while true do end";
    for (call, kill) in
        [(["EVAL", script, "1", "k"], "SCRIPT KILL"), (["FCALL", "spin", "1", "k"], "FUNCTION KILL")]
    {
        let [mut looping, mut other] = [(); 2].map(|()| replica.client());
        looping.send(&call).unwrap();
        until("the script is busy", || other.line("GET k").is_error());
        assert_eq!(other.line(kill), ok());
        assert!(looping.read().unwrap().is_error());
    }
}

#[test]
fn clients_leave_a_shared_connection_on_which_a_call_waits() {
    let all = TestDeployment::start(3, &[("io-threads", "1")]);
    let mut primary = all.nodes[all.primary()].client();
    let [mut writer, mut reader] = [(); 2].map(|()| all.other().client());
    reader.run("SET n 1");
    primary.run("CLIENT PAUSE 300000 WRITE");
    writer.send(&["INCR", "n"]).unwrap();
    until("the write waits", || info_field(&mut primary, "clients", "blocked_clients") == "1");
    assert!(!writer.has_data(Duration::from_millis(300)).unwrap());
    assert_eq!(reader.line("GET n").text(), "1");
    primary.run("CLIENT UNPAUSE");
    assert_eq!(writer.read().unwrap().int(), 2);
}

#[test]
fn transactions_and_inline_commands_are_sent_before_earlier_ones_are_answered() {
    let all = TestDeployment::start(3, &[]);
    let (mut primary, replica) = (all.nodes[all.primary()].client(), all.other());
    let long = [vec!["MULTI"], vec!["INCR n"; 70], vec!["EXEC"]].concat();
    let inline = b"INCR n\r\n\r\nSET s \"a\\x41 b\"\nMULTI\r\nGET 's'\r\nEXEC\r\n".to_vec();
    for (unit, calls) in
        [(encode_lines(&["MULTI", "INCR n", "EXEC"]), 3), (encode_lines(&long), 72), (inline, 5)]
    {
        let (bytes, calls) = ([encode_lines(&["SET n 0"]), unit.repeat(40)].concat(), 1 + 40 * calls);
        let (mut client, before) = (replica.client(), number(replica, "ha", "ha_relayed_commands"));
        primary.run("CLIENT PAUSE 300000 WRITE");
        client.send_raw(&bytes).unwrap();
        until("all are forwarded", || number(replica, "ha", "ha_relayed_commands") == before + calls as i64);
        primary.run("CLIENT UNPAUSE");
        let forwarded = replies(&mut client, calls);
        primary.send_raw(&bytes).unwrap();
        assert_eq!(forwarded, replies(&mut primary, calls));
    }
}

#[test]
fn random_pipelines_with_transactions_get_the_replies_of_the_primary() {
    const CALLS: [&str; 16] = [
        "INCR n",
        "INCR n",
        "GET n",
        "PING",
        "LPUSH n x",
        "GET",
        "NOSUCH",
        "SELECT 1",
        "SELECT 0",
        "GET secret",
        "WATCH n",
        "UNWATCH",
        "DISCARD",
        "MULTI",
        "EXEC x",
        "GET large",
    ];
    let all = TestDeployment::start(3, &[]);
    all.other().client().run("ACL SETUSER app on nopass +@all ~n ~large");
    for seed in redoubt_effort::seeds(30) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut lines = vec!["AUTH app x", "FLUSHALL", "SETRANGE large 600000 x", "SET n 0"];
        for _ in 0..12 {
            for (most, end) in [(1, "MULTI"), (3, "EXEC")] {
                lines.extend((0..random.usize(..=most)).map(|_| CALLS[random.usize(..CALLS.len())]));
                lines.push(end);
            }
        }
        let [direct, forwarded] = [&all.nodes[all.primary()], all.other()].map(|node| {
            let mut client = node.client();
            client.send_raw(&encode_lines(&lines)).unwrap();
            replies(&mut client, lines.len())
        });
        let difference = (0..lines.len()).find(|at| direct[*at] != forwarded[*at]);
        assert_eq!(difference.map(|at| &lines[..=at]), None, "seed {seed}");
    }
}

#[test]
fn pipelined_transactions_run_once_across_a_handover_and_a_crash() {
    let mut all = TestDeployment::start(3, &[]);
    let bytes = encode_lines(&["MULTI", "INCR n", "EXEC"]).repeat(50);
    let (mut client, mut last) = (all.nodes[0].client(), 0);
    let mut check_round = |client: &mut TestClient| {
        for replies in replies(client, 150).chunks(3) {
            last += 1;
            assert_eq!(
                (&replies[0], replies[1].text().as_str(), replies[2].list()[0].int()),
                (&ok(), "QUEUED", last)
            );
        }
    };
    for _ in 0..4 {
        let old = all.wait_ready();
        let (mut operator, new) = (all.nodes[old].client(), &all.nodes[(old + 1) % 3]);
        operator.send(&["FAILOVER", "TO", &new.ip.to_string(), "6379"]).unwrap();
        while !operator.has_data(Duration::from_micros(1)).unwrap() {
            client.send_raw(&bytes).unwrap();
            check_round(&mut client);
        }
        client.send_raw(&bytes).unwrap();
        check_round(&mut client);
    }
    let (mut primary, mut client) = (all.nodes[all.wait_ready()].client(), all.other().client());
    client.run("GET n");
    primary.run("CLIENT PAUSE 300000 WRITE");
    client.send_raw(&bytes).unwrap();
    until("they wait", || info_field(&mut primary, "clients", "blocked_clients") == "1");
    all.kill_primary();
    check_round(&mut client);
    assert_eq!(client.line("GET n").text(), last.to_string());
}

/// The manual states this limit.
#[test]
fn a_replica_publishes_an_event_before_the_write_is_committed_and_a_read_waits_for_it() {
    let options =
        [("notify-keyspace-events", "KA"), ("ha-node-timeout", "10000"), ("ha-replica-timeout", "300000")];
    let all = TestDeployment::start(3, &options);
    let (mut writer, replicas) = (all.nodes[all.primary()].client(), all.others());
    let [mut subscriber, mut reader] = [(); 2].map(|()| replicas[0].client());
    subscriber.run("SUBSCRIBE __keyspace@0__:k");
    replicas[1].signal("STOP");
    writer.send(&["SET", "k", "v"]).unwrap();
    assert_eq!(subscriber.read().unwrap().list()[2].text(), "set");
    reader.send(&["GET", "k"]).unwrap();
    assert!(
        ![&mut writer, &mut reader]
            .iter_mut()
            .any(|client| client.has_data(Duration::from_millis(100)).unwrap())
    );
    replicas[1].signal("CONT");
    assert_eq!((writer.read().unwrap(), reader.read().unwrap().text().as_str()), (ok(), "v"));
}

#[test]
fn a_quoted_line_behind_an_empty_request_arrives_unchanged() {
    let all = TestDeployment::start(3, &[]);
    let mut client = all.other().client();
    client.send_raw(&[&encode_lines(&["INCR n"])[..], b"*0\r\nSET k \"a b\"\r\nGET k\r\n"].concat()).unwrap();
    assert_eq!(replies(&mut client, 3)[2].text(), "a b");
}
