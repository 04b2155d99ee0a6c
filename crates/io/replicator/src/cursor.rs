//! A place in the log from which a part of this server reads what follows, out of the backlog as replicas do.

use super::{Backlog, Replication};
use redoubt_replication::{BacklogCursor, Overrun};
use std::sync::Arc;

/// A read position in the replication backlog for a part of this server, such as a slot migration. The backlog keeps
/// the bytes that it has not read yet.
pub struct LogCursor {
    backlog: Arc<Backlog>,
    cursor: BacklogCursor,
}

impl Replication {
    /// A cursor at the end of the log; none while there is no backlog, which a primary of a deployment always has.
    pub fn log_cursor(&self) -> Option<LogCursor> {
        let (_, end) = self.backlog.range()?;
        let cursor = self.backlog.cursor(end)?;
        Some(LogCursor { backlog: Arc::clone(&self.backlog), cursor })
    }
}

impl LogCursor {
    /// Appends up to `most` of the bytes that follow to `out`. Returns how many.
    ///
    /// # Errors
    /// When the log has begun anew.
    pub fn read(&self, out: &mut Vec<u8>, most: usize) -> Result<usize, Overrun> {
        self.backlog.read(self.cursor, out, most)
    }

    /// Bytes that follow by now.
    pub fn lag(&self) -> u64 {
        self.backlog.lag(self.cursor)
    }
}

impl Drop for LogCursor {
    fn drop(&mut self) {
        self.backlog.release(self.cursor);
    }
}
