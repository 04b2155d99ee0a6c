//! Small clusters are enumerated, and each follows its plan on a real topology, with the check of every entry.

mod cases;
mod oracle;
mod run;
mod survival;

use super::{LayoutPlan, LayoutSettings, LayoutStep};
use crate::ids::{NodeId, ShardId};
use crate::topology::{SHARDS, Topology};
use cases::{ClusterCase, NodeCase};
use run::{AT_REST, ClusterRun, Interruption};

/// Checks a case as it is, and with each kind of interruption after a few drawn steps.
fn check_with_interruptions(case: &ClusterCase, rng: &mut fastrand::Rng) {
    let (steps, nodes) = (ClusterRun::check(case, None), case.nodes().count());
    (0..nodes).for_each(|node| _ = ClusterRun::check(case, Some((AT_REST, Interruption::Crash(node)))));
    for _ in 0..steps.min(4) + 1 {
        let interruptions = [
            Interruption::Crash(rng.usize(..nodes)),
            Interruption::Forget(rng.usize(..nodes)),
            Interruption::Cancel,
            Interruption::Copies(rng.usize(1..=3)),
            Interruption::Rebalance(!case.rebalances),
        ];
        interruptions
            .into_iter()
            .for_each(|event| _ = ClusterRun::check(case, Some((rng.usize(..=steps), event))));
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
fn drawn_clusters_keep_their_promises_after_an_interruption() {
    for seed in redoubt_effort::seeds(60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        check_with_interruptions(&ClusterCase::draw(rng.usize(4..=9), &mut rng), &mut rng);
    }
}

#[test]
fn a_shard_begins_although_another_needs_its_spare_for_writes() {
    let node = NodeCase::default();
    let (dead, unsynced) = (NodeCase { is_dead: true, ..node }, NodeCase { never_syncs: true, ..node });
    let shards = vec![vec![node, dead, unsynced, node], vec![node, node]];
    ClusterRun::check(&ClusterCase { shards, copies: 1, seed: 32, ..ClusterCase::default() }, None);
}

#[test]
fn slots_do_not_go_to_a_shard_whose_only_disk_is_that_of_a_dead_node() {
    let (node, cache) = (NodeCase::default(), NodeCase { is_cache: true, ..NodeCase::default() });
    let unsynced = NodeCase { never_leads: true, never_syncs: true, ..cache };
    let shards = vec![
        vec![NodeCase { is_dead: true, ..node }, cache, unsynced],
        vec![node, NodeCase { leaves: true, ..node }],
        vec![node, node],
    ];
    let case = ClusterCase { shards, seed: 827, ..ClusterCase::default() };
    (0..4).for_each(|after| _ = ClusterRun::check(&case, Some((after, Interruption::Forget(5)))));
}

#[test]
fn slots_do_not_lose_copies_because_members_of_their_target_are_dead() {
    let node = NodeCase::default();
    let (dead, leaving) = (NodeCase { is_dead: true, ..node }, NodeCase { leaves: true, ..node });
    let shards = vec![vec![leaving; 5], vec![node, dead, dead, dead]];
    for seed in 0..8 {
        ClusterRun::check(
            &ClusterCase { shards: shards.clone(), copies: 3, seed, ..ClusterCase::default() },
            None,
        );
    }
}

#[test]
fn drawn_large_clusters_come_to_rest() {
    for seed in redoubt_effort::seeds(2) {
        let mut rng = fastrand::Rng::with_seed(seed);
        ClusterRun::check(&ClusterCase::draw(rng.usize(10..=30), &mut rng), None);
    }
}

#[test]
fn a_chain_of_moves_does_not_hand_over_back_and_forth() {
    let mut case = ClusterCase { min_replicas: Some(1), seed: 751, ..case_of("cc CB aB cC aa") };
    (case.rebalances, case.has_lost_shard, case.shards[2][1].never_leads) = (false, true, true);
    case.shards[4].iter_mut().for_each(|node| node.is_dead = true);
    ClusterRun::check(&case, None);
}

#[test]
fn after_a_cancelled_drain_spares_begin_their_shard_before_the_slots_are_evened_out() {
    let case = ClusterCase { seed: 667, ..case_of("bB Bb Ab") };
    (0..12).for_each(|after| _ = ClusterRun::check(&case, Some((after, Interruption::Cancel))));
}

/// Returns a cluster whose shards are words. Each node is the letter of its zone, a capital one if it leaves.
fn case_of(shards: &str) -> ClusterCase {
    let node = |letter: u8| NodeCase {
        zone: letter.to_ascii_lowercase() - b'a',
        leaves: letter.is_ascii_uppercase(),
        ..NodeCase::default()
    };
    let shards = shards.split(' ').map(|word| word.bytes().map(node).collect()).collect();
    ClusterCase { shards, ..ClusterCase::default() }
}

fn topology_of(shards: &str) -> Topology {
    case_of(shards).topology()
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

/// The planner of f2bb01f8 left these clusters at rest, so an upgrade must move nothing in them.
#[test]
fn a_lack_of_copies_is_not_passed_on_for_the_sake_of_zones() {
    for shards in ["acb ab aa", "ab aa bab", "cba aa abc"] {
        let plan = LayoutPlan::new(&topology_of(shards).into(), LayoutSettings::new(3, true, true), |_| true);
        let moves = plan.steps().iter().any(|step| matches!(step, LayoutStep::Move { .. }));
        assert!(!moves, "{shards}: {:?}", plan.steps());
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
fn the_zone_of_a_witness_counts_for_the_majority() {
    for (shard, is_short) in [("abCc", false), ("aabbC", true)] {
        let mut topology = topology_of(shard);
        let witness = *topology.members.keys().last().unwrap();
        topology.remove_replica(witness);
        topology.members.get_mut(&witness).unwrap().announcement.witness = true;
        let plan = LayoutPlan::new(&topology.into(), LayoutSettings::new(2, true, true), |_| true);
        assert_eq!(plan.shortfall().is_some(), is_short, "{shard}");
    }
}

#[test]
fn without_rebalancing_a_drain_counts_pinned_slots_where_they_are() {
    let mut topology = topology_of("aa aa AA");
    (topology.slots[0].last, topology.slots[1].first) = (5, 6);
    topology.pins.pin_slots((6, 11), ShardId(0), ShardId(1));
    let plan = LayoutPlan::new(&topology.into(), LayoutSettings::new(2, false, true), |_| true);
    assert_eq!(plan.transfers(), [(vec![(24, 35)], ShardId(2), ShardId(0))]);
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
