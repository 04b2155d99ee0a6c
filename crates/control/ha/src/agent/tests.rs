//! Tests of one agent with scripted inputs.

use super::*;
use crate::commit::CommitTracker;
use crate::entry::{ShardChange, TopologyEntry};
use crate::event::{FailoverCause, LeaveReason};
use crate::ids::Mandate;
use crate::topology::{ACKS, MIN_REPLICAS, MandateHolder, ONLY_SHARD};

fn process(node: u64, incarnation: u64) -> Process {
    Process { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

fn announcement() -> Announcement {
    Announcement {
        clients: "c".into(),
        peers: "p".into(),
        zone: String::new(),
        priority: 100,
        witness: false,
    }
}

/// Node 1's agent in a deployment of three, the topology, and the data threads' commit offset.
struct AgentFixture {
    agent: Agent,
    tracker: CommitTracker,
    /// The end of the log, and the offset up to which replies are released.
    end: u64,
    released: Option<u64>,
    topology: Topology,
    now: Time,
}

impl AgentFixture {
    fn new() -> AgentFixture {
        let mut topology = Topology::default();
        let holder = MandateHolder { process: process(2, 1), tenure: 1 };
        let mut entries = vec![TopologyEntry::Mandate { holder }];
        entries.extend(
            (1..=3).map(|node| TopologyEntry::Announce {
                process: process(node, 1),
                announcement: announcement(),
            }),
        );
        entries.push(TopologyEntry::CreateShard {
            mandate: Mandate(1),
            shard: ONLY_SHARD,
            primary: process(1, 1),
            replicas: (1..=3).map(NodeId).collect(),
            slots: Vec::new(),
        });
        for entry in &entries {
            topology.apply(entry, SafetyRules::default()).unwrap();
        }
        let agent = Agent::new(process(1, 1), announcement(), Timing::default(), SafetyRules::default());
        AgentFixture {
            agent,
            tracker: CommitTracker::default(),
            end: 0,
            released: None,
            topology,
            now: Time(1_000_000),
        }
    }

    /// All in sync, node 1 leads with a lease.
    fn leading() -> AgentFixture {
        let mut fixture = AgentFixture::new();
        for node in 2..=3 {
            let version = fixture.topology.shards[&ONLY_SHARD].version;
            fixture.change(ShardChange::Grow { version, member: process(node, 1) });
        }
        fixture.tell();
        fixture.lease();
        fixture
    }

    fn change(&mut self, change: ShardChange) {
        let epoch = self.topology.shards[&ONLY_SHARD].epoch;
        let entry = TopologyEntry::Change { mandate: Mandate(1), shard: ONLY_SHARD, epoch, change };
        self.topology.apply(&entry, SafetyRules::default()).unwrap();
    }

    fn step(&mut self, input: AgentInput) -> Vec<AgentEffect> {
        let mut effects = Vec::new();
        self.agent.step(self.now, input, &mut effects);
        self.tracker.set_rule(self.agent.commit_rule(self.now));
        self.advance();
        self.agent.step(self.now, AgentInput::Progress(self.tracker.progress().clone()), &mut effects);
        effects
    }

    fn advance(&mut self) {
        self.released = self.released.max(self.tracker.advance(self.now, self.end));
    }

    fn tell(&mut self) -> Vec<AgentEffect> {
        self.step(AgentInput::Topology(Arc::new(self.topology.clone())))
    }

    fn after(&mut self, millis: u64) -> Vec<AgentEffect> {
        self.now = self.now.plus(TimeSpan::millis(millis));
        self.step(AgentInput::Tick)
    }

    fn lease(&mut self) -> Vec<AgentEffect> {
        let epoch = self.topology.shards[&ONLY_SHARD].epoch;
        let (shard, sent) = (ONLY_SHARD, self.now);
        self.step(AgentInput::Lease(Lease {
            to: self.agent.me(),
            shard,
            epoch,
            sent,
            left: TimeSpan::millis(400),
        }))
    }

    fn set(&mut self, name: &str, value: &str) {
        let entry = TopologyEntry::Set { name: name.into(), value: Some(value.into()) };
        self.topology.apply(&entry, SafetyRules::default()).unwrap();
    }

    fn holds(&mut self, offset: u64) -> Vec<AgentEffect> {
        self.end = offset;
        self.step(AgentInput::Position(Some(ShardPosition { epoch: Epoch(1), offset })))
    }

    fn acked(&mut self, node: u64, offset: u64) -> Vec<AgentEffect> {
        let epoch = self.topology.shards[&ONLY_SHARD].epoch;
        self.tracker.acknowledge(process(node, 1), epoch, offset);
        self.step(AgentInput::Tick)
    }
}

fn heartbeat(effects: &[AgentEffect]) -> Option<&Heartbeat> {
    effects.iter().rev().find_map(|effect| match effect {
        AgentEffect::Heartbeat(heartbeat) => Some(&**heartbeat),
        _ => None,
    })
}

#[test]
fn it_acknowledges_only_with_a_lease_and_when_all_in_sync_have_it() {
    let mut fixture = AgentFixture::new();
    for node in 2..=3 {
        let version = fixture.topology.shards[&ONLY_SHARD].version;
        fixture.change(ShardChange::Grow { version, member: process(node, 1) });
    }
    let effects = fixture.tell();
    assert_eq!(effects[0], AgentEffect::Lead { shard: ONLY_SHARD, epoch: Epoch(1) });
    assert!(heartbeat(&effects).is_some_and(|heartbeat| heartbeat.leading.is_some()));
    fixture.holds(10);
    fixture.acked(2, 10);
    fixture.acked(3, 8);
    assert_eq!(fixture.released, None, "no lease yet");
    let effects = fixture.lease();
    assert!(matches!(effects[0], AgentEffect::Serve { until, .. } if until == Time(1_396_000)));
    assert_eq!(fixture.released, Some(8));
    assert!(effects.contains(&AgentEffect::AdmitWrites(WriteAdmission::Allowed)));
    fixture.acked(3, 10);
    assert_eq!(fixture.released, Some(10));
}

#[test]
fn what_was_executed_waits_for_the_next_lease_and_not_for_ever() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    fixture.acked(2, 10);
    fixture.acked(3, 10);
    assert!(!fixture.after(390).contains(&AgentEffect::ExpireLease));
    assert!(fixture.after(10).contains(&AgentEffect::ExpireLease));
    fixture.holds(20);
    fixture.acked(2, 20);
    fixture.acked(3, 20);
    assert_eq!(fixture.released, Some(10), "nothing is released without a lease");
    assert!(
        !fixture.after(900).contains(&AgentEffect::Fence),
        "others may choose another controller meanwhile"
    );
    let effects = fixture.lease();
    assert!(effects.iter().any(|effect| matches!(effect, AgentEffect::Serve { .. })));
    assert!(!effects.contains(&AgentEffect::Fence), "{effects:?}");
    assert_eq!(fixture.released, Some(20));
    fixture.after(500);
    assert!(fixture.after(1000).contains(&AgentEffect::Fence));
    assert!(!fixture.after(1000).contains(&AgentEffect::Fence), "once");
    let stranger = Lease {
        to: process(1, 0),
        shard: ONLY_SHARD,
        epoch: Epoch(1),
        sent: fixture.now,
        left: TimeSpan::millis(400),
    };
    fixture.after(500);
    assert!(
        !fixture
            .step(AgentInput::Lease(stranger))
            .iter()
            .any(|effect| matches!(effect, AgentEffect::Serve { .. }))
    );
}

/// A machine that was suspended finds that much time has passed.
#[test]
fn a_lease_that_ended_long_ago_fences_at_once() {
    let mut fixture = AgentFixture::leading();
    assert!(fixture.after(60_000).contains(&AgentEffect::Fence));
}

#[test]
fn who_is_deposed_while_it_waits_for_a_lease_tells_nothing() {
    let mut fixture = AgentFixture::leading();
    fixture.after(400);
    let cause = FailoverCause::Silent(TimeSpan::millis(400));
    fixture.change(ShardChange::Promote { candidate: process(2, 1), old_leaves: false, cause });
    assert_eq!(fixture.tell()[0], AgentEffect::Fence);
}

#[test]
fn a_new_process_is_nobody_whatever_the_facts_say_of_the_old_one() {
    let mut fixture = AgentFixture::new();
    fixture.agent = Agent::new(process(1, 2), announcement(), Timing::default(), SafetyRules::default());
    let effects = fixture.tell();
    assert!(
        !effects.iter().any(|effect| matches!(effect, AgentEffect::Lead { .. } | AgentEffect::Follow { .. }))
    );
    assert_eq!(fixture.agent.leads(), None);
}

/// The commit offset had stopped at the replica, which makes it look complete.
#[test]
fn a_silent_replica_that_has_left_the_set_is_not_offered_again() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(20);
    fixture.acked(2, 20);
    fixture.acked(3, 10);
    fixture.after(200);
    let shard = fixture.topology.shards.get_mut(&ONLY_SHARD).unwrap();
    shard.in_sync.remove(&NodeId(3));
    shard.version = shard.version.next();
    fixture.tell();
    assert_eq!(fixture.released, Some(20));
    let effects = [(); 3].map(|()| fixture.after(50)).concat();
    assert_eq!(heartbeat(&effects).unwrap().leading.as_ref().unwrap().offers, []);
}

