//! Looks for the other nodes: resolves `ha-peers`, and says which of them has not answered.

use crate::FailoverContext;
use crate::network::node_ports::PeerPorts;
use redoubt_config::HaValues;
use redoubt_consensus::{NameCache, PeerAnswer};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time after which a peer that has not answered is named in the log, and the time until that is repeated.
const COMPLAINT: Duration = Duration::from_secs(5);
const COMPLAINT_AGAIN: Duration = Duration::from_secs(30);

/// The longest time between two lookups of a name while the node has no deployment, or no majority.
const SEEKING_LOOKUP: Duration = Duration::from_secs(1);

/// The addresses of one entry of `ha-peers`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ResolvedPeer {
    /// Addresses for nodes, each with true once the peer was asked for its port.
    addresses: Vec<(SocketAddr, bool)>,
    /// False for an entry of `ha-joining`.
    is_founder: bool,
    /// True if it is one of several names. A single name may stand for all nodes.
    is_one_node: bool,
}

/// The search for other nodes.
pub(crate) struct PeerSearch {
    /// The entries of `ha-peers`, each with false if it is in `ha-joining`.
    peers: Vec<((String, u16), bool)>,
    lookups: Arc<NameCache>,
    ports: PeerPorts,
    /// The time since which each name has been looked up once.
    resolved_at: Option<Instant>,
    /// The addresses that the state machine was last told.
    told: Vec<String>,
    complains_at: Instant,
    due_at: Instant,
}

impl PeerSearch {
    pub(crate) fn new(values: &HaValues, lookups: Arc<NameCache>) -> PeerSearch {
        values.peers.iter().for_each(|(host, _)| lookups.refresh(host));
        PeerSearch {
            peers: values.peers.iter().map(|peer| (peer.clone(), !values.joining.contains(peer))).collect(),
            lookups,
            ports: PeerPorts::default(),
            resolved_at: None,
            told: Vec::new(),
            due_at: Instant::now(),
            complains_at: Instant::now() + COMPLAINT,
        }
    }

    fn client_addresses(&self, (host, port): &(String, u16)) -> impl Iterator<Item = SocketAddr> {
        let answer = self.lookups.answer(host);
        answer.ips.into_iter().filter(move |_| answer.error.is_none()).map(|ip| SocketAddr::new(ip, *port))
    }

    fn resolved(&self) -> impl Iterator<Item = ResolvedPeer> {
        let is_one_node = self.peers.iter().filter(|(_, is_founder)| *is_founder).count() > 1;
        self.peers.iter().map(move |(peer, is_founder)| ResolvedPeer {
            is_one_node,
            addresses: self.client_addresses(peer).map(|clients| self.ports.address_of(clients)).collect(),
            is_founder: *is_founder,
        })
    }

