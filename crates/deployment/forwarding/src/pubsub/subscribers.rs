//! Reports the numbers of this node's subscribers to the other nodes, so that PUBLISH and PUBSUB count those of all.
//!
//! A task that starts with the first subscription keeps a connection to each node. It sends all counts, and then those that
//! change. A report holds for as long as its connection.
//!
//! A node that starts cannot tell a node without subscribers from one that has yet to report. So it asks each, and is not ready until
//! all have answered.

use crate::ForwardingContext;
use redoubt_commands::CommandError;
use redoubt_engine::pubsub::{ChangedName, ChannelKind};
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;
use redoubt_locks::Mutex;
use redoubt_node::{Endpoint, View};
use redoubt_os::socket::Socket;
use redoubt_replication::NodeCommand;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::rc::Rc;
use std::sync::atomic::Ordering::Acquire;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// The kinds of subscriptions, by their numbers in a report.
const KINDS: [ChannelKind; 3] = [ChannelKind::Channel, ChannelKind::Pattern, ChannelKind::Shard];
/// Names in one report.
const NAMES_MAX: usize = 1000;
/// The pause after a connection has failed, at first and at most.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));

/// The start of the reporting task, and the number of the last change that all nodes it reaches have confirmed.
#[derive(Default)]
pub(crate) struct SubscriberReports {
    start: OnceLock<()>,
    confirmed: watch::Sender<u64>,
    /// The nodes that have all counts of this one.
    informed: Mutex<BTreeSet<NodeId>>,
    /// The nodes that have asked for them, so that their links need no pause.
    asking: Mutex<BTreeSet<NodeId>>,
}

/// The reports to one node.
#[derive(Default)]
struct ReportLink {
    unsent: RefCell<HashSet<ChangedName>>,
    /// The number of the last change that is in `unsent` or was sent, and of the last that the node has confirmed.
    given: Cell<u64>,
    confirmed: Cell<u64>,
    /// True after a failure, until the node has all counts again. Nobody waits for it meanwhile.
    is_lost: Cell<bool>,
    /// True once the node has had all counts.
    has_reported: Cell<bool>,
    has_news: Notify,
}

/// Waits until the other nodes count this node's subscribers as they are now. A node that does not answer delays that by at most
/// the time after which it is down.
pub async fn await_reported(context: &Arc<ForwardingContext>) {
    let others = context.core.hub.others();
    let ha = &context.ha;
    let (number, mut confirmed) = (others.last_change(), context.reports.confirmed.subscribe());
    if others.is_on() && *confirmed.borrow() < number {
        start(context);
        // The client's subscription holds in any case.
        let _ = timeout(ha.view().answer_time(), confirmed.wait_for(|last| *last >= number)).await;
    }
}

/// Follows changes of the members, and drops the reports of those that are down. Called every second.
pub fn follow_members(context: &Arc<ForwardingContext>) {
    let ha = &context.ha;
    let (view, now, others) = (ha.view(), redoubt_consensus::now(), context.core.hub.others());
    for (_, client) in others.reporters().into_iter().filter(|(node, _)| view.is_down(NodeId(*node), now)) {
        let client = context.core.clients.get(&client).map(|client| Arc::clone(&client));
        client.into_iter().for_each(|client| context.core.kill(&client));
    }
    if context.core.hub.client_count() > 0 || others.last_change() > *context.reports.confirmed.borrow() {
        if others.is_on() {
            start(context);
        }
        others.wake();
    }
}

/// Answers the question of a node that has started: true if it has all counts of this one. Otherwise they are sent at once.
///
/// # Errors
/// When `node` is no id.
pub fn has_reported(context: &Arc<ForwardingContext>, node: &[u8]) -> Result<bool, CommandError> {
    let node =
        str::from_utf8(node).ok().and_then(|id| id.parse().ok()).map(NodeId).ok_or(CommandError::Syntax)?;
    let hub = &context.core.hub;
    if !hub.others().is_on() || hub.client_count() == 0 || context.reports.informed.lock().contains(&node) {
        return Ok(true);
    }
    context.reports.asking.lock().insert(node);
    start(context);
    hub.others().wake();
    Ok(false)
}

