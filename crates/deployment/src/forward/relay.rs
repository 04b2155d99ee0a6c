//! A relayed client's connection to the primary: made when there is something to send, kept while its node leads.

use super::Figures;
use super::action::{RelayAction, RelayInputs, RelayTimeouts, RelayTimers, next_action};
use super::machine::{RelayQueue, RequestTraits};
use super::shared_connection::{SharedConnHandle, SharedConnections};
use super::split::SplitCall;
use super::state::{SetupCommands, UpstreamState};
use super::upstream_event::UpstreamEvent;
use crate::Shared;
use crate::ha::{Endpoint, Route, View};
use redoubt_engine::output::Output;
use redoubt_engine::renames::Renames;
use redoubt_engine::session::{Multi, Session};
use redoubt_replication::NodeCommand;
use redoubt_resp::write_request;
use redoubt_system::socket::{Socket, poll_fill};
use std::future::Future;
use std::io;
use std::pin::Pin;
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
    /// Time at which connecting began, or a change of the client's state was last sent.
    since: Instant,
    state: UpstreamState,
    /// Keys were watched on it, and the node has said so.
    watches: bool,
}

/// A forwarded request that must be answered before the next one is sent, such as EXEC, WATCH or a call split by slots.
pub struct ExclusiveRequest {
    /// For EXEC: the transaction, whose commands are sent together with it.
    pub transaction: Option<Multi>,
    /// The client wants no reply.
    pub muted: bool,
    /// Set if the request is split and runs shard by shard.
    pub split: Option<Box<SplitCall>>,
    /// True for WATCH.
    pub watches: bool,
}

/// Forwards one client's requests to the primary, and the replies back.
pub struct Forwarder {
    shared: Arc<Shared>,
    /// State machine of the forwarded connection.
    pub machine: RelayQueue,
    upstream: Option<Upstream>,
    /// In a cluster: the slot of the keys that requests are about. Otherwise they are for the primary of this node's shard.
    slot: Option<u16>,
    /// True if the target shard is this node's.
    is_home: bool,
    /// Connections to the primaries of other shards, where nothing is under way.
    others: Vec<Upstream>,
    /// Buffer of replies for the client.
    pub replies: Vec<u8>,
    read_bytes: usize,
    /// True if the client can use a shared connection, because it has sent nothing that needs its own.
    shares: bool,
    /// The client needs another connection and gets it once nothing is under way.
    moves: bool,
    views: watch::Receiver<Arc<View>>,
    route: Route,
    limits: RelayTimeouts,
    /// The request that must be answered first.
    pub special: Option<ExclusiveRequest>,
    /// The client's state may differ from that of the connection.
    pub changed: bool,
    waits_since: Option<Instant>,
    misrouted_since: Option<Instant>,
    is_held_up: bool,
    /// Time since which nodes have refused requests, without a reply in between.
    refused_since: Option<Instant>,
    refused_logins: usize,
    backoff_until: Option<Instant>,
    rest: Duration,
    /// Time of the last decision. Timers that expire later wake the client's task.
    decided_at: Instant,
}

impl Forwarder {
    /// Creates the forwarder of a client; `None` if failover is off.
    pub fn new(shared: &Arc<Shared>) -> Option<Box<Forwarder>> {
        let views = shared.ha.as_ref()?.watch();
        let limits = limits(&views.borrow());
        shared.forward.relayed.fetch_add(1, Relaxed);
        shared.forward.total.fetch_add(1, Relaxed);
        Some(Box::new(Forwarder {
            shared: Arc::clone(shared),
            machine: RelayQueue::default(),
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
            special: None,
            changed: true,
            waits_since: None,
            misrouted_since: None,
            is_held_up: false,
            refused_since: None,
            refused_logins: 0,
            backoff_until: None,
            rest: REST,
            decided_at: Instant::now(),
        }))
    }

    /// Returns the server's forwarding counters, which all relays share.
    #[inline]
    pub fn figures(&self) -> &Figures {
        &self.shared.forward
    }

    /// Adds the cause of a long time without a primary to a CLUSTERDOWN error.
    pub fn explain(&self, error: redoubt_commands::CommandError) -> redoubt_commands::CommandError {
        self.shared.ha.iter().fold(error, |error, ha| ha.explain(error))
    }

