//! One connection's task: read what is there, run it, write what came of it.

mod certified;
mod draining;
mod feeding;
mod forwarding;
mod long_call;
mod mail;
mod moving;
mod reading;
mod sessions;
mod transport;
mod writing;

pub(super) use moving::MovingConnection;

use super::turn::give_way;
use super::worker_state::WorkerState;
use crate::host::ClientState;
use crate::state::Shared;
use reading::{READ_BYTES, RequestBuffer, WORDS_KEPT};
use redoubt_clock::steady_ms;
use redoubt_commands::table::Audience;
use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_engine::client::output::FLUSH_BYTES;
use redoubt_engine::client::{Client, DrainLimits, flag};
use redoubt_engine::session::local::{BATCH, recycled};
use redoubt_engine::session::{Flow, Rights, Session, SessionStart};
use redoubt_forwarding::{Forwarder, UpstreamEvent};
use redoubt_os::socket::Socket;
use redoubt_resp::{Reply, RequestLimits};
use smallvec::SmallVec;
use std::future::poll_fn;
use std::io::{self};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep};
use transport::ClientTransport;
use writing::ReplyBuffer;

/// Output beyond which no further request of the client runs before some of it was taken, bytes.
const OUTPUT_PAUSE_BYTES: usize = 1024 * 1024;
/// The same for a client of another node, where more of its replies wait, unless they wait here for their commit.
const SESSION_PAUSE_BYTES: usize = 128 * 1024;
/// Bytes read of such a client meanwhile. If it goes on sending its requests run all the same, as in Redis, and what its
/// replies may take is for `client-output-buffer-limit` and `maxmemory-clients` to say.
const AHEAD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Batches one connection runs before others get their turn.
const BATCHES_PER_TURN: usize = 32;
/// Time that the control thread may take to notice that the lease has expired, milliseconds.
const FENCED_WITHIN_MS: i64 = 1000;
/// Time within which a connection beyond `maxclients` must identify itself as another node's.
const PROBATION: Duration = Duration::from_secs(1);

/// Reason why a connection's task was woken.
enum ConnectionEvent {
    Read,
    Closed,
    Mail,
    Written,
    Timer,
    /// Of the connection to the primary.
    Upstream(UpstreamEvent),
}

/// The state of a client's sending side, in its order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ClientInput {
    Open,
    /// Its end has been read ahead of requests that have not run yet.
    Ended,
    /// The connection has come to its end, and the client is still to be answered.
    Closed,
}

/// The state of the task that serves one client: its socket and session, requests that have not run, replies that were
/// not sent, and its forwarding to the primary.
pub(crate) struct ClientConnection {
    socket: ClientTransport,
    client: Arc<Client>,
    worker: Rc<WorkerState>,
    session: Session,
    /// The client's state in the server's subsystems.
    state: ClientState,
    requests: RequestBuffer,
    replies: ReplyBuffer,
    /// Wakes at the deadline of a parked call, the end of a pause or of the idle time.
    timer: Option<Pin<Box<Sleep>>>,
    /// Start of the idle period that the timer measures, and the total traffic in bytes at that time.
    quiet: (Instant, u64),
    /// No further request is read: close once the output is out.
    closing: bool,
    /// Set while other nodes run calls of the client.
    forwarder: Option<Box<Forwarder>>,
    input: ClientInput,
    /// The end of the output when a cancelled call was last unblocked.
    cancelled_at: Option<u64>,
    /// The end of the output and the kind of CLIENT UNBLOCK, if that came for a call which has since returned from another node.
    pending_unblock: Option<(u64, bool)>,
    /// Set once the connection is to close.
    drain_limits: Option<Box<DrainLimits>>,
    /// Another worker serves the connection now.
    has_moved: bool,
}

impl ClientConnection {
    pub(crate) fn new(
        socket: Socket,
        shared: Arc<Shared>,
        client: Arc<Client>,
        worker: Rc<WorkerState>,
    ) -> ClientConnection {
        ClientConnection::over(ClientTransport::Socket(socket), shared, client, worker)
    }

