//! A link: one socket between two nodes that carries the sessions of many clients (docs/decisions/0012-links.md).
//!
//! A frame is the number of its session, a kind and a count, and for `DATA`, `STATE` and `PLACE` that many bytes. A session has at most
//! `WINDOW` bytes under way in each direction, so one whose reader is slow holds up no other.

use bytes::Bytes;
use redoubt_engine::client::output::Output;
use redoubt_engine::data::memory::BookedBytes;
use redoubt_ha::release::Released;
use redoubt_os::socket::{Socket, poll_fill};
use redoubt_replication::ForwardedSessionId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

const OPEN: u8 = 0;
const DATA: u8 = 1;
/// The receiver has read this many more bytes.
const CREDIT: u8 = 2;
/// With a count of 1, the session has exceeded a limit for clients.
const CLOSE: u8 = 3;
/// The client's state for the requests that follow. All earlier ones are answered.
const STATE: u8 = 4;
/// The client has closed its side: no request follows, and replies are still wanted.
const END: u8 = 5;
/// The forwarding node has this many further replies.
const CONFIRM: u8 = 6;
/// The serving node's `LinkPlace`. It belongs to no session.
const PLACE: u8 = 7;

const HEADER_BYTES: usize = 9;
const WINDOW: usize = 1024 * 1024;
/// Most bytes of a `DATA` frame.
const FRAME_BYTES: usize = 64 * 1024;
/// Bytes of one read, and the unsent bytes from which on large writes wait their turn.
const BUFFER_BYTES: usize = 256 * 1024;
/// Writes up to this size never wait for other sessions.
const SMALL_BYTES: usize = 8 * 1024;
/// An idle session keeps buffers up to this size.
const KEPT_BYTES: usize = 512;
/// Most parts of one write.
const PARTS_MAX: usize = 64;
/// Any value would do, since no frame waits for the log.
const UNHELD: Released = Released { upto: [0; _], ended: [0; _], life: 0 };
/// Most turns of the worker for which a small write waits for further requests.
const GATHER_TURNS: usize = 4;

/// The id that the serving node has given a link, and an offset that its log has reached as the primary of a shard and epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkPlace {
    pub(crate) link: u64,
    pub(crate) shard: u64,
    pub(crate) epoch: u64,
    pub(crate) offset: u64,
}

impl LinkPlace {
    fn decode(bytes: &[u8]) -> Option<LinkPlace> {
        let [link, shard, epoch, offset] = bytes.as_chunks().0.first_chunk()?.map(u64::from_be_bytes);
        Some(LinkPlace { link, shard, epoch, offset })
    }
}

/// The phases of a link, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LinkPhase {
    #[default]
    Dialling,
    Up,
    Lost,
}

/// The part of a session that its link changes.
#[derive(Default)]
struct SessionBuffers {
    /// Bytes that have arrived, of which the first `read` are taken.
    input: Vec<u8>,
    read: usize,
    state: Option<Vec<u8>>,
    /// Bytes that were sent and not credited, and bytes that were read and not credited.
    sent: usize,
    owed: usize,
    /// Replies that were confirmed since the last look.
    confirmed: u64,
    /// The other side has closed the session.
    has_ended: bool,
    /// The serving node has closed it, or will, for a limit of clients.
    is_over_limit: bool,
    /// `END` was sent or has arrived.
    is_half_closed: bool,
    awaits_turn: bool,
    waker: Option<Waker>,
}

impl SessionBuffers {
    fn wake(&self) {
        self.waker.iter().for_each(Waker::wake_by_ref);
    }

    fn wait<T>(&mut self, cx: &Context<'_>) -> Poll<T> {
        self.waker.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
        Poll::Pending
    }
}