/// The data threads commit more while the agent still has their last report.
#[test]
fn a_follower_is_not_offered_by_a_report_from_before_it_was_required() {
    let mut fixture = AgentFixture::new();
    fixture.set(MIN_REPLICAS, "0");
    fixture.tell();
    fixture.lease();
    fixture.holds(10);
    fixture.tracker.acknowledge(process(2, 1), Epoch(1), 10);
    let outdated = fixture.tracker.progress().clone();
    fixture.end = 20;
    fixture.advance();
    let mut effects = Vec::new();
    for _ in 0..2 {
        fixture.now = fixture.now.plus(TimeSpan::millis(50));
        fixture.agent.step(fixture.now, AgentInput::Progress(outdated.clone()), &mut effects);
    }
    assert_eq!(heartbeat(&effects).unwrap().leading.as_ref().unwrap().offers, []);
    fixture.holds(20);
    fixture.acked(2, 20);
    assert_eq!(heartbeat(&fixture.after(50)).unwrap().leading.as_ref().unwrap().offers, [process(2, 1)]);
}

#[test]
fn with_too_few_copies_writes_wait_and_are_refused_if_none_come() {
    let mut fixture = AgentFixture::new();
    fixture.tell();
    fixture.holds(10);
    let effects = fixture.lease();
    assert!(effects.contains(&AgentEffect::AdmitWrites(WriteAdmission::Held)));
    let later = (0..4).flat_map(|_| [fixture.after(300), fixture.lease()]).flatten().collect::<Vec<_>>();
    assert!(later.contains(&AgentEffect::AdmitWrites(WriteAdmission::Refused)), "{later:?}");
    assert_eq!(fixture.released, None);
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.change(ShardChange::Grow { version, member: process(2, 1) });
    assert!(fixture.tell().contains(&AgentEffect::AdmitWrites(WriteAdmission::Allowed)));
}

