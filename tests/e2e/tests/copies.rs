//! Second faults during repairs: what `cargo xtask torture --on copies` runs for long, once and short.

use redoubt_e2e::torture::{CopiesPlan, Persistence, Repair, Shape, run_copies};
use std::time::Duration;

#[track_caller]
fn interrupt(shape: Shape, persistence: Persistence, repairs: &[Repair]) {
    let plan = CopiesPlan {
        program: None,
        shape,
        persistence,
        repairs: repairs.to_vec(),
        delay: Duration::from_secs(2),
        seed: redoubt_effort::varied(7),
    };
    println!("{}", run_copies(&plan).unwrap_or_else(|error| panic!("{error:#}")));
}

#[test]
fn three_nodes_with_default_settings_keep_their_best_copy() {
    interrupt(
        Shape::Three,
        Persistence::Default,
        &[Repair::EndOfFullSync, Repair::Rewrite, Repair::Recovery],
    );
}

#[test]
fn two_servers_with_snapshots_keep_their_best_copy() {
    interrupt(
        Shape::Witness,
        Persistence::Snapshots,
        &[Repair::Absence, Repair::FullSync, Repair::EndOfFullSync],
    );
}

#[test]
fn a_cluster_that_syncs_each_write_loses_none() {
    interrupt(Shape::Cluster, Persistence::Append("always"), &[Repair::Outage, Repair::Load]);
}
