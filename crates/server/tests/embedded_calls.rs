//! Tests of typed calls, of clients that lose their connection, of terms, and of the end of an embedded server.
#![allow(clippy::unwrap_used, reason = "a test may")]

use crate::common::{LOCAL, config_of};
use redoubt_server::{
    CallError, CloseError, Handle, LocalClient, NodeRole, QueryError, Server, SubscriptionEvent, Value, words,
};
use redoubt_tests::data::TestDir;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::{until, until_some};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn start(settings: &[(&str, &str)]) -> Handle {
    Server::builder().config(config_of(&[LOCAL, settings])).start().unwrap()
}

/// The folders and ports of three nodes.
struct Places([(u16, TestDir); 3]);

impl Places {
    fn new() -> Places {
        Places([(); 3].map(|()| (free_port(), TestDir::empty())))
    }

    /// Starts the nodes, and waits until all are in sync.
    fn start(&self, more: &[(&str, &str)]) -> [Handle; 3] {
        let peers = self.0.each_ref().map(|(port, _)| format!("127.0.0.1:{port}")).join(",");
        let all = [
            ("ha-enabled", "yes"),
            ("ha-peers", &peers),
            ("ha-sentinel-port", "0"),
            ("ha-node-timeout", "2000"),
        ];
        let nodes = self.0.each_ref().map(|(port, folder)| {
            start(&[&all[..], &[("port", &port.to_string()), ("dir", folder.path())], more].concat())
        });
        for node in &nodes {
            until("the node is in sync", || {
                node.wait_until_ready(Duration::ZERO) && has_field(node, "ha", "ha_in_sync:3")
            });
        }
        nodes
    }
}

fn has_field(server: &Handle, section: &str, field: &str) -> bool {
    server.query::<String>(["INFO", section]).unwrap().contains(field)
}

/// Closes the connections of all embedded clients.
fn kill_clients(server: &Handle) {
    server.query::<()>(["CLIENT", "KILL", "LADDR", "embedded:0"]).unwrap();
}

#[test]
fn calls_take_any_words_and_replies_convert() {
    let server = start(&[]);
    let (key, bytes) = (String::from("key"), vec![0xff_u8, 0]);
    assert_eq!(server.query(words!["SET", key, bytes, Some(("EX", 60)), None::<&str>]), Ok(true));
    assert_eq!(server.query(words!["SET", key, 1, "NX"]), Ok(false));
    assert_eq!(server.query(words!["GET", key]), Ok(bytes.clone()));
    assert_eq!(server.query(words!["MGET", [&key, "none"]]), Ok(vec![Some(bytes), None]));
    let fields = BTreeMap::from([("a".to_owned(), -1.5), ("b".to_owned(), f64::INFINITY)]);
    assert_eq!(server.query(words!["HSET", "hash", fields]), Ok(2_u8));
    assert_eq!(server.query(["HGETALL", "hash"]), Ok(fields));
    server.query::<()>(words!["ZADD", "ranks", [(1, 10), (2, 20)]]).unwrap();
    assert_eq!(server.query(["ZRANGE", "ranks", "0", "-1", "WITHSCORES"]), Ok(vec![(10, 1.0), (20, 2.0)]));
    assert_eq!(server.query(["ZRANGE", "ranks", "0", "-1"]), Ok(BTreeSet::from([10, 20])));
    server.query::<()>(["XADD", "stream", "1-1", "n", "7"]).unwrap();
    let entries = vec![("1-1".to_owned(), BTreeMap::from([("n".to_owned(), 7)]))];
    assert_eq!(server.query(["XRANGE", "stream", "-", "+"]), Ok(entries));
    let error = server.query::<u8>(["INCRBY", "n", "300"]).unwrap_err().to_string();
    assert_eq!(error, "the reply is an integer, which does not convert to u8");
    assert!(matches!(
        server.query::<String>(["GET", "none"]),
        Err(QueryError::Conversion { found: "nil", .. })
    ));
    let error = server.query::<()>(["EVAL", r"return redis.error_reply('ERR \255')", "0"]);
    assert_eq!(error, Err(QueryError::Refused("ERR \u{fffd}".into())));
    assert!(server.query::<BTreeSet<u8>>(["GET", "n"]).is_err());
    let transaction = [words!["MULTI"], words!["INCR", "hash"], words!["EXEC"]];
    let outcome = server.client().unwrap().query_pipeline::<()>(transaction);
    assert!(matches!(outcome, Err(QueryError::Refused(text)) if text.starts_with("WRONGTYPE")));
}

