//! Tests of one node with scripted inputs.

use super::*;
use crate::commit::CommitTracker;
use crate::entry::{ShardChange, TopologyEntry};
use crate::event::FailoverCause;
use crate::ids::Mandate;
use crate::message::{Heartbeat, Lease};
use crate::topology::{ControlFormat, MandateHolder, ONLY_SHARD};

fn process(node: u64, incarnation: u64) -> Process {
    Process { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

fn announcement(node: u64) -> Announcement {
    Announcement {
        clients: format!("c{node}:1"),
        peers: format!("p{node}:1"),
        zone: String::new(),
        priority: 100,
        witness: false,
    }
}

fn sender(node: u64, deployment: Option<u128>) -> MessageSender {
    MessageSender { node: NodeId(node), address: format!("p{node}:1"), deployment }
}

/// Node 1, and the topology of a deployment of three that it leads.
struct NodeFixture {
    node: HaNode,
    topology: Topology,
    now: Time,
    status: LocalStatus,
    tracker: CommitTracker,
}

impl NodeFixture {
    fn new(initialised: bool) -> NodeFixture {
        let setup = NodeSetup {
            me: process(1, 1),
            announcement: announcement(1),
            timing: Timing::default(),
            expect: 3,
            shards: 1,
            joins: false,
            promised: (0, None),
            initialised,
            asked: 7,
            rules: SafetyRules::default(),
        };
        let now = Time(1_000_000);
        let status = LocalStatus {
            writable: true,
            priority: 100,
            initialised,
            deployment: initialised.then_some(9),
            leader_heard: initialised.then_some(TimeSpan(0)),
            backlog_max: 32 << 20,
            ..LocalStatus::default()
        };
        let mut fixture = NodeFixture {
            node: HaNode::new(now, setup),
            topology: Topology { format: ControlFormat::NEWEST, ..Topology::default() },
            now,
            status,
            tracker: CommitTracker::default(),
        };
        fixture.tell(NodeInput::Addresses((1..=3).map(|node| format!("p{node}:1")).collect()));
        fixture
    }

    /// All in sync. The data plane has not done anything yet.
    fn leading() -> NodeFixture {
        let mut fixture = NodeFixture::new(true);
        fixture.tick(0);
        let mut entries =
            vec![TopologyEntry::Mandate { holder: MandateHolder { process: process(2, 1), tenure: 1 } }];
        let announce =
            |node| TopologyEntry::Announce { process: process(node, 1), announcement: announcement(node) };
        entries.extend((1..=3).map(announce));
        entries.push(TopologyEntry::CreateShard {
            mandate: Mandate(1),
            shard: ONLY_SHARD,
            primary: process(1, 1),
            replicas: (1..=3).map(NodeId).collect(),
            slots: Vec::new(),
        });
        for entry in &entries {
            fixture.topology.apply(entry, SafetyRules::default()).unwrap();
        }
        for node in 2..=3 {
            let version = fixture.topology.shards[&ONLY_SHARD].version;
            fixture.change(ShardChange::Grow { version, member: process(node, 1) });
        }
        fixture
    }

    /// Like `leading`, with a lease and a ready data plane.
    fn serving() -> NodeFixture {
        let mut fixture = NodeFixture::leading();
        let number = order(&fixture.apply());
        fixture.lease();
        fixture.news(number, 0, 10, &[(2, 10), (3, 10)]);
        assert!(fixture.node.is_serving());
        fixture
    }

    fn change(&mut self, change: ShardChange) {
        let epoch = self.topology.shards[&ONLY_SHARD].epoch;
        let entry = TopologyEntry::Change { mandate: Mandate(1), shard: ONLY_SHARD, epoch, change };
        self.topology.apply(&entry, SafetyRules::default()).unwrap();
    }

    fn tell(&mut self, input: NodeInput) -> Vec<NodeEffect> {
        let mut effects = Vec::new();
        self.node.step(self.now, input, &mut effects);
        for effect in &effects {
            if let NodeEffect::SetCommitRule(rule) = effect {
                self.tracker.set_rule(rule.clone());
            }
        }
        effects
    }

    fn tick(&mut self, millis: u64) -> Vec<NodeEffect> {
        self.now = self.now.plus(TimeSpan::millis(millis));
        self.tell(NodeInput::Tick(self.status.clone()))
    }

    fn apply(&mut self) -> Vec<NodeEffect> {
        self.tell(NodeInput::Applied(Arc::new(self.topology.clone().into())))
    }

    fn lease(&mut self) -> Vec<NodeEffect> {
        let epoch = self.topology.shards[&ONLY_SHARD].epoch;
        let (to, sent, left) = (self.node.me(), self.now, TimeSpan::millis(400));
        let lease = Lease { to, shard: ONLY_SHARD, epoch, sent, left };
        self.tell(NodeInput::Message(sender(2, Some(9)), ControlMessage::Lease(lease)))
    }

    fn news(&mut self, done: u64, drained: u64, end: u64, acks: &[(u64, u64)]) -> Vec<NodeEffect> {
        acks.iter().for_each(|(node, offset)| self.tracker.acknowledge(process(*node, 1), Epoch(1), *offset));
        self.released(end);
        let position = Some(ShardPosition { epoch: Epoch(1), offset: end });
        self.tell(NodeInput::DataReport(DataReport {
            epoch_start: None,
            memory_limit: None,
            done,
            drained,
            resync: None,
            position,
            shard: None,
            writer: crate::stored_copy::DataWriter::Own,
            stored: None,
            progress: self.tracker.progress().clone(),
            receiving: Vec::new(),
            slow: Vec::new(),
        }))
    }

    /// Returns the offset up to which the data threads release a log that ends at `end`.
    fn released(&mut self, end: u64) -> Option<u64> {
        self.tracker.advance(self.now, end)
    }

    fn request(&mut self, request: OperatorRequest) -> (Result<(), &'static str>, Vec<NodeEffect>) {
        let mut effects = Vec::new();
        (self.node.request(self.now, request, &mut effects), effects)
    }
}

/// The number of the last order.
fn order(effects: &[NodeEffect]) -> u64 {
    let number =
        |effect: &NodeEffect| if let NodeEffect::Order(number, _) = effect { Some(*number) } else { None };
    effects.iter().rev().find_map(number).expect("an order")
}

fn index_of(effects: &[NodeEffect], is_it: impl Fn(&NodeEffect) -> bool) -> usize {
    effects.iter().position(is_it).unwrap_or_else(|| panic!("not among {effects:?}"))
}

#[test]
fn it_serves_once_the_data_plane_leads() {
    let mut fixture = NodeFixture::leading();
    let effects = fixture.apply();
    let number = order(&effects);
    assert!(number > 7, "numbers go on where the last node of the process stopped");
    assert!(effects.contains(&NodeEffect::HoldReplies(true)));
    let serves = fixture.lease().iter().any(|effect| matches!(effect, NodeEffect::Serve(_)));
    fixture.news(0, 0, 10, &[(2, 10), (3, 8)]);
    assert!(!serves && fixture.released(10).is_none(), "not before the data plane is there");
    let effects = fixture.news(number, 0, 10, &[(2, 10), (3, 8)]);
    index_of(&effects, |effect| matches!(effect, NodeEffect::Serve(_)));
    assert_eq!(fixture.released(10), Some(8));
}

#[test]
fn what_a_former_node_of_the_process_held_is_let_go() {
    let effects = NodeFixture::new(true).tick(0);
    assert!(
        effects.contains(&NodeEffect::HoldReplies(false))
            && effects.contains(&NodeEffect::SetCommitRule(CommitRule::default()))
    );
}

#[test]
fn nothing_is_released_once_the_lease_is_over() {
    let mut fixture = NodeFixture::serving();
    fixture.now = fixture.now.plus(TimeSpan::millis(400));
    let effects = fixture.news(0, 0, 20, &[(2, 20), (3, 20)]);
    assert!(effects.contains(&NodeEffect::ExpireLease), "noticed with whatever comes first: {effects:?}");
    assert_eq!(fixture.released(20), None);
    fixture.lease();
    assert_eq!(fixture.released(20), Some(20));
}

#[test]
fn a_successor_is_heard_of_before_the_lease_ends() {
    let mut fixture = NodeFixture::serving();
    fixture.news(0, 0, 20, &[]);
    let cause = FailoverCause::Blocked(TimeSpan::millis(1));
    fixture.change(ShardChange::Promote { candidate: process(2, 1), old_leaves: true, cause });
    let effects = fixture.apply();
    let fence = index_of(&effects, |effect| *effect == NodeEffect::Fence);
    assert!(
        fence < index_of(&effects, |effect| *effect == NodeEffect::HoldReplies(false)),
        "else a reply slips through"
    );
    assert!(!effects.iter().any(|effect| matches!(effect, NodeEffect::Serve(_))));
    assert_eq!(fixture.released(20), None);
}

#[test]
fn a_handover_begins_when_no_write_is_running() {
    let mut fixture = NodeFixture::serving();
    let (outcome, effects) = fixture.request(OperatorRequest::FailOver { to: None, leaving: false });
    assert_eq!(outcome, Ok(()));
    let [NodeEffect::AdmitWrites(WriteAdmission::Held), NodeEffect::Drain(number)] = effects[..] else {
        panic!("{effects:?}");
    };
    // A write that was running has ended meanwhile.
    let effects = fixture.news(0, number, 11, &[(2, 10), (3, 10)]);
    assert!(
        !effects.iter().any(|effect| matches!(effect, NodeEffect::AdmitWrites(_) | NodeEffect::Fence)),
        "{effects:?}"
    );
    let effects = fixture.news(0, number, 11, &[(2, 11), (3, 11)]);
    let heartbeat = |effect: &NodeEffect| matches!(effect, NodeEffect::Send(_, ControlMessage::Heartbeat(_)));
    let fence = index_of(&effects, |effect| *effect == NodeEffect::Fence);
    assert_eq!(fixture.tracker.progress().committed, Some(11), "the last writers are told");
    assert!(fence < index_of(&effects, heartbeat));
}

#[test]
fn a_drain_that_does_not_end_is_given_up() {
    let mut fixture = NodeFixture::serving();
    fixture.request(OperatorRequest::FailOver { to: None, leaving: false }).0.unwrap();
    for _ in 0..8 {
        fixture.tick(300);
        fixture.lease();
    }
    let (outcome, effects) = fixture.request(OperatorRequest::FailOver { to: None, leaving: false });
    assert_eq!(outcome, Ok(()));
    assert!(effects.iter().any(|effect| matches!(effect, NodeEffect::Drain(_))), "it can be asked for again");
}

/// A heartbeat of another node, with the offset that it holds.
fn says(fixture: &mut NodeFixture, node: u64, incarnation: u64, offset: u64) {
    let heartbeat = Heartbeat {
        seq: fixture.now.0,
        sent: fixture.now,
        position: Some(ShardPosition { epoch: Epoch(1), offset }),
        ..Heartbeat::new(process(node, incarnation), announcement(node))
    };
    fixture.tell(NodeInput::Message(sender(node, Some(9)), ControlMessage::Heartbeat(Box::new(heartbeat))));
}

fn kept(effects: &[NodeEffect]) -> Option<Option<u64>> {
    effects
        .iter()
        .rev()
        .find_map(|effect| if let NodeEffect::RetainBacklog(from) = effect { Some(*from) } else { None })
}

#[test]
fn a_node_keeps_what_others_may_lack_whoever_leads_next() {
    const MEGABYTE: u64 = 1 << 20;
    let mut fixture = NodeFixture::serving();
    fixture.news(0, 0, 900 * MEGABYTE, &[]);
    says(&mut fixture, 2, 1, 7);
    says(&mut fixture, 3, 1, 800 * MEGABYTE);
    assert_eq!(kept(&fixture.tick(12)), Some(Some(7)), "however much that is: it is in the set");
    says(&mut fixture, 2, 1, 899 * MEGABYTE);
    assert_eq!(kept(&fixture.tick(12)), Some(Some(800 * MEGABYTE)));
    assert_eq!(kept(&fixture.tick(12)), None, "nothing has changed");
    // Outside of the set it may lack as much as the budget, also while it is away. A crash may lose its last writes.
    says(&mut fixture, 3, 2, 800 * MEGABYTE);
    assert_eq!(kept(&fixture.tick(12)), Some(Some(883 * MEGABYTE)));
    says(&mut fixture, 3, 2, 890 * MEGABYTE);
    assert_eq!(kept(&fixture.tick(12)), Some(Some(874 * MEGABYTE)));
    assert_eq!(kept(&fixture.tick(300)), None);
}

#[test]
fn little_is_kept_for_a_node_in_sync_that_is_not_heard() {
    let mut fixture = NodeFixture::serving();
    fixture.news(0, 0, 900 << 20, &[]);
    says(&mut fixture, 2, 1, 7);
    assert_eq!(kept(&fixture.tick(12)), Some(Some(7)));
    assert_eq!(kept(&fixture.tick(500)), Some(Some(868 << 20)));
}

#[test]
fn who_may_not_lead_takes_no_writes_and_hands_over() {
    let mut fixture = NodeFixture::leading();
    fixture.status.priority = 0;
    fixture.tick(12);
    let number = order(&fixture.apply());
    assert!(fixture.lease().contains(&NodeEffect::AdmitWrites(WriteAdmission::Held)));
    let effects = fixture.news(number, 0, 10, &[(2, 10), (3, 10)]);
    index_of(&effects, |effect| matches!(effect, NodeEffect::Serve(_)));
    index_of(&fixture.tick(12), |effect| matches!(effect, NodeEffect::Drain(_)));
    // Whose setting was changed since takes writes as ever.
    fixture.status.priority = 100;
    for _ in 0..8 {
        fixture.tick(300);
        fixture.lease();
    }
    assert!(!fixture.node.agent().stands_in());
}

#[test]
fn what_makes_no_sense_is_refused() {
    let mut fixture = NodeFixture::new(true);
    let any = OperatorRequest::FailOver { to: None, leaving: false };
    assert_eq!(fixture.request(any).0, Err("there is no primary yet"));
    let mut fixture = NodeFixture::serving();
    let to = |node| OperatorRequest::FailOver { to: Some(NodeId(node)), leaving: false };
    assert_eq!(fixture.request(to(1)).0, Err("this node is the primary already"));
    assert_eq!(fixture.request(to(7)).0, Err("this node is not in sync"));
    assert_eq!(fixture.request(OperatorRequest::Forget(NodeId(7))).0, Err("unknown node"));
}

#[test]
fn strangers_are_heard_only_where_they_ask_to_be_let_in() {
    let mut fixture = NodeFixture::serving();
    fixture.tell(NodeInput::Standing(Standing { leader: Some(NodeId(2)), ..Standing::default() }));
    let forget = || ControlMessage::Forget(NodeId(3));
    assert_eq!(fixture.tell(NodeInput::Message(sender(4, None), forget())), []);
    assert_eq!(fixture.tell(NodeInput::Message(sender(4, Some(8)), forget())), []);
    let told = |message| vec![NodeEffect::Send(vec![NodeId(2)], message)];
    assert_eq!(fixture.tell(NodeInput::Message(sender(3, Some(9)), forget())), told(forget()));
    let join = || ControlMessage::Join(process(4, 1), "p4:1".into());
    let learn = NodeEffect::SetAddress(process(4, 1), "p4:1".into());
    let effects = fixture.tell(NodeInput::Message(sender(4, None), join()));
    assert_eq!(effects, [learn.clone(), told(join()).remove(0)]);
    assert_eq!(fixture.tell(NodeInput::Message(sender(3, Some(9)), join())), [learn], "not in a circle");
    fixture.topology.forgotten.insert(NodeId(4));
    fixture.apply();
    let forgotten = NodeEffect::SendToAddress("p4:1".into(), ControlMessage::Forgotten(NodeId(4), 9));
    assert_eq!(fixture.tell(NodeInput::Message(sender(4, None), join())), [forgotten]);
}

/// The other two voters are gone, and the operator declares them permanently lost.
#[test]
fn who_is_left_goes_on_under_another_name() {
    let mut fixture = NodeFixture::serving();
    assert_eq!(fixture.request(OperatorRequest::Refound(5)).0, Err("a majority of the nodes can be reached"));
    fixture.status.leader_heard = None;
    let heard = |fixture: &mut NodeFixture, node| {
        let heartbeat = Heartbeat {
            seq: 1,
            sent: fixture.now,
            position: None,
            ..Heartbeat::new(process(node, 1), announcement(node))
        };
        let message = ControlMessage::Heartbeat(Box::new(heartbeat));
        fixture.tell(NodeInput::Message(sender(node, Some(9)), message));
    };
    fixture.tick(1000);
    heard(&mut fixture, 3);
    // A learner that was added just before the majority was lost.
    heard(&mut fixture, 7);
    let (outcome, _) = fixture.request(OperatorRequest::Refound(5));
    assert_eq!(outcome, Ok(()));
    let refounded = ControlMessage::Refounded(5, announcement(1).peers);
    let effects = fixture.tick(20);
    assert!(
        effects.contains(&NodeEffect::Send(vec![NodeId(3), NodeId(7)], refounded.clone())),
        "{effects:?}"
    );
    // It has gone ahead.
    let effects = fixture.tick(600);
    let left = [(NodeId(1), Incarnation(1)), (NodeId(3), Incarnation(1))].into();
    assert!(effects.contains(&NodeEffect::Refound(5, left)), "{effects:?}");
    // What the other one does with it.
    let effects = fixture.tell(NodeInput::Message(sender(3, Some(9)), refounded));
    assert_eq!(effects, [NodeEffect::Rejoin(5, announcement(1).peers)]);
}

#[test]
fn a_node_that_hears_its_leader_follows_a_refounding_only_if_it_is_no_member() {
    let mut fixture = NodeFixture::serving();
    let refounded = || NodeInput::Message(sender(3, Some(9)), ControlMessage::Refounded(5, "p3:1".into()));
    let rejoin = NodeEffect::Rejoin(5, "p3:1".into());
    assert!(!fixture.tell(refounded()).contains(&rejoin));
    let mut learner = NodeFixture::new(true);
    learner.tick(0);
    assert!(!learner.node.is_lonely() && learner.tell(refounded()).contains(&rejoin));
}

#[test]
fn hellos_are_counted_over_restarts_without_a_clock() {
    let hellos = |fixture: &mut NodeFixture| {
        let effects: Vec<NodeEffect> = (0..40).flat_map(|_| fixture.tick(12)).collect();
        let seq = |effect: &NodeEffect| {
            if let NodeEffect::SendHello(_, hello, _) = effect { Some(hello.seq) } else { None }
        };
        effects.iter().filter_map(seq).collect::<Vec<u64>>()
    };
    let mut fixture = NodeFixture::new(false);
    let first = hellos(&mut fixture);
    assert!(first.len() > 1 && first.is_sorted());
    let year_2100 = 4_102_444_800_000_000;
    assert!(first[0] > year_2100, "former versions counted microseconds");
    // Another process, which began at the same moment.
    let mut again = NodeFixture::new(false);
    again.node.agent = Agent::new(process(1, 2), announcement(1), Timing::default(), SafetyRules::default());
    assert!(hellos(&mut again)[0] > first[first.len() - 1]);
}

#[test]
fn what_a_node_says_and_hears_does_not_grow_with_the_cluster() {
    let mut fixture = NodeFixture::new(true);
    let mut entries =
        vec![TopologyEntry::Mandate { holder: MandateHolder { process: process(2, 1), tenure: 1 } }];
    for node in 1..=1000 {
        entries.push(TopologyEntry::Announce { process: process(node, 1), announcement: announcement(node) });
    }
    for shard in 0..500 {
        let first = 2 * shard + 1;
        entries.push(TopologyEntry::CreateShard {
            mandate: Mandate(1),
            shard: ShardId(shard),
            primary: process(first, 1),
            replicas: [NodeId(first), NodeId(first + 1)].into(),
            slots: Vec::new(),
        });
    }
    for entry in &entries {
        fixture.topology.apply(entry, SafetyRules::default()).unwrap();
    }
    let voters: BTreeSet<NodeId> = [3, 5, 7, 9, 11].map(NodeId).into();
    let learners = (1..=1000).map(NodeId).filter(|node| !voters.contains(node)).collect();
    fixture.tell(NodeInput::Standing(Standing {
        voters: voters.clone(),
        learners,
        leader: Some(NodeId(3)),
        ..Standing::default()
    }));
    fixture.apply();
    let effects = fixture.tick(100);
    let told: Vec<&Vec<NodeId>> = effects
        .iter()
        .filter_map(|effect| match effect {
            NodeEffect::Send(nodes, ControlMessage::Heartbeat(_)) => Some(nodes),
            _ => None,
        })
        .collect();
    assert_eq!(*told[0], [2, 3].map(NodeId), "its replica, and the Raft leader");
    let (_, told) = fixture.node.listeners();
    assert!(told.is_empty(), "only the Raft leader tells the others who is silent");
    // Who is there it hears from the controller, in one message.
    let silent = ControlMessage::Silent(vec![NodeId(2), NodeId(500)]);
    fixture.tell(NodeInput::Message(sender(3, Some(9)), silent));
    let heard = |node| fixture.node.heard().contains_key(&NodeId(node));
    assert!(heard(499) && heard(1000) && !heard(500) && !heard(2));
}

impl NodeFixture {
    /// Lets 100 ms pass, in which these nodes send a heartbeat.
    fn hear(&mut self, nodes: &[u64]) -> Vec<NodeEffect> {
        self.now = self.now.plus(TimeSpan::millis(100));
        let mut effects = self.lease();
        for &node in nodes {
            let heartbeat = Heartbeat {
                seq: self.now.0,
                sent: self.now,
                position: Some(ShardPosition { epoch: Epoch(1), offset: 10 }),
                ..Heartbeat::new(process(node, 1), announcement(node))
            };
            effects.extend(self.tell(NodeInput::Message(
                sender(node, Some(9)),
                ControlMessage::Heartbeat(Box::new(heartbeat)),
            )));
        }
        [effects, self.tick(0)].concat()
    }
}

#[test]
fn a_write_or_a_silent_member_ends_idleness() {
    let idle = || {
        let mut fixture = NodeFixture::serving();
        for _ in 0..5 {
            index_of(&fixture.hear(&[2, 3]), |effect| {
                matches!(effect, NodeEffect::Send(_, ControlMessage::Heartbeat(_)))
            });
        }
        assert!(fixture.node.is_idle());
        fixture
    };
    let mut fixture = idle();
    fixture.news(0, 0, 11, &[]);
    assert!(!fixture.node.is_idle());
    let mut fixture = idle();
    (0..2).for_each(|_| drop(fixture.hear(&[2])));
    assert!(!fixture.node.is_idle());
}

#[test]
fn until_the_switch_a_node_takes_no_office_and_no_lease() {
    let is_proposal = |effect: &NodeEffect| matches!(effect, NodeEffect::Propose(_));
    for (format, leads) in [(1, false), (1, true), (2, true), (3, false), (3, true)] {
        let mut fixture = NodeFixture::leading();
        fixture.topology.format = ControlFormat(format);
        let number = order(&fixture.apply());
        let (leader, voters) = (Some(NodeId(if leads { 1 } else { 2 })), (1..=3).map(NodeId).collect());
        let mut effects =
            fixture.tell(NodeInput::Standing(Standing { leader, leads, voters, ..Standing::default() }));
        fixture.news(number, 0, 10, &[(2, 10), (3, 10)]);
        // The third member stays away.
        (0..30).for_each(|_| effects.extend(fixture.hear(&[2])));
        assert!(effects.iter().filter(|effect| **effect == NodeEffect::SwitchFormat).count() > 1);
        assert!(!effects.iter().any(is_proposal) && !fixture.node.is_serving());
        fixture.topology.format = ControlFormat::NEWEST;
        let effects = [fixture.apply(), fixture.hear(&[2])].concat();
        assert!(fixture.node.is_serving() && !effects.contains(&NodeEffect::SwitchFormat));
        assert_eq!(effects.iter().any(is_proposal), leads);
    }
}

#[test]
fn the_majority_is_lost_when_neither_the_leader_nor_this_node_hears_it() {
    let mut fixture = NodeFixture::serving();
    let voters = (1..=5).map(NodeId).collect();
    fixture.tell(NodeInput::Standing(Standing { leader: Some(NodeId(2)), voters, ..Standing::default() }));
    (0..10).for_each(|_| drop(fixture.hear(&[2])));
    assert!(!fixture.node.is_lonely(), "the leader may hear the others");
    fixture
        .tell(NodeInput::Message(sender(2, Some(9)), ControlMessage::Silent((3..=5).map(NodeId).collect())));
    assert!(fixture.node.is_lonely());
    fixture.hear(&[2, 3]);
    assert!(!fixture.node.is_lonely());
}

#[test]
fn a_node_that_hears_a_majority_waits_for_a_second_election() {
    let (majority, minority) = (&[2, 3][..], &[2][..]);
    for (leader, heard, leases, is_cut_off) in [
        (None, majority, 3, false),
        (None, majority, 5, true),
        (None, minority, 3, true),
        (Some(NodeId(4)), majority, 3, true),
    ] {
        let mut fixture = NodeFixture::serving();
        let voters = (1..=5).map(NodeId).collect();
        fixture.tell(NodeInput::Standing(Standing { leader, voters, ..Standing::default() }));
        fixture.status.leader_heard = Some(Timing::default().lease.times(leases));
        (0..50).for_each(|_| drop(fixture.hear(heard)));
        assert_eq!(fixture.node.is_lonely(), is_cut_off, "{leader:?}, {heard:?}, {leases} leases");
        let elected = Standing { leader: Some(NodeId(4)), ..fixture.node.standing().clone() };
        fixture.tell(NodeInput::Standing(elected));
        assert_eq!(fixture.node.is_lonely(), is_cut_off, "the end of an election cuts nobody off");
    }
}
