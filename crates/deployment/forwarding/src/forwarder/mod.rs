//! Forwards one client's requests and brings the replies back. This file has what happens to requests that are under way.
//!
//! - `intake` takes requests from the client's input.
//! - `lanes` has the requests that are under way to several shards at once.
//! - `tracked_reads` has the keys that a caching client reads in them.

mod intake;
mod lanes;
mod tracked_reads;

use crate::link::session_state::exec_request;
use crate::link::sockets::WorkerLinks;
use crate::queue::ReceiveStatus;
use crate::routing::client_modes::ForwardingState;
use crate::routing::placement::LATE;
use crate::upstream::action::ForwardAction;
use crate::upstream::event::UpstreamEvent;
use crate::upstream::{RouteOptions, Upstreams};
use crate::{ForwardingContext, down};
use lanes::ShardLanes;
use redoubt_engine::admission::errors::NOT_RUN;
use redoubt_engine::client::flag;
use redoubt_engine::client::output::Output;
use redoubt_engine::session::{Multi, Session};
use redoubt_resp::Reply;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use tokio::time::Instant;
use tracked_reads::TrackedReads;

/// Bytes of requests under way beyond which no more are taken.
const UNDER_WAY_BYTES_MAX: usize = 1024 * 1024;

/// The parts of a client's connection that its forwarder works with.
pub struct ClientSide<'c> {
    /// The client's session, which owns the state that the other node mirrors.
    pub session: &'c mut Session,
    /// The client's state for placing calls.
    pub state: &'c mut ForwardingState,
    /// The client's replies.
    pub output: &'c mut Output,
}

/// The next step of a connection after its forwarder has followed the deployment.
#[derive(Debug, PartialEq, Eq)]
pub enum Steering {
    /// Go on forwarding.
    Stay,
    /// Drop the forwarder, and run these unanswered requests on this node.
    Home(Vec<u8>),
    /// Close the connection, because the rest of a reply will not come, or so that the client tries another node.
    Close,
}

/// A request that must be answered before the next one is taken.
enum ExclusiveRequest {
    /// A call that the session has seen, or that was parked here.
    Call,
    Watch,
    /// EXEC, which was sent together with its queue.
    Transaction(Multi),
}

/// Forwards one client's requests to the nodes that run them, and the replies back.
pub struct Forwarder {
    context: Arc<ForwardingContext>,
    upstreams: Upstreams,
    exclusive: Option<ExclusiveRequest>,
    /// The tracked keys of the unanswered requests in runs.
    reads: TrackedReads,
    /// Requests for several shards. Either these or those of `upstreams` are under way, never both.
    lanes: ShardLanes,
    /// True for the forwarder of a lane. It watches no keys, and sends its requests over a link even to this node.
    is_lane: bool,
    /// True once the client has closed its side, so that requests which have waited for a primary are not sent.
    has_input_ended: bool,
}

impl Forwarder {
    /// Begins to forward for a client.
    pub fn new(
        context: &Arc<ForwardingContext>,
        links: &Rc<WorkerLinks>,
        session: &mut Session,
    ) -> Box<Forwarder> {
        let upstreams = Upstreams::new(context, links);
        lose_watches(context, session);
        session.client().set(flag::NEEDS_PRIMARY, true);
        context.figures.clients.fetch_add(1, Relaxed);
        context.figures.total.fetch_add(1, Relaxed);
        Box::new(Forwarder::over(context, upstreams, false))
    }

    fn over(context: &Arc<ForwardingContext>, upstreams: Upstreams, is_lane: bool) -> Forwarder {
        let (context, lanes) = (Arc::clone(context), ShardLanes::default());
        Forwarder {
            context,
            upstreams,
            exclusive: None,
            reads: TrackedReads::default(),
            lanes,
            is_lane,
            has_input_ended: false,
        }
    }

