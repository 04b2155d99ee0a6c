//! A server that stops, or changes its role, closes connections without losing the reply of a request that has run.

use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{TestClient, TestServer, http};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// A deadline that no test reaches.
const PATIENT: &[(&str, &str)] = &[("ha-drain-timeout", "300000")];

fn replica_of(all: &TestDeployment) -> usize {
    (all.wait_ready() + 1) % 3
}

fn counter(node: &TestNode, key: &str) -> i64 {
    node.client().call(&["INCRBY", key, "0"]).int()
}

/// Sends SIGTERM, and waits until the node accepts no connections.
fn begin_stop(node: &TestNode) {
    node.signal("TERM");
    until("the port is closed", || TcpStream::connect(node.address()).is_err());
}

/// True if the end of the connection has arrived. Connection pools check this before each request.
fn is_closed(client: &TestClient) -> bool {
    client.stream().set_nonblocking(true).unwrap();
    let peeked = client.stream().peek(&mut [0]);
    client.stream().set_nonblocking(false).unwrap();
    matches!(peeked, Ok(0))
}

/// Repeats rounds of pipelines until the connection ends. Returns the number of complete rounds, and whether it has ended between two.
fn repeat(mut client: TestClient, pipelines: &[Vec<&str>]) -> (i64, bool) {
    let mut rounds = 0;
    while !is_closed(&client) {
        for lines in pipelines {
            let is_sent = client.send_raw(&encode_lines(lines)).is_ok();
            for _ in lines {
                match client.read() {
                    Ok(reply) if is_sent => {
                        assert!(!reply.is_error() || reply.to_string().contains("UNBLOCKED"), "{reply}")
                    }
                    _ => return (rounds, false),
                }
            }
        }
        rounds += 1;
    }
    (rounds, true)
}

#[test]
fn busy_clients_get_the_end_of_the_connection_with_their_last_reply() {
    let mut all = TestDeployment::start(3, PATIENT);
    let kinds = [
        ("a", 1, vec![vec!["INCR a"]]),
        ("b", 100, vec![vec!["INCR b"; 100]]),
        ("c", 1, vec![vec!["MULTI", "INCR c", "EXEC"]]),
        ("d", 2, vec![vec!["MULTI"], vec!["INCR d"], vec!["INCR d"], vec!["EXEC"]]),
        ("e", 1, vec![vec!["EVAL redis.call('INCR',KEYS[1]) 1 e"]]),
        ("f", 1, vec![vec!["INCR f", "WAIT 2 0"]]),
    ];
    for distance in [1, 0] {
        let stopped = (all.wait_ready() + distance) % 3;
        let (node, other) = (&all.nodes[stopped], &all.nodes[(stopped + 1) % 3]);
        other.client().run("FLUSHALL");
        std::thread::scope(|scope| {
            let clients =
                kinds.each_ref().map(|(_, _, pipelines)| scope.spawn(|| repeat(node.client(), pipelines)));
            until("all count", || kinds.iter().all(|(key, ..)| counter(other, key) > 0));
            node.signal("TERM");
            let mut warned = 0;
            for ((key, step, _), client) in kinds.iter().zip(clients) {
                let (rounds, is_between_rounds) = client.join().unwrap();
                assert_eq!(counter(other, key), rounds * step, "{key}");
                warned += usize::from(is_between_rounds);
            }
            // A thread that gets no processor for long counts as an idle client.
            assert!(warned >= 4, "{warned}");
        });
        assert_eq!(all.nodes[stopped].wait_exit(MINUTE).unwrap(), Some(0));
        all.nodes[stopped].start();
    }
}

/// Sends INCRs without a pause and stops the server meanwhile. Returns the number of replies.
fn flood_and_stop(node: &TestNode) -> i64 {
    let stream = TcpStream::connect(node.address()).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| while (&stream).write_all(&encode_lines(&["INCR n"; 7])).is_ok() {});
        let mut replies = vec![0; 1000];
        (&stream).read_exact(&mut replies).unwrap();
        node.signal("TERM");
        // A reset may follow the end, because the other thread goes on sending.
        let _ = (&stream).read_to_end(&mut replies);
        let _ = stream.shutdown(std::net::Shutdown::Both);
        replies.iter().filter(|byte| **byte == b':').count() as i64
    })
}

#[test]
fn at_the_deadline_exactly_the_requests_that_have_run_are_answered() {
    let all = TestDeployment::start(3, &[("ha-drain-timeout", "200"), ("shutdown-timeout", "60")]);
    let answered = flood_and_stop(all.other());
    assert_eq!(counter(&all.nodes[all.primary()], "n"), answered);
}

