//! Prints a table of client wait times and lost writes when a primary fails or hands over.

pub mod machines;
mod measure;
pub mod no_majority;
pub mod slow_replica;

use crate::deployment::E2eOptions;
use anyhow::Result;
use measure::{FailoverBench, FaultCosts};
use std::num::NonZero;
use std::path::PathBuf;

/// Options of the failover benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct FailoverBenchOptions {
    /// The server program
    // Absolute, because servers run in folders of their own.
    #[arg(long = "server", value_name = "PATH", value_parser = |path: &str| std::fs::canonicalize(path))]
    pub program: Option<PathBuf>,
    /// Faults of each kind. Rolling restarts and long pauses are a fifth as many
    #[arg(long, default_value = "20", value_parser = |text: &str| text.parse().map(NonZero::<usize>::get))]
    pub rounds: usize,
    /// Leaves out the faults that take long: lost streams, a pause of 10 s, and 5 GB of data
    #[arg(long)]
    pub brief: bool,
}

/// Measures and prints Markdown.
///
/// # Errors
/// When a deployment does not come back, or a promise was broken.
pub fn run(settings: &FailoverBenchOptions) -> Result<()> {
    let options =
        E2eOptions { program: settings.program.clone(), ..E2eOptions::default() }.sparing_slow_replicas();
    let cuttable = redoubt_tests::needs::is_root();
    let few = settings.rounds.div_ceil(5);
    let mut rows = Vec::new();
    {
        let mut bench = FailoverBench::start(&E2eOptions { cuttable, ..options.clone() })?;
        rows.push(bench.measure("kill -9 of the primary", settings.rounds, FailoverBench::kill)?);
        let silence = if bench.can_cut() {
            "silence of the primary (packets vanish)"
        } else {
            "SIGSTOP of the primary"
        };
        rows.push(bench.measure(silence, settings.rounds, FailoverBench::silence)?);
        if bench.can_cut() && !settings.brief {
            let name = "streams to the replicas vanish, all else arrives";
            rows.push(bench.measure(name, settings.rounds, FailoverBench::starve)?);
        }
        if !settings.brief {
            rows.push(bench.measure("SIGSTOP of the primary for 10 s", few, FailoverBench::suspend)?);
        }
        rows.push(bench.measure("SIGTERM of the primary", settings.rounds, FailoverBench::terminate)?);
        rows.push(bench.measure("rolling restart of all", few, FailoverBench::roll)?);
    }
    let large = (!settings.brief).then_some(("5 GB", 5_000_000_000 >> 20));
    for (size, megabytes) in [("300 MB", 300)].into_iter().chain(large) {
        // Three copies, and the streams between them.
        if available_megabytes().is_none_or(|available| available < megabytes * 4) {
            eprintln!("skipped: too little free memory for three nodes with {size}");
            continue;
        }
        let mut bench = FailoverBench::start(&options)?;
        bench.fill(megabytes)?;
        let name = format!("kill -9 of the primary, with {size} of data and writes of 1 MB all the time");
        rows.push(bench.measure(&name, few, FailoverBench::kill)?);
        rows.push(bench.measure("the same with SIGTERM", few, FailoverBench::terminate)?);
    }
    println!("{}", FaultCosts::HEAD);
    for row in &rows {
        println!("{row}");
    }
    Ok(())
}

fn available_megabytes() -> Option<usize> {
    let info = std::fs::read_to_string("/proc/meminfo").ok()?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    Some(line.split_whitespace().next()?.parse::<usize>().ok()? / 1024)
}
