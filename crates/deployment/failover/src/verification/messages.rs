//! The requests of a primary to its replicas during a comparison.

use redoubt_consensus::codec::{self, RecordKind};
use redoubt_ha::Process;
use redoubt_replicator::compare::DataSample;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The result of a complete pass over a shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct VerifyReport {
    /// Its end, Unix seconds.
    pub time: i64,
    /// Number of keys.
    pub keys: u64,
    /// Number of large values whose content was not compared.
    pub skipped: u64,
    /// Number of slots that differ.
    pub slots: usize,
    /// One line for the operator.
    pub text: String,
}

/// The argument of `NodeCommand::Compare`, after the process that it is for. The position of a variant is its number.
#[derive(Serialize, Deserialize)]
pub(super) enum CompareRequest {
    Expect(u64, DataSample),
    Outcome(u64),
    /// With the copy that is to be replaced.
    Report(VerifyReport, Option<Process>),
}

pub(super) fn encode(message: &impl Serialize) -> Result<Vec<u8>, String> {
    codec::encode(RecordKind::Frame, message).map_err(|error| error.to_string())
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    codec::decode(RecordKind::Frame, bytes).map_err(|error| error.to_string())
}
