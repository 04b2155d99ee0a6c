//! Prints a table of the time without writes on slow disks and over long links.

use super::FailoverBenchOptions;
use super::measure::FailoverBench;
use crate::deployment::{E2eOptions, Slowness};
use anyhow::{Result, ensure};

/// Measures and prints Markdown.
///
/// # Errors
/// When a deployment does not come back, or a write is lost.
pub fn run(settings: &FailoverBenchOptions) -> Result<()> {
    ensure!(redoubt_tests::needs::is_root(), "only root can delay links");
    println!(
        "| Round trip | Sync | kill -9, median | worst | SIGTERM, median | worst | Lost |\n|--:|--:|--:|--:|--:|--:|--:|"
    );
    for (round_trip_ms, sync_ms) in
        [0, 2, 40, 100].into_iter().flat_map(|trip| [(trip, 1), (trip, 50), (trip, 500)])
    {
        let options =
            E2eOptions { program: settings.program.clone(), ..E2eOptions::default() }.sparing_slow_replicas();
        let mut bench =
            FailoverBench::start(&options.slow(Slowness { sync_ms, lookup_ms: 0, round_trip_ms }))?;
        ensure!(bench.can_cut(), "links cannot be delayed here");
        let kill = bench.measure("kill -9", settings.rounds, FailoverBench::kill)?;
        let term = bench.measure("SIGTERM", settings.rounds, FailoverBench::terminate)?;
        let lost = kill.lost() + term.lost();
        println!("| {round_trip_ms} ms | {sync_ms} ms | {} | {} | {lost} |", kill.gaps(), term.gaps());
        ensure!(lost == 0, "acknowledged writes are lost");
    }
    Ok(())
}
