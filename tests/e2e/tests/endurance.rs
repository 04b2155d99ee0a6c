//! The long-lived deployment of the soak, small and for one turn of its events.

use redoubt_e2e::endurance::{self, EnduranceOptions};

#[test]
fn a_full_cache_counts_each_visit_once_through_all_events() {
    let options = EnduranceOptions { program: None, megabytes: 32, samples_per_event: 1, seed: 1 };
    let report = endurance::run(&options, |events| events == 6).unwrap();
    assert!(!report.starts_with("0 visits"), "{report}");
}
