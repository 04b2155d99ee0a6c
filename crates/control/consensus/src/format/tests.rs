//! Stored records of each format. Each `.hex` file comes from a release that wrote its format.

use super::v1::V1Record;
use super::*;
use redoubt_ha::automatic::{AutomaticStep, GiveUpReason};
use redoubt_ha::slot_move::SlotMove;
use redoubt_ha::topology::{Announcement, Departure, SearchDefinitions, Topology};
use redoubt_ha::{Epoch, Incarnation, LoginFact, Mandate, NodeId, Process, ShardId, ShardPosition, Time};

const PROCESS: Process = Process { node: NodeId(1), incarnation: Incarnation(2) };

fn witness() -> Announcement {
    Announcement { clients: "a:1".into(), peers: "a:2".into(), zone: "z".into(), priority: 0, witness: true }
}

fn entries() -> impl Iterator<Item = TopologyEntry> {
    let (mandate, replicas) = Default::default();
    let others = [
        TopologyEntry::Announce { process: PROCESS, announcement: witness() },
        TopologyEntry::Set { name: "cluster-shards".into(), value: Some("3".into()) },
        TopologyEntry::CreateShard {
            mandate,
            shard: ShardId(0),
            primary: PROCESS,
            replicas,
            slots: vec![(0, 300)],
        },
        TopologyEntry::User { name: "app".into(), rules: Some("on".into()) },
    ];
    let facts = [
        Fact::Nothing,
        Fact::AddKey(NodeId(1), [7; 32]),
        Fact::RemoveKey(NodeId(1), [8; 32]),
        Fact::SharedKey(Some("k".into())),
        Fact::Hostname(NodeId(1), Some("h".into())),
        Fact::Departure(NodeId(1), Some(Departure::Replaced)),
        Fact::SearchIndexes(SearchDefinitions { version: 4, calls: vec![1, 2] }),
        Fact::FollowRepeated(9),
    ];
    others.into_iter().chain(facts.map(TopologyEntry::Fact))
}

/// The entries that exist from format 3 on.
fn entries_of_format_3() -> impl Iterator<Item = TopologyEntry> {
    let plan = SlotMove { slots: (1, 2), from: (ShardId(0), Epoch(1)), to: (ShardId(1), Epoch(3)) };
    let steps = [
        AutomaticStep::Resettle(PROCESS, ShardId(4)),
        AutomaticStep::MoveSlots(plan, Default::default()),
        AutomaticStep::Forget(Mandate(5), PROCESS),
        AutomaticStep::GiveUp(Mandate(5), PROCESS, GiveUpReason::StoredBy(NodeId(6))),
    ];
    let facts =
        [Fact::Caches([NodeId(1)].into()), Fact::ReplacesNobody(NodeId(1)), Fact::ChosenPrimary(NodeId(1))];
    let steps = steps.map(|step| TopologyEntry::Automatic { step, copies: 2 });
    steps.into_iter().chain(facts.map(TopologyEntry::Fact)).chain([TopologyEntry::PinnedMove(plan)])
}

fn heartbeat(max_format: ControlFormat) -> Heartbeat {
    Heartbeat { seq: 5, sent: Time(6), max_format, ..Heartbeat::new(PROCESS, witness()) }
}

fn bytes_of(line: &str) -> Vec<u8> {
    Vec::from_iter((0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap()))
}

fn check<T: V1Record + DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T, line: Option<&str>) {
    assert_eq!(&v3::decode::<T>(&bytes_of(line.unwrap())).unwrap(), value);
}

/// Checks a message against its stored line, and that it is read as it is written.
fn check_message(message: &ControlMessage, line: Option<&str>) {
    assert_eq!(&decode_message(&bytes_of(line.unwrap())).unwrap(), message);
    assert_eq!(&decode_message(&encode_message(message).unwrap()).unwrap(), message);
}

