//! Replication position written as commands at the end of a base file, equivalent to a snapshot's auxiliary fields.

use super::replication_metadata::Aux;
use redoubt_engine::log::frame;
use redoubt_persistence::aof::{annotate_place, annotate_position};
use redoubt_replication::{SOURCE_MARK, StreamPosition, epoch_record};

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
        let position = said(StreamPosition::NAME).and_then(|text| StreamPosition::parse(text.as_bytes()));
        position.iter().for_each(|position| annotate_position(&mut out, position));
    }
    out
}
