//! Entries, applied in order to three members of one shard.

use super::*;
use crate::ids::Incarnation;
use crate::topology::{MIN_REPLICAS, ONLY_SHARD};

fn announcement() -> Announcement {
    Announcement {
        clients: "c".into(),
        peers: "p".into(),
        zone: String::new(),
        priority: 100,
        witness: false,
    }
}

fn process(node: u64, incarnation: u64) -> Process {
    Process { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

fn announce(topology: &mut Topology, process: Process) -> Result<TopologyChange, VoidReason> {
    topology.apply(&TopologyEntry::Announce { process, announcement: announcement() }, SafetyRules::default())
}

fn change(topology: &mut Topology, epoch: u64, change: ShardChange) -> Result<TopologyChange, VoidReason> {
    let entry = TopologyEntry::Change { mandate: Mandate(1), shard: ONLY_SHARD, epoch: Epoch(epoch), change };
    topology.apply(&entry, SafetyRules::default())
}

fn promote(node: u64, incarnation: u64) -> ShardChange {
    ShardChange::Promote {
        candidate: process(node, incarnation),
        old_leaves: true,
        cause: FailoverCause::Silent(crate::TimeSpan(1)),
    }
}

fn shrink(topology: &Topology, member: Process) -> ShardChange {
    let version = topology.shards[&ONLY_SHARD].version;
    ShardChange::Shrink { version, member, why: LeaveReason::Silent }
}

fn grow(topology: &Topology, member: Process) -> ShardChange {
    ShardChange::Grow { version: topology.shards[&ONLY_SHARD].version, member }
}

/// Nodes 1 to 3, all in sync; 1 leads in epoch 1.
fn three() -> Topology {
    let mut topology = Topology::default();
    let mandate = TopologyEntry::Mandate { holder: MandateHolder { process: process(1, 1), tenure: 1 } };
    topology.apply(&mandate, SafetyRules::default()).unwrap();
    for node in 1..=3 {
        announce(&mut topology, process(node, 1)).unwrap();
    }
    let create = TopologyEntry::CreateShard {
        mandate: Mandate(1),
        shard: ONLY_SHARD,
        primary: process(1, 1),
        replicas: (1..=3).map(NodeId).collect(),
        slots: vec![(0, 16383)],
    };
    topology.apply(&create, SafetyRules::default()).unwrap();
    for node in 2..=3 {
        let grow = grow(&topology, process(node, 1));
        change(&mut topology, 1, grow).unwrap();
    }
    topology
}

fn set(topology: &Topology) -> Vec<(u64, u64)> {
    topology.shards[&ONLY_SHARD].in_sync.iter().map(|(node, incarnation)| (node.0, incarnation.0)).collect()
}

#[test]
fn a_promotion_moves_the_epoch_and_drops_the_old_primary() {
    let mut topology = three();
    assert_eq!(change(&mut topology, 1, promote(2, 1)), Ok(TopologyChange::Primary(ONLY_SHARD)));
    let shard = &topology.shards[&ONLY_SHARD];
    assert_eq!((shard.epoch, shard.primary), (Epoch(2), process(2, 1)));
    assert_eq!(set(&topology), [(2, 1), (3, 1)]);
    assert_eq!(change(&mut topology, 1, promote(3, 1)), Err(VoidReason::OldEpoch));
}

#[test]
fn at_the_minimum_the_old_primary_stays_noted() {
    let mut topology = three();
    let leave = shrink(&topology, process(3, 1));
    change(&mut topology, 1, leave).unwrap();
    change(&mut topology, 1, promote(2, 1)).unwrap();
    assert_eq!(set(&topology), [(1, 1), (2, 1)]);
}

#[test]
fn a_promotion_is_void_out_of_the_set_and_for_a_former_life() {
    let mut topology = three();
    let leave = shrink(&topology, process(3, 1));
    change(&mut topology, 1, leave).unwrap();
    assert_eq!(change(&mut topology, 1, promote(3, 1)), Err(VoidReason::NotInSync));
    announce(&mut topology, process(2, 2)).unwrap();
    assert_eq!(change(&mut topology, 1, promote(2, 1)), Err(VoidReason::OldProcess));
    assert_eq!(change(&mut topology, 1, promote(2, 2)), Err(VoidReason::NotInSync));
    assert_eq!(change(&mut topology, 1, promote(1, 1)), Err(VoidReason::IsPrimary));
}

#[test]
fn the_set_stops_at_the_minimum() {
    let mut topology = three();
    let first = shrink(&topology, process(3, 1));
    assert_eq!(change(&mut topology, 1, first.clone()), Ok(TopologyChange::Set(ONLY_SHARD)));
    assert_eq!(change(&mut topology, 1, first), Err(VoidReason::OldVersion));
    let second = shrink(&topology, process(2, 1));
    assert_eq!(change(&mut topology, 1, second.clone()), Err(VoidReason::AtMinimum));
    let relaxed = TopologyEntry::Set { name: MIN_REPLICAS.into(), value: Some("0".into()) };
    topology.apply(&relaxed, SafetyRules::default()).unwrap();
    assert_eq!(change(&mut topology, 1, second), Ok(TopologyChange::Set(ONLY_SHARD)));
    let primary = shrink(&topology, process(1, 1));
    assert_eq!(change(&mut topology, 1, primary), Err(VoidReason::IsPrimary));
}

#[test]
fn an_offer_ends_with_the_next_version() {
    let mut topology = three();
    let first = shrink(&topology, process(3, 1));
    change(&mut topology, 1, first).unwrap();
    let offer = grow(&topology, process(3, 1));
    announce(&mut topology, process(2, 2)).unwrap();
    assert_eq!(change(&mut topology, 1, offer), Err(VoidReason::OldVersion));
    let offer = grow(&topology, process(2, 1));
    assert_eq!(change(&mut topology, 1, offer), Err(VoidReason::OldProcess));
}

#[test]
fn a_restarted_replica_leaves_and_a_restarted_primary_is_remembered() {
    let mut topology = three();
    assert_eq!(announce(&mut topology, process(3, 2)), Ok(TopologyChange::Member(vec![ONLY_SHARD])));
    assert_eq!(set(&topology), [(1, 1), (2, 1)]);
    assert_eq!(announce(&mut topology, process(3, 2)), Err(VoidReason::NoChange));
    assert_eq!(announce(&mut topology, process(3, 1)), Err(VoidReason::OldProcess));
    announce(&mut topology, process(1, 2)).unwrap();
    assert_eq!(set(&topology), [(1, 1), (2, 1)]);
    change(&mut topology, 1, promote(2, 1)).unwrap();
    assert_eq!(set(&topology), [(2, 1)]);
}

#[test]
fn recovery_waits_for_the_whole_set() {
    let mut topology = three();
    announce(&mut topology, process(1, 2)).unwrap();
    announce(&mut topology, process(2, 2)).unwrap();
    let recover = |node, incarnation| ShardChange::Recover { candidate: process(node, incarnation) };
    assert_eq!(change(&mut topology, 1, recover(2, 2)), Err(VoidReason::StillAlive));
    announce(&mut topology, process(3, 2)).unwrap();
    assert_eq!(change(&mut topology, 1, recover(2, 1)), Err(VoidReason::OldProcess));
    assert_eq!(change(&mut topology, 1, recover(2, 2)), Ok(TopologyChange::Primary(ONLY_SHARD)));
    assert_eq!(set(&topology), [(2, 2)]);
    assert_eq!(topology.shards[&ONLY_SHARD].recoveries, 1);
}

/// The controller waits for each member of the set, because any of them may have kept the most.
#[test]
fn replicas_that_restart_after_their_primary_stay_in_the_set() {
    let mut topology = three();
    announce(&mut topology, process(1, 2)).unwrap();
    announce(&mut topology, process(2, 2)).unwrap();
    assert_eq!(set(&topology), [(1, 1), (2, 1), (3, 1)]);
}

#[test]
fn old_mandates_are_void() {
    let mut topology = three();
    let mandate = TopologyEntry::Mandate { holder: MandateHolder { process: process(2, 1), tenure: 1 } };
    assert_eq!(topology.apply(&mandate, SafetyRules::default()), Ok(TopologyChange::Mandate));
    assert_eq!(change(&mut topology, 1, promote(2, 1)), Err(VoidReason::OldMandate));
}

#[test]
fn a_forgotten_node_is_gone_for_good_and_a_primary_is_replaced_first() {
    let mut topology = three();
    let forget =
        |node| TopologyEntry::Forget { mandate: Mandate(1), process: process(node, 1), spares_copies: false };
    assert_eq!(topology.apply(&forget(1), SafetyRules::default()), Err(VoidReason::IsPrimary));
    assert_eq!(topology.apply(&forget(3), SafetyRules::default()), Ok(TopologyChange::Forgotten));
    assert_eq!(set(&topology), [(1, 1), (2, 1)]);
    assert_eq!(announce(&mut topology, process(3, 9)), Err(VoidReason::Forgotten));
}

#[test]
fn silence_does_not_give_up_a_copy_in_sync() {
    let mut topology = three();
    announce(&mut topology, process(3, 2)).unwrap();
    let forget = |node, spares_copies| {
        let incarnation = if node == 3 { 2 } else { 1 };
        TopologyEntry::Forget { mandate: Mandate(1), process: process(node, incarnation), spares_copies }
    };
    assert_eq!(topology.apply(&forget(2, true), SafetyRules::default()), Err(VoidReason::InSync));
    assert_eq!(topology.apply(&forget(3, true), SafetyRules::default()), Ok(TopologyChange::Forgotten));
    assert_eq!(topology.apply(&forget(2, false), SafetyRules::default()), Ok(TopologyChange::Forgotten));
}

#[test]
fn who_was_forgotten_before_the_shard_began_is_no_replica_of_it() {
    let mut topology = three();
    let shard = ShardId(1);
    (4..=6).for_each(|node| drop(announce(&mut topology, process(node, 1)).unwrap()));
    let forget = TopologyEntry::Forget { mandate: Mandate(1), process: process(6, 1), spares_copies: false };
    topology.apply(&forget, SafetyRules::default()).unwrap();
    // Node 1 has a copy of the first shard, and nodes have one.
    let replicas = [1, 4, 5, 6].into_iter().map(NodeId).collect();
    let mandate = Mandate(1);
    let create =
        TopologyEntry::CreateShard { mandate, shard, primary: process(5, 1), replicas, slots: Vec::new() };
    topology.apply(&create, SafetyRules::default()).unwrap();
    assert_eq!(topology.shards[&shard].replicas, [NodeId(4), NodeId(5)].into());
}

#[test]
fn slots_change_hands_in_ranges() {
    let mut topology = three();
    announce(&mut topology, process(4, 1)).unwrap();
    let create = TopologyEntry::CreateShard {
        mandate: Mandate(1),
        shard: ShardId(1),
        primary: process(4, 1),
        replicas: BTreeSet::new(),
        slots: vec![(100, 199)],
    };
    topology.apply(&create, SafetyRules::default()).unwrap();
    let owners: Vec<_> =
        topology.slots.iter().map(|range| (range.first, range.last, range.shard.0)).collect();
    assert_eq!(owners, [(0, 99, 0), (100, 199, 1), (200, 16383, 0)]);
}

#[test]
fn settings_and_users_are_facts_like_others() {
    let mut topology = three();
    let set =
        |value: Option<&str>| TopologyEntry::Set { name: "maxmemory".into(), value: value.map(String::from) };
    topology.apply(&set(Some("1gb")), SafetyRules::default()).unwrap();
    assert_eq!(topology.settings["maxmemory"], "1gb");
    topology.apply(&set(None), SafetyRules::default()).unwrap();
    assert!(topology.settings.is_empty());
    let user = TopologyEntry::User { name: "app".into(), rules: Some("on ~* +@all".into()) };
    topology.apply(&user, SafetyRules::default()).unwrap();
    assert_eq!(topology.users["app"], "on ~* +@all");
}

/// Two shards: nodes 1 and 2 hold the first, which has all slots, and node 3 the second.
fn two_shards() -> Topology {
    let mut topology = Topology::default();
    for node in 1..=3 {
        announce(&mut topology, process(node, 1)).unwrap();
    }
    for (shard, node, slots) in [(0, 1, vec![(0, 16383)]), (1, 3, Vec::new())] {
        let create = TopologyEntry::CreateShard {
            mandate: Mandate(0),
            shard: ShardId(shard),
            primary: process(node, 1),
            replicas: [NodeId(node)].into(),
            slots,
        };
        topology.apply(&create, SafetyRules::default()).unwrap();
    }
    let change = ShardChange::AddReplica(NodeId(2));
    let entry = TopologyEntry::Change { mandate: Mandate(0), shard: ShardId(0), epoch: Epoch(1), change };
    topology.apply(&entry, SafetyRules::default()).unwrap();
    topology
}

fn move_slots(
    topology: &mut Topology,
    ranges: &[(u16, u16)],
    (from, to): (Option<u64>, Option<u64>),
    epochs: &[(u64, u64)],
) -> Result<TopologyChange, VoidReason> {
    let entry = TopologyEntry::MoveSlots {
        ranges: ranges.to_vec(),
        from: from.map(ShardId),
        to: to.map(ShardId),
        epochs: epochs.iter().map(|&(shard, epoch)| (ShardId(shard), Epoch(epoch))).collect(),
    };
    topology.apply(&entry, SafetyRules::default())
}

fn owners(topology: &Topology) -> Vec<(u16, u16, u64)> {
    topology.slots.iter().map(|range| (range.first, range.last, range.shard.0)).collect()
}

#[test]
fn slots_move_as_long_as_nothing_has_changed() {
    let mut topology = two_shards();
    let current = [(0, 1), (1, 1)];
    assert_eq!(
        move_slots(&mut topology, &[(5, 9), (20, 20)], (Some(0), Some(1)), &current),
        Ok(TopologyChange::Slots)
    );
    assert_eq!(owners(&topology), [(0, 4, 0), (5, 9, 1), (10, 19, 0), (20, 20, 1), (21, 16383, 0)]);
    assert_eq!([4, 5, 9, 10, 20].map(|slot| topology.owner_of(slot).unwrap().0), [0, 1, 1, 0, 1]);
    let again = move_slots(&mut topology, &[(4, 5)], (Some(0), Some(1)), &current);
    assert_eq!(again, Err(VoidReason::OtherOwner), "one of them has moved already");
    let late = move_slots(&mut topology, &[(4, 4)], (Some(0), Some(1)), &[(0, 2)]);
    assert_eq!(late, Err(VoidReason::OldEpoch));
    assert_eq!(move_slots(&mut topology, &[(0, 3)], (Some(0), None), &[]), Ok(TopologyChange::Slots));
    assert_eq!(topology.owner_of(3), None);
    assert_eq!(move_slots(&mut topology, &[(3, 4)], (None, Some(1)), &[]), Err(VoidReason::OtherOwner));
    assert_eq!(move_slots(&mut topology, &[(3, 3)], (None, Some(9)), &[]), Err(VoidReason::Unknown));
}

#[test]
fn who_gets_another_shard_begins_a_new_incarnation() {
    let mut topology = two_shards();
    let resettle = |topology: &mut Topology, node, incarnation, shard| {
        let entry = TopologyEntry::Resettle { process: process(node, incarnation), shard: ShardId(shard) };
        topology.apply(&entry, SafetyRules::default())
    };
    assert_eq!(resettle(&mut topology, 1, 1, 1), Err(VoidReason::IsPrimary));
    assert_eq!(resettle(&mut topology, 2, 1, 0), Err(VoidReason::NoChange));
    assert!(resettle(&mut topology, 2, 1, 1).is_ok());
    assert_eq!(topology.shard_of(NodeId(2)).unwrap().0, ShardId(1));
    assert!(topology.is_current(process(2, 2)), "what it said before counts no more");
    assert_eq!(resettle(&mut topology, 2, 1, 0), Err(VoidReason::OldProcess));
    assert_eq!(resettle(&mut topology, 1, 1, 1), Err(VoidReason::LastCopy), "its shard has slots");
    // The last node of a shard without slots may go: nobody holds that shard any more.
    assert!(resettle(&mut topology, 2, 2, 0).is_ok());
    assert!(resettle(&mut topology, 3, 1, 0).is_ok());
    assert!(topology.shards[&ShardId(1)].replicas.is_empty());
    assert_eq!(resettle(&mut topology, 3, 2, 1), Err(VoidReason::Unknown));
}
