//! One failure of a primary after another. The clients of the other nodes never retry, and each of their replies must be the one
//! that a server without failures would give.

use super::TortureOptions;
use crate::deployment::{E2eDeployment, E2eOptions, PATIENCE};
use crate::outage::NodeOutage;
use anyhow::{Context, Result, anyhow, bail, ensure};
use fastrand::Rng;
use redoubt_tests::client::encode_lines;
use redoubt_tests::{TestClient, TestReply};
use std::collections::btree_map::{BTreeMap, Entry};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

/// Hash tags of three shards.
const TAGS: [&str; 3] = ["{a}", "{b}", "{c}"];
/// Rounds of its calls that each client makes before and after a failure.
const ROUNDS: u64 = 10;
const POOL_SIZE: u64 = 50;
const ABORTS_MAX: u32 = 10;

/// The nodes around the primary that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SurvivorShape {
    /// Two replicas.
    Replicas,
    /// A replica and a witness.
    Witness,
    /// A replica, and two other shards.
    Cluster,
}

/// A failure of a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrimaryFailure {
    /// The primary is lost to the others in this way.
    Outage(NodeOutage),
    /// SIGSTOP until another node leads.
    Freeze,
    /// SIGSTOP for about `ha-node-timeout`, so that its links may end although it stays the primary.
    Stutter,
    /// SIGSTOP until its lease has just ended, and then SIGTERM.
    StallAndStop,
}

impl PrimaryFailure {
    /// Each kind.
    pub const ALL: [PrimaryFailure; 6] = [
        PrimaryFailure::Outage(NodeOutage::Kill),
        PrimaryFailure::Freeze,
        PrimaryFailure::Outage(NodeOutage::Partition),
        PrimaryFailure::Stutter,
        PrimaryFailure::Outage(NodeOutage::SilentDeath),
        PrimaryFailure::StallAndStop,
    ];
}

/// The deployment and the failures of one round.
#[derive(Clone, Debug)]
pub struct SurvivorsPlan {
    /// Settings and program. The shape decides the nodes.
    pub options: E2eOptions,
    /// The nodes.
    pub shape: SurvivorShape,
    /// The failures, in their order.
    pub failures: Vec<PrimaryFailure>,
    /// Decides the lengths of pipelines and pauses.
    pub seed: u64,
}

impl SurvivorsPlan {
    pub(super) fn random(settings: &TortureOptions, seed: u64) -> SurvivorsPlan {
        use SurvivorShape::{Cluster, Replicas, Witness};
        let mut rng = Rng::with_seed(seed);
        let mut options =
            E2eOptions { program: settings.program.clone(), ..E2eOptions::default() }.sparing_slow_replicas();
        if rng.bool() {
            options = options.with("appendonly", "yes").with("appendfsync", "everysec");
        }
        let shape = [Replicas, Replicas, Witness, Cluster][rng.usize(..4)];
        let failures = (0..settings.faults)
            .map(|_| PrimaryFailure::ALL[rng.usize(..PrimaryFailure::ALL.len())])
            .collect();
        SurvivorsPlan { options, shape, failures, seed }
    }
}

/// The calls that a client makes in each round. Each changes a counter or a list by one.
#[derive(Clone, Copy, Debug)]
enum SurvivorCalls {
    Counter,
    /// Reads and writes without effect between writes, on keys of all shards.
    Pipeline,
    Transaction,
    Script,
    /// A push on one connection, which serves a blocked pop on another.
    Queue,
    /// A WATCH, a change on another connection, and a long transaction, which must not run.
    Watch,
    /// A change on another connection, and a WATCH and a read after READONLY. EXEC must not succeed on an outdated read.
    ReadonlyWatch,
    /// A read with CLIENT CACHING between two changes on another connection. An invalidation must follow its reply.
    Cache,
}

/// A client of a surviving node, and the number of its calls that have run.
struct Survivor {
    client: TestClient,
    /// The connection that pops, or changes a watched key.
    worker: TestClient,
    name: String,
    count: i64,
    rng: Rng,
}

