//! A replica of this server, as its connection's task feeds it: first a snapshot, unless it can do without, then the
//! backlog from its cursor on. Nothing is copied per replica but what the next write takes.

use crate::Replication;
use crate::stream::backlog::Backlog;
use bytes::Bytes;
use redoubt_engine::client::Client;
use redoubt_engine::client::output::Output;
use redoubt_locks::{Condvar, Mutex};
use redoubt_replication::{BacklogCursor, ReplIdHistory, ReplconfState, ReplicaAck, SendWindow};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicU8, Ordering::AcqRel, Ordering::Acquire, Ordering::Relaxed, Ordering::Release,
};
use std::time::Duration;

/// Bytes of the backlog taken for one write.
const PIECE_BYTES: usize = 256 * 1024;
/// Bytes of a snapshot that may wait for one replica; whoever makes the snapshot waits then.
const SNAPSHOT_BYTES_AHEAD: usize = 4 * 1024 * 1024;

const WAITS: u8 = 0;
const BULK: u8 = 1;
const ONLINE: u8 = 2;

/// Result of fetching more bytes to send to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refill {
    /// The output has more.
    More,
    /// There is nothing now; the task is woken when there is.
    Nothing,
    /// The connection must end.
    Close,
}

/// The locked part of a `Feed`: queued snapshot chunks, the replica's backlog cursor and last acknowledgement, and the
/// progress of its full sync.
#[derive(Default)]
struct FeedState {
    /// Parts of the snapshot, and of what goes before it.
    chunks: VecDeque<Bytes>,
    chunk_bytes: usize,
    cursor: Option<BacklogCursor>,
    /// The offset it is fed from.
    start: u64,
    /// Bytes of the stream that it was sent since.
    streamed: u64,
    /// Used for nodes of the deployment, which acknowledge every batch.
    window: SendWindow,
    standing: ReplicaAck,
    /// The offset that a member has received, and will apply before it leads.
    received: u64,
    /// The number of its reports that more of a long command has come.
    parts_received: u64,
    /// The time since which the replica has had work and acknowledged none of it.
    works_since: Option<Duration>,
    /// The snapshot is written to a file before it is sent.
    spooled: bool,
    /// The snapshot has no length and ends with a mark.
    marked: bool,
    /// All of the snapshot has been put into `chunks`.
    complete: bool,
    /// The stream may follow. After a snapshot that ends with a mark, not before the replica has confirmed it: old ones
    /// find the mark only where it ends what they have read.
    flows: bool,
    /// The replica is no longer fed.
    gone: bool,
    /// Time of the last output, milliseconds of replication's clock.
    moved_ms: u64,
    /// Bytes its connection had sent when they were last looked at, and when they had grown. Whoever loads a snapshot
    /// sends line breaks, which are no acknowledgements.
    seen_bytes: u64,
    seen_ms: u64,
    /// The snapshot is in a version that old servers do not read.
    new_format: bool,
    /// True once the replica has acknowledged an offset after its snapshot, which shows that it loaded it.
    confirmed: bool,
    /// Time since which the replica's output is above its soft limit.
    soft_ms: Option<u64>,
}

/// The primary's side of the link to one replica: its client, REPLCONF options and sync phase, and the snapshot chunks
/// and backlog position that it is sent next.
pub struct Feed {
    client: Arc<Client>,
    peer: ReplconfState,
    backlog: Arc<Backlog>,
    phase: AtomicU8,
    /// The task of the connection has nothing to send and waits to be woken.
    idle: AtomicBool,
    inner: Mutex<FeedState>,
    room: Condvar,
}

impl Feed {
    /// The connection of the replica, as a client.
    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the options that the replica sent in its handshake.
    pub fn peer(&self) -> &ReplconfState {
        &self.peer
    }

    pub(crate) fn new(client: Arc<Client>, peer: ReplconfState, backlog: Arc<Backlog>, now_ms: u64) -> Feed {
        let standing = ReplicaAck { heard_ms: now_ms, ..ReplicaAck::default() };
        let inner = FeedState { standing, moved_ms: now_ms, seen_ms: now_ms, ..FeedState::default() };
        Feed {
            client,
            peer,
            backlog,
            phase: AtomicU8::new(WAITS),
            idle: AtomicBool::new(false),
            inner: Mutex::new(inner),
            room: Condvar::new(),
        }
    }