#[test]
fn only_the_forms_of_replconf_without_a_reply_are_refused() {
    let server = start(&[]);
    assert_eq!(server.query(["REPLCONF", "listening-port", "1"]), Ok(true));
    let outcome = server.query::<()>(["REPLCONF", "ACK", "0"]);
    assert!(matches!(&outcome, Err(QueryError::Refused(text)) if text.contains("no reply")), "{outcome:?}");
}

#[test]
fn the_deepest_reply_of_a_script_fits_a_small_stack() {
    let server = start(&[]);
    let call = || server.query::<()>(["EVAL", "local t = {} t[1] = t return t", "0"]);
    let outcome = std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(128 << 10).spawn_scoped(scope, call).unwrap().join().unwrap()
    });
    assert!(matches!(&outcome, Err(QueryError::Refused(text)) if text.contains("stack")), "{outcome:?}");
}

#[test]
fn a_client_keeps_its_settings_when_its_connection_closes() {
    let server = start(&[]);
    server.query::<()>(["ACL", "SETUSER", "limited", "on", ">secret", "~own*", "+@all"]).unwrap();
    let mut client = server.client().unwrap();
    let settings =
        ["SELECT 2", "CLIENT SETNAME kept", "MULTI", "SELECT 3", "EXEC", "MULTI", "SELECT 4", "DISCARD"];
    client.query_pipeline::<()>(settings.map(|line| line.split(' '))).unwrap();
    client.query::<()>(["AUTH", "limited", "secret"]).unwrap();
    assert!(client.query::<()>(["SELECT", "99"]).is_err());
    kill_clients(&server);
    assert_eq!(client.execute(["PING"]), Err(CallError::Closed));
    let shown: String = client.query(["CLIENT", "INFO"]).unwrap();
    assert!([" db=3 ", " name=kept ", " user=limited "].iter().all(|field| shown.contains(field)), "{shown}");
    server.query::<()>(["ACL", "SETUSER", "limited", "resetpass", ">changed"]).unwrap();
    kill_clients(&server);
    for password in ["secret", "wrong"] {
        assert!(client.query::<()>(["AUTH", "limited", password]).is_err());
    }
    assert!(client.query::<()>(["PING"]).is_err());
    client.query::<()>(["AUTH", "limited", "changed"]).unwrap();
    server.query::<()>(["ACL", "DELUSER", "limited"]).unwrap();
    kill_clients(&server);
    for _ in 0..3 {
        assert!(
            client.query::<()>(["SET", "other", "1"]).is_err(),
            "it does not become the program again by itself"
        );
    }
    client.query_pipeline::<()>([words!["RESET"], words!["SET", "other", 1]]).unwrap();
}

#[test]
fn no_part_of_a_lost_transaction_runs() {
    use QueryError::{TransactionLost, UnknownOutcome};
    let server = start(&[]);
    let mut client = server.client().unwrap();
    let run = |client: &mut LocalClient, lines: &str| {
        client.query_pipeline::<()>(lines.split(", ").map(|line| line.split(' ')))
    };
    for (before, after) in [
        (
            "MULTI, INCR n",
            &[
                ("INCR n", Err(UnknownOutcome)),
                ("INCR n", Err(TransactionLost)),
                ("EXEC", Err(TransactionLost)),
            ][..],
        ),
        ("MULTI, INCR n", &[("INCR n", Err(UnknownOutcome)), ("MULTI, GET n, EXEC", Ok(()))]),
        ("MULTI, INCR n", &[("INCR n", Err(UnknownOutcome)), ("DISCARD", Ok(()))]),
        (
            "WATCH n",
            &[
                ("GET n", Err(UnknownOutcome)),
                ("GET n", Ok(())),
                ("MULTI, INCR n, EXEC", Err(TransactionLost)),
            ],
        ),
        ("WATCH n", &[("GET n", Err(UnknownOutcome)), ("UNWATCH, MULTI, GET n, EXEC", Ok(()))]),
    ] {
        run(&mut client, before).unwrap();
        kill_clients(&server);
        after
            .iter()
            .for_each(|(lines, outcome)| assert_eq!(&run(&mut client, lines), outcome, "{before}; {lines}"));
        assert_eq!(client.query(["GET", "n"]), Ok(Value::Null), "{before}; {after:?}");
    }
}

