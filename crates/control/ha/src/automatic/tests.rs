//! Steps that the rule allows, and steps that it voids.

use super::*;
use crate::entry::ShardChange;
use crate::event::LeaveReason;
use crate::fact::Fact;
use crate::ids::{Epoch, Incarnation, Mandate, Process};
use crate::placement::slots;
use crate::topology::Announcement;

fn process(node: u64) -> Process {
    Process { node: NodeId(node), incarnation: Incarnation(1) }
}

/// Two shards: nodes 1 and 2, and nodes 3 and 4.
struct Cluster(Topology);

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster(Topology::default());
        cluster.apply(&TopologyEntry::Fact(Fact::Format(ControlFormat::NEWEST))).unwrap();
        for (number, first) in [(0, 1), (1, 3)] {
            let (shard, replicas) = (ShardId(number), [NodeId(first)].into());
            cluster.announce(first, first, 100);
            let (mandate, primary, slots) = (Mandate(0), process(first), vec![slots(shard, 2)]);
            cluster.apply(&TopologyEntry::CreateShard { mandate, shard, primary, replicas, slots }).unwrap();
            cluster.join(first + 1, number, 100);
            cluster.sync(first + 1);
        }
        cluster
    }

    fn apply(&mut self, entry: &TopologyEntry) -> Result<TopologyChange, VoidReason> {
        self.0.apply(entry, SafetyRules::default())
    }

    fn announce(&mut self, node: u64, address: u64, priority: u32) {
        let announcement = Announcement { peers: format!("p{address}"), priority, ..Announcement::default() };
        self.apply(&TopologyEntry::Announce { process: process(node), announcement }).unwrap();
    }

    fn change(&mut self, shard: ShardId, change: impl FnOnce(SetVersion) -> ShardChange) {
        let change = change(self.0.shards[&shard].version);
        self.apply(&TopologyEntry::Change { mandate: Mandate(0), shard, epoch: Epoch(1), change }).unwrap();
    }

    fn join(&mut self, node: u64, shard: u64, priority: u32) {
        self.announce(node, node, priority);
        self.change(ShardId(shard), |_| ShardChange::AddReplica(NodeId(node)));
    }

    fn home(&self, node: u64) -> ShardId {
        self.0.shard_of(NodeId(node)).unwrap().0
    }

    fn sync(&mut self, node: u64) {
        self.change(self.home(node), |version| ShardChange::Grow { version, member: process(node) });
    }

    fn lose(&mut self, node: u64) {
        let (member, why) = (process(node), LeaveReason::Silent);
        self.change(self.home(node), |version| ShardChange::Shrink { version, member, why });
    }

    fn step(&mut self, step: AutomaticStep) -> Result<(), VoidReason> {
        self.apply(&TopologyEntry::Automatic { step, copies: 2 }).map(drop)
    }

    fn resettle(&mut self, node: u64) -> Result<(), VoidReason> {
        self.step(AutomaticStep::Resettle(process(node), ShardId(1)))
    }

    fn takes_writes(&self) -> bool {
        self.0.takes_writes(&self.0.shards[&ShardId(0)])
    }
}

const MOVE: SlotMove = SlotMove { slots: (0, 9), from: (ShardId(0), Epoch(1)), to: (ShardId(1), Epoch(1)) };

#[test]
fn a_replica_leaves_only_when_another_is_in_sync_and_may_lead() {
    let mut cluster = Cluster::new();
    cluster.join(5, 0, 0);
    assert_eq!(cluster.resettle(2), Err(VoidReason::CostsCopy));
    cluster.sync(5);
    assert_eq!(cluster.resettle(2), Err(VoidReason::StopsWrites));
    cluster.join(6, 0, 100);
    cluster.sync(6);
    assert_eq!(cluster.resettle(2), Ok(()));
}

#[test]
fn a_node_without_persistence_is_no_stored_copy() {
    let mut cluster = Cluster::new();
    cluster.join(5, 0, 100);
    cluster.sync(5);
    cluster.apply(&TopologyEntry::Fact(Fact::Caches([NodeId(4), NodeId(5)].into()))).unwrap();
    assert_eq!(cluster.resettle(2), Err(VoidReason::CostsCopy));
    assert_eq!(cluster.0.check_target(ShardId(0), ShardId(1), 2), Err(VoidReason::CostsCopy));
    assert_eq!(cluster.resettle(5), Ok(()));
}

#[test]
fn slots_do_not_move_to_a_shard_that_cannot_fail_over() {
    let mut cluster = Cluster::new();
    cluster.announce(4, 4, 0);
    assert_eq!(cluster.0.check_target(ShardId(0), ShardId(1), 2), Err(VoidReason::StopsWrites));
}

