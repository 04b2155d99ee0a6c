//! Second faults during repairs: what `cargo xtask torture --on copies` runs for long, once and short.

use redoubt_e2e::torture::{CopiesPlan, Persistence, Repair, Shape, run_copies};
use std::time::Duration;

/// Returns the shapes in whose tests a repair is interrupted.
fn shapes_for(repair: Repair) -> &'static [Shape] {
    match repair {
        Repair::Rewrite | Repair::Recovery => &[Shape::Three],
        Repair::EndOfFullSync => &[Shape::Three, Shape::Witness],
        Repair::FullSync | Repair::Absence => &[Shape::Witness],
        Repair::Load | Repair::Outage => &[Shape::Cluster],
    }
}

#[track_caller]
fn interrupt(shape: Shape, persistence: Persistence) {
    let plan = CopiesPlan {
        program: None,
        shape,
        persistence,
        repairs: Repair::ALL.into_iter().filter(|repair| shapes_for(*repair).contains(&shape)).collect(),
        delay: Duration::from_secs(2),
        seed: redoubt_effort::varied(7),
    };
    println!("{}", run_copies(&plan).unwrap_or_else(|error| panic!("{error:#}")));
}

#[test]
fn three_nodes_with_default_settings_keep_their_best_copy() {
    interrupt(Shape::Three, Persistence::Default);
}

#[test]
fn two_servers_with_snapshots_keep_their_best_copy() {
    interrupt(Shape::Witness, Persistence::Snapshots);
}

#[test]
fn a_cluster_that_syncs_each_write_loses_none() {
    interrupt(Shape::Cluster, Persistence::Append("always"));
}