#[test]
fn an_idle_client_outlasts_the_timeout() {
    let server = start(&[("timeout", "1")]);
    let [mut plain, mut queuing] = [(); 2].map(|()| server.client().unwrap());
    queuing.query_pipeline::<()>([words!["MULTI"], words!["INCR", "n"]]).unwrap();
    until("both are closed", || has_field(&server, "clients", "connected_clients:1\r"));
    assert_eq!(queuing.query(["INCR", "n"]), Ok("QUEUED".to_owned()));
    assert_eq!(queuing.query::<()>(["EXEC"]), Err(QueryError::TransactionLost));
    assert_eq!(plain.query(["INCR", "n"]), Ok(1));
}

#[test]
fn a_subscription_begins_again_while_nobody_reads() {
    let server = start(&[]);
    let (mut events, mut messages) =
        (server.subscribe(["news"]).unwrap(), server.subscribe(["news"]).unwrap());
    kill_clients(&server);
    until("both have subscribed again", || {
        server.query::<String>(["CLIENT", "LIST", "TYPE", "pubsub"]).unwrap().lines().count() == 2
    });
    server.query::<()>(["PUBLISH", "news", "text"]).unwrap();
    let first = Vec::from_iter(events.events().take(3));
    assert!(matches!(
        first[..],
        [SubscriptionEvent::GapBegins, SubscriptionEvent::GapEnds, SubscriptionEvent::Message(_)]
    ));
    assert_eq!((messages.next().unwrap().payload, messages.gaps()), (b"text".to_vec(), 1));
}

#[test]
fn the_server_refuses_the_calls_of_a_term_that_has_ended() {
    let places = Places::new();
    let nodes = places.start(&[]);
    let (first, term) =
        until_some("a node leads", || nodes.iter().find_map(|node| Some((node, node.term()?))));
    let (mut roles, mut client) = (first.role_changes(), term.client());
    assert_eq!(roles.next(), Some(NodeRole::Primary));
    std::thread::scope(|scope| {
        // The write is sent in the term, and has its turn afterwards.
        let call =
            scope.spawn(|| client.execute_pipeline([words!["BLPOP", "jobs", 0], words!["SET", "stale", 1]]));
        until("the call blocks", || has_field(first, "clients", "blocked_clients:1"));
        first.query::<()>(["FAILOVER"]).unwrap();
        assert!(term.ends_within(Duration::from_secs(60)));
        let replies = call.join().unwrap().unwrap();
        replies.into_iter().for_each(|reply| assert_eq!(reply.convert::<()>(), Err(QueryError::TermEnded)));
    });
    let (second, next) =
        until_some("another leads", || nodes.iter().find_map(|node| Some((node, node.term()?))));
    assert!(next.epoch() > term.epoch());
    assert_eq!(next.client().query(["EXISTS", "stale"]), Ok(false));
    let port = first.addresses()[0].port();
    until("it hands back", || second.query::<()>(words!["FAILOVER", "TO", "127.0.0.1", port]).is_ok());
    assert!(first.wait_for_term().unwrap().epoch() > next.epoch());
    assert_eq!(client.query::<()>(["SET", "stale", "1"]), Err(QueryError::TermEnded));
    assert_eq!([roles.next(), roles.next()], [Some(NodeRole::Undecided), Some(NodeRole::Primary)]);
}