/// Sends calls in one piece, and compares each reply with the text beside its call.
fn expect(client: &mut TestClient, calls: &[(String, String)]) -> Result<()> {
    client.send_raw(&encode_lines(&Vec::from_iter(calls.iter().map(|(line, _)| line.as_str()))))?;
    calls.iter().try_for_each(|(line, wanted)| expect_reply(client, line, wanted))
}

fn expect_reply(client: &mut TestClient, line: &str, wanted: &str) -> Result<()> {
    let reply = client.read_unless(PATIENCE, || false).with_context(|| line.to_owned())?;
    let text = |reply: &TestReply| if reply.is_nil() { "nil".into() } else { reply.text() };
    let found =
        reply.elements().map_or_else(|| text(&reply), |all| Vec::from_iter(all.iter().map(text)).join(" "));
    ensure!(found == wanted, "{line} was answered with {found}, and not with {wanted}");
    Ok(())
}

impl Survivor {
    /// Increments the counter on the other connection.
    fn change(&mut self, key: &str) -> Result<()> {
        self.count += 1;
        expect(&mut self.worker, &[(format!("INCR {key}"), self.count.to_string())])
    }

    /// Repeats the transaction until it runs. Only a change of the primary or of the link to it may abort it.
    fn watch_readonly(&mut self, key: &str) -> Result<()> {
        for _ in 0..ABORTS_MAX {
            if self.try_watch_readonly(key)? {
                return Ok(());
            }
        }
        bail!("EXEC has failed {ABORTS_MAX} times in a row, although nobody changed the watched key")
    }

    fn try_watch_readonly(&mut self, key: &str) -> Result<bool> {
        self.change(key)?;
        let [watch, get, incr] = ["WATCH", "GET", "INCRBY"].map(|name| format!("{name} {key}"));
        let lines = ["READONLY", &watch, &get, "MULTI", &(incr + " 0"), "EXEC"];
        self.client.send_raw(&encode_lines(&lines))?;
        let replies =
            lines.iter().map(|_| self.client.read_unless(PATIENCE, || false)).collect::<Result<Vec<_>>>()?;
        let is_right = replies[5].is_nil() || replies[2] == TestReply::Bulk(self.count.to_string().into());
        ensure!(
            is_right && !replies.iter().any(TestReply::is_error),
            "{lines:?} at {} gave {replies:?}",
            self.count
        );
        Ok(!replies[5].is_nil())
    }

    fn cache(&mut self, key: &str) -> Result<()> {
        if self.count == 0 {
            self.client.hello3();
            expect(&mut self.client, &[("CLIENT TRACKING ON OPTIN".into(), "OK".into())])?;
        }
        self.client.send_raw(&encode_lines(&["CLIENT CACHING YES", &format!("GET {key}")]))?;
        self.change(key)?;
        let mut replies = 0;
        while replies < 2 {
            let reply = self.client.read_unless(PATIENCE, || false)?;
            ensure!(!reply.is_error(), "a cached read was answered with {reply}");
            replies += usize::from(!matches!(reply, TestReply::Push(_)));
        }
        self.change(key)?;
        let push = self.client.read_unless(PATIENCE, || false).context("a cached key stays outdated")?;
        ensure!(matches!(push, TestReply::Push(_)), "{push} is no invalidation");
        Ok(())
    }