#[test]
fn an_offered_follower_is_waited_for_at_once() {
    let mut fixture = AgentFixture::new();
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.change(ShardChange::Grow { version, member: process(2, 1) });
    fixture.tell();
    fixture.lease();
    fixture.holds(10);
    fixture.acked(2, 10);
    fixture.acked(3, 10);
    fixture.after(0);
    let effects = fixture.after(60);
    let leading = heartbeat(&effects).unwrap().leading.clone().unwrap();
    assert_eq!(leading.offers, [process(3, 1)]);
    fixture.holds(20);
    fixture.acked(2, 20);
    assert_eq!(fixture.released, Some(10), "the offer counts");
    // Another change of the set settles it.
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.topology.shards.get_mut(&ONLY_SHARD).unwrap().version = version.next();
    fixture.tell();
    assert_eq!(fixture.released, Some(20));
}

/// Under constant writes and some delay, the follower never has the last write.
#[test]
fn a_follower_that_keeps_up_is_offered_under_constant_writes() {
    let mut fixture = AgentFixture::new();
    fixture.set(MIN_REPLICAS, "0");
    fixture.tell();
    fixture.lease();
    fixture.holds(10);
    let mut offered = None;
    for write in 2..200 {
        fixture.now = fixture.now.plus(TimeSpan::millis(3));
        let effects =
            [fixture.lease(), fixture.holds(write * 10), fixture.acked(2, write * 10 - 10)].concat();
        let committed = fixture.released.unwrap();
        assert!(
            committed + 10 >= write * 10,
            "nobody waits for longer than it takes: {committed} of {write}0"
        );
        let leading = heartbeat(&effects).and_then(|heartbeat| heartbeat.leading.clone());
        if let Some(process) = leading.and_then(|leading| leading.offers.first().copied()) {
            assert!(committed < write * 10, "what it lacks is not committed");
            offered = offered.or(Some(process));
        }
    }
    assert_eq!(offered, Some(process(2, 1)));
}