#[test]
fn a_write_that_waits_in_a_term_of_a_single_server_does_not_run_in_the_next() {
    let server = start(&[]);
    let mut client = server.term().unwrap().client();
    server.query::<()>(["CLIENT", "PAUSE", "600000", "WRITE"]).unwrap();
    std::thread::scope(|scope| {
        let call = scope.spawn(|| client.query::<()>(["SET", "stale", "1"]));
        until("the call waits", || has_field(&server, "clients", "blocked_clients:1"));
        let changes = [
            format!("REPLICAOF 127.0.0.1 {}", free_port()),
            "REPLICAOF NO ONE".into(),
            "CLIENT UNPAUSE".into(),
        ];
        changes.iter().for_each(|line| server.query(line.split(' ')).unwrap());
        assert!(call.join().unwrap().is_err());
    });
    assert_eq!(
        (server.query(["EXISTS", "stale"]), client.query::<()>(["PING"])),
        (Ok(false), Err(QueryError::TermEnded))
    );
}

#[test]
fn a_full_sync_of_a_single_replica_and_unread_messages_at_the_end_are_gaps() {
    let folder = TestDir::empty();
    let primary = start(&[("repl-diskless-sync-delay", "0")]);
    let replica = start(&[("dir", folder.path())]);
    let mut news = replica.subscribe(["news"]).unwrap();
    replica.query::<()>(words!["REPLICAOF", "127.0.0.1", primary.addresses()[0].port()]).unwrap();
    for event in [SubscriptionEvent::GapBegins, SubscriptionEvent::GapEnds] {
        assert_eq!(news.next_event_within(Duration::from_secs(60)), Some(event));
    }
    let mut unread = primary.subscribe(["news"]).unwrap();
    (0..1000).for_each(|_| primary.query(words!["PUBLISH", "news", [b'm'; 1000]]).unwrap());
    primary.close().unwrap();
    assert_eq!(unread.events().last(), Some(SubscriptionEvent::GapBegins));
}

#[test]
fn a_library_is_a_change_and_close_waits_for_a_new_append_only_file() {
    let folder = TestDir::empty();
    let server = start(&[("dir", folder.path())]);
    server
        .query::<()>([
            "FUNCTION",
            "LOAD",
            "#!lua name=l\nredis.register_function('f', function() return 7 end)",
        ])
        .unwrap();
    assert!(has_field(&server, "persistence", "rdb_changes_since_last_save:1\r"));
    server.configure("appendonly", "yes").unwrap();
    server.close().unwrap();
    assert_eq!(start(&[("dir", folder.path()), ("appendonly", "yes")]).query(["FCALL", "f", "0"]), Ok(7));
}

/// Nothing has changed when the nodes begin to stop, and they serve for some more seconds.
#[test]
fn close_saves_the_writes_that_are_acknowledged_while_it_runs() {
    let (places, settings) =
        (Places::new(), [("save", "3600 1"), ("appendonly", "no"), ("ha-drain-delay", "2000")]);
    let nodes = places.start(&settings);
    nodes.iter().for_each(|node| until("the node saves", || node.query::<()>(["SAVE"]).is_ok()));
    let acknowledged = std::thread::scope(|scope| {
        nodes.iter().for_each(|node| drop(scope.spawn(|| node.close().unwrap())));
        until("all are stopping", || nodes.iter().all(|node| has_field(node, "ha", "ha_ready:0")));
        (0..10).map_while(|_| nodes[0].query::<u64>(["INCR", "n"]).ok()).last()
    });
    assert!(acknowledged.is_some() && places.start(&settings)[0].query(["GET", "n"]).ok() >= acknowledged);
}

#[test]
fn a_server_that_cannot_save_says_so_and_keeps_its_data() {
    let folder = TestDir::empty();
    let (settings, file) = ([("dir", folder.path()), ("save", "3600 1")], folder.0.join("dump.rdb"));
    let server = start(&settings);
    server.query::<()>(["SET", "n", "1"]).unwrap();
    std::fs::create_dir_all(file.join("obstacle")).unwrap();
    assert_eq!((server.close(), server.query(["GET", "n"])), (Err(CloseError::NotSaved), Ok(1)));
    std::fs::remove_dir_all(file).unwrap();
    assert_eq!((server.close(), server.query::<()>(["PING"])), (Ok(()), Err(QueryError::ServerEnded)));
    assert_eq!(start(&settings).query(["GET", "n"]), Ok(1));
}