    fn round(&mut self, kind: SurvivorCalls, tag: &str) -> Result<()> {
        let (key, mut calls) = (format!("{tag}{}", self.name), Vec::new());
        let mut add = |line: String, reply: &dyn ToString| calls.push((line, reply.to_string()));
        let depth = if matches!(kind, SurvivorCalls::Counter | SurvivorCalls::Queue | SurvivorCalls::Watch) {
            1
        } else {
            self.rng.i64(1..12)
        };
        for next in self.count + 1..=self.count + depth {
            match kind {
                SurvivorCalls::Counter => add(format!("INCR {key}"), &next),
                SurvivorCalls::Pipeline => {
                    for key in [key.clone(), format!("{}{}:other", TAGS[0], self.name)] {
                        add(
                            format!("GET {key}"),
                            &if next == 1 { "nil".into() } else { (next - 1).to_string() },
                        );
                        add(format!("SREM {key}:set {next}"), &0);
                        add(format!("SADD {key}:set {next}"), &1);
                        add(format!("INCR {key}"), &next);
                    }
                }
                SurvivorCalls::Transaction => {
                    add("MULTI".into(), &"OK");
                    add(format!("INCR {key}"), &"QUEUED");
                    add(format!("RPUSH {key}:list x"), &"QUEUED");
                    add("EXEC".into(), &format!("{next} {next}"));
                }
                SurvivorCalls::Script => {
                    add(format!("EVAL return(redis.call('incr',KEYS[1])) 1 {key}"), &next)
                }
                SurvivorCalls::Queue => add(format!("RPUSH {key} {next}"), &1),
                SurvivorCalls::ReadonlyWatch => return self.watch_readonly(&key),
                SurvivorCalls::Cache => return self.cache(&key),
                SurvivorCalls::Watch => {
                    expect(&mut self.client, &[(format!("WATCH {key}"), "OK".into())])?;
                    expect(&mut self.worker, &[(format!("INCR {key}"), next.to_string())])?;
                    add(format!("EVAL return(1) 1 {}far", TAGS[self.rng.usize(..TAGS.len())]), &1);
                    add("MULTI".into(), &"OK");
                    (0..self.rng.usize(1..200)).for_each(|_| add(format!("INCR {key}"), &"QUEUED"));
                    add("EXEC".into(), &"nil");
                }
            }
        }
        self.count += depth;
        if !matches!(kind, SurvivorCalls::Queue) {
            return expect(&mut self.client, &calls);
        }
        self.worker.send(&["BLPOP", &key, "0"])?;
        expect(&mut self.client, &calls)?;
        expect_reply(&mut self.worker, "BLPOP", &format!("{key} {}", self.count))
    }
}

/// Returns the number of rewinds that the node with this log has begun. It logs each before it closes any client.
fn rewinds_in(log: &Path) -> Result<usize> {
    Ok(std::fs::read_to_string(log)?.matches("* Rewind from ").count())
}

/// Runs one client until `stops`, and counts its rounds.
fn run_client(
    (address, log): (SocketAddr, &Path),
    (kind, tag): (SurvivorCalls, &str),
    seed: u64,
    (rounds, stops): (&AtomicU64, &AtomicBool),
) -> Result<()> {
    let connect = |rewinds: usize| -> Result<Survivor> {
        let (client, worker) = (TestClient::connect(address)?, TestClient::connect(address)?);
        Ok(Survivor {
            client,
            worker,
            name: format!("{seed:x}-{rewinds}"),
            count: 0,
            rng: Rng::with_seed(seed),
        })
    };
    let mut rewinds = rewinds_in(log)?;
    let mut survivor = connect(rewinds)?;
    while !stops.load(SeqCst) {
        match survivor.round(kind, tag) {
            // A replica that was ahead of the new primary has had a gap in its invalidations.
            Err(error)
                if matches!(kind, SurvivorCalls::Cache)
                    && format!("{error:#}").contains("closed the connection")
                    && rewinds_in(log).is_ok_and(|now| now > rewinds) =>
            {
                rewinds += 1;
                survivor = connect(rewinds)?;
            }
            outcome => outcome
                .inspect_err(|_| stops.store(true, SeqCst))
                .with_context(|| format!("{kind:?} at {address}"))?,
        }
        rounds.fetch_add(1, SeqCst);
    }
    Ok(())
}

/// A deployment in one round.
struct SurvivorsRound {
    all: E2eDeployment,
    shape: SurvivorShape,
    rng: Rng,
    node_timeout_ms: u64,
    /// A node, and its connections that are idle between the failures, as those of a pool are.
    pool: (usize, Vec<TestClient>),
    /// For each node, a client that waits in one BLPOP through all failures of other nodes.
    blocked: BTreeMap<usize, TestClient>,
}

/// Returns the list on which the blocked client of a node waits.
fn awaited_key(node: usize) -> String {
    format!("{}awaited{node}", TAGS[node % TAGS.len()])
}

