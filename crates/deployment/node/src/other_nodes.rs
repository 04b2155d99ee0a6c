//! Requests to the other nodes of the deployment.

use crate::handle::Ha;
use crate::view::View;
use redoubt_client::{Endpoint, PeerError};
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;
use redoubt_replication::NodeCommand;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time between two checks that a silent node is still awaited.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The pause before nodes that lag are asked again.
const ASK_AGAIN: Duration = Duration::from_millis(1);

impl Ha {
    /// Encodes a command between nodes whose first argument is the id of the deployment.
    pub fn node_request(&self, command: NodeCommand, more: &[&[u8]]) -> Vec<u8> {
        let id = format!("{:032x}", self.view().cluster.unwrap_or_default());
        self.peers.request(&command.request(&[&[id.as_bytes()], more].concat()))
    }

    /// Waits for a view in which a condition holds.
    pub async fn until(&self, holds: impl Fn(&View) -> bool) {
        // This handle keeps the sender.
        let _ = self.watch().wait_for(|view| holds(view)).await;
    }

    /// Runs `work`, which has a connection to a node, until the verdict ends the connections of this kind, or this node moves.
    ///
    /// # Errors
    /// Those of `work`, and one for that verdict.
    pub async fn while_in_contact<T, E: From<io::Error>>(
        &self,
        (node, kind): (NodeId, Severed),
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let own =
            self.view().own.as_ref().map(|own| own.peers.clone()).filter(|peers| !peers.starts_with(':'));
        // Nothing tells a connection that this machine has lost its address.
        let has_moved = |view: &crate::View| {
            own.as_ref().zip(view.own.as_ref()).is_some_and(|(own, now)| *own != now.peers)
        };
        tokio::select! {
            biased;
            () = self.until(|view| view.contact(node).outgoing >= kind || has_moved(view)) => Err(io::Error::other("the nodes have lost contact").into()),
            outcome = work => outcome,
        }
    }

    /// Sends each node its request, all at once, as `PeerClient::ask` does. The iterator blocks for each answer for as long as its
    /// node `is_awaited`.
    pub fn ask_each(
        &self,
        requests: impl IntoIterator<Item = (Endpoint, Vec<u8>)>,
        is_awaited: impl Fn(NodeId) -> bool,
    ) -> impl Iterator<Item = Result<Vec<u8>, PeerError>> {
        let send = |(to, request): (Endpoint, Vec<u8>)| {
            let ((sender, answer), (cancel, cancelled)) = (mpsc::channel(), oneshot::channel::<()>());
            let (ha, node) = (self.clone(), to.node);
            self.tasks.spawn(|| async move {
                tokio::select! {
                    answer = ha.while_in_contact((to.node, Severed::Streams), ha.peers.ask(&to, &request)) => drop(sender.send(answer)),
                    _ = cancelled => {}
                }
            });
            (node, answer, cancel)
        };
        Vec::from_iter(requests.into_iter().map(send)).into_iter().map(move |(node, answer, _cancel)| {
            loop {
                match answer.recv_timeout(CHECK_INTERVAL) {
                    Ok(answer) => return answer,
                    Err(RecvTimeoutError::Timeout) if is_awaited(node) => {}
                    Err(RecvTimeoutError::Timeout) => return Err(PeerError::TimedOut),
                    Err(RecvTimeoutError::Disconnected) => {
                        return Err(io::Error::other("the server stops").into());
                    }
                }
            }
        })
    }

    /// Sends a request to the chosen nodes that are up, and blocks for the answers that come within `View::answer_time`.
    pub fn ask_some(&self, is_chosen: impl Fn(NodeId) -> bool, request: &[u8]) -> Vec<Vec<u8>> {
        let view = self.view();
        let end = Instant::now() + view.answer_time();
        let is_awaited = |node| !self.view().is_down(node, redoubt_consensus::now()) && Instant::now() < end;
        let chosen = view.others().filter(|to| is_chosen(to.node) && is_awaited(to.node));
        self.ask_each(chosen.map(|to| (to, request.to_vec())), is_awaited).flatten().collect()
    }

    /// Like `ask_some`, with a command between nodes for all others.
    pub fn ask_others(&self, command: NodeCommand, arguments: &[&[u8]]) -> Vec<Vec<u8>> {
        self.ask_some(|_| true, &self.node_request(command, arguments))
    }

    /// Sends a request to every node that is up, to this one too if `with_own`, and blocks for all their answers.
    ///
    /// # Errors
    /// The text for a client, if a node answers with an error, or has neither answered nor counts as down at the deadline.
    pub fn ask_all(&self, request: &[u8], with_own: bool, deadline: Instant) -> Result<Vec<Vec<u8>>, String> {
        let is_up = |node| !self.view().is_down(node, redoubt_consensus::now());
        let view = self.view();
        let mut left =
            Vec::from_iter(view.endpoint(view.me.node).filter(|_| with_own).into_iter().chain(view.others()));
        let mut answers = Vec::new();
        loop {
            left.retain(|to| is_up(to.node));
            let requests = left.iter().map(|to| (to.clone(), request.to_vec()));
            let outcomes =
                self.ask_each(Vec::from_iter(requests), |node| is_up(node) && Instant::now() < deadline);
            for (to, outcome) in std::mem::take(&mut left).into_iter().zip(outcomes) {
                match outcome {
                    Ok(answer) => answers.push(answer),
                    Err(why)
                        if matches!(why, PeerError::Reply(_))
                            || (Instant::now() >= deadline && is_up(to.node)) =>
                    {
                        return Err(format!(
                            "CLUSTERDOWN The node {}:{} has not taken part: {why}",
                            to.host, to.port
                        ));
                    }
                    Err(_) => left.push(to),
                }
            }
            if left.is_empty() {
                return Ok(answers);
            }
            std::thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Blocks until the other nodes have put into effect every decision that this node knows, so that a client who is told of one
    /// finds it on every node. A node that is down or too slow is left out.
    pub fn await_decisions(&self) {
        let (wanted, end) = (self.received(), Instant::now() + self.view().answer_time());
        let lags =
            |text: &Vec<u8>| String::from_utf8_lossy(text).parse().is_ok_and(|index: u64| index < wanted);
        while Instant::now() < end && self.ask_others(NodeCommand::InEffect, &[]).iter().any(lags) {
            std::thread::sleep(ASK_AGAIN);
        }
    }
}
