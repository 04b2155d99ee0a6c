//! Brings the calls, messages and changed keys of other nodes to the clients that see one server (docs/decisions/0056-one-server.md).
//!
//! This node listens only while it has such clients. A client's subscription is confirmed once nothing can be missing, and the client
//! is closed as soon as something may be.

use crate::ForwardingContext;
use crate::merge::{elements, payload};
use redoubt_engine::client::{Client, flag};
use redoubt_engine::core::Core;
use redoubt_engine::pubsub::{Delivery, gets_foreign};
use redoubt_ha::contact::Severed;
use redoubt_ha::{NodeId, ShardId};
use redoubt_node::{Endpoint, View};
use redoubt_replication::NodeCommand;
use redoubt_resp::ReplyScanner;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

/// The pause after a connection has been refused.
const PAUSE: Duration = Duration::from_millis(50);
/// A buffer that a large message has grown beyond this is not kept.
const KEPT_BYTES: usize = 64 * 1024;

/// A kind of news that one node sends another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeNews {
    /// The lines of MONITOR, from every node.
    Calls,
    /// Keyspace events and sharded channels, from one node of each other shard.
    Messages,
    /// The invalidations of CLIENT TRACKING, from one node of each other shard.
    Keys,
}

impl NodeNews {
    /// All kinds, each with its name in `NodeCommand::Listen`.
    pub const ALL: [(NodeNews, &str); 3] =
        [(NodeNews::Calls, "calls"), (NodeNews::Messages, "messages"), (NodeNews::Keys, "keys")];

    /// Returns the ids of the clients that get this kind.
    fn clients(self, core: &Core) -> BTreeSet<u64> {
        let wanted = match self {
            NodeNews::Messages => return core.hub.foreign_subscribers(),
            NodeNews::Calls => flag::MONITOR,
            NodeNews::Keys => flag::TRACKING,
        };
        core.clients
            .iter()
            .filter(|client| gets_foreign(client) && client.has(wanted))
            .map(|client| client.id)
            .collect()
    }
}

/// The state that clients share with the listening task of one kind.
#[derive(Default)]
struct NewsDemand {
    start: OnceLock<()>,
    is_wanted: AtomicBool,
    changed: Notify,
    /// True while every source is connected.
    is_complete: watch::Sender<bool>,
}

/// The demand for each kind of news.
#[derive(Default)]
pub(crate) struct NodeListeners([NewsDemand; 3]);

/// The stage of a connection to a source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceStage {
    Dialling,
    Listening,
    Ended,
}

/// A connection to a node, for its own calls or for the news of a shard.
struct NewsSource {
    shard: Option<ShardId>,
    to: Endpoint,
    stage: Rc<Cell<SourceStage>>,
    task: AbortHandle,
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
    let limit = crate::outage::max_wait(&context.ha.view());
    tokio::time::timeout(limit, is_complete.wait_for(|is| *is)).await.is_ok_and(|outcome| outcome.is_ok())
}

/// Stops listening for the kinds that no client gets any more. Called every second.
pub fn follow_clients(context: &ForwardingContext) {
    for (kind, _) in NodeNews::ALL {
        let demand = &context.listeners.0[kind as usize];
        if demand.start.get().is_some() {
            demand.is_wanted.store(!kind.clients(&context.core).is_empty(), Relaxed);
            demand.changed.notify_one();
        }
    }
}

/// Returns the sources that a kind needs: the shard, the node to dial if it is up, and true if news from there can be missed.
fn needed(kind: NodeNews, view: &View) -> Vec<(Option<ShardId>, Option<Endpoint>, bool)> {
    let is_up = |to: &Endpoint| !view.is_down(to.node, redoubt_consensus::now());
    if kind == NodeNews::Calls {
        return view.others().filter(is_up).map(|to| (None, Some(to), true)).collect();
    }
    let others = view.topology.shards.iter().filter(|(_, shard)| !shard.replicas.contains(&view.me.node));
    // A shard is listened to before its first slot arrives.
    let has_slots = |id: ShardId| view.topology.slots.iter().any(|range| range.shard == id);
    // A shard without nodes still names its last primary, which may have the news of another shard by now.
    let source = |id, node| view.endpoint(node).filter(|to| is_up(to) && has_news_of(id, node, view));
    others.map(|(id, shard)| (Some(*id), source(*id, shard.primary.node), has_slots(*id))).collect()
}

