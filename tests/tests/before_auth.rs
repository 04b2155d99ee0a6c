//! Limits on the data that an unauthenticated client can make a server keep. Runs against Redoubt and against the
//! reference.

use redoubt_tests::client::encode;
use redoubt_tests::server::on_ours_and;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(10);

fn on_both(test: impl Fn(&TestServer)) {
    on_ours_and(ServerKind::Redis7, &[("requirepass", "secret")], test);
}

#[test]
fn replies_that_nobody_takes_end_the_connection() {
    on_both(|server| {
        let mut client = server.client();
        let pings = encode(&["PING"]).repeat(100_000);
        // The server may close while it is being written to, and what it had answered is lost then.
        let _ = client.send_blindly(&pings);
        let received = client.drain(PATIENCE).map_or(0, |(bytes, closed)| {
            assert!(closed, "{}", server.kind.name());
            bytes.len()
        });
        assert!(received < 100_000, "{}: {received} bytes", server.kind.name());
        let mut other = server.client();
        other.line("AUTH secret");
        until("it is gone", || other.line("CLIENT LIST").text().lines().count() == 1);
    });
}

#[test]
fn who_takes_the_replies_may_try_again_and_again() {
    on_both(|server| {
        let mut client = server.client();
        for _ in 0..2000 {
            assert_eq!(client.line("PING").text(), "NOAUTH Authentication required.");
        }
        assert_eq!(client.line("AUTH secret").text(), "OK");
        // From now on there is no such limit.
        client.send_raw(&encode(&["PING"]).repeat(10_000)).unwrap();
        (0..10_000).for_each(|_| assert_eq!(client.read().unwrap().text(), "PONG"));
    });
}

#[test]
fn requests_are_short() {
    let word = "x".repeat(16_384);
    let cases: [(&str, Vec<u8>, &str); 5] = [
        ("11 words", b"*11\r\n".to_vec(), "-ERR Protocol error: unauthenticated multibulk length"),
        (
            "a long word",
            b"*2\r\n$4\r\nAUTH\r\n$16385\r\n".to_vec(),
            "-ERR Protocol error: unauthenticated bulk length",
        ),
        ("an endless line", vec![b'x'; 70_000], "-ERR Protocol error: too big inline request"),
        (
            "an endless count",
            [b"*".to_vec(), vec![b'1'; 70_000]].concat(),
            "-ERR Protocol error: too big mbulk count string",
        ),
        (
            "what is allowed",
            encode(&["AUTH", &word]),
            "-WRONGPASS invalid username-password pair or user is disabled.",
        ),
    ];
    on_both(|server| {
        for (what, request, answer) in &cases {
            let mut client: TestClient = server.client();
            client.send_raw(request).unwrap();
            assert_eq!(client.read().unwrap().to_string(), *answer, "{what}, {}", server.kind.name());
            if answer.contains("Protocol") {
                assert!(client.drain(PATIENCE).map_or(true, |(_, closed)| closed), "{what}");
            }
        }
    });
}
