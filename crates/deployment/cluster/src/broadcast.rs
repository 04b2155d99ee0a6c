//! PUBLISH in a cluster: subscribers of a channel may be on any node, so each node is told of what was published on another.
//!
//! A task does that, with one connection to each node. Like all messages, these are for who is there: what cannot be
//! sent now is not sent later.

use crate::ClusterContext;
use bytes::Bytes;
use redoubt_ha::NodeId;
use redoubt_node::Endpoint;
use redoubt_os::socket::Socket;
use redoubt_replication::NodeCommand;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Bytes that may wait for a node. It gets nothing more until there are fewer.
const UNSENT_MAX: usize = 32 * 1024 * 1024;

/// Queue to the task that broadcasts PUBLISH messages. The task starts with the first message.
#[derive(Default)]
pub(crate) struct Broadcast(OnceLock<UnboundedSender<Bytes>>);

impl Broadcast {
    /// Sends a published message to the other nodes.
    pub(crate) fn send(&self, context: &Arc<ClusterContext>, channel: &[u8], message: &[u8]) {
        let queue = self.0.get_or_init(|| begin(context));
        let request = context.ha.peers.request(&[b"PUBLISH", channel, message]);
        // The task ends with the server.
        let _ = queue.send(request.into());
    }
}

fn begin(context: &Arc<ClusterContext>) -> UnboundedSender<Bytes> {
    let (queue, messages) = unbounded_channel();
    let own = Arc::clone(context);
    context.ha.tasks.spawn(|| spread(own, messages));

    queue
}

/// Passes each published message to the link of every other node, until the server stops.
async fn spread(context: Arc<ClusterContext>, mut messages: UnboundedReceiver<Bytes>) {
    let mut links: BTreeMap<NodeId, BroadcastLink> = BTreeMap::new();
    while let Some(message) = messages.recv().await {
        let view = context.ha.view();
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
    queue: UnboundedSender<Bytes>,
    /// Bytes in the queue.
    unsent: Rc<Cell<usize>>,
}

impl BroadcastLink {
    fn new(context: &Arc<ClusterContext>, to: &Endpoint) -> BroadcastLink {
        let (queue, messages) = unbounded_channel();
        let unsent = Rc::new(Cell::new(0));
        let task = deliver(Arc::clone(context), to.clone(), messages, Rc::clone(&unsent));
        tokio::task::spawn_local(task);
        BroadcastLink { to: to.clone(), is_encrypted: context.ha.peers.encrypts(), queue, unsent }
    }

    fn offer(&self, message: &Bytes) {
        if self.unsent.get() + message.len() <= UNSENT_MAX && self.queue.send(message.clone()).is_ok() {
            self.unsent.set(self.unsent.get() + message.len());
        }
    }
}

/// Sends queued messages to a node, connecting whenever there is one to send.
async fn deliver(
    context: Arc<ClusterContext>,
    to: Endpoint,
    mut messages: UnboundedReceiver<Bytes>,
    unsent: Rc<Cell<usize>>,
) {
    while let Some(first) = messages.recv().await {
        unsent.set(unsent.get() - first.len());
        let ha = &context.ha;
        let first = [&ha.peers.request(&[b"CLIENT", b"REPLY", b"OFF"])[..], &first].concat();
        let outcome = match ha.peers.connect(&to, Some(ha.node_request(NodeCommand::Messages, &[]))).await {
            Ok((stream, _)) => pass_on(stream, &first, &mut messages, &unsent).await,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = outcome {
            tracing::debug!("messages did not get to {}:{}: {error}", to.host, to.port);
        }
        // What came meanwhile was for those who were there.
        while let Ok(late) = messages.try_recv() {
            unsent.set(unsent.get() - late.len());
        }
    }
}

/// Writes queued messages until the connection is lost.
async fn pass_on(
    mut stream: Socket,
    first: &[u8],
    messages: &mut UnboundedReceiver<Bytes>,
    unsent: &Cell<usize>,
) -> io::Result<()> {
    stream.write_all(first).await?;
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut unasked = [0; 64];
    loop {
        tokio::select! {
            message = messages.recv() => {
                let Some(message) = message else { return Ok(()) };
                unsent.set(unsent.get() - message.len());
                writer.write_all(&message).await?;
            }
            // Nothing is answered: this is the end.
            read = reader.read(&mut unasked) => {
                if read? == 0 {
                    return Ok(());
                }
            }
        }
    }
}
