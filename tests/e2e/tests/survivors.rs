//! Clients of the surviving nodes notice nothing but a pause when a primary fails.

use redoubt_e2e::E2eOptions;
use redoubt_e2e::torture::{PrimaryFailure, SurvivorShape, SurvivorsPlan, run_survivors};

fn survive(shape: SurvivorShape, failures: u32) {
    // Without root a kill stands in for each isolation, so the test runs and counts as skipped.
    redoubt_tests::needs::root();
    // A busy machine must not cause a second failure.
    let options = E2eOptions::default().with("ha-node-timeout", "1000");
    let failures = redoubt_effort::sample_of(PrimaryFailure::ALL, failures);
    let plan = SurvivorsPlan { options, shape, failures, seed: redoubt_effort::seed() };
    println!("{}", run_survivors(&plan).unwrap_or_else(|error| panic!("{error:#}")));
}

#[test]
fn clients_of_replicas_get_each_true_reply() {
    survive(SurvivorShape::Replicas, PrimaryFailure::ALL.len() as u32);
}

#[test]
fn clients_of_a_witness_get_each_true_reply() {
    survive(SurvivorShape::Witness, 1);
}

#[test]
fn clients_of_other_shards_get_each_true_reply() {
    survive(SurvivorShape::Cluster, 1);
}
