//! Brings the calls, messages and changed keys of other nodes to the clients that see one server (docs/decisions/0056-one-server.md).
//! A witness gets no replication stream, so all its subscribers get their messages in this way.
//!
//! This node listens only while it has such clients. A client's subscription is confirmed once nothing can be missing, and the client
//! is closed as soon as a message may be. For a missing invalidation, that of all keys will do.

use crate::ForwardingContext;
use crate::multi_shard::merge::{elements, payload};
pub use crate::routing::client_modes::NodeNews;
use crate::routing::outage::max_wait;
use redoubt_client::PeerError;
use redoubt_engine::client::{Client, flag};
use redoubt_engine::core::Core;
use redoubt_engine::pubsub::{Delivery, Hub, gets_foreign};
use redoubt_ha::ShardId;
use redoubt_ha::contact::Severed;
use redoubt_ha::release::ReplyWait;
use redoubt_node::{Endpoint, View};
use redoubt_os::socket::Socket;
use redoubt_replication::NodeCommand;
use redoubt_resp::ReplyScanner;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;

/// The pause after a connection has been refused.
const PAUSE: Duration = Duration::from_millis(50);
/// A buffer that a large message has grown beyond this is not kept.
const KEPT_BYTES: usize = 64 * 1024;

/// The name in `NodeCommand::Listen` for the messages of a witness, which gets those of PUBLISH too.
pub const WITNESS_MESSAGES: &str = "witness-messages";

impl NodeNews {
    /// All kinds, each with its name in `NodeCommand::Listen`.
    pub const ALL: [(NodeNews, &str); 3] =
        [(NodeNews::Calls, "calls"), (NodeNews::Messages, "primary-messages"), (NodeNews::Keys, "keys")];

    /// Returns the ids of the clients that get this kind.
    fn clients(self, core: &Core) -> BTreeSet<u64> {
        let wanted = match self {
            NodeNews::Messages if is_witness(core) => flag::PUBSUB,
            NodeNews::Messages => return core.hub.foreign_subscribers(),
            NodeNews::Calls => flag::MONITOR,
            NodeNews::Keys => flag::TRACKING,
        };
        core.clients
            .iter()
            .filter(|client| (gets_foreign(client) || wanted == flag::PUBSUB) && client.has(wanted))
            .map(|client| client.id)
            .collect()
    }
}

fn is_witness(core: &Core) -> bool {
    core.values().ha.is_witness
}

/// The state that clients share with the listening task of one kind.
#[derive(Default)]
struct NewsDemand {
    start: OnceLock<()>,
    /// Set by each client that begins to get the kind. Only the task clears it.
    is_wanted: AtomicBool,
    /// True if the task is to look whether any client is left.
    is_count_due: AtomicBool,
    changed: Notify,
    /// True while every source is connected.
    is_complete: watch::Sender<bool>,
}

impl NewsDemand {
    /// Ends the demand if no client is left. A client registers before it reads `is_complete`, so one that has come meanwhile is either
    /// seen by the second look or waits for new connections.
    fn count_clients(&self, has_clients: impl Fn() -> bool) {
        if has_clients() {
            return self.is_wanted.store(true, Relaxed);
        }
        self.is_wanted.store(false, Relaxed);
        let was_complete = self.is_complete.send_replace(false);
        if has_clients() {
            self.is_wanted.store(true, Relaxed);
            self.is_complete.send_replace(was_complete);
        }
    }
}

/// The demand for each kind of news.
#[derive(Default)]
pub(crate) struct NodeListeners([NewsDemand; 3]);

/// The stage of a connection to a source.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum SourceStage {
    #[default]
    Dialling,
    /// The node sends its messages once it is the primary.
    Standby,
    Listening,
    Ended,
}

/// The progress of a connection to a source, which its task reports.
#[derive(Default)]
struct SourceProgress {
    stage: Cell<SourceStage>,
    /// True if the node has had news just before the connection began, or at its end.
    has_gap: Cell<bool>,
}

impl SourceProgress {
    fn enter(&self, stage: SourceStage) {
        use SourceStage::{Dialling, Ended, Listening};
        let is_gap = matches!((self.stage.replace(stage), stage), (Dialling, Listening) | (Listening, Ended));
        self.has_gap.set(self.has_gap.get() || is_gap);
    }
}

/// A node from which news are needed, for its own calls or for a shard.
#[derive(Clone, PartialEq, Eq)]
struct NewsOrigin {
    shard: Option<ShardId>,
    to: Endpoint,
}

