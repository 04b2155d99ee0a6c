//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::codec::{CodecError, RecordKind};
use crate::format::{check_readable, decode_node_message, encode_node_message, v3};
use crate::types::Facts;
use redoubt_ha::entry::{TopologyChange, TopologyEntry, VoidReason};
use redoubt_ha::message::ControlMessage;
use redoubt_ha::topology::Topology;
use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts, Fact, NodeMessage, SafetyRules};
use std::sync::Arc;

/// The name of [`RecordKind`] in earlier versions.
#[deprecated(note = "it is called `RecordKind` now")]
pub type Kind = RecordKind;

/// Encodes a message for a deployment that writes this format.
#[deprecated(note = "use `encode_node_message`")]
pub fn encode_message(message: &ControlMessage, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
    encode_node_message(&message.clone().into(), format)
}

/// Decodes a message of any format.
#[deprecated(note = "use `decode_node_message`")]
pub fn decode_message(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
    match decode_node_message(bytes)? {
        NodeMessage::Heartbeat(beat) => Ok(ControlMessage::Heartbeat(beat.heartbeat)),
        NodeMessage::Control(message) => Ok(message),
        _ => Err(CodecError::Malformed("`ControlMessage` has no variant for this message".into())),
    }
}

/// The state of a group that agrees on a topology alone. In a deployment's file it skips the facts that a topology has no field for.
impl Facts for Topology {
    type Entry = TopologyEntry;
    type Outcome = Result<TopologyChange, VoidReason>;

    fn nothing() -> Option<TopologyEntry> {
        Some(TopologyEntry::Fact(Fact::Nothing))
    }

    fn apply(&mut self, entry: &TopologyEntry) -> Self::Outcome {
        Topology::apply(self, entry, SafetyRules::default())
    }

    fn to_snapshot(&self) -> Result<Vec<u8>, CodecError> {
        v3::encode(self, self.format)
    }

    fn from_snapshot(bytes: &[u8]) -> Result<Topology, CodecError> {
        let typed =
            |_| DeploymentFacts::from_snapshot(bytes).map(|facts| Arc::unwrap_or_clone(facts.topology));
        let topology = v3::decode::<Topology>(bytes).or_else(typed)?;
        check_readable(topology.format).map(|()| topology)
    }

    fn encode_entry(entry: &TopologyEntry, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        v3::encode(entry, format)
    }

    fn decode_entry(bytes: &[u8]) -> Result<TopologyEntry, CodecError> {
        Ok(match DeploymentFacts::decode_entry(bytes)? {
            DeploymentEntry::Topology(entry) => entry,
            _ => v3::decode(bytes).unwrap_or(TopologyEntry::Fact(Fact::Nothing)),
        })
    }
}
