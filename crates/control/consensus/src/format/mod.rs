//! The agreed facts, their entries and the control messages as bytes. A node reads every format, and writes the one that its deployment has
//! agreed on (docs/decisions/0028-node-protocol.md). This module has format 4, and `v3` and `v1` convert from and to the earlier ones.

#[cfg(test)]
mod tests;
pub(crate) mod v1;
pub(crate) mod v3;

use crate::codec::{self, CodecError, NUMBERED, TYPED, VERSION};
use crate::types::Facts;
use redoubt_ha::entry::{TopologyChange, TopologyEntry, VoidReason};
use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts, Fact, NodeMessage, SafetyRules};
use serde::Serialize;
use serde::de::DeserializeOwned;
use v3::V3Record;

fn encode<T: V3Record + Serialize>(value: &T, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
    if format > ControlFormat::V3 { codec::encode_as(TYPED, T::KIND, value) } else { value.encode_v3(format) }
}

fn decode<T: V3Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match codec::decode_as(TYPED, T::KIND, bytes) {
        Err(CodecError::Version(VERSION | NUMBERED)) => T::decode_v3(bytes),
        outcome => outcome,
    }
}

/// Encodes a message for a deployment that writes this format.
pub fn encode_node_message(message: &NodeMessage, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
    encode(message, format)
}

/// Decodes a message of any format.
pub fn decode_node_message(bytes: &[u8]) -> Result<NodeMessage, CodecError> {
    decode(bytes)
}

/// Refuses the state of a later program, which has facts that this one would drop.
pub(crate) fn check_readable(format: ControlFormat) -> Result<(), CodecError> {
    if format > ControlFormat::NEWEST {
        return Err(CodecError::Malformed(format!(
            "control format {} needs a later version of this program",
            format.0
        )));
    }
    Ok(())
}

impl Facts for DeploymentFacts {
    type Entry = DeploymentEntry;
    type Outcome = Result<TopologyChange, VoidReason>;

    fn nothing() -> Option<DeploymentEntry> {
        Some(Fact::Nothing.into())
    }

    fn apply(&mut self, entry: &DeploymentEntry) -> Self::Outcome {
        DeploymentFacts::apply(self, entry, SafetyRules::default())
    }

    /// A node follows each change of members and roles that happens while it runs. Of the rest it needs only the sum.
    fn may_fold(outcome: &Self::Outcome, is_replayed: bool) -> bool {
        is_replayed || matches!(outcome, Ok(TopologyChange::Settings) | Err(_))
    }

    fn to_snapshot(&self) -> Result<Vec<u8>, CodecError> {
        encode(self, self.topology.format)
    }

    fn from_snapshot(bytes: &[u8]) -> Result<DeploymentFacts, CodecError> {
        let facts: DeploymentFacts = decode(bytes)?;
        check_readable(facts.topology.format).map(|()| facts)
    }

    fn encode_entry(entry: &DeploymentEntry, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        encode(entry, format)
    }

    fn decode_entry(bytes: &[u8]) -> Result<DeploymentEntry, CodecError> {
        let entry = decode(bytes)?;
        if let DeploymentEntry::Topology(TopologyEntry::Fact(Fact::Format(format))) = entry {
            check_readable(format)?;
        }
        Ok(entry)
    }
}
