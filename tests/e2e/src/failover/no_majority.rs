//! Prints the times in which a node without a majority refuses writes.

use super::FailoverBenchOptions;
use crate::deployment::{E2eDeployment, E2eOptions, PATIENCE};
use anyhow::{Context, Result, ensure};
use redoubt_tests::TestClient;
use std::time::{Duration, Instant};

/// Measures and prints Markdown.
///
/// # Errors
/// When a write is not refused.
pub fn run(settings: &FailoverBenchOptions) -> Result<()> {
    let options = E2eOptions { program: settings.program.clone(), ..E2eOptions::default() };
    println!("| The node that is left | First refusal after | Slowest later refusal |\n|---|--:|--:|");
    for (role, offset) in [("the primary", 0), ("a replica", 1)] {
        let mut deployment = E2eDeployment::start(&options)?.context("loopback")?;
        let left = (deployment.wait_ready()? + offset) % 3;
        (1..3).for_each(|other| deployment.nodes[(left + other) % 3].kill());
        let (killed, address) = (Instant::now(), deployment.nodes[left].address());
        let refusal = || -> Result<Duration> {
            let begun = Instant::now();
            let reply = TestClient::connect(address)?.try_call(&["SET", "k", "v"])?;
            ensure!(reply.is_error(), "a write was answered with {reply}");
            Ok(begun.elapsed())
        };
        deployment.until("writes are refused", PATIENCE, |_| refusal().ok())?;
        let first = killed.elapsed();
        let slowest =
            (0..settings.rounds).try_fold(Duration::ZERO, |most, _| refusal().map(|took| took.max(most)))?;
        println!("| {role} | {first:.1?} | {slowest:.1?} |");
    }
    Ok(())
}