#[test]
fn a_single_server_answers_the_writes_that_it_has_stored() {
    let mut server = TestServer::ours(&[("appendonly", "yes"), ("appendfsync", "always")]);
    let mut blocked = server.client();
    blocked.send(&["BLPOP", "none", "0"]).unwrap();
    let mut writer = server.client();
    writer.run("SETRANGE large 20000000 x");
    writer.send_raw(&encode_lines(&["MULTI", "GET large", "INCR n", "EXEC"])).unwrap();
    until("the write has run", || counter(&server, "n") == 1);
    begin_stop(&server);
    assert!(writer.drain(MINUTE).unwrap().0.ends_with(b"x\r\n:1\r\n"));
    blocked.expect_close();
    assert_eq!(server.wait_exit(MINUTE).unwrap(), Some(0));
    server.start();
    until("it has loaded", || server.field("persistence", "loading") == "0");
    assert_eq!(counter(&server, "n"), 1);
}

#[test]
fn transactions_and_partial_requests_are_completed_while_others_close() {
    let mut all = TestDeployment::start(3, PATIENT);
    let stopped = replica_of(&all);
    let [mut idle, mut subscriber, mut queuing, mut watching, mut partial] =
        [(); 5].map(|()| all.nodes[stopped].client());
    subscriber.run("SUBSCRIBE news");
    queuing.run_all(&["MULTI", "INCR n"]);
    watching.run("WATCH w");
    partial.run("PING");
    partial.send_raw(b"*2\r\n$4\r\nINCR\r\n").unwrap();
    begin_stop(&all.nodes[stopped]);
    idle.expect_close();
    subscriber.expect_close();
    assert!(queuing.line("EXEC").list()[0].int() == 1);
    assert!(watching.line("SHUTDOWN ABORT").is_error());
    watching.run_all(&["MULTI", "INCR n"]);
    assert_eq!(watching.line("EXEC").list()[0].int(), 2);
    partial.send_raw(b"$1\r\nn\r\n").unwrap();
    assert_eq!(partial.read().unwrap().int(), 3);
    [queuing, watching, partial].iter_mut().for_each(TestClient::expect_close);
    assert_eq!(all.nodes[stopped].wait_exit(MINUTE).unwrap(), Some(0));
}

#[test]
fn a_blocked_call_is_withdrawn_and_takes_no_element() {
    let mut all = TestDeployment::start(3, PATIENT);
    for distance in [1, 0] {
        let primary = all.wait_ready();
        let stopped = (primary + distance) % 3;
        let [mut alone, mut pipelined] = [(); 2].map(|()| all.nodes[stopped].client());
        alone.send(&["BLPOP", "jobs", "0"]).unwrap();
        pipelined.send_raw(&encode_lines(&["SET n 1", "BLPOP jobs 0", "INCR n"])).unwrap();
        until("both wait", || number(&all.nodes[primary], "clients", "blocked_clients") == 2);
        all.nodes[stopped].signal("TERM");
        alone.expect_close();
        assert_eq!(pipelined.drain(MINUTE).unwrap(), (b"+OK\r\n*-1\r\n:2\r\n".to_vec(), true));
        let mut other = all.nodes[(stopped + 1) % 3].client();
        other.run("RPUSH jobs one");
        assert_eq!(other.line("LPOP jobs").text(), "one");
        all.nodes[stopped].wait_exit(MINUTE).unwrap();
        all.nodes[stopped].start();
    }
}

#[test]
fn a_forwarded_write_is_answered_after_the_deadline_and_stubborn_clients_are_closed() {
    let mut all = TestDeployment::start(3, &[("ha-drain-timeout", "0"), ("shutdown-timeout", "300")]);
    let (mut primary, stopped) = (all.nodes[all.primary()].client(), replica_of(&all));
    let [mut writer, mut queuing, mut deaf] = [(); 3].map(|()| all.nodes[stopped].client());
    primary.run("SETRANGE large 4000000 x");
    deaf.send_raw(&encode_lines(&["GET large"; 10])).unwrap();
    assert!(deaf.has_data(MINUTE).unwrap());
    queuing.run_all(&["MULTI", "INCR n"]);
    primary.run("CLIENT PAUSE 300000 WRITE");
    writer.send(&["INCR", "n"]).unwrap();
    until("it waits", || primary.line("INFO clients").text().contains("blocked_clients:1"));
    begin_stop(&all.nodes[stopped]);
    queuing.expect_close();
    primary.run("CLIENT UNPAUSE");
    assert_eq!(writer.read().unwrap().int(), 1);
    assert_eq!(all.nodes[stopped].wait_exit(MINUTE).unwrap(), Some(0));
}

