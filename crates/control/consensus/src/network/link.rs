//! An outgoing link to another node: connects on demand, matches responses to requests, and detects silence.

use super::super::codec::{self, RecordKind};
use super::connections::{FrameQueue, Outbox};
use super::dial::{DialledPeer, LinkTarget};
use super::file_age::WriteCount;
use super::handshake::HandshakeError;
use super::trust::{GRACE, TrustedPeer};
use super::wire::{self, AddressReport, Frame, RaftRequest, RaftResponse, ReadTimeouts, WireError};
use super::{RaftTransport, Stream};
use redoubt_locks::Mutex;
use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::{AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::timeout;

/// Frames waiting to be written; more are refused.
const QUEUE: usize = 128;

/// A connection is made anew after so many unanswered pings. Nothing else notices a dead one that only carries messages.
const MISSED_PINGS_MAX: u32 = 3;

/// Each failed attempt to connect adds one pause before the next, up to this many.
const PAUSES_MAX: u32 = 8;

/// Selects one of the two links to a peer: the main one, or the bulk one that keeps snapshots from delaying heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum TrafficClass {
    Main,
    Bulk,
}

/// The reason why a call to a peer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RaftCallError {
    /// There is no connection.
    #[error("not reachable: {0}")]
    Unreachable(String),
    /// No response came in time. The request may or may not have been sent.
    #[error("no answer in {0:?}")]
    Timeout(Duration),
    /// The connection broke. The request may or may not have been sent.
    #[error("the connection broke")]
    Broken,
    /// The request cannot be encoded.
    #[error("{0}")]
    Encoding(String),
}

/// The outcome of the last attempt to connect to an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerAnswer {
    /// Not tried yet, no answer in time, or a node that does not admit this one.
    Unknown,
    /// The machine says that nothing listens there.
    NotListening,
    /// A node that belonged to no deployment.
    Alone,
    /// A node of a deployment.
    Member,
}

impl PeerAnswer {
    fn of(outcome: &Result<DialledPeer, HandshakeError>) -> PeerAnswer {
        match outcome {
            Ok(dialled) if dialled.other.peer.cluster.is_some() => PeerAnswer::Member,
            Ok(_) => PeerAnswer::Alone,
            Err(HandshakeError::Wire(WireError::Io(error)))
                if error.kind() == io::ErrorKind::ConnectionRefused =>
            {
                PeerAnswer::NotListening
            }
            Err(_) => PeerAnswer::Unknown,
        }
    }
}

/// The requests on a link that await a response: by request id, the channel to the caller.
type PendingRpcs = HashMap<u64, oneshot::Sender<RaftResponse>>;

/// An established connection and its pending requests.
#[derive(Debug, Clone)]
struct OpenLink {
    out: Outbox,
    /// Requests that wait for their responses; `None` once the connection has ended.
    waiting: Arc<Mutex<Option<PendingRpcs>>>,
    heard: Arc<Mutex<Instant>>,
    close: Arc<Notify>,
    /// Asks for a ping before it is due.
    ping: Arc<Notify>,
    /// True if a request or message was sent since the last ping.
    is_used: Arc<AtomicBool>,
    is_encrypted: bool,
}

/// The state of an outgoing link: up with its connection, or down with the number of attempts and the last error.
#[derive(Debug, Clone)]
enum RaftLinkState {
    Up(OpenLink),
    /// The number counts tries.
    Down(u64, String),
}

/// An outgoing link to a peer that connects on demand.
#[derive(Debug)]
pub(super) struct RaftLink {
    state: watch::Receiver<RaftLinkState>,
    demand: Arc<Notify>,
    answer: Arc<Mutex<PeerAnswer>>,
    ids: AtomicU64,
    used: Mutex<Instant>,
    silence: Duration,
}

/// Removes a request from the pending list when its caller stops waiting.
struct RpcGuard<'a>(&'a OpenLink, u64);

impl Drop for RpcGuard<'_> {
    fn drop(&mut self) {
        if let Some(waiting) = self.0.waiting.lock().as_mut() {
            waiting.remove(&self.1);
        }
    }
}

