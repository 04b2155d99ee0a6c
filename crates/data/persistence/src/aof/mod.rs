//! The append-only file as Redis 7 keeps it: a folder with a base file (a snapshot), incremental files (commands), and a
//! manifest that says which of them count, in which order.
//!
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/>

mod checksum;
mod directory;
mod manifest;
mod mark;
mod other_names;
mod quoting;
mod reader;
mod rewrite;

pub use checksum::RunningChecksum;
pub use directory::{Directory, DirectoryError, Rewritten};
pub use manifest::{Entry, FileKind, Manifest, ManifestError};
pub use mark::Mark;
pub use other_names::find_others;
pub use reader::{Chunk, CommandReader, Place};
pub use rewrite::write_key_part_from;
pub use rewrite::{write_blessing, write_key, write_key_part, write_select};

use redoubt_replication::StreamPosition;
use std::io::Write;

/// Adds the line that says from when the commands after it are (`aof-timestamp-enabled`).
pub fn annotate_time(out: &mut Vec<u8>, unix_seconds: i64) {
    out.extend_from_slice(b"#TS:");
    out.extend_from_slice(itoa::Buffer::new().format(unix_seconds).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Prefix of the annotation that gives the replication offset of the following commands.
const PLACE: &str = "#redoubt-place:";
/// Prefix of the annotation that gives the replication offset which the preceding commands have reached.
const FOLLOWS: &str = "#redoubt-follows:";

/// Adds the line that tells a gap in the files from bytes of the stream that were left out on purpose. A place must follow it.
pub fn annotate_follows(out: &mut Vec<u8>, offset: u64) {
    out.extend_from_slice(format!("{FOLLOWS}{offset}\r\n").as_bytes());
}

/// Adds the line that says that the next command stands behind `offset` bytes of a replication stream. Everybody who
/// reads the file passes over it.
pub fn annotate_place(out: &mut Vec<u8>, stream: &str, offset: u64) {
    out.extend_from_slice(PLACE.as_bytes());
    out.extend_from_slice(stream.as_bytes());
    out.push(b':');
    out.extend_from_slice(itoa::Buffer::new().format(offset).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Adds the line with the position that the commands so far lead to. Directly after a place it is the position of that place.
pub fn annotate_position(out: &mut Vec<u8>, position: &StreamPosition) {
    // A vector takes everything.
    let _ = write!(out, "#{}:{position}\r\n", StreamPosition::NAME);
}

/// The line before commands that a position will follow.
const BATCH: &str = "#batch\r\n";

/// Adds the line that announces a position. A file that ends before that position is torn, even between two commands.
pub fn annotate_batch(out: &mut Vec<u8>) {
    out.extend_from_slice(BATCH.as_bytes());
}
