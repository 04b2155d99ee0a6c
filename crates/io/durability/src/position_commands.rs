//! Replication position written as commands at the end of a base file, equivalent to a snapshot's auxiliary fields.

use super::replication_metadata::Aux;
use redoubt_engine::log::frame;
use redoubt_persistence::aof::annotate_place;

/// Prefix of the PING message that announces a new epoch in the stream. Replicas that are not Redoubt see a plain PING.
const EPOCH_MARK: &str = "redoubt-epoch:";

/// Prefix of the PING message that names the source of the stream, in a deployment that follows an external primary.
pub const SOURCE_MARK: &str = "redoubt-source:";

/// Converts a snapshot's auxiliary fields to the commands that end a base file: the stream's database, its epoch
/// record, and its position. Empty if the fields have no replication position.
pub fn position_as_commands(aux: &Aux) -> Vec<u8> {
    let said = |name: &str| aux.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str());
    let mut out = Vec::new();
    let (intact_epoch, intact_offset) =
        said("redoubt-intact").and_then(|position| position.split_once('/')).unzip();
    if let (Some(id), Some(Ok(offset))) =
        (said("repl-id"), intact_offset.or(said("repl-offset")).map(str::parse))
    {
        frame(&mut out, &[b"SELECT", said("repl-stream-db").unwrap_or("0").as_bytes()]);
        if let Some(Ok(epoch)) = intact_epoch.or(said("redoubt-epoch")).map(str::parse) {
            epoch_record(&mut out, epoch);
        }
        if let Some(stream) = said("redoubt-source") {
            frame(&mut out, &[b"PING", format!("{SOURCE_MARK}{stream}").as_bytes()]);
        }
        annotate_place(&mut out, id, offset);
    }
    out
}

/// Appends the record that says the epoch of what follows.
pub fn epoch_record(out: &mut Vec<u8>, epoch: u64) {
    frame(out, &[b"PING", format!("{EPOCH_MARK}{epoch}").as_bytes()]);
}

/// Parses the epoch from the message of a PING. Returns `None` if the message is not an epoch record.
pub fn said_epoch(message: &[u8]) -> Option<u64> {
    let digits = message.strip_prefix(EPOCH_MARK.as_bytes())?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}
