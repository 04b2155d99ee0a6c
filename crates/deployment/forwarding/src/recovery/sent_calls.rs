//! The forwarding node's account of a session whose outcomes are recorded (docs/decisions/0053-exactly-once.md).

use crate::link::frames::LinkSession;
use redoubt_ha::NodeId;
use redoubt_node::View;
use redoubt_replication::OutcomeInquiry;

/// Bytes of replies that the primary may keep for an idle session. Smaller ones are confirmed with the next request.
const UNCONFIRMED_BYTES_MAX: usize = 8 * 1024;

/// The inquiry that would follow the loss of a session, and the replies that its primary has yet to hear of.
pub(crate) struct SentCalls {
    inquiry: OutcomeInquiry,
    confirmed: u64,
    unconfirmed_bytes: usize,
}

impl SentCalls {
    /// Begins the account of a new session on a primary. `None` if no inquiry could succeed.
    pub(crate) fn begin(session: &LinkSession, node: NodeId, view: &View) -> Option<SentCalls> {
        let (id, shard) = view.topology.shard_of(node).filter(|_| !view.topology.acks_local())?;
        let inquiry = OutcomeInquiry {
            session: session.id()?,
            shard: id.0,
            epoch: shard.epoch.0,
            recoveries: shard.recoveries,
            ..OutcomeInquiry::default()
        };
        Some(SentCalls { inquiry, confirmed: 0, unconfirmed_bytes: 0 })
    }

    pub(crate) fn inquiry(&self) -> OutcomeInquiry {
        self.inquiry
    }

    /// Prepares the sending of requests. `is_first`: no other is under way, so all run behind the place that the primary has named.
    #[inline]
    pub(crate) fn note_sending(&mut self, session: &LinkSession, is_first: bool) {
        let inquiry = &mut self.inquiry;
        if is_first
            && let Some(place) =
                session.place().filter(|it| (it.shard, it.epoch) == (inquiry.shard, inquiry.epoch))
        {
            inquiry.since = inquiry.since.max(place.offset);
        }
        self.confirm(session);
    }

    /// Notes that `count` replies were passed on, and the offset that the session has named among them, or 0.
    #[inline]
    pub(crate) fn note_replies(&mut self, session: &LinkSession, (count, offset): (u64, u64), bytes: usize) {
        self.inquiry.first += count;
        self.inquiry.since = self.inquiry.since.max(offset);
        self.unconfirmed_bytes += bytes;
        if self.unconfirmed_bytes > UNCONFIRMED_BYTES_MAX {
            self.confirm(session);
        }
    }

    #[inline]
    fn confirm(&mut self, session: &LinkSession) {
        let count = u32::try_from(self.inquiry.first - self.confirmed).unwrap_or(u32::MAX);
        if count > 0 {
            session.confirm(count);
            (self.confirmed, self.unconfirmed_bytes) = (self.confirmed + u64::from(count), 0);
        }
    }
}
