//! A forwarded client's connections to other nodes: made when there is something to send, kept while their node leads.

use super::action::{ForwardAction, ForwardInputs, ForwardTimeouts, ForwardTimers, next_action};
use super::channels::Multiplexers;
use super::queue::ForwardQueue;
use super::shared_connection::{SharedConnHandle, SharedConnections};
use super::state::{SetupCommands, UpstreamState};
use super::upstream_event::UpstreamEvent;
use crate::ForwardingContext;
use redoubt_engine::session::Session;
use redoubt_node::{Endpoint, Route, View};
use redoubt_os::process::{is_for_clients, spare_files};
use redoubt_os::socket::{Socket, poll_fill};
use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Bytes asked for in one read, at first and at most.
const READ_BYTES: usize = 16 * 1024;
const READ_BYTES_MAX: usize = 256 * 1024;
/// Between two attempts at a connection, at first and at most.
const REST: Duration = Duration::from_millis(5);
const REST_MAX: Duration = Duration::from_millis(100);
/// A client with more than this many bytes under way, or in one reply, gets a connection of its own, so that others do
/// not wait for it.
const SHARED_BYTES_MAX: usize = 64 * 1024;

/// The connections to other nodes that the clients of one worker have in common.
#[derive(Default)]
pub struct WorkerLinks {
    connections: RefCell<SharedConnections>,
    multiplexers: Multiplexers,
}

/// The future of a running attempt to connect to the primary.
type Connecting = Pin<Box<dyn Future<Output = io::Result<Socket>>>>;

/// The transport of a forwarded client to the primary: an attempt to connect, a socket of its own, or a shared connection.
enum UpstreamLink {
    Connecting(Connecting),
    Up(Socket),
    /// One that others use, too.
    Shared(SharedConnHandle),
}

/// A forwarded client's connection to one primary: the node's address, the transport, and the session state set on it.
struct Upstream {
    endpoint: Endpoint,
    link: UpstreamLink,
    is_encrypted: bool,
    /// Time at which connecting began, or a change of the client's state was last sent.
    since: Instant,
    state: UpstreamState,
    /// Keys were watched on it, and the node has said so.
    watches: bool,
    /// Counts a socket of the client's own (`Figures::sockets`).
    _socket: Option<Arc<()>>,
}

/// One client's way to the nodes that run its requests: the requests under way, the connections, and the timers of both.
pub(super) struct Upstreams {
    context: Arc<ForwardingContext>,
    links: Rc<WorkerLinks>,
    pub(super) queue: ForwardQueue,
    upstream: Option<Upstream>,
    /// In a cluster: the slot of the keys that requests are about. Otherwise they are for the primary of this node's shard.
    slot: Option<u16>,
    /// True if the target shard is this node's.
    is_home: bool,
    /// Connections to the primaries of other shards, where nothing is under way.
    others: Vec<Upstream>,
    /// Buffer of replies for the client.
    pub(super) replies: Vec<u8>,
    read_bytes: usize,
    /// True if the client can use a shared connection, because it has sent nothing that needs its own.
    shares: bool,
    /// The client needs another connection and gets it once nothing is under way.
    moves: bool,
    views: watch::Receiver<Arc<View>>,
    route: Route,
    limits: ForwardTimeouts,
    /// The client's state may differ from that of the connection.
    pub(super) changed: bool,
    waits_since: Option<Instant>,
    misrouted_since: Option<Instant>,
    is_held_up: bool,
    /// Time since which nodes have refused requests, without a reply in between.
    refused_since: Option<Instant>,
    was_refused: bool,
    backoff_until: Option<Instant>,
    rest: Duration,
    /// Time of the last decision. Timers that expire later wake the client's task.
    decided_at: Instant,
}

impl Upstreams {
    pub(super) fn new(context: &Arc<ForwardingContext>, links: &Rc<WorkerLinks>) -> Upstreams {
        let views = context.ha.watch();
        let limits = limits(&views.borrow());
        Upstreams {
            context: Arc::clone(context),
            links: Rc::clone(links),
            queue: ForwardQueue::default(),
            upstream: None,
            slot: None,
            is_home: true,
            others: Vec::new(),
            replies: Vec::new(),
            read_bytes: READ_BYTES,
            shares: true,
            moves: false,
            views,
            route: Route::Wait,
            limits,
            changed: true,
            waits_since: None,
            misrouted_since: None,
            is_held_up: false,
            refused_since: None,
            was_refused: false,
            backoff_until: None,
            rest: REST,
            decided_at: Instant::now(),
        }
    }

