//! Large values hold up no other client, and take the memory that the server says.

use redoubt_tests::replication::follow;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};

/// Makes the sorted set `large`.
fn fill(client: &mut TestClient) {
    let script = "for n = 1, 100000 do redis.call('ZADD', KEYS[1], n, n) end";
    assert!(client.call(&["EVAL", script, "1", "large"]).is_nil());
}

/// With one worker, another client sees the middle of a short pipeline only if the call there has left the worker.
#[test]
fn others_are_served_during_a_long_call() {
    let server = TestServer::ours(&[("io-threads", "1")]);
    let (mut client, mut other) = (server.client(), server.client());
    fill(&mut client);
    for call in [
        "ZUNIONSTORE {large}copy 2 large large",
        "ZINTERSTORE {large}copy 2 large large",
        "COPY large {large}copy REPLACE",
    ] {
        until(call, || {
            other.line("SET stage before");
            client.send_raw(format!("SET stage during\r\n{call}\r\nSET stage after\r\n").as_bytes()).unwrap();
            let seen =
                std::iter::repeat_with(|| other.line("GET stage").text()).find(|stage| stage != "before");
            (0..3).for_each(|_| assert!(!client.read().unwrap().is_error()));
            seen.as_deref() == Some("during")
        });
    }
}

#[test]
fn wait_covers_the_write_of_a_long_call() {
    let (primary, replica) = (TestServer::ours(&[("repl-diskless-sync-delay", "0")]), TestServer::ours(&[]));
    fill(&mut primary.client());
    follow(&replica, primary.port);
    let slow_script = "for n = 1, 20000000 do end return redis.call('INCR', KEYS[1])";
    for call in [&["ZUNIONSTORE", "copy", "1", "large"], &["EVAL", slow_script, "1", "counter"]] {
        let mut client = primary.client();
        client.line("SET before v");
        assert_eq!(client.line("WAIT 1 0"), TestReply::Int(1));
        replica.signal("STOP");
        assert!(client.call(call).int() > 0);
        assert_eq!(client.line("WAIT 1 1"), TestReply::Int(0), "{call:?}");
        replica.signal("CONT");
    }
}

#[test]
fn del_frees_in_the_background_and_makes_room_at_once() {
    for policy in ["noeviction", "allkeys-lru"] {
        let server = TestServer::ours(&[("maxmemory-policy", policy)]);
        let mut client = server.client();
        fill(&mut client);
        let limit = number(&server, "memory", "used_memory") + 1_000_000;
        client.line(&format!("CONFIG SET maxmemory {limit}"));
        client.send_raw(b"DEL large\r\nSETRANGE text 2000000 x\r\nSET other v\r\n").unwrap();
        (0..3).for_each(|_| assert!(!client.read().unwrap().is_error(), "{policy}"));
        until("it is freed", || number(&server, "memory", "lazyfreed_objects") == 1);
        assert_eq!(client.line("DBSIZE"), TestReply::Int(2), "{policy}");
    }
}

#[test]
fn memory_usage_samples_unless_asked_for_all() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    fill(&mut client);
    let [estimate, exact] =
        ["", " SAMPLES 0"].map(|samples| client.line(&format!("MEMORY USAGE large{samples}")).int());
    assert!((estimate - exact).abs() < exact / 20, "{estimate} of {exact}");
    client.call(&["ZADD", "large", "0", &"x".repeat(1_000_000)]);
    assert!(client.line("MEMORY USAGE large SAMPLES 0").int() > exact + 1_000_000);
    assert!(client.line("MEMORY USAGE large").int() < exact + 1_000_000);
}

#[test]
fn append_does_not_double_a_long_string() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.call(&["SET", "text", &"x".repeat(20_000_000)]);
    client.line("APPEND text y");
    assert!((20_000_000..26_000_000).contains(&client.line("MEMORY USAGE text").int()));
    until("the server takes little more", || number(&server, "memory", "used_memory") < 32_000_000);
}
