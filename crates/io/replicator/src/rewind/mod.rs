//! The rewind of a member whose stream has branched from its primary's (docs/decisions/0046-rewind.md).
//!
//! The member names the keys that it has changed since the branch point (`stale_keys`). The primary answers with a patch (`patch`),
//! which the member stores and applies (`link::rewind`). Any error leads to a full sync.

mod patch;
mod stale_keys;

pub(crate) use stale_keys::request;

use crate::{Feed, Replicated, Replication};
use redoubt_commands::CommandError;
use redoubt_engine::client::Client;
use redoubt_replication::{BranchPoint, ReplconfState};
use stale_keys::StaleKeys;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

impl Replication {
    /// Returns the last point that this stream shares with a member's history, if the backlog has all that follows it.
    pub(crate) fn rewind_point(&self, theirs: &[BranchPoint]) -> Option<BranchPoint> {
        let (_, end) = self.backlog.range()?;
        self.history.lock().last_shared(end, theirs).filter(|point| self.backlog.can_resume(point.offset))
    }

    /// Like `serve`, for a member that has sent these arguments of `NodeCommand::Rewind`.
    ///
    /// # Errors
    /// When the member cannot be fed, or not from its branch point.
    pub fn serve_rewind(
        &self,
        shared: &Arc<Replicated>,
        client: &Arc<Client>,
        peer: ReplconfState,
        arguments: &[&[u8]],
    ) -> Result<Arc<Feed>, CommandError> {
        let (point, stale) = StaleKeys::parse(shared, arguments)
            .filter(|_| peer.member.is_some())
            .ok_or(CommandError::Syntax)?;
        self.add_feed(shared, client, peer, |feed| {
            let cursor = self
                .rewind_point(&[point])
                .filter(|shared| *shared == point)
                .and_then(|_| self.log_cursor_at(point.offset));
            patch::start(
                shared,
                feed,
                cursor.ok_or(CommandError::text("ERR the backlog does not have this branch point"))?,
                stale,
            );
            Ok(())
        })
    }

    /// Returns the number of rewinds that this server has served.
    pub fn rewinds(&self) -> u64 {
        self.rewinds.load(Relaxed)
    }
}
