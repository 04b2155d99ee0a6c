//! Random faults at random times, round after round: each round has servers of its own, and one seed.

mod copies;
mod ledger;
mod links;
mod nodes;
mod operator;
mod rounds;
mod survivors;
mod trouble;

pub use copies::{CopiesPlan, Persistence, Repair, Shape, run as run_copies};
pub use nodes::judge;
pub use rounds::{RoundPlan, run as run_applications};
pub use survivors::{PrimaryFailure, SurvivorShape, SurvivorsPlan, run as run_survivors};
pub use trouble::Trouble;

use crate::applications::{self, AppKind};
use crate::comparison;
use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Options of a run.
#[derive(Clone, Debug, Args)]
pub struct TortureOptions {
    /// Begins new rounds for so many minutes
    #[arg(long = "minutes", value_name = "MINUTES", default_value = "1", value_parser = minutes)]
    pub time: Duration,
    /// The seed of the first round; each further round has the next [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
    /// The server program
    // Absolute, because servers run in folders of their own.
    #[arg(long = "server", value_name = "PATH", value_parser = |path: &str| std::fs::canonicalize(path))]
    pub program: Option<PathBuf>,
    /// Faults in each round
    #[arg(long, default_value = "6")]
    pub faults: usize,
    /// The troubles that applications meet [default: all]
    #[arg(long, value_delimiter = ',', value_parser = Trouble::parse)]
    pub troubles: Vec<Trouble>,
    /// The subject of all rounds [default: each in turn]
    #[arg(long = "on")]
    pub subject: Option<Subject>,
    /// The applications of each round
    #[arg(long, value_delimiter = ',', value_parser = applications::find, default_values = applications::ALL.iter().map(|kind| kind.name))]
    pub applications: Vec<&'static AppKind>,
}

fn minutes(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

/// Subject of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Subject {
    /// Faults of nodes, disks and links, with every request judged.
    Nodes,
    /// Applications on a deployment of three nodes.
    Deployment,
    /// Applications on a cluster of three shards with a replica each.
    Cluster,
    /// Second faults during repairs, and power cuts, with any persistence. The best copy must survive.
    Copies,
    /// Silent deaths, partitions and cuts that depend on who dialled, one at a time. The other nodes must serve.
    Links,
    /// One failure of a primary at a time. Clients of the other nodes must get each true reply.
    Survivors,
}

impl Subject {
    fn of(seed: u64) -> Subject {
        let all = Subject::value_variants();
        all[(seed % all.len() as u64) as usize]
    }
}

/// Runs rounds until one fails or the time is over.
///
/// # Errors
/// At the first violation: what was violated, and where logs and history are.
pub fn run(settings: &TortureOptions) -> Result<()> {
    let end = Instant::now() + settings.time;
    let first = settings.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    let mut seed = first;
    comparison::IS_ON.store(true, std::sync::atomic::Ordering::Relaxed);
    loop {
        let begun = Instant::now();
        let subject = settings.subject.unwrap_or_else(|| Subject::of(seed));
        let done = match subject {
            Subject::Nodes => nodes::round(settings, seed),
            Subject::Links => links::round(settings, seed),
            Subject::Survivors => survivors::run(&SurvivorsPlan::random(settings, seed)),
            Subject::Copies => copies::run(&CopiesPlan::random(settings, seed)),
            _ => rounds::run(&RoundPlan::random(settings, seed, subject == Subject::Cluster)),
        };
        let passes = comparison::passes().with_context(|| format!("seed {seed}"))?;
        let [running, failing] = crate::verdicts::compared().with_context(|| format!("seed {seed}"))?;
        let done = done.with_context(|| format!("seed {seed}"))?;
        println!("seed {seed}: {done} ({:.1} s)", begun.elapsed().as_secs_f64());
        seed += 1;
        if Instant::now() > end {
            println!("{}", crate::returns::summary());
            println!("{passes} complete comparisons of a shard, without a difference");
            println!(
                "status was right {running} times while writes ran, and {failing} times while they failed"
            );
            println!("{} rounds, nothing was violated", seed - first);
            return Ok(());
        }
    }
}