impl RaftLink {
    pub(super) fn start(net: &Arc<RaftTransport>, target: LinkTarget, class: TrafficClass) -> Arc<RaftLink> {
        let (tell, state) = watch::channel(RaftLinkState::Down(0, "no answer yet".into()));
        let demand = Arc::new(Notify::new());
        let silence = net.times.silence;
        let answer = Arc::new(Mutex::new(PeerAnswer::Unknown));
        let link = RaftLink {
            state,
            demand,
            answer,
            ids: AtomicU64::new(0),
            used: Mutex::new(Instant::now()),
            silence,
        };
        let link = Arc::new(link);
        let task = keep(
            Arc::downgrade(net),
            (target, class),
            Arc::clone(&link.demand),
            Arc::clone(&link.answer),
            tell,
        );
        let mut stop = net.stop.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = task => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        link
    }

    pub(super) fn answer(&self) -> PeerAnswer {
        *self.answer.lock()
    }

    /// Returns the reason why there is no connection, unless there is one.
    pub(super) fn failure(&self) -> Option<String> {
        match &*self.state.borrow() {
            RaftLinkState::Up(_) => None,
            RaftLinkState::Down(_, why) => Some(why.clone()),
        }
    }

    pub(super) fn is_encrypted(&self) -> Option<bool> {
        if let RaftLinkState::Up(live) = &*self.state.borrow() { Some(live.is_encrypted) } else { None }
    }

    /// Closes the connection if the peer has answered nothing on it for this long.
    pub(super) fn close_if_silent(&self, limit: Duration) {
        if let RaftLinkState::Up(live) = &*self.state.borrow()
            && live.heard.lock().elapsed() > limit
        {
            live.close.notify_one();
        }
    }

    pub(super) fn unused_for(&self) -> Duration {
        self.used.lock().elapsed()
    }

    async fn live(&self) -> Result<OpenLink, RaftCallError> {
        let mut state = self.state.clone();
        let tried = match &*state.borrow_and_update() {
            RaftLinkState::Up(live) => return Ok(live.clone()),
            RaftLinkState::Down(tried, _) => *tried,
        };
        self.demand.notify_one();
        loop {
            if state.changed().await.is_err() {
                return Err(RaftCallError::Unreachable("this node is ending".into()));
            }
            match &*state.borrow_and_update() {
                RaftLinkState::Up(live) => return Ok(live.clone()),
                RaftLinkState::Down(now, why) if *now > tried => {
                    return Err(RaftCallError::Unreachable(why.clone()));
                }
                RaftLinkState::Down(..) => {}
            }
        }
    }

    /// Sends a request and waits up to `limit` for the response. Cancel safe.
    pub(super) async fn call(
        &self,
        request: RaftRequest,
        limit: Duration,
    ) -> Result<RaftResponse, RaftCallError> {
        *self.used.lock() = Instant::now();
        match timeout(limit, self.call_unlimited(request)).await {
            Ok(result) => result,
            Err(_) => {
                if let RaftLinkState::Up(live) = &*self.state.borrow() {
                    let is_silent = live.heard.lock().elapsed() > self.silence;
                    if is_silent { &live.close } else { &live.ping }.notify_one();
                }
                Err(RaftCallError::Timeout(limit))
            }
        }
    }

    async fn call_unlimited(&self, request: RaftRequest) -> Result<RaftResponse, RaftCallError> {
        let id = self.ids.fetch_add(1, Relaxed);
        let bytes = codec::encode(RecordKind::Frame, &Frame::Request { id, request })
            .map_err(|error| RaftCallError::Encoding(error.to_string()))?;
        let live = self.live().await?;
        live.is_used.store(true, Relaxed);
        let (tell, answer) = oneshot::channel();
        live.waiting.lock().as_mut().ok_or(RaftCallError::Broken)?.insert(id, tell);
        let _waiter = RpcGuard(&live, id);
        live.out.send(bytes).await.map_err(|_| RaftCallError::Broken)?;
        answer.await.map_err(|_| RaftCallError::Broken)
    }