/// True if a node is in sync in this shard, and the shard is not this node's own.
fn has_news_of(id: ShardId, node: NodeId, view: &View) -> bool {
    let shard = view.topology.shards.get(&id).filter(|shard| !shard.replicas.contains(&view.me.node));
    shard.is_some_and(|shard| view.topology.current_in_sync(shard).any(|member| member.node == node))
}

/// True while a source has all news. A former primary has them as long as it is in sync, and a change would leave a gap.
fn is_sound(source: &NewsSource, view: &View) -> bool {
    let node = source.to.node;
    source.stage.get() != SourceStage::Ended
        && !view.is_down(node, redoubt_consensus::now())
        && source.shard.is_none_or(|id| has_news_of(id, node, view))
}

/// Keeps the connections for one kind, and closes its clients when one is lost.
async fn follow(context: Arc<ForwardingContext>, kind: NodeNews) {
    let (demand, mut views) = (&context.listeners.0[kind as usize], context.ha.watch());
    let mut sources: Vec<NewsSource> = Vec::new();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let is_wanted = demand.is_wanted.load(Relaxed) && context.core.values().ha.one_server;
        sources.retain(|source| is_wanted && is_sound(source, &view));
        let mut is_complete = is_wanted;
        for (shard, to, is_needed) in needed(kind, &view).into_iter().filter(|_| is_wanted) {
            let is_it = |source: &&NewsSource| {
                source.shard == shard && (shard.is_some() || Some(&source.to) == to.as_ref())
            };
            let stage = sources.iter().find(is_it).map(|source| source.stage.get());
            is_complete &= !is_needed || stage == Some(SourceStage::Listening);
            if let Some(to) = to.filter(|_| stage.is_none()) {
                let stage = Rc::new(Cell::new(SourceStage::Dialling));
                let task = tokio::task::spawn_local(listen(
                    Arc::clone(&context),
                    kind,
                    to.clone(),
                    Rc::clone(&stage),
                ));
                sources.push(NewsSource { shard, to, stage, task: task.abort_handle() });
            }
        }
        // A node's calls end with it, so MONITOR misses nothing when it dies.
        if demand.is_complete.send_replace(is_complete)
            && !is_complete
            && (kind != NodeNews::Calls || !is_wanted)
        {
            close_clients(&context.core, kind);
        }
        tokio::select! {
            () = demand.changed.notified() => {}
            _ = views.changed(), if is_wanted => {}
        }
    }
}

fn close_clients(core: &Core, kind: NodeNews) {
    let ids = kind.clients(core);
    if kind == NodeNews::Keys {
        // The target of a redirection may stay connected.
        let mut delivery = Delivery::default();
        core.tracking.tell_foreign(&mut delivery, &core.clients, None);
        delivery.wake_all();
    }
    core.send_away(|client: &Client| ids.contains(&client.id));
}

async fn listen(context: Arc<ForwardingContext>, kind: NodeNews, to: Endpoint, stage: Rc<Cell<SourceStage>>) {
    let outcome =
        context.ha.while_in_contact((to.node, Severed::Streams), receive(&context, kind, &to, &stage)).await;
    tracing::debug!("no {kind:?} from {}:{}: {outcome:?}", to.host, to.port);
    if stage.get() == SourceStage::Dialling {
        tokio::time::sleep(PAUSE).await;
    }
    stage.set(SourceStage::Ended);
    context.listeners.0[kind as usize].changed.notify_one();
}

async fn receive(
    context: &ForwardingContext,
    kind: NodeNews,
    to: &Endpoint,
    stage: &Cell<SourceStage>,
) -> io::Result<()> {
    let request = context.ha.node_request(NodeCommand::Listen, &[NodeNews::ALL[kind as usize].1.as_bytes()]);
    let (mut socket, mut input) = context.ha.peers.connect(to, Some(request)).await?;
    socket.limit_silence(context.ha.view().timing.replace.into())?;
    stage.set(SourceStage::Listening);
    context.listeners.0[kind as usize].changed.notify_one();
    let (mut scanner, mut delivery) = (ReplyScanner::default(), Delivery::default());
    while !context.ha.peers.is_outdated(&socket) {
        let mut taken = 0;
        while let Some(end) = scanner.next(&input).map_err(|_| io::Error::from(io::ErrorKind::InvalidData))? {
            deliver(&context.core, kind, &input[std::mem::replace(&mut taken, end)..end], &mut delivery);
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
