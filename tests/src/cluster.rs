//! Clusters: what a deployment of several shards tells of itself, a Redis Cluster beside it, clients that count.

use crate::TestClient;
use crate::deployment::TestDeployment;
use crate::needs;
use crate::node::TestNode;
use crate::poll::PATIENCE;
use crate::ports::free_port;
use crate::reply::TestReply;
use crate::scripts::{node, python};
use crate::server::{ServerKind, TestServer};
use crate::wait::{until, until_some};
use redis::Commands;
use redis::cluster::{ClusterClient, ClusterConnection};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

impl TestDeployment {
    /// Starts a cluster with so many shards, each with so many replicas, and waits until it serves.
    ///
    /// # Panics
    /// When it does not come to that.
    pub fn start_cluster(shards: u8, replicas: u8, options: &[(&str, &str)]) -> TestDeployment {
        TestDeployment::start_part_of_cluster((shards, replicas), 0, options)
    }

    /// Like `start_cluster`, with `more` extra nodes that do not run yet.
    ///
    /// # Panics
    /// When it does not come to that.
    pub fn start_part_of_cluster(
        (shards, replicas): (u8, u8),
        more: u8,
        options: &[(&str, &str)],
    ) -> TestDeployment {
        let mut deployment = TestDeployment::new_cluster((shards, replicas), more, options);
        deployment.nodes.iter_mut().take((shards * (1 + replicas)).into()).for_each(TestNode::start);
        deployment.wait_cluster();
        deployment
    }

    /// Prepares the nodes of `start_part_of_cluster`, and starts none.
    pub fn new_cluster((shards, replicas): (u8, u8), more: u8, options: &[(&str, &str)]) -> TestDeployment {
        let founders = shards * (1 + replicas);
        let (shards, replicas, expect) = (shards.to_string(), replicas.to_string(), founders.to_string());
        let own = [
            ("cluster-enabled", "yes"),
            ("cluster-shards", &shards),
            ("cluster-replicas-per-shard", &replicas),
            ("ha-bootstrap-expect", &expect),
        ];
        let mut deployment = TestDeployment::new(founders + more, &[&own, options].concat());
        let later: Vec<String> =
            deployment.nodes.iter().skip(founders.into()).map(|node| node.address().to_string()).collect();
        for node in &mut deployment.nodes {
            node.set("ha-joining", &later.join(","));
        }
        deployment
    }

    /// Starts nodes of clusters that know nothing of each other. Once they answer they can be made a cluster.
    ///
    /// # Panics
    /// When one does not serve.
    pub fn start_apart(count: u8, options: &[(&str, &str)]) -> TestDeployment {
        let mut deployment =
            TestDeployment::new(count, &[&[("cluster-enabled", "yes"), ("ha-peers", "")], options].concat());
        deployment.nodes.iter_mut().for_each(TestNode::start);
        let answers = |node: &TestNode| node.ask("PING").is_some();
        until("each node answers", || deployment.nodes.iter().all(answers));
        deployment
    }

    /// Waits until these nodes have copies of one shard that are in sync.
    ///
    /// # Panics
    /// When it does not come to that.
    #[track_caller]
    pub fn wait_copies(&self, nodes: &[usize]) {
        let all = nodes.len().to_string();
        until("the copies are in sync", || {
            nodes.iter().all(|node| self.nodes[*node].field("ha", "ha_in_sync") == all)
        });
    }

    /// Waits until all slots are served, and every node that runs has everything that its shard has.
    ///
    /// # Panics
    /// When it does not come to that.
    #[track_caller]
    pub fn wait_cluster(&self) {
        let is_ready = |node: &TestNode| {
            let info = node.ask("CLUSTER INFO").map(|info| info.text()).unwrap_or_default();
            let copies: Vec<&TestNode> =
                self.nodes.iter().filter(|other| other.is_up() && self.are_alike(node, other)).collect();
            // Only who serves knows who is in sync: others may not have heard yet that a node was killed.
            let primary = copies.iter().find(|copy| copy.field("ha", "ha_serving") == "1");
            info.contains("cluster_state:ok")
                && primary.is_some_and(|node| node.field("ha", "ha_in_sync") == copies.len().to_string())
        };
        until("all slots are served, and all nodes in sync", || {
            self.nodes.iter().filter(|node| node.is_up()).all(is_ready)
        });
    }

    /// True if two nodes hold copies of the same shard.
    fn are_alike(&self, one: &TestNode, other: &TestNode) -> bool {
        let shard =
            |node: &TestNode| node.ask("CLUSTER MYSHARDID").map(|id| id.text()).filter(|id| !id.is_empty());
        one.ip == other.ip || shard(one).is_some_and(|id| Some(id) == shard(other))
    }