/// A connection to an origin.
struct NewsSource {
    origin: NewsOrigin,
    progress: Rc<SourceProgress>,
    /// Taken by the node of the shard whose messages are delivered, so that those of its successor come after them.
    turn: Rc<Semaphore>,
    task: AbortHandle,
}

impl NewsSource {
    fn dial(
        context: &Arc<ForwardingContext>,
        kind: NodeNews,
        origin: NewsOrigin,
        others: &[NewsSource],
    ) -> NewsSource {
        let sibling = others.iter().find(|other| other.origin.shard == origin.shard);
        let turn = sibling.map_or_else(|| Rc::new(Semaphore::new(1)), |sibling| Rc::clone(&sibling.turn));
        let progress = Rc::<SourceProgress>::default();
        let task = listen(Arc::clone(context), kind, origin.clone(), Rc::clone(&progress), Rc::clone(&turn));
        NewsSource { origin, progress, turn, task: tokio::task::spawn_local(task).abort_handle() }
    }

    fn is_connected(&self) -> bool {
        matches!(self.progress.stage.get(), SourceStage::Standby | SourceStage::Listening)
    }
}

impl Drop for NewsSource {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Waits until this node gets a kind of news from all its sources. False if one stays away.
pub async fn await_news(context: &Arc<ForwardingContext>, kind: NodeNews) -> bool {
    let (demand, own) = (&context.listeners.0[kind as usize], Arc::clone(context));
    demand.start.get_or_init(|| context.ha.tasks.spawn(move || follow(own, kind)));
    let mut is_complete = demand.is_complete.subscribe();
    demand.is_wanted.store(true, Relaxed);
    demand.changed.notify_one();
    let limit = max_wait(&context.ha.view());
    tokio::time::timeout(limit, is_complete.wait_for(|is| *is)).await.is_ok_and(|outcome| outcome.is_ok())
}

/// Stops listening for the kinds that no client gets any more. Called every second.
pub fn follow_clients(context: &ForwardingContext) {
    for (kind, _) in NodeNews::ALL {
        let demand = &context.listeners.0[kind as usize];
        if demand.start.get().is_some() {
            demand.is_count_due.store(true, Relaxed);
            demand.changed.notify_one();
        }
    }
}

/// Returns the nodes to which a kind keeps connections. A shard is listened to before its first slot arrives.
fn origins(kind: NodeNews, view: &View) -> Vec<NewsOrigin> {
    let is_up = |to: &Endpoint| !view.is_down(to.node, redoubt_consensus::now());
    if kind == NodeNews::Calls {
        return view.others().filter(is_up).map(|to| NewsOrigin { shard: None, to }).collect();
    }
    let mut origins = Vec::new();
    for (id, shard) in
        view.topology.shards.iter().filter(|(_, shard)| !shard.replicas.contains(&view.me.node))
    {
        let nodes = shard.replicas.iter().filter_map(|node| view.endpoint(*node)).filter(is_up);
        let all = nodes.map(|to| NewsOrigin { shard: Some(*id), to });
        // A replica may be in sync and not apply its stream, so only the primary has each change of a key at once.
        origins
            .extend(all.filter(|origin| kind == NodeNews::Messages || origin.to.node == shard.primary.node));
    }
    origins
}

/// True if news from this shard or node can be missed.
fn has_news(shard: Option<ShardId>, view: &View) -> bool {
    let is_foreign =
        |id| view.topology.shards.get(&id).is_some_and(|shard| !shard.replicas.contains(&view.me.node));
    let has_slots = |id| view.topology.slots.iter().any(|range| range.shard == id);
    shard.is_none_or(|id| is_foreign(id) && (view.is_witness() || has_slots(id)))
}

/// True if the connected sources bring all news of a kind from now on.
fn is_complete(kind: NodeNews, view: &View, sources: &[NewsSource]) -> bool {
    if kind == NodeNews::Calls {
        return sources.iter().all(NewsSource::is_connected);
    }
    if view.topology.shards.is_empty() {
        return false;
    }
    let mut needed = view.topology.shards.iter().filter(|(id, _)| has_news(Some(**id), view));
    needed.all(|(id, shard)| {
        let is_its =
            |NewsOrigin { shard: of, to }: &NewsOrigin| *of == Some(*id) && to.node == shard.primary.node;
        sources.iter().any(|source| source.is_connected() && is_its(&source.origin))
    })
}

/// Ends and opens connections as the view requires. Returns true if news may have been missed since the last call.
fn follow_view(
    context: &Arc<ForwardingContext>,
    kind: NodeNews,
    view: &View,
    sources: &mut Vec<NewsSource>,
) -> bool {
    let (origins, mut has_gap) = (origins(kind, view), false);
    sources.retain(|NewsSource { origin, progress, .. }| {
        if !origins.contains(origin) {
            progress.enter(SourceStage::Ended);
        }
        has_gap |= progress.has_gap.take() && has_news(origin.shard, view);
        progress.stage.get() != SourceStage::Ended
    });
    for origin in origins {
        if sources.iter().all(|source| source.origin != origin) {
            sources.push(NewsSource::dial(context, kind, origin, sources));
        }
    }
    has_gap
}

/// Keeps the connections for one kind, and lets its clients know of each gap.
async fn follow(context: Arc<ForwardingContext>, kind: NodeNews) {
    let (demand, mut views) = (&context.listeners.0[kind as usize], context.ha.watch());
    let (mut sources, mut keys_missed_since) = (Vec::new(), None);
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        if demand.is_count_due.swap(false, Relaxed) {
            demand.count_clients(|| !kind.clients(&context.core).is_empty());
            keys_missed_since.take_if(|_| !demand.is_wanted.load(Relaxed));
        }
        let is_on =
            context.core.values().ha.one_server || (kind == NodeNews::Messages && is_witness(&context.core));
        let is_wanted = demand.is_wanted.load(Relaxed) && is_on;
        sources.retain(|_| is_wanted);
        let has_gap = is_wanted && follow_view(&context, kind, &view, &mut sources);
        let is_complete = is_wanted && is_complete(kind, &view, &sources);
        let has_missed = *demand.is_complete.borrow() && (has_gap || !is_complete);
        match kind {
            NodeNews::Keys if has_missed || keys_missed_since.is_some() => {
                // Once at the start of the gap, and once at its end for the values that were read meanwhile.
                if has_missed || is_complete {
                    invalidate_all(&context.core);
                }
                let since = *keys_missed_since.get_or_insert_with(Instant::now);
                let gives_up = !is_complete && (!is_wanted || since.elapsed() >= max_wait(&view));
                if gives_up {
                    close_clients(&context.core, kind);
                }
                keys_missed_since.take_if(|_| is_complete || gives_up);
            }
            // A node's calls end with it, so MONITOR misses nothing when it dies.
            NodeNews::Calls if is_wanted => {}
            _ if has_missed => close_clients(&context.core, kind),
            _ => {}
        }
        demand.is_complete.send_replace(is_complete);
        tokio::select! {
            () = demand.changed.notified() => {}
            _ = views.changed(), if is_wanted => {}
        }
    }
}

