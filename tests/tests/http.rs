//! The HTTP port: probes, metrics beside redis_exporter's, the status page in a browser.

use crate::matrix::cell::Stage;
use crate::matrix::hook::{Hold, can_hold_calls};
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::until;
use redoubt_tests::{TestReply, TestServer};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Metrics of redis_exporter 1.45 that are about itself, or about KeyDB.
const NOT_HERE: &[&str] = &[
    "redis_db_keys_cached",
    "redis_exporter_build_info",
    "redis_exporter_last_scrape_connect_time_seconds",
    "redis_exporter_scrape_duration_seconds_count",
    "redis_exporter_scrape_duration_seconds_sum",
    "redis_last_key_groups_scrape_duration_milliseconds",
    "redis_target_scrape_request_errors_total",
];

fn start(options: &[(&str, &str)]) -> (TestServer, u16) {
    let port = free_port();
    let text = port.to_string();
    (TestServer::ours(&[&[("http-port", text.as_str())], options].concat()), port)
}

/// Status and body.
fn get_with(port: u16, path: &str, header: &str) -> (u16, String) {
    redoubt_tests::http::get_with(([127, 0, 0, 1], port).into(), path, header).unwrap()
}

fn get(port: u16, path: &str) -> (u16, String) {
    get_with(port, path, "")
}

/// The names of metrics in a text.
fn names(text: &str) -> BTreeSet<String> {
    let lines = text.lines().filter(|line| line.starts_with("redis_"));
    lines.map(|line| line.split(['{', ' ']).next().unwrap().to_owned()).collect()
}

#[test]
fn probes_tell_how_it_is() {
    let (primary, port) = start(&[]);
    for path in ["/livez", "/readyz", "/primary"] {
        assert_eq!(get(port, path), (200, "ok\n".into()), "{path}");
    }
    assert_eq!(get(port, "/replica").0, 503);
    assert_eq!(get(port, "/nosuch").0, 404);
    let of = format!("127.0.0.1 {}", primary.port);
    let (replica, its) = start(&[("replicaof", &of)]);
    until("the replica is in sync", || get(its, "/readyz").0 == 200);
    assert_eq!((get(its, "/replica").0, get(its, "/primary").0), (200, 503));
    drop(primary);
    until("it is not any more", || get(its, "/readyz").0 == 503);
    assert_eq!(get(its, "/livez").0, 200);
    assert_eq!(replica.client().line("REPLICAOF NO ONE").text(), "OK");
    assert_eq!((get(its, "/readyz").0, get(its, "/primary").0), (200, 200));
    // A command that holds up everything holds up no probe.
    let mut client = replica.client();
    client.send(&["DEBUG", "SLEEP", "1"]).unwrap();
    assert_eq!(get(its, "/livez").0, 200);
}

const DEBUG: (&str, &str) = ("enable-debug-command", "yes");
const QUICK_STALL: (&str, &str) = ("ha-stall-timeout", "2000");

/// Blocks a worker of this node, and expects the liveness probe to fail until the worker goes on.
fn check_stuck_worker(node: &TestNode, port: u16) {
    if !can_hold_calls(node) {
        return;
    }
    assert_eq!(get(port, "/livez").0, 200);
    let mut client = node.client();
    client.line("READONLY");
    let hold = Hold::next(node, Stage::Locked, "get", || client.send(&["GET", "key"]).unwrap());
    until("the probe fails", || get(port, "/livez").0 == 503);
    drop(hold);
    until("the probe succeeds again", || get(port, "/livez").0 == 200);
}

#[test]
fn a_stuck_worker_fails_livez_on_a_single_server() {
    let (server, port) = start(&[QUICK_STALL, DEBUG]);
    check_stuck_worker(&server, port);
}

