//! Calls that wait for a long call keep their order and are not dropped, and long calls share a bounded number of threads.

use super::fill;
use redoubt_tests::client::encode;
use redoubt_tests::process::StopGuard;
use redoubt_tests::wait::{field_in, number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::net::Shutdown;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const SLOW_PUSH: &str = "redis.call('RPUSH', KEYS[1], unpack(ARGV)) for n = 1, 5000000 do end return 1";
const NEVER_BUSY: (&str, &str) = ("busy-reply-threshold", "600000");

fn blocked(server: &TestServer) -> i64 {
    number(server, "clients", "blocked_clients")
}

/// Starts a script that holds the key `k` until SCRIPT KILL, and returns its client.
fn hold_key(server: &TestServer) -> TestClient {
    let mut holder = server.client();
    holder.send(&["EVAL", "while true do end", "1", "k"]).unwrap();
    until("the script has left its worker", || number(server, "stats", "redoubt_long_calls") == 1);
    holder
}

/// Connects clients one after the other. Each sends the call for its number, and waits before the next one comes.
fn line_up(server: &TestServer, count: i64, call: impl Fn(i64) -> String) -> Vec<TestClient> {
    let before = blocked(server);
    let arrive = |place| {
        let mut client = server.client();
        client.send(&call(place).split(' ').collect::<Vec<_>>()).unwrap();
        until("the client counts as blocked", || blocked(server) > before + place);
        client
    };
    (0..count).map(arrive).collect()
}

/// Sends calls in one piece and closes the sending side of the connection.
fn send_and_close(server: &TestServer, calls: &[&[&str]]) -> TestClient {
    let mut client = server.client();
    client.send_raw(&calls.iter().flat_map(|call| encode(call)).collect::<Vec<u8>>()).unwrap();
    client.stream().shutdown(Shutdown::Write).unwrap();
    client
}

#[test]
fn clients_behind_a_slow_script_run_in_order_of_arrival() {
    let server = TestServer::ours(&[NEVER_BUSY, ("io-threads", "2")]);
    let _holder = hold_key(&server);
    let mut clients = line_up(&server, 12, |place| format!("RPUSH k {place}"));
    server.client().run("SCRIPT KILL");
    let lengths: Vec<i64> = clients.iter_mut().map(|client| client.read().unwrap().int()).collect();
    assert_eq!(lengths, (1..=12).collect::<Vec<_>>());
}

#[test]
fn blocked_clients_keep_their_order_after_a_slow_script() {
    let server = TestServer::ours(&[("io-threads", "2")]);
    let mut waiters = line_up(&server, 8, |_| "BLPOP k 0".to_owned());
    let mut client = server.client();
    for jobs in [&["0"][..], &["1"], &["2", "3", "4"], &["5"], &["6", "7"]] {
        assert_eq!(client.call(&[&["EVAL", SLOW_PUSH, "1", "k"], jobs].concat()), TestReply::Int(1));
    }
    let jobs: Vec<String> =
        waiters.iter_mut().map(|waiter| waiter.read().unwrap().list()[1].text()).collect();
    assert_eq!(jobs, ["0", "1", "2", "3", "4", "5", "6", "7"]);
}

#[test]
fn a_blocked_client_is_served_before_the_call_behind_a_slow_script() {
    let server = TestServer::ours(&[("io-threads", "2")]);
    let mut client = server.client();
    for _ in 0..10 {
        until("nobody is blocked", || blocked(&server) == 0);
        let mut waiters = line_up(&server, 1, |_| "BLPOP k 0".to_owned());
        let calls = [encode(&["EVAL", SLOW_PUSH, "1", "k", "job"]), encode(&["LPOP", "k"])];
        client.send_raw(&calls.concat()).unwrap();
        assert_eq!([(); 2].map(|()| client.read().unwrap()), [TestReply::Int(1), TestReply::Nil]);
        assert_eq!(waiters[0].read().unwrap().list()[1].text(), "job");
    }
}

/// Sends a call between two INFO, and returns the number of long calls that the server has begun between these.
fn long_calls_during(client: &mut TestClient, call: &[&str]) -> i64 {
    let info = encode(&["INFO", "stats"]);
    client.send_raw(&[&info[..], &encode(call), &info].concat()).unwrap();
    let [before, reply, after] = [(); 3].map(|()| client.read().unwrap());
    assert!(!reply.is_error(), "{call:?}: {reply}");
    let count =
        |info: TestReply| field_in(&info.text(), "redoubt_long_calls").unwrap().parse::<i64>().unwrap();
    count(after) - count(before)
}

/// There is one worker, so that no long call begins while the system keeps the short call's worker from running.
#[test]
fn a_short_call_on_many_partitions_is_overtaken_by_few_long_ones() {
    let server = TestServer::ours(&[NEVER_BUSY, ("io-threads", "1")]);
    let (mut client, ended) = (server.client(), AtomicBool::new(false));
    let keys = ["a", "b", "c"];
    keys.iter().for_each(|key| fill(&mut client, &format!("SADD {key}"), 0..100_000, |n| n.to_string()));
    std::thread::scope(|scope| {
        let _stop = StopGuard(&ended);
        for key in keys {
            let (mut reader, ended) = (server.client(), &ended);
            scope.spawn(move || {
                // The limit lets a call through that would starve otherwise.
                for _ in (0..400).take_while(|_| !ended.load(Relaxed)) {
                    reader.run(&format!("SINTERCARD 2 {key} {key}"));
                }
            });
        }
        until("long calls run", || number(&server, "stats", "redoubt_long_calls") >= 6);
        let undeclared = ["EVAL", "return redis.call('INCR', 'other')", "0"];
        for call in [&["DBSIZE"][..], &["MGET", "{a}1", "{b}1", "{c}1"], &undeclared].repeat(10) {
            let overtaken = long_calls_during(&mut client, call);
            assert!(overtaken <= 12, "{overtaken} long calls began while {call:?} waited");
        }
    });
}

#[test]
fn requests_behind_an_own_long_call_are_answered_after_a_half_close() {
    let server = TestServer::ours(&[]);
    fill(&mut server.client(), "SADD set", 0..100_000, |n| n.to_string());
    let calls = [
        (&["SUNIONSTORE", "copy", "set"][..], 100_000),
        (&["EVAL", SLOW_PUSH, "1", "k", "job"], 1),
        (&["SINTERCARD", "2", "set", "copy"], 100_000),
    ];
    for (round, (call, reply)) in (1..).zip(calls) {
        let mut client = send_and_close(&server, &[call, &["INCR", "done"]]);
        let replies = [(); 2].map(|()| client.read().ok());
        assert_eq!(replies, [reply, round].map(|number| Some(TestReply::Int(number))), "{call:?}");
    }
}

#[test]
fn requests_behind_the_long_call_of_another_client_are_answered_after_a_half_close() {
    let server = TestServer::ours(&[NEVER_BUSY]);
    let _holder = hold_key(&server);
    let before = blocked(&server);
    let mut client = send_and_close(&server, &[&["INCR", "k"], &["INCR", "k"]]);
    until("the client waits or is closed", || {
        client.has_data(Duration::ZERO).unwrap() || blocked(&server) > before
    });
    server.client().run("SCRIPT KILL");
    assert_eq!([(); 2].map(|()| client.read().ok()), [1, 2].map(|count| Some(TestReply::Int(count))));
}

/// Has 100 clients send the call for their number at once, and counts the server's threads until all are answered.
#[cfg(target_os = "linux")]
#[track_caller]
fn needs_few_threads(server: &TestServer, call: impl Fn(usize) -> String) {
    let threads = || std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().count();
    let mut clients: Vec<TestClient> = (0..100).map(|_| server.client()).collect();
    let idle = threads();
    for (place, client) in clients.iter_mut().enumerate() {
        client.send_raw(format!("{}\r\n", call(place)).as_bytes()).unwrap();
    }
    for client in &mut clients {
        until("the call is answered", || {
            let now = threads();
            assert!(now <= idle + 24, "{now} threads, and {idle} when idle");
            client.has_data(Duration::ZERO).unwrap()
        });
        let reply = client.read().unwrap();
        assert!(!reply.is_error(), "{reply}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn slow_scripts_of_many_clients_share_few_threads() {
    let server = TestServer::ours(&[NEVER_BUSY, ("io-threads", "2")]);
    needs_few_threads(&server, |place| format!("EVAL \"{SLOW_PUSH}\" 1 k{place} job"));
}

#[cfg(target_os = "linux")]
#[test]
fn searches_of_many_clients_share_few_threads() {
    let server = TestServer::ours(&[NEVER_BUSY, ("io-threads", "2")]);
    let mut client = server.client();
    client.run("FT.CREATE index SCHEMA text TEXT");
    client.run("EVAL \"for n = 1, 10000 do redis.call('HSET', 'doc' .. n, 'text', 'word' .. n) end\" 0");
    let search = "FT.AGGREGATE index * TIMEOUT 0 LOAD 1 text GROUPBY 1 @text REDUCE COUNT 0 LIMIT 0 1";
    needs_few_threads(&server, |_| search.to_owned());
}
