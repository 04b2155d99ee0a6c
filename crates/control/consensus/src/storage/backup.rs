//! `raft.backup`: a recent copy of the records of the Raft file. A node whose file is damaged starts from it as from an older folder
//! (`crate::restore`), so it keeps its id and its key. Nothing depends on the copy, so it is never synced.

use super::super::codec::{self, RecordKind};
use super::file::io_error;
use super::tables::{LOG, META};
use redb::{Database, ReadableDatabase, ReadableTable};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub(super) const FILE: &str = "raft.backup";

/// The rows of both tables of the Raft file.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct RaftRecords {
    pub(super) meta: BTreeMap<String, Vec<u8>>,
    pub(super) log: BTreeMap<u64, Vec<u8>>,
}

impl RaftRecords {
    fn of(database: &Database) -> Result<RaftRecords, redb::Error> {
        let (transaction, mut records) = (database.begin_read()?, RaftRecords::default());
        for row in transaction.open_table(META)?.iter()? {
            let (name, bytes) = row?;
            records.meta.insert(name.value().into(), bytes.value().into());
        }
        for row in transaction.open_table(LOG)?.iter()? {
            let (index, bytes) = row?;
            records.log.insert(index.value(), bytes.value().into());
        }
        Ok(records)
    }

    /// Reads the backup in this directory; `None` if it is missing or damaged.
    pub(super) fn read(directory: &Path) -> Option<RaftRecords> {
        codec::decode(RecordKind::Facts, &std::fs::read(directory.join(FILE)).ok()?).ok()
    }

    pub(super) fn get<T: DeserializeOwned>(&self, name: &str, kind: RecordKind) -> Option<T> {
        codec::decode(kind, self.meta.get(name)?).ok()
    }
}

/// Replaces the backup, unless the node has no log yet: the backup may then be that of a deleted file.
pub(super) fn write(database: &Database, directory: &Path) -> io::Result<()> {
    let (records, new) = (RaftRecords::of(database).map_err(io_error)?, directory.join("raft.backup.new"));
    if records.log.is_empty() {
        return Ok(());
    }
    let bytes = codec::encode(RecordKind::Facts, &records)?;
    std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)?
        .write_all(&bytes)?;
    std::fs::rename(new, directory.join(FILE))
}

/// Removes the backup of a node that leaves its deployment.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    match std::fs::remove_file(directory.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