impl SurvivorsRound {
    /// Ends all failures, and waits until each node is in sync and ready.
    fn heal(&mut self) -> Result<()> {
        self.all.network.heal()?;
        self.all.nodes.iter().filter(|node| node.is_running()).for_each(|node| node.signal("CONT"));
        self.all.start_missing();
        if self.shape == SurvivorShape::Cluster {
            self.all.wait_cluster()?
        } else {
            self.all.wait_ready().map(drop)?
        }
        self.all.until("all nodes are ready", PATIENCE, |all| {
            (0..all.nodes.len()).all(|node| all.is_ready(node)).then_some(())
        })
    }

    /// Blocks a client on this node, unless one is blocked there already.
    fn block_client(&mut self, node: usize) -> Result<()> {
        if let Entry::Vacant(place) = self.blocked.entry(node) {
            let client = place.insert(TestClient::connect(self.all.nodes[node].address())?);
            client.send(&["BLPOP", &awaited_key(node), "0"])?;
        }
        Ok(())
    }

    /// Pushes an element for the blocked client of this node, which must get it.
    fn serve_client(&mut self, node: usize) -> Result<()> {
        let (Some(mut client), key) = (self.blocked.remove(&node), awaited_key(node)) else { return Ok(()) };
        let mut pusher = TestClient::connect(self.all.nodes[node].address())?;
        expect(&mut pusher, &[(format!("RPUSH {key} job"), "1".into())])?;
        expect_reply(&mut client, "a BLPOP from before the failures", &format!("{key} job"))
    }

    fn fail(&mut self, node: usize, failure: PrimaryFailure) -> Result<()> {
        match failure {
            PrimaryFailure::Outage(outage) if self.all.network.can_cut() => {
                return self.all.begin_outage(node, outage);
            }
            PrimaryFailure::Outage(_) => return self.all.begin_outage(node, NodeOutage::Kill),
            _ => self.all.nodes[node].signal("STOP"),
        }
        let percent = match failure {
            PrimaryFailure::Stutter => self.rng.u64(70..130),
            PrimaryFailure::StallAndStop => self.rng.u64(76..92),
            _ => return Ok(()),
        };
        std::thread::sleep(Duration::from_millis(self.node_timeout_ms * percent / 100));
        let node = &mut self.all.nodes[node];
        if failure == PrimaryFailure::StallAndStop {
            node.signal("TERM");
        }
        node.signal("CONT");
        if failure == PrimaryFailure::StallAndStop {
            node.wait_exit(PATIENCE)?;
        }
        Ok(())
    }

    /// Has a primary fail, while the connections of the pool begin a call on its keys, one after the other.
    fn fail_under_pool(&mut self, primary: usize, failure: PrimaryFailure, other: usize) -> Result<()> {
        if self.pool.0 == primary || self.pool.1.is_empty() {
            let address = self.all.nodes[other].address();
            self.pool = (other, (0..POOL_SIZE).map(|_| TestClient::connect(address)).collect::<Result<_>>()?);
        }
        let ask = |line: String| self.all.nodes[primary].ask(&line).filter(|reply| !reply.is_error());
        let has_keys = |tag: &&str| {
            let count = ask(format!("CLUSTER KEYSLOT {tag}"))
                .and_then(|slot| ask(format!("CLUSTER COUNTKEYSINSLOT {}", slot.int())));
            count.is_some_and(|count| count.int() > 0)
        };
        let line = format!("DEL {}pool", TAGS.into_iter().find(has_keys).unwrap_or_default());
        self.fail(primary, failure)?;
        for client in &mut self.pool.1 {
            client.send_raw(&encode_lines(&[&line]))?;
            std::thread::sleep(Duration::from_millis(2 * self.node_timeout_ms / POOL_SIZE));
        }
        self.pool.1.iter_mut().try_for_each(|client| expect_reply(client, &line, "0"))
    }

