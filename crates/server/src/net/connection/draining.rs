//! A connection that closes without losing a reply, at the moment that `drain_plan` chooses.

use super::ClientConnection;
use crate::net::drain_plan::{DrainInputs, DrainStep, IDLE, RequestProgress, SILENCE, STALL, next_step};
use redoubt_clock::unix_ms;
use redoubt_engine::client::{DrainLimits, flag};
use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// Time between two decisions while nothing happens.
const TICK: Duration = Duration::from_millis(20);

/// The last value of a counter, and the time at which it changed to that.
struct LastChange {
    value: u64,
    at: Instant,
}

impl LastChange {
    fn new(value: u64) -> LastChange {
        LastChange { value, at: Instant::now() }
    }

    /// Notes the present value, and returns the time of the last change.
    fn note(&mut self, value: u64) -> Instant {
        if value != self.value {
            *self = LastChange::new(value);
        }
        self.at
    }
}

impl ClientConnection {
    /// Serves the connection until it can close, and closes it.
    pub(super) async fn drain(&mut self) {
        let mut traffic = LastChange::new(self.delivered());
        let linger = if self.is_past_deadline() { SILENCE } else { IDLE };
        if !self.await_closing(&mut traffic).await {
            return;
        }
        let had_output = self.replies.output.pending() > 0;
        if self.send_last_replies().await {
            self.linger(if had_output { Instant::now() } else { traffic.at } + linger).await;
        }
    }

    /// Has the connection close within these limits, unless it has earlier ones.
    pub(super) fn limit_drain(&mut self, limits: DrainLimits) {
        let known = self.drain_limits.get_or_insert_with(|| Box::new(limits));
        (known.deadline, known.give_up) =
            (known.deadline.min(limits.deadline), known.give_up.min(limits.give_up));
    }

    /// Returns the present limits, which a second signal can shorten.
    fn time_limits(&self) -> DrainLimits {
        *self.drain_limits.as_deref().expect("the connection drains")
    }

    /// Returns a number that changes with each byte that is read, written or acknowledged. Behind a large send buffer, only the
    /// acknowledgements show that a slow client reads.
    fn delivered(&self) -> u64 {
        (2 * self.traffic()).wrapping_sub(self.socket.unacknowledged() as u64)
    }

    /// True if the connection drains and its deadline has passed. A call whose job has run still comes for its reply.
    #[inline]
    pub(super) fn is_past_deadline(&self) -> bool {
        self.drain_limits
            .as_ref()
            .is_some_and(|limits| Instant::now() >= limits.deadline && !self.session.awaits_job())
    }

    /// Serves requests until the moment to close has come. False if the connection has ended before.
    async fn await_closing(&mut self, traffic: &mut LastChange) -> bool {
        let (mut held_since, mut unblocked_at, mut invalidated_at) = (None, None, None);
        // The longest time for which a forwarded call waits for a primary.
        let mut spare = 2 * Duration::from(self.state.shared.values().ha.timing.handover);
        while !self.closing {
            let DrainLimits { deadline, give_up } = self.time_limits();
            // Clients repeat a request whose connection closes, but not one that gets an error.
            if Instant::now() >= give_up
                && self.forwarding().is_some_and(|(forwarder, mut client)| !forwarder.give_up(&mut client))
            {
                self.abandon_forwarded();
                break;
            }
            held_since = (self.replies.output.pending() > 0).then(|| held_since.unwrap_or_else(Instant::now));
            let transaction = self.session.transaction();
            let step = next_step(&DrainInputs {
                in_transaction: self.session.multi().is_some()
                    || transaction.has_watches()
                    || transaction.has_remote_watches(),
                requests: self.request_progress(),
                is_subscriber: self.client.has(flag::PUBSUB) || self.client.has(flag::TRACKING),
                held: held_since.map(|since| since.elapsed()),
                is_output_full: self.is_held_up(),
                quiet: traffic.note(self.delivered()).elapsed(),
                age: Duration::from_millis(unix_ms().abs_diff(self.client.created_ms)),
                is_late: Instant::now() >= deadline,
            });
            let end = self.replies.output.end();
            let is_within_reply =
                self.forwarder.as_ref().is_some_and(|forwarder| forwarder.is_within_reply());
            match step {
                DrainStep::Close => break,
                DrainStep::Send if invalidated_at != Some(end) && !is_within_reply => {
                    self.session.invalidate_if_closing(&mut self.replies.output);
                    invalidated_at = Some(self.replies.output.end());
                }
                DrainStep::Unblock if unblocked_at != Some(end) => {
                    unblocked_at = Some(end);
                    self.unblock(false);
                    self.client.mailbox.wake();
                }
                _ => {}
            }
            self.replies.is_held_back = step != DrainStep::Send;
            let waits_since = Instant::now();
            let event = timeout(TICK, poll_fn(|cx| self.poll_event(cx))).await;
            if waits_since < deadline && traffic.at.elapsed() >= SILENCE {
                spare -= self.postpone_for_primary(waits_since.elapsed().min(spare));
            }
            // Any new reply may be the last.
            self.replies.is_held_back = true;
            match event {
                Ok(event) => {
                    if !self.handle(event).await {
                        return false;
                    }
                }
                // The call may have moved to another primary, which has not been told.
                Err(_) if step == DrainStep::Unblock => self.unblock(false),
                Err(_) => {}
            }
        }
        if unblocked_at == Some(self.replies.end_at_last_read) {
            self.revoke_timeout_reply();
        }
        true
    }

