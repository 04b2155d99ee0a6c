//! The IP addresses behind the names that nodes announce. Nodes tell them to each other, because DNS answers with a node's
//! former address, or with none, for as long as it caches.

use super::super::codec::{self, RecordKind};
use super::RaftTransport;
use super::connections::Outbox;
use super::lookup::NameCache;
use super::trust::TrustedPeer;
use super::wire::{AddressReport, Frame};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::watch;

/// Maximum number of names. Beyond it, only those that this node reaches are kept.
const NAMES_MAX: usize = 4096;

/// The IP addresses that are known for one name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct KnownName {
    incarnation: u64,
    /// The address at which this node's last connection succeeded.
    reached: Option<IpAddr>,
    /// The address that the node itself or another has reported. It is wrong behind address translation.
    reported: Option<IpAddr>,
    /// True if a connection has failed since the report.
    has_failed: bool,
}

/// The IP addresses of the nodes that announce names: those that nodes have told, by `name:port`, and the answers of DNS.
#[derive(Debug, Default)]
pub struct PeerAddresses(watch::Sender<BTreeMap<String, KnownName>>, Arc<NameCache>);

/// True if `host:port` has a name, and not an IP address.
pub(super) fn is_name(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err()
}

fn has_host(address: &str, host: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(own, _)| own == host)
}

impl PeerAddresses {
    /// Returns the answers of DNS.
    #[must_use]
    pub fn lookups(&self) -> &Arc<NameCache> {
        &self.1
    }

    /// Returns the IP address to try before looking up the name of another node.
    #[must_use]
    pub fn ip_of(&self, host: &str) -> Option<IpAddr> {
        let names = self.0.borrow();
        let mut known = names.iter().filter(|(address, _)| has_host(address, host));
        known.find_map(|(_, name)| name.reached.or(name.reported.filter(|_| !name.has_failed)))
    }

    /// Returns the announced addresses of all nodes with names that this one has heard of.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.borrow().keys().cloned().collect()
    }

    /// Returns the addresses to dial for `name:port`, also one that has failed: it may be reachable again before DNS is.
    pub(super) fn candidates(&self, address: &str) -> Vec<SocketAddr> {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let name = self.0.borrow().get(address).cloned().unwrap_or_default();
        name.reached.into_iter().chain(name.reported).filter_map(|ip| Some((ip, port?).into())).collect()
    }

    /// Records a report. One about a third node counts only if it is of a later incarnation than the last.
    pub(super) fn report(&self, report: AddressReport, is_own_word: bool) {
        let AddressReport { address, incarnation, ip } = report;
        self.change(address, |name| {
            if !is_own_word && name.incarnation >= incarnation {
                return;
            }
            if name.reported != Some(ip) {
                name.reached.take_if(|reached| *reached != ip && name.incarnation != incarnation);
            }
            (name.incarnation, name.reported, name.has_failed) = (incarnation, Some(ip), false);
        });
    }

    /// Records that a handshake has succeeded at this address.
    pub(super) fn reached(&self, report: AddressReport) {
        let AddressReport { address, incarnation, ip } = report;
        self.change(address, |name| (name.incarnation, name.reached) = (incarnation, Some(ip)));
    }

    /// Records that no address of `name:port` has answered.
    pub(super) fn failed(&self, address: &str) {
        if self.0.borrow().contains_key(address) {
            self.change(address.to_owned(), |name| (name.reached, name.has_failed) = (None, true));
        }
    }

    fn change(&self, address: String, change: impl FnOnce(&mut KnownName)) {
        if !is_name(&address) {
            return;
        }
        self.0.send_if_modified(|names| {
            if names.len() >= NAMES_MAX {
                names.retain(|_, name| name.reached.is_some());
            }
            let name = names.entry(address).or_default();
            let before = name.clone();
            change(name);
            *name != before
        });
    }

    /// Returns once a later process than `dialled` has its name at another IP address. No FIN tells of a lost machine.
    pub(super) async fn moved(&self, dialled: &AddressReport) {
        let has_moved = |name: &KnownName| {
            name.incarnation > dialled.incarnation
                && name.reached.is_none()
                && name.reported.is_some_and(|ip| ip != dialled.ip)
        };
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|names| names.get(&dialled.address).is_some_and(has_moved)).await;
    }
}

impl RaftTransport {
    /// Tells a peer this node's IP address, and from then on each address at which this node reaches another. Never returns.
    pub(super) async fn tell_addresses<T>(&self, other: &TrustedPeer, out: &Outbox) -> T {
        let ip = other.own_ip;
        let mut own = is_name(&self.me().address).then_some(ip);
        let (mut changes, mut told) = (self.ips.0.subscribe(), BTreeSet::new());
        loop {
            let report = |(address, name): (&String, &KnownName)| {
                let reached = name.reached.filter(|reached| ip.is_loopback() || !reached.is_loopback())?;
                Some(AddressReport { address: address.clone(), incarnation: name.incarnation, ip: reached })
            };
            let all: BTreeSet<_> = changes.borrow_and_update().iter().filter_map(report).collect();
            let others: Vec<_> = all.difference(&told).cloned().collect();
            if (own.is_some() || !others.is_empty())
                && let Ok(bytes) = codec::encode(RecordKind::Frame, &Frame::Addresses { own, others })
            {
                // The reader notices if the connection is over.
                let _ = out.send(bytes).await;
            }
            (own, told) = (None, all);
            // The sender lives as long as this transport.
            let _ = changes.changed().await;
        }
    }

    /// Records the addresses that a peer has told.
    pub(super) fn take_addresses(
        &self,
        other: &TrustedPeer,
        own: Option<IpAddr>,
        others: Vec<AddressReport>,
    ) {
        let (address, incarnation) = (other.peer.address.clone(), other.peer.incarnation);
        let own = own.map(|ip| AddressReport { address, incarnation, ip: *other.ip.get_or_init(|| ip) });
        let reports =
            own.map(|own| (own, true)).into_iter().chain(others.into_iter().map(|one| (one, false)));
        let me = self.me().address;
        for (report, is_own_word) in reports.filter(|(report, _)| report.address != me) {
            self.ips.report(report, is_own_word);
        }
    }

    /// Returns the IP address at which this node listens, for a peer that sees it at `local`.
    pub(super) fn own_ip(&self, local: IpAddr) -> IpAddr {
        let local = local.to_canonical();
        self.search.lock().listening_near(local).map_or(local, |at| at.ip())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(incarnation: u64, last: u8) -> AddressReport {
        AddressReport { address: "db-0:16379".into(), incarnation, ip: [10, 0, 0, last].into() }
    }

    #[test]
    fn the_address_of_the_latest_process_counts() {
        let all = PeerAddresses::default();
        all.reached(at(5, 1));
        all.report(at(4, 2), false);
        assert_eq!(all.ip_of("db-0"), Some(at(0, 1).ip));
        all.report(at(6, 3), false);
        assert_eq!(all.ip_of("db-0"), Some(at(0, 3).ip));
        all.report(at(2, 4), true);
        assert_eq!(all.ip_of("db-0"), Some(at(0, 4).ip), "a node with a new disk, whose clock is behind");
        assert_eq!(all.ip_of("db"), None);
    }

    #[test]
    fn a_node_behind_address_translation_is_dialled_where_it_was_reached() {
        let all = PeerAddresses::default();
        all.reached(at(5, 1));
        all.report(at(5, 9), true);
        assert_eq!(all.ip_of("db-0"), Some(at(0, 1).ip));
        all.failed("db-0:16379");
        assert_eq!(all.ip_of("db-0"), None);
    }
}
