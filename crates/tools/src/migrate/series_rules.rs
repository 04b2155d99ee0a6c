//! The compaction rules of time series, which DUMP leaves out.

use crate::connection::RemoteServer;
use redoubt_server::remote::{Frame, text};

/// The start of the DUMP payload of a time series: the mark of a module's type, and the id of `TSDB-TYPE` without its version.
const SERIES: [u8; 8] = [7, 0x81, 0x4d, 0x20, 0xc1, 0xf9, 0x36, 0x0f];

pub(super) fn is_series(payload: &[u8]) -> bool {
    payload.starts_with(&SERIES)
}

/// Gives the target the rules that a series has at the source. Names those that it refuses, as a cluster does for two slots.
pub(super) fn copy(from: &mut RemoteServer, to: &mut RemoteServer, key: &[u8]) -> Result<(), String> {
    // The key may be gone, or have another type by now.
    let Frame::Array(fields) =
        from.read_if_allowed(&[b"TS.INFO", key], &format!("rules of '{}'", key.escape_ascii()))?
    else {
        return Ok(());
    };
    let rules = fields.chunks_exact(2).find(|pair| text(&pair[0]) == "rules").map(|pair| &pair[1]);
    let Some(Frame::Array(rules)) = rules else { return Ok(()) };
    for rule in rules {
        let Frame::Array(rule) = rule else { continue };
        let [Frame::BulkString(destination), bucket, aggregator, alignment @ ..] = &rule[..] else {
            continue;
        };
        let options = Vec::from_iter([aggregator, bucket].into_iter().chain(alignment.first()).map(text));
        let mut words = vec![b"TS.CREATERULE", key, destination, b"AGGREGATION"];
        words.extend(options.iter().map(String::as_bytes));
        if let Frame::Error(why) = to.call(&words)? {
            println!(
                "WARNING: the rule from '{}' to '{}' is left out: {why}",
                key.escape_ascii(),
                destination.escape_ascii()
            );
        }
    }
    Ok(())
}
