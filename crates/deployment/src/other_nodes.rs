//! Questions to all other nodes of the deployment. They block the thread of their caller.

use crate::Shared;
use crate::blocking_link::BlockingLink;
use crate::ha::Endpoint;
use crate::node_link;
use redoubt_ha::NodeId;
use redoubt_replication::NodeCommand;
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The pause between two looks at the nodes that are still awaited.
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// Returns the time at which a node that is asked now is left out, although it is up.
fn deadline(shared: &Shared) -> Instant {
    Instant::now() + shared.ha.as_ref().map_or(Duration::ZERO, |ha| ha.view().answer_time())
}

/// Sends a command between nodes to every other node that is up, and returns the texts of those that answer with one.
pub fn ask(shared: &Arc<Shared>, command: NodeCommand, arguments: &[&[u8]]) -> Vec<Vec<u8>> {
    ask_until(shared, |_| true, (command, arguments), deadline(shared))
}

/// Sends a command between nodes to those of these nodes that are up, and waits for their answers.
pub(crate) fn tell(shared: &Arc<Shared>, nodes: &[NodeId], command: NodeCommand, arguments: &[&[u8]]) {
    ask_until(shared, |node| nodes.contains(&node), (command, arguments), deadline(shared));
}

/// Waits until the other nodes have put into effect every decision that this node knows, so that a client who is told of one
/// finds it on every node. A node that is down, of an earlier version, or too slow is left out.
pub(crate) fn await_decisions(shared: &Arc<Shared>) {
    let Some(ha) = &shared.ha else { return };
    let (wanted, end) = (ha.received(), deadline(shared));
    let lags = |text: &Vec<u8>| String::from_utf8_lossy(text).parse().is_ok_and(|index: u64| index < wanted);
    while Instant::now() < end
        && ask_until(shared, |_| true, (NodeCommand::InEffect, &[]), end).iter().any(lags)
    {
        std::thread::sleep(LOOK_AGAIN);
    }
}

fn ask_until(
    shared: &Arc<Shared>,
    is_asked: impl Fn(NodeId) -> bool,
    (command, arguments): (NodeCommand, &[&[u8]]),
    end: Instant,
) -> Vec<Vec<u8>> {
    let mut request = Vec::new();
    node_link::add_request(&mut request, shared, command, arguments);
    send_until(shared, is_asked, &request, end)
}

/// Sends a client's command to those of these nodes that are up, and returns the texts of those that answer with one.
pub(crate) fn call(shared: &Arc<Shared>, nodes: &[NodeId], words: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut request = Vec::new();
    redoubt_resp::write_request(&mut request, words);
    send_until(shared, |node| nodes.contains(&node), &request, deadline(shared))
}

fn send_until(
    shared: &Arc<Shared>,
    is_asked: impl Fn(NodeId) -> bool,
    request: &[u8],
    end: Instant,
) -> Vec<Vec<u8>> {
    let Some(ha) = &shared.ha else { return Vec::new() };
    let (sender, arrivals) = mpsc::channel();
    // A connection to a frozen node blocks for longer than the caller waits, so each node gets a thread.
    let start = |to: &Endpoint| {
        let (shared, to, request, sender) =
            (Arc::clone(shared), to.clone(), request.to_vec(), sender.clone());
        let work = move || drop(sender.send((to.node, ask_one(&shared, &to, &request, end))));
        redoubt_threads::spawn("ask-node", work).is_ok()
    };
    let asked: Vec<Endpoint> = ha
        .view()
        .others()
        .filter(|to| is_asked(to.node) && is_awaited(shared, to, end) && start(to))
        .collect();
    let mut answers = BTreeMap::new();
    while asked.iter().any(|to| !answers.contains_key(&to.node) && is_awaited(shared, to, end)) {
        answers.extend(arrivals.recv_timeout(LOOK_AGAIN));
    }
    answers.into_values().flatten().collect()
}

fn is_awaited(shared: &Shared, to: &Endpoint, end: Instant) -> bool {
    let is_up = shared.ha.as_ref().is_some_and(|ha| !ha.view().is_down(to.node, redoubt_consensus::now()));
    is_up && Instant::now() < end && !*shared.stop.borrow()
}

fn ask_one(shared: &Arc<Shared>, to: &Endpoint, request: &[u8], end: Instant) -> Option<Vec<u8>> {
    let goes_on = || is_awaited(shared, to, end);
    let exchange = |mut link: BlockingLink| {
        link.add_frames(0, request);
        let reply = link.send().and_then(|()| link.receive(goes_on)).ok()?;
        let answer = shared.idle_links.conclude(to.clone(), link, &reply);
        Some(answer).filter(|answer| !answer.as_ref().is_err_and(|error| node_link::is_about_login(error)))
    };
    // An idle connection may have ended, or lost its rights.
    let answer = shared.idle_links.take(to).and_then(exchange);
    answer.or_else(|| exchange(goes_on().then(|| BlockingLink::connect(shared, to))?.ok()?))?.ok()
}
