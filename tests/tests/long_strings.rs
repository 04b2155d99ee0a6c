//! Strings whose bytes are shared between their key, replies, the backlog and the append-only file.

use redoubt_tests::client::encode;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// Returns a call on strings whose lengths lie around the limits of sharing.
fn random_call(rng: &mut fastrand::Rng) -> Vec<Vec<u8>> {
    let forms = [
        "SET k v",
        "SET k v",
        "SET k v EX 9000",
        "SET k v KEEPTTL GET",
        "SET k v XX",
        "SETEX k 9000 v",
        "SETNX k v",
        "MSET k v k v",
        "GETSET k v",
        "GET k",
        "GET k",
        "GET k",
        "MGET k k k",
        "APPEND k tail",
        "SETRANGE k 9 changed",
        "SETBIT k 77 1",
        "GETDEL k",
        "RENAME k k",
        "COPY k k REPLACE",
        "PERSIST k",
        "EXPIRE k 9000",
        "STRLEN k",
        "OBJECT REFCOUNT k",
        "PUBLISH k v",
    ];
    let form = forms[rng.usize(..forms.len())];
    let word = |word: &str| match word {
        "k" => KEYS[rng.usize(..KEYS.len())].into(),
        "v" => {
            let around = [100, 16 << 10, 16 << 10, 40_000, 64 << 10, 100_000, 1 << 20][rng.usize(..7)];
            let mut value = vec![0; around - 70 + rng.usize(..90)];
            rng.fill(&mut value);
            value
        }
        word => word.into(),
    };
    form.split(' ').map(word).collect()
}

/// Returns the beginning of each line of a reply.
fn shortened(reply: TestReply) -> Vec<String> {
    reply.to_string().lines().map(|line| format!("{line:.40}")).collect()
}

fn contents(client: &mut TestClient) -> TestReply {
    client.call(&[&["MGET"][..], &KEYS].concat())
}

/// Replies are read only after their whole pipeline is sent, so later calls change strings that are still on their way.
#[test]
fn random_pipelines_give_the_replies_of_redis_and_equal_copies() {
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[("save", "")]) else { return };
    let mut deployment =
        TestDeployment::start(3, &[("appendonly", "yes"), ("auto-aof-rewrite-percentage", "0")]);
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::seed());
    let (mut theirs, primary) = (redis.client(), deployment.wait_ready());
    for round in 0..redoubt_effort::cases(24) {
        let mut calls = Vec::from_iter((0..rng.usize(1..12)).map(|_| random_call(&mut rng)));
        if round % 8 == 7 {
            // The REFCOUNT of Redis includes the queued commands that hold the value.
            calls.retain(|call| call[0] != b"OBJECT");
            // More than a forwarding node sends before it reads replies.
            calls.push(vec!["APPEND".into(), "large".into(), vec![b'x'; 4 << 20]]);
            calls = [vec![vec!["MULTI".into()]], calls, vec![vec!["EXEC".into()]]].concat();
        }
        let mut ours = deployment.nodes[if round % 3 == 2 { (primary + 1) % 3 } else { primary }].client();
        let bytes = Vec::from_iter(calls.iter().flat_map(|call| encode(call)));
        ours.send_raw(&bytes).unwrap();
        for call in &calls {
            let name = String::from_utf8_lossy(&call[0]);
            let replies = [ours.read().unwrap(), theirs.call(call)];
            let names = || Vec::from_iter(calls.iter().map(|call| String::from_utf8_lossy(&call[0])));
            assert!(
                replies[0] == replies[1],
                "round {round}: {name} of {:?}: {:?}",
                names(),
                replies.map(shortened)
            );
        }
    }
    let expected = contents(&mut theirs);
    for restarts in [false, true] {
        if restarts {
            deployment.nodes.iter_mut().for_each(|node| node.kill());
            deployment.nodes.iter_mut().for_each(|node| node.start());
            deployment.wait_ready();
        }
        for node in &deployment.nodes {
            let mut client = node.client();
            client.run("READONLY");
            until("the copy is that of Redis", || contents(&mut client) == expected);
        }
    }
}

#[test]
fn replies_take_no_copies_but_count_against_the_output_limit() {
    let server = TestServer::ours(&[("save", ""), ("client-output-buffer-limit", "normal 100mb 0 0")]);
    let (mut client, mut reader) = (server.client(), server.client());
    client.call(&[&b"SET"[..], b"k", &vec![b'v'; 4 << 20]]);
    let before = number(&server, "memory", "used_memory");
    reader.send(&[&["MGET"][..], &["k"; 20]].concat()).unwrap();
    until("the reply waits", || number(&server, "clients", "client_recent_max_output_buffer") > 60 << 20);
    assert!(number(&server, "memory", "used_memory") < before + (20 << 20));
    client.run("SETRANGE k 0 changed");
    assert!(reader.read().unwrap() == TestReply::Array(vec![TestReply::Bulk(vec![b'v'; 4 << 20]); 20]));

    client.call(&[&b"SET"[..], b"k", &vec![b'w'; 4 << 20]]);
    reader.send(&[&["MGET"][..], &["k"; 30]].concat()).unwrap();
    until("it is closed", || number(&server, "stats", "client_output_buffer_limit_disconnections") == 1);
}

#[test]
fn the_backlog_for_an_absent_replica_shares_the_bytes_of_keys_unless_maxmemory_is_set() {
    const WRITTEN: i64 = 24 << 20;
    for (maxmemory, shares) in [("0", true), ("1gb", false)] {
        let options = [("save", ""), ("repl-backlog-size", "1mb"), ("maxmemory", maxmemory)];
        let mut deployment = TestDeployment::start(3, &options);
        let primary = deployment.wait_ready();
        deployment.nodes[(primary + 1) % 3].kill();
        let node = &deployment.nodes[primary];
        let (mut client, before) = (node.client(), number(node, "memory", "used_memory"));
        for key in 0..WRITTEN >> 19 {
            let reply = client.call(&[&b"SET"[..], key.to_string().as_bytes(), &vec![b'v'; 1 << 19]]);
            assert!(!reply.is_error(), "{reply}");
        }
        assert!(number(node, "replication", "repl_backlog_histlen") >= WRITTEN);
        let beside_keys = number(node, "memory", "used_memory") - before - WRITTEN;
        assert_eq!(beside_keys < WRITTEN / 2, shares, "maxmemory {maxmemory}: {beside_keys} bytes");
    }
}

#[test]
fn long_strings_between_other_writes_take_as_much_memory_on_replicas_as_on_the_primary() {
    let deployment = TestDeployment::start(3, &[("repl-backlog-size", "1mb")]);
    let mut client = deployment.nodes[deployment.wait_ready()].client();
    for (round, length) in (0..40).zip([20_000, 32_000].into_iter().cycle()) {
        let pair = |key: usize| {
            let name = format!("{round}:{key}");
            [
                encode(&["SET", "short", &"s".repeat(length / 25)]),
                encode(&["SET", &name, &"l".repeat(length)]),
            ]
        };
        client.send_raw(&Vec::from_iter((0..50).flat_map(pair)).concat()).unwrap();
        (0..100).for_each(|_| assert!(!client.read().unwrap().is_error()));
    }
    let has_trimmed = |node| number(node, "replication", "repl_backlog_histlen") < 2 << 20;
    until("the backlogs have shrunk", || deployment.nodes.iter().all(has_trimmed));
    until("no node needs 5% more than another", || {
        let all = Vec::from_iter(deployment.nodes.iter().map(|node| number(node, "memory", "used_memory")));
        all.iter().max().unwrap() * 100 < all.iter().min().unwrap() * 105
    });
}
