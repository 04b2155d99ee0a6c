//! No value that a setting accepts makes a server useless without a word. The cases come from the table of settings.

use redoubt_config::{Change, Effect, SETTINGS, Setting, ValueKind};
use redoubt_tests::TestClient;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::TestServer;
use redoubt_tests::wait::until_some;
use std::time::{Duration, Instant};

/// Settings that say where the test finds the server and its log, or that ask for further nodes.
const LEFT_OUT: [&str; 7] = ["cluster-enabled", "port", "bind", "dir", "daemonize", "logfile", "http-bind"];
/// The beginnings of the names of settings that concern the links between nodes.
const OF_LINKS: [&str; 9] =
    ["ha-", "repl", "min-", "tcp-", "timeout", "client-", "maxclients", "maxmemory-cl", "bind-"];
/// Errors that say which limit or role refuses a write.
const REFUSALS: [&str; 5] = ["OOM", "NOAUTH", "NOREPLICAS", "READONLY", "max number of clients"];

/// One value of one setting, for so many nodes (0: a single server), by their file or by CONFIG SET.
#[derive(Clone)]
struct EdgeCase {
    name: &'static str,
    value: String,
    nodes: u8,
    is_in_file: bool,
}

impl std::fmt::Display for EdgeCase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let EdgeCase { name, value, nodes, is_in_file } = self;
        write!(
            f,
            "{name} '{value:.50}' by {} on {nodes} nodes",
            if *is_in_file { "file" } else { "CONFIG SET" }
        )
    }
}

fn edge_values(setting: &Setting) -> Vec<String> {
    let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect();
    let mut values: Vec<String> = match setting.kind {
        ValueKind::Bool => texts(&["yes", "no"]),
        ValueKind::Int { min, max } => [min, max, min.max(1).min(max)].map(|it| it.to_string()).into(),
        ValueKind::IntOrAuto { max } => vec!["0".into(), max.to_string()],
        ValueKind::Memory { min, max } => [min, min.max(1), max].map(|it| it.to_string()).into(),
        ValueKind::MemoryOrPercent => texts(&["1", "1%", "9223372036854775807"]),
        ValueKind::Hertz => texts(&["0", "2147483647"]),
        ValueKind::Octal => texts(&["0", "777"]),
        ValueKind::Choice(words) | ValueKind::Flags(words) => texts(words),
        ValueKind::Text | ValueKind::FileName(_) | ValueKind::Words => {
            vec![String::new(), "x.invalid".into(), "x".repeat(5000)]
        }
        ValueKind::Save => texts(&["1 0", "9223372036854775807 9223372036854775807"]),
        ValueKind::OutputLimits => {
            texts(&["normal 1 1 0", "replica 1 1 0", "pubsub 1 1 0", "normal 0 1 2147483647"])
        }
        ValueKind::OomScores => texts(&["2000 2000 2000"]),
        ValueKind::KeyspaceEvents => texts(&["AKEmn"]),
        ValueKind::Percentiles => texts(&["", "0 100"]),
        ValueKind::Folder | ValueKind::ReplicaOf => Vec::new(),
    };
    values.sort();
    values.dedup();
    values.retain(|value| value != setting.default);
    values
}

fn all_cases() -> Vec<EdgeCase> {
    let mut cases = Vec::new();
    for setting in SETTINGS
        .iter()
        .filter(|it| it.effect == Effect::Applied && !it.hidden && !LEFT_OUT.contains(&it.name))
    {
        let is_of_links = OF_LINKS.iter().any(|start| setting.name.starts_with(start));
        let ways =
            [true, false].into_iter().filter(|is_in_file| *is_in_file || setting.change == Change::Runtime);
        for (value, is_in_file) in
            ways.flat_map(|way| edge_values(setting).into_iter().map(move |value| (value, way)))
        {
            let sizes = [0, if is_of_links { 3 } else { 1 }];
            cases.extend(sizes.map(|nodes| EdgeCase {
                name: setting.name,
                value: value.clone(),
                nodes,
                is_in_file,
            }));
        }
    }
    cases
}

