//! The compaction rules of time series, which DUMP leaves out.

use crate::connection::RemoteServer;
use redoubt_client::remote::{Frame, text};
use redoubt_store::search::OwnedCall;

/// The start of the DUMP payload of a time series: the mark of a module's type, and the id of `TSDB-TYPE` without its version.
const SERIES: [u8; 8] = [7, 0x81, 0x4d, 0x20, 0xc1, 0xf9, 0x36, 0x0f];

pub(super) fn is_series(payload: &[u8]) -> bool {
    payload.starts_with(&SERIES)
}

/// Returns the calls that make the rules of a series.
pub(super) fn read(from: &mut RemoteServer, key: &[u8]) -> Result<Vec<OwnedCall>, String> {
    // The key may be gone, or have another type by now.
    let Frame::Array(fields) =
        from.read_if_allowed(&[b"TS.INFO", key], &format!("rules of '{}'", key.escape_ascii()))?
    else {
        return Ok(Vec::new());
    };
    let rules = fields.as_chunks::<2>().0.iter().find(|pair| text(&pair[0]) == "rules").map(|pair| &pair[1]);
    let Some(Frame::Array(rules)) = rules else { return Ok(Vec::new()) };
    let call = |rule: &Frame| {
        let Frame::Array(rule) = rule else { return None };
        let [Frame::BulkString(destination), bucket, aggregator, alignment @ ..] = &rule[..] else {
            return None;
        };
        let options =
            [aggregator, bucket].into_iter().chain(alignment.first()).map(|word| text(word).into_bytes());
        Some(
            [b"TS.CREATERULE", key, destination, b"AGGREGATION"]
                .map(<[u8]>::to_vec)
                .into_iter()
                .chain(options)
                .collect(),
        )
    };
    Ok(rules.iter().filter_map(call).collect())
}

/// Gives the target the rules that a series has at the source. Names those that it refuses, as a cluster does for two slots.
pub(super) fn copy(from: &mut RemoteServer, to: &mut RemoteServer, key: &[u8]) -> Result<(), String> {
    for call in read(from, key)? {
        if let Frame::Error(why) = to.call(&call)? {
            println!(
                "WARNING: the rule from '{}' to '{}' is left out: {why}",
                key.escape_ascii(),
                call[2].escape_ascii()
            );
        }
    }
    Ok(())
}