/// The follower keeps up, then dies just as the primary starts waiting for it.
#[test]
fn a_follower_that_falls_silent_is_not_waited_for_long() {
    let mut fixture = AgentFixture::new();
    fixture.set(MIN_REPLICAS, "0");
    fixture.tell();
    fixture.lease();
    fixture.holds(10);
    fixture.holds(20);
    fixture.acked(2, 15);
    fixture.holds(30);
    assert_eq!(fixture.released, Some(20), "it is waited for");
    let effects = [(); 4].map(|()| fixture.after(50)).concat();
    assert_eq!(fixture.released, Some(30));
    assert!(heartbeat(&effects).unwrap().leading.as_ref().unwrap().offers.is_empty());
}

#[test]
fn acks_local_waits_for_nobody_and_commits_nothing_by_that() {
    let mut fixture = AgentFixture::leading();
    fixture.set(ACKS, "local");
    fixture.tell();
    assert!(fixture.agent.acknowledges_at_once());
    fixture.holds(30);
    assert_eq!(fixture.released, None, "what is read once it is off waits for the set");
    fixture.set(ACKS, "in-sync");
    fixture.tell();
    assert!(!fixture.agent.acknowledges_at_once());
    fixture.acked(2, 30);
    fixture.acked(3, 30);
    assert_eq!(fixture.released, Some(30));
}

#[test]
fn with_acks_local_a_handover_waits_for_the_successor_only() {
    let mut fixture = AgentFixture::leading();
    fixture.set(ACKS, "local");
    fixture.tell();
    fixture.holds(10);
    fixture.acked(2, 10);
    assert!(fixture.step(AgentInput::HandOver { to: None, leaving: false }).contains(&AgentEffect::Fence));
}

#[test]
fn a_handover_holds_drains_surrenders_and_follows() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    fixture.acked(2, 10);
    let effects = fixture.step(AgentInput::HandOver { to: None, leaving: false });
    assert!(effects.contains(&AgentEffect::AdmitWrites(WriteAdmission::Held)));
    assert!(!effects.contains(&AgentEffect::Fence), "3 has not acknowledged the last write");
    let effects = fixture.acked(3, 10);
    assert!(effects.contains(&AgentEffect::Fence));
    let surrender = heartbeat(&effects).unwrap().leading.as_ref().unwrap().surrender.unwrap();
    assert_eq!(surrender.to, process(2, 1));
    assert!(!fixture.lease().iter().any(|effect| matches!(effect, AgentEffect::Serve { .. })), "no way back");
    let candidate = process(2, 1);
    fixture.change(ShardChange::Promote { candidate, old_leaves: false, cause: FailoverCause::Planned });
    let follow = AgentEffect::Follow { shard: ONLY_SHARD, primary: candidate, epoch: Epoch(2) };
    assert!(fixture.tell().contains(&follow));
}

#[test]
fn a_handover_waits_for_the_successor_although_writes_wait_for_no_replica() {
    let mut fixture = AgentFixture::leading();
    fixture.set(ACKS, "local");
    fixture.tell();
    fixture.holds(10);
    fixture.acked(2, 9);
    assert!(!fixture.step(AgentInput::HandOver { to: None, leaving: false }).contains(&AgentEffect::Fence));
    assert!(fixture.acked(2, 10).contains(&AgentEffect::Fence));
}

#[test]
fn a_handover_is_given_up_when_its_successor_leaves_the_in_sync_set() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    fixture.acked(3, 10);
    let request = || AgentInput::HandOver { to: Some(NodeId(2)), leaving: false };
    let held = AgentEffect::AdmitWrites(WriteAdmission::Held);
    assert!(fixture.step(request()).contains(&held));
    let (version, member) = (fixture.topology.shards[&ONLY_SHARD].version, process(2, 1));
    fixture.change(ShardChange::Shrink { version, member, why: LeaveReason::Silent });
    let effects = [fixture.tell(), fixture.after(1)].concat();
    assert!(effects.contains(&AgentEffect::LogEvent(HaEvent::HandoverFailed)));
    assert!(!fixture.step(request()).contains(&held), "a repeated request holds no writes");
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.change(ShardChange::Grow { version, member });
    fixture.tell();
    assert!(fixture.step(request()).contains(&held));
}

