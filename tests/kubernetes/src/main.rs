//! Runs the chart on a real Kubernetes, for `cargo xtask test-kubernetes`. The same program is the client in a pod.

mod client;
mod cluster;
mod release;
mod scenarios;

use anyhow::{Context, Result, bail, ensure};
use cluster::{KubeCluster, KubeOptions};
use release::HelmRelease;
use scenarios::{KubeScenario, SCENARIOS};
use std::sync::Mutex;

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.split_first() {
        Some((first, rest)) if first == "client" => client::run(rest),
        _ => run(&words),
    }
}

fn run(words: &[String]) -> Result<()> {
    let (mut options, mut chosen, mut jobs) = (KubeOptions::default(), Vec::new(), 1);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().with_context(|| format!("{word} needs a value"));
        match word.as_str() {
            "--server" => options.server = std::path::absolute(value()?)?,
            "--released" => options.released = Some(std::path::absolute(value()?)?),
            "--kubeconfig" => options.kubeconfig = Some(std::path::absolute(value()?)?),
            "--load" => options.load = Some(value()?.clone()),
            "--jobs" => jobs = value()?.parse().context("--jobs needs a number")?,
            name => match SCENARIOS.iter().find(|scenario| scenario.name == name) {
                Some(scenario) => chosen.push(scenario),
                None => bail!("{name} is none of {}", SCENARIOS.map(|scenario| scenario.name).join(", ")),
            },
        }
    }
    if chosen.is_empty() {
        chosen.extend(&SCENARIOS);
    }
    ensure!(jobs > 0, "--jobs needs a number above 0");
    let cluster = KubeCluster::open(options)?;
    println!(
        "| Operation | Acknowledged | Lost | Doubled | Client errors | Longest pause | Writes after the last start |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|");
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
    let failed = failed.into_inner()?;
    ensure!(failed.is_empty(), "failed: {}. The logs are in {}", failed.join(", "), cluster.logs.display());
    Ok(())
}

fn run_scenario(cluster: &KubeCluster, scenario: &KubeScenario) -> Result<()> {
    let release = HelmRelease::prepare(cluster, scenario.name)?;
    (scenario.run)(&release).with_context(|| release.describe())
}
