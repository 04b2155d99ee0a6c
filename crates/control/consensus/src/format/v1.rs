//! Reads format 1. Its records cannot gain a field, so it keeps facts in the fields of
//! others. No other module knows that.
//!
//! | Fact | In format 1 |
//! |---|---|
//! | a program's versions | the highest bits of a heartbeat's sequence number |
//! | a witness | the highest priority |
//! | a public key | the name of a removed user |
//! | hostnames, departures, search indexes, the shared key, a repeated REPLICAOF | settings whose names contain a blank |

use crate::codec::{self, CodecError, HEADER, RecordKind};
use base64ct::{Base64, Encoding};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::message::{ControlMessage, Heartbeat};
use redoubt_ha::topology::Topology;
use redoubt_ha::topology::{Announcement, Departure, SearchDefinitions, TopologyMember};
use redoubt_ha::{Fact, Incarnation, NodeId, SafetyRules};
use std::collections::BTreeMap;

/// The lowest of the bits of a sequence number that tell versions.
const SEQ_VERSIONS: u64 = 1 << 54;
const WITNESS_PRIORITY: u32 = u32::MAX;

const KEY: &str = "node ";
const HOSTNAME: &str = "hostname of ";
const SHARED_KEY: &str = "hostname of all nodes, proved by";
const LEAVING: &str = "leaving ";
const SEARCH_INDEXES: &str = "search indexes";
const FOLLOW_REPEATED: &str = "ha-follow repeated";

/// The numbers of the variants that contain an announcement. The others have the same bytes in both formats.
const HEARTBEAT: u8 = 0;
const ANNOUNCE: u8 = 1;

/// A record that exists in format 1.
pub(super) trait V1Record: Sized {
    const KIND: RecordKind;

    fn decode_v1(bytes: &[u8]) -> Result<Self, CodecError>;
}

/// Client address, peer address, zone and priority.
type V1Announcement = (String, String, String, u32);

fn announcement_from_v1((clients, peers, zone, priority): V1Announcement) -> Announcement {
    let witness = priority == WITNESS_PRIORITY;
    Announcement { clients, peers, zone, priority: if witness { 0 } else { priority }, witness }
}

/// Returns the fact for which a setting or a user stands, if any.
fn reveal(entry: &TopologyEntry) -> Option<Fact> {
    let node = |name: &str, prefix| u64::from_str_radix(name.strip_prefix(prefix)?, 16).ok().map(NodeId);
    if let TopologyEntry::User { name, rules } = entry {
        let (owner, digits) = name.rsplit_once(' ')?;
        let byte = |at: usize| u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok();
        let (owner, key) =
            (node(owner, KEY)?, (0..32).map(byte).collect::<Option<Vec<u8>>>()?.try_into().ok()?);
        return Some(if rules.is_some() { Fact::AddKey(owner, key) } else { Fact::RemoveKey(owner, key) });
    }
    let TopologyEntry::Set { name, value } = entry else { return None };
    Some(match name.as_str() {
        "" => Fact::Nothing,
        SHARED_KEY => Fact::SharedKey(value.clone()),
        FOLLOW_REPEATED => Fact::FollowRepeated(value.as_ref()?.parse().ok()?),
        SEARCH_INDEXES => {
            let (version, calls) = value.as_ref()?.split_once(' ')?;
            Fact::SearchIndexes(SearchDefinitions {
                version: version.parse().ok()?,
                calls: Base64::decode_vec(calls).ok()?,
            })
        }
        _ if name.starts_with(HOSTNAME) => Fact::Hostname(node(name, HOSTNAME)?, value.clone()),
        _ => {
            let why = value
                .as_ref()
                .map(|word| if word == "removed" { Departure::Removed } else { Departure::Replaced });
            Fact::Departure(node(name, LEAVING)?, why)
        }
    })
}

impl V1Record for ControlMessage {
    const KIND: RecordKind = RecordKind::Control;

    fn decode_v1(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
        if bytes.get(HEADER) != Some(&HEARTBEAT) {
            return codec::decode(Self::KIND, bytes);
        }
        let ((_, from, seq), (sent, announcement, position, stalled_for, writable, leading)) =
            codec::decode::<((u8, _, u64), _)>(Self::KIND, bytes)?;
        let bare = Heartbeat::new(from, announcement_from_v1(announcement));
        let heartbeat =
            Heartbeat { seq: seq % SEQ_VERSIONS, sent, position, stalled_for, writable, leading, ..bare };
        Ok(ControlMessage::Heartbeat(Box::new(heartbeat)))
    }
}

impl V1Record for TopologyEntry {
    const KIND: RecordKind = RecordKind::Proposal;

    fn decode_v1(bytes: &[u8]) -> Result<TopologyEntry, CodecError> {
        if bytes.get(HEADER) == Some(&ANNOUNCE) {
            let (_, process, announcement): (u8, _, _) = codec::decode(Self::KIND, bytes)?;
            return Ok(TopologyEntry::Announce { process, announcement: announcement_from_v1(announcement) });
        }
        codec::decode(Self::KIND, bytes).map(|entry| reveal(&entry).map_or(entry, TopologyEntry::Fact))
    }
}

impl V1Record for Topology {
    const KIND: RecordKind = RecordKind::Facts;

    fn decode_v1(bytes: &[u8]) -> Result<Topology, CodecError> {
        let (mandate, controller, members, forgotten, shards, slots, texts) =
            codec::decode(Self::KIND, bytes)?;
        let (members, [settings, users]): (Vec<(NodeId, Incarnation, _)>, [BTreeMap<_, _>; 2]) =
            (members, texts);
        let settings =
            settings.into_iter().map(|(name, value)| TopologyEntry::Set { name, value: Some(value) });
        let users = users.into_iter().map(|(name, rules)| TopologyEntry::User { name, rules: Some(rules) });
        // No entry is void in a topology that has no shards yet.
        let mut rest = Topology::default();
        for entry in settings.chain(users) {
            _ = rest.apply(&reveal(&entry).map_or(entry, TopologyEntry::Fact), SafetyRules::default());
        }
        let members = members.into_iter().map(|(node, incarnation, announcement)| {
            (node, TopologyMember { incarnation, announcement: announcement_from_v1(announcement) })
        });
        Ok(Topology { mandate, controller, members: members.collect(), forgotten, shards, slots, ..rest })
    }
}
