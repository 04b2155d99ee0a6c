//! PUBLISH in a cluster: subscribers of a channel may be on any node, so each node is told of what was published on another.
//!
//! A thread of its own does that, with one connection to each node. Like all messages, these are for who is there: what cannot be
//! sent now is not sent later.

use crate::Shared;
use crate::forward::is_about_login;
use bytes::Bytes;
use redoubt_config::host_and_port;
use redoubt_ha::NodeId;
use redoubt_links::NodeCredentials;
use redoubt_replication::NodeCommand;
use redoubt_resp::{ReplyScanner, write_request};
use redoubt_system::socket::Socket;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Bytes that may wait for a node. It gets nothing more until there are fewer.
const UNSENT_MAX: usize = 32 * 1024 * 1024;
/// Timeout for connecting to a node.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Queue to the thread that broadcasts PUBLISH messages. The thread starts with the first message.
#[derive(Default)]
pub struct Broadcast(OnceLock<UnboundedSender<Bytes>>);

impl Broadcast {
    /// Sends a published message to the other nodes.
    pub fn send(&self, shared: &Arc<Shared>, channel: &[u8], message: &[u8]) {
        let queue = self.0.get_or_init(|| begin(shared));
        let mut request = Vec::new();
        write_request(&mut request, &[b"PUBLISH", channel, message]);
        // The thread ends with the server.
        let _ = queue.send(request.into());
    }
}

fn begin(shared: &Arc<Shared>) -> UnboundedSender<Bytes> {
    let (queue, messages) = unbounded_channel();
    let shared = Arc::clone(shared);
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime {
            Ok(runtime) => tokio::task::LocalSet::new().block_on(&runtime, spread(shared, messages)),
            Err(error) => tracing::error!("messages of PUBLISH stay on this node: {error}"),
        }
    };
    if let Err(error) = std::thread::Builder::new().name("messages".into()).spawn(work) {
        tracing::error!("messages of PUBLISH stay on this node: {error}");
    }
    queue
}

/// Passes each published message to the link of every other node, until the server stops.
async fn spread(shared: Arc<Shared>, mut messages: UnboundedReceiver<Bytes>) {
    let mut stop = shared.stop.subscribe();
    let mut links: BTreeMap<NodeId, BroadcastLink> = BTreeMap::new();
    loop {
        let message = tokio::select! {
            Some(message) = messages.recv() => message,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let Some(ha) = &shared.ha else { return };
        let view = ha.view();
        let members = &view.topology.members;
        links.retain(|node, _| members.contains_key(node));
        for (node, member) in members.iter().filter(|(node, _)| **node != view.me.node) {
            let address = &member.announcement.clients;
            let link = links.entry(*node).or_insert_with(|| BroadcastLink::new(&shared, *node, address));
            if link.address != *address {
                *link = BroadcastLink::new(&shared, *node, address);
            }
            link.offer(&message);
        }
    }
}

/// The queue of PUBLISH messages for one other node of the cluster, with that node's address and the number of unsent bytes.
struct BroadcastLink {
    address: String,
    queue: UnboundedSender<Bytes>,
    /// Bytes in the queue.
    unsent: Rc<Cell<usize>>,
}

impl BroadcastLink {
    fn new(shared: &Arc<Shared>, node: NodeId, address: &str) -> BroadcastLink {
        let (queue, messages) = unbounded_channel();
        let unsent = Rc::new(Cell::new(0));
        let task = deliver(Arc::clone(shared), (node, address.to_owned()), messages, Rc::clone(&unsent));
        tokio::task::spawn_local(task);
        BroadcastLink { address: address.to_owned(), queue, unsent }
    }

    fn offer(&self, message: &Bytes) {
        if self.unsent.get() + message.len() <= UNSENT_MAX && self.queue.send(message.clone()).is_ok() {
            self.unsent.set(self.unsent.get() + message.len());
        }
    }
}

/// Sends queued messages to the node at `address`, connecting whenever there is one to send.
async fn deliver(
    shared: Arc<Shared>,
    (node, address): (NodeId, String),
    mut messages: UnboundedReceiver<Bytes>,
    unsent: Rc<Cell<usize>>,
) {
    while let Some(first) = messages.recv().await {
        unsent.set(unsent.get() - first.len());
        let connected = tokio::time::timeout(TIMEOUT, connect_for_messages(&shared, node, &address)).await;
        let outcome = match connected {
            Ok(Ok((stream, _))) => pass_on(stream, first, &mut messages, &unsent).await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        if let Err(error) = outcome {
            tracing::debug!("messages did not get to {address}: {error}");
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
    first: Bytes,
    messages: &mut UnboundedReceiver<Bytes>,
    unsent: &Cell<usize>,
) -> io::Result<()> {
    stream.write_all(&first).await?;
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

/// Connects, and logs in with the first credentials that the node accepts. Also returns the bytes that came after its replies.
pub(crate) async fn connect_for_messages(
    shared: &Shared,
    node: NodeId,
    address: &str,
) -> io::Result<(Socket, Vec<u8>)> {
    let mut logins = shared.replication.nodes().all(node, &shared.values().replication).into_iter();
    let mut outcome = connect_as(shared, address, logins.next()).await;
    for login in logins {
        if outcome.as_ref().is_err_and(|error| is_about_login(&error.to_string())) {
            outcome = connect_as(shared, address, Some(login)).await;
        }
    }
    outcome
}

async fn connect_as(
    shared: &Shared,
    address: &str,
    login: Option<NodeCredentials>,
) -> io::Result<(Socket, Vec<u8>)> {
    let (host, port) = host_and_port(address).ok_or(io::ErrorKind::InvalidInput)?;
    let mut stream = shared.dial_node(&host, port).await?;
    let cluster = shared.ha.as_ref().and_then(|ha| ha.view().cluster).unwrap_or_default();
    let (greeting, count) = greeting(login, cluster, shared.replication.node_protocol());
    stream.write_all(&greeting).await?;
    let (mut scanner, mut buf) = (ReplyScanner::default(), Vec::new());
    let (mut from, mut left) = (0, count);
    while left > 0 {
        match scanner.next(&buf).map_err(|_| io::ErrorKind::InvalidData)? {
            Some(end) if buf[from] == b'-' => {
                return Err(io::Error::other(String::from_utf8_lossy(&buf[from + 1..end]).into_owned()));
            }
            Some(end) => (from, left) = (end, left - 1),
            None if stream.read_buf(&mut buf).await? == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            None => {}
        }
    }
    Ok((stream, buf.split_off(from)))
}

/// Returns the handshake commands of a connection and the number of replies to expect.
fn greeting(login: Option<NodeCredentials>, cluster: u128, protocol: u8) -> (Vec<u8>, usize) {
    let (mut bytes, mut count) = (Vec::new(), 1);
    if let Some(NodeCredentials { user, password }) = login {
        write_request(&mut bytes, &[b"AUTH", user.as_bytes(), password.as_bytes()]);
        count += 1;
    }
    write_request(
        &mut bytes,
        &NodeCommand::Messages.request(protocol, &[format!("{cluster:032x}").as_bytes()]),
    );
    write_request(&mut bytes, &[b"CLIENT", b"REPLY", b"OFF"]);
    (bytes, count)
}