    /// Moves the limits on by `time` if a forwarded call waits, and returns by how much. A gap in messages often comes with a failover,
    /// which would otherwise use up the time of the requests behind that call. Only a stop has to end on time.
    fn postpone_for_primary(&mut self, time: Duration) -> Duration {
        let waits =
            self.forwarder.as_ref().is_some_and(|forwarder| !forwarder.is_idle() && !forwarder.is_blocked());
        let is_stopping = self.state.shared.snapshots.ending.is_final.load(Relaxed);
        let Some(limits) = self.drain_limits.as_deref_mut().filter(|_| waits && !is_stopping) else {
            return Duration::ZERO;
        };
        (limits.deadline, limits.give_up) = (limits.deadline + time, limits.give_up + time);
        time
    }

    fn request_progress(&mut self) -> RequestProgress {
        let forwarder = self.forwarder.as_ref().filter(|forwarder| !forwarder.is_idle());
        let is_blocked = forwarder.is_some_and(|forwarder| forwarder.is_blocked());
        if is_blocked || self.session.is_parked() || self.session.awaits_notification() {
            RequestProgress::Blocked
        } else if forwarder.is_some() || self.session.awaits_job() {
            RequestProgress::Running
        } else if !self.requests.is_empty() || self.socket.has_unread() {
            RequestProgress::Waiting
        } else {
            RequestProgress::Answered
        }
    }

    /// Drops the reply of an unblocked call if it is the only one since the client last sent something. The call has done nothing
    /// and has not timed out, so the client should send it again. In a pipeline the reply stays, or all of it would be sent again.
    fn revoke_timeout_reply(&mut self) {
        let (output, start) = (&mut self.replies.output, self.replies.end_at_last_read);
        let null: &[u8] = if self.session.resp3() { b"_\r\n" } else { b"*-1\r\n" };
        if output.end() == start + null.len() as u64 && output.buffer.ends_with(null) {
            output.revoke(start);
        }
    }

    /// Sends the pending output, and the end of the stream in the same packet as its last bytes. False if that fails.
    async fn send_last_replies(&mut self) -> bool {
        (self.closing, self.replies.is_held_back) = (true, false);
        self.socket.own().inspect(|socket| socket.cork());
        let mut sent = LastChange::new(self.delivered());
        while self.replies.output.pending() > 0 {
            let DrainLimits { deadline, give_up } = self.time_limits();
            let earliest = if self.replies.output.waits_for().is_some() { give_up } else { deadline };
            if sent.note(self.delivered()).max(earliest).elapsed() >= STALL {
                return false;
            }
            let Ok(event) = timeout(TICK, poll_fn(|cx| self.poll_event(cx))).await else { continue };
            if !self.handle(event).await && self.replies.output.pending() > 0 {
                return false;
            }
        }
        timeout(STALL, self.socket.shutdown()).await.is_ok_and(|outcome| outcome.is_ok())
    }

    /// Discards input until the client closes, or until `earliest` if it has received everything. Input on a closed socket
    /// causes a reset, which destroys the replies that the client has not read.
    async fn linger(&mut self, mut earliest: Instant) {
        let deadline = self.time_limits().deadline;
        let (mut discarded, mut unacknowledged) = (vec![0; 4096], LastChange::new(0));
        loop {
            match timeout(TICK, self.socket.read(&mut discarded)).await {
                Ok(Ok(0) | Err(_)) => return,
                Ok(Ok(_)) => earliest = Instant::now() + IDLE,
                Err(_) => {}
            }
            let (bytes, now) = (self.socket.unacknowledged() as u64, Instant::now());
            if (bytes == 0 && now >= earliest) || now >= unacknowledged.note(bytes).max(deadline) + STALL {
                return;
            }
        }
    }
}
