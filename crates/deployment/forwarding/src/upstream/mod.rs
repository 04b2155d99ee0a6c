//! A forwarded client's way to the primary: a session that is opened when there is something to send, and kept while its node leads.
//!
//! `Upstreams` has the client's queue, and one small type for each part of the way:
//! - `target`: the shard that the requests are for, and the route to its primary.
//! - `open_sessions`, `session`: the client's sessions on primaries.
//! - `timers`: how long the requests have waited.
//! - `pending_inquiry`: the question for the outcomes of a lost session.
//!
//! `action` decides from these what happens next, as a pure function. `timeout_argument` keeps the deadline of a blocked call that moves.

pub(crate) mod action;
pub(crate) mod event;
mod open_sessions;
mod pending_inquiry;
mod session;
mod target;
pub(crate) mod timeout_argument;
mod timers;

pub(crate) use target::RouteOptions;

use crate::ForwardingContext;
use crate::link::session_state::UpstreamState;
use crate::link::sockets::WorkerLinks;
use crate::queue::{ForwardQueue, ReceiveStatus};
use crate::recovery::inquiry::ask;
use crate::routing::outage::max_wait;
use action::{ForwardAction, ForwardInputs, ForwardTimers, next_action};
use event::UpstreamEvent;
use open_sessions::OpenSessions;
use pending_inquiry::{InquiryAnswer, PendingInquiry};
use redoubt_engine::client::output::Output;
use redoubt_engine::session::Session;
use redoubt_ha::Verdict;
use redoubt_node::{Endpoint, Route, View};
use session::UpstreamSession;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use target::RequestTarget;
use timeout_argument::with_timeout;
use timers::PrimaryWait;
use tokio::time::Instant;

/// One client's way to the nodes that run its requests.
pub(crate) struct Upstreams {
    context: Arc<ForwardingContext>,
    links: Rc<WorkerLinks>,
    queue: ForwardQueue,
    target: RequestTarget,
    sessions: OpenSessions,
    wait: PrimaryWait,
    inquiry: PendingInquiry,
    /// True if the client's state may differ from that of its session.
    is_state_stale: bool,
}

impl Upstreams {
    pub(crate) fn new(context: &Arc<ForwardingContext>, links: &Rc<WorkerLinks>) -> Upstreams {
        let target = RequestTarget::new(context.ha.watch());
        Upstreams {
            context: Arc::clone(context),
            links: Rc::clone(links),
            queue: ForwardQueue::default(),
            wait: PrimaryWait::new(max_wait(&target.view())),
            target,
            sessions: OpenSessions::default(),
            inquiry: PendingInquiry::default(),
            is_state_stale: true,
        }
    }

    /// Creates another way to the nodes for the same client.
    pub(crate) fn sibling(&self) -> Upstreams {
        Upstreams::new(&self.context, &self.links)
    }

    /// Returns the client's unanswered requests.
    #[inline]
    pub(crate) fn queue(&self) -> &ForwardQueue {
        &self.queue
    }

    #[inline]
    pub(crate) fn queue_mut(&mut self) -> &mut ForwardQueue {
        &mut self.queue
    }

    /// Returns the present view of the deployment.
    pub(crate) fn view(&self) -> Arc<View> {
        self.target.view()
    }

