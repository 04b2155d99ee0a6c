//! Benchmark of the latency of clients that share one worker, with and without slow commands or long pipelines.
//!
//! All connections are driven by one thread, each of them in a closed loop: the next batch is sent when the last one is
//! answered whole. `DEBUG SLEEP` is the slow command, which takes every server as long.

use super::link::BenchClient;
use super::load::{ExpectedCall, Looper, drive};
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median_and_p99};
use super::server::{BenchServer, Contender};
use anyhow::Result;
use std::time::Duration;

/// Connections that read one key again and again.
const READERS: usize = 20;
/// Duration of each case.
const WATCHED: Duration = Duration::from_secs(2);
/// The readers' request.
const READ: ExpectedCall = ExpectedCall { words: &["GET", "key"], reply: "$5\r\nvalue\r\n" };
const SLEEP: ExpectedCall = ExpectedCall { words: &["DEBUG", "SLEEP", "0.001"], reply: "+OK\r\n" };
/// The background load of each case, and the requests in flight per reader.
const CASES: [(BackgroundLoad, usize); 8] = [
    (BackgroundLoad::sleepers("nothing", 0), 1),
    (BackgroundLoad::sleepers("nothing", 0), 16),
    (BackgroundLoad::sleepers("1 of 1 ms", 1), 1),
    (BackgroundLoad::sleepers("1 of 1 ms", 1), 16),
    (BackgroundLoad::sleepers("5 of 1 ms", 5), 1),
    (BackgroundLoad::sleepers("5 of 1 ms", 5), 16),
    (BackgroundLoad { name: "5 of 16 GETs", count: 5, call: READ, pipeline: 16 }, 1),
    (BackgroundLoad { name: "5 of 256 GETs", count: 5, call: READ, pipeline: 256 }, 1),
];

/// Load that other connections put on the server while read latency is measured.
#[derive(Clone, Copy)]
struct BackgroundLoad {
    name: &'static str,
    count: usize,
    call: ExpectedCall,
    pipeline: usize,
}

impl BackgroundLoad {
    const fn sleepers(name: &'static str, count: usize) -> BackgroundLoad {
        BackgroundLoad { name, count, call: SLEEP, pipeline: 1 }
    }
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let settings = ["--enable-debug-command", "yes"];
    let servers =
        Vec::from_iter(contenders.iter().map(|contender| contender.start_on(super::SERVER_CORE, &settings)));
    println!(
        "GET over {READERS} connections on one core, us until a batch is answered; median of {}:\n",
        options.repeats
    );
    let names: Vec<_> = servers.iter().map(|server| server.name).collect();
    let mut table = MarkdownTable::new(&["beside them", "-P"], &names);
    for (beside, pipeline) in CASES {
        let runs = in_turns(options.repeats, &servers, |server, _| {
            eprintln!("latency at -P {pipeline} beside {}: {}", beside.name, server.name);
            watch(server, beside, pipeline)
        })?;
        let values: Vec<_> = runs.iter().map(|runs| median_and_p99(runs)).collect();
        let text = |(middle, late): &(f64, f64)| format!("p99 {late:.0}, median {middle:.0}");
        table.compare(&[beside.name.to_string(), pipeline.to_string()], &values, |times| times.0, text);
    }
    println!("{table}");
    Ok(())
}

/// Runs readers beside a background load, and returns the latency of each of their batches.
fn watch(server: &BenchServer, beside: BackgroundLoad, pipeline: usize) -> Result<Vec<f64>> {
    BenchClient::open(server.port)?.call(&["SET", "key", "value"])?;
    let readers = (0..READERS).map(|_| Looper::open(server.port, &vec![READ; pipeline]));
    let others = (0..beside.count).map(|_| Looper::open(server.port, &vec![beside.call; beside.pipeline]));
    Ok(drive(readers.chain(others).collect::<Result<_>>()?, WATCHED)?[..READERS].concat())
}
