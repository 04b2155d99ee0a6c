//! The function libraries of a server.

use crate::connection::{InfoFacts, RemoteServer};
use redoubt_client::remote::{Frame, text};
use redoubt_persistence::rdb::restore_functions;
use std::collections::BTreeMap;

/// The code of function libraries, by name.
pub(crate) type NamedLibraries = BTreeMap<String, Vec<u8>>;

/// Returns the name in a library's first line, `#!lua name=...`.
pub(crate) fn name_of(code: &[u8]) -> String {
    let line = String::from_utf8_lossy(code.split(|byte| *byte == b'\n').next().unwrap_or_default());
    let mut options =
        line.split_whitespace().filter_map(|word| word.trim_matches(['"', '\'']).split_once('='));
    let name = options.find(|(option, _)| option.eq_ignore_ascii_case("name"));
    name.map_or(&*line, |(_, name)| name.trim_matches(['"', '\''])).to_owned()
}

/// Returns the libraries of a server. A refusal counts as an answer only if INFO shows no library, as before version 7.
pub(crate) fn read(server: &mut RemoteServer) -> Result<NamedLibraries, String> {
    let all = match server.call(&["FUNCTION", "DUMP"])? {
        Frame::BulkString(payload) => restore_functions(&payload).map_err(|error| error.to_string()),
        _ if server.info("memory")?.number("number_of_libraries").unwrap_or(0) == 0 => Ok(Vec::new()),
        refusal => Err(text(&refusal)),
    };
    let all =
        all.map_err(|why| format!("the functions of {} cannot be read: {why}", server.address.shown()))?;
    Ok(all.into_iter().map(|code| (name_of(&code), code)).collect())
}

/// Returns the error for a library that only `--replace` may overwrite.
pub(crate) fn would_be_lost(server: &RemoteServer, name: &str) -> String {
    format!(
        "{} has its own function library '{name}', which would be lost: add --replace if it may go",
        server.address.shown()
    )
}