/// One end of a link, which its task and its sessions share.
#[derive(Default)]
pub(crate) struct NodeLink {
    phase: Cell<LinkPhase>,
    sessions: RefCell<BTreeMap<u32, Rc<RefCell<SessionBuffers>>>>,
    last_number: Cell<u32>,
    /// Frames to be written. Long strings in them are those of their keys, not copies.
    unsent: RefCell<Output>,
    /// The sessions that wait for room in `unsent`.
    writers: RefCell<VecDeque<Rc<RefCell<SessionBuffers>>>>,
    heard_at: Cell<Option<Instant>>,
    waker: Cell<Option<Waker>>,
    /// True if the link is up only with the first `PLACE`.
    awaits_place: Cell<bool>,
    place: Cell<Option<LinkPlace>>,
}

/// The owner of a link. Its sessions fail when this is dropped.
#[derive(Default)]
pub(crate) struct LinkDriver(pub(crate) Rc<NodeLink>);

impl Drop for LinkDriver {
    fn drop(&mut self) {
        self.0.enter(LinkPhase::Lost);
    }
}

impl LinkDriver {
    /// Exchanges frames until the socket fails. `accept` gets the sessions that the other side opens.
    pub(crate) async fn run(
        &self,
        socket: &mut Socket,
        mut booking: BookedBytes,
        mut accept: impl FnMut(LinkSession),
    ) -> io::Result<()> {
        let (link, mut input, mut gathered) = (&self.0, Vec::new(), (0, 0));
        if !link.awaits_place.get() {
            link.enter(LinkPhase::Up);
        }
        std::future::poll_fn(|cx| {
            let written = if link.gathers(&mut gathered) {
                // One poll of `yield_now` wakes this task after the worker has polled its sockets again.
                let _ = pin!(tokio::task::yield_now()).poll(cx);
                Ok(())
            } else {
                link.waker.set(Some(cx.waker().clone()));
                link.write(cx, socket)
            };
            let mut turn = 0;
            // Replies that came before a reset still count.
            while turn < BUFFER_BYTES || written.is_err() {
                input.reserve(FRAME_BYTES.max(BUFFER_BYTES.saturating_sub(input.len())));
                booking.set(input.capacity() + link.unsent.borrow().buffer.capacity());
                match poll_fill(&mut input, |buf| socket.poll_read(cx, buf))? {
                    Poll::Pending if written.is_ok() => return Poll::Pending,
                    Poll::Pending => return Poll::Ready(written),
                    Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                    Poll::Ready(count) => turn += count,
                }
                link.heard_at.set(Some(Instant::now()));
                let taken = link.take_frames(&input, &mut accept)?;
                input.drain(..taken);
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }
}

impl NodeLink {
    fn enter(&self, phase: LinkPhase) {
        self.phase.set(phase);
        self.sessions.borrow().values().for_each(|session| session.borrow().wake());
    }

    /// Keeps the sessions of a new link waiting until the other node has named its place.
    pub(crate) fn await_place(&self) {
        self.awaits_place.set(true);
    }

    pub(crate) fn send_place(&self, LinkPlace { link, shard, epoch, offset }: LinkPlace) {
        let numbers = [link, shard, epoch, offset].map(u64::to_be_bytes);
        self.send(0, PLACE, size_of_val(&numbers), numbers.as_flattened());
    }

    /// True if further sessions may be opened.
    pub(crate) fn takes_sessions(&self) -> bool {
        self.phase.get() != LinkPhase::Lost && self.last_number.get() < u32::MAX
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.sessions.borrow().is_empty()
    }

    /// Opens a session, which needs no answer.
    pub(crate) fn open(self: &Rc<Self>) -> LinkSession {
        self.last_number.set(self.last_number.get() + 1);
        self.send(self.last_number.get(), OPEN, 0, &[]);
        self.add(self.last_number.get())
    }

    fn add(self: &Rc<Self>, number: u32) -> LinkSession {
        let buffers = Rc::default();
        self.sessions.borrow_mut().insert(number, Rc::clone(&buffers));
        LinkSession { link: Rc::clone(self), number, buffers, is_closed: false }
    }

    /// Queues a frame. The link's task runs after those that are ready now, so their frames leave in one write.
    #[inline]
    fn send(&self, number: u32, kind: u8, count: usize, bytes: &[u8]) {
        self.send_later(number, kind, count, bytes);
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Queues a frame that is worth no write of its own.
    #[inline]
    fn send_later(&self, number: u32, kind: u8, count: usize, bytes: &[u8]) {
        let ([a, b, c, d], [e, f, g, h]) = (number.to_be_bytes(), (count as u32).to_be_bytes());
        let unsent = &mut self.unsent.borrow_mut().buffer;
        unsent.extend_from_slice(&[a, b, c, d, kind, e, f, g, h]);
        unsent.extend_from_slice(bytes);
    }

    /// True if requests wait another turn for those of other clients, because the last turn has brought some. Each write
    /// wakes all nodes of the shard. `gathered` has the bytes and turns so far.
    fn gathers(&self, gathered: &mut (usize, usize)) -> bool {
        let (unsent, (bytes, turns)) = (self.unsent.borrow().pending(), *gathered);
        let has_clients = self.last_number.get() > 0 && self.sessions.borrow().len() > 1;
        let waits = has_clients && (bytes + 1..SMALL_BYTES).contains(&unsent) && turns < GATHER_TURNS;
        *gathered = if waits { (unsent, turns + 1) } else { (0, 0) };
        waits
    }

    fn write(&self, cx: &mut Context<'_>, socket: &mut Socket) -> io::Result<()> {
        let mut unsent = self.unsent.borrow_mut();
        while unsent.pending() > 0 {
            let written = if unsent.is_split() {
                let mut parts = [IoSlice::new(&[]); PARTS_MAX];
                let filled = unsent.parts(UNHELD, &mut parts);
                socket.poll_write_parts(cx, &parts[..filled])
            } else {
                socket.poll_write(cx, unsent.sendable(UNHELD))
            };
            match written? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(count) => unsent.advance(count),
                Poll::Pending => break,
            }
        }
        let mut writers = self.writers.borrow_mut();
        if unsent.pending() < BUFFER_BYTES && !writers.is_empty() {
            for writer in std::iter::from_fn(|| writers.pop_front()).take(BUFFER_BYTES / FRAME_BYTES) {
                writer.borrow_mut().awaits_turn = false;
                writer.borrow().wake();
            }
            // The woken sessions may have closed, so the link wakes itself to serve the next ones.
            cx.waker().wake_by_ref();
        }
        Ok(())
    }

    /// Gives the complete frames to their sessions, and returns their length.
    fn take_frames(self: &Rc<Self>, input: &[u8], accept: &mut impl FnMut(LinkSession)) -> io::Result<usize> {
        let mut rest = input;
        while let Some((&[a, b, c, d, kind, e, f, g, h], body)) = rest.split_first_chunk::<HEADER_BYTES>() {
            let (number, count) =
                (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h]) as usize);
            let length = match kind {
                DATA if count <= FRAME_BYTES => count,
                STATE | PLACE => count,
                OPEN | CREDIT | CLOSE | END | CONFIRM => 0,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            };
            let Some((bytes, behind)) = body.split_at_checked(length) else { break };
            rest = behind;
            if kind == OPEN {
                accept(self.add(number));
                continue;
            }
            if kind == PLACE {
                self.place.set(Some(LinkPlace::decode(bytes).ok_or(io::ErrorKind::InvalidData)?));
                if self.awaits_place.take() {
                    self.enter(LinkPhase::Up);
                }
                continue;
            }
            // The session may have been closed here meanwhile.
            let sessions = self.sessions.borrow();
            let Some(mut session) = sessions.get(&number).map(|session| session.borrow_mut()) else {
                continue;
            };
            match kind {
                DATA if session.input.len() - session.read + count <= WINDOW => {
                    if count == FRAME_BYTES && session.input.len() < FRAME_BYTES {
                        // Another frame will follow.
                        session.input.reserve(2 * FRAME_BYTES);
                    }
                    session.input.extend_from_slice(bytes)
                }
                CREDIT if count <= session.sent => session.sent -= count,
                STATE => session.state = Some(bytes.to_vec()),
                CONFIRM => session.confirmed += count as u64,
                CLOSE => (session.has_ended, session.is_over_limit) = (true, count == 1),
                END => session.is_half_closed = true,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
            session.wake();
        }
        Ok(input.len() - rest.len())
    }
}

/// One end of a client's session on a link: a stream of bytes in each direction, for one task.
pub struct LinkSession {
    link: Rc<NodeLink>,
    number: u32,
    buffers: Rc<RefCell<SessionBuffers>>,
    is_closed: bool,
}

impl LinkSession {
    /// Waits for the link's login. False if that has failed.
    pub(crate) fn poll_up(&self, cx: &Context<'_>) -> Poll<bool> {
        match self.link.phase.get() {
            LinkPhase::Dialling => self.buffers.borrow_mut().wait(cx),
            phase => Poll::Ready(phase == LinkPhase::Up),
        }
    }

    /// True unless the other side is known to be gone.
    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        self.link.phase.get() != LinkPhase::Lost && !self.buffers.borrow().has_ended
    }

    /// Returns the time at which anything last arrived on the link.
    pub(crate) fn heard_at(&self) -> Option<Instant> {
        self.link.heard_at.get()
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Returns the id under which the serving node knows this session.
    pub(crate) fn id(&self) -> Option<ForwardedSessionId> {
        Some(ForwardedSessionId { link: self.place()?.link, number: self.number })
    }

    /// Returns the place that the serving node has last named.
    #[inline]
    pub(crate) fn place(&self) -> Option<LinkPlace> {
        self.link.place.get()
    }

    /// Confirms this many further replies, with the link's next write.
    #[inline]
    pub(crate) fn confirm(&self, count: u32) {
        self.link.send_later(self.number, CONFIRM, count as usize, &[]);
    }

    /// Returns the number of replies that were confirmed since the last call.
    #[inline]
    pub fn take_confirmed(&self) -> u64 {
        std::mem::take(&mut self.buffers.borrow_mut().confirmed)
    }

    /// Tells the other node that no request follows.
    pub(crate) fn half_close(&self) {
        if !std::mem::replace(&mut self.buffers.borrow_mut().is_half_closed, true) {
            self.link.send(self.number, END, 0, &[]);
        }
    }

    #[inline]
    pub(crate) fn is_half_closed(&self) -> bool {
        self.buffers.borrow().is_half_closed
    }

    /// Has the end of the session close its client too, because that has exceeded a limit here.
    pub fn note_over_limit(&self) {
        self.buffers.borrow_mut().is_over_limit = true;
    }

    pub(crate) fn is_over_limit(&self) -> bool {
        self.buffers.borrow().is_over_limit
    }

    /// Waits for `is_over_limit`, without taking what has arrived.
    pub(crate) fn poll_over_limit(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_over_limit() { Poll::Ready(()) } else { self.buffers.borrow_mut().wait(cx) }
    }

    pub(crate) fn send_state(&self, state: &[u8]) {
        self.link.send(self.number, STATE, state.len(), state);
    }

    /// Returns the state that has come for the requests which were just read.
    #[inline]
    pub fn take_state(&self) -> Option<Vec<u8>> {
        self.buffers.borrow_mut().state.take()
    }

    /// True if bytes have arrived that were not read yet.
    pub fn has_unread(&self) -> bool {
        !self.buffers.borrow().input.is_empty()
    }

    /// Returns the number of bytes that the link has yet to write.
    pub fn unsent(&self) -> usize {
        self.link.unsent.borrow().pending()
    }

    /// Appends all that has arrived to `to`, also from a lost link. False at the end of the session. While it waits, the link has the
    /// bytes of `to`, so that the rest of a reply is put behind them without a further copy.
    #[inline]
    pub(crate) fn poll_take(&self, cx: &Context<'_>, to: &mut Vec<u8>) -> Poll<bool> {
        let (is_open, mut buffers) = (self.is_open(), self.buffers.borrow_mut());
        let count = buffers.input.len() - buffers.read;
        match count {
            0 if is_open => {
                if !to.is_empty() {
                    debug_assert!(buffers.input.is_empty(), "the start of a reply is in one place");
                    std::mem::swap(to, &mut buffers.input);
                    buffers.read = buffers.input.len();
                } else if to.capacity() > KEPT_BYTES {
                    *to = Vec::new();
                }
                return buffers.wait(cx);
            }
            _ if to.is_empty() => std::mem::swap(to, &mut buffers.input),
            _ => to.append(&mut buffers.input),
        }
        buffers.read = 0;
        self.credit(&mut buffers, count);
        Poll::Ready(count > 0)
    }

    #[inline]
    fn credit(&self, buffers: &mut SessionBuffers, count: usize) {
        if buffers.input.is_empty() && buffers.input.capacity() > KEPT_BYTES {
            buffers.input = Vec::new();
        }
        buffers.owed += count;
        if buffers.owed >= WINDOW / 4 {
            self.link.send(self.number, CREDIT, std::mem::take(&mut buffers.owed), &[]);
        }
    }

    /// Like `AsyncWrite::poll_write`, without a copy of long strings.
    pub fn poll_write_shared(&self, cx: &Context<'_>, bytes: &Bytes) -> Poll<io::Result<usize>> {
        self.poll_frame(cx, bytes.len(), |count| {
            if count <= SMALL_BYTES {
                return self.link.send(self.number, DATA, count, &bytes[..count]);
            }
            self.link.send(self.number, DATA, count, &[]);
            self.link.unsent.borrow_mut().append_shared(bytes.slice(..count));
        })
    }

    /// Waits for this session's turn, and has `send` queue a frame with as many of `len` bytes as it may. Returns their number.
    #[inline]
    fn poll_frame(&self, cx: &Context<'_>, len: usize, send: impl FnOnce(usize)) -> Poll<io::Result<usize>> {
        ready!(self.poll_up(cx));
        self.check()?;
        let mut buffers = self.buffers.borrow_mut();
        // The requests of a client that has left still run, as in Redis.
        if buffers.has_ended {
            return Poll::Ready(Ok(len));
        }
        if buffers.sent == WINDOW {
            return buffers.wait(cx);
        }
        if len > SMALL_BYTES && self.unsent() >= BUFFER_BYTES {
            if !std::mem::replace(&mut buffers.awaits_turn, true) {
                self.link.writers.borrow_mut().push_back(Rc::clone(&self.buffers));
            }
            return buffers.wait(cx);
        }
        let count = len.min(FRAME_BYTES).min(WINDOW - buffers.sent);
        buffers.sent += count;
        send(count);
        Poll::Ready(Ok(count))
    }

    /// Fails once the link is lost.
    #[inline]
    fn check(&self) -> io::Result<()> {
        if self.link.phase.get() == LinkPhase::Lost {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }

    fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.link.send(self.number, CLOSE, self.is_over_limit().into(), &[]);
        }
    }
}

/// Requests that are unread when the link is lost do not run any more: their clients have gone on without them.
impl AsyncRead for LinkSession {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        let buffers = &mut *self.buffers.borrow_mut();
        if buffers.input.is_empty() && !buffers.has_ended && !buffers.is_half_closed {
            return buffers.wait(cx);
        }
        let count = buf.remaining().min(buffers.input.len() - buffers.read);
        buf.put_slice(&buffers.input[buffers.read..][..count]);
        buffers.read += count;
        if buffers.read * 2 >= buffers.input.len() {
            buffers.input.drain(..std::mem::take(&mut buffers.read));
        }
        self.credit(buffers, count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for LinkSession {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_frame(cx, bytes.len(), |count| self.link.send(self.number, DATA, count, &bytes[..count]))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}

impl Drop for LinkSession {
    fn drop(&mut self) {
        self.close();
        self.link.sessions.borrow_mut().remove(&self.number);
    }
}

#[cfg(test)]
mod tests;
