//! Thousands of histories in which everything holds, and, with each rule broken, one in which something does not.

use redoubt_sim::{SafetyRule, SafetyRules, SimKind, run};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of seeds that a pull request must pass.
const SEEDS: u64 = 3_000;

/// Seeds beyond those that once failed.
const REGRESSIONS: &[u64] = &[12_852, 47_962, 118_932, 502_211, 645_881, 1_083_402];
/// The same, with several shards.
const SHARDED_REGRESSIONS: &[u64] = &[1131, 2541, 3991, 10_493, 11_714];
/// The same, while slots move.
const MOVING_REGRESSIONS: &[u64] = &[10_222];

/// Runs `work` on all these seeds, on all cores, until it gives something.
fn first<T: Send>(seeds: Range<u64>, work: impl Fn(u64) -> Option<T> + Sync) -> Option<(u64, T)> {
    let next = AtomicU64::new(seeds.start);
    let search = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return None;
            }
            if let Some(found) = work(seed) {
                next.store(seeds.end, Ordering::Relaxed);
                return Some((seed, found));
            }
        }
    };
    std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(search)).collect();
        let found = threads.into_iter().filter_map(|thread| thread.join().expect("seeds do not panic"));
        found.min_by_key(|(seed, _)| *seed)
    })
}

fn violation(seed: u64) -> Option<String> {
    run(SimKind::Single, seed, SafetyRules::default(), false).violation
}

#[test]
fn thousands_of_seeds_hold() {
    if let Some((seed, violation)) = first(0..SEEDS, violation) {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --seed {seed}` shows how");
    }
}

/// Deployments of two or three shards, whose replicas find their places by themselves.
#[test]
fn a_thousand_seeds_with_several_shards_hold() {
    let violation = |seed| run(SimKind::Sharded, seed, SafetyRules::default(), false).violation;
    if let Some((seed, violation)) = first(0..1_000, violation) {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --shards many --seed {seed}` shows how");
    }
}

/// The same, while keys move from one shard to another.
#[test]
fn a_thousand_seeds_with_keys_that_move_hold() {
    let violation = |seed| run(SimKind::Moving, seed, SafetyRules::default(), false).violation;
    if let Some((seed, violation)) = first(0..1_000, violation) {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --shards moving --seed {seed}` shows how");
    }
}

/// Some nodes may not lead, and hand what only they have to one that may.
#[test]
fn a_thousand_seeds_with_nodes_that_may_not_lead_hold() {
    let violation = |seed| run(SimKind::Readers, seed, SafetyRules::default(), false).violation;
    if let Some((seed, violation)) = first(0..1_000, violation) {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --shards readers --seed {seed}` shows how");
    }
}