    /// Returns the present view of the deployment.
    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.views.borrow())
    }

    /// True if requests simply go to the primary and no routing decision is due.
    #[inline]
    pub(super) fn is_settled(&self, serving: bool) -> bool {
        !serving
            && !self.changed
            && !self.moves
            && self.waits_since.is_none()
            && self.misrouted_since.is_none()
            && self.queue.is_ready()
            && !self.queue.withholds()
            && !self.views.has_changed().unwrap_or(false)
    }

    /// True if the pending requests are for this node's shard.
    #[inline]
    pub(super) fn is_home(&self) -> bool {
        self.is_home
    }

    /// The slot that requests are about.
    #[inline]
    pub(super) fn slot(&self) -> Option<u16> {
        self.slot
    }

    /// Sets the slot that the next requests are routed by. No request may be in flight.
    pub(super) fn aim(&mut self, slot: Option<u16>) {
        if self.slot == slot {
            return;
        }
        let view = self.view();
        self.slot = slot;
        self.is_home = slot.is_none_or(|slot| view.has_slot(slot));
        let endpoint = view.endpoint_of(slot);
        let misrouted = |upstream: &mut Upstream| endpoint.as_ref() != Some(&upstream.endpoint);
        let Some(upstream) = self.upstream.take_if(misrouted) else { return };
        if self.queue.is_ready() && !self.moves {
            self.others.push(upstream);
        }
        self.queue.refused();
        self.hang_up();
        self.upstream = endpoint.and_then(|endpoint| self.take_other(&endpoint));
        if self.upstream.is_some() {
            self.queue.attach(Vec::new(), 0);
        }
    }

    /// Routes by the slot of the oldest request, and withholds those that are for another shard by now.
    fn follow_first_request(&mut self, view: &View) {
        let Some(slot) = self.slot.and_then(|_| self.queue.first_slot()) else { return };
        if self.queue.is_in_flight() {
            (self.slot, self.is_home) = (Some(slot), view.has_slot(slot));
            return;
        }
        self.aim(Some(slot));
        let owner = view.topology.owner_of(slot);
        self.queue.withhold(|other| view.topology.owner_of(other) != owner);
    }

    /// Records that keys are watched on the current forwarding connection.
    #[inline]
    pub(super) fn note_watch(&mut self) {
        if let Some(upstream) = &mut self.upstream {
            upstream.watches = true;
        }
    }

    /// True if keys are watched on the current connection. Another connection would not detect their changes.
    #[inline]
    pub(super) fn watches(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.watches)
    }

    /// Removes and returns an earlier connection to `endpoint`, if there is one that is still usable.
    fn take_other(&mut self, endpoint: &Endpoint) -> Option<Upstream> {
        let at = self.others.iter().position(|other| other.endpoint == *endpoint)?;
        let mut other = self.others.swap_remove(at);
        let is_there = match &mut other.link {
            UpstreamLink::Connecting(_) => false,
            // Whatever is there to be read, it answers nothing.
            UpstreamLink::Up(stream) => stream.is_quiet(),
            UpstreamLink::Shared(handle) => self.shares && handle.is_open(),
        };
        is_there.then_some(other)
    }

    /// Chooses the next action from the current view of the deployment. `serving`: this node is its shard's primary.
    /// `is_split`: the requests are parts of a call, which go over a connection even to this node.
    pub(super) fn next_action(&mut self, serving: bool, is_split: bool, now: Instant) -> ForwardAction {
        self.decided_at = now;
        let has_changed = self.views.has_changed().unwrap_or(false);
        if has_changed {
            self.backoff_until = None;
        }
        if let Some(upstream) = self
            .upstream
            .as_ref()
            .filter(|upstream| upstream.is_encrypted != self.context.ha.peers.encrypts())
        {
            // Watched keys would be lost with their connection, and a request in flight may be a WATCH.
            self.moves |= matches!(upstream.link, UpstreamLink::Shared(_))
                || !(upstream.watches || self.queue.is_in_flight());
        }
        if self.moves && !self.queue.is_in_flight() {
            self.queue.refused();
            self.hang_up();
        }
        let view = Arc::clone(&self.views.borrow_and_update());
        self.limits = limits(&view);
        if has_changed {
            self.is_home = self.slot.is_none_or(|slot| view.has_slot(slot));
            self.others.retain(|other| view.leads(other.endpoint.node));
        }
        self.follow_first_request(&view);
        let is_home = self.is_home && !is_split;
        self.route = match view.route_of(self.slot) {
            _ if serving && is_home => Route::Local,
            // The gate opens in a moment, or this is part of a call.
            Route::Local => view.endpoint(view.me.node).filter(|_| !is_home).map_or(Route::Wait, Route::To),
            route => route,
        };
        let leads = self.is_led();
        let is_ready = self.queue.is_ready();
        let unanswered = !self.queue.is_idle();
        if !unanswered {
            // What was refused has its answer: the next request has a patience of its own.
            self.refused_since = None;
        }
        self.note_waiting(unanswered && !(leads && is_ready), now);
        if leads || self.upstream.is_none() {
            self.misrouted_since = None;
        } else {
            self.misrouted_since.get_or_insert(now);
        }
        let since = |at: Option<Instant>| at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        let connecting = self.upstream.as_ref().filter(|_| leads).map(|upstream| upstream.since);
        next_action(&ForwardInputs {
            route: &self.route,
            upstream: self.upstream.as_ref().map(|upstream| &upstream.endpoint),
            is_ready,
            in_flight: self.queue.is_in_flight(),
            unanswered,
            waited: since(connecting.or(self.waits_since)),
            strayed: since(self.misrouted_since),
            rests: self.backoff_until.is_some_and(|until| until > now),
            limits: self.limits,
        })
    }

    fn note_waiting(&mut self, waits: bool, now: Instant) {
        if !waits {
            self.waits_since = None;
        } else if self.waits_since.is_none() {
            self.waits_since = Some(self.refused_since.unwrap_or(now));
            self.context.figures.waits.fetch_add(1, Relaxed);
        }
    }

    /// True if the connection is to the node known as the primary.
    fn is_led(&self) -> bool {
        matches!((&self.route, &self.upstream), (Route::To(primary), Some(upstream)) if *primary == upstream.endpoint)
    }

    /// Begins to make a connection, or takes part in one.
    pub(super) fn connect(&mut self, endpoint: Endpoint, now: Instant, session: &Session) {
        self.replies.clear();
        let common = if self.shares { UpstreamState::of(session).common() } else { None };
        // A node that has refused a login may have no file left.
        let has_file = common.is_none() && !self.was_refused && self.has_spare_file();
        let (context, to) = (Arc::clone(&self.context), endpoint.clone());
        let is_encrypted = context.ha.peers.encrypts();
        let link = match common {
            Some(state) => {
                UpstreamLink::Shared(self.links.connections.borrow_mut().join(&context, &to, state))
            }
            None if has_file => UpstreamLink::Connecting(Box::pin(dial(context, to))),
            None => {
                let channel = self.links.multiplexers.open(&context, &to);
                UpstreamLink::Connecting(Box::pin(async {
                    channel.await.ok_or_else(|| io::ErrorKind::NotConnected.into())
                }))
            }
        };
        let (state, _socket) =
            (UpstreamState::default(), has_file.then(|| Arc::clone(&self.context.figures.sockets)));
        self.upstream =
            Some(Upstream { endpoint, link, is_encrypted, since: now, state, watches: false, _socket });
    }

    /// True if another socket leaves room for `maxclients` clients, here and on a primary that has the same limits and gets as
    /// many from each other node.
    fn has_spare_file(&self) -> bool {
        let others = self.views.borrow().topology.members.len().saturating_sub(1).max(1);
        let spare = spare_files(self.context.core.values().maxclients as u64) / others as u64;
        Arc::strong_count(&self.context.figures.sockets) as u64 <= spare
    }

    /// Queues the handshake for a newly made connection.
    pub(super) fn greet(&mut self, session: &Session) {
        let Some(upstream) = &mut self.upstream else { return };
        if matches!(upstream.link, UpstreamLink::Shared(_)) {
            self.queue.attach(Vec::new(), 0);
            // The client's state may be another by now.
            self.changed = true;
            return;
        }
        upstream.state = UpstreamState::of(session);
        let SetupCommands { bytes, count, .. } =
            upstream.state.greeting(&self.context, upstream.endpoint.node);
        self.queue.attach(bytes, count);
        self.changed = false;
    }

    /// Queues the commands that bring the forwarding connection to the client's current session state, once no request
    /// is in flight. For a shared connection whose state differs, marks the client to be moved to another connection
    /// instead.
    pub(super) fn adjust(&mut self, session: &Session) {
        let Some(upstream) = self.upstream.as_mut().filter(|_| self.changed && self.queue.is_ready()) else {
            return;
        };
        if self.queue.is_in_flight() {
            return;
        }
        self.changed = false;
        let wanted = UpstreamState::of(session);
        if let UpstreamLink::Shared(handle) = &upstream.link {
            self.moves |= wanted.common().as_ref() != Some(handle.state());
            return;
        }
        let SetupCommands { bytes, count, .. } =
            upstream.state.changes(&wanted, &self.context, upstream.endpoint.node);
        upstream.state = wanted;
        if count > 0 {
            upstream.since = Instant::now();
            self.queue.begin(bytes, count);
        }
    }

    /// Stops using the shared connection, because the client sends a command that needs its own.
    #[inline]
    pub(super) fn keep_apart(&mut self) {
        self.shares = false;
        self.moves |= matches!(&self.upstream, Some(Upstream { link: UpstreamLink::Shared(_), .. }));
    }

    /// True if the connection is due to be replaced.
    #[inline]
    pub(super) fn is_moving(&self) -> bool {
        self.moves && !self.queue.is_in_flight()
    }

    /// Updates the recorded state of the connection after a transaction: no keys are watched. If it `selects`, the
    /// database is selected anew, so that both ends agree whatever has become of its SELECTs.
    pub(super) fn note_transaction(&mut self, selects: bool) {
        if let Some(upstream) = &mut self.upstream {
            (upstream.state.watches, upstream.watches) = (false, false);
            upstream.state.db = if selects { usize::MAX } else { upstream.state.db };
        }
        self.changed |= selects;
    }

    /// Closes the connection, if there is one. The queue has been told.
    pub(super) fn hang_up(&mut self) {
        if let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream
            && !handle.is_open()
        {
            // Who comes next would wait for the same connection again.
            handle.retire();
        }
        self.upstream = None;
        self.misrouted_since = None;
        self.replies.clear();
        self.changed = true;
        self.moves = false;
    }

    /// Backs off after the node could not be reached, or refused.
    #[inline]
    pub(super) fn rest(&mut self, now: Instant) {
        self.backoff_until = Some(now + self.rest);
        self.rest = (self.rest * 2).min(REST_MAX);
    }

    /// Records that this node's login was refused, so that the next connection is a channel.
    #[inline]
    pub(super) fn note_refused_login(&mut self) {
        self.was_refused = true;
    }

    /// Records that the node has refused requests because it is not the primary, and retires a shared connection to it.
    #[inline]
    pub(super) fn note_refusal(&mut self, now: Instant) {
        if let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream {
            handle.retire();
        }
        self.refused_since.get_or_insert(now);
        self.context.figures.rerouted.fetch_add(1, Relaxed);
    }

    /// Resets the refusal timer and the backoff, because a reply or part of one has arrived.
    #[inline]
    pub(super) fn note_progress(&mut self) {
        self.refused_since = None;
        self.rest = REST;
        self.spare();
    }

    /// Records whether the client has stopped reading replies. Meanwhile nothing is read from the other node, so it does not
    /// count as silent.
    #[inline]
    pub(super) fn note_held_up(&mut self, is_held_up: bool) {
        if std::mem::replace(&mut self.is_held_up, is_held_up) || is_held_up {
            self.spare();
        }
    }

    /// Restarts the timer for leaving a node that no longer leads, if it is in the middle of a reply. The node may finish
    /// that reply, however long it is, unless it falls silent.
    #[inline]
    fn spare(&mut self) {
        if self.misrouted_since.is_some() && self.queue.is_within_reply() {
            self.misrouted_since = Some(Instant::now());
        }
    }

    /// Returns the time of the next timeout or retry.
    pub(super) fn wakes_at(&self, now: Instant) -> Option<Instant> {
        if self.queue.is_idle() && self.upstream.is_none() {
            return None;
        }
        let is_settled = matches!(self.route, Route::To(_));
        let deadlines = ForwardTimers {
            decided_at: self.decided_at,
            backoff_until: self.backoff_until.filter(|_| self.upstream.is_none()),
            looks_again: self.waits_since.is_some() && !is_settled,
            waits_since: self.waits_since,
            misrouted_since: self.misrouted_since.filter(|_| self.queue.is_in_flight()),
            connects_since: self
                .upstream
                .as_ref()
                .filter(|_| !self.queue.is_ready())
                .map(|upstream| upstream.since),
        };
        deadlines.first(now, &self.limits)
    }

    /// Waits for the connection. Reads only if there is `room` for replies.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
        let Some(upstream) = &mut self.upstream else { return Poll::Pending };
        match &mut upstream.link {
            UpstreamLink::Connecting(connecting) => {
                return match connecting.as_mut().poll(cx) {
                    Poll::Pending => Poll::Pending,
                    Poll::Ready(Ok(stream)) => {
                        upstream.link = UpstreamLink::Up(stream);
                        Poll::Ready(UpstreamEvent::Connected)
                    }
                    Poll::Ready(Err(error)) => {
                        let Endpoint { host, port, .. } = &upstream.endpoint;
                        tracing::debug!("no connection to {host}:{port}: {error}");
                        Poll::Ready(UpstreamEvent::Lost)
                    }
                };
            }
            UpstreamLink::Shared(handle) => match handle.poll(cx, room, &mut self.replies) {
                Poll::Ready(event) => return Poll::Ready(self.note_shared(event)),
                Poll::Pending => return self.poll_write(cx),
            },
            UpstreamLink::Up(_) => {}
        }
        if room && let Poll::Ready(event) = self.poll_read(cx) {
            return Poll::Ready(event);
        }
        self.poll_write(cx)
    }

    /// Handles an event of the shared upstream connection.
    fn note_shared(&mut self, event: UpstreamEvent) -> UpstreamEvent {
        let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream else {
            return event;
        };
        match event {
            UpstreamEvent::Lost | UpstreamEvent::Refused => self.queue.unwrote(handle.unwritten()),
            UpstreamEvent::Read if self.replies.len() >= SHARED_BYTES_MAX => self.keep_apart(),
            _ => {}
        }
        event
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<UpstreamEvent> {
        let Some(Upstream { link: UpstreamLink::Up(stream), .. }) = &mut self.upstream else {
            return Poll::Pending;
        };
        self.replies.reserve(self.read_bytes);
        let read = poll_fill(&mut self.replies, |buf| stream.poll_read(cx, buf));
        let filled = match read {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(UpstreamEvent::Lost),
            Poll::Ready(Ok(filled)) => filled,
        };
        if filled >= self.read_bytes {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        } else if filled < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES);
        }
        Poll::Ready(UpstreamEvent::Read)
    }

    /// Writes what there is, as far as the socket takes it.
    pub(super) fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<UpstreamEvent> {
        let may_send = self.is_led() && !self.moves;
        let stream = match &mut self.upstream {
            Some(Upstream { link: UpstreamLink::Up(stream), .. }) => stream,
            Some(Upstream { link: UpstreamLink::Shared(_), .. }) => return self.push_shared(may_send),
            _ => return Poll::Pending,
        };
        let mut wrote = false;
        loop {
            let bytes = self.queue.unsent(may_send);
            if bytes.is_empty() {
                break;
            }
            match stream.poll_write(cx, bytes) {
                Poll::Ready(Ok(n)) if n > 0 => self.queue.wrote(n),
                Poll::Pending => break,
                Poll::Ready(_) => return Poll::Ready(UpstreamEvent::Lost),
            }
            wrote = true;
        }
        if wrote { Poll::Ready(UpstreamEvent::Wrote) } else { Poll::Pending }
    }

    /// Hands all there is to the shared connection.
    fn push_shared(&mut self, may_send: bool) -> Poll<UpstreamEvent> {
        if self.queue.unsent(may_send).len() > SHARED_BYTES_MAX {
            self.keep_apart();
            return Poll::Ready(UpstreamEvent::Wrote);
        }
        let bytes = self.queue.unsent(may_send);
        let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream else {
            return Poll::Pending;
        };
        // Its end is yet to be heard of, and what it was given now would count as sent.
        if bytes.is_empty() || handle.is_lost() {
            return Poll::Pending;
        }
        if !self.queue.is_in_flight() && handle.is_stalled() {
            handle.retire();
            self.moves = true;
            return Poll::Ready(UpstreamEvent::Wrote);
        }
        handle.push(bytes, self.queue.unsent_replies());
        self.queue.wrote(bytes.len());
        Poll::Ready(UpstreamEvent::Wrote)
    }
}

async fn dial(context: Arc<ForwardingContext>, to: Endpoint) -> io::Result<Socket> {
    let stream = context.ha.peers.dialer().dial_node(&to.host, to.port).await?;
    if !is_for_clients(stream.fd()) {
        return Err(io::Error::other("too many open files: the rest is for the nodes"));
    }
    Ok(stream)
}

fn limits(view: &View) -> ForwardTimeouts {
    let time = |span: redoubt_ha::TimeSpan| Duration::from_micros(span.0);
    ForwardTimeouts {
        max_wait: 2 * time(view.timing.handover),
        grace: time(view.timing.reachable),
        connect: time(view.timing.with_slack(view.timing.node_timeout)),
    }
}