    /// Sends a message, if there is a connection that takes it; otherwise it is lost, and a connection is made.
    /// While this node `awaits_call`, it is lost too: the control plane tells nodes apart by addresses, and an offer may be another's.
    pub(super) fn control(&self, bytes: Vec<u8>, awaits_call: bool) {
        *self.used.lock() = Instant::now();
        match &*self.state.borrow() {
            RaftLinkState::Up(live) if awaits_call => live.is_used.store(true, Relaxed),
            RaftLinkState::Up(live) => match codec::encode(RecordKind::Frame, &Frame::Control(bytes)) {
                Ok(bytes) => {
                    live.is_used.store(true, Relaxed);
                    live.out.try_send(bytes);
                }
                Err(error) => tracing::warn!("A message to another node could not be sent: {error}"),
            },
            RaftLinkState::Down(..) => self.demand.notify_one(),
        }
    }
}

/// Connects whenever that is asked for, until the link is dropped.
async fn keep(
    net: Weak<RaftTransport>,
    (target, class): (LinkTarget, TrafficClass),
    demand: Arc<Notify>,
    answer: Arc<Mutex<PeerAnswer>>,
    state: watch::Sender<RaftLinkState>,
) {
    let (mut tries, mut failures) = (0, 0);
    loop {
        tokio::select! {
            () = demand.notified() => {}
            () = state.closed() => return,
        }
        let Some(net) = net.upgrade() else { return };
        tries += 1;
        let was_called = net.was_called.notified();
        let outcome = net.dial(&target).await;
        failures = if outcome.is_ok() { 0 } else { PAUSES_MAX.min(failures + 1) };
        *answer.lock() = PeerAnswer::of(&outcome);
        match outcome {
            Ok(DialledPeer { stream, other, at, dialled }) => {
                let why = tokio::select! {
                    why = run(&net, stream, (&other, &at), class, &state) => why,
                    () = state.closed() => return,
                    never = net.call_back(&other, dialled) => never,
                };
                if matches!(why, WireError::Revoked | WireError::Moved) {
                    // Another credential or address may do, and a heartbeat without a connection would be lost.
                    demand.notify_one();
                }
                state.send_replace(RaftLinkState::Down(tries, why.to_string()));
            }
            Err(error) => {
                if error.is_refusal() {
                    let about = net.describe(&target);
                    net.complain(&about, &error);
                }
                state.send_replace(RaftLinkState::Down(tries, error.to_string()));
                if !matches!(error, HandshakeError::Wire(WireError::Silent(_))) {
                    tokio::time::sleep(net.times.pause).await;
                    // A node that comes back calls the others, so it does not wait for this.
                    let _ = timeout(net.times.pause * (failures - 1), was_called).await;
                }
            }
        }
    }
}

impl RaftTransport {
    pub(super) fn describe(&self, target: &LinkTarget) -> String {
        match target {
            LinkTarget::Node(node) => self.address(*node).unwrap_or_else(|| format!("node {node:016x}")),
            LinkTarget::Address(address) => address.clone(),
        }
    }
}

