//! A worker's turn: the connections that are ready run what they have read, then the replies to pipelines are written.
//!
//! A client of several connections is then woken for all of them at once, and waking it is the dearest part of a write
//! (decision 0015). A single request is answered at once, unless others wait already: who is answered first asks again
//! first, and would keep slow commands between the pipelines and their replies. What replies wait for is bounded: once
//! they are overdue, nobody begins a batch before they are written.

use quanta::Clock;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

/// Longest time that replies wait for other connections, not counting the batch then running.
const OVERDUE: Duration = Duration::from_micros(200);

/// Tracks the connections that defer writing until the worker's other ready connections have run.
#[derive(Default)]
pub(crate) struct WorkerTurn {
    /// Connections whose replies wait.
    waiting: usize,
    /// Time at which the first began to wait, in raw ticks.
    since: u64,
}

impl WorkerTurn {
    /// Records that one more connection defers its replies to the end of the turn.
    pub(crate) fn wait(&mut self, clock: &Clock) {
        if self.waiting == 0 {
            self.since = clock.raw();
        }
        self.waiting += 1;
    }

    /// Notes that a connection's deferred replies are about to be written.
    pub(crate) fn end_wait(&mut self) {
        self.waiting -= 1;
    }

    /// True if replies wait for the end of the turn.
    pub(crate) fn is_waited_for(&self) -> bool {
        self.waiting > 0
    }

    /// True if replies have waited for `OVERDUE` or longer.
    pub(crate) fn is_overdue(&self, clock: &Clock) -> bool {
        self.waiting > 0 && clock.delta(self.since, clock.raw()) >= OVERDUE
    }
}

/// Yields once, so that all other ready tasks run first. Unlike `yield_now`, does not wait until the sockets have been
/// polled.
pub(crate) async fn give_way() {
    let mut gave_way = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut gave_way, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