#[test]
fn a_thousand_seeds_with_two_servers_and_a_witness_hold() {
    let violation = |seed| run(SimKind::Witness, seed, SafetyRules::default(), false).violation;
    if let Some((seed, violation)) = first(0..1_000, violation) {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --shards witness --seed {seed}` shows how");
    }
}

#[test]
fn the_best_copy_survives_second_faults_during_repairs() {
    let violation = |seed| run(SimKind::Repairs, seed, SafetyRules::default(), false).violation;
    assert_eq!(first(0..1_000, violation), None, "`cargo xtask sim --shards repairs --seed N` shows how");
    is_missed(SafetyRule::AwaitCopies, SimKind::Repairs, 0..1_000);
    is_missed(SafetyRule::StoreFirst, SimKind::Repairs, 0..100);
}

#[test]
fn after_a_power_cut_a_majority_with_every_write_goes_on() {
    let violation = |seed| run(SimKind::Outage, seed, SafetyRules::default(), false).violation;
    assert_eq!(first(0..500, violation), None, "`cargo xtask sim --shards outage --seed N` shows how");
    is_missed(SafetyRule::CompleteCopy, SimKind::Outage, 0..100);
}

#[test]
fn seeds_that_failed_once_hold() {
    for seed in REGRESSIONS {
        assert_eq!(violation(*seed), None, "seed {seed}");
    }
    for (kind, seeds) in [(SimKind::Sharded, SHARDED_REGRESSIONS), (SimKind::Moving, MOVING_REGRESSIONS)] {
        for seed in seeds {
            assert_eq!(run(kind, *seed, SafetyRules::default(), false).violation, None, "seed {seed}");
        }
    }
}

#[test]
fn the_same_seed_is_the_same_history() {
    for seed in 0..20 {
        let trace = || run(SimKind::Single, seed, SafetyRules::default(), true).trace;
        assert_eq!(trace(), trace());
    }
}

/// One of these seeds shows that the rule is needed. Where that takes many seeds, the range is about one that does;
/// `cargo xtask sim --without RULE --minutes 5` finds another when histories have changed.
fn is_missed(rule: SafetyRule, kind: SimKind, seeds: Range<u64>) {
    let found = first(seeds.clone(), |seed| run(kind, seed, SafetyRules::without(rule), false).violation);
    let (seed, violation) = found.unwrap_or_else(|| panic!("seeds {seeds:?} do not miss {rule:?}"));
    println!("without {rule:?}, seed {seed}: {}", violation.lines().next().unwrap_or_default());
}

#[test]
fn rule_2_voters_keep_their_promise() {
    is_missed(SafetyRule::VoterPromise, SimKind::Elections, 0..1_000);
    assert_eq!(
        first(0..100, |seed| run(SimKind::Elections, seed, SafetyRules::default(), false).violation),
        None
    );
}

macro_rules! missed {
    ($($name:ident: $rule:ident in $seeds:expr;)*) => {
        $(#[test]
        fn $name() {
            let kind = if SafetyRule::SLOTS.contains(&SafetyRule::$rule) { SimKind::Moving } else { SimKind::Single };
            is_missed(SafetyRule::$rule, kind, $seeds);
        })*
    };
}

missed! {
    rule_1_start_as_nobody: StartAsNobody in 0..200;
    rule_2_leases: Lease in 0..200;
    rule_3_in_sync_acknowledgement: InSyncAcks in 0..10;
    rule_4_the_set_by_entries: SetByEntry in 0..100;
    rule_5_promote_in_sync: PromoteInSync in 0..1_000;
    rule_6_incarnations: Incarnations in 0..100;
    rule_7_min_replicas: MinReplicas in 0..100;
    rule_8_bootstrap_once: BootstrapOnce in 0..10;
    rule_9_hold_on_handover: HoldOnHandover in 0..500;
    rule_10_hung_data_plane: Stall in 0..1_000;
    rule_2_a_leader_by_transfer_waits: TransferWait in 0..1_000;
    rule_2_decisions_need_a_mandate: Mandate in 70..100;
    rule_4_an_offer_counts: OfferCounts in 0..500;
    rule_4_alone_it_holds_replies_too: HoldAlone in 1_970..2_000;
    rule_3_replies_leave_only_when_released: OnlyReleased in 570..620;
    rule_6_discard_under_a_new_incarnation: DiscardByEntry in 0..200;
    slots_move_between_the_primaries_that_copied_them: MoveInEpochs in 1_995..2_025;
    slots_that_change_hands_are_held: MoveHolds in 0..20;
    what_may_still_count_is_kept: OpenMoves in 0..100;
}

#[test]
fn clusters_in_zones_come_to_rest_with_the_best_spread() {
    for seed in 0..24 {
        assert_eq!(run(SimKind::Zones, seed, SafetyRules::default(), false).violation, None, "seed {seed}");
    }
    assert!(
        (0..24).any(|seed| redoubt_sim::run_zones(seed, SafetyRules::default(), false, false)
            .violation
            .is_some())
    );
}

#[test]
fn sixty_nodes_form_and_outlast_a_zone() {
    redoubt_sim::measure_size(60).unwrap();
}

#[test]
fn histories_have_rewinds() {
    let has_rewind = |seed: &u64| {
        run(SimKind::Single, *seed, SafetyRules::default(), true)
            .trace
            .iter()
            .any(|line| line.ends_with("is rewound"))
    };
    assert!((0..100).filter(has_rewind).count() >= 5);
}