    fn over(
        socket: ClientTransport,
        shared: Arc<Shared>,
        client: Arc<Client>,
        worker: Rc<WorkerState>,
    ) -> ClientConnection {
        let mut session = Session::new(shared.core(), Arc::clone(&client), beginning(&shared, &client));
        session.allow_long_calls();
        ClientConnection::of_session(socket, session, ClientState::new(shared), worker)
    }

    fn of_session(
        socket: ClientTransport,
        session: Session,
        state: ClientState,
        worker: Rc<WorkerState>,
    ) -> ClientConnection {
        let client = Arc::clone(session.client());
        client.mailbox.set_queue(Some(Arc::clone(&worker.wake_queue)));
        let is_surplus = client.has(flag::SURPLUS);
        let connection = ClientConnection {
            socket,
            client,
            worker,
            session,
            state,
            requests: RequestBuffer::new(),
            replies: ReplyBuffer::default(),
            timer: is_surplus.then(|| Box::pin(tokio::time::sleep(PROBATION))),
            quiet: (Instant::now(), 0),
            closing: false,
            forwarder: None,
            input: ClientInput::Open,
            cancelled_at: None,
            pending_unblock: None,
            drain_limits: None,
            has_moved: false,
        };
        connection.publish();
        connection
    }

    /// Serves the connection until it ends, or is to move to the worker whose index it returns.
    pub(crate) async fn run(mut self: Box<Self>) -> Option<(usize, Box<MovingConnection>)> {
        // `timeout` also closes a client that never sends anything.
        self.set_timer();
        loop {
            let event = poll_fn(|cx| self.poll_event(cx)).await;
            if !self.handle(event).await {
                Box::pin(self.withdraw_forwarded()).await;
                return None;
            }
            self.close_if_key_is_worn();
            if self.drain_limits.is_some() {
                Box::pin(self.drain()).await;
                return None;
            }
            if let Some(worker) = self.better_worker() {
                return Some((worker, self.depart()?));
            }
            if self.state.forwarding.is_link && self.replies.output.pending() == 0 {
                Box::pin(self.serve_link()).await;
                return None;
            }
        }
    }

    /// Handles an event, and runs the requests that can run then. False if the connection ends.
    #[inline]
    async fn handle(&mut self, event: io::Result<ConnectionEvent>) -> bool {
        let goes_on = match event {
            Ok(ConnectionEvent::Read | ConnectionEvent::Written) => true,
            Ok(ConnectionEvent::Upstream(happened)) => self.on_upstream(happened),
            Ok(ConnectionEvent::Mail) => self.read_mail(),
            Ok(ConnectionEvent::Timer) => self.on_timer(),
            Ok(ConnectionEvent::Closed) => return self.note_half_closed(),
            Err(_) => false,
        };
        if !goes_on || !self.work().await {
            return false;
        }
        let is_sent = self.closing && self.replies.output.pending() == 0;
        !is_sent && (self.input != ClientInput::Closed || self.note_half_closed())
    }

    /// Waits for whatever comes first. Polls the socket last: on the busy path mail and timer are looked at cheaply.
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<ConnectionEvent>> {
        if self.client.mailbox.poll(cx.waker()) {
            return Poll::Ready(Ok(ConnectionEvent::Mail));
        }
        // A hold without a reply must end when it is released, since that is known for only one more generation.
        if self.replies.output.pending() > 0 || self.replies.output.waits_for().is_some() {
            match self.poll_flush(cx) {
                Poll::Ready(Ok(true)) => return Poll::Ready(Ok(ConnectionEvent::Written)),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Ready(Ok(false)) | Poll::Pending => {}
            }
        }
        if let Some(timer) = &mut self.timer
            && timer.as_mut().poll(cx).is_ready()
        {
            self.timer = None;
            return Poll::Ready(Ok(ConnectionEvent::Timer));
        }
        if self.closing {
            return Poll::Pending;
        }
        let takes_replies = !self.is_held_up();
        if let Some(forwarder) = &mut self.forwarder
            && let Poll::Ready(happened) = forwarder.poll(cx, takes_replies)
        {
            return Poll::Ready(Ok(ConnectionEvent::Upstream(happened)));
        }
        match self.input {
            ClientInput::Open if self.may_read() => self.poll_read(cx),
            ClientInput::Ended if !self.has_rest() => Poll::Ready(Ok(ConnectionEvent::Closed)),
            // The end is told once: whoever is told it again and again would let nobody else run.
            _ => Poll::Pending,
        }
    }