#[test]
fn a_stuck_worker_fails_livez_on_a_replica_and_on_a_primary() {
    let mut deployment = TestDeployment::new(3, &[QUICK_STALL, DEBUG]);
    let ports = [free_port(), free_port(), free_port()];
    for (node, port) in deployment.nodes.iter_mut().zip(ports) {
        node.set_all(&[("http-bind", "127.0.0.1"), ("http-port", &port.to_string())]);
        node.start();
    }
    for after_primary in [1, 0] {
        let node = (deployment.wait_ready() + after_primary) % 3;
        check_stuck_worker(&deployment.nodes[node], ports[node]);
    }
}

#[test]
fn slow_commands_and_long_scripts_do_not_fail_livez() {
    let (server, port) = start(&[QUICK_STALL]);
    let mut client = server.client();
    // The commands of a transaction stay on their worker.
    client.run_all(&["SETRANGE a 4000 a", "SETRANGE b 4000 b", "MULTI"]);
    client.run_all(&["LCS a b LEN"; 5000]);
    let (scripted, its) = start(&[QUICK_STALL]);
    let mut script = scripted.client();
    client.send(&["EXEC"]).unwrap();
    script.send(&["EVAL", "while true do end", "0"]).unwrap();
    // A server that is stuck shows when the probe has had the time to fail.
    let (stuck, stuck_port) = start(&[("ha-stall-timeout", "3000"), DEBUG]);
    check_stuck_worker(&stuck, stuck_port);
    assert_eq!((get(port, "/livez").0, get(its, "/livez").0), (200, 200));
    assert!(!client.has_data(Duration::from_millis(1)).unwrap(), "the transaction still runs");
}

#[test]
fn only_users_who_may_look_do() {
    let (server, port) = start(&[("requirepass", "pw")]);
    let mut client = server.client();
    client.line("AUTH pw");
    client.line("ACL SETUSER scraper on >s +info +slowlog|get");
    client.line("ACL SETUSER app on >a +get ~*");
    for (login, status) in [
        ("", 401),
        ("Authorization: Basic ZGVmYXVsdDpwdw==\r\n", 200),
        ("Authorization: Basic OnB3\r\n", 200),
        ("Authorization: Basic c2NyYXBlcjpz\r\n", 200),
        ("Authorization: Basic YXBwOmE=\r\n", 401),
        ("Authorization: Basic ZGVmYXVsdDp4\r\n", 401),
    ] {
        for path in ["/metrics", "/"] {
            assert_eq!(get_with(port, path, login).0, status, "{login}{path}");
        }
    }
    assert_eq!(get(port, "/readyz").0, 200, "probes have no password");
}

#[test]
fn the_name_of_an_index_hides_no_metric() {
    let (server, port) = start(&[]);
    let names = ["orders # 1", "x,documents=7", "z"];
    for name in names {
        assert_eq!(server.client().call(&["FT.CREATE", name, "SCHEMA", "t", "TAG"]).text(), "OK");
    }
    let (_, metrics) = get(port, "/metrics");
    let lines: Vec<&str> =
        metrics.lines().filter(|line| line.starts_with("redoubt_search_documents{")).collect();
    assert!(lines.len() == names.len() && lines.iter().all(|line| line.ends_with("} 0")), "{lines:?}");
    assert!(lines.contains(&"redoubt_search_documents{index=\"orders # 1\"} 0"), "{lines:?}");
}

#[test]
fn the_text_of_a_client_begins_no_line_in_info_or_the_log() {
    for format in ["legacy", "logfmt"] {
        let (server, port) = start(&[("log-format", format), ("repl-diskless-sync-delay", "0")]);
        let (mut client, mut replica) = (server.client(), server.client());
        client.call(&["EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", "note\nforged\rforged"]);
        client.call(&["EVAL", "return {err=ARGV[1]}", "0", "CODE\r\nforged:1"]);
        replica.call(&["REPLCONF", "ip-address", "host,port=1\r\nforged:1\r\n\r\n# Keyspace\r\ndb0:keys=9"]);
        // The log shows the announced address only together with a port.
        replica.run("REPLCONF listening-port 7");
        replica.send(&["PSYNC", "?", "-1"]).unwrap();
        let mut info = || client.line("INFO everything").text();
        until("the replica is listed", || info().contains("slave0:"));
        until("both texts are in the log", || {
            server.log().contains("note") && server.log().contains("host,")
        });
        for text in [info(), server.log()] {
            assert!(!text.split(['\r', '\n']).any(|line| line.starts_with("forged")), "{text}");
        }
        assert!(!info().contains("host,port=1"));
        assert!(get(port, "/metrics").1.contains("redis_db_keys{db=\"db0\"} 0"));
    }
}