/// Keeps this node unready until the others have reported their subscribers. A node that is silent delays that for a limited time.
pub(crate) async fn await_first_reports(context: Arc<ForwardingContext>) {
    let ha = &context.ha;
    ha.until(|view| {
        view.topology.members.contains_key(&view.me.node) && !view.is_cut_off && ha.is_loaded.load(Acquire)
    })
    .await;
    let (view, mut questions) = (ha.view(), JoinSet::new());
    for to in view.others() {
        questions.spawn_local(await_report_of(Arc::clone(&context), to));
    }
    let _ = timeout(2 * view.answer_time(), questions.join_all()).await;
    ha.set_lacks_subscribers(false);
}

/// Asks a node until it has reported, or is down.
async fn await_report_of(context: Arc<ForwardingContext>, to: Endpoint) {
    let ha = &context.ha;
    let request = ha.node_request(NodeCommand::HasReported, &[ha.view().me.node.0.to_string().as_bytes()]);
    let ask = async {
        loop {
            match ha.peers.ask(&to, &request).await {
                Ok(answer) if answer == b"1" => return,
                _ => tokio::time::sleep(PAUSE.0).await,
            }
        }
    };
    // At the start no node has been heard yet.
    let is_down = |view: &View| {
        let now = redoubt_consensus::now();
        view.is_down(to.node, now) && now.since(view.began) > view.timing.lease
    };
    tokio::select! {
        () = ask => {}
        () = ha.until(is_down) => {}
    }
}

/// Stores the report `<node> [<kind> <name> <count>]...` that has come on the connection `client`.
///
/// # Errors
/// When it is malformed.
pub fn store_report(context: &ForwardingContext, client: u64, words: &[&[u8]]) -> Result<(), CommandError> {
    let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse::<u64>().ok();
    let (node, rest) = words.split_first().ok_or(CommandError::Syntax)?;
    let counts = rest.chunks(3).map(|chunk| {
        let [kind, name, count] = chunk else { return None };
        Some((*KINDS.get(number(kind)? as usize)?, *name, u32::try_from(number(count)?).ok()? as usize))
    });
    let (node, counts) = number(node).zip(counts.collect::<Option<Vec<_>>>()).ok_or(CommandError::Syntax)?;
    context.core.hub.others().store(node, client, counts.into_iter());
    Ok(())
}

fn start(context: &Arc<ForwardingContext>) {
    let ha = &context.ha;
    let own = Arc::clone(context);
    context.reports.start.get_or_init(|| ha.tasks.spawn(|| distribute(own)));
}

/// Gives the changes to a link for each node that is up, and publishes how far all have confirmed them.
async fn distribute(context: Arc<ForwardingContext>) {
    let ha = &context.ha;
    let mut links: BTreeMap<NodeId, (Endpoint, Rc<ReportLink>, AbortHandle)> = BTreeMap::new();
    loop {
        let (number, names) = context.core.hub.others().take_changes().await;
        let (view, now, is_on) = (ha.view(), redoubt_consensus::now(), context.core.hub.others().is_on());
        let wanted: Vec<Endpoint> = view.others().filter(|to| is_on && !view.is_down(to.node, now)).collect();
        let has_subscribers = context.core.hub.client_count() > 0;
        let asking = std::mem::take(&mut *context.reports.asking.lock());
        links.retain(|node, (to, link, task)| {
            let stays =
                wanted.contains(to) && (!link.is_lost.get() || (has_subscribers && !asking.contains(node)));
            if !stays {
                task.abort();
            }
            stays
        });
        for to in wanted.into_iter().filter(|_| has_subscribers) {
            links.entry(to.node).or_insert_with(|| {
                let link = Rc::<ReportLink>::default();
                let task = tokio::task::spawn_local(keep_reporting(
                    Arc::clone(&context),
                    to.clone(),
                    Rc::clone(&link),
                ));
                (to, link, task.abort_handle())
            });
        }
        for (_, link, _) in links.values().filter(|(_, link, _)| link.given.get() < number) {
            link.unsent.borrow_mut().extend(names.iter().cloned());
            link.given.set(number);
            link.has_news.notify_one();
        }
        let informed =
            links.iter().filter(|(_, (_, link, _))| link.has_reported.get() && !link.is_lost.get());
        *context.reports.informed.lock() = informed.map(|(node, _)| *node).collect();
        let awaited = links.values().filter(|(_, link, _)| !link.is_lost.get());
        context
            .reports
            .confirmed
            .send_replace(awaited.map(|(_, link, _)| link.confirmed.get()).min().unwrap_or(number));
    }
}

