//! Looks for the other nodes: resolves `ha-peers`, and says which of them has not answered.

use super::peers::RAFT_PORT_OFFSET;
use redoubt_config::HaValues;
use redoubt_consensus::PeerAnswer;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The first and the longest time between two lookups of `ha-peers`. It grows while the answers stay the same.
const PAUSE_FIRST: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Time after which a peer that has not answered is named in the log, and the time until that is repeated.
const COMPLAINT: Duration = Duration::from_secs(5);
const COMPLAINT_AGAIN: Duration = Duration::from_secs(30);

/// The addresses of one entry of `ha-peers`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ResolvedPeer {
    addresses: Vec<SocketAddr>,
    /// False for an entry of `ha-joining`.
    is_founder: bool,
}

/// The search for other nodes. Dropping it ends the lookups.
pub(super) struct PeerSearch {
    /// `None` until the first lookups have ended.
    resolved: watch::Receiver<Option<Vec<ResolvedPeer>>>,
    /// The addresses that the state machine was last told.
    told: Vec<String>,
    complains_at: Instant,
}

impl PeerSearch {
    pub(super) fn start(values: &HaValues) -> PeerSearch {
        let (found, resolved) = watch::channel(None);
        tokio::spawn(resolve(values.peers.clone(), values.joining.clone(), found));
        PeerSearch { resolved, told: Vec::new(), complains_at: Instant::now() + COMPLAINT }
    }

    /// Returns the addresses of `ha-peers` and `others` together, if they have changed.
    pub(super) fn changed_addresses(&mut self, others: impl Iterator<Item = String>) -> Option<Vec<String>> {
        let resolved = self.resolved.borrow();
        let found = resolved.iter().flatten().flat_map(|peer| &peer.addresses).map(SocketAddr::to_string);
        let mut addresses: Vec<String> = found.chain(others).collect();
        addresses.sort();
        addresses.dedup();
        (addresses != self.told).then(|| {
            self.told.clone_from(&addresses);
            addresses
        })
    }

    /// True if a member of a deployment has answered at one of the addresses.
    pub(super) fn has_met_member(&self, answer: impl Fn(&str) -> PeerAnswer) -> bool {
        self.told.iter().any(|address| answer(address) == PeerAnswer::Member)
    }

    /// True if `ha-peers` is resolved, and none of its nodes can belong to a deployment.
    pub(super) fn have_all_answered(&mut self, answer: impl Fn(&str) -> PeerAnswer) -> bool {
        let Some(resolved) = &*self.resolved.borrow() else { return false };
        let answer = |address: &SocketAddr| answer(&address.to_string());
        let Some(address) = resolved.iter().find_map(|peer| peer.unanswered(answer)) else { return true };
        if Instant::now() > self.complains_at && answer(&address) != PeerAnswer::Member {
            self.complains_at = Instant::now() + COMPLAINT_AGAIN;
            tracing::warn!(
                "No deployment begins before {address} has answered, which may have the data. Start that node, or name it in ha-joining"
            );
        }
        false
    }
}

async fn resolve(
    peers: Vec<(String, u16)>,
    joining: Vec<(String, u16)>,
    found: watch::Sender<Option<Vec<ResolvedPeer>>>,
) {
    let (mut complained, mut pause) = (false, PAUSE_FIRST);
    while !found.is_closed() {
        let mut resolved = Vec::new();
        for peer @ (host, port) in &peers {
            let lookup =
                tokio::net::lookup_host((host.as_str(), port.saturating_add(RAFT_PORT_OFFSET))).await;
            if let Err(error) = &lookup
                && !std::mem::replace(&mut complained, true)
            {
                tracing::info!("{host} has no address yet: {error}");
            }
            let mut addresses: Vec<SocketAddr> = lookup.into_iter().flatten().collect();
            addresses.sort();
            resolved.push(ResolvedPeer { addresses, is_founder: !joining.contains(peer) });
        }
        let is_same = found.send_replace(Some(resolved.clone())) == Some(resolved);
        pause = if is_same { (pause * 2).min(PAUSE_MAX) } else { PAUSE_FIRST };
        tokio::time::sleep(pause).await;
    }
}

impl ResolvedPeer {
    /// Returns an address whose node may belong to a deployment. A name needs answers in one of its address families only.
    /// A single machine on which no node runs counts as an answer, because `ha-bootstrap-expect` lets a deployment begin without
    /// it; one of many addresses of a name is listed because it has a node, which may be restarting.
    fn unanswered(&self, answer: impl Fn(&SocketAddr) -> PeerAnswer) -> Option<SocketAddr> {
        let (v4, v6): (Vec<_>, Vec<_>) = self.addresses.iter().copied().partition(SocketAddr::is_ipv4);
        let is_alone = |address: &SocketAddr| answer(address) == PeerAnswer::Alone;
        let has_answered = |family: &Vec<SocketAddr>| !family.is_empty() && family.iter().all(is_alone);
        if !self.is_founder || has_answered(&v4) || has_answered(&v6) {
            return None;
        }
        let is_one_machine = v4.len() <= 1 && v6.len() <= 1;
        let is_absent = |address: &SocketAddr| is_one_machine && answer(address) == PeerAnswer::NotListening;
        self.addresses.iter().copied().find(|address| !is_alone(address) && !is_absent(address))
    }
}

#[cfg(test)]
mod tests {
    use super::PeerAnswer::{Alone, Member, NotListening, Unknown};
    use super::*;

    #[test]
    fn a_peer_that_may_have_the_data_holds_a_new_deployment_back() {
        let holds = |answers: &[(&str, PeerAnswer)]| {
            let answers: Vec<(SocketAddr, _)> =
                answers.iter().map(|(at, it)| (at.parse().unwrap(), *it)).collect();
            let peer =
                ResolvedPeer { addresses: answers.iter().map(|(at, _)| *at).collect(), is_founder: true };
            peer.unanswered(|address| answers.iter().find(|(at, _)| at == address).unwrap().1).is_some()
        };
        let (first, second, v6) = ("10.0.0.1:1", "10.0.0.2:1", "[::1]:1");
        assert!(holds(&[(first, Unknown)]) && holds(&[(first, Member)]));
        assert!(holds(&[(first, Alone), (second, NotListening)]), "a pod whose container restarts");
        assert!(holds(&[(first, Unknown), (v6, NotListening)]));
        assert!(!holds(&[]) && !holds(&[(first, NotListening)]));
        assert!(!holds(&[(first, Alone), (second, Alone)]) && !holds(&[(first, Alone), (v6, Unknown)]));
    }
}