    /// Memory of its buffers, bytes.
    #[inline]
    pub fn memory(&self) -> usize {
        self.machine.memory() + self.replies.capacity() + size_of::<Forwarder>()
    }

    /// True if requests simply go to the primary and no routing decision is due.
    #[inline]
    pub fn is_settled(&self, serving: bool) -> bool {
        !serving
            && !self.changed
            && !self.moves
            && self.waits_since.is_none()
            && self.misrouted_since.is_none()
            && self.machine.is_ready()
            && !self.machine.withholds()
            && !self.views.has_changed().unwrap_or(false)
    }

    /// True if the pending requests are for this node's shard, so that this node answers them if it serves.
    #[inline]
    pub fn is_home(&self) -> bool {
        // Parts of a call go to their shard like all others, be it this one's.
        self.is_home && self.special.as_ref().is_none_or(|special| special.split.is_none())
    }

    /// The slot that requests are about.
    #[inline]
    pub fn slot(&self) -> Option<u16> {
        self.slot
    }

    /// Sets the slot that the next requests are routed by. No request may be in flight.
    pub fn aim(&mut self, slot: Option<u16>) {
        if self.slot == slot {
            return;
        }
        let view = Arc::clone(&self.views.borrow());
        self.slot = slot;
        self.is_home = slot.is_none_or(|slot| view.has_slot(slot));
        let endpoint = view.endpoint_of(slot);
        let misrouted = |upstream: &mut Upstream| endpoint.as_ref() != Some(&upstream.endpoint);
        let Some(upstream) = self.upstream.take_if(misrouted) else { return };
        if self.machine.is_ready() && !self.moves {
            self.others.push(upstream);
        }
        self.machine.refused();
        self.hang_up();
        self.upstream = endpoint.and_then(|endpoint| self.take_other(&endpoint));
        if self.upstream.is_some() {
            self.machine.attach(Vec::new(), 0);
        }
    }

    /// Routes by the slot of the oldest request, and withholds those that are for another shard by now.
    fn follow_first_request(&mut self, view: &View) {
        let Some(slot) = self.slot.and_then(|_| self.machine.first_slot()) else { return };
        if self.machine.is_in_flight() {
            (self.slot, self.is_home) = (Some(slot), view.has_slot(slot));
            return;
        }
        self.aim(Some(slot));
        let owner = view.topology.owner_of(slot);
        self.machine.withhold(|other| view.topology.owner_of(other) != owner);
    }

    /// Records that keys are watched on the current forwarding connection.
    #[inline]
    pub fn note_watch(&mut self) {
        if let Some(upstream) = &mut self.upstream {
            upstream.watches = true;
        }
    }

