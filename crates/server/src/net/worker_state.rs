//! State that the connections of one worker share without locks.

use super::turn::WorkerTurn;
use redoubt_engine::client::wakeups::WakeQueue;
use redoubt_engine::core::Core;
use redoubt_engine::session::local::WorkerLocal;
use redoubt_forwarding::WorkerLinks;
use redoubt_os::worker_activity::WorkerActivity;
use redoubt_resp::WordSpan;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// State that the connections of one worker thread share without locks, such as connections to the primary and a spare
/// read buffer. The worker's tasks never leave its thread.
pub(crate) struct WorkerState {
    pub(crate) local: RefCell<WorkerLocal>,
    pub(crate) turn: RefCell<WorkerTurn>,
    /// Connections to the primary that several clients share.
    pub(crate) links: Rc<WorkerLinks>,
    pub(crate) activity: Arc<WorkerActivity>,
    pub(crate) wake_queue: Arc<WakeQueue>,
    /// Memory for the connection that reads next: those that wait for requests keep none.
    pub(crate) spare_input: Cell<SpareInput>,
}

impl WorkerState {
    /// Creates the state of the worker with this index.
    pub(crate) fn new(index: usize, core: &Core, activity: Arc<WorkerActivity>) -> WorkerState {
        WorkerState {
            local: RefCell::new(WorkerLocal::new(index, core)),
            turn: RefCell::default(),
            links: Rc::default(),
            activity,
            wake_queue: Arc::default(),
            spare_input: Cell::default(),
        }
    }
}

/// Guard that keeps a connection counted until dropped, even if its task panics.
pub(crate) struct ConnectionGuard {
    pub(crate) core: Arc<Core>,
    pub(crate) id: u64,
    pub(crate) load: Arc<AtomicUsize>,
    /// Its drop tells an embedded client of the end.
    pub(crate) _on_end: Option<tokio::sync::watch::Sender<()>>,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.core.forget(self.id);
        self.load.fetch_sub(1, Relaxed);
    }
}

/// The empty buffers for reading and parsing requests. The connections of a worker share them, so that an idle one has none.
#[derive(Default)]
pub(crate) struct SpareInput {
    pub(crate) bytes: Vec<u8>,
    pub(crate) spans: Vec<WordSpan>,
    pub(crate) batch: Vec<ParsedRequest>,
}

/// The location of one parsed request in a connection's buffers: the range of its words among the spans, and its end in the input.
#[derive(Clone, Copy)]
pub(crate) struct ParsedRequest {
    pub(crate) first: usize,
    pub(crate) count: usize,
    /// Position after it.
    pub(crate) end: usize,
}
