//! Time of calls, and of what a server keeps lists of, at a number of things and at ten times that number. What takes much more than ten times
//! as long grows with the square.

mod workloads;

use super::link::{BenchClient, encode};
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::{Context, Result};
use std::time::Instant;
use workloads::{GrowthStep, GrowthWorkload, SAMPLE, WORKLOADS};

/// Growth, as a multiple of the peer's, that the processor's caches do not explain.
const FASTER: f64 = 3.0;
/// Times below this one are mostly the round trip, milliseconds.
const NOISE_MS: f64 = 0.3;

/// Returns the words of a call for the thing of this number. A word in single quotes may have blanks.
fn words(call: &str, number: u64) -> Vec<String> {
    let call = call.replace('%', &(number + 1).to_string());
    let parts = call.split('\'').enumerate();
    let words =
        parts.flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
    words.map(str::to_string).collect()
}

/// Sends the calls of a step. Connections that it opens are added to `clients`.
fn send(
    step: &GrowthStep,
    count: u64,
    port: u16,
    link: &mut BenchClient,
    clients: &mut Vec<BenchClient>,
) -> Result<()> {
    match *step {
        GrowthStep::Each(call) => link.fill(count, |number| words(call, number)),
        GrowthStep::Sample(call) => link.fill(SAMPLE, |number| words(call, number * count / SAMPLE)),
        GrowthStep::Once(call) => link.fill(1, |_| words(call, count / 2)),
        GrowthStep::Wide(call, each) => link.fill(1, |_| {
            words(call, count - 1)
                .into_iter()
                .chain((0..count).flat_map(|number| words(each, number)))
                .collect()
        }),
        GrowthStep::Clients(call) => (0..count).try_for_each(|number| {
            // The call may block: the reply that shows its arrival is that of a PING in the same packet.
            let (mut client, mut bytes) = (BenchClient::open(port)?, b"PING\r\n".to_vec());
            encode(&mut bytes, &words(call, number).iter().map(String::as_str).collect::<Vec<_>>());
            client.send(&bytes)?;
            client.reply(&mut Vec::new())?;
            clients.push(client);
            Ok(())
        }),
    }
}

/// Returns the milliseconds of each step: the caller's wait or the server's CPU time, whichever is less. Other programs add to the
/// first, and background threads to the second.
fn measure(server: &BenchServer, steps: &[GrowthStep], count: u64) -> Result<Vec<f64>> {
    let (mut link, mut clients) = (BenchClient::open(server.port)?, Vec::new());
    let time = |step| {
        let (cpu_us, started) = (server.cpu_us()?, Instant::now());
        send(step, count, server.port, &mut link, &mut clients)
            .with_context(|| format!("{}: {step}", server.name))?;
        let waited_ms = started.elapsed().as_secs_f64() * 1e3;
        // The kernel adds up a thread's time when the thread stops running.
        link.call_whole(&["PING"])?;
        Ok(waited_ms.min((server.cpu_us()? - cpu_us) / 1e3))
    };
    steps.iter().map(time).collect()
}

/// Returns the shortest times of each step, at the workload's number of things and at ten times that number.
fn shortest(contender: &Contender, workload: &GrowthWorkload, repeats: usize) -> Result<Vec<[f64; 2]>> {
    let mut shortest = vec![[f64::MAX; 2]; workload.steps.len()];
    for _ in 0..repeats {
        for (size, count) in [workload.count, 10 * workload.count].into_iter().enumerate() {
            let databases = if workload.things == "databases" { count + 1 } else { 16 }.to_string();
            let server = contender.start_on(super::SERVER_CORE, &["--databases", &databases]);
            let times = measure(&server, workload.steps, count)?;
            shortest.iter_mut().zip(times).for_each(|(least, time)| least[size] = least[size].min(time));
        }
    }
    Ok(shortest)
}

fn growth([once, tenfold]: [f64; 2]) -> f64 {
    tenfold.max(NOISE_MS) / once.max(NOISE_MS)
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    println!("Time at a number of things and at ten times the number, and what it has grown by\n");
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    let mut table = MarkdownTable::new(&["things", "calls"], &names);
    let (mut rows, mut faster) = (0, Vec::new());
    for workload in WORKLOADS.iter().filter(|workload| options.wants(workload.things)) {
        eprintln!("{}", workload.things);
        let times = contenders.iter().map(|contender| shortest(contender, workload, options.repeats));
        let times = times.collect::<Result<Vec<_>>>()?;
        for (at, step) in workload.steps.iter().enumerate() {
            let row: Vec<[f64; 2]> = times.iter().map(|times| times[at]).collect();
            let cell = |times: &[f64; 2]| {
                format!("from {:.2} to {:.2} ms ({:.0}-fold)", times[0], times[1], growth(*times))
            };
            let cells: Vec<String> = row.iter().map(cell).collect();
            table.row(&[format!("{} {}", workload.count, workload.things), step.to_string()], &cells);
            rows += 1;
            if row[1..].iter().any(|peer| growth(row[0]) > FASTER * growth(*peer)) {
                faster.push(format!("- {}: {step}: {}\n", workload.things, cells.join(" beside ")));
            }
        }
    }
    println!("{table}");
    println!(
        "{} of {rows} rows grow over {FASTER} times as fast as a peer's.\n{}",
        faster.len(),
        faster.concat()
    );
    Ok(())
}
