//! Random faults at random times, round after round: each round has servers of its own, and one seed.

mod nodes;
mod operator;
mod rounds;
mod trouble;

pub use nodes::judge;
pub use rounds::{RoundPlan, run as run_applications};
pub use trouble::Trouble;

use crate::applications::{self, AppKind};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Options of a run.
#[derive(Clone, Debug)]
pub struct TortureOptions {
    /// For how long; at least one round.
    pub time: Duration,
    /// The first round's seed; every further one has the next.
    pub seed: u64,
    /// The server.
    pub program: Option<PathBuf>,
    /// Faults of a round.
    pub faults: usize,
    /// Troubles for applications; empty: all.
    pub troubles: Vec<Trouble>,
    /// Subject of all rounds; none: all in turn.
    pub subject: Option<Subject>,
    /// The applications of a round.
    pub applications: Vec<&'static AppKind>,
}

impl Default for TortureOptions {
    fn default() -> TortureOptions {
        TortureOptions {
            time: Duration::from_secs(60),
            seed: 0,
            program: None,
            faults: 6,
            troubles: Vec::new(),
            subject: None,
            applications: applications::ALL.iter().collect(),
        }
    }
}

/// Subject of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Faults of nodes, disks and links, with every request judged.
    Nodes,
    /// Applications on a deployment of three nodes.
    Deployment,
    /// Applications on a cluster of three shards with a replica each.
    Cluster,
}

impl Subject {
    const ALL: [(&str, Subject); 3] =
        [("nodes", Subject::Nodes), ("deployment", Subject::Deployment), ("cluster", Subject::Cluster)];

    /// The subject of this name.
    ///
    /// # Errors
    /// When there is none.
    pub fn parse(name: &str) -> Result<Subject> {
        let found = Subject::ALL.iter().find(|(known, _)| *known == name);
        found.map(|(_, subject)| *subject).context("it is nodes, deployment or cluster")
    }

    fn of(seed: u64) -> Subject {
        Subject::ALL[(seed % Subject::ALL.len() as u64) as usize].1
    }
}

/// Runs rounds until one fails or the time is over.
///
/// # Errors
/// At the first violation: what was violated, and where logs and history are.
pub fn run(settings: &TortureOptions) -> Result<()> {
    let end = Instant::now() + settings.time;
    let mut seed = settings.seed;
    loop {
        let begun = Instant::now();
        let subject = settings.subject.unwrap_or_else(|| Subject::of(seed));
        let done = match subject {
            Subject::Nodes => nodes::round(settings, seed),
            _ => rounds::run(&RoundPlan::random(settings, seed, subject == Subject::Cluster)),
        };
        let done = done.with_context(|| format!("seed {seed}"))?;
        println!("seed {seed}: {done} ({:.1} s)", begun.elapsed().as_secs_f64());
        seed += 1;
        if Instant::now() > end {
            println!("{} rounds, nothing was violated", seed - settings.seed);
            return Ok(());
        }
    }
}
