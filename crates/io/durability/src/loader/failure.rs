//! Errors in the contents of an RDB file, before the file's name is attached.

use super::error::LoadError;
use redoubt_persistence::{Error, ErrorKind};

/// An error in an RDB file, with its offset: damaged data, a database number out of range, or a duplicate key.
#[derive(Debug)]
pub(super) enum RdbContentError {
    File(Error),
    Database { db: u64, offset: u64 },
    Duplicate { key: Vec<u8>, db: u64, offset: u64 },
}

impl RdbContentError {
    pub(super) fn offset(&self) -> u64 {
        match self {
            RdbContentError::File(error) => error.offset,
            RdbContentError::Database { offset, .. } | RdbContentError::Duplicate { offset, .. } => *offset,
        }
    }

    pub(super) fn named(self, file: &str, databases: usize) -> LoadError {
        let file = file.to_owned();
        match self {
            RdbContentError::File(error) => LoadError::File { file, error },
            RdbContentError::Database { db, offset } => LoadError::Database { file, db, databases, offset },
            RdbContentError::Duplicate { key, db, offset } => {
                LoadError::Duplicate { file, key: key.escape_ascii().to_string(), db, offset }
            }
        }
    }
}

/// True if the error reports an empty collection, which no key may have.
pub(super) fn is_empty(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Empty)
}
