//! Replies on their way out: when they may leave, and how much may wait.

use super::transport::ClientTransport;
use crate::host::ClientState;
use redoubt_config::OutputLimit;
use redoubt_engine::client::Client;
use redoubt_engine::client::output::Output;
use redoubt_engine::log::ReplyWait;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;

/// Unsent output beyond which a client is closed that has not said its password, bytes: as much as Redis's buffer of replies
/// holds.
const STRANGER_OUTPUT_MAX: u64 = 16 * 1024;
/// Most parts of the output sent in one write.
const PARTS_MAX: usize = 64;

/// A client's pending output, with the state of its limits.
#[derive(Default)]
pub(super) struct ReplyBuffer {
    pub(super) output: Output,
    /// Deadline at which the connection is closed unless its output falls below the soft limit.
    pub(super) soft_until: Option<Instant>,
    /// The last wait condition for which a wake-up was requested from the log.
    waits_for: Option<ReplyWait>,
    /// The buffer went back while the connection was quiet.
    pub(super) gave_back: bool,
    /// True while a draining connection keeps its output for the last packet.
    pub(super) is_held_back: bool,
    /// The end of the output at the time when the client last sent something.
    pub(super) end_at_last_read: u64,
}

impl ReplyBuffer {
    /// Sends what may be sent. True if it made room.
    pub(super) fn poll_flush(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut ClientTransport,
        client: &Arc<Client>,
        state: &ClientState,
    ) -> Poll<io::Result<bool>> {
        if self.is_held_back {
            return Poll::Ready(Ok(false));
        }
        let mut wrote = false;
        loop {
            let released = state.shared.log.released();
            let written = if self.output.is_split()
                && let Some(session) = socket.session()
                && let Some(bytes) = self.output.sendable_shared(released)
            {
                session.poll_write_shared(cx, &bytes)
            } else if self.output.is_split() {
                let mut parts = [IoSlice::new(&[]); PARTS_MAX];
                match self.output.parts(released, &mut parts) {
                    0 => break,
                    filled => socket.poll_write_parts(cx, &parts[..filled]),
                }
            } else {
                match self.output.sendable(released) {
                    [] => break,
                    bytes => socket.poll_write(cx, bytes),
                }
            };
            match written {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(n)) => {
                    self.output.advance(n);
                    if state.replica.feed.is_some() {
                        state.shared.replication.has_written(n);
                    }
                    client.net_out.store(client.net_out.load(Relaxed) + n as u64, Relaxed);
                    wrote = true;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return if wrote { Poll::Ready(Ok(true)) } else { Poll::Pending },
            }
        }
        if let Some(held) = self.output.waits_for() {
            if state.shared.log.released().voids(held) {
                tracing::debug!("closing {}: what it waits for will not be", client.addr);
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            if self.waits_for != Some(held) {
                self.waits_for = Some(held);
                state.shared.log.wake_at(held, client);
            }
        }
        self.soft_until = None;
        Poll::Ready(Ok(wrote))
    }

    /// True unless the pending output exceeds the hard limit, or has exceeded the soft limit for too long.
    pub(super) fn is_within(&mut self, pending: u64, limit: &OutputLimit, is_authenticated: bool) -> bool {
        let is_stranger = !is_authenticated && pending > STRANGER_OUTPUT_MAX;
        let hard = is_stranger || (limit.hard_bytes != 0 && pending > limit.hard_bytes);
        let soft = limit.soft_bytes != 0 && pending > limit.soft_bytes;
        let late = soft && {
            let allowed = Duration::from_secs(limit.soft_seconds);
            *self.soft_until.get_or_insert_with(|| Instant::now() + allowed) <= Instant::now()
        };
        if !soft {
            self.soft_until = None;
        }
        !(hard || late)
    }
}
