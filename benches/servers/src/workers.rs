//! Benchmark of the overhead of surplus workers: CPU time per SET, compared with a no-op server on as many threads.
//!
//! The workers may use both cores, and the load generator has one of them, so none of them has a core to itself.

use super::options::BenchOptions;
use super::report::{MarkdownTable, median};
use super::server::{BenchServer, Contender};
use super::speed::{prefill_texts, set};
use super::{LOAD_CORE, SERVER_CORE, floor};
use anyhow::Result;

/// Bytes of a value.
const VALUE_BYTES: u64 = 16;
/// Workers, one column each.
const COUNTS: [&str; 3] = ["1", "2", "4"];

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, ours: &Contender) -> Result<()> {
    let cores = format!("{SERVER_CORE},{LOAD_CORE}");
    let contenders = [ours.clone(), floor::contender()?];
    let mut servers: Vec<BenchServer> = Vec::new();
    for contender in &contenders {
        for count in COUNTS {
            let server = contender.start_on(&cores, &["--io-threads", count]);
            prefill_texts(&server, options.keys, VALUE_BYTES)?;
            servers.push(server);
        }
    }
    println!("CPU per SET by number of workers, microseconds, {} keys:\n", options.keys);
    let mut table = MarkdownTable::new(&["server", "-P"], &COUNTS);
    for &pipeline in &options.pipelines {
        let requests = (if pipeline < 4 { 60_000.0 } else { 300_000.0 } * options.scale).max(1000.0) as u64;
        let mut samples = vec![Vec::new(); servers.len()];
        // Short runs and many: what other machines do to this one changes within seconds.
        for repeat in 0..options.repeats * 5 {
            eprintln!("workers -P {pipeline}: {}/{}", repeat + 1, options.repeats * 5);
            for (server, samples) in servers.iter().zip(&mut samples) {
                let before = server.cpu_us()?;
                set(server, pipeline, VALUE_BYTES, options.keys, requests)?;
                samples.push((server.cpu_us()? - before) / requests as f64);
            }
        }
        for (contender, samples) in contenders.iter().zip(samples.chunks(COUNTS.len())) {
            let one = median(&samples[0]);
            let cells =
                samples.iter().map(|all| format!("{:.3} (**{:.2}x**)", median(all), median(all) / one));
            table.row(&[contender.name.to_string(), pipeline.to_string()], &cells.collect::<Vec<_>>());
        }
    }
    println!("{table}");
    Ok(())
}