#[test]
fn metrics_are_those_of_redis_exporter() {
    let (server, port) = start(&[]);
    let mut client = server.client();
    for line in ["SET k v EX 100", "GET k", "GET none", "NOSUCH"] {
        client.line(line);
    }
    let (status, ours) = get(port, "/metrics");
    assert_eq!(status, 200);
    for line in ["redis_up 1", "redis_db_keys{db=\"db0\"} 1", "redis_commands_total{cmd=\"get\"} 2"] {
        assert!(ours.lines().any(|found| found == line), "{line} in\n{ours}");
    }
    let [Some(exporter), Some(promtool)] = ["prometheus-redis-exporter", "promtool"].map(needs::program)
    else {
        return;
    };
    let (exporter_port, address) = (free_port(), format!("redis://127.0.0.1:{}", server.port));
    let mut exporter = Command::new(exporter);
    exporter.args(["-redis.addr", &address, "-web.listen-address", &format!("127.0.0.1:{exporter_port}")]);
    let _exporter = ChildGuard(exporter.stderr(Stdio::null()).spawn().unwrap());
    until("the exporter answers", || TcpStream::connect(("127.0.0.1", exporter_port)).is_ok());
    let (_, theirs) = get(exporter_port, "/metrics");
    assert!(theirs.contains("redis_exporter_last_scrape_error{err=\"\"} 0"), "{theirs}");
    let missing: Vec<String> = names(&theirs).difference(&names(&ours)).cloned().collect();
    assert_eq!(missing, NOT_HERE);
    // The text can be read as what it says it is.
    let mut check = Command::new(&promtool);
    let mut check =
        check.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    check.stdin.take().unwrap().write_all(ours.as_bytes()).unwrap();
    let said = String::from_utf8(check.wait_with_output().unwrap().stderr).unwrap();
    assert!(!said.contains("error while linting"), "{said}");
}

#[test]
fn the_page_shows_what_users_wrote_as_text() {
    let (server, port) = start(&[("slowlog-log-slower-than", "0")]);
    server.client().call(&["SET", "<img src=x onerror=document.title='bad'>", "&amp;"]);
    let (status, page) = get(port, "/");
    assert_eq!(status, 200);
    assert!(page.contains("SET &lt;img src=x onerror=document.title=&#39;bad&#39;&gt; &amp;amp;"), "{page}");
    let Some(browser) = needs::program("chromium") else { return };
    let profile = TestDir::empty();
    let mut command = Command::new(browser);
    command.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--dump-dom"]);
    command.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
    if needs::is_root() {
        // It does not start as root otherwise.
        command.arg("--no-sandbox");
    }
    command.arg(format!("--user-data-dir={}", profile.path())).arg(format!("http://127.0.0.1:{port}/"));
    let output = command.output().unwrap();
    let page = String::from_utf8_lossy(&output.stdout);
    assert!(page.contains("<title>Redoubt primary") && page.contains("Slow commands"), "{page}");
    assert!(!page.contains("<img"), "{page}");
}

#[test]
fn strange_requests_hurt_nobody() {
    let (server, port) = start(&[]);
    for bytes in [
        &b"\x16\x03\x01"[..],
        b"POST / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET / HTTP/9\r\n\r\n",
        &[b'a'; 200_000],
    ] {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let _ = stream.write_all(bytes);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let _ = stream.read_to_end(&mut Vec::new());
    }
    assert_eq!(get(port, "/livez").0, 200);
    assert_eq!(server.client().line("PING"), TestReply::Status("PONG".into()));
}