    /// True if keys are watched on the current connection. Another connection would not detect their changes.
    #[inline]
    pub fn watches(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.watches)
    }

    /// Removes and returns an earlier connection to `endpoint`, if there is one that is still usable.
    fn take_other(&mut self, endpoint: &Endpoint) -> Option<Upstream> {
        let at = self.others.iter().position(|other| other.endpoint == *endpoint)?;
        let other = self.others.swap_remove(at);
        let is_there = match &other.link {
            UpstreamLink::Connecting(_) => false,
            // Whatever is there to be read, it answers nothing.
            UpstreamLink::Up(stream) => stream.is_quiet(),
            UpstreamLink::Shared(handle) => self.shares && handle.is_open(),
        };
        is_there.then_some(other)
    }

    /// Chooses the next action from the current view of the deployment. `serving`: this node is its shard's primary.
    pub fn next_action(&mut self, serving: bool, now: Instant) -> RelayAction {
        self.decided_at = now;
        let has_changed = self.views.has_changed().unwrap_or(false);
        if has_changed {
            self.backoff_until = None;
        }
        if self.moves && !self.machine.is_in_flight() {
            self.machine.refused();
            self.hang_up();
        }
        let view = Arc::clone(&self.views.borrow_and_update());
        self.limits = limits(&view);
        if has_changed {
            self.is_home = self.slot.is_none_or(|slot| view.has_slot(slot));
            self.others.retain(|other| view.leads(other.endpoint.node));
        }
        self.follow_first_request(&view);
        self.route = match view.route_of(self.slot) {
            _ if serving && self.is_home() => Route::Local,
            // The gate opens in a moment, or this is part of a call.
            Route::Local => {
                view.endpoint(view.me.node).filter(|_| !self.is_home()).map_or(Route::Wait, Route::To)
            }
            route => route,
        };
        let leads = self.is_led();
        let is_ready = self.machine.is_ready();
        let unanswered = !self.machine.is_idle();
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
        next_action(&RelayInputs {
            route: &self.route,
            upstream: self.upstream.as_ref().map(|upstream| &upstream.endpoint),
            is_ready,
            in_flight: self.machine.is_in_flight(),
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
            self.figures().waits.fetch_add(1, Relaxed);
        }
    }

    /// True if the connection is to the node known as the primary.
    fn is_led(&self) -> bool {
        matches!((&self.route, &self.upstream), (Route::To(primary), Some(upstream)) if *primary == upstream.endpoint)
    }

    /// Begins to make a connection, or takes part in one.
    pub fn connect(
        &mut self,
        endpoint: Endpoint,
        now: Instant,
        session: &Session,
        shared_connections: &mut SharedConnections,
    ) {
        self.replies.clear();
        let common =
            if self.shares { UpstreamState::of(session, self.refused_logins).common() } else { None };
        let link = match common {
            Some(state) => UpstreamLink::Shared(shared_connections.board(&self.shared, &endpoint, state)),
            None => UpstreamLink::Connecting(open(&endpoint, Arc::clone(&self.shared))),
        };
        self.upstream =
            Some(Upstream { endpoint, link, since: now, state: UpstreamState::default(), watches: false });
    }

    /// Queues the handshake for a newly made connection.
    pub fn greet(&mut self, session: &Session) {
        let Some(upstream) = &mut self.upstream else { return };
        if matches!(upstream.link, UpstreamLink::Shared(_)) {
            self.machine.attach(Vec::new(), 0);
            // The client's state may be another by now.
            self.changed = true;
            return;
        }
        upstream.state = UpstreamState::of(session, self.refused_logins);
        let SetupCommands { bytes, count, .. } =
            upstream.state.greeting(&self.shared, upstream.endpoint.node);
        self.machine.attach(bytes, count);
        self.changed = false;
    }

    /// Queues the commands that bring the forwarding connection to the client's current session state, once no request
    /// is in flight. For a shared connection whose state differs, marks the client to be moved to another connection
    /// instead.
    pub fn adjust(&mut self, session: &Session) {
        let Some(upstream) = self.upstream.as_mut().filter(|_| self.changed && self.machine.is_ready())
        else {
            return;
        };
        if self.machine.is_in_flight() {
            return;
        }
        self.changed = false;
        let wanted = UpstreamState::of(session, self.refused_logins);
        if let UpstreamLink::Shared(handle) = &upstream.link {
            self.moves |= wanted.common().as_ref() != Some(handle.state());
            return;
        }
        let SetupCommands { bytes, count, .. } =
            upstream.state.changes(&wanted, &self.shared, upstream.endpoint.node);
        upstream.state = wanted;
        if count > 0 {
            upstream.since = Instant::now();
            self.machine.begin(bytes, count);
        }
    }

    /// Stops using the shared connection, because the client sends a command that needs its own.
    #[inline]
    pub fn keep_apart(&mut self) {
        self.shares = false;
        self.moves |= matches!(&self.upstream, Some(Upstream { link: UpstreamLink::Shared(_), .. }));
    }

    /// True if the connection is due to be replaced.
    #[inline]
    pub fn is_moving(&self) -> bool {
        self.moves && !self.machine.is_in_flight()
    }

    /// Updates the recorded state of the connection after a transaction: no keys are watched, and `db`, if given, is
    /// selected.
    #[inline]
    pub fn note_transaction(&mut self, db: Option<usize>) {
        if let Some(upstream) = &mut self.upstream {
            (upstream.state.watches, upstream.watches) = (false, false);
            upstream.state.db = db.unwrap_or(upstream.state.db);
        }
    }

    /// Queues a request to the primary to unblock this client's blocked command (CLIENT UNBLOCK).
    #[inline]
    pub fn unblock(&mut self, with_error: bool) {
        let protocol = self.shared.replication.node_protocol();
        self.machine.interrupt(unblock_request(with_error, self.shared.renamed.as_ref(), protocol));
    }

    /// Closes the connection, if there is one. The machine has been told.
    pub fn hang_up(&mut self) {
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
    pub fn rest(&mut self, now: Instant) {
        self.backoff_until = Some(now + self.rest);
        self.rest = (self.rest * 2).min(REST_MAX);
    }

    /// Records that this node's login was refused, so that the next connection tries another.
    #[inline]
    pub fn note_refused_login(&mut self) {
        self.refused_logins += 1;
    }

    /// Records that the node has refused requests because it is not the primary, and retires a shared connection to it.
    #[inline]
    pub fn note_refusal(&mut self, now: Instant) {
        if let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream {
            handle.retire();
        }
        self.refused_since.get_or_insert(now);
        self.figures().rerouted.fetch_add(1, Relaxed);
    }

    /// Resets the refusal timer and the backoff, because a reply or part of one has arrived.
    #[inline]
    pub fn note_progress(&mut self) {
        self.refused_since = None;
        self.rest = REST;
        self.spare();
    }

    /// Records whether the client has stopped reading replies. Meanwhile nothing is read from the other node, so it does not
    /// count as silent.
    #[inline]
    pub fn note_held_up(&mut self, is_held_up: bool) {
        if std::mem::replace(&mut self.is_held_up, is_held_up) || is_held_up {
            self.spare();
        }
    }

    /// Restarts the timer for leaving a node that no longer leads, if it is in the middle of a reply. The node may finish
    /// that reply, however long it is, unless it falls silent.
    #[inline]
    fn spare(&mut self) {
        if self.misrouted_since.is_some() && self.machine.is_within_reply() {
            self.misrouted_since = Some(Instant::now());
        }
    }

    /// Returns the time of the next timeout or retry.
    pub fn wakes_at(&self, now: Instant) -> Option<Instant> {
        if self.machine.is_idle() && self.upstream.is_none() {
            return None;
        }
        let is_settled = matches!(self.route, Route::To(_));
        let deadlines = RelayTimers {
            decided_at: self.decided_at,
            backoff_until: self.backoff_until.filter(|_| self.upstream.is_none()),
            looks_again: self.waits_since.is_some() && !is_settled,
            waits_since: self.waits_since,
            misrouted_since: self.misrouted_since.filter(|_| self.machine.is_in_flight()),
            connects_since: self
                .upstream
                .as_ref()
                .filter(|_| !self.machine.is_ready())
                .map(|upstream| upstream.since),
        };
        deadlines.first(now, &self.limits)
    }

    /// Waits for the connection. Reads only if there is `room` for replies.
    pub fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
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
            UpstreamEvent::Lost | UpstreamEvent::Refused => self.machine.unwrote(handle.unwritten()),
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
    pub fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<UpstreamEvent> {
        let may_send = self.is_led() && !self.moves;
        let stream = match &mut self.upstream {
            Some(Upstream { link: UpstreamLink::Up(stream), .. }) => stream,
            Some(Upstream { link: UpstreamLink::Shared(_), .. }) => return self.push(may_send),
            _ => return Poll::Pending,
        };
        let mut wrote = false;
        loop {
            let bytes = self.machine.unsent(may_send);
            if bytes.is_empty() {
                break;
            }
            match stream.poll_write(cx, bytes) {
                Poll::Ready(Ok(n)) if n > 0 => self.machine.wrote(n),
                Poll::Pending => break,
                Poll::Ready(_) => return Poll::Ready(UpstreamEvent::Lost),
            }
            wrote = true;
        }
        if wrote { Poll::Ready(UpstreamEvent::Wrote) } else { Poll::Pending }
    }

    /// Hands all there is to the shared connection.
    fn push(&mut self, may_send: bool) -> Poll<UpstreamEvent> {
        if self.machine.unsent(may_send).len() > SHARED_BYTES_MAX {
            self.keep_apart();
            return Poll::Ready(UpstreamEvent::Wrote);
        }
        let bytes = self.machine.unsent(may_send);
        let Some(Upstream { link: UpstreamLink::Shared(handle), .. }) = &self.upstream else {
            return Poll::Pending;
        };
        // Its end is yet to be heard of, and what it was given now would count as sent.
        if bytes.is_empty() || handle.is_lost() {
            return Poll::Pending;
        }
        handle.push(bytes, self.machine.unsent_replies());
        self.machine.wrote(bytes.len());
        Poll::Ready(UpstreamEvent::Wrote)
    }

    /// Takes over the transaction that EXEC ends, to be sent in one piece.
    pub fn carry_transaction(&mut self, transaction: Multi, traits: RequestTraits) {
        self.keep_apart();
        let mut request = SetupCommands::new(self.shared.renamed.as_ref());
        request.add(b"MULTI", &[]);
        transaction.queue().iter().for_each(|queued| write_request(&mut request.bytes, &queued.words()));
        let count = transaction.queue().len();
        request.add(b"EXEC", &[]);
        self.machine.carry(&request.bytes, RequestTraits { skips: count + 1, ..traits });
        self.special = Some(ExclusiveRequest {
            transaction: Some(transaction),
            muted: traits.muted,
            split: None,
            watches: false,
        });
    }

    /// Takes a request that must be answered before another goes.
    #[inline]
    pub fn carry_special(&mut self, words: &[&[u8]], traits: RequestTraits) {
        self.keep_apart();
        let mut request = Vec::new();
        write_request(&mut request, words);
        self.machine.carry(&request, traits);
        self.special =
            Some(ExclusiveRequest { transaction: None, muted: traits.muted, split: None, watches: false });
    }

    /// Queues the parts of a split call that go to the next shard, and returns `None`. Returns the call if no parts are
    /// left.
    pub fn carry_parts(&mut self, mut split: Box<SplitCall>, muted: bool) -> Option<Box<SplitCall>> {
        let Some(slot) = split.next_slot() else { return Some(split) };
        self.aim(Some(slot));
        let view = Arc::clone(&self.views.borrow());
        let owner = view.topology.owner_of(slot);
        let together = |other: u16| other == slot || view.topology.owner_of(other) == owner;
        for (request, traits) in split.requests(together) {
            self.machine.carry(&request, traits);
        }
        self.special =
            Some(ExclusiveRequest { transaction: None, muted, split: Some(split), watches: false });
        None
    }

    /// Returns the request queue and the output for its replies: the client's, or the buffer of the split call in progress.
    pub fn answering<'r>(&'r mut self, client: &'r mut Output) -> (&'r mut RelayQueue, &'r mut Output) {
        let split = self.special.as_mut().and_then(|special| special.split.as_mut());
        (&mut self.machine, split.map_or(client, |split| &mut split.replies))
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.shared.forward.relayed.fetch_sub(1, Relaxed);
    }
}