#[test]
fn a_stopping_primary_is_unready_hands_over_and_serves_until_the_stop_is_aborted() {
    let all = TestDeployment::start(3, &[("ha-drain-delay", "300000"), ("http-port", "9121")]);
    let node = &all.nodes[all.primary()];
    let status = || http::get((node.ip, 9121).into(), "/readyz").unwrap().0;
    until("it is ready", || status() == 200);
    node.signal("TERM");
    until("it has handed over", || field(node, "ha", "ha_role") == "replica");
    assert_eq!((status(), node.client().line("INCR n").int()), (503, 1));
    assert_eq!(node.client().line("SHUTDOWN ABORT"), ok());
    until("it is ready again", || status() == 200);
    all.wait_ready();
}

#[test]
fn a_change_of_role_closes_only_the_clients_that_have_read_it() {
    let all = TestDeployment::start(3, &[("ha-service-port", "6380")]);
    let connect = |node: &TestNode, port: u16, line: &str| {
        let mut client = TestClient::connect((node.ip, port).into()).unwrap();
        client.run(line);
        client
    };
    let (library, old) = ("CLIENT SETINFO LIB-NAME SE.Redis", all.primary());
    let (old, new, third) = (&all.nodes[old], &all.nodes[(old + 1) % 3], &all.nodes[(old + 2) % 3]);
    let (mut closing, mut staying) = (Vec::new(), vec![connect(third, third.port, library)]);
    for node in [old, new] {
        closing.extend(
            [library, "CLIENT SETNAME web(SE.Redis-v2.6.122)"].map(|line| connect(node, node.port, line)),
        );
        staying.extend(
            [(6380, library), (26379, library), (node.port, "PING")]
                .map(|(port, line)| connect(node, port, line)),
        );
    }
    old.client().run(&format!("FAILOVER TO {} {}", new.ip, new.port));
    closing.iter_mut().for_each(TestClient::expect_close);
    staying.iter_mut().for_each(|client| client.run_all(&["PING", "PING"]));
}

#[test]
fn writes_that_cannot_commit_without_the_stopping_node_get_an_error() {
    let mut all = TestDeployment::start(3, &[PATIENT[0], ("shutdown-timeout", "300")]);
    let primary = all.primary();
    all.nodes[(primary + 1) % 3].stop();
    all.wait_ready();
    let (mut writer, mut operator) = (all.nodes[(primary + 2) % 3].client(), all.nodes[primary].client());
    operator.run("CLIENT PAUSE 300000 WRITE");
    writer.send(&["INCR", "n"]).unwrap();
    until("it waits", || operator.line("INFO clients").text().contains("blocked_clients:1"));
    all.nodes[(primary + 2) % 3].stop();
    assert!(writer.read().unwrap().is_error());
}

#[test]
fn a_second_signal_and_shutdown_now_end_the_waits() {
    let mut all = TestDeployment::start(3, PATIENT);
    let stopped = replica_of(&all);
    let mut queuing = all.nodes[stopped].client();
    queuing.run("MULTI");
    begin_stop(&all.nodes[stopped]);
    all.nodes[stopped].stop();
    queuing.expect_close();
    all.nodes[stopped].set("ha-drain-delay", "300000");
    all.nodes[stopped].start();
    all.wait_ready();
    let node = &mut all.nodes[stopped];
    node.signal("TERM");
    until("it waits for balancers", || node.log().contains("while balancers notice"));
    let mut operator = node.client();
    operator.send(&["SHUTDOWN", "NOW"]).unwrap();
    assert_eq!(node.wait_exit(MINUTE).unwrap(), Some(0));
}

#[test]
fn a_client_that_reads_slowly_gets_its_whole_reply() {
    let server = TestServer::ours(&[("shutdown-timeout", "300")]);
    let mut client = server.client();
    client.run("SETRANGE large 6000000 x");
    client.send(&["GETDEL", "large"]).unwrap();
    until("the write has run", || server.client().line("EXISTS large").int() == 0);
    server.signal("TERM");
    let mut reply = Vec::new();
    while client.stream().take(40_000).read_to_end(&mut reply).unwrap() > 0 {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(reply.ends_with(b"x\r\n"), "{} bytes", reply.len());
}