    /// Address it is reached on.
    pub fn ip(&self) -> &str {
        match &self.peer.ip {
            Some(ip) => ip,
            None => self.client.addr.rsplit_once(':').map_or("", |(ip, _)| ip.trim_matches(['[', ']'])),
        }
    }

    /// Returns the replica's address for log messages.
    pub fn name(&self) -> String {
        match self.peer.port {
            0 => self.client.addr.clone(),
            port => format!("{}:{port}", self.ip()),
        }
    }

    /// `state` in INFO.
    pub(crate) fn state(&self) -> &'static str {
        match self.phase.load(Acquire) {
            WAITS => "wait_bgsave",
            BULK => "send_bulk",
            _ => "online",
        }
    }

    /// True once the replica has its snapshot.
    pub fn is_online(&self) -> bool {
        self.phase.load(Acquire) == ONLINE
    }

    /// True if an online replica has not confirmed the snapshot that it was sent.
    pub(crate) fn is_loading(&self) -> bool {
        let inner = self.inner.lock();
        !inner.confirmed && inner.standing.offset < inner.start
    }

    /// Returns the last acknowledgement.
    pub fn standing(&self) -> ReplicaAck {
        self.inner.lock().standing
    }

    /// Returns the offset that the replica has acknowledged, or will have with its snapshot, and a number that grows while it makes
    /// other progress; `None` while it waits for a snapshot.
    ///
    /// A snapshot cannot be acknowledged in parts, and soon fills a socket that nobody reads, so the bytes sent show its progress. In
    /// the stream only the replica's own word counts: the socket of one that has stopped takes small writes for minutes.
    pub(crate) fn reached(&self) -> Option<(u64, u64)> {
        let inner = self.inner.lock();
        inner.cursor?;
        let progress = match inner.complete && inner.chunks.is_empty() {
            true => inner.parts_received,
            false => self.client.net_out.load(Relaxed),
        };
        Some((inner.standing.offset.max(inner.start), progress))
    }

    /// Notes that the replica has received more of a command that it cannot acknowledge yet. That is no progress while it has not applied
    /// the commands before, and only fills its buffer.
    pub(crate) fn note_part_received(&self) {
        let mut inner = self.inner.lock();
        inner.parts_received += u64::from(inner.received <= inner.standing.offset);
    }

    /// Continues with the stream at an offset of the backlog. False if the backlog does not go back so far.
    pub(crate) fn resume(&self, offset: u64, history: &ReplIdHistory) -> bool {
        let Some(cursor) = self.backlog.cursor(offset) else { return false };
        let mut inner = self.inner.lock();
        let answer =
            if self.peer.psync2 { format!("+CONTINUE {}\r\n", history.id()) } else { "+CONTINUE\r\n".into() };
        inner.push(Bytes::from(answer));
        (inner.cursor, inner.start) = (Some(cursor), offset);
        (inner.complete, inner.flows) = (true, true);
        inner.standing.offset = offset;
        self.phase.store(ONLINE, Release);
        true
    }

    /// Sets the offset of this replica's snapshot, where its stream continues. A `spooled` snapshot is sent only once
    /// it is complete.
    pub(crate) fn cut(&self, offset: u64, spooled: bool) {
        let mut inner = self.inner.lock();
        // A client that wants only the snapshot gets no stream, so none is kept for it.
        let cursor = if inner.gone || self.peer.rdb_only { None } else { self.backlog.cursor(offset) };
        std::mem::replace(&mut inner.cursor, cursor)
            .into_iter()
            .for_each(|former| self.backlog.release(former));
        inner.start = offset;
        (inner.spooled, inner.marked) = (spooled, !spooled);
        drop(inner);
        self.phase.store(BULK, Release);
    }

    /// The snapshot is in a version that old servers do not read.
    pub(crate) fn note_new_format(&self) {
        self.inner.lock().new_format = true;
    }

    /// Returns whether the replica left without loading a snapshot in the new format; `None` if it was sent none.
    pub(crate) fn refused_format(&self) -> Option<bool> {
        let inner = self.inner.lock();
        (inner.new_format && !self.peer.rdb_only).then_some(!inner.confirmed)
    }

    /// False once the replica has left.
    pub(crate) fn is_fed(&self) -> bool {
        !self.inner.lock().gone
    }

    /// Puts a part of the snapshot into its queue; waits while that is full. False once nobody takes it any more.
    pub(crate) fn push(&self, chunk: Bytes) -> bool {
        let mut inner = self.inner.lock();
        while inner.chunk_bytes > SNAPSHOT_BYTES_AHEAD && !inner.gone {
            self.room.wait_for(&mut inner, Duration::from_secs(1));
        }
        if inner.gone {
            return false;
        }
        inner.push(chunk);
        drop(inner);
        self.client.mailbox.wake();
        true
    }

    /// Puts the header of a snapshot of known length into the queue. False if nobody takes it.
    pub(crate) fn push_header(&self, header: Bytes) -> bool {
        self.inner.lock().spooled = false;
        self.push(header)
    }

    /// Ends a streamed snapshot with its mark. That is one step, because the replica's answer to the mark starts the stream.
    pub(crate) fn finish_with(&self, mark: Bytes) {
        let mut inner = self.inner.lock();
        inner.push(mark);
        inner.complete = true;
        drop(inner);
        self.client.mailbox.wake();
    }

    /// Ends the snapshot, complete or failed.
    pub(crate) fn finish(&self, well: bool) {
        let mut inner = self.inner.lock();
        inner.complete = true;
        inner.gone |= !well;
        drop(inner);
        self.client.mailbox.wake();
    }

    /// Sends a line break, so that the replica does not give up while its snapshot is prepared.
    pub(crate) fn keep_alive(&self) {
        let mut inner = self.inner.lock();
        let quiet = inner.spooled || self.phase.load(Acquire) == WAITS;
        if !quiet || inner.complete || !inner.chunks.is_empty() {
            return;
        }
        inner.push(Bytes::from_static(b"\n"));
        drop(inner);
        self.client.mailbox.wake();
    }

    /// Fills an empty output with the next part of the snapshot or the stream. Returns whether something was added, there is
    /// nothing to send, or the connection must close.
    pub fn refill(&self, output: &mut Output, replication: &Replication) -> Refill {
        let now = replication.now();
        let (mut inner, now_ms) = (self.inner.lock(), now.as_millis() as u64);
        if inner.gone {
            return Refill::Close;
        }
        if let Some(chunk) = inner.chunks.pop_front() {
            inner.chunk_bytes -= chunk.len();
            inner.moved_ms = now_ms;
            output.append_shared(chunk);
            self.room.notify_all();
            return Refill::More;
        }
        if inner.complete && self.phase.load(Acquire) == BULK {
            if self.peer.rdb_only {
                return Refill::Close;
            }
            inner.standing.heard_ms = now_ms;
            inner.flows |= !inner.marked;
            self.phase.store(ONLINE, Release);
            tracing::info!("Synchronization with replica {} succeeded", self.name());
        }
        // The connection asks again after each acknowledgement.
        if !(inner.flows && inner.complete) || inner.window.is_full() {
            return Refill::Nothing;
        }
        let Some(cursor) = inner.cursor else { return Refill::Close };
        // Said before looking: whoever appends after the look finds it.
        self.idle.store(true, Release);
        let sent = match replication.feeding_limit(self) {
            Some(limit) => {
                let most = limit.saturating_sub(inner.start + inner.streamed).min(PIECE_BYTES as u64);
                self.backlog.read(cursor, &mut output.buffer, most as usize)
            }
            None => self.backlog.send(cursor, output, PIECE_BYTES),
        };
        match sent {
            Ok(0) => Refill::Nothing,
            Ok(bytes) => {
                self.idle.store(false, Release);
                inner.moved_ms = now_ms;
                inner.streamed += bytes as u64;
                inner.works_since.get_or_insert(now);
                let end = inner.start + inner.streamed;
                // Only members acknowledge each batch at once, and only while replies wait for that.
                match bytes < PIECE_BYTES && self.peer.member.is_some() && !replication.defers_acks() {
                    true => inner.window.sent(end, now),
                    false => inner.window.sent_part(),
                }
                Refill::More
            }
            Err(overrun) => {
                tracing::warn!("replica {}: {overrun}", self.name());
                Refill::Close
            }
        }
    }

    /// True if the replica's connection waits for the backlog to grow. The caller must wake it then.
    #[inline]
    pub(crate) fn take_idle(&self) -> bool {
        self.idle.load(Acquire) && self.idle.swap(false, AcqRel)
    }

    /// Returns the offset that counts for the in-sync set. WAIT counts what is applied.
    pub(crate) fn received(&self) -> u64 {
        let inner = self.inner.lock();
        inner.received.max(inner.standing.offset)
    }

    /// Records an acknowledgement. Returns the time that the replica took for what is new in it.
    pub(crate) fn acknowledge(
        &self,
        offset: u64,
        on_disk: Option<u64>,
        received: u64,
        now: Duration,
    ) -> Duration {
        let mut inner = self.inner.lock();
        inner.standing.acknowledge(offset, on_disk, now.as_millis() as u64);
        inner.window.acknowledged(received, now);
        inner.confirmed |= inner.complete && inner.chunks.is_empty();
        inner.flows |= inner.complete && inner.chunks.is_empty();
        if received <= inner.received {
            return Duration::ZERO;
        }
        inner.received = received;
        let next = (received < inner.start + inner.streamed).then_some(now);
        now.saturating_sub(std::mem::replace(&mut inner.works_since, next).unwrap_or(now))
    }

    /// Stops feeding the replica and frees its place in the backlog.
    pub(crate) fn end(&self) {
        let mut inner = self.inner.lock();
        inner.gone = true;
        if let Some(cursor) = inner.cursor.take() {
            self.backlog.release(cursor);
        }
        self.room.notify_all();
    }

    /// Bytes of the stream it has not taken yet.
    pub(crate) fn lag_bytes(&self) -> u64 {
        self.inner.lock().cursor.map_or(0, |cursor| self.backlog.lag(cursor))
    }

    /// True if the replica's lag exceeds the hard limit, or the soft one for too long. `soft` is bytes and
    /// milliseconds; 0 bytes: no limit.
    pub(crate) fn is_over(&self, hard: u64, soft: (u64, u64), now_ms: u64) -> bool {
        let lag = self.lag_bytes();
        let mut inner = self.inner.lock();
        if soft.0 == 0 || lag <= soft.0 {
            inner.soft_ms = None;
        }
        let late = soft.0 != 0 && lag > soft.0 && {
            let since = *inner.soft_ms.get_or_insert(now_ms);
            now_ms - since > soft.1
        };
        late || (hard != 0 && lag > hard)
    }

    /// Returns the milliseconds since the replica's last sign of life: anything it sent, or room for more of the snapshot.
    /// An online replica that used SYNC sends nothing and never counts as silent.
    pub(crate) fn silent_ms(&self, now_ms: u64) -> u64 {
        let mut inner = self.inner.lock();
        let sent = self.client.net_in.load(Relaxed);
        if sent != inner.seen_bytes {
            (inner.seen_bytes, inner.seen_ms) = (sent, now_ms);
        }
        let heard = match self.phase.load(Acquire) {
            ONLINE if !self.peer.psync => now_ms,
            ONLINE => inner.standing.heard_ms.max(inner.seen_ms),
            _ if inner.chunks.is_empty() => now_ms,
            _ => inner.moved_ms,
        };
        now_ms.saturating_sub(heard)
    }
}

impl FeedState {
    fn push(&mut self, chunk: Bytes) {
        if chunk.is_empty() {
            return;
        }
        self.chunk_bytes += chunk.len();
        self.chunks.push_back(chunk);
    }
}