    /// Returns the memory of its buffers, bytes.
    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.queue.memory() + self.sessions.memory()
    }

    /// True if no routing decision is due: requests simply go to the primary, or wait for the answer to an inquiry.
    #[inline]
    pub(crate) fn is_settled(&self, serving: bool) -> bool {
        self.inquiry.is_asking()
            || (!serving
                && !self.is_state_stale
                && !self.wait.is_running()
                && self.queue.is_ready()
                && !self.queue.withholds()
                && !self.target.has_new_view())
    }

    /// True if requests are in flight to the present primary.
    #[inline]
    pub(crate) fn awaits_primary(&self) -> bool {
        self.sessions.is_on_primary() && self.queue.is_in_flight()
    }

    /// True if there are requests that have waited for a primary, and none of them has been sent since.
    pub(crate) fn has_delayed_requests(&self) -> bool {
        self.wait.has_missed_primary() && !self.queue.is_idle() && !self.queue.is_in_flight()
    }

    /// True if the pending requests are for this node's shard.
    #[inline]
    pub(crate) fn is_home(&self) -> bool {
        self.target.is_home()
    }

    /// The slot that requests are about.
    #[inline]
    pub(crate) fn slot(&self) -> Option<u16> {
        self.target.slot()
    }

    /// Sets the slot that the next requests are routed by. No request may be in flight.
    pub(crate) fn aim(&mut self, slot: Option<u16>) {
        if self.target.slot() == slot {
            return;
        }
        let view = self.view();
        self.target.aim(slot, &view);
        let endpoint = view.endpoint_of(slot);
        if self.sessions.current().is_none_or(|session| Some(session.endpoint()) == endpoint.as_ref()) {
            return;
        }
        if self.queue.is_ready() {
            self.sessions.set_aside();
        }
        self.withdraw();
        if endpoint.is_some_and(|endpoint| self.sessions.resume(&endpoint)) {
            self.queue.attach();
        }
    }

    /// Routes by the slot of the oldest request, and withholds those that are for another shard by now.
    fn follow_first_request(&mut self, view: &View) {
        let Some(slot) = self.slot().and_then(|_| self.queue.first_slot()) else { return };
        if self.queue.is_in_flight() {
            return self.target.aim(Some(slot), view);
        }
        self.aim(Some(slot));
        let owner = view.topology.owner_of(slot);
        self.queue.withhold(|other| view.topology.owner_of(other) != owner);
    }

    /// Has a session that no longer fits the settings replaced, once no request is in flight. Watched keys would be lost with it.
    fn replace_outdated(&mut self, view: &View) {
        let (encrypts, records) = (self.context.ha.peers.encrypts(), !view.topology.acks_local());
        if self
            .sessions
            .current()
            .is_some_and(|session| session.is_outdated(encrypts, records) && !session.watches())
        {
            self.is_state_stale = true;
            if !self.queue.is_in_flight() {
                self.withdraw();
            }
        }
    }

    /// Chooses the next action from the present view of the deployment.
    pub(crate) fn next_action(&mut self, options: RouteOptions, now: Instant) -> ForwardAction {
        let (is_new, view) = (self.target.has_new_view(), self.target.take_view());
        self.wait.begin_decision(now, max_wait(&view), is_new);
        if is_new {
            self.sessions.close_stale(&view);
        }
        self.replace_outdated(&view);
        self.follow_first_request(&view);
        self.target.find_route(&view, options);
        self.sessions.note_primary(self.target.primary());

        let (route, session, queue) = (self.target.route(), self.sessions.current(), &self.queue);
        let is_on_primary = self.sessions.is_on_primary();
        self.wait.note_route(route, !queue.is_idle());
        self.wait.note_misrouted(session.filter(|_| !is_on_primary).map(UpstreamSession::heard_at));
        let has_unsent = !queue.is_idle() && !queue.is_in_flight();
        if self.wait.note_unsent(has_unsent && !(is_on_primary && queue.is_ready())) {
            self.context.figures.waits.fetch_add(1, Relaxed);
        }
        let [waited, strayed] = self.wait.lengths();
        let former = session.filter(|_| !is_on_primary).map(|session| view.fitness(session.endpoint().node));
        next_action(&ForwardInputs {
            has_hung_disk: former.is_some_and(|fitness| fitness.verdict == Verdict::DiskHangs),
            route,
            upstream: session.map(UpstreamSession::endpoint),
            is_ready: queue.is_ready(),
            in_flight: queue.is_in_flight(),
            unanswered: !queue.is_idle(),
            waited,
            strayed,
            rests: self.wait.is_backing_off(),
            max_wait: self.wait.max_wait(),
        })
    }

    /// Returns the time of the next timeout or retry.
    pub(crate) fn wakes_at(&self, now: Instant) -> Option<Instant> {
        let has_session = self.sessions.current().is_some();
        if self.queue.is_idle() && !has_session {
            return None;
        }
        let timers = self.wait.timers(matches!(self.target.route(), Route::To(_)), self.queue.is_in_flight());
        let backoff_until = timers.backoff_until.filter(|_| !has_session);
        ForwardTimers { backoff_until, ..timers }.first(now, self.wait.max_wait())
    }

    /// Opens a session on a node.
    pub(crate) fn connect(&mut self, endpoint: Endpoint) {
        let link = self.links.open(&self.context, &endpoint);
        self.sessions.open(UpstreamSession::new(endpoint, link, self.context.ha.peers.encrypts()));
    }

    /// Begins to use a session whose link is up.
    pub(crate) fn greet(&mut self, client: &Session) {
        let view = self.view();
        self.sessions.current_mut().into_iter().for_each(|session| session.begin(&view));
        self.queue.attach();
        self.is_state_stale = true;
        self.adjust(client);
    }

    /// Notes that the client's state may have changed.
    #[inline]
    pub(crate) fn note_state_change(&mut self) {
        self.is_state_stale = true;
    }

    /// Gives the session on the other node the client's present state, once no request is in flight.
    pub(crate) fn adjust(&mut self, client: &Session) {
        self.resume_blocked(client);
        if self.is_state_stale && self.queue.is_ready() && !self.queue.is_in_flight() {
            self.is_state_stale = false;
            if let Some(session) = self.sessions.current_mut() {
                session.mirror(UpstreamState::of(client));
            }
        }
    }

    /// Takes the time that an unsent blocking request has waited off its timeout.
    pub(crate) fn resume_blocked(&mut self, client: &Session) {
        let shorten = |request, waited: i64| with_timeout(request, client, |ms| ms - waited);
        self.queue.resume_blocked(self.wait.decided_at(), shorten);
    }

    /// Records that keys are watched in the present session. False if there is none.
    pub(crate) fn note_watch(&mut self) -> bool {
        self.sessions.current_mut().is_some_and(UpstreamSession::note_watch)
    }

    /// True if keys are watched in the present session.
    pub(crate) fn watches(&self) -> bool {
        self.sessions.current().is_some_and(UpstreamSession::watches)
    }

    /// Notes that a transaction has run. If it `selects`, the database is selected anew, so that both ends agree whatever has become
    /// of its SELECTs.
    pub(crate) fn note_transaction(&mut self, selects: bool) {
        self.sessions.current_mut().into_iter().for_each(|session| session.note_transaction(selects));
        self.is_state_stale |= selects;
    }

    /// Ends the present session behind a blocking call, once that has been sent. False if nothing is on its way, or the other node
    /// cannot be told.
    pub(crate) fn half_close(&self) -> bool {
        self.sessions.current().is_some_and(|session| session.half_close(&self.queue))
    }

    /// Tells the other node that the client has closed its side, if its last writes are under way.
    pub(crate) fn pass_close_on(&self) {
        self.sessions.current().into_iter().for_each(|session| session.pass_close_on(&self.queue));
    }

    /// True if a session that `half_close` has ended has answered all its requests. None had to wait, so the rest gets another.
    #[inline]
    pub(crate) fn is_spent(&self) -> bool {
        self.sessions.current().is_some_and(UpstreamSession::is_half_closed) && !self.queue.awaits_reply()
    }

    /// True if the other node has closed the session for a limit of clients.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.sessions.current().is_some_and(UpstreamSession::is_over_limit)
    }

    /// True if the unanswered requests end with their session, after `half_close`.
    pub(crate) fn is_ending(&self) -> bool {
        self.sessions.current().is_some_and(|session| session.is_ending(&self.queue))
    }

    /// Closes the session, if there is one. The queue has been told.
    pub(crate) fn hang_up(&mut self) {
        self.sessions.close();
        self.inquiry.give_up();
        self.wait.note_misrouted(None);
        self.is_state_stale = true;
    }

    /// Closes a session that has run none of the unanswered requests.
    fn withdraw(&mut self) {
        self.queue.refused();
        self.hang_up();
    }

    /// Closes the session, and asks what has become of its writes. False, and nothing is done, if it has none or no inquiry can tell.
    pub(crate) fn inquire(&mut self) -> bool {
        let inquiry = self.sessions.current().and_then(UpstreamSession::inquiry);
        let Some(inquiry) = inquiry.filter(|_| self.queue.in_doubt() > 0) else { return false };
        self.hang_up();
        self.inquiry.begin(inquiry.session, ask(Arc::clone(&self.context), Rc::clone(&self.links), inquiry));
        true
    }

    /// Returns the answer to the inquiry, if that is what `poll` has read.
    #[inline]
    pub(crate) fn take_inquiry_answer(&mut self) -> Option<InquiryAnswer> {
        self.inquiry.take_answer()
    }

    /// Keeps the requests in flight from being sent again, if their node has said that one of them has crashed or hung it.
    pub(crate) fn check_fatal(&mut self) {
        let session = self.sessions.current().map_or(self.inquiry.session(), UpstreamSession::id);
        if session
            .is_some_and(|session| self.context.fatal.has_since(session, self.inquiry.earlier_notices()))
        {
            self.queue.note_fatal();
        }
    }

    /// True if a test has asked that replies to writes are lost, wherever an inquiry has to bring the same ones.
    #[cfg(debug_assertions)]
    pub(crate) fn loses_replies(&mut self) -> bool {
        static IS_ASKED: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os("REDOUBT_LOSE_REPLIES").is_some());
        *IS_ASKED && self.sessions.reader().1.len() < 1024 && self.queue.is_first_attempt() && !self.watches()
    }

    /// Notes that the node could not be reached, or has ended the session.
    pub(crate) fn note_failure(&mut self) {
        self.wait.note_failure(Instant::now());
    }

    /// Notes that the node has refused requests because it is not the primary.
    pub(crate) fn note_refusal(&mut self) {
        self.wait.note_refusal(Instant::now());
        self.context.figures.rerouted.fetch_add(1, Relaxed);
    }

    /// Records whether the client has stopped reading replies.
    #[inline]
    pub(crate) fn note_held_up(&mut self, is_held_up: bool) {
        self.wait.note_held_up(is_held_up);
    }

    /// Gives the queue the bytes that `poll` has read. The replies among them go to `out`.
    #[inline]
    pub(crate) fn take_replies(&mut self, out: &mut Output) -> ReceiveStatus {
        let (session, replies) = self.sessions.reader();
        let (before, bytes) = (out.pending(), replies.len());
        let status = self.queue.received(replies, out);
        if out.pending() != before {
            self.wait.note_reply();
        }
        let progress = self.queue.take_progress();
        session.into_iter().for_each(|session| session.note_replies(progress, bytes - replies.len()));
        status
    }

    /// Waits for the session. Reads only if there is `room` for replies.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
        if self.inquiry.is_asking() {
            return self.inquiry.poll(cx).map(|()| UpstreamEvent::Read);
        }
        let (Some(session), replies) = self.sessions.reader() else { return Poll::Pending };
        if let event @ Poll::Ready(_) = session.poll(cx, room, replies) {
            return event;
        }
        if self.write(cx) { Poll::Ready(UpstreamEvent::Wrote) } else { Poll::Pending }
    }

    /// Writes as much as the link takes. True if that was anything.
    #[inline]
    pub(crate) fn write(&mut self, cx: &mut Context<'_>) -> bool {
        let may_send = self.sessions.is_on_primary() && !self.is_state_stale;
        let Some(session) = self.sessions.current_mut() else { return false };
        if !self.queue.is_in_flight() {
            self.inquiry.note_notices(self.context.fatal.count());
        }
        session.write(cx, &mut self.queue, may_send, &self.context)
    }
}