async fn keep_reporting(context: Arc<ForwardingContext>, to: Endpoint, link: Rc<ReportLink>) {
    let mut pause = PAUSE.0;
    loop {
        context
            .ha
            .until(|view| view.contact(to.node).outgoing < Severed::Streams || !link.is_lost.get())
            .await;
        let Err(error) =
            context.ha.while_in_contact((to.node, Severed::Streams), report(&context, &to, &link)).await;
        tracing::debug!("{}:{} does not count the subscribers of this node: {error}", to.host, to.port);
        pause = if link.is_lost.replace(true) { (pause * 2).min(PAUSE.1) } else { PAUSE.0 };
        context.core.hub.others().wake();
        tokio::time::sleep(pause).await;
        link.unsent.take();
    }
}

/// Reports on one connection until it fails.
async fn report(
    context: &ForwardingContext,
    to: &Endpoint,
    link: &ReportLink,
) -> io::Result<std::convert::Infallible> {
    let ha = &context.ha;
    let limit = redoubt_client::TIMEOUT + ha.view().answer_time();
    let (mut socket, _) = ha.peers.connect(to, None).await?;
    let all = KINDS
        .into_iter()
        .flat_map(|kind| context.core.hub.channels(kind, None).into_iter().map(move |name| (kind, name)));
    link.unsent.borrow_mut().extend(all);
    loop {
        if ha.peers.is_outdated(&socket) {
            return Err(io::Error::other("tls-cluster has changed"));
        }
        let (number, names) = (link.given.get(), Vec::from_iter(link.unsent.take()));
        for names in names.chunks(NAMES_MAX) {
            timeout(limit, send(context, &mut socket, names)).await??;
        }
        link.confirmed.set(number);
        link.is_lost.set(false);
        link.has_reported.set(true);
        context.core.hub.others().wake();
        tokio::select! {
            () = link.has_news.notified() => {}
            // The node says nothing unasked, so this is the end of the connection.
            _ = socket.read_u8() => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Sends the present counts of these names, and waits for the answer.
async fn send(context: &ForwardingContext, socket: &mut Socket, names: &[ChangedName]) -> io::Result<()> {
    let ha = &context.ha;
    let own = ha.view().me.node.0.to_string();
    let numbers = |(kind, name): &ChangedName| {
        [*kind as usize, context.core.hub.subscribers(*kind, name)].map(|number| number.to_string())
    };
    let numbers: Vec<[String; 2]> = names.iter().map(numbers).collect();
    let entries = names
        .iter()
        .zip(&numbers)
        .flat_map(|((_, name), [kind, count])| [kind.as_bytes(), name, count.as_bytes()]);
    let words = Vec::from_iter(std::iter::once(own.as_bytes()).chain(entries));
    socket.write_all(&ha.node_request(NodeCommand::Subscribers, &words)).await?;
    Ok(redoubt_client::read_replies(socket, 1).await.map(drop)?)
}
