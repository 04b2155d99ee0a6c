//! Tests of one controller with scripted inputs from three agents and from Raft.

use super::*;
use crate::entry::ShardChange;
use crate::event::FailoverCause;
use crate::fitness::Verdict;
use crate::ids::{Incarnation, SetVersion, ShardPosition};
use crate::message::{PrimaryReport, PromotionRequest};
use crate::stored_copy::{HeldData, PersistenceKind, StorageReport};
use crate::topology::{Announcement, ONLY_SHARD};

fn process(node: u64, incarnation: u64) -> Process {
    Process { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

fn announcement(node: u64) -> Announcement {
    let (clients, peers) = (format!("c{node}"), format!("p{node}"));
    Announcement { clients, peers, zone: String::new(), priority: 100, witness: false }
}

/// Node 1's controller. Everything it proposes is applied at once.
struct ControllerFixture {
    controller: Controller,
    facts: DeploymentFacts,
    /// A copy of their topology.
    topology: Topology,
    now: Time,
    seq: u64,
    incarnations: [u64; 4],
    offsets: [u64; 4],
    quiet: Vec<u64>,
    /// Nodes that may not lead.
    readers: Vec<u64>,
    /// Nodes whose data was discarded.
    empty: Vec<u64>,
    stalled: Option<u64>,
    unwritable: Vec<u64>,
    verdicts: BTreeMap<u64, Verdict>,
    surrender: Option<PromotionRequest>,
    lagging: Vec<(Process, TimeSpan)>,
    proposals: Vec<TopologyEntry>,
    leases: Vec<Lease>,
    orders: Vec<HandoverRequest>,
}

impl ControllerFixture {
    /// A deployment of three in which all are in sync.
    fn new() -> ControllerFixture {
        let now = Time(1_000_000);
        let timing = Timing::default();
        let controller = Controller::new(process(1, 1), (3, 1), timing, SafetyRules::default(), now);
        let mut fixture = ControllerFixture {
            controller,
            facts: DeploymentFacts::default(),
            topology: Topology::default(),
            now,
            seq: 0,
            incarnations: [1; 4],
            offsets: [10; 4],
            quiet: Vec::new(),
            readers: Vec::new(),
            empty: Vec::new(),
            stalled: None,
            unwritable: Vec::new(),
            verdicts: BTreeMap::new(),
            surrender: None,
            lagging: Vec::new(),
            proposals: Vec::new(),
            leases: Vec::new(),
            orders: Vec::new(),
        };
        fixture.commit(&DeploymentEntry::SWITCH);
        fixture.step(ControllerInput::Voters((1..=3).map(NodeId).collect()));
        fixture.step(ControllerInput::Elected { by_transfer: false });
        fixture.pass(300);
        for node in 2..=3 {
            let version = fixture.shard().version;
            let change = ShardChange::Grow { version, member: process(node, 1) };
            let (mandate, epoch) = (fixture.topology.mandate, fixture.shard().epoch);
            fixture.apply(&TopologyEntry::Change { mandate, shard: ONLY_SHARD, epoch, change });
        }
        fixture.proposals.clear();
        fixture
    }

    fn shard(&self) -> &Shard {
        &self.topology.shards[&ONLY_SHARD]
    }

    fn apply(&mut self, entry: &TopologyEntry) {
        self.commit(&entry.clone().into());
    }

    fn commit(&mut self, entry: &DeploymentEntry) {
        self.facts.topology = Arc::new(self.topology.clone());
        if self.facts.apply(entry, SafetyRules::default()).is_ok() {
            self.topology = Topology::clone(&self.facts.topology);
            self.step(ControllerInput::Facts(Arc::new(self.facts.clone())));
        }
    }

    fn step(&mut self, input: ControllerInput) {
        let mut effects = Vec::new();
        self.controller.step(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                ControllerEffect::Propose(entry) => {
                    if let DeploymentEntry::Topology(entry) = &entry {
                        self.proposals.push(entry.clone());
                    }
                    self.commit(&entry);
                }
                ControllerEffect::Lease(lease) => self.leases.push(lease),
                ControllerEffect::HandOver(order) => self.orders.push(order),
                _ => {}
            }
        }
    }

    /// Lets time pass in heartbeats of all nodes that are not quiet.
    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 50 {
            self.now = self.now.plus(TimeSpan::millis(50));
            self.step(ControllerInput::Quorum { sent: self.now });
            for node in (1..=3).filter(|node| !self.quiet.contains(node)).collect::<Vec<_>>() {
                let heartbeat = self.heartbeat(node);
                self.step(ControllerInput::Heartbeat(Box::new(heartbeat)));
            }
            self.step(ControllerInput::Tick);
        }
    }

    fn heartbeat(&mut self, node: u64) -> Heartbeat {
        self.seq += 1;
        let from = process(node, self.incarnations[node as usize]);
        let shard = self.topology.shards.get(&ONLY_SHARD).filter(|shard| shard.primary == from);
        let leading = shard.map(|shard| PrimaryReport {
            shard: ONLY_SHARD,
            epoch: shard.epoch,
            version: shard.version,
            offers: Vec::new(),
            lagging: self.lagging.clone(),
            surrender: self.surrender,
        });
        let stalled = self.stalled == Some(node);
        let position = ShardPosition { epoch: Epoch(1), offset: self.offsets[node as usize] };
        let (priority, writable) =
            (if self.readers.contains(&node) { 0 } else { 100 }, !self.unwritable.contains(&node));
        Heartbeat {
            seq: self.seq,
            sent: self.now,
            position: (!self.empty.contains(&node)).then_some(position),
            stalled_for: if stalled { TimeSpan::millis(60_000) } else { TimeSpan(0) },
            writable,
            epoch_start: leading.as_ref().map(|leading| (leading.epoch, position)),
            leading,
            verdict: self.verdicts.get(&node).copied().or((!writable).then_some(Verdict::DiskRefuses)),
            ..Heartbeat::new(from, Announcement { priority, ..announcement(node) })
        }
    }

    fn promotions(&self) -> Vec<(Process, FailoverCause)> {
        let promotion = |entry: &TopologyEntry| match entry {
            TopologyEntry::Change { change: ShardChange::Promote { candidate, cause, .. }, .. } => {
                Some((*candidate, *cause))
            }
            _ => None,
        };
        self.proposals.iter().filter_map(promotion).collect()
    }
}