    /// True if all requests are answered.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.upstreams.queue().is_idle() && self.lanes.is_idle()
    }

    /// True if so many bytes are unanswered that the connection reads no more.
    #[inline]
    pub fn is_backlogged(&self) -> bool {
        self.all().map(|own| own.upstreams.queue().unanswered()).sum::<usize>() >= UNDER_WAY_BYTES_MAX
    }

    /// True if the client's next request may be looked at.
    #[inline]
    pub fn takes_more(&self) -> bool {
        self.exclusive.is_none()
            && self.lanes.spread.is_none()
            && !self.is_backlogged()
            && (self.upstreams.queue().is_idle() || !self.is_home())
    }

    /// True if an unanswered request may wait for a key.
    #[inline]
    pub fn may_block(&self) -> bool {
        self.all().any(|own| own.upstreams.queue().may_block())
    }

    /// True if the oldest request was sent and may wait for a key.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        self.all().any(|own| own.upstreams.queue().is_blocked())
    }

    /// True if the client has got part of a reply, so that no other output may be inserted.
    #[inline]
    pub fn is_within_reply(&self) -> bool {
        self.upstreams.queue().is_within_reply() || self.lanes.is_within_reply
    }

    /// True if pushes wait for the replies under way, so that none comes before the reply to the call that has caused it. They do not
    /// wait for a blocked call or a former primary, nor in a cluster, where one slow shard would hold up the invalidations of all.
    #[inline]
    pub fn delays_pushes(&self) -> bool {
        self.context.core.slots.is_none()
            && self.upstreams.awaits_primary()
            && !self.upstreams.queue().is_blocked()
    }

    /// Returns the memory of its buffers, bytes.
    #[inline]
    pub fn memory(&self) -> usize {
        self.upstreams.memory() + self.lanes.memory() + size_of::<Forwarder>()
    }

    /// Returns the time at which `steer` is due, unless something else happens.
    #[inline]
    pub fn wakes_at(&self) -> Option<Instant> {
        if !self.lanes.is_idle() {
            return self.lanes.forwarders().filter_map(Forwarder::wakes_at).min();
        }
        if self.upstreams.is_settled(false) { None } else { self.upstreams.wakes_at(Instant::now()) }
    }

    /// Notes that a call has run here, so that the session's state may differ from that on the other node.
    #[inline]
    pub fn note_local_call(&mut self) {
        self.upstreams.note_state_change();
    }

    /// Notes input from a client whose earlier requests were all taken.
    #[inline]
    pub fn note_input(&mut self) {
        self.upstreams.queue_mut().note_input();
    }

    /// Notes that the client sends nothing more, whatever is left of its input.
    pub fn note_input_end(&mut self) {
        self.has_input_ended = true;
    }

    /// Notes that the client has closed its side. True if replies may still come. Only the other node knows whether a
    /// blocking call has to wait, so it either answers or ends the session.
    pub fn note_half_closed(&self) -> bool {
        // Only a WAIT for all shards blocks in lanes. It takes nothing, so it may still be sent.
        self.lanes
            .forwarders()
            .filter(|lane| lane.may_block())
            .for_each(|lane| _ = lane.upstreams.half_close());
        !self.upstreams.queue().may_block() || self.upstreams.half_close()
    }

    /// Notes that the client has closed its side, and that all its requests have been taken.
    pub fn pass_close_on(&self) {
        if !self.may_block() {
            self.upstreams.pass_close_on();
        }
    }

    /// Passes CLIENT UNBLOCK on to the node where the client's call waits.
    pub fn unblock(&mut self, with_error: bool) {
        self.upstreams.queue_mut().unblock(with_error);
        self.lanes.forwarders_mut().for_each(|lane| lane.unblock(with_error));
    }

    /// Returns the argument of `unblock` if its call has no reply yet. After `Steering::Home` that call is the first request.
    pub fn pending_unblock(&self) -> Option<bool> {
        self.upstreams.queue().unblocks()
    }

    /// Waits for the other node. Reads only if there is `room` for replies.
    #[inline]
    pub fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
        match self.upstreams.poll(cx, room) {
            Poll::Pending => self.lanes.poll(cx, room),
            event => event,
        }
    }

    /// Writes what the link takes at once.
    #[inline]
    pub fn write(&mut self, cx: &mut Context<'_>) {
        self.upstreams.write(cx);
        self.upstreams.queue_mut().note_time(Instant::now);
        self.lanes.forwarders_mut().for_each(|lane| lane.write(cx));
    }

    /// True if the client is closed where others get an error because no primary can be reached.
    fn closes_instead(&self, session: &Session) -> bool {
        self.context.outage.closes_instead(session.client(), || self.may_block())
            && self.upstreams.queue().is_repeatable()
            && !self.is_lane
    }

    /// Returns this forwarder and those of its lanes.
    #[inline]
    fn all(&self) -> impl Iterator<Item = &Forwarder> {
        std::iter::once(self).chain(self.lanes.forwarders())
    }

    /// True if this node itself serves the pending requests.
    fn is_home(&self) -> bool {
        self.context.ha.gate.is_serving() && self.upstreams.is_home() && !self.is_lane
    }

    /// Connects, disconnects or fails requests as the deployment requires. `is_held_up`: the client reads no replies.
    pub fn steer(&mut self, client: &mut ClientSide<'_>, is_held_up: bool) -> Steering {
        let steering = self.steer_requests(client, is_held_up);
        if steering == Steering::Stay {
            self.end_reads();
        }
        steering
    }

    /// Ends the tracked reads whose requests have been answered.
    #[inline]
    fn end_reads(&mut self) {
        self.reads.end_answered(self.upstreams.queue().len() + self.lanes.len(), &self.context.core);
    }

    #[inline]
    fn steer_requests(&mut self, client: &mut ClientSide<'_>, is_held_up: bool) -> Steering {
        if !self.steer_lanes(client, is_held_up) {
            return Steering::Close;
        }
        if !self.lanes.is_idle() {
            return Steering::Stay;
        }
        loop {
            self.upstreams.note_held_up(is_held_up);
            if self.upstreams.is_settled(self.is_home()) {
                return Steering::Stay;
            }
            let (is_serving, closes) =
                (self.context.ha.gate.is_serving(), self.closes_instead(client.session));
            let options = RouteOptions { is_serving, is_lane: self.is_lane, is_patient: closes };
            match self.upstreams.next_action(options, Instant::now()) {
                _ if self.has_input_ended && self.upstreams.has_delayed_requests() => {
                    self.refuse_delayed(client)
                }
                ForwardAction::Keep => {
                    self.upstreams.adjust(client.session);
                    return Steering::Stay;
                }
                ForwardAction::Disconnect if self.leave(client) => {}
                ForwardAction::Disconnect => return Steering::Close,
                ForwardAction::Connect(endpoint) => self.upstreams.connect(endpoint),
                ForwardAction::Fail(LATE) if closes => return Steering::Close,
                ForwardAction::Fail(why) => self.fail(why, client),
                // The sessions of the lanes serve the next calls.
                ForwardAction::ExecuteLocally if self.is_idle() && self.keeps_lanes(client) => {
                    return Steering::Stay;
                }
                ForwardAction::ExecuteLocally => return Steering::Home(self.take_back(client)),
            }
        }
    }

    /// Handles an event of `poll`. False if the client must be disconnected.
    pub fn handle(&mut self, event: UpstreamEvent, client: &mut ClientSide<'_>) -> bool {
        let goes_on = self.take_event(event, client);
        self.end_reads();
        goes_on
    }

    #[inline]
    fn take_event(&mut self, event: UpstreamEvent, client: &mut ClientSide<'_>) -> bool {
        if let Some(lane) = self.lanes.polled.take() {
            return self.in_lanes(client, |number, forwarder, client| {
                number != lane || forwarder.handle(event, client)
            });
        }
        match event {
            UpstreamEvent::Wrote => {}
            UpstreamEvent::Connected => self.upstreams.greet(client.session),
            UpstreamEvent::Read => {
                return match self.upstreams.take_inquiry_answer() {
                    Some(recorded) => self.take_recorded(recorded.as_deref(), client),
                    None => self.take_replies(client),
                };
            }
            UpstreamEvent::Lost | UpstreamEvent::Refused => {
                self.upstreams.note_failure();
                return self.leave(client);
            }
        }
        true
    }

    fn take_replies(&mut self, client: &mut ClientSide<'_>) -> bool {
        #[cfg(debug_assertions)]
        if self.upstreams.loses_replies() && self.upstreams.inquire() {
            return true;
        }
        match self.upstreams.take_replies(client.output) {
            ReceiveStatus::Fine if self.is_idle() => {
                self.end_exclusive(self.upstreams.queue().has_succeeded(), client)
            }
            ReceiveStatus::Fine => {}
            ReceiveStatus::NotPrimary => {
                self.upstreams.note_refusal();
                self.upstreams.queue_mut().refused();
                self.hang_up(client);
            }
            ReceiveStatus::Broken => return self.leave(client),
        }
        if self.upstreams.is_spent() {
            self.upstreams.queue_mut().refused();
            self.hang_up(client);
        }
        true
    }

    /// Answers requests with the replies that an inquiry has brought, and has the others sent again. False if the client must be
    /// disconnected.
    fn take_recorded(&mut self, recorded: Option<&[u8]>, client: &mut ClientSide<'_>) -> bool {
        let (queue, output) = (self.upstreams.queue_mut(), &mut *client.output);
        let in_doubt = queue.in_doubt();
        let Some(omitted) = recorded.and_then(|recorded| queue.recover(recorded, output)) else {
            return self.leave_unknown(client);
        };
        self.upstreams.check_fatal();
        let queue = self.upstreams.queue();
        let (is_proven, is_answered) = (queue.may_repeat_unrecorded(), queue.is_idle());
        let resolved = if is_proven { in_doubt } else { in_doubt - queue.in_doubt() };
        self.context.figures.resolved.fetch_add(resolved.saturating_sub(omitted) as u64, Relaxed);
        self.context.figures.unknown.fetch_add(omitted as u64, Relaxed);
        if !is_proven {
            return self.leave_unknown(client);
        }
        self.upstreams.queue_mut().repeat_all();
        if is_answered {
            self.end_exclusive(self.upstreams.queue().has_succeeded(), client);
        }
        self.hang_up(client);
        true
    }

    /// Answers all requests with errors, as if the other node were lost. False if the client must be disconnected.
    pub fn give_up(&mut self, client: &mut ClientSide<'_>) -> bool {
        if !self.lanes.is_idle() {
            return self.in_lanes(client, |_, lane, client| lane.give_up(client)) && self.is_idle();
        }
        let goes_on = self.leave_unknown(client) && (self.is_idle() || !self.closes_instead(client.session));
        if goes_on && !self.is_idle() {
            self.fail(LATE, client);
        }
        goes_on
    }

    /// Answers all that waits with an error.
    fn fail(&mut self, why: &str, client: &mut ClientSide<'_>) {
        let text = self.context.ha.explain(down(why)).to_string();
        self.context.figures.failed.fetch_add(1, Relaxed);
        let (queue, output) = (self.upstreams.queue_mut(), &mut *client.output);
        queue.fail(&text, output);
        self.end_exclusive(false, client);
    }

    /// Answers the requests that have waited for a primary, and all behind them, because their client has closed its side. It has
    /// probably timed out and goes on through a new connection, whose writes these could overwrite.
    fn refuse_delayed(&mut self, client: &mut ClientSide<'_>) {
        client.session.refuse_further_calls();
        self.upstreams.queue_mut().refused();
        self.upstreams.queue_mut().fail(NOT_RUN, client.output);
        self.hang_up(client);
    }

    /// Closes the session on the other node, and asks for the outcomes of its writes. False if the client's connection must end too.
    fn leave(&mut self, client: &mut ClientSide<'_>) -> bool {
        if self.upstreams.is_over_limit() {
            // At once, since it may never take the replies that it has.
            self.context.core.kill(client.session.client());
            return false;
        }
        (!self.upstreams.is_ending() && self.upstreams.inquire()) || self.leave_unknown(client)
    }

    /// Like `leave`, but answers the writes under way with an error.
    fn leave_unknown(&mut self, client: &mut ClientSide<'_>) -> bool {
        if self.upstreams.is_ending() {
            return false;
        }
        self.upstreams.check_fatal();
        let (queue, output) = (self.upstreams.queue_mut(), &mut *client.output);
        // Workers exit at an error, and recover from a closed connection, which is what a crash of Redis gives them.
        if queue.would_fail_blocked()
            && queue.is_repeatable()
            && !client.session.client().has(flag::EMBEDDING)
        {
            return false;
        }
        let Some(unknown) = queue.lost(output) else { return false };
        self.context.figures.unknown.fetch_add(unknown as u64, Relaxed);
        self.hang_up(client);
        true
    }

    /// Closes the connection with its watches, and aborts a pending transaction that relied on them.
    fn hang_up(&mut self, client: &mut ClientSide<'_>) {
        self.upstreams.hang_up();
        if self.is_lane {
            return;
        }
        let watched = client.session.transaction().has_remote_watches();
        lose_watches(&self.context, client.session);
        if watched && matches!(self.exclusive, Some(ExclusiveRequest::Transaction(_))) && !self.is_idle() {
            self.upstreams.queue_mut().take_back(client.output);
            Forwarder::reply(client).into_iter().for_each(|mut reply| reply.null_array());
        }
        if self.is_idle() {
            self.end_exclusive(false, client);
        }
    }

    /// Returns the writer of the reply to the exclusive request, unless the client wants none.
    fn reply<'c>(client: &'c mut ClientSide<'_>) -> Option<Reply<'c>> {
        (!client.session.mutes()).then(|| Reply::new(&mut client.output.buffer, client.session.resp3()))
    }

    /// Returns the unanswered requests, and gives the session back the state that it had before them.
    fn take_back(&mut self, client: &mut ClientSide<'_>) -> Vec<u8> {
        self.upstreams.resume_blocked(client.session);
        let mut requests = self.upstreams.queue_mut().take_back(client.output);
        if requests.is_empty() {
            self.end_exclusive(false, client);
        } else if let Some(exclusive) = self.exclusive.take() {
            if let ExclusiveRequest::Transaction(multi) = exclusive {
                client.session.put_multi(multi);
                requests = exec_request(self.context.core.renamed.as_ref());
            }
            client.session.tracking_mut().note_return();
        }
        lose_watches(&self.context, client.session);
        requests
    }

    /// Completes the exclusive request after its reply, if there is one. `succeeded`: it was a WATCH or a transaction that ran.
    fn end_exclusive(&mut self, succeeded: bool, client: &mut ClientSide<'_>) {
        match self.exclusive.take() {
            None => return,
            Some(ExclusiveRequest::Call) => {}
            // A client that got an error sends no UNWATCH.
            Some(ExclusiveRequest::Watch) if !succeeded && !client.session.mutes() => {}
            // Only its reply says where the keys are watched: until then it may go to any primary.
            Some(ExclusiveRequest::Watch) => {
                client.session.watch_remotely();
                if !succeeded || !self.upstreams.note_watch() {
                    client.session.lose_watches();
                }
            }
            Some(ExclusiveRequest::Transaction(multi)) => {
                self.upstreams.note_transaction(multi.selects(usize::MAX).is_some());
                client.session.unwatch_all();
                if succeeded && client.session.repeat_fieldset_changes(&multi) {
                    self.upstreams.note_state_change();
                }
                if let Some(db) =
                    multi.selects(self.context.core.keyspace.offered_databases()).filter(|_| succeeded)
                {
                    client.session.select(db);
                }
            }
        }
        if client.session.mutes() {
            // The next reply may be wanted again.
            self.upstreams.note_state_change();
        }
        self.end_call(client);
    }

    /// Ends the call that the session has handed over, once it is answered.
    fn end_call(&self, client: &mut ClientSide<'_>) {
        client.session.reply_mode().step();
        client.session.tracking_mut().note_answer(&self.context.core);
    }
}

/// Aborts the next EXEC if keys are watched. In a cluster, those on this node stay watched while calls go to other shards.
fn lose_watches(context: &ForwardingContext, session: &mut Session) {
    if context.core.slots.is_none() || session.transaction().has_remote_watches() {
        session.lose_watches();
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.context.figures.clients.fetch_sub(usize::from(!self.is_lane), Relaxed);
    }
}
