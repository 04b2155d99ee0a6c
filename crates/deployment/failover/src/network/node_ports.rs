//! Finds the `ha-port` of a peer. `ha-peers` names client ports, so a peer that does not answer at the usual offset is asked there.

use crate::FailoverContext;
use crate::network::peers::RAFT_PORT_OFFSET;
use redoubt_consensus::PeerAnswer;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::oneshot;

/// The option of HELLO to which a node answers with its announced `ha-port`. It needs no password.
pub const PORT_QUESTION: &str = "HA-PORT";

/// Time for a question, and between two questions to one peer.
const ASK_LIMIT: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_secs(1);

/// The port of one peer, and the last question about it.
struct PeerPort {
    port: u16,
    asked_at: Instant,
    question: Option<oneshot::Receiver<Option<u16>>>,
    was_asked: bool,
}

/// The ports for nodes of the peers, by client address.
#[derive(Default)]
pub(crate) struct PeerPorts(BTreeMap<SocketAddr, PeerPort>);

impl PeerPorts {
    /// Returns the address for nodes of the peer with this client address, and true unless it has yet to be asked.
    pub(crate) fn address_of(&self, clients: SocketAddr) -> (SocketAddr, bool) {
        let known = self.0.get(&clients);
        let port = known.map_or(clients.port().saturating_add(RAFT_PORT_OFFSET), |known| known.port);
        (SocketAddr::new(clients.ip(), port), known.is_some_and(|known| known.was_asked))
    }

    /// Takes the answers that have come, and asks those of the peers again whose port does not answer.
    pub(crate) fn follow(
        &mut self,
        context: &Arc<FailoverContext>,
        peers: &[SocketAddr],
        answer: impl Fn(&str) -> Option<PeerAnswer>,
    ) {
        self.0.retain(|clients, _| peers.contains(clients));
        for &clients in peers {
            let (address, _) = self.address_of(clients);
            let new =
                PeerPort { port: address.port(), asked_at: Instant::now(), question: None, was_asked: false };
            let peer = self.0.entry(clients).or_insert(new);
            match peer.question.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Err(oneshot::error::TryRecvError::Empty)) => {}
                Some(told) => {
                    peer.port = told.ok().flatten().unwrap_or(peer.port);
                    (peer.question, peer.was_asked) = (None, true);
                }
                None if answer(&address.to_string()).is_some_and(|answer| peer.is_due(answer)) => {
                    let ((tell, question), context) = (oneshot::channel(), Arc::clone(context));
                    (peer.question, peer.asked_at) = (Some(question), Instant::now());
                    tokio::spawn(async move {
                        tell.send(
                            tokio::time::timeout(ASK_LIMIT, ask(&context, clients)).await.ok().flatten(),
                        )
                    });
                }
                None => {}
            }
        }
    }
}

impl PeerPort {
    fn is_due(&self, answer: PeerAnswer) -> bool {
        match answer {
            PeerAnswer::Alone | PeerAnswer::Member => false,
            PeerAnswer::NotListening if !self.was_asked => true,
            PeerAnswer::NotListening | PeerAnswer::Unknown => self.asked_at.elapsed() >= ASK_EVERY,
        }
    }
}

async fn ask(context: &FailoverContext, clients: SocketAddr) -> Option<u16> {
    let mut socket =
        context.ha.peers.dialer().dial_node(&clients.ip().to_string(), clients.port()).await.ok()?;
    socket.write_all(&context.ha.peers.request(&[b"HELLO", b"2", PORT_QUESTION.as_bytes()])).await.ok()?;
    let mut line = String::new();
    BufReader::new(socket.take(16)).read_line(&mut line).await.ok()?;
    line.strip_prefix(':')?.trim_end().parse().ok()
}