    /// True if the addresses are to be gone through again. The more there are, the less often that is.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = Instant::now() >= self.due_at;
        if is_due {
            self.due_at = Instant::now() + Duration::from_millis(5) * self.told.len() as u32;
        }
        is_due
    }

    /// Looks the names up again when that is due. With `answer`, which a node has while it seeks the others, asks for their ports.
    pub(crate) fn follow(
        &mut self,
        context: &Arc<FailoverContext>,
        answer: Option<impl Fn(&str) -> Option<PeerAnswer>>,
    ) {
        let age_max = if answer.is_some() { SEEKING_LOOKUP } else { Duration::MAX };
        self.peers.iter().for_each(|((host, _), _)| self.lookups.refresh_within(host, age_max));
        if self.resolved_at.is_none()
            && self.peers.iter().all(|((host, _), _)| self.lookups.answer(host).is_known())
        {
            self.resolved_at = Some(Instant::now());
            self.failed_lookups()
                .for_each(|(host, error)| tracing::info!("{host} has no address yet: {error}"));
        }
        if let Some(answer) = answer {
            let peers: Vec<_> = self.peers.iter().flat_map(|(peer, _)| self.client_addresses(peer)).collect();
            self.ports.follow(context, &peers, answer);
        }
    }

    /// Returns the names whose last lookup has failed, each with its error.
    pub(crate) fn failed_lookups(&self) -> impl Iterator<Item = (String, String)> {
        self.peers.iter().filter_map(|((host, _), _)| Some((host.clone(), self.lookups.answer(host).error?)))
    }

    /// True if the peers have had this time to answer since their names were looked up.
    pub(crate) fn has_listened_for(&self, time: Duration) -> bool {
        self.resolved_at.is_some_and(|at| at.elapsed() > time)
    }

    /// Returns the addresses of `ha-peers` and `others` together, if they have changed.
    pub(crate) fn changed_addresses(&mut self, others: impl Iterator<Item = String>) -> Option<Vec<String>> {
        let found = self.resolved().flat_map(|peer| peer.addresses).map(|(address, _)| address.to_string());
        let mut addresses: Vec<String> = found.chain(others).collect();
        addresses.sort();
        addresses.dedup();
        (addresses != self.told).then(|| {
            self.told.clone_from(&addresses);
            addresses
        })
    }

    /// Returns the IP addresses at which other nodes are looked for.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.told.iter().filter_map(|address| address.parse().ok()).collect()
    }

    /// True if a member of a deployment has answered at one of the addresses.
    pub(crate) fn has_met_member(&self, answer: impl Fn(&str) -> PeerAnswer) -> bool {
        self.told.iter().any(|address| answer(address) == PeerAnswer::Member)
    }

    /// True if `ha-peers` is resolved, and none of its nodes can belong to a deployment.
    pub(crate) fn have_all_answered(
        &mut self,
        is_tried: impl Fn(&str) -> bool,
        answer: impl Fn(&str) -> PeerAnswer,
    ) -> bool {
        if self.resolved_at.is_none() {
            return false;
        }
        let answer = |address: &SocketAddr| answer(&address.to_string());
        let Some(address) = self.resolved().find_map(|peer| peer.unanswered(answer)) else { return true };
        if Instant::now() > self.complains_at
            && is_tried(&address.to_string())
            && answer(&address) != PeerAnswer::Member
        {
            self.complains_at = Instant::now() + COMPLAINT_AGAIN;
            tracing::warn!(
                "No deployment begins before {address} has answered, which may have the data. Start that node, or name it in ha-joining"
            );
        }
        false
    }
}

impl ResolvedPeer {
    /// Returns an address whose node may belong to a deployment. A name needs answers in one of its address families only.
    /// A single machine on which no node runs counts as an answer, because `ha-bootstrap-expect` lets a deployment begin without
    /// it; one of many addresses of a name is listed because it has a node, which may be restarting.
    fn unanswered(&self, answer: impl Fn(&SocketAddr) -> PeerAnswer) -> Option<SocketAddr> {
        let (v4, v6): (Vec<_>, Vec<_>) =
            self.addresses.iter().map(|(at, _)| *at).partition(SocketAddr::is_ipv4);
        let is_alone = |address: &SocketAddr| answer(address) == PeerAnswer::Alone;
        let has_answered = |family: &Vec<SocketAddr>| !family.is_empty() && family.iter().all(is_alone);
        let is_found = self.is_one_node && v4.iter().chain(&v6).any(is_alone);
        if !self.is_founder || is_found || has_answered(&v4) || has_answered(&v6) {
            return None;
        }
        let is_one_machine = self.is_one_node || (v4.len() <= 1 && v6.len() <= 1);
        let is_absent = |address: &SocketAddr| is_one_machine && answer(address) == PeerAnswer::NotListening;
        let holds = |(address, was_asked): &&(SocketAddr, bool)| {
            !(is_alone(address) || (*was_asked && is_absent(address)))
        };
        self.addresses.iter().find(holds).map(|(address, _)| *address)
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
            let peer = ResolvedPeer {
                addresses: answers.iter().map(|(at, _)| (*at, true)).collect(),
                is_founder: true,
                is_one_node: false,
            };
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