fn invalidate_all(core: &Core) {
    let mut delivery = Delivery::default();
    core.tracking.tell_foreign(&mut delivery, &core.clients, None);
    delivery.wake_all();
}

fn close_clients(core: &Core, kind: NodeNews) {
    let ids = kind.clients(core);
    if kind == NodeNews::Keys {
        // The target of a redirection may stay connected.
        invalidate_all(core);
    }
    core.close_within(
        core.values().ha.drain_timeout,
        "the connection to another node has had a gap",
        |client: &Client| ids.contains(&client.id),
    );
}

async fn listen(
    context: Arc<ForwardingContext>,
    kind: NodeNews,
    NewsOrigin { shard, to }: NewsOrigin,
    progress: Rc<SourceProgress>,
    turn: Rc<Semaphore>,
) {
    let demand = &context.listeners.0[kind as usize];
    let enter = |stage| {
        progress.enter(stage);
        // At once, or another connection could deliver a message from behind the gap first.
        let has_missed = progress.has_gap.get() && *demand.is_complete.borrow();
        if kind == NodeNews::Messages && has_missed && has_news(shard, &context.ha.view()) {
            close_clients(&context.core, kind);
        }
        demand.changed.notify_one();
    };
    let work = receive_any(&context, kind, &to, (&enter, &turn));
    let outcome = context.ha.while_in_contact((to.node, Severed::Streams), work).await;
    tracing::debug!("no {kind:?} from {}:{}: {outcome:?}", to.host, to.port);
    if progress.stage.get() == SourceStage::Dialling {
        tokio::time::sleep(PAUSE).await;
    }
    enter(SourceStage::Ended);
}

