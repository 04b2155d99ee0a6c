//! A forwarded client's sessions on other nodes: opened when there is something to send, kept while their node leads.

use super::action::{ForwardAction, ForwardInputs, ForwardTimers, next_action};
use super::blocked::with_timeout;
use super::inquiry::ask;
use super::link::LinkSession;
use super::links::WorkerLinks;
use super::outage::max_wait;
use super::queue::ForwardQueue;
use super::sent_calls::SentCalls;
use super::state::{SetupCommands, UpstreamState, unblock_request};
use super::upstream_event::UpstreamEvent;
use crate::ForwardingContext;
use redoubt_engine::session::Session;
use redoubt_ha::NodeId;
use redoubt_node::{Endpoint, Route, View};
use redoubt_replication::{ForwardedSessionId, OutcomeInquiry};
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::AsyncWrite;
use tokio::sync::watch;
use tokio::time::Instant;

/// Between two attempts at a session, at first and at most.
const REST: Duration = Duration::from_millis(5);
const REST_MAX: Duration = Duration::from_millis(100);

/// A forwarded client's session on one primary.
struct Upstream {
    endpoint: Endpoint,
    session: LinkSession,
    is_encrypted: bool,
    /// The state that it has there; `None` until the link is up.
    state: Option<UpstreamState>,
    /// Set if the other node records the outcomes of its calls.
    calls: Option<SentCalls>,
    /// True if the client has closed its side behind a blocking call, which must not go to another session.
    is_last: Cell<bool>,
}

/// An inquiry under way, which ends with the recorded replies or without an answer.
type PendingInquiry = Pin<Box<dyn Future<Output = Option<Vec<u8>>>>>;

/// One client's way to the nodes that run its requests: the requests under way, the connections, and the timers of both.
pub(super) struct Upstreams {
    context: Arc<ForwardingContext>,
    links: Rc<WorkerLinks>,
    pub(super) queue: ForwardQueue,
    upstream: Option<Upstream>,
    /// Set between the loss of a session and the answer about its requests, which count as in flight until then.
    inquiry: Option<PendingInquiry>,
    /// The session of the last inquiry.
    inquired: Option<ForwardedSessionId>,
    /// The number of notices of fatal calls that had come before the requests in flight were sent.
    earlier_notices: u64,
    /// The answer to the inquiry, until the forwarder takes it.
    pub(super) recorded: Option<Option<Vec<u8>>>,
    /// In a cluster: the slot of the keys that requests are about. Otherwise they are for the primary of this node's shard.
    slot: Option<u16>,
    /// True if the target shard is this node's.
    is_home: bool,
    /// Connections to the primaries of other shards, where nothing is under way.
    others: Vec<Upstream>,
    /// Buffer of replies for the client.
    pub(super) replies: Vec<u8>,
    views: watch::Receiver<Arc<View>>,
    route: Route,
    /// True if `upstream` is on the node that `route` names.
    is_led: bool,
    max_wait: Duration,
    /// The client's state may differ from that of the connection.
    pub(super) changed: bool,
    waits_since: Option<Instant>,
    misrouted_since: Option<Instant>,
    is_held_up: bool,
    /// Times of the first and the last refusal of `primary`, without a reply in between.
    refusals: Option<(Instant, Instant)>,
    /// The last node that `route` has named.
    primary: Option<NodeId>,
    backoff_until: Option<Instant>,
    rest: Duration,
    /// Time of the last decision. Timers that expire later wake the client's task.
    decided_at: Instant,
}

impl Upstreams {
    pub(super) fn new(context: &Arc<ForwardingContext>, links: &Rc<WorkerLinks>) -> Upstreams {
        let views = context.ha.watch();
        let max_wait = max_wait(&views.borrow());
        Upstreams {
            context: Arc::clone(context),
            links: Rc::clone(links),
            queue: ForwardQueue::default(),
            upstream: None,
            inquiry: None,
            inquired: None,
            earlier_notices: 0,
            recorded: None,
            slot: None,
            is_home: true,
            others: Vec::new(),
            replies: Vec::new(),
            views,
            route: Route::Wait,
            is_led: false,
            max_wait,
            changed: true,
            waits_since: None,
            misrouted_since: None,
            is_held_up: false,
            refusals: None,
            primary: None,
            backoff_until: None,
            rest: REST,
            decided_at: Instant::now(),
        }
    }

    /// Creates another way to the nodes for the same client.
    pub(super) fn sibling(&self) -> Upstreams {
        Upstreams::new(&self.context, &self.links)
    }

