//! CLIENT TRACKING REDIRECT to a client of another node. The tracking client's node sends the invalidations on one connection
//! for each node. If that ends, both nodes close their clients, since an invalidation may be missing.

use crate::{ForwardingContext, ForwardingState};
use redoubt_commands::CommandError;
use redoubt_engine::client::Client;
use redoubt_engine::core::Core;
use redoubt_engine::pubsub::RemoteRedirect;
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;
use redoubt_locks::Mutex;
use redoubt_node::Endpoint;
use redoubt_replication::NodeCommand;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, Weak};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;

/// Bytes that may wait for a node.
const UNSENT_MAX: usize = 32 * 1024 * 1024;

/// The requests that wait for one node, and the clients that they come from.
#[derive(Default)]
struct RedirectQueue {
    requests: Vec<u8>,
    /// The id of the tracking client for each request.
    senders: Vec<u64>,
    /// By tracking client, true while its target exists.
    trackers: HashMap<u64, bool>,
}

/// The state that the task for one node shares with the tracking clients.
#[derive(Default)]
pub(crate) struct RedirectRelay {
    queue: Mutex<RedirectQueue>,
    has_requests: Notify,
    is_overflown: Notify,
}

/// The running relays, by node.
pub(crate) type RedirectRelays = Mutex<BTreeMap<NodeId, Arc<RedirectRelay>>>;

/// One tracking client's part of a relay.
struct RelayedRedirect {
    context: Weak<ForwardingContext>,
    relay: Arc<RedirectRelay>,
    tracker: u64,
    target: String,
}

impl RelayedRedirect {
    /// Queues a request. False if the target is known to be gone.
    fn send(&self, action: &[u8], keys: &[&[u8]]) -> bool {
        let Some(context) = self.context.upgrade() else { return false };
        let request = context
            .ha
            .node_request(NodeCommand::Redirect, &[&[self.target.as_bytes(), action], keys].concat());
        let mut queue = self.relay.queue.lock();
        if queue.requests.len() > UNSENT_MAX {
            self.relay.is_overflown.notify_one();
        } else {
            queue.requests.extend_from_slice(&request);
            queue.senders.push(self.tracker);
            self.relay.has_requests.notify_one();
        }
        queue.trackers.get(&self.tracker) == Some(&true)
    }
}

impl RemoteRedirect for RelayedRedirect {
    fn invalidate(&self, keys: Option<&[&[u8]]>) -> bool {
        self.send(if keys.is_some() { b"keys" } else { b"all" }, keys.unwrap_or_default())
    }
}

impl Drop for RelayedRedirect {
    fn drop(&mut self) {
        self.send(b"end", &[]);
        self.relay.queue.lock().trackers.remove(&self.tracker);
    }
}

/// Asks the other nodes for a client, and returns the id of the node that has it, as text. Blocks.
pub fn find_client(context: &ForwardingContext, id: u64) -> Vec<Vec<u8>> {
    context.ha.ask_others(NodeCommand::Redirect, &[id.to_string().as_bytes(), b"find"])
}

/// Has the invalidations of a tracking client sent to the client `target` of another node.
pub fn redirect(context: &Arc<ForwardingContext>, tracker: &Client, (to, target): (Endpoint, u64)) {
    let mut relays = context.redirects.lock();
    let relay = Arc::clone(relays.entry(to.node).or_insert_with(|| {
        let relay = Arc::<RedirectRelay>::default();
        let (own, theirs) = (Arc::clone(context), Arc::clone(&relay));
        context.ha.tasks.spawn(|| run(own, to, theirs));
        relay
    }));
    relay.queue.lock().trackers.insert(tracker.id, true);
    drop(relays);
    let remote = RelayedRedirect {
        context: Arc::downgrade(context),
        relay,
        tracker: tracker.id,
        target: target.to_string(),
    };
    remote.send(b"begin", &[]);
    context.core.tracking.redirect_remotely(tracker.id, Box::new(remote));
}

async fn run(context: Arc<ForwardingContext>, to: Endpoint, relay: Arc<RedirectRelay>) {
    tokio::select! {
        () = relay.is_overflown.notified() => {}
        outcome = context.ha.while_in_contact((to.node, Severed::Streams), deliver(&context, &to, &relay)) => {
            tracing::debug!("invalidations do not get to {}:{}: {outcome:?}", to.host, to.port);
        }
    }
    context.redirects.lock().remove(&to.node);
    let trackers = std::mem::take(&mut relay.queue.lock().trackers);
    context.core.send_away(|client| trackers.contains_key(&client.id));
}

async fn deliver(context: &ForwardingContext, to: &Endpoint, relay: &RedirectRelay) -> io::Result<()> {
    let (mut socket, _) = context.ha.peers.connect(to, None).await?;
    socket.limit_silence(context.ha.view().timing.replace.into())?;
    loop {
        tokio::select! {
            () = relay.has_requests.notified() => {}
            // The node says nothing unasked, so this is the end of the connection.
            _ = socket.read_u8() => return Ok(()),
        }
        if context.ha.peers.is_outdated(&socket) {
            return Ok(());
        }
        let (requests, senders) = {
            let mut queue = relay.queue.lock();
            (std::mem::take(&mut queue.requests), std::mem::take(&mut queue.senders))
        };
        socket.write_all(&requests).await?;
        let (replies, _) = redoubt_client::read_replies(&mut socket, senders.len()).await?;
        for (_, tracker) in replies.chunks(4).zip(senders).filter(|(reply, _)| *reply == b":0\r\n") {
            let is_news = relay.queue.lock().trackers.get_mut(&tracker).is_some_and(std::mem::take);
            if is_news {
                context.core.tracking.break_redirect(tracker);
            }
        }
    }
}

/// Carries out `<client> <action> [<key>...]` of another node. Returns false if this node has no such client.
///
/// # Errors
/// When it is malformed.
pub fn receive(
    core: &Core,
    state: &mut ForwardingState,
    target: u64,
    action: &[u8],
    keys: &[&[u8]],
) -> Result<bool, CommandError> {
    let client = core.clients.get(&target).map(|client| Arc::clone(&client));
    match action {
        b"begin" => *state.redirect_targets.entry(target).or_default() += 1,
        b"end" => {
            let left = state.redirect_targets.remove(&target).filter(|count| *count > 1);
            state.redirect_targets.extend(left.map(|count| (target, count - 1)));
            return Ok(true);
        }
        b"keys" | b"all" => client
            .iter()
            .for_each(|client| core.tracking.invalidate_for(client, (action == b"keys").then_some(keys))),
        _ => return Err(CommandError::Syntax),
    }
    Ok(client.is_some())
}

/// Closes the clients that got their invalidations through a connection which has ended.
pub fn close_targets(core: &Core, state: &ForwardingState) {
    if !state.redirect_targets.is_empty() {
        core.send_away(|client| state.redirect_targets.contains_key(&client.id));
    }
}
