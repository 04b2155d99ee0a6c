//! Benchmark of SET with the append-only file, for each `appendfsync` policy.

use super::SERVER_CORE;
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::Contender;
use super::speed;
use anyhow::Result;
use std::time::Duration;

/// Commands sent at once.
const PIPELINE: u64 = 16;
/// Bytes of a value.
const VALUE_BYTES: u64 = 100;
/// Requests of one run, by policy: with `always` each batch waits for the disk.
const RUNS: &[(&str, f64)] = &[("everysec", 1_000_000.0), ("no", 1_000_000.0), ("always", 100_000.0)];

/// Longer than a server gathers what it writes.
const REST: Duration = Duration::from_millis(50);

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let caption = format!(
        "SET at -P {PIPELINE} with `appendonly yes`, values of {VALUE_BYTES} bytes, {} keys, median of {}; CPU is that of \
         all threads:",
        options.keys, options.repeats
    );
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    let mut table = MarkdownTable::new(&["appendfsync"], &names);
    for (policy, requests) in RUNS {
        let requests = (requests * options.scale).max(1000.0) as u64;
        speed::add_row(&mut table, &[(*policy).to_owned()], &measure(options, contenders, policy, requests)?);
    }
    Ok(table.with_caption(caption))
}

fn measure(
    options: &BenchOptions,
    contenders: &[Contender],
    policy: &str,
    requests: u64,
) -> Result<Vec<speed::SpeedSamples>> {
    let settings = ["--appendonly", "yes", "--appendfsync", policy, "--auto-aof-rewrite-percentage", "0"];
    let started =
        Vec::from_iter(contenders.iter().map(|contender| contender.start_on(SERVER_CORE, &settings)));
    let mut samples: Vec<speed::SpeedSamples> =
        started.iter().map(|_| speed::SpeedSamples::default()).collect();
    for repeat in 0..options.repeats {
        for (server, samples) in started.iter().zip(&mut samples) {
            eprintln!("appendfsync {policy}: {} {}/{}", server.name, repeat + 1, options.repeats);
            let before = server.cpu_us()?;
            samples.rate.push(speed::set(server, PIPELINE, VALUE_BYTES, options.keys, requests)?);
            // What is still being written belongs to the run.
            std::thread::sleep(REST);
            samples.cpu_us.push((server.cpu_us()? - before) / requests as f64);
        }
    }
    Ok(samples)
}
