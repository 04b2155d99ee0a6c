//! Conversion from and to format 1, which commit ac13d391 reads. Its records cannot gain a field, so it keeps facts in the fields of
//! others. No other module knows that.
//!
//! | Fact | In format 1 |
//! |---|---|
//! | a program's versions | the highest bits of a heartbeat's sequence number, and the end of a handshake's nonce |
//! | a witness | the highest priority |
//! | a public key | the name of a removed user |
//! | hostnames, departures, search indexes, the shared key, a repeated REPLICAOF | settings whose names contain a blank |

use crate::codec::{self, CodecError, HEADER, RecordKind};
use base64ct::{Base64, Encoding};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::message::{ControlMessage, Heartbeat};
use redoubt_ha::topology::Topology;
use redoubt_ha::topology::{Announcement, Departure, SearchDefinitions, TopologyMember};
use redoubt_ha::{ControlFormat, Fact, Incarnation, NodeId, SafetyRules};
use std::collections::BTreeMap;

/// The end of the nonces of ac13d391, by which it differs from the versions that are refused.
pub(crate) const NONCE_MARK: &[u8] = b"address1";

/// The longer end of a program that exchanges the names of deployments in the handshake.
pub(crate) const NONCE_MARK_NAMES: &[u8] = b"names-02address1";

/// Bits of a sequence number: version 1 of the commands between nodes, and a key for each node.
const SEQ_CAPABILITIES: u64 = 1 << 56 | 1 << 55;
/// The bit below them: the sender accepts format 2.
const SEQ_FORMAT_2: u64 = 1 << 54;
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
pub(crate) trait V1Record: Sized {
    const KIND: RecordKind;

    /// Returns `None` if format 1 cannot express the value.
    fn encode_v1(&self) -> Option<Result<Vec<u8>, CodecError>>;

    fn decode_v1(bytes: &[u8]) -> Result<Self, CodecError>;
}

/// Client address, peer address, zone and priority.
type V1Announcement = (String, String, String, u32);

fn announcement_to_v1(announcement: &Announcement) -> V1Announcement {
    let Announcement { clients, peers, zone, priority, witness } = announcement.clone();
    (clients, peers, zone, if witness { WITNESS_PRIORITY } else { priority })
}

fn announcement_from_v1((clients, peers, zone, priority): V1Announcement) -> Announcement {
    let witness = priority == WITNESS_PRIORITY;
    Announcement { clients, peers, zone, priority: if witness { 0 } else { priority }, witness }
}

