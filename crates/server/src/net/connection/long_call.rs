//! A connection whose next request runs in the pool of long calls. It lends its session to the pool, and does nothing but
//! send earlier replies and watch its socket until the session is back.

use super::{AHEAD_BYTES_MAX, ClientConnection, ClientInput, beginning};
use crate::host::ClientState;
use redoubt_engine::client::output::Output;
use redoubt_engine::core::Core;
use redoubt_engine::pool::PoolJob;
use redoubt_engine::session::local::WorkerLocal;
use redoubt_engine::session::{Flow, Session};
use redoubt_resp::{Reply, RequestLimits, WordSpan};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time for which a client's last read goes on after the end of its input. A client that has only closed its sending
/// side looks the same as one that has left.
const LAST_READ: Duration = Duration::from_secs(1);
/// Shortest time between two tries of a waiter whose partitions something other than a long call holds.
const RETRY: Duration = Duration::from_millis(1);

/// Number of sleeps into which `is_endless` divides its time limit, so that a suspension of the process counts as only one.
const STEPS: u32 = 8;

/// The parts of a connection that are in the pool, and the outcome of the request there.
struct LentSession {
    session: Session,
    state: ClientState,
    input: Vec<u8>,
    words: Vec<WordSpan>,
    output: Output,
    outcome: (usize, Flow),
    /// True once the connection has its session back.
    is_returned: bool,
}

impl Drop for LentSession {
    fn drop(&mut self) {
        if !self.is_returned {
            self.state.close(&mut self.session);
            self.session.close();
        }
    }
}

/// Returns the job that runs the request until it needs the pool no more, and then sends everything back. It signals `begun` if the
/// request is a script that has had its first slice.
fn job(
    lent: Box<LentSession>,
    back: oneshot::Sender<Box<LentSession>>,
    begun: oneshot::Sender<()>,
) -> PoolJob {
    let (core, mut begun) = (lent.session.core(), Some(begun));
    let mut local = WorkerLocal::new(core.stats.background(), core);
    let mut parts = Some((lent, back));
    Box::new(move || {
        let Some((lent, back)) = &mut parts else { return false };
        let LentSession { session, state, input, words, output, outcome, .. } = &mut **lent;
        // A call that has begun goes on without its client. A read ends by its `cancelled` flag.
        if back.is_closed() && !session.has_begun() && session.abandon_long_call() {
            return false;
        }
        begun.take_if(|_| session.has_suspended_script()).into_iter().for_each(|begun| _ = begun.send(()));
        let (words, began) = (words.iter().map(|word| word.of(input)).collect::<Vec<_>>(), Instant::now());
        *outcome = session.run(&mut local, &words, &[(0, words.len())], output, state);
        if session.long_call().is_none() {
            // If the connection has ended, the session is closed here.
            parts.take().into_iter().for_each(|(lent, back)| drop(back.send(lent)));
        } else if !session.has_begun() {
            std::thread::sleep(RETRY.saturating_sub(began.elapsed()));
        }
        parts.is_some()
    })
}

/// Returns true once a script has run for so long that a primary may be replaced because of it, and false for another call.
async fn is_endless(begun: oneshot::Receiver<()>, core: Arc<Core>) -> bool {
    if begun.await.is_err() {
        return false;
    }
    let values = core.values();
    let forced = Duration::from(values.ha.timing.handover.part(1, 2));
    let time = values.ha.script_timeout.map_or(forced, |limit| limit.min(forced)) * 3 / 4;
    for _ in 0..STEPS {
        tokio::time::sleep(time / STEPS).await;
    }
    true
}