    /// First slot and nodes of each range, the primary first.
    fn ranges(&self) -> Vec<(i64, i64, Vec<usize>)> {
        let asked = self.nodes.iter().filter(|node| node.is_up()).find_map(|node| node.ask("CLUSTER SLOTS"));
        let number = |entry: &TestReply| {
            let ip = entry.list().first().map(TestReply::text)?;
            self.nodes.iter().position(|node| node.ip.to_string() == ip)
        };
        let range = |range: &TestReply| {
            let parts = range.list();
            (parts[0].int(), parts[1].int(), parts[2..].iter().filter_map(number).collect())
        };
        let mut ranges: Vec<_> = asked.iter().flat_map(TestReply::list).map(|one| range(&one)).collect();
        ranges.sort();
        ranges
    }

    /// Returns the primary of a slot's shard, if it accepts writes.
    pub fn try_primary_of(&self, slot: i64) -> Option<usize> {
        let ranges = self.ranges();
        let (_, _, nodes) = ranges.iter().find(|(first, last, _)| (*first..=*last).contains(&slot))?;
        let leader = *nodes.first()?;
        let node = self.nodes.get(leader).filter(|node| node.is_up())?;
        (node.field("replication", "role") == "master").then_some(leader)
    }

    /// Waits for a slot's shard to have a primary, and returns it.
    ///
    /// # Panics
    /// When nobody does for long.
    #[track_caller]
    pub fn primary_of(&self, slot: i64) -> usize {
        until_some("the slot's shard has a primary", || self.try_primary_of(slot))
    }

    /// The slots around this one that are in the same shard, first and last.
    ///
    /// # Panics
    /// When nobody has it.
    pub fn range_of(&self, slot: i64) -> (i64, i64) {
        let ranges = self.ranges();
        let found = ranges.iter().find(|(first, last, _)| (*first..=*last).contains(&slot));
        found.map(|(first, last, _)| (*first, *last)).expect("the slot has an owner")
    }

    /// Returns the number of slots of each primary that has any.
    pub fn slot_counts(&self) -> Vec<i64> {
        let mut counts: BTreeMap<usize, i64> = BTreeMap::new();
        for (first, last, nodes) in self.ranges() {
            *counts.entry(nodes[0]).or_default() += last - first + 1;
        }
        counts.into_values().collect()
    }

    /// The primaries of all shards that have slots.
    pub fn leaders(&self) -> BTreeSet<usize> {
        self.ranges().iter().filter_map(|(_, _, nodes)| nodes.first().copied()).collect()
    }

    /// A replica of the shard of a slot.
    ///
    /// # Panics
    /// When there is none.
    #[track_caller]
    pub fn replica_of(&self, slot: i64) -> usize {
        let ranges = self.ranges();
        let found = ranges.iter().find(|(first, last, _)| (*first..=*last).contains(&slot));
        found.and_then(|(_, _, nodes)| nodes.get(1).copied()).expect("a replica")
    }

    /// Clients of the primaries, in the order of their slots.
    ///
    /// # Panics
    /// When one of them cannot be reached.
    pub fn primaries_by_slot(&self) -> Vec<TestClient> {
        self.ranges().iter().map(|(_, _, nodes)| self.nodes[nodes[0]].client()).collect()
    }
}

/// Runs `redis-cli` and returns its stdout and stderr; `None` if it is not installed.
pub fn redis_cli(words: &[&str]) -> Option<String> {
    let output = Command::new(needs::program("redis-cli")?).args(words).stdin(Stdio::null()).output();
    let output = output.expect("redis-cli runs");
    Some(String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr))
}

/// Runs `redis-cli --cluster`, which must find nothing wrong, and returns its output.
#[track_caller]
pub fn cluster_cli(words: &[&str]) -> String {
    let output = redis_cli(&[&["--cluster"], words].concat()).expect("redis-cli is installed");
    assert!(!output.contains("ERR"), "{words:?}: {output}");
    output
}

/// As `redis_cli`, with `yes` to whatever it asks. Its `fix` asks in spite of `--cluster-yes`.
///
/// # Panics
/// When it cannot be run.
pub fn redis_cli_yes(words: &[&str]) -> String {
    let mut command = Command::new("redis-cli");
    let mut child = command
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("redis-cli runs");
    let mut input = child.stdin.take().expect("a pipe");
    // It may ask less.
    let _ = input.write_all(&b"yes\n".repeat(4));
    drop(input);
    let output = child.wait_with_output().expect("it ends");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A Redis Cluster of primaries only.
pub struct ReferenceCluster(Vec<TestServer>);

impl ReferenceCluster {
    /// Starts one whose nodes share the slots as `redis-cli` would have it. None if there is no redis-server.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn start(shards: u16) -> Option<ReferenceCluster> {
        let start = |_| {
            let bus = free_port().to_string();
            TestServer::start(ServerKind::Redis7, &[("cluster-enabled", "yes"), ("cluster-port", &bus)])
        };
        let servers: Option<Vec<TestServer>> = (0..shards).map(start).collect();
        let servers = servers?;
        let begin = |number: usize| (number * 16384 + usize::from(shards) / 2) / usize::from(shards);
        for (number, server) in servers.iter().enumerate() {
            let range = format!("CLUSTER ADDSLOTSRANGE {} {}", begin(number), begin(number + 1) - 1);
            assert!(!server.client().line(&range).is_error());
            let epoch = format!("CLUSTER SET-CONFIG-EPOCH {}", number + 1);
            assert!(!server.client().line(&epoch).is_error());
        }
        for other in &servers[1..] {
            let bus = other.client().line("CONFIG GET cluster-port").list()[1].text();
            let meet = format!("CLUSTER MEET 127.0.0.1 {} {bus}", other.port);
            assert!(!servers[0].client().line(&meet).is_error());
        }
        until("the reference has formed", || {
            servers.iter().all(|server| {
                let info = server.client().line("CLUSTER INFO").text();
                info.contains("cluster_state:ok") && info.contains(&format!("cluster_known_nodes:{shards}\r"))
            })
        });
        Some(ReferenceCluster(servers))
    }

    /// Clients of its nodes, in the order of their slots.
    pub fn clients(&self) -> Vec<TestClient> {
        self.0.iter().map(|server| server.client()).collect()
    }
}

