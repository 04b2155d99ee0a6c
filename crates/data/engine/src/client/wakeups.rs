//! Wakes the connections of a worker together. Each wake-up from another thread costs a system call, so a thread that
//! has several clients to wake queues them for their workers, and wakes each worker once.

use crate::client::Client;
use atomic_waker::AtomicWaker;
use redoubt_locks::Mutex;
use smallvec::SmallVec;
use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

thread_local! {
    static WORKER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Returns the index of the worker that this thread is, if it is one.
#[inline]
pub fn current_worker() -> Option<usize> {
    WORKER.get()
}

/// The clients that one worker is to wake.
#[derive(Default)]
pub struct WakeQueue {
    clients: Mutex<Vec<Arc<Client>>>,
    waker: AtomicWaker,
}

impl WakeQueue {
    /// Wakes the queued clients for ever. Runs as a task of the worker with this index.
    pub async fn serve(self: Arc<Self>, worker: usize) {
        WORKER.set(Some(worker));
        let mut clients = Vec::new();
        poll_fn(|cx| {
            self.waker.register(cx.waker());
            std::mem::swap(&mut clients, &mut self.clients.lock());
            clients.drain(..).for_each(|client| client.mailbox.wake());
            Poll::Pending
        })
        .await
    }
}

/// Wakes the clients, and each of their workers at most once.
pub fn wake_together(clients: impl IntoIterator<Item = Arc<Client>>) {
    let mut sleeping: SmallVec<Arc<WakeQueue>, 4> = SmallVec::new();
    for client in clients {
        let Some(queue) = client.mailbox.queue() else {
            client.mailbox.wake();
            continue;
        };
        let mut queued = queue.clients.lock();
        queued.push(client);
        // The thread that queued the first client wakes the worker.
        let is_first = queued.len() == 1;
        drop(queued);
        sleeping.extend(is_first.then_some(queue));
    }
    sleeping.iter().for_each(|queue| queue.waker.wake());
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::task::{Context, Wake, Waker};

    #[derive(Default)]
    struct CountingWaker(AtomicUsize);

    impl Wake for CountingWaker {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn a_worker_is_woken_once_for_all_its_clients() {
        let (queue, wakes) = (Arc::new(WakeQueue::default()), Arc::new(CountingWaker::default()));
        let waker = Waker::from(Arc::clone(&wakes));
        let mut task = pin!(Arc::clone(&queue).serve(3));
        assert!(task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        let client = |id| Arc::new(Client::new(id, String::new(), String::new(), -1, 0));
        let clients: Vec<_> = (0..10).map(client).collect();
        clients[1..].iter().for_each(|client| client.mailbox.set_queue(Some(Arc::clone(&queue))));
        wake_together(clients.iter().cloned());
        assert_eq!((wakes.0.load(Relaxed), current_worker()), (1, Some(3)));
        assert!(task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(clients.iter().all(|client| client.mailbox.poll(Waker::noop())));
    }
}
