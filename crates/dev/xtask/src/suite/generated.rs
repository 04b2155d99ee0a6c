//! The tests that draw their cases from a seed, and the seeds with which they have failed.

use super::TestJob;
use crate::process::root;
use anyhow::Result;
use proc_macro2::{TokenStream, TokenTree};
use std::collections::BTreeSet;
use std::path::Path;

/// Parts of the names of the tests that ask `redoubt_effort` for their seed. A test that asks and is not here fails. Those
/// in a `proptest!` block need no line.
const GENERATED: &[&str] = &[
    "agreement/model longer_histories",
    "agreement/model only_commands",
    "e2e/deployments applications::",
    "e2e/deployments boots::nodes_announce",
    "e2e/deployments copies::",
    "e2e/deployments machines::faults_meet_machines_of_random_slowness",
    "e2e/deployments machines::with_a_witness",
    "e2e/deployments rehearsal::production",
    "e2e/deployments survivors::",
    "e2e/embedded generated::",
    "e2e/embedded web_service::",
    "ha/unit layout::tests::drawn",
    "ha/unit layout::tests::the_restart",
    "persistence/all aof_crash::",
    "persistence/all damage::bytes_changed",
    "persistence/all parts::damaged_files",
    "server/inside aof::rewriting::with_",
    "server/inside aof::writing::failed_syncs_lose_nothing",
    "server/inside aof::writing::with_",
    "server/guards ",
    "server/inside large_values::a_snapshot_has",
    "server/inside load::damaged_files_are_refused",
    "server/inside members::generated::",
    "server/inside saving::a_crash_in_any_step",
    "server/inside snapshot::a_snapshot_is_the_data_at_one_moment",
    "sim/seeds fresh::",
    "tests/servers check_tools::",
    "tests/servers client_restarts::rolling",
    "tests/servers cluster_slots::slots_move_to_and_from_a_released_node",
    "tests/servers control_format::",
    "tests/servers copies::accounts::every_node",
    "tests/servers copies::addresses::",
    "tests/servers copies::damage::a_sample_of_the_matrix",
    "tests/servers copies::former_singles::a_primary_and_its_replicas",
    "tests/servers copies::positions::a_file_that_is_cut",
    "tests/servers copies::power_cut::released_and_new_nodes",
    "tests/servers copies::rewind::a_crash_at_any_step",
    "tests/servers copies::standby::no_read_misses",
    "tests/servers differential::",
    "tests/servers edge_values::a_server_takes_writes",
    "tests/servers every_type::",
    "tests/servers forwarded_pipelines::",
    "tests/servers json::random_documents",
    "tests/servers limits::edge_calls::",
    "tests/servers long_strings::random",
    "tests/servers machines::two_histories",
    "tests/servers matrix::",
    "tests/servers memory_kept::",
    "tests/servers memory_shapes::no_collection",
    "tests/servers migrate_drawn::",
    "tests/servers node_passwords::released_nodes",
    "tests/servers node_rights::",
    "tests/servers notifications::",
    "tests/servers one_address::data::random",
    "tests/servers one_server::a_released_replica",
    "tests/servers one_thread::",
    "tests/servers option_orders::",
    "tests/servers outside::a_deployment_follows_and_goes_on_alone",
    "tests/servers outside::others_follow_a_deployment",
    "tests/servers random_scripts::",
    "tests/servers revocations::an_upgrade_undoes_no_command",
    "tests/servers revocations::histories::random",
    "tests/servers revocations::history_of_users::users_and_a_grace",
    "tests/servers revocations::sampled::random",
    "tests/servers role_changes::three_",
    "tests/servers search::beside_redis::",
    "tests/servers sessions::fatal_calls::",
    "tests/servers sessions::generated::",
    "tests/servers sessions::sessions_move_between",
    "tests/servers shapes::an_upgrade_may_raise",
    "tests/servers shapes::a_node_without_cluster_mode",
    "tests/servers time_series::exchange::",
    "tests/servers witness::a_witness_joins_released_servers",
    "timeseries/unit tests::",
];

