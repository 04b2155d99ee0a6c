//! Registry of the open peer connections, and the queue of outgoing frames of each.

use redoubt_locks::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::SystemTime;
use tokio::sync::mpsc;

/// The description of one open connection to another node: the node, the direction, the opening time and the amount of
/// queued output. The socket is not kept here.
#[derive(Debug, Clone)]
pub struct Connection {
    /// The other node.
    pub node: u64,
    /// True if this node opened the connection.
    pub is_outgoing: bool,
    /// Time at which the connection was opened.
    pub since: SystemTime,
    waiting: Arc<AtomicUsize>,
}

impl Connection {
    /// Returns the number of bytes queued for writing.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }
}

/// Counts of the requests, control messages and responses that a node has exchanged since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Number of requests and control messages sent.
    pub asked: u64,
    /// Number of responses sent.
    pub answered: u64,
    /// Number of requests and control messages received.
    pub heard: u64,
    /// Number of responses received.
    pub answers: u64,
}

/// The registry of a node's peer connections that have passed the handshake, with counts of the frames written and read.
#[derive(Debug, Default)]
pub struct Connections {
    listed: Mutex<ConnectionTable>,
    /// Frames written and read: on connections that others made, and on those that this node made.
    written: [AtomicU64; 2],
    read: [AtomicU64; 2],
}

/// The open peer connections by serial number, and the last number given out.
#[derive(Debug, Default)]
struct ConnectionTable {
    last: u64,
    all: BTreeMap<u64, Connection>,
}

impl Connections {
    /// Returns the open connections, oldest first.
    #[must_use]
    pub fn list(&self) -> Vec<Connection> {
        self.listed.lock().all.values().cloned().collect()
    }

    /// Returns the message counts of all connections.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let [written, read] = [&self.written, &self.read];
        let count = |of: &AtomicU64| of.load(Relaxed);
        Traffic {
            asked: count(&written[1]),
            answered: count(&written[0]),
            heard: count(&read[0]),
            answers: count(&read[1]),
        }
    }

    /// Counts a received frame.
    pub(super) fn count_read(&self, is_outgoing: bool) {
        self.read[usize::from(is_outgoing)].fetch_add(1, Relaxed);
    }

    /// Lists a connection until the guard is dropped. The queue takes up to `frames`.
    pub(super) fn open(
        self: &Arc<Connections>,
        node: u64,
        is_outgoing: bool,
        frames: usize,
    ) -> (ListedConnection, Outbox, FrameQueue) {
        let waiting = Arc::new(AtomicUsize::new(0));
        let (sender, receiver) = mpsc::channel(frames);
        let connection =
            Connection { node, is_outgoing, since: SystemTime::now(), waiting: Arc::clone(&waiting) };
        let mut listed = self.listed.lock();
        listed.last += 1;
        let number = listed.last;
        listed.all.insert(number, connection);
        let guard = ListedConnection { connections: Arc::clone(self), number };
        let queue = FrameQueue {
            frames: receiver,
            waiting: Arc::clone(&waiting),
            connections: Arc::clone(self),
            is_outgoing,
        };
        (guard, Outbox { frames: sender, waiting }, queue)
    }
}

/// Guard that keeps a peer connection in `Connections` until it is dropped.
#[derive(Debug)]
pub(super) struct ListedConnection {
    connections: Arc<Connections>,
    number: u64,
}

impl Drop for ListedConnection {
    fn drop(&mut self) {
        self.connections.listed.lock().all.remove(&self.number);
    }
}

/// The sending end of a connection's queue of outgoing frames.
#[derive(Debug, Clone)]
pub(super) struct Outbox {
    frames: mpsc::Sender<Vec<u8>>,
    waiting: Arc<AtomicUsize>,
}

/// Error of sending on a closed connection.
#[derive(Debug)]
pub(super) struct ConnectionClosed;

impl Outbox {
    /// Waits until there is room for the frame.
    pub(super) async fn send(&self, frame: Vec<u8>) -> Result<(), ConnectionClosed> {
        let permit = self.frames.reserve().await.map_err(|_| ConnectionClosed)?;
        self.waiting.fetch_add(frame.len(), Relaxed);
        permit.send(frame);
        Ok(())
    }

    /// Sends the frame if there is room for it now; otherwise it is lost.
    pub(super) fn try_send(&self, frame: Vec<u8>) {
        if let Ok(permit) = self.frames.try_reserve() {
            self.waiting.fetch_add(frame.len(), Relaxed);
            permit.send(frame);
        }
    }
}

/// The receiving end of a connection's queue of outgoing frames, used by the writer task.
#[derive(Debug)]
pub(super) struct FrameQueue {
    frames: mpsc::Receiver<Vec<u8>>,
    waiting: Arc<AtomicUsize>,
    connections: Arc<Connections>,
    is_outgoing: bool,
}

impl FrameQueue {
    /// The next frame; none when nobody can send any more.
    pub(super) async fn next(&mut self) -> Option<Vec<u8>> {
        self.frames.recv().await
    }

    /// Records that a frame of this length was written.
    pub(super) fn written(&self, length: usize) {
        self.waiting.fetch_sub(length, Relaxed);
        self.connections.written[usize::from(self.is_outgoing)].fetch_add(1, Relaxed);
    }
}
