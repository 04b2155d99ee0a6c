//! The position of the append-only file, as recorded in a snapshot.

use redoubt_persistence::aof::Mark;

/// The field of a snapshot that says `AppendPosition`.
pub const FIELD: &str = "redoubt-aof";
/// The field that tells which append-only file the position is in: the fingerprint of its base file.
pub const BASE_FIELD: &str = "redoubt-aof-base";

/// The end position of the append-only file as a snapshot records it, and whether the file was still being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendPosition {
    /// The file was being written, and had reached at least this position.
    Written(Mark),
    /// The file was no longer being written, so its contents are older.
    Idle(Mark),
}

impl AppendPosition {
    /// Parses the value of the snapshot's auxiliary field; `None` if it is malformed.
    pub fn parse(value: &[u8]) -> Option<AppendPosition> {
        let (word, mark) = std::str::from_utf8(value).ok()?.split_once(' ')?;
        match word {
            "written" => Some(AppendPosition::Written(Mark::parse(mark)?)),
            "idle" => Some(AppendPosition::Idle(Mark::parse(mark)?)),
            _ => None,
        }
    }
}

impl std::fmt::Display for AppendPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            AppendPosition::Written(mark) => write!(f, "written {mark}"),
            AppendPosition::Idle(mark) => write!(f, "idle {mark}"),
        }
    }
}
