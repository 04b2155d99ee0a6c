//! The stream that this server writes or follows: its backlog, and earlier positions in it.

pub(crate) mod backlog;
pub(crate) mod cursor;
pub(crate) mod history_tag;
pub(crate) mod stale_keys;

use crate::{Replicated, Replication, new_id};
use redoubt_config::Values;
use redoubt_engine::log::Consumer;
use redoubt_replication::{BranchPoint, StreamPosition, position_at};
use std::sync::Arc;

impl Replication {
    /// Creates the backlog if there is none. A new backlog gets a new replication id, unless this server follows a primary.
    pub(crate) fn open_backlog(&self, shared: &Replicated, values: &Values) {
        let mut history = self.history.lock();
        if shared.log.is_read() {
            return;
        }
        if !self.follows() {
            history.restart(new_id());
        }
        let consumer: Arc<dyn Consumer> = Arc::clone(&self.backlog) as _;
        let start = shared.log.attach(consumer, None);
        self.backlog.open(start, values.replication.repl_backlog_size);
        shared.log.set_read(true);
    }

    /// Frees the backlog and takes a new replication id. Used when no replica has needed it for long.
    pub(crate) fn close_backlog(&self, shared: &Replicated) {
        let mut history = self.history.lock();
        let consumer: Arc<dyn Consumer> = Arc::clone(&self.backlog) as _;
        shared.log.detach(&consumer);
        self.backlog.close();
        shared.log.set_read(false);
        // No backlog has the later writes, so a new replication id keeps replicas from a partial resync across them.
        history.restart(new_id());
    }

    /// Does something while nobody can look at the backlog.
    pub fn while_backlog_is_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        self.backlog.while_locked(work)
    }

    /// Makes the backlog keep the stream from this offset on, for nodes that may ask for it under any primary; `None`
    /// cancels that.
    pub fn keep_for_others(&self, from: Option<u64>) {
        self.backlog.need(from);
    }

    /// True if this is the server's current replication id.
    pub fn is_history(&self, id: &[u8]) -> bool {
        self.history.lock().id().as_str().as_bytes() == id
    }

    /// Returns the last point that this stream shares with a member's history, if the backlog has all that follows it.
    pub(crate) fn rewind_point(&self, theirs: &[BranchPoint]) -> Option<BranchPoint> {
        let (_, end) = self.backlog.range()?;
        self.history.lock().last_shared(end, theirs).filter(|point| self.backlog.can_resume(point.offset))
    }

    /// Returns the position that this stream has at an offset, if the backlog still shows it.
    pub(crate) fn position_at(&self, shared: &Replicated, offset: u64) -> Option<StreamPosition> {
        position_at(shared.log.mark_before(offset)?, offset, |from, len| self.backlog.copy(from, len))
    }
}
