//! Runs the chart on a real Kubernetes, for `cargo xtask test-kubernetes`. The same program is the client in a pod.

mod client;
mod cluster;
mod release;
mod scenarios;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use cluster::{KubeCluster, KubeOptions};
use release::HelmRelease;
use scenarios::{KubeScenario, SCENARIOS};
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::Mutex;

/// Runs the chart on a real Kubernetes.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct KubeArguments {
    #[command(flatten)]
    options: Option<KubeOptions>,
    /// Scenarios that run at the same time
    #[arg(long, default_value = "1")]
    jobs: NonZero<usize>,
    /// The scenarios to run, instead of all
    #[arg(value_parser = SCENARIOS.map(|scenario| scenario.name))]
    scenarios: Vec<String>,
    #[command(subcommand)]
    in_pod: Option<PodCommand>,
}

/// The role of this program inside a pod.
#[derive(Subcommand)]
enum PodCommand {
    /// Acts as a client of the release
    Client {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
}

fn main() -> ExitCode {
    // Without a backtrace, the cause of a failure is in the last lines of the output.
    start(KubeArguments::parse()).map_or_else(
        |error| {
            eprintln!("Error: {error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn start(arguments: KubeArguments) -> Result<()> {
    match arguments.in_pod {
        Some(PodCommand::Client { words }) => client::run(&words),
        None => run(
            arguments.options.context("--server is required")?,
            &arguments.scenarios,
            arguments.jobs.get(),
        ),
    }
}

fn run(options: KubeOptions, names: &[String], jobs: usize) -> Result<()> {
    let mut chosen: Vec<_> =
        names.iter().filter_map(|name| SCENARIOS.iter().find(|scenario| scenario.name == name)).collect();
    if chosen.is_empty() {
        chosen.extend(&SCENARIOS);
    }
    let cluster = KubeCluster::open(options)?;
    println!(
        "| Operation | Acknowledged | Lost | Doubled | Client errors | Longest pause | Writes after the last start |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|");
    // The scenario `two-releases` runs last and alone, because it shrinks the pod IP range of the whole cluster.
    let alone = Vec::from_iter(chosen.extract_if(.., |scenario| scenario.name == "two-releases"));
    let (queue, failed) = (Mutex::new(chosen.into_iter()), Mutex::new(Vec::new()));
    let next = || queue.lock().expect("no scenario runs under the lock").next();
    let work = || {
        while let Some(scenario) = next() {
            if let Err(error) = run_scenario(&cluster, scenario) {
                eprintln!("FAILED {}: {error:#}", scenario.name);
                failed.lock().expect("no scenario runs under the lock").push(scenario.name);
            }
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    *queue.lock().expect("no scenario runs under the lock") = alone.into_iter();
    work();
    let failed = failed.into_inner()?;
    ensure!(failed.is_empty(), "failed: {}. The logs are in {}", failed.join(", "), cluster.logs.display());
    Ok(())
}

fn run_scenario(cluster: &KubeCluster, scenario: &KubeScenario) -> Result<()> {
    let release = HelmRelease::prepare(cluster, scenario.name)?;
    (scenario.run)(&release).with_context(|| release.describe())
}
