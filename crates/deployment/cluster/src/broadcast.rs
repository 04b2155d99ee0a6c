//! PUBLISH in a cluster: subscribers of a channel may be on any node, so each node is told of what was published on another.
//!
//! A task does that, with one connection to each node. Like all messages, these are for who is there: what cannot be
//! sent now is not sent later. The node is told of such a gap, and closes its subscribers.
//!
//! Before a handover the primary flushes these connections. Otherwise the next messages of a publisher, which the new primary sends,
//! could overtake its last ones from here.

use crate::ClusterContext;
use bytes::Bytes;
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;
use redoubt_node::{Endpoint, Ha};
use redoubt_replication::NodeCommand;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Bytes that may wait for a node. It gets nothing more until there are fewer.
const UNSENT_MAX: usize = 32 * 1024 * 1024;
/// The pause after a connection has failed.
const PAUSE: Duration = Duration::from_millis(100);

/// An entry in the queues of the broadcast.
enum BroadcastItem {
    /// A PUBLISH request.
    Message(Bytes),
    /// A mark that a link drops once its node has delivered all messages before it, or cannot get them.
    Flush(mpsc::Sender<()>),
}

/// Queue to the task that broadcasts PUBLISH messages. The task starts with the first message.
#[derive(Default)]
pub(crate) struct Broadcast(OnceLock<UnboundedSender<BroadcastItem>>);

impl Broadcast {
    /// Sends a published message to the other nodes.
    pub(crate) fn send(&self, context: &Arc<ClusterContext>, channel: &[u8], message: &[u8]) {
        let queue = self.0.get_or_init(|| begin(context));
        let request = context.ha.peers.request(&[b"PUBLISH", channel, message]);
        // The task ends with the server.
        let _ = queue.send(BroadcastItem::Message(request.into()));
    }

    /// Blocks until the other nodes have delivered all messages so far. One that does not answer delays that by `View::answer_time`.
    pub(crate) fn flush(&self, ha: &Ha) {
        let Some(queue) = self.0.get() else { return };
        let (mark, all_dropped) = mpsc::channel();
        drop(queue.send(BroadcastItem::Flush(mark)));
        let _ = all_dropped.recv_timeout(ha.view().answer_time());
    }
}

fn begin(context: &Arc<ClusterContext>) -> UnboundedSender<BroadcastItem> {
    let (queue, messages) = unbounded_channel();
    let own = Arc::clone(context);
    context.ha.tasks.spawn(|| spread(own, messages));

    queue
}

/// Passes each published message to the link of every other node, until the server stops.
async fn spread(context: Arc<ClusterContext>, mut messages: UnboundedReceiver<BroadcastItem>) {
    let mut links: BTreeMap<NodeId, BroadcastLink> = BTreeMap::new();
    while let Some(item) = messages.recv().await {
        let view = context.ha.view();
        let message = match item {
            BroadcastItem::Message(message) => message,
            BroadcastItem::Flush(mark) => {
                let reached = links.iter().filter(|(node, _)| view.reaches(**node));
                reached.for_each(|(_, link)| link.flush(&mark));
                continue;
            }
        };
        links.retain(|node, _| view.topology.members.contains_key(node));
        for to in view.others() {
            let link = links.entry(to.node).or_insert_with(|| BroadcastLink::new(&context, &to));
            if link.to != to || link.is_encrypted != context.ha.peers.encrypts() {
                *link = BroadcastLink::new(&context, &to);
            }
            link.offer(&message);
        }
    }
}

/// The queue of PUBLISH messages for one other node of the cluster, with that node's address and the number of unsent bytes.
struct BroadcastLink {
    is_encrypted: bool,
    to: Endpoint,
    queue: UnboundedSender<BroadcastItem>,
    progress: Rc<BroadcastProgress>,
}