    /// Has a primary fail while clients of two other nodes work, and return. Returns the number of outcomes that inquiries have brought.
    fn strike(&mut self, failure: PrimaryFailure) -> Result<u64> {
        use SurvivorCalls::{Cache, Counter, Pipeline, Queue, ReadonlyWatch, Script, Transaction, Watch};
        let primaries = self.all.primaries();
        let (primary, _) = *self.rng.choice(&primaries).context("no node is the primary")?;
        println!("  {failure:?} of {primary}");
        let mut others = Vec::from_iter((0..self.all.nodes.len()).filter(|node| *node != primary));
        self.serve_client(primary)?;
        others.iter().try_for_each(|node| self.block_client(*node))?;
        self.rng.shuffle(&mut others);
        others.truncate(2);
        let resolved = |all: &E2eDeployment| -> u64 {
            others
                .iter()
                .filter_map(|node| all.facts(*node))
                .map(|facts| facts.number("ha_relayed_resolved_outcomes"))
                .sum()
        };
        let (before, mut clients) = (resolved(&self.all), Vec::new());
        // A witness refuses CLIENT TRACKING, and a cluster redirects such clients.
        let cache = (self.shape == SurvivorShape::Replicas).then_some(Cache);
        for kind in
            [Counter, Pipeline, Transaction, Script, Queue, Watch, ReadonlyWatch].into_iter().chain(cache)
        {
            for (node, tag) in others.iter().cycle().zip(TAGS) {
                clients.push((
                    (self.all.nodes[*node].address(), self.all.nodes[*node].log_file.clone()),
                    (kind, tag),
                    self.rng.u64(..),
                    AtomicU64::new(0),
                ));
            }
        }
        let stops = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let stops = &stops;
            let threads = Vec::from_iter(clients.iter().map(|((address, log), calls, seed, rounds)| {
                scope.spawn(move || run_client((*address, log), *calls, *seed, (rounds, stops)))
            }));
            let progress = |all: &mut E2eDeployment| {
                let wanted = Vec::from_iter(clients.iter().map(|client| client.3.load(SeqCst) + ROUNDS));
                all.until("all clients go on", PATIENCE, |_| {
                    (stops.load(SeqCst)
                        || clients
                            .iter()
                            .zip(&wanted)
                            .all(|(client, wanted)| client.3.load(SeqCst) >= *wanted))
                    .then_some(())
                })
            };
            let struck = progress(&mut self.all)
                .and_then(|()| self.fail_under_pool(primary, failure, others[0]))
                .and_then(|()| progress(&mut self.all));
            stops.store(true, SeqCst);
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client has panicked"))?)
                .and(struck)
        })?;
        Ok(resolved(&self.all) - before)
    }
}

/// Runs a round. Says what was done.
///
/// # Errors
/// When a client gets an error or a wrong reply, or its connection closes other than for a rewind.
pub fn run(plan: &SurvivorsPlan) -> Result<String> {
    let is_cluster = plan.shape == SurvivorShape::Cluster;
    let mut options =
        E2eOptions { has_witness: plan.shape == SurvivorShape::Witness, ..plan.options.clone() };
    if is_cluster {
        options = E2eOptions { nodes: 6, founders: 6, shards: 3, ..options }.with("ha-route", "forward");
    }
    println!("seed {}: {:?}, {}", plan.seed, plan.shape, options.describe());
    let cuts_links = |failure: &PrimaryFailure| matches!(failure, PrimaryFailure::Outage(outage) if *outage != NodeOutage::Kill);
    let cuttable = if plan.failures.iter().any(cuts_links) && redoubt_tests::needs::is_root() {
        E2eDeployment::start(&options.clone().cuttable())?
    } else {
        None
    };
    let all = if cuttable.is_some() { cuttable } else { E2eDeployment::start(&options)? }
        .context("a deployment")?;
    let timeout = options.settings.iter().find(|(name, _)| name == "ha-node-timeout");
    let node_timeout_ms = timeout.map_or(Ok(500), |(_, ms)| ms.parse())?;
    let (mut round, mut resolved) = (
        SurvivorsRound {
            all,
            shape: plan.shape,
            blocked: BTreeMap::new(),
            rng: Rng::with_seed(plan.seed),
            node_timeout_ms,
            pool: Default::default(),
        },
        0,
    );
    let struck = plan.failures.iter().try_for_each(|failure| {
        round.heal()?;
        round.strike(*failure).map(|count| resolved += count)
    });
    if let Err(error) =
        struck.and_then(|()| (0..round.all.nodes.len()).try_for_each(|node| round.serve_client(node)))
    {
        round.all.keep = true;
        bail!("violated: {error:#}\n{}", round.all.state());
    }
    Ok(format!("{} failures without an error, {resolved} writes were under way", plan.failures.len()))
}