    /// Notes that the client sends nothing more.
    fn end_input(&mut self, input: ClientInput) {
        self.input = self.input.max(input);
    }

    /// True if requests that the client sent before closing its side have yet to be forwarded.
    fn has_rest(&self) -> bool {
        let waits = |forwarder: &Forwarder| !forwarder.is_idle() && !forwarder.may_block();
        !self.requests.is_empty() && self.forwarder.as_deref().is_some_and(waits)
    }

    /// Notes that the client has closed its side. Returns true if requests are still to run, or replies to be sent. A
    /// blocking command is not waited for, since the element it got would be lost.
    fn note_half_closed(&mut self) -> bool {
        self.end_input(ClientInput::Closed);
        self.session.note_half_closed();
        let forwarder = self.forwarder.as_ref().filter(|forwarder| !forwarder.is_idle());
        forwarder.filter(|_| self.requests.is_empty()).into_iter().for_each(|own| own.pass_close_on());
        let has_replies = self.replies.output.pending() > 0 && !self.session.subscriber().is_restricted();
        let is_blocked =
            forwarder.map(|forwarder| !forwarder.note_half_closed()).or_else(|| self.session.is_blocked());
        is_blocked.map_or(has_replies, |is_blocked| !is_blocked)
    }

    /// True if the connection goes on although its client has left. A primary would have run all that it has read by now, so
    /// those requests are still forwarded.
    #[cold]
    fn outlives(&mut self, error: &io::Error) -> bool {
        let has_left = matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset);
        if has_left {
            self.end_input(ClientInput::Closed);
        }
        has_left && self.forwarder.as_ref().is_some_and(|forwarder| !forwarder.is_idle())
    }

    /// True if forwarding pauses, because many bytes are unanswered or pushes wait for those replies.
    fn is_backlogged(&self) -> bool {
        self.forwarder.as_deref().is_some_and(|forwarder| {
            forwarder.is_backlogged() || (self.client.inbox.is_filled() && forwarder.delays_pushes())
        })
    }

    /// True if requests are paused until the client reads some replies. Requests sent before it closed its side always
    /// run.
    fn is_held_up(&self) -> bool {
        self.has_much_output() && self.requests.ahead() < AHEAD_BYTES_MAX && self.input == ClientInput::Open
    }

    /// True if new requests can be neither run nor forwarded at once.
    fn is_behind(&self) -> bool {
        self.has_much_output() || self.is_backlogged()
    }

    #[inline]
    fn has_much_output(&self) -> bool {
        let output = &self.replies.output;
        let waits_for_link = self.socket.session().is_some() && output.waits_for().is_none();
        output.pending() >= if waits_for_link { SESSION_PAUSE_BYTES } else { OUTPUT_PAUSE_BYTES }
    }

    fn may_read(&self) -> bool {
        (self.requests.ahead() < AHEAD_BYTES_MAX || !self.is_behind()) && !self.is_past_deadline()
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let flushed = self.replies.poll_flush(cx, &mut self.socket, &self.client, &self.state);
        if let Poll::Ready(Err(error)) = &flushed
            && self.outlives(error)
        {
            self.replies.output.discard();
            return Poll::Ready(Ok(true));
        }
        if let Poll::Ready(Ok(true)) = flushed {
            self.worker.activity.has_written();
            if std::mem::take(&mut self.replies.gave_back) {
                self.worker.activity.took_buffer();
            }
        }
        flushed
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<ConnectionEvent>> {
        self.follow_confirmations();
        let ahead = self.is_behind() || self.requests.ahead() > 0;
        let was_empty = self.requests.is_empty();
        let (requests, socket) = (&mut self.requests, &mut self.socket);
        let read = if ahead {
            requests.poll_read_ahead(cx, socket)
        } else {
            let memory = &self.state.shared.memory;
            requests.poll_read(cx, socket, &self.worker.spare_input, || memory.limit.load(Relaxed))
        };
        match read {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Err(error)) if self.outlives(&error) => Poll::Ready(Ok(ConnectionEvent::Closed)),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Ready(Ok(0)) if ahead => {
                self.end_input(ClientInput::Ended);
                Poll::Ready(Ok(ConnectionEvent::Read))
            }
            Poll::Ready(Ok(0)) => Poll::Ready(Ok(ConnectionEvent::Closed)),
            Poll::Ready(Ok(filled)) => {
                if self.client.net_in.load(Relaxed) == 0 {
                    self.log_in_certified();
                }
                if was_empty && let Some(forwarder) = &mut self.forwarder {
                    forwarder.note_input();
                }
                self.follow_state();
                self.report_offset();
                self.count_read(filled);
                Poll::Ready(Ok(ConnectionEvent::Read))
            }
        }
    }

    #[inline]
    fn count_read(&mut self, bytes: usize) {
        self.replies.end_at_last_read = self.replies.output.end();
        self.worker.activity.has_read();
        self.client.net_in.store(self.client.net_in.load(Relaxed) + bytes as u64, Relaxed);
    }

    /// Runs what has been read, then writes once. False when the connection must end at once.
    async fn work(&mut self) -> bool {
        if self.forwarder.is_some() {
            self.steer();
        }
        if self.is_overdue() {
            give_way().await;
        }
        if !self.check_limits() {
            return false;
        }
        let mut held_up = false;
        let mut requests = 0;
        for turn in 0.. {
            if self.closing || self.is_past_deadline() {
                break;
            }
            if self.session.is_waiting() {
                if self.may_be_unblocked() && self.take_unblock() {
                    continue;
                }
                break;
            }
            // `poll_event` writes then, and comes back for the requests that are left.
            held_up = self.is_held_up();
            if held_up {
                break;
            }
            if self.requests.input.is_empty() && !self.requests.read_on() {
                break;
            }
            let mut goes_on = self.run_batch() || self.may_be_unblocked();
            if self.session.long_call().is_some() {
                // Boxed, so that the tasks of other connections need no room for it.
                goes_on = Box::pin(self.run_long_call()).await;
                if !goes_on {
                    return false;
                }
            }
            let forwarding = &self.state.forwarding;
            if (forwarding.has_unreported || !forwarding.awaited_news.is_empty())
                && !Box::pin(self.await_other_nodes()).await
            {
                return false;
            }
            requests += self.requests.batch.len();
            let has_more = if goes_on { !self.requests.is_empty() } else { self.read_on() };
            if !has_more {
                break;
            }
            if self.replies.output.pending() >= FLUSH_BYTES
                && (!self.check_limits() || !self.flush_now().await)
            {
                return false;
            }
            if turn % BATCHES_PER_TURN == BATCHES_PER_TURN - 1 {
                tokio::task::yield_now().await;
            }
        }
        if self.forwarder.is_some() {
            self.push_upstream().await;
        }
        self.finish_work(held_up, requests).await
    }

    /// Writes the replies of `requests` unless the client is `held_up`, and prepares to wait. False when the connection
    /// must end at once.
    #[inline]
    async fn finish_work(&mut self, held_up: bool, requests: usize) -> bool {
        self.requests.give_back(&self.worker.spare_input);
        // Limits hold for what a batch produced, not for what the socket did not take at once. Written right here:
        // waiting for the next poll would cost a pass through the scheduler.
        if !held_up && self.replies.output.pending() > 0 {
            // The link of a session writes at the end of the turn anyway.
            if (requests > 1 || self.worker.turn.borrow().is_waited_for()) && self.socket.session().is_none()
            {
                self.wait_for_turn().await;
            }
            if !self.check_limits() || !self.flush_now().await {
                return false;
            }
        }
        if self.session.subscriber().listens() {
            self.replies.output.give_back();
        }
        if self.state.replica.feed.is_some() && !self.feed().await {
            return false;
        }
        if self.client.has(flag::CANCELLED) {
            self.unblock_cancelled();
        }
        if self.pending_unblock.is_some() {
            self.unblock_returned();
        }
        self.publish();
        let within = self.check_limits();
        self.set_timer();
        within
    }

    /// Moves the next read-ahead piece into the request buffer, to complete a partial request. Returns false if there is
    /// none or forwarding is paused.
    fn read_on(&mut self) -> bool {
        !self.is_backlogged() && self.requests.read_on()
    }

    /// Yields, so that the worker's other connections run their requests before this one writes its replies.
    async fn wait_for_turn(&self) {
        {
            let local = self.worker.local.borrow();
            let turn = &mut *self.worker.turn.borrow_mut();
            turn.wait(&local.clock);
        }
        give_way().await;
        self.worker.turn.borrow_mut().end_wait();
    }

    /// True if other connections' replies have waited too long for the end of the worker's turn.
    fn is_overdue(&self) -> bool {
        self.worker.turn.borrow().is_overdue(&self.worker.local.borrow().clock)
    }

    /// Tries once to write the replies; what does not fit stays for `poll_event`. Returns false if the write fails.
    async fn flush_now(&mut self) -> bool {
        if self.replies.output.waits_for().is_some() {
            self.state.shared.aof.write_through(&self.state.shared);
        }
        poll_fn(|cx| match self.poll_flush(cx) {
            Poll::Ready(Ok(_)) | Poll::Pending => Poll::Ready(true),
            Poll::Ready(Err(_)) => Poll::Ready(false),
        })
        .await
    }

    /// Parses and runs up to `BATCH` requests. False when nothing more can be done with what has been read.
    fn run_batch(&mut self) -> bool {
        if self.forwarder.is_some() {
            return self.forward_batch();
        }
        let start = self.requests.parsed();
        // A quoted line is decoded in place: if it has to wait it must be found as it came.
        let as_it_came = self.requests.copy_of_quoted();
        let failed = self.requests.parse(&self.limits()).err();
        let progressed = self.requests.parsed() > start;
        let parsed = self.requests.batch.len();
        if parsed == 0
            && progressed
            && let Some(feed) = &self.state.replica.feed
        {
            // A blank line.
            self.state.shared.replication.receives(feed);
        }
        let (ran, flow) = self.execute();
        let waits = ran < parsed;
        if let Some(input) = as_it_came.filter(|_| waits) {
            self.requests.input = input;
        }
        let end = if waits { self.requests.end_of(ran).unwrap_or(start) } else { self.requests.parsed() };
        self.discard(end, !waits);
        if let Some(error) = failed.filter(|_| !waits && !self.closing) {
            self.state.shared.stats.protocol_error(&self.client, &error);
            Reply::new(&mut self.replies.output.buffer, false).error(&format!("ERR {error}"));
            self.closing = true;
        }
        if flow == Flow::Forward {
            return self.begin_forwarding();
        }
        progressed && (!waits || flow == Flow::Flush) && !self.closing
    }

    fn limits(&self) -> RequestLimits {
        let local = self.worker.local.borrow();
        RequestLimits {
            // A value that moves here is one word, whatever its size.
            bulk_len_max: match self.client.has(flag::FILLS_SLOTS) {
                true => usize::MAX / 2,
                false => local.values.proto_max_bulk_len,
            },
            authenticated: self.session.is_authenticated(),
            ..RequestLimits::default()
        }
    }

    /// Runs the batch and returns how many of its requests ran, and how to go on: fewer when one has to wait or there is
    /// much to send.
    fn execute(&mut self) -> (usize, Flow) {
        if self.requests.batch.is_empty() {
            return (0, Flow::Continue);
        }
        let mut local = self.worker.local.borrow_mut();
        let mut words: Vec<&[u8]> = recycled(std::mem::take(&mut local.words));
        let lent = self.requests.lend();
        words.extend(self.requests.words(lent.as_ref()));
        local.request.clone_from(&lent);
        let ranges: SmallVec<(usize, usize), BATCH> = self.requests.ranges().collect();
        let end = self.replies.output.end();
        let (ran, flow) =
            self.session.run(&mut local, &words, &ranges, &mut self.replies.output, &mut self.state);
        words.clear();
        words.shrink_to(WORDS_KEPT);
        local.words = recycled(words);
        drop(local);
        if let Some(lent) = lent {
            self.requests.take_back(lent, ran > 0 && !matches!(flow, Flow::LeaseExpired | Flow::Fenced));
        }
        self.conclude((ran, flow), end)
    }

    /// Acts on the outcome of a batch whose replies begin at `end`, and returns what is left of it.
    #[inline]
    fn conclude(&mut self, (ran, mut flow): (usize, Flow), end: u64) -> (usize, Flow) {
        match flow {
            Flow::Continue | Flow::Flush | Flow::Forward | Flow::Long => {}
            Flow::Wait => self.report_parked(),
            Flow::Close => self.closing = true,
            Flow::LeaseExpired | Flow::Fenced if self.takes_back(ran, end) => {
                // The lease is over, and the control thread is yet to say so: a process that wakes up may be that quick.
                let waits = self.state.shared.serves() && self.session.postpone(FENCED_WITHIN_MS, 1);
                return (0, if waits { Flow::Wait } else { Flow::Flush });
            }
            Flow::LeaseExpired => flow = Flow::Continue,
            Flow::Fenced => {
                tracing::debug!("closing {}: the lease ended while its commands ran", self.client.addr);
                self.replies.output.discard();
                self.session.abandon_long_call();
                self.closing = true;
            }
        }
        (ran, flow)
    }

    /// Drops the bytes of requests that ran.
    fn discard(&mut self, end: usize, all: bool) {
        let is_full = self.requests.batch.len() == BATCH;
        let goes_on = all && is_full && self.forwarder.is_none() && !self.session.is_waiting();
        self.requests.discard(end, all, goes_on);
    }

    /// Handles an expired timer. False if the client was idle for too long.
    fn on_timer(&mut self) -> bool {
        if self.client.has(flag::SURPLUS) {
            self.state.shared.stats.rejected_connection();
            Reply::new(&mut self.replies.output.buffer, false).error(&TOO_MANY.to_string());
            self.closing = true;
            return true;
        }
        if self.session.is_parked() {
            return self.session.timed_out(&mut self.worker.local.borrow_mut(), &mut self.replies.output);
        }
        if self.session.awaits_notification() {
            self.look_at_wait(false, None);
            return true;
        }
        let limit = self.worker.local.borrow().values.timeout;
        let (since, traffic) = self.quiet;
        let is_quiet = traffic == self.traffic();
        let exempt =
            self.session.is_waiting() || self.client.has(flag::PUBSUB) || self.client.has(flag::REPLICA);
        // The forwarding node applies the idle timeout to its own client.
        let exempt = exempt || self.client.has(flag::NODE);
        let exempt = exempt || self.forwarder.as_ref().is_some_and(|forwarder| !forwarder.is_idle());
        limit.is_none_or(|limit| exempt || !is_quiet || since.elapsed() < limit)
    }

    /// Returns the total number of bytes read from and written to this client.
    fn traffic(&self) -> u64 {
        self.client.net_in.load(Relaxed) + self.client.net_out.load(Relaxed)
    }

    fn set_timer(&mut self) {
        if self.client.has(flag::SURPLUS) {
            return;
        }
        let (now, traffic) = (Instant::now, self.traffic());
        let forwarder = self.forwarder.as_ref().and_then(|forwarder| forwarder.wakes_at());
        let wait = match self.session.wakes_at() {
            Some(at) => Some(now() + Duration::from_millis((at - steady_ms()).max(0) as u64)),
            None if self.session.is_waiting() => None,
            None => match self.worker.local.borrow().values.timeout {
                Some(_)
                    if self.timer.is_some()
                        && self.replies.soft_until.or(forwarder).is_none()
                        && self.forwarder.is_none() =>
                {
                    return;
                }
                limit => limit.map(|limit| {
                    self.quiet = (now(), traffic);
                    self.quiet.0 + limit
                }),
            },
        };
        let at = wait.into_iter().chain(self.replies.soft_until).chain(forwarder).min();
        self.timer = at.map(|at| Box::pin(tokio::time::sleep_until(at)));
    }

    /// Shows the state of the buffers to CLIENT LIST.
    fn publish(&self) {
        let client = &self.client;
        client.query_bytes.store(self.requests.input.len() + self.requests.ahead(), Relaxed);
        client.query_room.store(self.requests.input.capacity() - self.requests.input.len(), Relaxed);
        client.output_bytes.store(self.replies.output.pending(), Relaxed);
        let forwarder = self.forwarder.as_ref().map_or(0, |forwarder| forwarder.memory());
        let own = self.requests.memory() + self.replies.output.memory() + size_of::<Self>();
        let (queued, held) = self.session.memory();
        client.memory.store(own + forwarder + held, Relaxed);
        client.multi_memory.store(queued, Relaxed);
        client.set(flag::CLOSING, self.closing);
        self.show_blocked();
        // What was sent has been given back.
        self.state.shared.memory.report_if_limited();
    }

    /// Closes clients whose buffers outgrew their limits. False when it does.
    #[inline]
    fn check_limits(&mut self) -> bool {
        // No limit of input is that low.
        let is_idle = self.replies.output.pending() == 0 && self.requests.input.len() <= READ_BYTES;
        (is_idle && self.replies.soft_until.is_none()) || self.check_buffers()
    }

    fn check_buffers(&mut self) -> bool {
        let (limit, query_limit) = {
            let mut local = self.worker.local.borrow_mut();
            // Nothing may have run on this worker since the settings changed.
            local.refresh(&self.state.shared);
            let values = &local.values;
            (redoubt_engine::pubsub::output_limit(values, &self.client), values.client_query_buffer_limit)
        };
        if self.requests.input.len() > query_limit && !self.client.has(flag::FILLS_SLOTS) {
            self.state.shared.stats.query_buffer_limit(&self.client);
            return false;
        }
        let forwarding = &self.state.forwarding;
        let is_unlimited =
            forwarding.is_forwarded && !forwarding.served.as_ref().is_some_and(|served| served.is_limited());
        let pending = if is_unlimited { 0 } else { self.replies.output.pending() as u64 };
        let is_within = self.replies.is_within(pending, &limit, self.session.is_authenticated());
        if !is_within {
            self.state.shared.stats.output_buffer_limit(&self.client);
        }
        is_within
    }
}