#[test]
fn the_replacement_of_a_dead_replica_never_raises_the_minimum() {
    let mut cluster = Cluster::new();
    cluster.lose(2);
    cluster.join(5, 0, 100);
    assert!(cluster.takes_writes());
    cluster.sync(5);
    cluster.lose(5);
    assert!(cluster.takes_writes());
}

#[test]
fn a_move_to_fewer_copies_fails_for_good() {
    let mut cluster = Cluster::new();
    cluster.lose(4);
    let step = AutomaticStep::MoveSlots(MOVE, cluster.0.versions_of(&MOVE));
    assert_eq!(cluster.step(step.clone()), Ok(()));
    cluster.sync(4);
    assert_eq!(cluster.step(step), Err(VoidReason::OldVersion));
    assert_eq!(cluster.0.owner_of(0), Some(ShardId(0)));
    assert_eq!(cluster.step(AutomaticStep::MoveSlots(MOVE, cluster.0.versions_of(&MOVE))), Ok(()));
    assert_eq!(cluster.0.owner_of(0), Some(ShardId(1)));
}

#[test]
fn pinned_slots_do_not_move_back() {
    let mut cluster = Cluster::new();
    cluster.apply(&TopologyEntry::PinnedMove(MOVE)).unwrap();
    let back = SlotMove { slots: (9, 9), from: MOVE.to, to: MOVE.from };
    let step = AutomaticStep::MoveSlots(back, cluster.0.versions_of(&back));
    assert_eq!(cluster.0.entry_for(step, 2, SafetyRules::default()), Err(VoidReason::Pinned));
}

#[test]
fn only_a_new_node_replaces_the_member_at_its_address() {
    let mut cluster = Cluster::new();
    cluster.announce(3, 1, 100);
    assert_eq!(cluster.0.replaced_by(NodeId(3)).count(), 0);
    cluster.announce(5, 2, 100);
    assert_eq!(Vec::from_iter(cluster.0.replaced_by(NodeId(5))), [NodeId(2)]);
    cluster.announce(2, 7, 100);
    assert_eq!(cluster.0.replaced_by(NodeId(5)).count(), 0, "the member is back");
}

#[test]
fn a_member_is_given_up_only_with_a_proof() {
    let give_up = |reason| AutomaticStep::GiveUp(Mandate(0), process(2), reason);
    let mut cluster = Cluster::new();
    assert_eq!(cluster.step(give_up(GiveUpReason::NothingStored)), Err(VoidReason::CostsCopy));
    assert_eq!(cluster.step(give_up(GiveUpReason::StoredBy(NodeId(3)))), Err(VoidReason::CostsCopy));
    assert_eq!(cluster.step(give_up(GiveUpReason::NoSlots)), Err(VoidReason::CostsCopy));
    cluster.apply(&TopologyEntry::Fact(Fact::Caches([NodeId(2)].into()))).unwrap();
    assert_eq!(cluster.step(give_up(GiveUpReason::NothingStored)), Ok(()));
}

#[test]
fn a_late_move_is_void_once_its_target_is_given_up() {
    let mut cluster = Cluster::new();
    let [first, second] = [0, 1].map(|id| (ShardId(id), Epoch(1)));
    cluster.apply(&SlotMove { slots: slots(first.0, 2), from: first, to: second }.entry()).unwrap();
    for node in [2, 1] {
        assert_eq!(
            cluster.step(AutomaticStep::GiveUp(Mandate(0), process(node), GiveUpReason::NoSlots)),
            Ok(())
        );
        cluster.join(node + 4, 0, 100);
    }
    let late = SlotMove { slots: (0, 0), from: second, to: first };
    assert!(matches!(late.verdict(&cluster.0), crate::slot_move::MoveOutcome::Void(_)));
    assert_eq!(cluster.apply(&late.entry()), Err(VoidReason::OldEpoch));
}

#[test]
fn a_running_move_brings_no_slots_to_a_shard_that_is_drained() {
    let mut cluster = Cluster::new();
    let step = |slots, cluster: &mut Cluster| {
        let plan = SlotMove { slots, ..MOVE };
        cluster.step(AutomaticStep::MoveSlots(plan, cluster.0.versions_of(&plan))).unwrap();
        cluster.0.owner_of(slots.0)
    };
    assert_eq!(step((0, 9), &mut cluster), Some(MOVE.to.0));
    let nodes = format!("{:016x} {:016x}", 3, 4);
    cluster.apply(&TopologyEntry::Set { name: "cluster-drain".into(), value: Some(nodes) }).unwrap();
    assert_eq!(step((10, 19), &mut cluster), Some(MOVE.from.0));
}
