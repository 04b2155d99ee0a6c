//! Which tests may run beside which, and which of them `--quick` runs.

/// The way in which a test shares the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TestGroup {
    /// Needs a quiet machine. Runs at the beginning, beside nothing but computing of the lowest priority.
    Alone,
    /// Breaks a deployment under load, with the default timeouts. Takes the room of two other tests of servers.
    Faults,
    /// Starts servers, and waits for them much of its time.
    Servers,
    /// Only computes. Beside the tests of `--all` it gets the lowest priority, and so the time that the servers leave.
    Computing,
}

/// Folders of the packages whose tests start servers.
const WITH_SERVERS: [&str; 5] = ["consensus", "e2e", "redoubt", "server", "tests"];

const ALONE: [&str; 5] = [
    // The eight programs of Kubernetes give up on each other when they get no processor.
    "kubernetes/short a_release_without_persistence_keeps_its_data_through_a_rollout_and_a_scale_down",
    // Three nodes copy and save 200 MB. Without the processors for it, the primary reaches no replica in time and is replaced.
    "e2e/deployments data::a_large_value_is_no_failure",
    // Its clients must keep half of their rate at the default timeouts.
    "e2e/deployments rehearsal::production_passes_the_same_checks_in_every_event",
    // A failover that a busy machine causes in the middle of a job ends the workers of Celery and RQ.
    "e2e/deployments workers::workers_survive_the_loss_of_a_replica_or_witness",
    "e2e/deployments workers::workers_survive_the_loss_of_the_primary",
];

/// Tests whose names have one of these parts are not quick.
const SLOW: &[&str] = &[
    "e2e/faults ",
    "sim/seeds ",
    "tests/promises ",
    "persistence/all damage::",
    "persistence/all parts::damaged_files",
    "server/inside load::damaged_files",
    "server/inside members::generated::",
    "server/inside snapshot::",
    // Single tests that take four seconds or more.
    "json/all paths::paths_that_would_never_end",
    "persistence/all aof_crash::a_crash_at_any_step",
    "persistence/all round_trip::any_value",
    "persistence/all round_trip::big_values",
    "search/unit tests::graphs::the_graph_finds_the_nearest",
    "server/inside aof::rewriting::with_always",
    "server/inside aof::writing::failed_syncs",
    "server/inside saving::a_crash_in_any_step",
    "store/unit cut::tests::a_cut_saves_what_was_there",
    "store/unit types::sorted_set::tests::memory_of_a_million",
    "vectors/unit set::tests::searches_find_what_is_near",
];

impl TestGroup {
    /// Returns the group of a test, by its full name.
    pub(crate) fn of(name: &str) -> TestGroup {
        if ALONE.contains(&name) {
            TestGroup::Alone
        } else if ["e2e/deployments ", "e2e/embedded ", "e2e/faults "]
            .iter()
            .any(|program| name.starts_with(program))
            || name.contains(" client_restarts::rolling")
        {
            TestGroup::Faults
        } else if name.split_once('/').is_some_and(|(package, _)| WITH_SERVERS.contains(&package)) {
            TestGroup::Servers
        } else {
            TestGroup::Computing
        }
    }
}

/// True if `--quick` runs the test of this full name.
pub(crate) fn is_quick(name: &str) -> bool {
    !SLOW.iter().any(|part| name.contains(part))
}

/// Returns the entries of the lists above that match none of these tests. A renamed test would otherwise leave its group unnoticed.
pub(super) fn unmatched_names(tests: &[&str]) -> Vec<&'static str> {
    let alone = ALONE.iter().filter(|name| !tests.contains(name));
    let slow = SLOW.iter().filter(|part| !tests.iter().any(|test| test.contains(**part)));
    alone.chain(slow).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_test_is_noticed() {
        let mut tests = Vec::from_iter(ALONE.iter().chain(SLOW).copied());
        assert_eq!(unmatched_names(&tests), [""; 0]);
        let renamed = format!("{}_now", ALONE[1]);
        tests[1] = &renamed;
        tests.retain(|test| *test != "sim/seeds ");
        assert_eq!(unmatched_names(&tests), [ALONE[1], "sim/seeds "]);
    }
}