/// Returns the setting or the user that stands for a fact.
fn disguise(fact: &Fact) -> Option<TopologyEntry> {
    let (name, value) = match fact {
        Fact::Format(_) | Fact::WrongClocks(_) | Fact::FileUsers(_) | Fact::KeptShards(_) => return None,
        Fact::Caches(_)
        | Fact::ReplacesNobody(_)
        | Fact::ChosenPrimary(_)
        | Fact::ChosenReplica(_)
        | Fact::PasswordGrace(..) => {
            return None;
        }
        Fact::AddKey(node, key) | Fact::RemoveKey(node, key) => {
            let digits: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
            let rules = matches!(fact, Fact::AddKey(..)).then(String::new);
            return Some(TopologyEntry::User { name: format!("{KEY}{:016x} {digits}", node.0), rules });
        }
        Fact::Nothing => (String::new(), None),
        Fact::SharedKey(key) => (SHARED_KEY.into(), key.clone()),
        Fact::Hostname(node, name) => (format!("{HOSTNAME}{:016x}", node.0), name.clone()),
        Fact::Departure(node, why) => {
            let word = why.map(|why| if why == Departure::Removed { "removed" } else { "replaced" });
            (format!("{LEAVING}{:016x}", node.0), word.map(Into::into))
        }
        Fact::SearchIndexes(SearchDefinitions { version, calls }) => {
            (SEARCH_INDEXES.into(), Some(format!("{version} {}", Base64::encode_string(calls))))
        }
        Fact::FollowRepeated(at) => (FOLLOW_REPEATED.into(), Some(at.to_string())),
    };
    Some(TopologyEntry::Set { name, value })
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

    fn encode_v1(&self) -> Option<Result<Vec<u8>, CodecError>> {
        let ControlMessage::Heartbeat(heartbeat) = self else { return Some(codec::encode(Self::KIND, self)) };
        let Heartbeat {
            from,
            seq,
            sent,
            announcement,
            position,
            stalled_for,
            writable,
            leading,
            max_format,
            ..
        } = &**heartbeat;
        let seq = seq | SEQ_CAPABILITIES | if *max_format > ControlFormat::V1 { SEQ_FORMAT_2 } else { 0 };
        let announcement = announcement_to_v1(announcement);
        let fields = (HEARTBEAT, from, seq, sent, announcement, position, stalled_for, writable, leading);
        Some(codec::encode(Self::KIND, &fields))
    }

    fn decode_v1(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
        if bytes.get(HEADER) != Some(&HEARTBEAT) {
            return codec::decode(Self::KIND, bytes);
        }
        let ((_, from, seq), (sent, announcement, position, stalled_for, writable, leading)) =
            codec::decode::<((u8, _, u64), _)>(Self::KIND, bytes)?;
        let max_format = ControlFormat(if seq & SEQ_FORMAT_2 == 0 { 1 } else { 2 });
        let (seq, announcement) = (seq % SEQ_FORMAT_2, announcement_from_v1(announcement));
        let heartbeat = Heartbeat {
            from,
            seq,
            sent,
            announcement,
            position,
            stalled_for,
            writable,
            leading,
            max_format,
            unix_ms: None,
            lost: None,
            storage: None,
            contacts: Default::default(),
            snapshot_turn: 0,
            slow: Vec::new(),
        };
        Ok(ControlMessage::Heartbeat(Box::new(heartbeat)))
    }
}

impl V1Record for TopologyEntry {
    const KIND: RecordKind = RecordKind::Proposal;

    fn encode_v1(&self) -> Option<Result<Vec<u8>, CodecError>> {
        Some(match self {
            TopologyEntry::Announce { process, announcement } => {
                codec::encode(Self::KIND, &(ANNOUNCE, process, announcement_to_v1(announcement)))
            }
            TopologyEntry::Fact(fact) => codec::encode(Self::KIND, &disguise(fact)?),
            other => codec::encode(Self::KIND, other),
        })
    }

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

    fn encode_v1(&self) -> Option<Result<Vec<u8>, CodecError>> {
        let mut facts = vec![Fact::SharedKey(self.shared_key.clone())];
        facts.extend(self.keys.iter().map(|(node, key)| Fact::AddKey(*node, *key)));
        facts.extend(self.hostnames.iter().map(|(node, name)| Fact::Hostname(*node, Some(name.clone()))));
        facts.extend(self.departures().map(|(node, why)| Fact::Departure(node, Some(why))));
        facts
            .extend(Some(self.search_indexes.clone()).filter(|all| all.version > 0).map(Fact::SearchIndexes));
        facts.extend(self.follow_repeated.map(Fact::FollowRepeated));
        let mut all =
            Topology { settings: self.settings.clone(), users: self.users.clone(), ..Topology::default() };
        facts.iter().filter_map(disguise).for_each(|entry| _ = all.apply(&entry, SafetyRules::default()));
        let members = self
            .members
            .iter()
            .map(|(node, member)| (node, member.incarnation, announcement_to_v1(&member.announcement)));
        let Topology { mandate, controller, forgotten, shards, slots, .. } = self;
        let fields =
            (mandate, controller, Vec::from_iter(members), forgotten, shards, slots, all.settings, all.users);
        Some(codec::encode(Self::KIND, &fields))
    }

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
