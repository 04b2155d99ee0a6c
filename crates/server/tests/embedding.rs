//! Tests of the API for programs that embed the server.
#![allow(clippy::unwrap_used, reason = "a test may")]

use crate::common::{LOCAL, config_of, connect};
use redoubt_config::Config;
use redoubt_server::{CallError, Handle, Message, NodeRole, Server, Value};
use redoubt_tests::ports::free_port;
use std::io::Write;
use std::time::Duration;

#[path = "../examples/three_nodes.rs"]
#[allow(dead_code, reason = "main is for whoever runs the example")]
mod three_nodes;

fn start(settings: &[(&str, &str)]) -> Handle {
    Server::builder().config(config_of(&[LOCAL, settings])).start().unwrap()
}

fn refused(text: &str) -> CallError {
    CallError::Refused(text.into())
}

#[test]
fn replies_are_values() {
    let server = start(&[]);
    assert_eq!(server.execute(["GET", "nothing"]), Ok(Value::Null));
    assert_eq!(server.execute(["INCR", "count"]).unwrap(), 1);
    assert_eq!(server.execute(["RPUSH", "list", "a", "b"]).unwrap().as_int(), Some(2));
    let list = server.execute(["LRANGE", "list", "0", "-1"]).unwrap();
    assert_eq!(list.as_array().unwrap(), [Value::Text(b"a".to_vec()), Value::Text(b"b".to_vec())]);
    let wrong = "WRONGTYPE Operation against a key holding the wrong kind of value";
    assert_eq!(server.execute(["INCR", "list"]), Err(refused(wrong)));
    // More than what is on its way at any time.
    let big = vec![b'x'; 3 << 20];
    server.execute([&b"SET"[..], b"big", &big]).unwrap();
    assert_eq!(server.execute(["GET", "big"]).unwrap().as_bytes(), Some(&big[..]));
}

#[test]
fn what_has_no_single_reply_is_refused() {
    let server = start(&[]);
    let mut client = server.client().unwrap();
    let calls = [&["SUBSCRIBE", "news"][..], &["monitor"], &["CLIENT", "REPLY", "OFF"], &["HELLO", "3"], &[]];
    for call in calls {
        assert!(matches!(client.execute(call), Err(CallError::Refused(_))), "{call:?}");
    }
    assert_eq!(client.execute(["PING"]).unwrap(), "PONG");
}

#[test]
fn a_client_has_a_state_of_its_own() {
    let server = start(&[]);
    let mut client = server.client().unwrap();
    client.execute(["SELECT", "3"]).unwrap();
    client.execute(["SET", "here", "1"]).unwrap();
    assert_eq!(server.execute(["EXISTS", "here"]).unwrap(), 0);
    let shown = client.execute(["CLIENT", "INFO"]).unwrap();
    assert!(
        shown.as_str().unwrap().contains(" addr=embedded:0 ") && shown.as_str().unwrap().contains(" db=3 ")
    );
    let id = client.execute(["CLIENT", "ID"]).unwrap().as_int().unwrap().to_string();
    assert_eq!(server.execute(["CLIENT", "KILL", "ID", &id]).unwrap(), 1);
    assert_eq!(client.execute(["PING"]), Err(CallError::Closed));
    drop(client);
}

#[test]
fn the_program_needs_no_password_and_counts_as_a_client() {
    let server = start(&[("requirepass", "secret"), ("maxclients", "2")]);
    let mut client = server.client().unwrap();
    assert_eq!(client.execute(["RESET"]).unwrap(), "RESET");
    assert_eq!(client.execute(["DBSIZE"]).unwrap(), 0);
    let other = server.client().unwrap();
    assert_eq!(server.execute(["PING"]), Err(refused("ERR max number of clients reached")));
    drop(other);
}

#[tokio::test]
async fn an_async_program_waits_without_blocking() {
    let server = start(&[]);
    let (mut waiting, mut pushing) = (server.client().unwrap(), server.client().unwrap());
    let popped = waiting.call(["BLPOP", "queue", "0"]);
    let pushed = async {
        tokio::task::yield_now().await;
        pushing.call(["RPUSH", "queue", "job"]).await
    };
    let (popped, pushed) = tokio::join!(popped, pushed);
    assert_eq!(pushed.unwrap(), 1);
    assert_eq!(popped.unwrap().as_array().unwrap()[1], "job");
}

/// Polls a call so often, and drops it.
async fn cancel<T>(call: impl Future<Output = T>, polls: usize) {
    let mut call = std::pin::pin!(call);
    for _ in 0..polls {
        if tokio::time::timeout(Duration::ZERO, &mut call).await.is_ok() {
            return;
        }
    }
}

