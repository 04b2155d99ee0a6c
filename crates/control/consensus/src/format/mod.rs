//! The agreed facts, their entries and the control messages as bytes. A node reads every format, and writes only the newest
//! (docs/decisions/0028-node-protocol.md). This module has format 4, and `v3` and `v1` read the earlier ones.

#[cfg(test)]
mod tests;
mod v1;
mod v3;

use crate::codec::{self, CodecError, NUMBERED, RecordKind, TYPED, VERSION};
use crate::types::Facts;
use redoubt_ha::entry::{TopologyChange, TopologyEntry, VoidReason};
use redoubt_ha::message::{ControlMessage, Heartbeat};
use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts, Fact, SafetyRules};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use v3::V3Record;

/// A control message as format 4 nests it. The position of a variant is its number.
#[derive(Serialize, Deserialize)]
enum WireMessage<H, M> {
    Heartbeat(H),
    Other(M),
}

fn encode<T: V3Record + Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    codec::encode_as(TYPED, T::KIND, value)
}

fn decode<T: V3Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match codec::decode_as(TYPED, T::KIND, bytes) {
        Err(CodecError::Version(VERSION | NUMBERED)) => T::decode_v3(bytes),
        outcome => outcome,
    }
}

/// Encodes a message between the control planes of two nodes.
pub fn encode_message(message: &ControlMessage) -> Result<Vec<u8>, CodecError> {
    let nested = match message {
        ControlMessage::Heartbeat(heartbeat) => WireMessage::Heartbeat(heartbeat),
        other => WireMessage::Other(other),
    };
    codec::encode_as(TYPED, RecordKind::Control, &nested)
}

/// Decodes a message of any format. A node of 93318ed2 sends the earlier ones until it has applied the switch.
pub fn decode_message(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
    match codec::decode_as::<WireMessage<Box<Heartbeat>, _>>(TYPED, RecordKind::Control, bytes) {
        Ok(WireMessage::Heartbeat(heartbeat)) => Ok(ControlMessage::Heartbeat(heartbeat)),
        Ok(WireMessage::Other(message)) => Ok(message),
        Err(CodecError::Version(VERSION | NUMBERED)) => v3::decode(bytes),
        Err(error) => Err(error),
    }
}

/// Refuses the state of a later program, which has facts that this one would drop.
fn check_readable(format: ControlFormat) -> Result<(), CodecError> {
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
        encode(self)
    }

    fn from_snapshot(bytes: &[u8]) -> Result<DeploymentFacts, CodecError> {
        let facts: DeploymentFacts = decode(bytes)?;
        check_readable(facts.topology.format).map(|()| facts)
    }

    fn encode_entry(entry: &DeploymentEntry) -> Result<Vec<u8>, CodecError> {
        encode(entry)
    }

    fn decode_entry(bytes: &[u8]) -> Result<DeploymentEntry, CodecError> {
        let entry = decode(bytes)?;
        if let DeploymentEntry::Topology(TopologyEntry::Fact(Fact::Format(format))) = entry {
            check_readable(format)?;
        }
        Ok(entry)
    }
}