/// Runs an established connection until it ends, and returns the reason.
async fn run(
    net: &RaftTransport,
    stream: Box<dyn Stream>,
    (other, at): (&TrustedPeer, &AddressReport),
    class: TrafficClass,
    state: &watch::Sender<RaftLinkState>,
) -> WireError {
    let peer = &other.peer;
    let (reader, writer) = tokio::io::split(stream);
    let (_listed, out, queue) = net.connections.open(peer.node, true, QUEUE);
    let live = OpenLink {
        out,
        waiting: Arc::new(Mutex::new(Some(PendingRpcs::new()))),
        heard: Arc::new(Mutex::new(Instant::now())),
        close: Arc::default(),
        ping: Arc::default(),
        is_used: Arc::new(AtomicBool::new(true)),
        is_encrypted: other.is_encrypted,
    };
    tracing::debug!("Connected to Raft peer {:016x} at {} ({class:?})", peer.node, peer.address);
    state.send_replace(RaftLinkState::Up(live.clone()));
    let revoked = async {
        net.follow_keyring(other, &live.out).await;
        // The outcome of a proposal that is under way would be unknown.
        let end = Instant::now() + GRACE;
        while live.waiting.lock().as_ref().is_some_and(|waiting| !waiting.is_empty()) && Instant::now() < end
        {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let why = tokio::select! {
        why = receive(net, reader, other, &live) => why,
        () = revoked => WireError::Revoked,
        () = net.has_moved(other) => WireError::Moved,
        never = net.tell_addresses(other, &live.out) => never,
        () = net.outdated(at, other) => WireError::Closed,
        why = write(net, other, writer, queue) => why,
        why = ping(net, &live) => why,
        () = live.close.notified() => WireError::Silent(net.times.silence),
    };
    // Dropping the questions tells those who wait.
    live.waiting.lock().take();
    tracing::debug!("The connection to Raft peer {:016x} at {} is over: {why}", peer.node, peer.address);
    why
}

/// Pings the peer while the link is in use. Returns once it has left some pings in a row unanswered.
async fn ping(net: &RaftTransport, live: &OpenLink) -> WireError {
    let (mut missed, mut sent_at) = (0, None);
    while missed < MISSED_PINGS_MAX {
        if live.is_used.swap(false, Relaxed)
            && let Ok(bytes) = codec::encode(RecordKind::Frame, &Frame::Ping(net.began.elapsed()))
        {
            missed = if sent_at.replace(Instant::now()) > Some(*live.heard.lock()) { missed + 1 } else { 0 };
            live.out.try_send(bytes);
        }
        if timeout(net.times.ping, live.ping.notified()).await.is_ok() {
            live.is_used.store(true, Relaxed);
        }
    }
    WireError::Silent(live.heard.lock().elapsed())
}

async fn receive(
    net: &RaftTransport,
    reader: ReadHalf<Box<dyn Stream>>,
    other: &TrustedPeer,
    live: &OpenLink,
) -> WireError {
    let mut reader = BufReader::new(reader);
    let timeouts = ReadTimeouts { silence: net.times.idle, frame: net.times.frame };
    loop {
        let frame = wire::read(&mut reader, RecordKind::Frame, timeouts).await;
        net.connections.count_read(true);
        match frame {
            Ok(Frame::Response { id, response }) => {
                *live.heard.lock() = Instant::now();
                let waiter = live.waiting.lock().as_mut().and_then(|waiting| waiting.remove(&id));
                // Nobody, if it took too long.
                drop(waiter.map(|waiter| waiter.send(response)));
            }
            Ok(Frame::Keys { members, password }) => net.take_keys(other, members, password),
            Ok(Frame::Addresses { own, others }) => net.take_addresses(other, own, others),
            Ok(Frame::Writes { own, yours }) => net.file_age.take_counts(other.peer.node, own, yours),
            Ok(Frame::Pong { sent, sync }) => {
                *live.heard.lock() = Instant::now();
                net.take_pong(other.peer.node, sent, sync);
            }
            Ok(Frame::Request { .. } | Frame::Control(_) | Frame::Ping(_)) => {
                let error = io::Error::new(io::ErrorKind::InvalidData, "a question where answers go");
                return error.into();
            }
            Err(error) => return error,
        }
    }
}

/// Writes what is queued until the queue's other end is gone or the connection is. A changed write count goes ahead of each
/// frame, because the frame may tell of that write.
pub(super) async fn write(
    net: &RaftTransport,
    other: &TrustedPeer,
    mut writer: WriteHalf<Box<dyn Stream>>,
    mut queue: FrameQueue,
) -> WireError {
    let (mut told, mut yours) = (None, net.file_age.count_of(other.peer.node));
    let mut frame = Vec::new();
    loop {
        let own =
            (WriteCount { writes: net.disk.writes(), ..net.file_age.opened }, net.file_age.is_outdated());
        let length = frame.len();
        if told.replace(own) != Some(own) {
            match codec::encode(RecordKind::Frame, &Frame::Writes { own, yours: yours.take() }) {
                Ok(count) => frame = [count, frame].concat(),
                Err(error) => return error.into(),
            }
        }
        match timeout(net.times.frame, writer.write_all(&frame)).await {
            Ok(Ok(())) if length == 0 => {}
            Ok(Ok(())) => queue.written(length),
            Ok(Err(error)) => return error.into(),
            Err(_) => return WireError::Slow(net.times.frame),
        }
        let Some(next) = queue.next().await else { return WireError::Closed };
        frame = next;
    }
}