fn open(endpoint: &Endpoint, shared: Arc<Shared>) -> Connecting {
    let (host, port) = (endpoint.host.clone(), endpoint.port);
    Box::pin(async move {
        let stream = shared.dial_node(&host, port).await?;
        if !redoubt_system::process::is_for_clients(stream.fd()) {
            return Err(std::io::Error::other("too many open files: the rest is for the nodes"));
        }
        Ok(stream)
    })
}

fn limits(view: &View) -> RelayTimeouts {
    let time = |span: redoubt_ha::TimeSpan| Duration::from_micros(span.0);
    RelayTimeouts {
        max_wait: 2 * time(view.timing.handover),
        grace: time(view.timing.reachable),
        connect: time(view.timing.with_slack(view.timing.node_timeout)),
    }
}

/// Builds the request with which a relaying node unblocks its client's blocked command. It gets no reply.
pub fn unblock_request(with_error: bool, renames: Option<&Renames>, protocol: u8) -> Vec<u8> {
    let mut request = SetupCommands::new(renames);
    request.add(
        b"REPLCONF",
        &NodeCommand::Unblock.words(protocol, &[if with_error { b"error" } else { b"timeout" }]),
    );
    request.bytes
}

/// The request EXEC.
pub fn exec_request(renames: Option<&Renames>) -> Vec<u8> {
    let mut request = SetupCommands::new(renames);
    request.add(b"EXEC", &[]);
    request.bytes
}
