//! Applications on servers in trouble: what `cargo xtask torture` runs for long, once and short. Job queues of other languages have
//! tests of their own.

use redoubt_e2e::E2eOptions;
use redoubt_e2e::applications::{ALL, find};
use redoubt_e2e::torture::{RoundPlan, Trouble, run_applications};

/// All applications of this program go through these kinds of trouble, and their users complain of nothing.
#[track_caller]
fn go_through(options: E2eOptions, troubles: &[Trouble]) {
    let applications = ALL.iter().filter(|kind| !kind.is_foreign).collect();
    let done = run_applications(&RoundPlan {
        options,
        applications,
        troubles: troubles.to_vec(),
        seed: redoubt_effort::varied(7),
    });
    println!("{}", done.unwrap_or_else(|error| panic!("{error:#}")));
}

#[test]
fn applications_on_a_deployment() {
    use Trouble::{ClientsDisconnect, MemoryFills, PasswordChanges, PrimaryDies, SavesFail};
    let troubles = [MemoryFills, SavesFail, PasswordChanges, ClientsDisconnect, PrimaryDies];
    go_through(E2eOptions::default(), &troubles);
}

#[test]
fn applications_on_a_cluster() {
    go_through(E2eOptions::cluster(3), &[Trouble::SlotsMove, Trouble::MemoryFills, Trouble::ReplicaDies]);
}

#[test]
fn forwarded_pipelines_and_blocked_workers_while_slots_move() {
    use Trouble::{HandOver, PrimaryDies, TargetIsFlushed};
    let plan = RoundPlan {
        options: E2eOptions::cluster(3).with("ha-route", "forward"),
        applications: ["tallies", "pops"].map(|name| find(name).unwrap()).into(),
        troubles: vec![TargetIsFlushed, PrimaryDies, HandOver, TargetIsFlushed],
        seed: redoubt_effort::varied(7),
    };
    println!("{}", run_applications(&plan).unwrap_or_else(|error| panic!("{error:#}")));
}
