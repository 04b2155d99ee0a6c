//! Histories in which everything holds, and, with each rule broken, one in which something does not.

use redoubt_effort::EventDeck;
use redoubt_sim::{SafetyRule, SafetyRules, SimKind, SimOutcome, run};
use std::ops::Range;

/// The most seeds that a sample may add until each kind of fault has happened.
const SPARE_SEEDS_MAX: u32 = 2000;

fn assert_holds(kind: SimKind, name: &str, seed: u64) -> SimOutcome {
    let outcome = run(kind, seed, SafetyRules::default(), false);
    if let Some(violation) = &outcome.violation {
        panic!("seed {seed}: {violation}\n`cargo xtask sim --shards {name} --seed {seed}` shows how");
    }
    outcome
}

fn check_sample(kind: SimKind, name: &str, sample: u32) {
    EventDeck::new(&kind.fault_names()).run_sample(sample, SPARE_SEEDS_MAX, |seed, deck| {
        assert_holds(kind, name, seed).faults.iter().for_each(|fault| deck.record(fault));
    });
}

/// Each kind of deployment, with its value of `--shards`, the size of its sample, and the seeds beyond that which have failed once.
macro_rules! kinds {
    ($($name:ident: $kind:ident, $sample:expr, $failed:expr;)*) => {
        mod fresh {
            use super::*;
            $(#[test]
            fn $name() {
                check_sample(SimKind::$kind, stringify!($name), $sample);
            })*
        }

        #[test]
        fn seeds_that_failed_once_hold() {
            $(for seed in $failed {
                assert_holds(SimKind::$kind, stringify!($name), seed);
            })*
        }
    };
}

kinds! {
    one: Single, 75, [967, 12_852, 47_962, 118_932, 502_211, 645_881, 1_083_402, 53_817_257_402, 607_285_861_216];
    many: Sharded, 20, [1131, 2541, 3991, 10_493, 11_714, 21_271_529_447, 21_271_529_714];
    moving: Moving, 20, [1342, 2036, 10_222, 11_399_201_520, 21_271_529_667, 984_856_974_517, 884_876_759_471];
    readers: Readers, 25, [737_162_414_540];
    witness: Witness, 25, [159_407_367_369];
    repairs: Repairs, 25, [958];
    outage: Outage, 20, [];
    branches: Branches, 10, [];
    elections: Elections, 20, [];
    zones: Zones, 3, [22];
    changes: Changes, 12, [21, 44, 222, 836_430_579_105_796, 744_079_434_228];
    firewalls: Firewalls, 16, [249_010_122, 17_017_223_172];
    sickness: Sickness, 12, [12_762_917_512];
}

#[test]
fn the_same_seed_is_the_same_history() {
    for (kind, seed) in [SimKind::Single, SimKind::Changes].into_iter().cycle().zip(0..6) {
        let trace = || run(kind, seed, SafetyRules::default(), true).trace;
        assert_eq!(trace(), trace());
    }
}

/// One of these seeds shows that the rule is needed. Where that takes many seeds, the range begins at one that does;
/// `cargo xtask sim --shards KIND --without RULE --minutes 5` finds another when histories have changed.
fn is_missed(rule: SafetyRule, kind: SimKind, seeds: Range<u64>) {
    let failure = |seed| Some((seed, run(kind, seed, SafetyRules::without(rule), false).violation?));
    let (seed, violation) =
        seeds.clone().find_map(failure).unwrap_or_else(|| panic!("seeds {seeds:?} do not miss {rule:?}"));
    println!("without {rule:?}, seed {seed}: {}", violation.lines().next().unwrap_or_default());
    assert_eq!(run(kind, seed, SafetyRules::default(), false).violation, None, "with all rules");
}

macro_rules! missed {
    ($($name:ident: $rule:ident in $kind:ident $seeds:expr;)*) => {
        $(#[test]
        fn $name() {
            is_missed(SafetyRule::$rule, SimKind::$kind, $seeds);
        })*
    };
}

missed! {
    rule_1_start_as_nobody: StartAsNobody in Single 0..200;
    rule_2_leases: Lease in Single 0..200;
    rule_2_voters_keep_their_promise: VoterPromise in Elections 252..1_000;
    rule_2_a_leader_by_transfer_waits: TransferWait in Single 364..1_000;
    rule_2_decisions_need_a_mandate: Mandate in Single 7_709..8_500;
    rule_3_in_sync_acknowledgement: InSyncAcks in Single 0..10;
    rule_3_replies_leave_only_when_released: OnlyReleased in Single 570..1_500;
    rule_4_the_set_by_entries: SetByEntry in Single 0..100;
    rule_4_an_offer_counts: OfferCounts in Single 0..500;
    rule_4_alone_it_holds_replies_too: HoldAlone in Single 1_970..3_000;
    rule_5_promote_in_sync: PromoteInSync in Single 0..1_000;
    rule_6_incarnations: Incarnations in Single 0..100;
    rule_6_discard_under_a_new_incarnation: DiscardByEntry in Single 0..200;
    rule_6_a_recovery_awaits_better_copies: AwaitCopies in Repairs 181..1_000;
    rule_6_a_full_sync_is_stored_first: StoreFirst in Repairs 0..100;
    rule_6_a_complete_copy_waits_for_nobody: CompleteCopy in Outage 0..100;
    rule_6_a_recovery_needs_the_ancestry_of_epochs: Ancestry in Branches 0..500;
    rule_7_min_replicas: MinReplicas in Single 0..100;
    rule_8_bootstrap_once: BootstrapOnce in Single 0..10;
    rule_9_hold_on_handover: HoldOnHandover in Single 0..500;
    rule_10_hung_data_plane: Stall in Single 96..1_000;
    slots_move_between_the_primaries_that_copied_them: MoveInEpochs in Moving 2_486..3_000;
    slots_that_change_hands_are_held: MoveHolds in Moving 0..20;
    what_may_still_count_is_kept: OpenMoves in Moving 188..400;
    only_a_new_node_replaces_a_member: NewNodesReplace in Changes 0..100;
    a_replica_counts_once_it_is_in_sync: CountInSync in Changes 0..100;
    automatic_steps_keep_copies: KeepCopies in Changes 57..150;
    moved_keys_are_stored_first: StoreMoved in Changes 0..100;
    a_firewall_needs_the_verdict_on_pairs: Contact in Firewalls 0..100;
    a_last_copy_is_set_aside: SetAside in Changes 301..400;
}

#[test]
fn zones_need_the_spread() {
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
    assert_eq!((0..100).filter(has_rewind).take(5).count(), 5);
}