/// Parts of the names of the tests that run only in the soak, or when they are named.
const SOAK_ONLY: &[&str] = &[
    // These need a release before the latest, and so a build of their own.
    "e2e/deployments boots::a_loopback_address",
    "tests/servers control_format::a_new_deployment_switches",
    "tests/servers sessions::once::the_outcome_stays_unknown_beside",
    "tests/servers verdicts::builds_are_told_apart",
    // `revocations::sampled::` draws these steps too.
    "tests/servers revocations::histories::random_histories_of_three_nodes",
    // `applications::` and `matrix::imports::` kill nodes during moves too.
    "tests/servers cluster_slots::slots_move_while_clients_write_and_nodes_die",
    // `faults_meet_machines_of_random_slowness` draws such machines, and `cluster_slots::a_new_shard_gets_its_share` grows a cluster.
    "e2e/deployments machines::the_slowest_machines",
    "tests/servers cluster_growth::more_nodes_are_more_shards",
    "tests/servers one_address::tools::django_and_the_tools",
    // `sessions::generated::`, `one_address::data::random` and `applications::` move slots and kill nodes under clients.
    "tests/servers cluster_slots::changes_follow_a_slot_that_moves",
    "tests/servers cluster::clients_lose_nothing_while_nodes_die",
    // `members::generated::`, `e2e/deployments copies::` and `copies::damage::a_sample` have outages, damage, rewinds and broken full syncs.
    "e2e/deployments migration::what_one_disk_has_outlives",
    "tests/servers copies::damage::the_last_node_to_stop",
    "tests/servers copies::rewind::random_tails",
    "tests/servers copies::full_sync::a_member_whose_transfer_breaks",
    "tests/servers copies::power_cut::an_emptied_increment",
    // The simulator's samples `changes`, `zones` and `firewalls` draw these cases, and each module has similar ones on real processes.
    "e2e/deployments links::a_node_that_alone_has_lost_another_shard",
    "tests/servers cluster_growth::a_spare_replica_goes",
    "tests/servers cluster_growth::fewer_nodes_are_fewer_shards",
    "tests/servers cluster_layout::the_removal_of_a_dead_replica",
    "tests/servers copies::automatic_steps::before_format_3_a_replaced_member",
    "tests/servers copies::automatic_steps::changing_keys_move_to_slow_snapshots",
    "tests/servers copies::automatic_steps::growth_takes_no_replica",
    "tests/servers copies::automatic_steps::writes_go_on_while_the_replacement",
    "tests/servers membership::shards_that_each_sit_in_one_zone",
    // The suite runs the same test with another shape, role or persistence.
    "e2e/deployments disks::moved_keys_outlast_a_power_cut_with_snapshots",
    "e2e/deployments disks::moved_keys_outlast_a_power_cut_without_syncs",
    "e2e/deployments links::a_raft_follower_that_takes_no_connections",
    "e2e/deployments workers::workers_survive_the_loss_of_a_replica",
    "tests/servers copies::addresses::a_cluster_restarts",
    "tests/servers copies::addresses::two_servers_and_a_witness",
    // `client_restarts::rolling` restarts nodes behind a balancer, and `cluster_by_hand::` makes a cluster with redis-cli.
    "tests/servers rolling::an_update_goes_unnoticed",
    "tests/servers cluster_tools::redis_cli_works_on_nodes_that_have_just_started",
    // The rehearsal draws full, hung and read-only disks for each role.
    "e2e/deployments disks::a_node_whose_disk_hangs",
    "e2e/deployments disks::a_replicas_disk_is_full_everysec",
    "e2e/deployments disks::a_replicas_disk_is_full_for_long",
    "e2e/deployments disks::an_endless_script_is_abandoned",
    "e2e/deployments disks::disks_hang_everysec",
    "e2e/deployments disks::the_primarys_disk_is_full_everysec",
    // The workers of `sessions::generated::` stay blocked through handovers too.
    "tests/servers sessions::a_call_stays_blocked_through_handovers",
    // Short runs of checks that only the soak and the torture use.
    "e2e/deployments endurance::",
    "e2e/deployments verdicts::",
    // Each waits 20 s for a timeout, and checks when a pod ends. The suite has those in which a pod must stay for its data.
    "tests/servers stateful_set::a_pod_that_stops_waits",
    "tests/servers stateful_set::a_pod_without_the_api",
    "tests/servers stateful_set::a_stop_that_hangs",
    "tests/servers stateful_set::pods_without_disks_end",
    // A minute each, for a sweep of the zones and for values of 200 MB.
    "tests/servers membership::each_zone_is_lost_and_restored_twice",
    "e2e/deployments data::a_large_value_is_no_failure",
    // Its packages take a minute to install. The suite runs four other frameworks over a failover.
    "tests/servers search::frameworks::llama_index",
    // A minute for the embeddings of a real model. `search::beside_redis::` draws the same queries on random vectors.
    "tests/servers search::frameworks::real_sentences",
];