/// The connection ends, of itself or because its task has panicked: nothing of it stays in the keyspace or in a count.
impl Drop for ClientConnection {
    fn drop(&mut self) {
        if self.has_moved {
            return;
        }
        self.client.mailbox.set_queue(None);
        if let Some(session) = self.socket.session().filter(|_| self.client.is_over_limit()) {
            session.note_over_limit();
        }
        // `connected` excludes connections of nodes, but `ConnectionGuard` decrements it for all. The flag `NODE` stays set, so that
        // CLIENT LIST and KILL skip the connection while it closes.
        self.state.shared.connected.fetch_add(self.client.has(flag::NODE).into(), Relaxed);
        self.state.close(&mut self.session);
        self.session.close();
    }
}

/// Returns the initial session state of a new client.
fn beginning(shared: &Shared, client: &Client) -> SessionStart {
    let values = shared.values();
    let sentinel = shared.sentinel.as_ref().filter(|_| client.has(flag::SENTINEL));
    // Nobody is asked who he is.
    let is_known = client.has(flag::EMBEDDING) || (sentinel.is_some() && !values.ha.sentinel_auth);
    SessionStart {
        audience: match shared.ha {
            _ if sentinel.is_some() => Audience::Sentinel,
            Some(_) => Audience::Deployment,
            None => Audience::Server,
        },
        authenticated: is_known || (shared.acl.is_open() && !client.has(flag::SURPLUS)),
        rights: match is_known {
            true => Rights::default(),
            false => Rights::of(shared.acl.users().default_user()),
        },
        hub: sentinel.map(|sentinel| Arc::clone(&sentinel.hub)),
    }
}