#[test]
fn founders_are_announced_and_the_first_primary_is_named() {
    let fixture = ControllerFixture::new();
    assert_eq!(fixture.topology.members.len(), 3);
    assert_eq!(fixture.shard().primary, process(1, 1));
    assert_eq!(fixture.topology.slots.len(), 1);
    assert!(fixture.leases.iter().all(|lease| lease.to == process(1, 1)));
}

#[test]
fn a_silent_primary_is_replaced_after_its_lease_by_the_one_with_most() {
    let mut fixture = ControllerFixture::new();
    fixture.offsets = [0, 10, 10, 12];
    fixture.pass(200);
    fixture.quiet = vec![1];
    fixture.pass(450);
    assert!(fixture.promotions().is_empty());
    let granted = fixture.leases.last().unwrap();
    assert!(fixture.now < granted.sent.plus(granted.left).plus(TimeSpan::millis(100)));
    fixture.pass(100);
    let (candidate, cause) = fixture.promotions()[0];
    assert_eq!(candidate, process(3, 1));
    assert!(matches!(cause, FailoverCause::Silent(_)));
    assert_eq!(fixture.shard().epoch, Epoch(2));
}

/// Data of a dead primary may be on their way still when its lease is over: a successor without them would leave the others to copy
/// everything.
#[test]
fn nobody_is_chosen_while_data_still_arrive() {
    for settles in [true, false] {
        let mut fixture = ControllerFixture::new();
        fixture.pass(200);
        fixture.quiet = vec![1];
        fixture.offsets = [0, 10, 12, 10];
        for _ in 0..12 {
            fixture.offsets[3] += 1;
            fixture.pass(50);
        }
        assert!(fixture.promotions().is_empty());
        for _ in 0..4 {
            fixture.offsets[3] += u64::from(!settles);
            fixture.pass(50);
        }
        assert_eq!(fixture.promotions()[0].0, process(3, 1), "it is not waited for long");
    }
}

#[test]
fn nodes_that_may_not_lead_hand_their_data_to_one_that_may() {
    let mut fixture = ControllerFixture::new();
    fixture.readers = vec![2, 3];
    fixture.pass(100);
    fixture.quiet = vec![1];
    fixture.pass(3000);
    assert!(fixture.promotions().is_empty(), "there is nobody to hand them to");
    fixture.quiet.clear();
    (fixture.incarnations[1], fixture.offsets[1]) = (2, 0);
    fixture.pass(100);
    assert_eq!(fixture.promotions(), [(process(2, 1), FailoverCause::Restarted)]);
    // Of two that are there the one with most leads, whatever it may: else it would have to give its data up.
    let mut fixture = ControllerFixture::new();
    fixture.readers = vec![3];
    fixture.offsets = [0, 10, 10, 12];
    fixture.pass(200);
    fixture.quiet = vec![1];
    fixture.pass(600);
    assert_eq!(fixture.promotions()[0].0, process(3, 1));
}

