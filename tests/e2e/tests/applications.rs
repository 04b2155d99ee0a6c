//! Applications on servers in trouble: what `cargo xtask torture` runs for long, once and short. Job queues of other languages have
//! tests of their own.

use redoubt_e2e::E2eOptions;
use redoubt_e2e::applications::{ALL, AppKind, find};
use redoubt_e2e::torture::{RoundPlan, Trouble, run_applications};

/// The tests of this file.
#[derive(Clone, Copy, PartialEq)]
enum Round {
    Deployment,
    Cluster,
    ForwardingCluster,
}

/// Returns the rounds that have a kind of trouble.
fn rounds_with(trouble: Trouble) -> &'static [Round] {
    use {Round::*, Trouble::*};
    match trouble {
        SavesFail | PasswordChanges | SettingsChange | ClientsDisconnect | WritesStop => &[Deployment],
        SlotsMove | ReplicaDies | WritesPause => &[Cluster],
        TargetIsFlushed | HandOver => &[ForwardingCluster],
        MemoryFills => &[Deployment, Cluster],
        PrimaryDies => &[Deployment, ForwardingCluster],
    }
}

/// These applications go through the troubles of a round, and their users complain of nothing.
#[track_caller]
fn go_through(round: Round, options: E2eOptions, applications: Vec<&'static AppKind>) {
    let seed = redoubt_effort::varied(7);
    let mut troubles = Vec::from(Trouble::ALL);
    troubles.retain(|trouble| rounds_with(*trouble).contains(&round));
    fastrand::Rng::with_seed(seed).shuffle(&mut troubles);
    let done = run_applications(&RoundPlan { options, applications, troubles, seed });
    println!("{}", done.unwrap_or_else(|error| panic!("{error:#}")));
}

fn own_applications() -> Vec<&'static AppKind> {
    ALL.iter().filter(|kind| !kind.is_foreign).collect()
}

#[test]
fn applications_on_a_deployment() {
    go_through(Round::Deployment, E2eOptions::default(), own_applications());
}

#[test]
fn applications_on_a_cluster() {
    go_through(Round::Cluster, E2eOptions::cluster(3), own_applications());
}

#[test]
fn forwarded_pipelines_and_blocked_workers_while_slots_move() {
    let options = E2eOptions::cluster(3).with("ha-route", "forward");
    go_through(Round::ForwardingCluster, options, ["tallies", "pops"].map(|name| find(name).unwrap()).into());
}
