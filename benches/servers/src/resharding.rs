//! Benchmark of moving a quarter of a cluster's slots to another node: its duration and its effect on a client.

use super::link::BenchClient;
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::{Context, Result, bail};
use redoubt_tests::wait::until;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const SLOTS: u64 = 16384;
/// Slots from 0 to here move; the first node has as many again.
const MOVED: u64 = SLOTS / 4;

/// The cluster of the resharding benchmark: two running nodes that have half of the slots each, and their ids.
struct BenchCluster {
    nodes: [BenchServer; 2],
    ids: [String; 2],
}

/// The method by which the benchmark moves slots: `redis-cli --cluster reshard` or CLUSTER MIGRATESLOTS.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReshardMethod {
    /// `redis-cli --cluster reshard`.
    Tool,
    /// CLUSTER MIGRATESLOTS.
    Whole,
}

/// A client's counts of calls, redirects and errors, and its highest latency.
#[derive(Default)]
struct ReshardStats {
    calls: u64,
    redirected: u64,
    errors: u64,
    longest: Duration,
}

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let caption = format!(
        "A quarter of {} keys of 64 bytes moves while a client writes them, one after the other:",
        options.keys
    );
    let columns = ["seconds", "calls", "longest wait, ms", "redirected", "errors"];
    let mut table = MarkdownTable::new(&["server", "moved by"], &columns);
    for contender in contenders {
        for (method, row) in [(ReshardMethod::Tool, "reshard"), (ReshardMethod::Whole, "migrateslots")] {
            if !options.wants(row) || method == ReshardMethod::Whole && contender.name.starts_with("redis") {
                continue;
            }
            eprintln!("resharding: {}", contender.name);
            let (took, seen) = measure(options, contender, method)?;
            let name = if method == ReshardMethod::Tool {
                "redis-cli --cluster reshard"
            } else {
                "CLUSTER MIGRATESLOTS"
            };
            let cells = [
                format!("{:.1}", took.as_secs_f64()),
                seen.calls.to_string(),
                format!("{:.1}", seen.longest.as_secs_f64() * 1e3),
                seen.redirected.to_string(),
                seen.errors.to_string(),
            ];
            table.row(&[contender.name.to_string(), name.to_string()], &cells);
        }
    }
    Ok(table.with_caption(caption))
}

fn measure(
    options: &BenchOptions,
    contender: &Contender,
    method: ReshardMethod,
) -> Result<(Duration, ReshardStats)> {
    let mut cluster = BenchCluster::start(contender)?;
    cluster.fill(options.keys)?;
    let stop = AtomicBool::new(false);
    let ports = cluster.nodes.each_ref().map(|node| node.port);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| write(ports, options.keys, &stop));
        std::thread::sleep(Duration::from_millis(500));
        let began = Instant::now();
        let moved = cluster.reshard(method);
        let took = began.elapsed();
        std::thread::sleep(Duration::from_millis(500));
        stop.store(true, Relaxed);
        let seen = client.join().expect("the client does not panic")?;
        moved.map(|()| (took, seen))
    })
}

impl BenchCluster {
    fn start(contender: &Contender) -> Result<BenchCluster> {
        let nodes = ["0", "1"].map(|core| contender.start_on(core, &["--cluster-enabled", "yes"]));
        let mut links = [BenchClient::open(nodes[0].port)?, BenchClient::open(nodes[1].port)?];
        let half = (SLOTS / 2).to_string();
        let ranges = [["0".to_owned(), (SLOTS / 2 - 1).to_string()], [half, (SLOTS - 1).to_string()]];
        for (link, [first, last]) in links.iter_mut().zip(&ranges) {
            until("it takes its slots", || link.call(&["CLUSTER", "ADDSLOTSRANGE", first, last]).is_ok());
        }
        links[0].call(&["CLUSTER", "MEET", "127.0.0.1", &nodes[1].port.to_string()])?;
        for link in &mut links {
            until("the cluster is whole", || {
                let info = link.call(&["CLUSTER", "INFO"]).unwrap_or_default();
                info.contains("cluster_state:ok") && info.contains("cluster_known_nodes:2")
            });
        }
        let ids = [links[0].call(&["CLUSTER", "MYID"])?, links[1].call(&["CLUSTER", "MYID"])?];
        Ok(BenchCluster { nodes, ids })
    }

    fn fill(&mut self, keys: u64) -> Result<()> {
        for (at, node) in self.nodes.iter().enumerate() {
            let own: Vec<u64> = (0..keys).filter(|key| home(&name(*key)) == at).collect();
            BenchClient::open(node.port)?.fill(own.len() as u64, |number| {
                vec!["SET".into(), name(own[number as usize]), "x".repeat(64)]
            })?;
        }
        Ok(())
    }

    /// Moves the first quarter of the slots to the other node.
    fn reshard(&self, method: ReshardMethod) -> Result<()> {
        let [from, to] = &self.ids;
        if method == ReshardMethod::Tool {
            let address = format!("127.0.0.1:{}", self.nodes[0].port);
            let slots = MOVED.to_string();
            output(
                Command::new("redis-cli")
                    .args(["--cluster", "reshard", &address, "--cluster-from", from])
                    .args(["--cluster-to", to, "--cluster-slots", &slots, "--cluster-yes"]),
            )?;
            return Ok(());
        }
        let mut link = BenchClient::open(self.nodes[0].port)?;
        let last = (MOVED - 1).to_string();
        link.call(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", &last, "NODE", to])?;
        loop {
            let mut words = Vec::new();
            let mut call = Vec::new();
            super::link::encode(&mut call, &["CLUSTER", "GETSLOTMIGRATIONS"]);
            link.send(&call)?;
            link.reply(&mut words)?;
            let at = words.iter().position(|word| word == "state").context("no state")?;
            match words[at + 1].as_str() {
                "success" => return Ok(()),
                "failed" | "cancelled" => bail!("the slots did not move: {words:?}"),
                _ => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }
}

fn name(key: u64) -> String {
    format!("key:{key:012}")
}

fn slot(key: &str) -> u64 {
    u64::from(crc16::State::<crc16::XMODEM>::calculate(key.as_bytes())) % SLOTS
}

/// Returns the node that owns the key at the start.
fn home(key: &str) -> usize {
    usize::from(slot(key) >= SLOTS / 2)
}

/// Writes keys of the slots that move, as a client of a cluster does.
fn write(ports: [u16; 2], keys: u64, stop: &AtomicBool) -> Result<ReshardStats> {
    let mut links = [BenchClient::open(ports[0])?, BenchClient::open(ports[1])?];
    let moving: Vec<String> = (0..keys).map(name).filter(|key| slot(key) < MOVED).collect();
    let mut owners = vec![0; MOVED as usize];
    let mut seen = ReshardStats::default();
    for key in moving.iter().cycle() {
        if stop.load(Relaxed) {
            break;
        }
        let began = Instant::now();
        let owner = &mut owners[slot(key) as usize];
        for _ in 0..100 {
            let Err(error) = links[*owner].call(&["SET", key, "changed"]) else { break };
            let text = error.to_string();
            if text.contains("-MOVED") {
                (*owner, seen.redirected) = (1 - *owner, seen.redirected + 1);
            } else if text.contains("-ASK") {
                seen.redirected += 1;
                links[1 - *owner].call(&["ASKING"])?;
                if links[1 - *owner].call(&["SET", key, "changed"]).is_ok() {
                    break;
                }
            } else {
                seen.errors += 1;
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        seen.calls += 1;
        seen.longest = seen.longest.max(began.elapsed());
    }
    Ok(seen)
}
