//! A connection whose client is a replica: it is sent the stream as long as its socket takes it.

use super::ClientConnection;
use redoubt_replicator::Refill;

/// Bytes a replica is sent before others get their turn: of a snapshot there are always more at hand.
const FEED_BYTES: usize = 256 * 1024;

impl ClientConnection {
    /// Sends a replica what there is for it, as long as the socket takes it. False when the connection must end.
    pub(super) async fn feed(&mut self) -> bool {
        let mut fed = 0;
        loop {
            if self.replies.output.pending() > 0 {
                return true;
            }
            let Some(feed) = &self.state.replica.feed else { return true };
            match feed.refill(&mut self.replies.output, &self.state.shared.replication) {
                Refill::More => {}
                Refill::Nothing => return true,
                Refill::Close => return false,
            }
            fed += self.replies.output.pending();
            if !self.flush_now().await {
                return false;
            }
            if fed >= FEED_BYTES {
                fed = 0;
                if let Some(feed) = &self.state.replica.feed {
                    // What it says meanwhile is read only once its socket is full.
                    self.state.shared.replication.receives(feed);
                }
                tokio::task::yield_now().await;
            }
        }
    }
}