#[test]
fn stored_records_of_formats_1_and_2_are_read() {
    for (format, file) in [(1, include_str!("v1.hex")), (2, include_str!("v2.hex"))] {
        let (format, mut lines) = (ControlFormat(format), file.lines());
        let mut topology = Topology { format, ..Topology::default() };
        for entry in entries() {
            check(&entry, lines.next());
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        assert_eq!((topology.settings.len(), topology.users.len()), (1, 1));
        check(&topology, lines.next());
        // Format 1 has no field for the newest format.
        let max_format = if format == ControlFormat::V1 { ControlFormat::NEWEST } else { format };
        check_message(&ControlMessage::Heartbeat(heartbeat(max_format).into()), lines.next());
        check_message(&ControlMessage::Forgotten(NodeId(7), 8), lines.next());
    }
}

#[test]
fn stored_records_of_format_3_are_read() {
    let (format, mut lines) = (ControlFormat::V3, include_str!("v3.hex").lines());
    entries_of_format_3().for_each(|entry| check(&entry, lines.next()));
    let mut topology = Topology { format, ..Topology::default() };
    topology.uncounted.insert(NodeId(1));
    topology.caches.insert(NodeId(2));
    topology.replacements.insert(NodeId(3), NodeId(4));
    topology.pins.slots.insert(5, ShardId(6));
    topology.pins.replicas.insert(NodeId(7));
    topology.pins.primaries.insert(NodeId(8));
    check(&topology, lines.next());
    let edit = TopologyEntry::EditUser { name: "app".into(), former: Some("on".into()), rules: "off".into() };
    check(&edit, lines.next());
}

#[test]
fn a_later_format_is_refused() {
    for (format, is_read) in [(ControlFormat::NEWEST, true), (ControlFormat(200), false)] {
        let switch = DeploymentFacts::encode_entry(&Fact::Format(format).into()).unwrap();
        assert_eq!(DeploymentFacts::decode_entry(&switch).is_ok(), is_read);
        let snapshot =
            DeploymentFacts::from(Topology { format, ..Topology::default() }).to_snapshot().unwrap();
        assert_eq!(DeploymentFacts::from_snapshot(&snapshot).is_ok(), is_read);
    }
}

const NOTES: [&str; 5] = [
    "grace 0a1b 1799092286000",
    "default 7 on #0a1b ~* &* +@all",
    "line 12 users-file 0 0a1b user app",
    "offer 7 0a1b requirepass",
    "limit ha-control-format 3",
];

fn note(name: &str, exists: bool) -> TopologyEntry {
    TopologyEntry::User { name: name.into(), rules: exists.then(String::new) }
}

/// Formats 2 and 3 apply their entries to a `Topology`, which is also their snapshot.
#[test]
fn the_log_and_the_snapshot_of_an_earlier_format_give_the_same_facts() {
    let odd = ["grace 0a1b +5", "unknown note 1", "deleted"];
    let all = NOTES.iter().chain(&odd).map(|name| note(name, true));
    let mut topology = Topology { format: ControlFormat::V3, ..Topology::default() };
    let mut facts = DeploymentFacts::from(topology.clone());
    for entry in entries().chain(all).chain([note(NOTES[3], false)]) {
        let bytes = codec::encode_as(NUMBERED, RecordKind::Proposal, &entry).unwrap();
        let typed = DeploymentFacts::decode_entry(&bytes).unwrap();
        assert_eq!(Facts::apply(&mut facts, &typed), topology.apply(&entry, SafetyRules::default()));
        let snapshot = codec::encode_as(NUMBERED, RecordKind::Facts, &topology).unwrap();
        assert_eq!(DeploymentFacts::from_snapshot(&snapshot).unwrap(), facts);
        assert_eq!(DeploymentFacts::from_snapshot(&facts.to_snapshot().unwrap()).unwrap(), facts);
    }
    assert_eq!((facts.logins.len(), facts.limit_setters.len(), facts.topology.users.len()), (3, 1, 4));
    Facts::apply(&mut facts, &DeploymentEntry::SWITCH).unwrap();
    assert!(facts.topology.users.keys().eq(["app"]), "the switch drops the deleted users");
    assert!(facts.deleted_earlier.contains("deleted"), "a line in a file must not bring it back");
    assert_eq!(DeploymentFacts::from_snapshot(&facts.to_snapshot().unwrap()).unwrap(), facts);
}

/// Checks a record against its stored line. A failure shows the line that this program writes.
fn check_typed<T: V3Record + Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    value: &T,
    line: Option<&str>,
) {
    let written = super::encode(value).unwrap();
    assert_eq!(&super::decode::<T>(&written).unwrap(), value);
    let digits = String::from_iter(written.iter().map(|byte| format!("{byte:02x}")));

    assert_eq!(&super::decode::<T>(&bytes_of(line.expect(&digits))).unwrap(), value, "{digits}");
}

#[test]
fn stored_records_of_format_4_are_read() {
    let (mut facts, mut lines) = (DeploymentFacts::default(), include_str!("v4.hex").lines());
    let restarted = Process { incarnation: Incarnation(9), ..PROCESS };
    let change = redoubt_ha::entry::ShardChange::Recover { candidate: restarted };
    let failover = [
        TopologyEntry::Announce { process: restarted, announcement: witness() },
        TopologyEntry::Change { mandate: Mandate(0), shard: ShardId(0), epoch: Epoch(1), change },
    ];
    let logins = NOTES.into_iter().filter_map(LoginFact::parse);
    let others = [
        DeploymentEntry::RemoveLogin(LoginFact::parse(NOTES[0]).unwrap()),
        DeploymentEntry::LimitSetter(ControlFormat(4)),
        DeploymentEntry::EpochStart(ShardId(0), Epoch(2), ShardPosition { epoch: Epoch(1), offset: 90 }),
        DeploymentEntry::Databases(NodeId(1), 32),
    ];
    let first =
        [TopologyEntry::Fact(Fact::Format(ControlFormat(4)))].into_iter().chain(entries()).chain(failover);
    for entry in first.map(Into::into).chain(logins.map(DeploymentEntry::AddLogin)).chain(others) {
        check_typed(&entry, lines.next());
        Facts::apply(&mut facts, &entry).unwrap();
    }
    check_typed(&facts, lines.next());
    let epoch_start = Some((Epoch(3), ShardPosition { epoch: Epoch(1), offset: 90 }));
    let (memory_limit, used_databases) = (Some(1 << 30), Some(10));
    let heartbeat = Heartbeat { epoch_start, memory_limit, used_databases, ..heartbeat(ControlFormat(4)) };
    check_message(&ControlMessage::Heartbeat(heartbeat.into()), lines.next());
    check_message(&ControlMessage::Forgotten(NodeId(7), 8), lines.next());
    check_typed(&DeploymentEntry::CreateUser("a".into(), "on".into(), 3), lines.next());
}

#[test]
fn a_late_creation_does_not_bring_a_deleted_user_back() {
    let mut facts = DeploymentFacts::default();
    let creation = DeploymentEntry::CreateUser("a".into(), "on".into(), 0);
    let deletion = TopologyEntry::User { name: "a".into(), rules: Some(String::new()) };
    for entry in [Fact::Format(ControlFormat(4)).into(), creation.clone(), deletion.into()] {
        Facts::apply(&mut facts, &entry).unwrap();
    }
    assert!(Facts::apply(&mut facts, &creation).is_err() && facts.topology.users.is_empty());
}