#[test]
fn writes_wait_for_a_dead_replica_no_longer_than_for_a_dead_primary() {
    let mut fixture = ControllerFixture::new();
    fixture.quiet = vec![3];
    fixture.pass(450);
    assert_eq!(fixture.shard().in_sync.len(), 3);
    fixture.pass(100);
    assert_eq!(fixture.shard().in_sync.len(), 2);
}

#[test]
fn a_restarted_primary_is_replaced_at_once_and_a_restarted_set_recovers_the_best() {
    let mut fixture = ControllerFixture::new();
    fixture.incarnations[1] = 2;
    fixture.pass(50);
    assert_eq!(fixture.promotions()[0].1, FailoverCause::Restarted);
    let mut fixture = ControllerFixture::new();
    fixture.quiet = vec![1, 2, 3];
    fixture.pass(600);
    fixture.incarnations = [2; 4];
    fixture.offsets = [0, 5, 9, 7];
    fixture.quiet = vec![3];
    fixture.pass(2000);
    assert_eq!(fixture.shard().epoch, Epoch(1), "3 is in the set and may live");
    fixture.quiet.clear();
    fixture.pass(100);
    assert_eq!(
        (fixture.shard().primary, fixture.shard().cause),
        (process(2, 2), FailoverCause::AllRestarted)
    );
}

/// All were stopped one after the other, and the first to go has more on its disk than those who stayed.
#[test]
fn after_a_full_stop_the_fullest_copy_is_waited_for() {
    for comes_back in [true, false] {
        let mut fixture = ControllerFixture::new();
        fixture.quiet = vec![3];
        fixture.pass(1500);
        assert!(!fixture.shard().in_sync.contains_key(&NodeId(3)));
        fixture.quiet = vec![1, 2, 3];
        fixture.pass(600);
        fixture.incarnations = [2; 4];
        fixture.offsets = [0, 0, 0, 9];
        fixture.quiet = vec![3];
        fixture.pass(2000);
        assert_eq!(fixture.shard().epoch, Epoch(1), "3 may come back");
        if comes_back {
            fixture.quiet.clear();
            fixture.pass(100);
            assert_eq!(fixture.shard().primary, process(3, 2));
        } else {
            fixture.pass(60_000);
            assert_eq!(fixture.shard().epoch, Epoch(1), "silence says nothing about its disk");
            fixture.step(ControllerInput::Forget(NodeId(3)));
            fixture.pass(100);
            assert_eq!(fixture.shard().cause, FailoverCause::AllRestarted);
        }
    }
}

/// The only node that may lead has none of the data.
#[test]
fn after_a_full_stop_nodes_that_may_not_lead_hand_their_data_on() {
    let mut fixture = ControllerFixture::new();
    fixture.quiet = vec![3];
    fixture.pass(1500);
    fixture.quiet = vec![1, 2, 3];
    fixture.pass(600);
    (fixture.incarnations, fixture.offsets) = ([2; 4], [0, 5, 9, 0]);
    (fixture.readers, fixture.empty) = (vec![1, 2], vec![3]);
    fixture.quiet.clear();
    fixture.pass(300);
    assert_eq!(
        (fixture.shard().primary, fixture.shard().cause),
        (process(2, 2), FailoverCause::AllRestarted)
    );
}

#[test]
fn no_lease_without_a_quorum_and_none_for_an_old_epoch() {
    let mut fixture = ControllerFixture::new();
    fixture.leases.clear();
    fixture.now = fixture.now.plus(TimeSpan::millis(449));
    let heartbeat = fixture.heartbeat(1);
    fixture.step(ControllerInput::Heartbeat(Box::new(heartbeat)));
    assert_eq!(fixture.leases.len(), 1);
    assert!(fixture.leases[0].left <= TimeSpan::millis(1));
    fixture.now = fixture.now.plus(TimeSpan::millis(1));
    let mut heartbeat = fixture.heartbeat(1);
    fixture.step(ControllerInput::Heartbeat(Box::new(heartbeat.clone())));
    assert_eq!(fixture.leases.len(), 1);
    fixture.step(ControllerInput::Quorum { sent: fixture.now });
    heartbeat.seq += 1;
    heartbeat.leading.as_mut().unwrap().epoch = Epoch(0);
    fixture.step(ControllerInput::Heartbeat(Box::new(heartbeat)));
    assert_eq!(fixture.leases.len(), 1);
}

