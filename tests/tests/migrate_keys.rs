//! MIGRATE between servers, ours and Redis, in both directions.

use redoubt_tests::process::StopGuard;
use redoubt_tests::reply::ok;
use redoubt_tests::server::{ServerKind, TestServer};
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestReply};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const PASSWORD: &str = "sesame";

fn migrate(from: &mut TestClient, to: &TestServer, key: &str, more: &[&str]) -> TestReply {
    let port = to.port.to_string();
    from.call(&[&["MIGRATE", "127.0.0.1", &port, key, "0", "5000"], more].concat())
}

/// The same steps between all pairs have the same answers.
#[test]
fn keys_go_to_another_server() {
    for (source, target) in [
        (ServerKind::Ours, ServerKind::Ours),
        (ServerKind::Ours, ServerKind::Redis7),
        (ServerKind::Redis7, ServerKind::Ours),
    ] {
        let Some(from) = TestServer::start(source, &[]) else { continue };
        let Some(to) = TestServer::start(target, &[("requirepass", PASSWORD)]) else { continue };
        let (mut here, mut there) = (from.client(), to.client());
        let way = format!("{} to {}", source.name(), target.name());
        assert_eq!(there.call(&["AUTH", PASSWORD]), ok());
        for line in ["SET a 1", "RPUSH list 1 2 3", "SET soon 1 PX 100000", "SET b 2", "SET c 3"] {
            assert!(!here.line(line).is_error());
        }
        let refused = migrate(&mut here, &to, "a", &[]).text();
        assert!(refused.contains("NOAUTH"), "{way}: {refused}");
        let auth = ["AUTH", PASSWORD];
        assert_eq!(migrate(&mut here, &to, "a", &[&["COPY"], &auth[..]].concat()), ok(), "{way}");
        assert_eq!(here.line("GET a").text(), "1", "{way}");
        let busy = migrate(&mut here, &to, "a", &auth).text();
        assert!(busy.contains("BUSYKEY"), "{way}: {busy}");
        assert_eq!(here.line("SET a 2"), ok());
        let user = ["REPLACE", "AUTH2", "default", PASSWORD];
        assert_eq!(migrate(&mut here, &to, "a", &user), ok(), "{way}");
        let many = ["AUTH", PASSWORD, "KEYS", "list", "soon", "b", "missing"];
        assert_eq!(migrate(&mut here, &to, "", &many), ok(), "{way}");
        assert_eq!(here.line("KEYS *").list(), [TestReply::Bulk("c".into())], "{way}");
        assert_eq!(
            there.line("MGET a b").list().iter().map(TestReply::text).collect::<String>(),
            "22",
            "{way}"
        );
        assert_eq!(there.line("LLEN list"), TestReply::Int(3), "{way}");
        assert!((1..=100_000).contains(&there.line("PTTL soon").int()), "{way}");
    }
}

#[test]
fn nothing_is_lost_while_clients_write() {
    let (from, to) = (TestServer::ours(&[]), TestServer::ours(&[]));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopGuard(&done);
        let writers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    let mut client = from.client();
                    let mut count = 0;
                    while !done.load(Relaxed) {
                        assert!(!client.line("INCR hits").is_error());
                        count += 1;
                    }
                    count
                })
            })
            .collect();
        let mut client = from.client();
        // What comes after a move counts from one again: it is added up there.
        let mut sum = 0;
        for _ in 0..50 {
            until("a writer has made the key", || client.run("EXISTS hits").int() == 1);
            assert_eq!(migrate(&mut client, &to, "hits", &["REPLACE"]), ok());
            sum += to.client().line("GETDEL hits").text().parse::<i64>().unwrap();
        }
        done.store(true, Relaxed);
        let counted: i64 = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
        let left = client.line("GET hits");
        let left = if left.is_nil() { 0 } else { left.text().parse().unwrap() };
        assert_eq!(sum + left, counted);
    });
}

#[test]
fn a_server_that_sends_keys_to_itself_keeps_them() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    assert_eq!(client.line("SET a 1"), ok());
    let port = server.port.to_string();
    let sent = client.call(&["MIGRATE", "127.0.0.1", &port, "a", "0", "200", "REPLACE"]);
    assert!(sent.text().starts_with("IOERR"), "{sent}");
    assert_eq!(client.line("GET a").text(), "1");
}
