//! Small clusters are enumerated, and each follows its plan on a real topology, with the check of every entry.

mod cases;
mod oracle;
mod run;

use super::{LayoutPlan, LayoutSettings, LayoutStep};
use crate::ids::{NodeId, ShardId};
use crate::topology::{SHARDS, Topology};
use cases::{ClusterCase, NodeCase};
use run::{ClusterRun, Interruption};

/// Checks a case as it is, and with each interruption after each step.
fn check_with_interruptions(case: &ClusterCase) {
    let steps = ClusterRun::check(case, None);
    let crashes = (0..case.nodes().count()).map(Interruption::Crash);
    for interruption in crashes.chain([Interruption::Cancel]) {
        (1..steps).for_each(|after| _ = ClusterRun::check(case, Some((after, interruption))));
    }
}

#[test]
fn every_small_cluster_reaches_its_best_layout() {
    let most = std::env::var("REDOUBT_LAYOUT_NODES").map_or(3, |nodes| nodes.parse().unwrap());
    let mut count = 0u64;
    for nodes in 1..=most {
        ClusterCase::for_each(nodes, &mut |case| {
            count += 1;
            ClusterRun::check(case, None);
        });
    }
    println!("{count} clusters of up to {most} nodes");
}

#[test]
fn every_regular_cluster_reaches_its_best_layout() {
    let most = std::env::var("REDOUBT_REGULAR_NODES").map_or(5, |nodes| nodes.parse().unwrap());
    for nodes in 2..=most {
        let mut count = 0u64;
        ClusterCase::for_each_regular(nodes, &mut |case| {
            count += 1;
            ClusterRun::check(case, None);
        });
        println!("{count} regular clusters of {nodes} nodes");
    }
}

#[test]
fn drawn_clusters_reach_their_best_layout() {
    for seed in redoubt_effort::seeds(1000) {
        let mut rng = fastrand::Rng::with_seed(seed);
        ClusterRun::check(&ClusterCase::draw(rng.usize(4..=9), &mut rng), None);
    }
}

#[test]
fn drawn_clusters_survive_a_crash_or_a_cancellation_after_any_step() {
    for seed in redoubt_effort::seeds(15) {
        let mut rng = fastrand::Rng::with_seed(seed);
        check_with_interruptions(&ClusterCase::draw(rng.usize(4..=9), &mut rng));
    }
}

#[test]
fn drawn_large_clusters_come_to_rest() {
    for seed in redoubt_effort::seeds(2) {
        let mut rng = fastrand::Rng::with_seed(seed);
        ClusterRun::check(&ClusterCase::draw(rng.usize(10..=30), &mut rng), None);
    }
}

/// Returns a cluster whose shards are words. Each node is the letter of its zone, a capital one if it leaves.
fn topology_of(shards: &str) -> Topology {
    let node = |letter: u8| NodeCase {
        zone: letter.to_ascii_lowercase() - b'a',
        leaves: letter.is_ascii_uppercase(),
        ..NodeCase::default()
    };
    let shards = shards.split(' ').map(|word| word.bytes().map(node).collect()).collect();
    ClusterCase { shards, copies: 2, ..ClusterCase::default() }.topology()
}

fn steps_of(shards: &str) -> Vec<LayoutStep> {
    LayoutPlan::new(&topology_of(shards).into(), LayoutSettings::new(2, true, true), |_| true)
        .steps()
        .to_vec()
}

#[test]
fn a_plan_changes_as_little_as_it_can() {
    let moves =
        |shards| steps_of(shards).iter().filter(|step| matches!(step, LayoutStep::Move { .. })).count();
    for (shards, expected) in [
        ("ab bc ca", 0),
        ("abc bc ca", 0),
        ("abC bc ca", 0),
        ("abc bC ca", 1),
        ("AB bc ca", 0),
        ("aB bC ca", 1),
        ("abc bca ca", 2),
        ("aba aba", 0),
        ("aa bb cc", 0),
    ] {
        assert_eq!(moves(shards), expected, "{shards}: {:?}", steps_of(shards));
    }
}

#[test]
fn a_loss_of_protection_is_named_although_another_shard_is_weak_already() {
    let shortfall = |shards| {
        LayoutPlan::new(&topology_of(shards).into(), LayoutSettings::new(2, true, true), |_| true).shortfall()
    };
    assert!(shortfall("aa ab aaB").is_some_and(|text| text.contains("zones")));
    assert_eq!(shortfall("aa ab abB"), None);
}

#[test]
fn a_drain_keeps_the_shard_with_persistence() {
    let mut topology = topology_of("aa aA");
    topology.members.values_mut().nth(1).unwrap().announcement.priority = 0;
    topology.caches = [2, 3].map(NodeId).into();
    assert_eq!(emptied(&topology, None), [ShardId(1)]);
}

/// Returns the shards that a drain empties.
fn emptied(topology: &Topology, dead: Option<u64>) -> Vec<ShardId> {
    let plan = LayoutPlan::new(&topology.clone().into(), LayoutSettings::new(2, true, true), |node| {
        Some(node.0) != dead
    });
    plan.end.shards.iter().filter(|shard| shard.ends).map(|shard| shard.id).collect()
}

#[test]
fn the_restart_of_a_node_that_stays_does_not_change_which_shards_end() {
    for seed in redoubt_effort::seeds(300) {
        let case = ClusterCase::draw(7, &mut fastrand::Rng::with_seed(seed));
        let nodes = Vec::from_iter(case.nodes());
        // Without a dead node the plan may settle for fewer shards.
        if case.joining.is_empty()
            && !case.is_manual
            && nodes.iter().any(|node| node.leaves)
            && nodes.iter().all(|node| !node.never_leads)
        {
            let (topology, staying) = (case.topology(), (0..).zip(&nodes).filter(|(_, node)| !node.leaves));
            let planned = emptied(&topology, None);
            for (dead, _) in staying.filter(|_| !planned.is_empty()) {
                assert!(
                    emptied(&topology, Some(dead)).iter().all(|id| planned.contains(id)),
                    "{case:?} without {dead}"
                );
            }
        }
    }
}

#[test]
fn a_cluster_that_is_made_by_hand_keeps_its_shards_when_a_lone_primary_is_replaced() {
    for (shards, ended) in [("Aa a a", 0), ("Aa Aa a", 0), ("A aa a", 1), ("aA aa a", 1), ("aA aa aa", 1)] {
        let mut topology = topology_of(shards);
        topology.settings.insert(SHARDS.into(), "0".into());
        assert_eq!(emptied(&topology, None).len().min(1), ended, "{shards}");
    }
}

/// Prints the time of plans for 100 nodes, for docs/decisions/0061-layout-plan.md. None takes more than three steps for each shard.
#[test]
fn a_hundred_nodes_are_planned() {
    let pairs =
        |count: usize, words: [&str; 3]| Vec::from_iter(words.into_iter().cycle().take(count)).join(" ");
    for (what, shards) in [
        ("one leaves", pairs(49, ["ab", "bc", "ca"]) + " aB"),
        ("a zone leaves", pairs(50, ["aB", "Bc", "ca"])),
        ("half leave", pairs(50, ["aB", "bC", "cA"])),
        ("twice the nodes", pairs(25, ["abca", "bcab", "cabc"])),
        ("each shard in one zone", pairs(48, ["aa", "bb", "cc"]) + " abc"),
    ] {
        let began = std::time::Instant::now();
        let steps = steps_of(&shards).len();
        println!("{what}: {steps} steps in {:?}", began.elapsed());
        assert!((1..=150).contains(&steps), "{what}");
    }
}