async fn assert_survives_cancellation(server: &Handle) {
    let mut client = server.client().unwrap();
    client.call(["SELECT", "3"]).await.unwrap();
    let large = "x".repeat(1 << 20);
    for round in 1..=30 {
        let pop = ["BLPOP", "queue", "0"];
        cancel(client.call(pop), round % 3).await;
        cancel(client.call_pipeline([pop, ["SET", "large", &large], pop, ["WAIT", "9", "0"]]), round % 4)
            .await;
        assert_eq!(client.call(["RPUSH", "queue", "job"]).await.unwrap(), 1);
        assert_eq!(client.call(["LPOP", "queue"]).await.unwrap(), "job", "no cancelled call takes it");
        assert_eq!(client.call(["INCR", "rounds"]).await.unwrap(), round as i64);
    }
    assert_eq!(server.call(["EXISTS", "rounds"]).await.unwrap(), 0, "the client has kept its database");
}

#[tokio::test]
async fn a_cancelled_call_leaves_its_client_usable() {
    tokio::spawn(async { assert_survives_cancellation(&start(&[])).await }).await.unwrap();
}

#[test]
fn a_pipeline_may_exceed_all_buffers() {
    let (server, text) = (start(&[]), "x".repeat(100_000));
    let mut client = server.client().unwrap();
    let replies = client.execute_pipeline(vec![["ECHO", &text]; 1000]).unwrap();
    assert!(replies.len() == 1000 && replies.iter().all(|reply| *reply == &*text));
    assert!(client.execute_pipeline([["INCR", "n"], ["SUBSCRIBE", "news"]]).is_err());
    let replies = client.execute_pipeline([["INCR", "n"], ["LPOP", "n"], ["INCR", "n"]]).unwrap();
    assert!(matches!(replies[..], [Value::Int(1), Value::Error(_), Value::Int(2)]), "{replies:?}");
}

#[tokio::test]
async fn all_calls_of_a_deployment_work_inside_a_runtime() {
    let nodes = [(); 3].map(|()| (free_port(), redoubt_tests::data::TestDir::empty()));
    let peers = nodes.each_ref().map(|(port, _)| format!("127.0.0.1:{port}")).join(",");
    let start = |number: usize| {
        let (port, folder) = (nodes[number].0.to_string(), nodes[number].1.path());
        let own = [
            ("port", &*port),
            ("dir", folder),
            ("ha-enabled", "yes"),
            ("ha-peers", &peers),
            ("ha-sentinel-port", "0"),
            ("ha-node-timeout", "2000"),
        ];
        Server::builder().config(config_of(&[LOCAL, &own])).start()
    };
    let taken = std::net::TcpListener::bind(("127.0.0.1", nodes[0].0 + 10_000)).unwrap();
    assert!(start(0).is_err());
    drop(taken);
    let servers = [0, 1, 2].map(|number| start(number).unwrap());
    for server in &servers {
        assert!(server.wait_until_ready(Duration::MAX) && server.ready().await);
    }
    let replica = servers.iter().find(|server| server.role() == NodeRole::Replica).unwrap();
    let mut news = replica.subscribe(["news"]).unwrap();
    // More than the budget of a task.
    for _ in 0..300 {
        replica.execute(["PUBLISH", "news", "text"]).unwrap();
        assert!(news.next_within(Duration::MAX).is_some());
        assert!(replica.role_changes().next().is_some());
    }
    replica.configure("maxmemory-policy", "allkeys-lru").unwrap();
    assert_survives_cancellation(replica).await;
    servers.iter().for_each(|server| server.close().unwrap());
}

#[test]
fn a_free_port_is_on_loopback_unless_bind_is_set() {
    let server = Server::builder().config(config_of(&[&[("port", "0"), ("save", "")]])).start().unwrap();
    assert!(server.addresses().iter().all(|address| address.ip().is_loopback()), "{:?}", server.addresses());
}

#[test]
fn messages_come_in_order_until_the_server_ends() {
    let server = start(&[]);
    let mut news = server.subscribe(["one", "two"]).unwrap();
    let mut all = server.subscribe_to_patterns(["*"]).unwrap();
    for (channel, payload) in [("two", "a"), ("one", "b")] {
        server.execute(["PUBLISH", channel, payload]).unwrap();
        let message = Message { channel: channel.into(), payload: payload.into() };
        assert_eq!((news.next(), all.next()), (Some(message.clone()), Some(message)));
    }
    assert_eq!(news.next_within(Duration::from_millis(1)), None);
    server.close().unwrap();
    assert_eq!(news.next(), None);
}