#[test]
fn a_handover_that_nobody_answers_is_given_up() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    fixture.acked(2, 10);
    fixture.acked(3, 10);
    fixture.step(AgentInput::HandOver { to: None, leaving: false });
    let before = fixture.now;
    let effects = fixture.after(2100);
    assert!(effects.contains(&AgentEffect::LogEvent(HaEvent::HandoverFailed)));
    assert!(heartbeat(&effects).unwrap().leading.as_ref().unwrap().surrender.is_none());
    let stale = Lease {
        to: process(1, 1),
        shard: ONLY_SHARD,
        epoch: Epoch(1),
        sent: before,
        left: TimeSpan::millis(9000),
    };
    assert!(
        !fixture
            .step(AgentInput::Lease(stale))
            .iter()
            .any(|effect| matches!(effect, AgentEffect::Serve { .. }))
    );
    let effects = fixture.lease();
    assert!(effects.contains(&AgentEffect::AdmitWrites(WriteAdmission::Allowed)));
}

#[test]
fn data_is_thrown_away_only_under_a_new_incarnation_that_all_know() {
    let mut fixture = AgentFixture::leading();
    let candidate = process(2, 1);
    fixture.change(ShardChange::Promote { candidate, old_leaves: false, cause: FailoverCause::Planned });
    fixture.tell();
    let effects = fixture.step(AgentInput::ResyncNeeded);
    assert!(effects.contains(&AgentEffect::PersistIncarnation(Incarnation(2))));
    assert!(!effects.contains(&AgentEffect::Discard));
    assert!(!fixture.tell().contains(&AgentEffect::Discard));
    let announce = TopologyEntry::Announce { process: process(1, 2), announcement: announcement() };
    fixture.topology.apply(&announce, SafetyRules::default()).unwrap();
    assert!(fixture.tell().contains(&AgentEffect::Discard));
    assert!(!fixture.topology.shards[&ONLY_SHARD].in_sync.contains_key(&NodeId(1)));
}

#[test]
fn a_replica_that_leaves_is_in_no_set_and_keeps_its_data() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    let candidate = process(2, 1);
    fixture.change(ShardChange::Promote { candidate, old_leaves: false, cause: FailoverCause::Planned });
    fixture.tell();
    let effects = fixture.step(AgentInput::Leaving);
    assert!(effects.contains(&AgentEffect::PersistIncarnation(Incarnation(2))));
    assert_eq!(heartbeat(&effects).unwrap().from, process(1, 2));
    let announce = TopologyEntry::Announce { process: process(1, 2), announcement: announcement() };
    fixture.topology.apply(&announce, SafetyRules::default()).unwrap();
    assert!(!fixture.topology.shards[&ONLY_SHARD].in_sync.contains_key(&NodeId(1)));
    assert!(!fixture.tell().contains(&AgentEffect::Discard));
    assert!(heartbeat(&fixture.after(100)).unwrap().position.is_some());
}

#[test]
fn alone_it_commits_what_it_is_told_of_and_no_more() {
    let mut fixture = AgentFixture::new();
    fixture.set("min-replicas-to-write", "0");
    fixture.tell();
    fixture.lease();
    assert!(fixture.tracker.is_alone() && !fixture.agent.acknowledges_at_once());
    fixture.holds(10);
    assert_eq!(fixture.released, Some(10));
    // Who has that much is offered, and waited for from then on.
    fixture.acked(2, 10);
    fixture.after(100);
    assert!(!fixture.tracker.is_alone());
    fixture.holds(11);
    assert_eq!(fixture.released, Some(10));
    fixture.set(ACKS, "local");
    fixture.tell();
    assert!(fixture.agent.acknowledges_at_once());
}

