//! Encoding of index definitions and graphs in snapshots, and of results between shards: a version byte, then bincode with
//! variable-length integers.

use crate::error::{Result, refusal};
use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Auxiliary field of a snapshot with the commands that define the indexes, as a `Vec<OwnedCall>`.
pub const DEFINITIONS_FIELD: &[u8] = b"redoubt-indexes";
/// Auxiliary field of a snapshot with the order and the graph nodes of some documents of one index.
pub const IMAGE_FIELD: &[u8] = b"redoubt-index-image";
/// Field by which the reader of a snapshot reports definitions of another server that it cannot read. The value is a sentence.
pub const UNREADABLE_FIELD: &[u8] = b"redoubt-indexes-unreadable";

const VERSION: u8 = 1;

/// Encodes a value.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bincode::options().serialize_into(&mut bytes, value).expect("memory takes every value");
    bytes
}

/// Decodes a value.
///
/// # Errors
/// If the bytes are damaged or of another version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let [VERSION, rest @ ..] = bytes else { return Err(refusal!("Search data of an unknown version")) };
    bincode::options().deserialize(rest).map_err(|error| refusal!("Damaged search data: {error}"))
}
