//! Checking RDB files.

use super::{Console, tells_version};
use redoubt_persistence::rdb::{KeyRecord, Reader, Record};
use redoubt_persistence::{Error, ErrorKind};
use redoubt_store::EncodingLimits;
use std::fs::File;
use std::io::{Chain, Cursor, Read};
use std::time::{SystemTime, UNIX_EPOCH};

/// The option that skips keys of unknown types.
const SKIP_UNKNOWN: &str = "--skip-unknown";

/// Counts that the check of an RDB file reports: keys by type and state, and function libraries.
#[derive(Debug, Default)]
pub(super) struct Statistics {
    keys: u64,
    expires: u64,
    expired: u64,
    /// Keys by type.
    types: Vec<(&'static str, u64)>,
    functions: u64,
    empty: u64,
    /// Keys left out because their types are not known.
    unknown: u64,
    /// The field `ctime`.
    created: Option<i64>,
}

impl Statistics {
    fn count(&mut self, record: &KeyRecord, now_ms: i64) {
        self.keys += 1;
        if let Some(at) = record.expire_ms {
            self.expires += 1;
            self.expired += u64::from(at < now_ms);
        }
        let name = record.value.as_ref().type_name();
        match self.types.iter_mut().find(|(found, _)| *found == name) {
            Some((_, count)) => *count += 1,
            None => self.types.push((name, 1)),
        }
    }

    fn tell(&self, console: &mut Console<'_>) {
        console.say(format_args!("[info] {} keys read", self.keys));
        console.say(format_args!("[info] {} expires", self.expires));
        console.say(format_args!("[info] {} already expired", self.expired));
        for (name, count) in &self.types {
            console.say(format_args!("[info] {count} of type {name}"));
        }
        if self.functions > 0 {
            console.say(format_args!("[info] {} libraries of functions", self.functions));
        }
        if self.empty > 0 {
            console.say(format_args!("[info] {} empty keys, which are left out", self.empty));
        }
        if self.unknown > 0 {
            console.say(format_args!("[info] {} keys of types that are not known, left out", self.unknown));
        }
    }
}

/// Runs the RDB check with these command-line arguments. Returns true if the file is valid.
pub(super) fn run(name: &str, args: &[String], console: &mut Console<'_>) -> bool {
    if tells_version(name, args, console) {
        return true;
    }
    let (path, skips) = match args {
        [path] => (path, false),
        [option, path] | [path, option] if option == SKIP_UNKNOWN => (path, true),
        _ => {
            eprintln!("Usage: {name} [{SKIP_UNKNOWN}] <rdb-file-name>");
            return false;
        }
    };
    console.say(format_args!("[offset 0] Checking RDB file {path}"));
    match File::open(path) {
        Ok(file) => check(file, skips, console).is_some(),
        Err(error) => {
            eprintln!("Cannot open file {path}: {}", redoubt_config::os_reason(&error));
            false
        }
    }
}

/// A valid snapshot at the beginning of a file.
pub(super) struct CheckedSnapshot<R> {
    pub(super) bytes: u64,
    /// Unix seconds, if it records them.
    pub(super) created: Option<i64>,
    /// The bytes behind it.
    pub(super) rest: Chain<Cursor<Vec<u8>>, R>,
}

/// Checks the RDB data in `source`, prints the findings, and returns them if they are valid. With `skips`, keys of unknown types are no error.
pub(super) fn check<R: Read>(
    source: R,
    skips: bool,
    console: &mut Console<'_>,
) -> Option<CheckedSnapshot<R>> {
    let mut statistics = Statistics::default();
    let mut last = None;
    let outcome = Reader::new(source, EncodingLimits::default()).and_then(|mut reader| {
        reader.skip_unknown(skips);
        read(&mut reader, &mut statistics, &mut last, console).map(|()| reader)
    });
    match outcome {
        Ok(reader) => {
            let offset = Reader::position(&reader);
            console.say(format_args!("[offset {offset}] Checksum OK"));
            console.say(format_args!("[offset {offset}] \\o/ RDB looks OK! \\o/"));
            statistics.empty = reader.empty_keys();
            statistics.tell(console);
            let (rest, source) = reader.into_rest();
            Some(CheckedSnapshot {
                bytes: offset,
                created: statistics.created,
                rest: Cursor::new(rest).chain(source),
            })
        }
        Err(Error { offset, kind }) => {
            console.say("--- RDB ERROR DETECTED ---");
            console.say(match kind {
                ErrorKind::Truncated => format!("[offset {offset}] Unexpected EOF reading RDB file"),
                ErrorKind::Checksum { .. } => format!("[offset {offset}] RDB CRC error: {kind}"),
                kind => format!("[offset {offset}] {kind}"),
            });
            if let Some(key) = last {
                console.say(format_args!("[additional info] The last good key is '{key}'"));
            }
            statistics.tell(console);
            None
        }
    }
}

fn read<R: Read>(
    reader: &mut Reader<R>,
    statistics: &mut Statistics,
    last: &mut Option<String>,
    console: &mut Console<'_>,
) -> Result<(), Error> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    while let Some(record) = reader.next() {
        let record = record?;
        let offset = Reader::position(reader);
        match record {
            // Megabytes of links tell a reader nothing.
            Record::Aux(name, _) if name == redoubt_store::search::codec::IMAGE_FIELD => {}
            // The hashes of passwords do not belong into a log.
            Record::Aux(name, _) if name == crate::backup::SETUP_FIELD => {
                console.say(format_args!("[offset {offset}] AUX FIELD {} (not shown)", name.escape_ascii()));
            }
            Record::Aux(name, value) => {
                if name == b"ctime" {
                    statistics.created = str::from_utf8(&value).ok().and_then(|time| time.parse().ok());
                }
                let (name, value) = (name.escape_ascii(), value.escape_ascii());
                console.say(format_args!("[offset {offset}] AUX FIELD {name} = '{value}'"));
            }
            Record::Select(db) => console.say(format_args!("[offset {offset}] Selecting DB ID {db}")),
            Record::Function(_) => statistics.functions += 1,
            Record::Key(record) => {
                statistics.count(&record, now_ms);
                *last = Some(record.key.escape_ascii().to_string());
            }
            Record::Unknown { db, key, what } => {
                statistics.unknown += 1;
                let key = key.escape_ascii();
                console.say(format_args!(
                    "[offset {offset}] The key '{key}' of database {db} is left out: {what}"
                ));
            }
            Record::Resize { .. } | Record::End => {}
        }
    }
    Ok(())
}