impl EdgeCase {
    /// Returns once a new client's write is acknowledged (true), or the server has said why not.
    fn await_write(&self, nodes: &mut [TestNode], after: &str) -> Result<bool, String> {
        let (end, mut last) = (Instant::now() + Duration::from_secs(20), String::new());
        let names_it =
            |text: &str| text.split(|c: char| !c.is_alphanumeric() && c != '-').any(|word| word == self.name);
        loop {
            let (has_ended, log) = (nodes[0].has_ended(), String::from_iter(nodes.iter().map(TestNode::log)));
            if log.contains("panicked") || Instant::now() > end || (has_ended && !names_it(&log)) {
                return Err(format!("{self} after {after}: {last:.200}\n{:.1500}", nodes[0].log_tail(6)));
            }
            let reply = TestClient::connect(nodes[0].address())
                .and_then(|mut client| client.call_within(&["SET", "k", "v"], Duration::from_secs(3)));
            last = reply.as_ref().map_or_else(ToString::to_string, ToString::to_string);
            if reply.is_ok_and(|reply| !reply.is_error()) {
                return Ok(true);
            }
            let warns = log.lines().any(|line| line.contains(" # ") && names_it(line));
            if has_ended || warns || names_it(&last) || REFUSALS.iter().any(|word| last.contains(word)) {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn prepare(&self) -> TestDeployment {
        let mut all = TestDeployment::new(self.nodes.max(1), &[]);
        for node in &mut all.nodes {
            ["ha-node-timeout", self.name].into_iter().for_each(|name| node.unset(name));
            if self.nodes == 0 {
                ["ha-enabled", "ha-peers"].into_iter().for_each(|name| node.unset(name));
            }
            node.has_test_settings = false;
            node.keep_settings();
            if self.is_in_file {
                let value = if self.value.is_empty() { "\"\"" } else { &self.value };
                std::fs::write(node.dir.join("redis.conf"), format!("{} {value}\n", self.name)).unwrap();
            }
            // A value may be the name of a file.
            node.program.splice(0..0, ["env".into(), "-C".into(), node.dir.clone().into()]);
            node.start();
        }
        all
    }

    fn run(&self) -> Result<(), String> {
        let mut all = self.prepare();
        if !self.await_write(&mut all.nodes, "the start")? {
            return Ok(());
        }
        if !self.is_in_file {
            let mut client = all.nodes[0].client();
            if client.try_call(&["CONFIG", "SET", self.name, &self.value]).is_ok_and(|reply| reply.is_error())
            {
                return Ok(());
            }
            self.await_write(&mut all.nodes, "CONFIG SET")?;
            // A limit may have closed this client.
            drop(client.try_call(&["CONFIG", "REWRITE"]));
        }
        all.nodes.iter_mut().for_each(TestNode::kill);
        all.nodes.iter_mut().for_each(TestNode::start);
        self.await_write(&mut all.nodes, "a restart")?;
        match all.nodes[0].has_ended() {
            true => Err(format!(
                "{self} keeps the server from starting again:\n{:.1500}",
                all.nodes[0].log_tail(3)
            )),
            false => Ok(()),
        }
    }
}

fn check(cases: &[EdgeCase]) {
    let failures =
        Vec::from_iter(cases.iter().filter_map(|case| case.run().inspect_err(|why| println!("{why}")).err()));
    assert!(failures.is_empty(), "{} of {} cases have failed", failures.len(), cases.len());
}

#[test]
fn a_server_takes_writes_or_says_why_not() {
    check(&redoubt_effort::sample_of(all_cases(), 16));
}

#[test]
fn the_longest_keepalive_costs_no_connection() {
    let cases = Vec::from_iter(
        all_cases().into_iter().filter(|case| case.name == "tcp-keepalive" && case.value.len() > 5),
    );
    assert_eq!(cases.len(), 4);
    check(&cases);
}

/// Returns the seconds until the server probes a new connection, as the kernel lists them. `None` if it never does.
fn seconds_to_probe(server: &TestServer) -> Option<u64> {
    let mut client = server.client();
    client.run("PING");
    let port = client.stream().local_addr().unwrap().port();
    let ends = format!(":{:04X} 0100007F:{port:04X} 01 ", server.address().port());
    until_some("the reply is acknowledged", || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let (timer, ticks) = sockets.split_once(&ends)?.1.split(' ').nth(1)?.split_once(':')?;
        // Timer 1 repeats a packet, and timer 2 sends probes.
        (timer != "01").then(|| (timer == "02").then(|| u64::from_str_radix(ticks, 16).unwrap() / 100))
    })
}

#[test]
fn new_connections_follow_tcp_keepalive() {
    let server = TestServer::ours(&[]);
    for _ in 0..3 {
        assert!(matches!(seconds_to_probe(&server), Some(201..=300)));
    }
    server.client().run("CONFIG SET tcp-keepalive 9000");
    assert!(matches!(seconds_to_probe(&server), Some(8901..=9000)));
    server.client().run("CONFIG SET tcp-keepalive 0");
    assert_eq!(seconds_to_probe(&server), None);
}

#[test]
fn a_port_that_is_taken_is_named_with_its_setting() {
    for (setting, port) in [
        ("port", 6379),
        ("ha-port", 16379),
        ("ha-sentinel-port", 26379),
        ("ha-service-port", 6380),
        ("http-port", 9121),
    ] {
        let mut all = TestDeployment::new(1, &[("ha-service-port", "6380"), ("http-port", "9121")]);
        let node = &mut all.nodes[0];
        let _taken = std::net::TcpListener::bind((node.ip, port)).unwrap();
        node.start();
        assert_eq!(node.wait_exit(Duration::from_secs(60)).unwrap(), Some(1));
        assert!(
            node.log().contains(&format!("{port}: ")) && node.log().contains(&format!("'{setting}'")),
            "{}",
            node.log()
        );
    }
}