impl ClientConnection {
    /// Has the pool run the first request of the input, and takes it out if it has run. False if the connection must end.
    pub(super) async fn run_long_call(&mut self) -> bool {
        let Some((id, cancelled)) = self.session.long_call() else { return true };
        let (cancelled, as_it_came) = (Arc::clone(cancelled), self.requests.copy_of_quoted());
        // The request was within the limits a moment ago. Errors behind it are found again later.
        let _ = self.requests.parse(&RequestLimits {
            bulk_len_max: usize::MAX / 2,
            authenticated: true,
            ..self.limits()
        });
        self.requests.batch.truncate(1);
        let request = self.requests.batch[0];
        let is_last = request.end == self.requests.input.len();
        let shared = Arc::clone(&self.state.shared);
        let mut lent = Box::new(LentSession {
            session: Session::new(shared.core(), Arc::clone(&self.client), beginning(&shared, &self.client)),
            state: ClientState::new(Arc::clone(&shared)),
            input: Vec::new(),
            words: self.requests.spans_of(request).to_vec(),
            output: Output::default(),
            outcome: (0, Flow::Continue),
            is_returned: false,
        });
        self.exchange(&mut lent);
        let ((back, returned), (begun, has_begun)) = (oneshot::channel(), oneshot::channel());
        shared.pool.submit(id, job(lent, back, begun));
        let Some(mut lent) = self.await_session((returned, has_begun), &cancelled, is_last).await else {
            cancelled.store(true, Relaxed);
            return false;
        };
        self.exchange(&mut lent);
        lent.is_returned = true;
        let end = self.replies.output.end();
        self.replies.output.extend(std::mem::take(&mut lent.output));
        let (ran, _) = self.conclude(lent.outcome, end);
        if let Some(input) = as_it_came {
            self.requests.input = input;
        }
        self.discard(if ran == 0 { 0 } else { request.end }, false);
        self.forwarder.iter_mut().for_each(|forwarder| forwarder.note_local_call());
        // Mail and messages that came meanwhile.
        self.client.mailbox.wake();
        true
    }

    fn exchange(&mut self, lent: &mut LentSession) {
        std::mem::swap(&mut self.session, &mut lent.session);
        std::mem::swap(&mut self.state, &mut lent.state);
        std::mem::swap(&mut self.requests.input, &mut lent.input);
    }

    /// Waits until the session is back; `None` if the client is killed first. Sets `cancelled` when the client has left.
    /// `is_last`: no request stands behind the call in the input.
    async fn await_session(
        &mut self,
        (mut returned, has_begun): (oneshot::Receiver<Box<LentSession>>, oneshot::Receiver<()>),
        cancelled: &AtomicBool,
        is_last: bool,
    ) -> Option<Box<LentSession>> {
        // A failure shows again in `poll_socket`.
        self.flush_now().await;
        let mut last_read = pin!(async {
            tokio::time::sleep(LAST_READ).await;
            cancelled.store(true, Relaxed);
            std::future::pending::<()>().await;
        });
        let is_endless = pin!(is_endless(has_begun, Arc::clone(self.session.core())));
        let mut is_endless = self.socket.session().is_some().then_some(is_endless);
        poll_fn(|cx| {
            if let Poll::Ready(lent) = Pin::new(&mut returned).poll(cx) {
                return Poll::Ready(lent.ok());
            }
            self.client.mailbox.poll(cx.waker());
            if self.client.mailbox.has_kill() {
                return Poll::Ready(None);
            }
            if let Some(Poll::Ready(word)) = is_endless.as_mut().map(|word| word.as_mut().poll(cx))
                && is_endless.take().is_some()
                && word
            {
                // The forwarding node must not send this script to the next primary.
                let mut push = Reply::new(&mut self.replies.output.buffer, true);
                push.push(1);
                push.simple("endless");
            }
            if self.poll_socket(cx).is_err() {
                // Writes that have arrived still run, as in Redis.
                self.end_input(ClientInput::Ended);
                cancelled.store(true, Relaxed);
            }
            if self.input != ClientInput::Open && is_last && self.requests.ahead() == 0 {
                self.client.note_left();
                let _ = last_read.as_mut().poll(cx);
            }
            Poll::Pending
        })
        .await
    }

    /// Sends what may be sent, and reads ahead in order to see the end of the input.
    fn poll_socket(&mut self, cx: &mut Context<'_>) -> std::io::Result<()> {
        if self.replies.output.pending() > 0 {
            let _ = self.poll_flush(cx)?;
        }
        while self.input == ClientInput::Open && self.requests.ahead() < AHEAD_BYTES_MAX {
            match self.requests.poll_read_ahead(cx, &mut self.socket)? {
                Poll::Pending => break,
                Poll::Ready(0) => self.end_input(ClientInput::Ended),
                Poll::Ready(bytes) => self.count_read(bytes),
            }
        }
        Ok(())
    }
}