#[test]
fn roles_are_told_until_the_server_ends() {
    let (server, other) = (start(&[]), start(&[]));
    let mut roles = server.role_changes();
    assert_eq!(roles.next(), Some(NodeRole::Primary));
    assert_eq!(roles.next_within(Duration::from_millis(1)), None);
    let port = other.addresses()[0].port().to_string();
    server.execute(["REPLICAOF", "127.0.0.1", &port]).unwrap();
    assert_eq!((roles.next(), server.role()), (Some(NodeRole::Replica), NodeRole::Replica));
    server.execute(["REPLICAOF", "NO", "ONE"]).unwrap();
    assert_eq!(roles.next(), Some(NodeRole::Primary));
    server.close().unwrap();
    assert_eq!(roles.next(), None);
}

#[test]
fn settings_change_while_the_server_runs() {
    let server = start(&[]);
    server.configure("maxmemory-policy", "allkeys-lru").unwrap();
    assert_eq!(server.setting("maxmemory-policy").as_deref(), Some("allkeys-lru"));
    assert_eq!(
        server.execute(["CONFIG", "GET", "maxmemory-policy"]).unwrap().as_array().unwrap()[1],
        "allkeys-lru"
    );
    assert!(server.configure("maxmemory", "much").unwrap_err().to_string().contains("maxmemory"));
    assert!(server.configure("no-such-thing", "1").is_err());
    assert_eq!(server.setting("no-such-thing"), None);
}

#[test]
fn ready_means_that_data_are_there() {
    let config = Config::new().with("port", "0").unwrap().with("save", "").unwrap();
    let server = Server::builder().config(config).open().unwrap();
    assert!(!server.wait_until_ready(Duration::from_millis(1)));
    assert!(
        matches!(server.execute(["GET", "a"]), Err(CallError::Refused(text)) if text.starts_with("LOADING"))
    );
    server.load().unwrap();
    assert!(server.wait_until_ready(Duration::from_secs(10)));
}

/// The first full sync would discard such a write.
#[test]
fn a_configured_replica_takes_no_write_at_the_end_of_its_start() {
    let primary = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let replicaof = format!("127.0.0.1 {}", primary.local_addr().unwrap().port());
    for _ in 0..20 {
        let config = config_of(&[LOCAL, &[("replicaof", &replicaof)]]);
        let server = Server::builder().config(config).open().unwrap();
        let mut client = connect(&server);
        let mut stream = client.stream().try_clone().unwrap();
        std::thread::scope(|scope| {
            // The worker never rests, so it meets even a short gap between the load and the role.
            scope.spawn(move || while stream.write_all(&b"SET a 1\r\n".repeat(1000)).is_ok() {});
            let mut replies = std::iter::repeat_with(|| client.read().unwrap().to_string());
            assert!(replies.next().unwrap().contains("LOADING"));
            scope.spawn(|| server.load().unwrap());
            let first = replies.find(|reply| !reply.contains("LOADING")).unwrap();
            client.stream().shutdown(std::net::Shutdown::Both).unwrap();
            assert!(first.contains("READONLY"), "{first}");
        });
    }
}

/// Without a pause between `wait_until_ready` and the first write.
#[test]
fn the_example_of_three_nodes_runs() {
    three_nodes::run([(); 3].map(|()| free_port())).unwrap();
}

#[test]
fn the_crash_of_another_node_is_only_a_pause() {
    let mut all = redoubt_tests::deployment::TestDeployment::new(3, &[("ha-node-timeout", "1000")]);
    let peers = Vec::from_iter(all.nodes.iter().map(|node| node.address().to_string())).join(",");
    let own = all.nodes.remove(2);
    all.nodes.iter_mut().for_each(|node| node.start());
    let (ip, port, dir) = (own.ip.to_string(), own.port.to_string(), own.dir.display().to_string());
    let place = [("bind", &*ip), ("port", &port), ("dir", &dir), ("save", ""), ("ha-sentinel-port", "0")];
    let role =
        [("ha-enabled", "yes"), ("ha-peers", &peers), ("ha-node-timeout", "1000"), ("replica-priority", "0")];
    let server = Server::builder().config(config_of(&[&place, &role])).start().unwrap();
    let primary = &all.nodes[all.primary()];
    redoubt_tests::wait::until("all are in sync", || primary.field("ha", "ha_in_sync") == "3");
    assert!(server.wait_until_ready(Duration::MAX));
    assert_eq!(server.execute(["INCR", "n"]).unwrap(), Value::Int(1));
    primary.signal("STOP");
    assert_eq!(server.execute(["INCR", "n"]).unwrap(), Value::Int(2));
    assert_eq!(server.execute(["GET", "n"]).unwrap(), "2");
    server.close().unwrap();
}