/// Delivers a node's news until the connection ends. `enter` gets each stage.
async fn receive_any(
    context: &ForwardingContext,
    kind: NodeNews,
    to: &Endpoint,
    (enter, turn): (&impl Fn(SourceStage), &Semaphore),
) -> Result<(), PeerError> {
    let ha = &context.ha;
    let is_witness = kind == NodeNews::Messages && is_witness(&context.core);
    let name = if is_witness { WITNESS_MESSAGES } else { NodeNews::ALL[kind as usize].1 };
    let connection =
        ha.peers.connect(to, Some(ha.node_request(NodeCommand::Listen, &[name.as_bytes()]))).await?;
    // A source of messages begins with its role.
    if kind != NodeNews::Messages {
        enter(SourceStage::Listening);
    }
    Ok(receive(context, kind, connection, (enter, turn)).await?)
}

async fn receive(
    context: &ForwardingContext,
    kind: NodeNews,
    (mut socket, mut input): (Socket, Vec<u8>),
    (enter, turn): (&impl Fn(SourceStage), &Semaphore),
) -> io::Result<()> {
    socket.limit_silence(context.ha.view().timing.replace.into())?;
    let (mut scanner, mut delivery, mut permit) = (ReplyScanner::default(), Delivery::default(), None);
    let mut awaited_turn = None;
    while !context.ha.peers.is_outdated(&socket) {
        let mut taken = 0;
        while let Some(end) = scanner.next(&input).map_err(|_| io::Error::from(io::ErrorKind::InvalidData))? {
            let frame = &input[std::mem::replace(&mut taken, end)..end];
            if kind != NodeNews::Messages || !frame.starts_with(b"*1\r\n") {
                if let Some(turn) = awaited_turn.take() {
                    delivery.wake_all();
                    permit = tokio::time::timeout(max_wait(&context.ha.view()), turn).await.ok();
                    if permit.is_none() {
                        // The former primary has not said that its messages have ended.
                        close_clients(&context.core, kind);
                    }
                }
                deliver(&context.core, kind, frame, &mut delivery);
            } else if frame.ends_with(b"leads\r\n") {
                enter(SourceStage::Listening);
                // Queue for the shard's semaphore now, to keep the order of primaries, but block only at the first message. A replaced
                // primary that wakes up also sends `leads`, and then `follows` without any message.
                let mut next = Box::pin(turn.acquire());
                permit = tokio::time::timeout(Duration::ZERO, &mut next).await.ok();
                awaited_turn = permit.is_none().then_some(next);
            } else {
                enter(SourceStage::Standby);
                drop((permit.take(), awaited_turn.take()));
            }
        }
        delivery.wake_all();
        input.drain(..taken);
        scanner.rebase(taken);
        if input.is_empty() {
            input.shrink_to(KEPT_BYTES);
        }
        input.reserve(KEPT_BYTES / 4);
        if socket.read_buf(&mut input).await? == 0 {
            break;
        }
    }
    Ok(())
}

fn deliver(core: &Core, kind: NodeNews, frame: &[u8], delivery: &mut Delivery) {
    match (kind, &elements(frame)[..]) {
        (NodeNews::Calls, _) => core.hub.show_foreign(delivery, frame),
        (NodeNews::Messages, &[kind, channel, text]) if is_witness(core) => {
            let publish = if payload(kind) == b"smessage" { Hub::publish_shard } else { Hub::publish };
            publish(&core.hub, delivery, payload(channel), payload(text), ReplyWait::default());
        }
        (NodeNews::Messages, &[kind, channel, text]) => {
            core.hub.publish_foreign(delivery, [kind, channel, text].map(payload))
        }
        (NodeNews::Keys, [_, keys]) => {
            let names = Vec::from_iter(elements(keys).into_iter().map(payload));
            core.tracking.tell_foreign(delivery, &core.clients, keys.starts_with(b"*").then_some(&names));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connections_stay_for_a_client_that_comes_while_the_clients_are_counted() {
        for (looks, stays) in [([false, true], true), ([false, false], false)] {
            let (demand, looks) = (NewsDemand::default(), std::cell::RefCell::new(looks.into_iter()));
            demand.is_complete.send_replace(true);
            demand.count_clients(|| looks.borrow_mut().next().unwrap());
            // Complete and not wanted would pass for a gap, and close the next client.
            assert_eq!((demand.is_wanted.load(Relaxed), *demand.is_complete.borrow()), (stays, stays));
        }
    }
}