#[test]
fn a_hung_data_plane_is_failed_over_and_a_slow_script_is_not() {
    let mut fixture = ControllerFixture::new();
    fixture.stalled = Some(1);
    fixture.pass(1000);
    assert!(matches!(fixture.promotions()[0].1, FailoverCause::Stalled(_)));
    let mut fixture = ControllerFixture::new();
    fixture.controller.timing.stall_timeout = TimeSpan::millis(90_000);
    fixture.stalled = Some(1);
    fixture.pass(3000);
    assert!(fixture.promotions().is_empty());
}

#[test]
fn a_primary_that_hangs_before_it_learns_of_its_role_is_failed_over() {
    let mut fixture = ControllerFixture::new();
    fixture.stalled = Some(1);
    fixture.quiet.extend([1]);
    for _ in 0..20 {
        let heartbeat = Heartbeat { leading: None, ..fixture.heartbeat(1) };
        fixture.step(ControllerInput::Heartbeat(Box::new(heartbeat)));
        fixture.pass(50);
    }
    assert!(matches!(fixture.promotions()[0].1, FailoverCause::Stalled(_)));
}

#[test]
fn a_surrender_is_answered_at_once_with_the_named_successor() {
    let mut fixture = ControllerFixture::new();
    fixture.surrender = Some(PromotionRequest { to: process(3, 1), leaving: true });
    fixture.pass(50);
    assert_eq!(fixture.promotions()[0], (process(3, 1), FailoverCause::Planned));
    assert!(!fixture.shard().in_sync.contains_key(&NodeId(1)));
}

#[test]
fn a_leader_made_by_transfer_waits_one_lease() {
    let mut fixture = ControllerFixture::new();
    fixture.quiet = vec![1];
    fixture.pass(400);
    fixture.step(ControllerInput::Deposed);
    fixture.controller.granted.clear();
    fixture.step(ControllerInput::Elected { by_transfer: true });
    fixture.pass(400);
    assert!(fixture.promotions().is_empty());
    fixture.pass(100);
    assert_eq!(fixture.promotions().len(), 1);
}

#[test]
fn a_leader_made_by_transfer_waits_one_lease_before_it_trusts_a_surrender() {
    let mut fixture = ControllerFixture::new();
    fixture.step(ControllerInput::Deposed);
    fixture.controller.granted.clear();
    fixture.controller.me = process(2, 1);
    fixture.surrender = Some(PromotionRequest { to: process(3, 1), leaving: true });
    fixture.step(ControllerInput::Elected { by_transfer: true });
    fixture.pass(400);
    assert!(fixture.promotions().is_empty());
    fixture.pass(100);
    assert_eq!(fixture.promotions()[0], (process(3, 1), FailoverCause::Planned));
}

#[test]
fn lagging_and_silent_members_leave_down_to_the_minimum() {
    let mut fixture = ControllerFixture::new();
    fixture.lagging = vec![(process(2, 1), TimeSpan::millis(1100))];
    fixture.pass(50);
    assert_eq!(fixture.shard().in_sync.keys().map(|node| node.0).collect::<Vec<_>>(), [1, 3]);
    fixture.quiet = vec![3];
    fixture.pass(2000);
    assert_eq!(fixture.shard().in_sync.len(), 2);
    assert_eq!(fixture.shard().version, SetVersion(4));
}

#[test]
fn its_own_pause_is_nobodys_silence() {
    let mut fixture = ControllerFixture::new();
    fixture.now = fixture.now.plus(TimeSpan::millis(20_000));
    fixture.step(ControllerInput::Quorum { sent: fixture.now });
    fixture.step(ControllerInput::Tick);
    assert!(fixture.promotions().is_empty());
}

#[test]
fn a_node_whose_address_is_taken_is_forgotten() {
    let mut fixture = ControllerFixture::new();
    fixture.quiet = vec![3];
    let pass_with_newcomer = |fixture: &mut ControllerFixture| {
        for _ in 0..40 {
            fixture.pass(50);
            let storage = StorageReport {
                persistence: PersistenceKind::AppendOnly,
                is_ephemeral: false,
                holds: Some(HeldData::Nothing),
            };
            let heartbeat = Heartbeat {
                from: process(4, 1),
                announcement: announcement(3),
                storage: Some(storage),
                ..fixture.heartbeat(2)
            };
            fixture.step(ControllerInput::Heartbeat(Box::new(heartbeat)));
        }
    };
    pass_with_newcomer(&mut fixture);
    assert!(fixture.shard().replicas.contains(&NodeId(4)));
    assert!(fixture.topology.forgotten.is_empty(), "the new node has no copy yet");
    let (mandate, Shard { epoch, version, .. }) = (fixture.topology.mandate, fixture.shard().clone());
    let change = ShardChange::Grow { version, member: process(4, 1) };
    fixture.apply(&TopologyEntry::Change { mandate, shard: ONLY_SHARD, epoch, change });
    pass_with_newcomer(&mut fixture);
    assert!(fixture.topology.forgotten.contains(&NodeId(3)));
}