/// Client libraries that count up in a cluster, and look for lost increments at the end.
pub struct CountingClients {
    others: Vec<(Child, &'static str)>,
    rust: Option<(Arc<AtomicBool>, JoinHandle<()>)>,
}

/// The pause between two increments. Without one the clients take the processors from the nodes, whose steps the tests wait for.
const COUNTING_PAUSE: Duration = Duration::from_millis(2);

/// Counts up with redis-rs until it is to stop. As pools do, it replaces a connection that has failed: one that has lost a node may fail
/// for ever.
///
/// # Panics
/// When an increment is missing that was answered.
fn count(client: &ClusterClient, mut connection: ClusterConnection, stops: &AtomicBool) {
    let mut last = 0;
    let mut answered = Instant::now();
    loop {
        let is_last = stops.load(Relaxed);
        let amount = i64::from(!is_last);
        match connection.incr::<_, _, i64>("rust:1", amount) {
            Ok(value) => {
                assert!(value >= last + amount, "{value} after {last}");
                (last, answered) = (value, Instant::now());
                if is_last {
                    return assert!(last > 0, "it has counted");
                }
                std::thread::sleep(COUNTING_PAUSE);
            }
            Err(error) => {
                assert!(answered.elapsed() < PATIENCE, "the cluster does not come back: {error}");
                std::thread::sleep(Duration::from_millis(10));
                if let Ok(new) = client.get_connection() {
                    connection = new;
                }
            }
        }
    }
}

impl CountingClients {
    /// Starts those that are on this machine.
    ///
    /// # Panics
    /// When one does not begin.
    pub fn start(cluster: &TestDeployment) -> CountingClients {
        let address = cluster.nodes[0].address().to_string();
        let with_library = |library: &'static str| {
            let mut command = node("cluster.js")?;
            command.arg(library);
            Some((command, library))
        };
        let programs = [
            python("cluster.py").map(|command| (command, "redis-py")),
            with_library("ioredis"),
            with_library("redis"),
        ];
        let mut others = Vec::new();
        for (mut command, library) in programs.into_iter().flatten() {
            command.arg(&address);
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.stderr(Stdio::piped()).spawn().expect("it starts");
            let mut line = String::new();
            let output = child.stdout.as_mut().expect("a pipe");
            BufReader::new(output).read_line(&mut line).expect("a line");
            assert_eq!(line, "ready\n", "{library}");
            others.push((child, library));
        }
        // By default redis-rs doubles its wait with each retry, up to minutes, and the retries of a lost connection count too.
        let client = ClusterClient::builder([format!("redis://{address}")])
            .min_retry_wait(10)
            .max_retry_wait(200)
            .connection_timeout(Duration::from_secs(2))
            .response_timeout(Duration::from_secs(2));
        let client = client.build().expect("it is an address");
        let connection = client.get_connection().expect("the cluster is up");
        let stops = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stops);
        let thread = std::thread::spawn(move || count(&client, connection, &stopped));
        CountingClients { others, rust: Some((stops, thread)) }
    }

    /// Stops the clients, which fail if an acknowledged increment is missing.
    ///
    /// # Panics
    /// When one has failed.
    pub fn finish(mut self) {
        if let Some((stops, thread)) = self.rust.take() {
            stops.store(true, Relaxed);
            thread.join().expect("redis-rs has lost nothing");
        }
        for (mut child, script) in std::mem::take(&mut self.others) {
            drop(child.stdin.take());
            let output = child.wait_with_output().expect("it ends");
            assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
}

impl Drop for CountingClients {
    fn drop(&mut self) {
        if let Some((stops, _)) = &self.rust {
            stops.store(true, Relaxed);
        }
        for (child, _) in &mut self.others {
            // Whichever has ended by itself is gone.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