/// The state that a link's queue shares with its task.
#[derive(Default)]
struct BroadcastProgress {
    /// Bytes in the queue.
    unsent: Cell<usize>,
    /// The time of the last message that the node may have missed, until it has been told.
    missed: Cell<Option<Instant>>,
    /// The time of the last message, or gap, that was written to the present connection.
    written: Cell<Option<Instant>>,
}

impl BroadcastLink {
    fn new(context: &Arc<ClusterContext>, to: &Endpoint) -> BroadcastLink {
        let ((queue, messages), progress) = (unbounded_channel(), Rc::default());
        tokio::task::spawn_local(deliver(Arc::clone(context), to.clone(), messages, Rc::clone(&progress)));
        BroadcastLink { to: to.clone(), is_encrypted: context.ha.peers.encrypts(), queue, progress }
    }

    fn offer(&self, message: &Bytes) {
        let BroadcastProgress { unsent, missed, .. } = &*self.progress;
        if unsent.get() <= UNSENT_MAX && self.queue.send(BroadcastItem::Message(message.clone())).is_ok() {
            unsent.set(unsent.get() + message.len());
        } else {
            missed.set(Some(Instant::now()));
        }
    }

    /// Queues a copy of the mark. A node that has missed messages closes its subscribers, so their order does not matter there.
    fn flush(&self, mark: &mpsc::Sender<()>) {
        if self.progress.missed.get().is_none() {
            drop(self.queue.send(BroadcastItem::Flush(mark.clone())));
        }
    }
}

/// Keeps a connection to a node, and sends it the queued messages.
async fn deliver(
    context: Arc<ClusterContext>,
    to: Endpoint,
    mut messages: UnboundedReceiver<BroadcastItem>,
    progress: Rc<BroadcastProgress>,
) {
    loop {
        let work = pass_on(&context, &to, &mut messages, &progress);
        let Err(error) = context.ha.while_in_contact((to.node, Severed::Streams), work).await else { return };
        tracing::debug!("messages did not get to {}:{}: {error}", to.host, to.port);
        progress.missed.set(progress.missed.get().max(progress.written.take()));
        // What came meanwhile was for those who were there.
        while let Ok(item) = messages.try_recv() {
            let BroadcastItem::Message(late) = item else { continue };
            progress.unsent.set(progress.unsent.get() - late.len());
            progress.missed.set(Some(Instant::now()));
        }
        if messages.is_closed() || context.ha.view().endpoint(to.node).is_none() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Connects, and writes queued messages until their queue is dropped.
async fn pass_on(
    context: &ClusterContext,
    to: &Endpoint,
    messages: &mut UnboundedReceiver<BroadcastItem>,
    progress: &BroadcastProgress,
) -> io::Result<()> {
    let ha = &context.ha;
    let (mut socket, _) = ha.peers.connect(to, Some(ha.node_request(NodeCommand::Messages, &[]))).await?;
    socket.limit_silence(ha.view().timing.replace.into())?;
    let [replies_on, replies_off] =
        [&b"ON"[..], b"OFF"].map(|mode| ha.peers.request(&[b"CLIENT", b"REPLY", mode]));
    socket.write_all(&replies_off).await?;
    loop {
        if let Some(at) = progress.missed.take() {
            progress.written.set(progress.written.get().max(Some(at)));
            socket
                .write_all(
                    &ha.node_request(NodeCommand::Gap, &[at.elapsed().as_millis().to_string().as_bytes()]),
                )
                .await?;
        }
        tokio::select! {
            item = messages.recv() => match item {
                None => return Ok(()),
                Some(BroadcastItem::Message(message)) => {
                    progress.unsent.set(progress.unsent.get() - message.len());
                    progress.written.set(Some(Instant::now()));
                    socket.write_all(&message).await?;
                }
                Some(_mark @ BroadcastItem::Flush(_)) => {
                    socket.write_all(&[&replies_on[..], &replies_off].concat()).await?;
                    redoubt_client::read_replies(&mut socket, 1).await?;
                }
            },
            // No message is answered, so this is the end of the connection.
            _ = socket.read_u8() => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}
