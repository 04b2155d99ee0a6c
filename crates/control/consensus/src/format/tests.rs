//! The same records in each format. `v1.hex` comes from the code that had only format 1.

use super::*;
use redoubt_ha::automatic::{AutomaticStep, GiveUpReason};
use redoubt_ha::message::Heartbeat;
use redoubt_ha::slot_move::SlotMove;
use redoubt_ha::topology::{Announcement, Departure, SearchDefinitions};
use redoubt_ha::{Epoch, Incarnation, Mandate, NodeId, Process, ShardId, Time, TimeSpan};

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

fn heartbeat(max_format: ControlFormat) -> ControlMessage {
    ControlMessage::Heartbeat(Box::new(Heartbeat {
        from: PROCESS,
        seq: 5,
        sent: Time(6),
        announcement: witness(),
        position: None,
        stalled_for: TimeSpan(0),
        writable: true,
        leading: None,
        unix_ms: None,
        lost: None,
        storage: None,
        contacts: Default::default(),
        snapshot_turn: 0,
        slow: Vec::new(),
        max_format,
    }))
}

fn check<T: V1Record + Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    value: &T,
    format: ControlFormat,
    line: Option<&str>,
) {
    let written = encode(value, format).unwrap();
    let line = line.unwrap();
    let stored = Vec::from_iter(
        (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap()),
    );
    assert_eq!(&decode::<T>(&stored).unwrap(), value);
    assert_eq!(&decode::<T>(&written).unwrap(), value);
    // Only later formats may gain fields.
    assert!(format > ControlFormat::V1 || written == stored, "{value:?}");
}

#[test]
fn stored_records_of_each_format_are_read_and_format_1_is_written_as_before() {
    for (format, file) in [(1, include_str!("v1.hex")), (2, include_str!("v2.hex"))] {
        let (format, mut lines) = (ControlFormat(format), file.lines());
        let mut topology = Topology { format, ..Topology::default() };
        for entry in entries() {
            check(&entry, format, lines.next());
            Facts::apply(&mut topology, &entry).unwrap();
        }
        assert_eq!((topology.settings.len(), topology.users.len()), (1, 1));
        check(&topology, format, lines.next());
        check(&heartbeat(format), format, lines.next());
        check(&ControlMessage::Forgotten(NodeId(7), 8), format, lines.next());
    }
}

#[test]
fn stored_records_of_format_3_are_read() {
    let (format, mut lines) = (ControlFormat::V3, include_str!("v3.hex").lines());
    entries_of_format_3().for_each(|entry| check(&entry, format, lines.next()));
    let mut topology = Topology { format, ..Topology::default() };
    topology.uncounted.insert(NodeId(1));
    topology.caches.insert(NodeId(2));
    topology.replacements.insert(NodeId(3), NodeId(4));
    topology.pins.slots.insert(5, ShardId(6));
    topology.pins.replicas.insert(NodeId(7));
    topology.pins.primaries.insert(NodeId(8));
    check(&topology, format, lines.next());
    let edit = TopologyEntry::EditUser { name: "app".into(), former: Some("on".into()), rules: "off".into() };
    check(&edit, format, lines.next());
}

#[test]
fn format_1_offers_the_switch_and_a_later_format_is_refused() {
    let offer = heartbeat(ControlFormat(2));
    assert_eq!(decode(&encode(&offer, ControlFormat::V1).unwrap()), Ok(offer));
    for (format, is_read) in [(ControlFormat::NEWEST, true), (ControlFormat(200), false)] {
        let switch = encode(&TopologyEntry::Fact(Fact::Format(format)), ControlFormat::V1).unwrap();
        assert_eq!(Topology::decode_entry(&switch).is_ok(), is_read);
        let snapshot = Topology { format, ..Topology::default() }.to_snapshot().unwrap();
        assert_eq!(Topology::from_snapshot(&snapshot).is_ok(), is_read);
    }
}
