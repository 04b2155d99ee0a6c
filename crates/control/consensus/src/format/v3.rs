//! Conversion from and to formats 2 and 3, which commit f2bb01f8 reads. Their state is a `Topology`, so they keep further facts as the
//! names of deleted users. Such a name has a blank, which no real user's has. No other module knows that.
//!
//! | Fact | The name in these formats |
//! |---|---|
//! | a `LoginFact` | its note |
//! | the program that has set `ha-control-format` | `limit ha-control-format <its newest format>` |
//!
//! `v1` converts further, to format 1.

use super::v1::V1Record;
use crate::codec::{self, CodecError, HEADER, NUMBERED, RecordKind, VERSION};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::message::ControlMessage;
use redoubt_ha::topology::Topology;
use redoubt_ha::{
    ControlFormat, DeploymentEntry, DeploymentFacts, LoginFact, NodeMessage, ReportedHeartbeat, SafetyRules,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

const LIMIT: &str = "limit ha-control-format ";
/// The number of the variant `ControlMessage::Heartbeat`.
const HEARTBEAT: u8 = 0;

/// Encodes a record of the released types in format 1, 2 or 3.
pub(crate) fn encode<T: V1Record + Serialize>(
    value: &T,
    format: ControlFormat,
) -> Result<Vec<u8>, CodecError> {
    let earlier = if format == ControlFormat::V1 { value.encode_v1() } else { None };
    earlier.unwrap_or_else(|| codec::encode_as(NUMBERED, T::KIND, value))
}

/// Decodes a record of format 1, 2 or 3 as a released type.
pub(crate) fn decode<T: V1Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match codec::decode_as(NUMBERED, T::KIND, bytes) {
        Err(CodecError::Version(VERSION)) => T::decode_v1(bytes),
        outcome => outcome,
    }
}

/// A record of format 4 that may have a form in the earlier formats.
pub(super) trait V3Record: Sized {
    const KIND: RecordKind;

    fn encode_v3(&self, format: ControlFormat) -> Result<Vec<u8>, CodecError>;

    fn decode_v3(bytes: &[u8]) -> Result<Self, CodecError>;
}

/// Returns the entry that stands for this one, if these formats have one.
fn disguise(entry: &DeploymentEntry) -> Option<TopologyEntry> {
    let (name, exists) = match entry {
        DeploymentEntry::Topology(entry) => return Some(entry.clone()),
        DeploymentEntry::AddLogin(fact) => (fact.to_string(), true),
        DeploymentEntry::RemoveLogin(fact) => (fact.to_string(), false),
        DeploymentEntry::LimitSetter(format) => (format!("{LIMIT}{}", format.0), true),
        _ => return None,
    };
    Some(TopologyEntry::User { name, rules: exists.then(String::new) })
}

/// Returns the entry for which one of these formats stands. A name that would not be written back in the same way stays a user's, so
/// that the nodes of both releases keep the same state.
fn reveal(entry: TopologyEntry) -> DeploymentEntry {
    let TopologyEntry::User { name, rules } = &entry else { return entry.into() };
    let typed = match name.strip_prefix(LIMIT) {
        Some(format) => format.parse().ok().map(ControlFormat).map(DeploymentEntry::LimitSetter),
        None if rules.is_some() => LoginFact::parse(name).map(DeploymentEntry::AddLogin),
        None => LoginFact::parse(name).map(DeploymentEntry::RemoveLogin),
    };
    typed.filter(|typed| disguise(typed).as_ref() == Some(&entry)).unwrap_or_else(|| entry.into())
}

impl V3Record for DeploymentEntry {
    const KIND: RecordKind = RecordKind::Proposal;

    fn encode_v3(&self, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        // A node of an earlier release would stop at an entry that it cannot read.
        let unknown = || CodecError::Malformed(format!("control format {} has no such entry", format.0));
        encode(&disguise(self).ok_or_else(unknown)?, format)
    }

    fn decode_v3(bytes: &[u8]) -> Result<DeploymentEntry, CodecError> {
        decode(bytes).map(reveal)
    }
}

impl V3Record for DeploymentFacts {
    const KIND: RecordKind = RecordKind::Facts;

    fn encode_v3(&self, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        let logins = self.logins.iter().cloned().map(DeploymentEntry::AddLogin);
        let setters = self.limit_setters.iter().copied().map(DeploymentEntry::LimitSetter);
        let mut topology = Topology::clone(&self.topology);
        for entry in logins.chain(setters).filter_map(|entry| disguise(&entry)) {
            if let TopologyEntry::User { name, rules: Some(rules) } = entry {
                topology.users.insert(name, rules);
            }
        }
        encode(&topology, format)
    }

    fn decode_v3(bytes: &[u8]) -> Result<DeploymentFacts, CodecError> {
        let (mut topology, mut facts) = (decode::<Topology>(bytes)?, DeploymentFacts::default());
        topology.users.retain(|name, rules| {
            match reveal(TopologyEntry::User { name: name.clone(), rules: Some(rules.clone()) }) {
                DeploymentEntry::Topology(_) => true,
                typed => facts.apply(&typed, SafetyRules::default()).is_err(),
            }
        });
        facts.topology = Arc::new(topology);
        Ok(facts)
    }
}

impl V3Record for NodeMessage {
    const KIND: RecordKind = RecordKind::Control;

    fn encode_v3(&self, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        match self {
            NodeMessage::Heartbeat(beat) if format == ControlFormat::V1 => {
                encode(&ControlMessage::Heartbeat(beat.heartbeat.clone()), format)
            }
            NodeMessage::Heartbeat(beat) => codec::encode_as(NUMBERED, Self::KIND, &(HEARTBEAT, beat)),
            NodeMessage::Control(message) => encode(message, format),
            // A node of an earlier release only logs that it cannot read a message.
            later => codec::encode_as(codec::TYPED, Self::KIND, later),
        }
    }

    fn decode_v3(bytes: &[u8]) -> Result<NodeMessage, CodecError> {
        if bytes.get(HEADER) == Some(&HEARTBEAT) {
            match codec::decode_as::<(u8, ReportedHeartbeat)>(NUMBERED, Self::KIND, bytes) {
                Err(CodecError::Version(_)) => {}
                outcome => return outcome.map(|(_, beat)| NodeMessage::Heartbeat(beat)),
            }
        }
        decode::<ControlMessage>(bytes).map(NodeMessage::from)
    }
}
