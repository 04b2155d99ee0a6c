//! A member goes on receiving and acknowledging its primary's stream while a local read keeps it from applying it.
//!
//! All of this runs on the link's thread while that holds `PrimaryLinkState::busy`, which it releases only when the buffer is
//! applied. So whoever stops the link, to lead or to follow another primary, finds all that was acknowledged in the data.

use crate::Replicated;
use crate::link::{PrimaryLinkState, SCRIPT_GRACE};
use redoubt_engine::log::frame;
use redoubt_engine::pool::PoolTicket;
use redoubt_os::tls::PeerSocket;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::{Duration, Instant};

/// The size of the buffer, as far as memory allows.
const BUFFER_BYTES: u64 = 64 << 20;
/// Bytes of one read. Twice as many are applied between two reads, so that the buffer empties under any load.
const READ_BYTES: usize = 64 << 10;
/// The wait for partitions that no long call holds, such as those of a thread that was preempted.
const SHORT_WAIT: Duration = Duration::from_millis(10);
/// The longest wait for the socket.
const PAUSE: Duration = Duration::from_millis(1);
/// The longest time between two acknowledgements.
const ACK_EVERY: Duration = Duration::from_millis(100);

/// The state from the first wait for partitions until the buffer is applied.
struct BlockedStream {
    since: Instant,
    /// The last time at which the stream could be received.
    received_at: Instant,
    acknowledged_at: Option<Instant>,
    /// Keeps further long reads from starting in between.
    turn: Option<PoolTicket>,
    scratch: Vec<u8>,
}

/// The part of the stream that was received while the applier waited.
pub(super) struct StreamReadAhead {
    shared: Arc<Replicated>,
    state: Arc<PrimaryLinkState>,
    socket: PeerSocket,
    is_broken: bool,
    /// The offset at which this session's stream began.
    start: u64,
    /// The offset after the last byte that was read. If that is within a command, the primary releases no reply for that command.
    received: u64,
    pieces: VecDeque<Vec<u8>>,
    buffered: u64,
    blocked: Option<BlockedStream>,
}

impl StreamReadAhead {
    pub(super) fn new(
        shared: &Arc<Replicated>,
        state: &Arc<PrimaryLinkState>,
        socket: PeerSocket,
    ) -> StreamReadAhead {
        let (start, shared, state) = (shared.log.end(), Arc::clone(shared), Arc::clone(state));
        StreamReadAhead {
            shared,
            state,
            socket,
            is_broken: false,
            start,
            received: start,
            pieces: VecDeque::new(),
            buffered: 0,
            blocked: None,
        }
    }

    /// Notes how many bytes of the stream the session has read, before they are applied.
    pub(super) fn begin(&mut self, read: u64) {
        self.received = self.start + read;
    }

    /// Receives for a moment, while the applier waits. If that is not possible, ends the local reads before they cost this copy its
    /// place in the in-sync set, or hold up a change of role.
    pub(super) fn wait(&mut self) {
        let now = Instant::now();
        let blocked = self.blocked.get_or_insert_with(|| BlockedStream {
            since: now,
            received_at: now,
            acknowledged_at: None,
            turn: None,
            scratch: vec![0; READ_BYTES],
        });
        if !self.shared.pool.has_claims() && now - blocked.since < SHORT_WAIT {
            return;
        }
        blocked.turn.get_or_insert_with(|| self.shared.take_next_turn());
        let stalled_for = now - blocked.received_at;
        if self.receive() {
            return;
        }
        let replication = &self.shared.replication;
        let is_awaited = (replication.is_in_sync() && !replication.defers_acks())
            || replication.replica.is_needed.load(Relaxed);
        let patience = self.shared.values().ha.timing.replica_timeout.part(1, 2).into();
        if (is_awaited && stalled_for > patience) || (self.state.is_over() && stalled_for > SCRIPT_GRACE) {
            self.shared.end_long_reads();
        }
        std::thread::sleep(PAUSE);
    }

    /// Returns the next piece to apply.
    pub(super) fn next_piece(&mut self) -> Option<Vec<u8>> {
        let piece = self.pieces.pop_front()?;
        self.buffered -= piece.len() as u64;
        if !self.pieces.is_empty() {
            self.receive();
        }
        Some(piece)
    }

    /// Lets local reads go on. Returns true if anything was acknowledged since `begin`.
    pub(super) fn end(&mut self) -> bool {
        self.blocked.take().is_some_and(|blocked| blocked.acknowledged_at.is_some())
    }

    /// Reads once and acknowledges. Returns false if that is not possible now.
    fn receive(&mut self) -> bool {
        let shared = &self.shared;
        let has_room = self.buffered + shared.aof.gathered_bytes() < buffer_max(shared);
        if self.is_broken || !has_room || self.state.is_over() || shared.acknowledges_from_disk() {
            return false;
        }
        // This replica is not stalled, and may be promoted.
        shared.replication.replica.applying.store(redoubt_consensus::now().0, Relaxed);
        if let Err(error) = self.exchange() {
            tracing::warn!("The link to the primary has failed during a long read: {error}");
            self.is_broken = true;
            self.state.cut();
        }
        !self.is_broken
    }

    fn exchange(&mut self) -> io::Result<()> {
        let Some(blocked) = &mut self.blocked else { return Ok(()) };
        blocked.received_at = Instant::now();
        if let Some(acknowledged_at) = blocked.acknowledged_at {
            let count = match self.socket.read(&mut blocked.scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                    ) =>
                {
                    0
                }
                count => count?,
            };
            if count == 0 && acknowledged_at.elapsed() < ACK_EVERY {
                return Ok(());
            }
            if self.pieces.back().is_none_or(|piece| piece.len() >= 2 * READ_BYTES) {
                self.pieces.push_back(Vec::with_capacity(3 * READ_BYTES));
            }
            self.pieces
                .back_mut()
                .into_iter()
                .for_each(|piece| piece.extend_from_slice(&blocked.scratch[..count]));
            (self.buffered, self.received) = (self.buffered + count as u64, self.received + count as u64);
        } else {
            self.socket.socket().set_read_timeout(Some(PAUSE))?;
        }
        blocked.acknowledged_at = Some(Instant::now());
        self.shared.replication.replica.received.store(self.received, Release);
        self.state.read.store(self.received, Relaxed);
        let (applied, received, mut out) =
            (self.shared.log.end().to_string(), self.received.to_string(), Vec::new());
        frame(&mut out, &[b"REPLCONF", b"ACK", applied.as_bytes(), b"RECEIVED", received.as_bytes()]);
        self.shared.renamed.iter().for_each(|renames| renames.apply(&mut out, 0));
        self.socket.write_all(&out)
    }
}

/// Returns the size of the buffer. The primary holds all writes back when a member has yet to apply three quarters of what it may lack.
/// The buffer must be full before that, because only a full buffer ends the read or takes this replica out of the in-sync set.
fn buffer_max(shared: &Replicated) -> u64 {
    let allowed = Some(shared.member_lag_max(&shared.values()) / 2);
    let is_paced = shared.values().client_output_buffer_limit.replica.hard_bytes != 0;
    shared.memory.buffer_max(BUFFER_BYTES).min(allowed.filter(|_| is_paced).unwrap_or(u64::MAX))
}

impl Replicated {
    /// True if a member acknowledges only what its disk has.
    pub(super) fn acknowledges_from_disk(&self) -> bool {
        self.aof.is_on()
            && self.aof.policy() == redoubt_durability::aof::Policy::Always
            && !self.aof.spares_sync(self)
    }
}
