//! A connection to the primary that many clients of one worker share, as long as they send nothing that needs a
//! connection of its own: requests of all that are at hand go in one write, their replies come in one read.
//!
//! A client's `ForwardQueue` does not know the difference: it has a [`SharedConnHandle`] in place of a socket.

use super::sharing::{ClientReplies, SharedQueue};
use super::state::{SetupCommands, UpstreamState};
use super::upstream_event::UpstreamEvent;
use crate::ForwardingContext;
use redoubt_client::PeerError;
use redoubt_node::Endpoint;
use redoubt_os::socket::{Socket, poll_fill};
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// Bytes asked for in one read.
const READ_BYTES: usize = 64 * 1024;
/// Reads before others get their turn.
const READS_PER_TURN: usize = 8;

/// Time without a reply after which further clients take another connection, instead of waiting behind a slow call.
const STALL: Duration = Duration::from_millis(250);

/// A worker's connections to primaries, each shared by several forwarded clients.
#[derive(Default)]
pub(super) struct SharedConnections(Vec<Weak<SharedConnection>>);

/// Phase of a shared connection to the primary: being set up, ready or lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SharedPhase {
    /// Connecting, or waiting for the handshake's replies.
    Coming,
    Ready,
    Lost,
}

/// One connection to a primary on which several clients of a worker forward their requests: its session state, phase,
/// request queue and the clients' reply buffers.
struct SharedConnection {
    context: Arc<ForwardingContext>,
    endpoint: Endpoint,
    state: UpstreamState,
    is_encrypted: bool,
    phase: Cell<SharedPhase>,
    /// True if no further client may join this connection.
    retired: Cell<bool>,
    /// The other node has refused this node's login.
    refused: Cell<bool>,
    sharing: RefCell<SharedQueue>,
    /// Time of the last reply, or of the first request after it.
    waits_since: Cell<Instant>,
    clients: RefCell<Vec<Rc<ClientReplies>>>,
    /// Waker of the task that reads and writes.
    waker: RefCell<Option<Waker>>,
}

/// A client's handle on a shared connection. Once it is dropped, the client's outstanding replies are discarded.
pub(super) struct SharedConnHandle {
    connection: Rc<SharedConnection>,
    client: Rc<ClientReplies>,
    /// True once the client has got the `Connected` event.
    told: bool,
}

impl SharedConnections {
    /// Returns a handle on a shared connection to this node with this state.
    pub(super) fn join(
        &mut self,
        context: &Arc<ForwardingContext>,
        endpoint: &Endpoint,
        state: UpstreamState,
    ) -> SharedConnHandle {
        self.0.retain(|connection| connection.strong_count() > 0);
        let fits = |connection: &Rc<SharedConnection>| {
            !connection.retired.get()
                && connection.endpoint == *endpoint
                && connection.state == state
                && connection.is_encrypted == context.ha.peers.encrypts()
        };
        let found = self.0.iter().filter_map(Weak::upgrade).find(fits);
        let connection = found.unwrap_or_else(|| {
            let connection = SharedConnection::begin(context, endpoint.clone(), state);
            self.0.push(Rc::downgrade(&connection));
            connection
        });
        let client = Rc::new(ClientReplies::default());
        let mut clients = connection.clients.borrow_mut();
        client.index.set(clients.len());
        clients.push(Rc::clone(&client));
        drop(clients);
        SharedConnHandle { connection, client, told: false }
    }
}

impl SharedConnection {
    /// Starts to open a shared connection.
    fn begin(
        context: &Arc<ForwardingContext>,
        endpoint: Endpoint,
        state: UpstreamState,
    ) -> Rc<SharedConnection> {
        let connection = Rc::new(SharedConnection {
            context: Arc::clone(context),
            endpoint,
            state,
            is_encrypted: context.ha.peers.encrypts(),
            phase: Cell::new(SharedPhase::Coming),
            retired: Cell::new(false),
            refused: Cell::new(false),
            sharing: RefCell::default(),
            waits_since: Cell::new(Instant::now()),
            clients: RefCell::default(),
            waker: RefCell::default(),
        });
        tokio::task::spawn_local(Rc::clone(&connection).run());
        connection
    }

    async fn run(self: Rc<SharedConnection>) {
        tokio::select! {
            biased;
            () = std::future::poll_fn(|cx| self.poll_unused(cx)) => {}
            outcome = self.serve() => if let Err(error) = outcome {
                tracing::debug!("no connection to {}:{}: {error}", self.endpoint.host, self.endpoint.port);
            },
        }
        self.retired.set(true);
        self.phase.set(SharedPhase::Lost);
        self.sharing.borrow_mut().lost();
        self.wake_all();
    }