    /// Returns the present view of the deployment.
    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.views.borrow())
    }

    /// True if no routing decision is due: requests simply go to the primary, or wait for the answer to an inquiry.
    #[inline]
    pub(super) fn is_settled(&self, serving: bool) -> bool {
        self.inquiry.is_some()
            || (!serving
                && !self.changed
                && self.waits_since.is_none()
                && self.misrouted_since.is_none()
                && self.queue.is_ready()
                && !self.queue.withholds()
                && !self.views.has_changed().unwrap_or(false))
    }

    /// True if requests are in flight to the present primary.
    #[inline]
    pub(super) fn awaits_primary(&self) -> bool {
        self.is_led && self.queue.is_in_flight()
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
        if self.queue.is_ready() {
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

    fn state(&mut self) -> Option<&mut UpstreamState> {
        self.upstream.as_mut()?.state.as_mut()
    }

    /// Returns the inquiry that the loss of the present session would lead to.
    fn next_inquiry(&self) -> Option<OutcomeInquiry> {
        self.upstream.as_ref()?.calls.as_ref().map(SentCalls::inquiry)
    }

    /// Notes what the queue has made of this many bytes of replies.
    #[inline]
    pub(super) fn note_replies(&mut self, bytes: usize) {
        let progress = self.queue.take_progress();
        if let Some(Upstream { session, calls: Some(calls), .. }) = &mut self.upstream {
            calls.note_replies(session, progress, bytes);
        }
    }

    /// Closes the session, and asks what has become of its writes. False, and nothing is done, if it has none or no inquiry can tell.
    pub(super) fn inquire(&mut self) -> bool {
        let Some(inquiry) = self.next_inquiry().filter(|_| self.queue.in_doubt() > 0) else {
            return false;
        };
        self.hang_up();
        self.inquired = Some(inquiry.session);
        self.inquiry = Some(Box::pin(ask(Arc::clone(&self.context), Rc::clone(&self.links), inquiry)));
        true
    }

    /// Keeps the requests in flight from being sent again, if their node has said that one of them has crashed or hung it.
    pub(super) fn check_fatal(&mut self) {
        let session = self.upstream.as_ref().map_or(self.inquired, |upstream| upstream.session.id());
        if session.is_some_and(|session| self.context.fatal.has_since(session, self.earlier_notices)) {
            self.queue.note_fatal();
        }
    }

    /// True if a test has asked that replies to writes are lost, wherever an inquiry has to bring the same ones.
    #[cfg(debug_assertions)]
    pub(super) fn loses_replies(&mut self) -> bool {
        static IS_ASKED: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os("REDOUBT_LOSE_REPLIES").is_some());
        *IS_ASKED && self.replies.len() < 1024 && self.queue.is_first_attempt() && !self.watches()
    }

    /// Records that keys are watched in the current session. False if there is none.
    pub(super) fn note_watch(&mut self) -> bool {
        self.state().map(|state| state.watches = true).is_some()
    }

    /// True if keys are watched in the current session. Another would not detect their changes.
    pub(super) fn watches(&mut self) -> bool {
        self.state().is_some_and(|state| state.watches)
    }

    /// Removes and returns an earlier session on `endpoint`, if there is one that is still usable.
    fn take_other(&mut self, endpoint: &Endpoint) -> Option<Upstream> {
        let at = self.others.iter().position(|other| other.endpoint == *endpoint)?;
        Some(self.others.swap_remove(at))
            .filter(|other| other.session.is_open() && !other.session.has_unread())
    }

    /// Chooses the next action from the current view of the deployment. `serving`: this node is its shard's primary.
    /// `is_lane`: the requests go over a connection even to this node. `is_patient`: they wait
    /// also while this node has no majority.
    pub(super) fn next_action(
        &mut self,
        serving: bool,
        is_lane: bool,
        is_patient: bool,
        now: Instant,
    ) -> ForwardAction {
        self.decided_at = now;
        let has_changed = self.views.has_changed().unwrap_or(false);
        if has_changed {
            self.backoff_until = None;
        }
        let view = Arc::clone(&self.views.borrow_and_update());
        let (encrypts, records) = (self.context.ha.peers.encrypts(), !view.topology.acks_local());
        let differs = |upstream: &Upstream| {
            let may_record = upstream.state.is_some() && !upstream.session.is_legacy();
            upstream.is_encrypted != encrypts || (may_record && upstream.calls.is_some() != records)
        };
        // Watched keys would be lost with their session.
        let is_outdated = self.upstream.as_ref().is_some_and(differs) && !self.watches();
        self.changed |= is_outdated;
        if is_outdated && !self.queue.is_in_flight() {
            self.queue.refused();
            self.hang_up();
        }
        self.max_wait = max_wait(&view);
        if has_changed {
            self.is_home = self.slot.is_none_or(|slot| view.has_slot(slot));
            self.others.retain(|other| view.leads(other.endpoint.node));
        }
        self.follow_first_request(&view);
        let is_home = self.is_home && !is_lane;
        self.route = match view.route_of(self.slot) {
            _ if serving && is_home => Route::Local,
            // The gate opens in a moment, or this is a lane.
            Route::Local => view.endpoint(view.me.node).filter(|_| !is_home).map_or(Route::Wait, Route::To),
            Route::Down(_) if is_patient && view.is_cut_off => Route::Wait,
            route => route,
        };
        let leads = matches!((&self.route, &self.upstream), (Route::To(primary), Some(upstream)) if *primary == upstream.endpoint);
        self.is_led = leads;
        let is_ready = self.queue.is_ready();
        let unanswered = !self.queue.is_idle();
        let is_new = matches!(&self.route, Route::To(to) if self.primary.replace(to.node) != Some(to.node));
        if !unanswered || is_new {
            // The timeout for refused requests starts again for each new request and each new primary.
            self.refusals = None;
        }
        self.note_waiting(unanswered && !self.queue.is_in_flight() && !(leads && is_ready), now);
        let misrouted = self.upstream.as_ref().filter(|_| !leads);
        self.misrouted_since = misrouted
            .and_then(|upstream| upstream.session.heard_at().max(self.misrouted_since.or(Some(now))));
        let since = |at: Option<Instant>| at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        next_action(&ForwardInputs {
            route: &self.route,
            upstream: self.upstream.as_ref().map(|upstream| &upstream.endpoint),
            is_ready,
            in_flight: self.queue.is_in_flight(),
            unanswered,
            waited: since(self.waits_since),
            strayed: since(self.misrouted_since),
            rests: self.backoff_until.is_some_and(|until| until > now),
            max_wait: self.max_wait,
        })
    }

    fn note_waiting(&mut self, waits: bool, now: Instant) {
        if !waits {
            self.waits_since = None;
        } else if self.waits_since.is_none() {
            self.waits_since = Some(self.refused_since(now));
            self.context.figures.waits.fetch_add(1, Relaxed);
        }
    }

    /// Returns the start of the present series of refusals, or `now`. A node refuses within half of `max_wait`, so after a longer
    /// silence it has accepted a blocking call.
    fn refused_since(&self, now: Instant) -> Instant {
        self.refusals.filter(|(_, last)| now - *last < self.max_wait * 3 / 4).map_or(now, |(first, _)| first)
    }

    /// Opens a session on a node.
    pub(super) fn connect(&mut self, endpoint: Endpoint) {
        let ha = &self.context.ha;
        let (session, is_encrypted) = (self.links.open(&self.context, &endpoint), ha.peers.encrypts());
        self.upstream = Some(Upstream {
            endpoint,
            session,
            is_encrypted,
            state: None,
            calls: None,
            is_last: false.into(),
        });
    }

    /// Begins to use a session whose link is up.
    pub(super) fn greet(&mut self, session: &Session) {
        let view = self.view();
        if let Some(upstream) = &mut self.upstream {
            upstream.calls = SentCalls::begin(&upstream.session, upstream.endpoint.node, &view);
        }
        self.queue.attach(Vec::new(), 0);
        self.changed = true;
        self.adjust(session);
    }

    /// Gives the session on the other node the client's present state, once no request is in flight.
    pub(super) fn adjust(&mut self, session: &Session) {
        self.resume_blocked(session);
        let is_due = self.changed && self.queue.is_ready() && !self.queue.is_in_flight();
        let mut wanted = if is_due { UpstreamState::of(session) } else { return };
        wanted.watches &= self.watches();
        wanted.recorded_in = self.next_inquiry().map(|inquiry| (inquiry.shard, inquiry.epoch));
        self.changed = false;
        let Some(upstream) =
            self.upstream.as_mut().filter(|upstream| upstream.state.as_ref() != Some(&wanted))
        else {
            return;
        };
        if upstream.session.is_legacy() {
            let SetupCommands { bytes, count, .. } = match &upstream.state {
                Some(state) => state.changes(&wanted, &self.context, upstream.endpoint.node),
                None => wanted.greeting(&self.context, upstream.endpoint.node),
            };
            self.queue.begin(bytes, count);
        } else {
            upstream.session.send_state(&wanted.encode());
        }
        upstream.state = Some(wanted);
    }

    /// Takes the time that an unsent blocking request has waited off its timeout.
    pub(super) fn resume_blocked(&mut self, session: &Session) {
        self.queue.resume_blocked(self.decided_at, |request, waited| {
            with_timeout(request, session, |ms| ms - waited)
        });
    }

    /// Updates the recorded state of the connection after a transaction: no keys are watched. If it `selects`, the
    /// database is selected anew, so that both ends agree whatever has become of its SELECTs.
    pub(super) fn note_transaction(&mut self, selects: bool) {
        if let Some(state) = self.state() {
            (state.watches, state.db) = (false, if selects { usize::MAX } else { state.db });
        }
        self.changed |= selects;
    }

    /// Ends the present session behind a blocking call, once that has been sent. False if nothing is on its way, or the other node
    /// cannot be told.
    pub(super) fn half_close(&self) -> bool {
        let Some(Upstream { session, state, is_last, .. }) = &self.upstream else { return false };
        let is_sending = !session.is_legacy() && self.queue.is_in_flight();
        if is_sending && self.queue.has_sent_blocking() {
            session.half_close();
        }
        is_last.set(session.is_half_closed() || state.is_none());
        is_sending || is_last.get()
    }

    /// True if a session that `half_close` has ended has answered all its requests. None had to wait, so the rest gets another.
    #[inline]
    pub(super) fn is_spent(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.session.is_half_closed())
            && !self.queue.awaits_reply()
    }

    /// True if the other node has closed the session for a limit of clients.
    pub(super) fn is_over_limit(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.session.is_over_limit())
    }

    /// True if the unanswered requests end with their session, after `half_close`.
    pub(super) fn is_ending(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| {
            upstream.is_last.get() && (self.queue.is_in_flight() || upstream.state.is_none())
        })
    }

    /// Closes the connection, if there is one. The queue has been told.
    pub(super) fn hang_up(&mut self) {
        (self.upstream, self.inquiry) = (None, None);
        self.misrouted_since = None;
        self.replies.clear();
        self.changed = true;
        self.is_led = false;
    }

    /// Backs off after the node could not be reached, or refused.
    #[inline]
    pub(super) fn rest(&mut self, now: Instant) {
        self.backoff_until = Some(now + self.rest);
        self.rest = (self.rest * 2).min(REST_MAX);
    }

    /// Records that the node has refused requests because it is not the primary.
    #[inline]
    pub(super) fn note_refusal(&mut self, now: Instant) {
        self.refusals = Some((self.refused_since(now), now));
        self.context.figures.rerouted.fetch_add(1, Relaxed);
    }

    /// Resets the refusal timer and the backoff, because a reply or part of one has arrived.
    #[inline]
    pub(super) fn note_progress(&mut self) {
        self.refusals = None;
        self.rest = REST;
    }

    /// Records whether the client has stopped reading replies. Meanwhile nothing is read from the other node, so it does not
    /// count as silent.
    #[inline]
    pub(super) fn note_held_up(&mut self, is_held_up: bool) {
        if std::mem::replace(&mut self.is_held_up, is_held_up) || is_held_up {
            self.misrouted_since = self.misrouted_since.map(|_| Instant::now());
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
        };
        deadlines.first(now, self.max_wait)
    }

    /// Waits for the session. Reads only if there is `room` for replies.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
        if let Some(inquiry) = &mut self.inquiry {
            self.recorded = Some(ready!(inquiry.as_mut().poll(cx)));
            self.inquiry = None;
            return Poll::Ready(UpstreamEvent::Read);
        }
        let Some(Upstream { session, state, .. }) = &self.upstream else { return Poll::Pending };
        if state.is_none() {
            return Poll::Ready(if ready!(session.poll_up(cx)) {
                UpstreamEvent::Connected
            } else {
                UpstreamEvent::Lost
            });
        }
        if !room && session.poll_over_limit(cx).is_ready() {
            return Poll::Ready(UpstreamEvent::Lost);
        }
        if room && let Poll::Ready(has_replies) = session.poll_take(cx, &mut self.replies) {
            return Poll::Ready(if has_replies { UpstreamEvent::Read } else { UpstreamEvent::Lost });
        }
        if self.write(cx) { Poll::Ready(UpstreamEvent::Wrote) } else { Poll::Pending }
    }

    /// Writes as much as the link takes. True if that was anything.
    #[inline]
    pub(super) fn write(&mut self, cx: &mut Context<'_>) -> bool {
        // Requests written to a closed session would count as sent, and fail with an unknown outcome.
        let takes_requests =
            |upstream: &&mut Upstream| upstream.session.is_open() && !upstream.session.is_half_closed();
        let Some(upstream) = self.upstream.as_mut().filter(takes_requests) else {
            return false;
        };
        let mut wrote = false;
        // A former primary refuses a request only when it has all of it.
        loop {
            self.queue
                .interrupt(|with_error| unblock_request(with_error, self.context.core.renamed.as_ref(), 1));
            let bytes @ [_, ..] =
                self.queue.unsent((self.is_led && !self.changed) || self.queue.is_within_request())
            else {
                break;
            };
            if !self.queue.is_in_flight() {
                self.earlier_notices = self.context.fatal.count();
            }
            if let Some(calls) = &mut upstream.calls {
                calls.note_sending(&upstream.session, !self.queue.is_in_flight());
            }
            let Poll::Ready(Ok(count)) = Pin::new(&mut upstream.session).poll_write(cx, bytes) else { break };
            self.queue.wrote(count);
            wrote = true;
        }
        wrote
    }
}