#[test]
fn a_node_that_gets_another_shard_follows_as_a_new_process() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(7);
    let promote =
        ShardChange::Promote { candidate: process(2, 1), old_leaves: false, cause: FailoverCause::Planned };
    fixture.change(promote);
    fixture.tell();
    let me = fixture.agent.me();
    let create = TopologyEntry::CreateShard {
        mandate: Mandate(1),
        shard: ShardId(1),
        primary: process(9, 1),
        replicas: [NodeId(9)].into(),
        slots: Vec::new(),
    };
    for entry in [
        TopologyEntry::Announce { process: process(9, 1), announcement: announcement() },
        create,
        TopologyEntry::Resettle { process: me, shard: ShardId(1) },
    ] {
        fixture.topology.apply(&entry, SafetyRules::default()).unwrap();
    }
    let effects = fixture.tell();
    let life =
        effects.iter().position(|effect| *effect == AgentEffect::PersistIncarnation(me.incarnation.next()));
    let follow = effects.iter().position(|effect| matches!(effect, AgentEffect::Follow { .. }));
    assert!(life.is_some() && life < follow, "{effects:?}");
    assert!(!effects.contains(&AgentEffect::Discard), "the data stay until a full sync replaces them");
    // A shard that begins has no data to wait for.
    let me = fixture.agent.me();
    fixture
        .topology
        .apply(&TopologyEntry::Resettle { process: me, shard: ShardId(2) }, SafetyRules::default())
        .unwrap();
    let effects = fixture.tell();
    let empty = effects.iter().position(|effect| *effect == AgentEffect::Empty);
    let lead = effects.iter().position(|effect| matches!(effect, AgentEffect::Lead { .. }));
    assert!(empty.is_some() && empty < lead, "{effects:?}");
}

#[test]
fn who_receives_a_large_value_does_not_lag() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    fixture.acked(2, 10);
    fixture.acked(3, 10);
    fixture.holds(1000);
    let mut behind = Vec::new();
    for _ in 0..4 {
        for (node, epoch) in [(2, 1), (3, 0)] {
            fixture.step(AgentInput::Receives { from: process(node, 1), epoch: Epoch(epoch) });
        }
        let effects = fixture.after(100);
        let leading = heartbeat(&effects).and_then(|heartbeat| heartbeat.leading.as_ref());
        behind = leading.expect("it leads").lagging.clone();
    }
    // Node 2 has got more of it 100 ms ago; node 3 did so in another epoch.
    assert_eq!(behind, [(process(2, 1), TimeSpan::millis(100)), (process(3, 1), TimeSpan::millis(400))]);
}

#[test]
fn a_replica_that_lacks_writes_of_the_last_epoch_is_not_offered() {
    let mut fixture = AgentFixture::new();
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.change(ShardChange::Grow { version, member: process(2, 1) });
    let promote = |node| ShardChange::Promote {
        candidate: process(node, 1),
        old_leaves: false,
        cause: FailoverCause::Planned,
    };
    fixture.change(promote(2));
    fixture.tell();
    // The last tick saw 40. Then node 2 acknowledges writes up to 100 and hands over.
    fixture.holds(40);
    fixture.end = 100;
    fixture.change(promote(1));
    fixture.tell();
    fixture.lease();
    fixture.holds(110);
    fixture.acked(3, 50);
    fixture.acked(2, 110);
    let offers = |fixture: &mut AgentFixture| {
        let effects = [(); 2].map(|()| fixture.after(45)).concat();
        heartbeat(&effects).unwrap().leading.as_ref().unwrap().offers.clone()
    };
    assert_eq!(offers(&mut fixture), []);
    fixture.acked(3, 110);
    assert_eq!(offers(&mut fixture), [process(3, 1)]);
}

#[test]
fn a_replica_that_has_stopped_answering_holds_up_no_write_after_it_has_left_the_set() {
    let mut fixture = AgentFixture::leading();
    fixture.holds(10);
    [2, 3].into_iter().for_each(|node| drop(fixture.acked(node, 10)));
    fixture.holds(20);
    fixture.acked(2, 20);
    fixture.after(300);
    let version = fixture.topology.shards[&ONLY_SHARD].version;
    fixture.change(ShardChange::Shrink { version, member: process(3, 1), why: LeaveReason::Lagging });
    fixture.tell();
    fixture.lease();
    fixture.after(1);
    fixture.holds(30);
    fixture.acked(2, 30);
    assert_eq!(fixture.released, Some(30));
}
