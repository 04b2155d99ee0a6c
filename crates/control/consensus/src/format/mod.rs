//! The topology, its entries and the control messages as bytes. A node reads every format, and writes the one that its deployment has
//! agreed on (docs/decisions/0028-node-protocol.md).

#[cfg(test)]
mod tests;
pub(crate) mod v1;

use crate::codec::{self, CodecError, NUMBERED, VERSION};
use crate::types::Facts;
use redoubt_ha::entry::{TopologyChange, TopologyEntry, VoidReason};
use redoubt_ha::message::ControlMessage;
use redoubt_ha::topology::Topology;
use redoubt_ha::{ControlFormat, Fact, SafetyRules};
use serde::Serialize;
use serde::de::DeserializeOwned;
use v1::V1Record;

fn encode<T: V1Record + Serialize>(value: &T, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
    let earlier = if format == ControlFormat::V1 { value.encode_v1() } else { None };
    earlier.unwrap_or_else(|| codec::encode_as(NUMBERED, T::KIND, value))
}

fn decode<T: V1Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match codec::decode_as(NUMBERED, T::KIND, bytes) {
        Err(CodecError::Version(VERSION)) => T::decode_v1(bytes),
        outcome => outcome,
    }
}

/// Encodes a message for a deployment that writes this format.
pub fn encode_message(message: &ControlMessage, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
    encode(message, format)
}

/// Decodes a message of any format.
pub fn decode_message(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
    decode(bytes)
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
        encode(self, self.format)
    }

    fn from_snapshot(bytes: &[u8]) -> Result<Topology, CodecError> {
        let topology: Topology = decode(bytes)?;
        check_readable(topology.format).map(|()| topology)
    }

    fn encode_entry(entry: &TopologyEntry, format: ControlFormat) -> Result<Vec<u8>, CodecError> {
        encode(entry, format)
    }

    fn decode_entry(bytes: &[u8]) -> Result<TopologyEntry, CodecError> {
        let entry = decode(bytes)?;
        if let TopologyEntry::Fact(Fact::Format(format)) = entry {
            check_readable(format)?;
        }
        Ok(entry)
    }
}