#[test]
fn a_primary_whose_disk_is_full_is_asked_to_hand_over_to_one_that_can_write() {
    let mut fixture = ControllerFixture::new();
    fixture.unwritable = vec![2];
    fixture.offsets = [0, 10, 12, 10];
    fixture.pass(50);
    fixture.unwritable = vec![1, 2];
    fixture.pass(100);
    let order = HandoverRequest { primary: process(1, 1), epoch: Epoch(1), to: Some(NodeId(3)) };
    assert_eq!(fixture.orders, [order], "once, and not to the one that has more and cannot write either");
    fixture.surrender = Some(PromotionRequest { to: process(3, 1), leaving: false });
    fixture.pass(50);
    assert_eq!(fixture.promotions()[0], (process(3, 1), FailoverCause::Unwritable));
    assert!(fixture.shard().in_sync.contains_key(&NodeId(1)), "it has everything, and may come back");
    let mut fixture = ControllerFixture::new();
    fixture.unwritable = vec![2, 3];
    fixture.pass(50);
    fixture.unwritable = vec![1, 2, 3];
    fixture.pass(3000);
    assert!(fixture.orders.is_empty() && fixture.promotions().is_empty(), "nobody could do better");
}

#[test]
fn a_handover_names_the_disk_although_no_write_of_a_client_has_failed_yet() {
    let mut fixture = ControllerFixture::new();
    fixture.verdicts.insert(1, Verdict::DiskRefuses);
    fixture.pass(100);
    fixture.surrender = Some(PromotionRequest { to: process(3, 1), leaving: false });
    fixture.pass(50);
    assert_eq!(fixture.promotions()[0], (process(3, 1), FailoverCause::Unwritable));
}

#[test]
fn writes_do_not_wait_long_for_a_member_whose_disk_is_full() {
    let mut fixture = ControllerFixture::new();
    fixture.lagging = vec![(process(2, 1), TimeSpan::millis(150))];
    fixture.pass(50);
    assert_eq!(fixture.shard().in_sync.len(), 3);
    fixture.unwritable = vec![2];
    fixture.pass(50);
    assert!(!fixture.shard().in_sync.contains_key(&NodeId(2)));
    fixture.unwritable = vec![3];
    fixture.lagging = vec![(process(3, 1), TimeSpan::millis(150))];
    fixture.pass(50);
    assert_eq!(fixture.shard().in_sync.len(), 2, "without it there are too few copies");
}

/// The primary is node 1. Each case has the verdicts of the three nodes, a node that is down, and the successor that is asked for.
#[test]
fn a_sick_primary_hands_over_only_if_that_can_be_agreed_and_does_no_harm() {
    use crate::fitness::Verdict::{CannotAccept, ClockWrong, DiskHangs, DiskRefuses, Fit, NoThreads};
    for (verdicts, down, successor) in [
        ([DiskHangs, Fit, Fit], None, Some(2)),
        ([DiskHangs, DiskHangs, Fit], None, None),
        ([DiskHangs, Fit, Fit], Some(3), None),
        ([DiskHangs, ClockWrong, ClockWrong], None, None),
        ([DiskRefuses, ClockWrong, DiskRefuses], None, Some(2)),
        ([DiskRefuses, CannotAccept, NoThreads], None, Some(3)),
        ([NoThreads, DiskRefuses, NoThreads], None, None),
    ] {
        let mut fixture = ControllerFixture::new();
        assert_eq!(fixture.shard().primary.node, NodeId(1));
        fixture.quiet.extend(down);
        // The replicas are sick first, because the primary's heartbeat arrives before theirs.
        fixture.verdicts = (1..).zip(verdicts).skip(1).collect();
        fixture.pass(50);
        fixture.verdicts.insert(1, verdicts[0]);
        fixture.pass(2800);
        assert_eq!(
            fixture.orders.first().and_then(|order| order.to),
            successor.map(NodeId),
            "{verdicts:?} {down:?}"
        );
    }
}
