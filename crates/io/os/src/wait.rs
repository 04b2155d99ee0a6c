//! Blocking a thread until a future is ready. The thread may belong to any async runtime or to none, because the
//! server's own threads wake it.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// A waker that unparks the thread that is blocked on a future.
struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<ThreadWaker>) {
        self.0.unpark();
    }
}

/// Blocks until the future is ready and returns its output; `None` if that takes longer than `limit`.
pub fn within<T>(limit: Option<Duration>, future: impl Future<Output = T>) -> Option<T> {
    let waker = Waker::from(Arc::new(ThreadWaker(std::thread::current())));
    let mut cx = Context::from_waker(&waker);
    // In a task of tokio, the future would use up the task's budget, which only a return to the runtime renews.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    let end = limit.and_then(|limit| Instant::now().checked_add(limit));
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return Some(value);
        }
        match end.map(|end| end.saturating_duration_since(Instant::now())) {
            None => std::thread::park(),
            Some(Duration::ZERO) => return None,
            Some(left) => std::thread::park_timeout(left),
        }
    }
}

/// Blocks until the future is ready and returns its output.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    within(None, future).expect("there is no limit")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_for_another_thread_and_not_for_ever() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let thread = std::thread::spawn(move || sender.send(7));
        assert_eq!(block_on(receiver), Ok(7));
        thread.join().unwrap().unwrap();
        assert_eq!(within(Some(Duration::from_millis(1)), std::future::pending::<()>()), None);
    }
}