/// Tests that have failed with another seed than the suite's, each with that seed. The suite runs them too.
const FAILED_SEEDS: &[(&str, u32)] = &[
    ("tests/servers differential::mixed", 821_218_501),
    ("tests/servers differential::references", 196_789_776),
    ("tests/servers differential::stream", 196_789_781),
];

/// True if the soak runs the test of this full name.
pub(super) fn is_listed(name: &str) -> bool {
    GENERATED.iter().any(|part| name.contains(part)) || is_soak_only(name)
}

/// True if `SOAK_ONLY` has the test of this full name.
pub(crate) fn is_soak_only(name: &str) -> bool {
    SOAK_ONLY.iter().any(|part| name.contains(part))
}

/// Returns the entries of the lists above that match none of these tests.
pub(super) fn unmatched_names(tests: &[&str]) -> Vec<&'static str> {
    let generated = GENERATED.iter().chain(SOAK_ONLY);
    let generated = generated.filter(|part| !tests.iter().any(|test| test.contains(**part)));
    let failed = FAILED_SEEDS.iter().map(|(name, _)| name).filter(|name| !tests.contains(name));
    generated.chain(failed).copied().collect()
}

/// Returns a job for each row of `FAILED_SEEDS`.
pub(crate) fn with_failed_seeds(jobs: &[TestJob]) -> Vec<TestJob> {
    let job = |(name, seed): &(&str, u32)| {
        let mut job = jobs.iter().find(|job| job.name == *name)?.clone();
        job.name += &format!(" with seed {seed}");
        job.set_seed(*seed);
        Some(job)
    };
    FAILED_SEEDS.iter().filter_map(job).collect()
}

/// Returns the jobs whose cases depend on the seed.
///
/// # Errors
/// When the sources cannot be read.
pub(crate) fn generated_tests(mut jobs: Vec<TestJob>) -> Result<Vec<TestJob>> {
    let mut properties = BTreeSet::new();
    for folder in ["crates", "tests"] {
        find_properties(&root().join(folder), &mut properties)?;
    }
    let is_property =
        |name: &str| name.rsplit([' ', ':']).next().is_some_and(|last| properties.contains(last));
    jobs.retain(|job| is_listed(&job.name) || is_property(&job.name));
    Ok(jobs)
}

fn find_properties(path: &Path, names: &mut BTreeSet<String>) -> Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| find_properties(&entry?.path(), names));
    }
    if path.extension().is_some_and(|end| end == "rs") {
        let tokens = std::fs::read_to_string(path)?.parse();
        add_properties(tokens.map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?, false, names);
    }
    Ok(())
}

/// Adds the names of the functions in `proptest!` blocks. `is_block`: the tokens are those of one.
fn add_properties(tokens: TokenStream, is_block: bool, names: &mut BTreeSet<String>) {
    let mut last_word = String::new();
    for token in tokens {
        match token {
            TokenTree::Group(group) => add_properties(group.stream(), last_word == "proptest", names),
            TokenTree::Ident(word) => {
                names.extend((is_block && last_word == "fn").then(|| word.to_string()));
                last_word = word.to_string();
            }
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_functions_in_proptest_blocks_are_properties() {
        let source = "mod tests { fn plain() {} proptest::proptest! { #[test] fn one(a in 0..9) { fn inner() {} } fn two() {} } }";
        let mut names = BTreeSet::new();
        add_properties(source.parse().expect("tokens"), false, &mut names);
        assert_eq!(Vec::from_iter(names), ["one", "two"]);
    }
}