    /// Connects, then exchanges requests and replies until the connection is lost.
    async fn serve(&self) -> io::Result<()> {
        let SetupCommands { bytes, count, .. } = self.state.greeting(&self.context, self.endpoint.node);
        let greeted = self.context.ha.peers.greet(&self.endpoint, &bytes, count).await;
        self.refused.set(matches!(greeted, Err(PeerError::Login(_))));
        let (mut stream, mut buf) = greeted?;
        self.phase.set(SharedPhase::Ready);
        self.wake_all();
        std::future::poll_fn(|cx| self.poll(cx, &mut stream, &mut buf)).await
    }

    /// Ready when no client uses the connection any more.
    fn poll_unused(&self, cx: &Context<'_>) -> Poll<()> {
        *self.waker.borrow_mut() = Some(cx.waker().clone());
        if self.clients.borrow().is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Writes what there is and reads what comes.
    fn poll(&self, cx: &mut Context<'_>, stream: &mut Socket, buf: &mut Vec<u8>) -> Poll<io::Result<()>> {
        let mut sharing = self.sharing.borrow_mut();
        for _ in 0..READS_PER_TURN {
            while let bytes @ [_, ..] = sharing.unsent() {
                match stream.poll_write(cx, bytes) {
                    Poll::Ready(written) => sharing.wrote(written?),
                    Poll::Pending => break,
                }
            }
            buf.reserve(READ_BYTES);
            match poll_fill(buf, |buf| stream.poll_read(cx, buf))? {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Poll::Ready(_) => sharing.received(buf).map_err(|_| io::ErrorKind::InvalidData)?,
            }
            self.waits_since.set(Instant::now());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn wake(&self) {
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    fn wake_all(&self) {
        self.clients.borrow().iter().for_each(|client| client.wake());
    }
}

impl SharedConnHandle {
    /// The state its connection has.
    pub(super) fn state(&self) -> &UpstreamState {
        &self.connection.state
    }

    /// Waits for the connection, or for replies, which it takes only if there is `room`.
    pub(super) fn poll(
        &mut self,
        cx: &Context<'_>,
        room: bool,
        replies: &mut Vec<u8>,
    ) -> Poll<UpstreamEvent> {
        let phase = self.connection.phase.get();
        if phase == SharedPhase::Ready && !std::mem::replace(&mut self.told, true) {
            return Poll::Ready(UpstreamEvent::Connected);
        }
        if self.client.has_replies() {
            if room {
                self.client.take_replies(replies);
                return Poll::Ready(UpstreamEvent::Read);
            }
        } else if phase == SharedPhase::Lost {
            let is_refused = self.connection.refused.get();
            return Poll::Ready(if is_refused { UpstreamEvent::Refused } else { UpstreamEvent::Lost });
        }
        self.client.register(cx);
        Poll::Pending
    }

    /// Sends requests, which `replies` replies will answer.
    pub(super) fn push(&self, requests: &[u8], replies: usize) {
        let mut sharing = self.connection.sharing.borrow_mut();
        let wakes = sharing.unsent().is_empty();
        if sharing.is_idle() {
            self.connection.waits_since.set(Instant::now());
        }
        sharing.push(&self.client, requests, replies);
        if wakes {
            self.connection.wake();
        }
    }

    /// Bytes of its requests that were never written, once the connection is lost.
    pub(super) fn unwritten(&self) -> usize {
        self.client.unwritten()
    }

    /// True if requests can be sent on the connection.
    pub(super) fn is_open(&self) -> bool {
        self.connection.phase.get() == SharedPhase::Ready && !self.connection.retired.get()
    }

    /// True if a request has been holding up the connection for long.
    pub(super) fn is_stalled(&self) -> bool {
        !self.connection.sharing.borrow().is_idle() && self.connection.waits_since.get().elapsed() >= STALL
    }

    /// True if the connection has ended.
    pub(super) fn is_lost(&self) -> bool {
        self.connection.phase.get() == SharedPhase::Lost
    }

    /// Marks the shared connection as not to be used for new requests, because the node refuses them.
    pub(super) fn retire(&self) {
        self.connection.retired.set(true);
    }
}

impl Drop for SharedConnHandle {
    fn drop(&mut self) {
        self.client.leave();
        let mut clients = self.connection.clients.borrow_mut();
        let at = self.client.index.get();
        clients.swap_remove(at);
        if let Some(moved) = clients.get(at) {
            moved.index.set(at);
        }
        if clients.is_empty() {
            self.retire();
            self.connection.wake();
        }
    }
}
