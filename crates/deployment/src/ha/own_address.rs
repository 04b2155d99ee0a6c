//! This node's client address, which follows changes of its port or address at runtime.

use super::address::addresses;
use crate::Shared;
use parking_lot::Mutex;
use redoubt_config::{Values, join_host_port};
use redoubt_ha::topology::Announcement;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Returns the settings that determine a node's address, with its listening port, for comparison.
fn seen(values: &Values, port: u16) -> impl PartialEq + use<> {
    let (replication, cluster) = (&values.replication, &values.ha.cluster);
    let ports = (port, replication.replica_announce_port, cluster.announce_port);
    let addresses = [&replication.replica_announce_ip, &cluster.announce_ip, &values.ha.announce_clients];
    (ports, addresses.map(Clone::clone), values.bind.clone())
}

/// Recomputes this node's client address when its settings change.
pub(super) struct OwnAddress {
    settings: Arc<Values>,
    port: u16,
    /// The recomputed address; empty: unchanged since the start.
    found: Arc<Mutex<String>>,
}

impl OwnAddress {
    /// Creates the state for a node that has just announced its address.
    pub(super) fn new(shared: &Shared) -> OwnAddress {
        OwnAddress {
            settings: shared.values(),
            port: shared.port.load(Relaxed) as u16,
            found: Arc::default(),
        }
    }

    /// `host:port`; empty as long as it is where it was at the start.
    pub(super) fn now(&mut self, shared: &Shared) -> String {
        let (settings, port) = (shared.values(), shared.port.load(Relaxed) as u16);
        if Arc::ptr_eq(&settings, &self.settings) && port == self.port {
            return self.found.lock().clone();
        }
        // While the sockets are exchanged there is no port.
        if port != 0 && seen(&settings, port) != seen(&self.settings, self.port) {
            let (settings, found) = (Arc::clone(&settings), Arc::clone(&self.found));
            // It may have to look names up. Where nodes reach each other stays as it is.
            tokio::task::spawn_blocking(move || *found.lock() = announcement(&settings, port, 0).clients);
        }
        (self.settings, self.port) = (settings, port);
        self.found.lock().clone()
    }
}

/// Builds the announcement of a node with these settings and ports.
pub(super) fn announcement(values: &Values, client_port: u16, port: u16) -> Announcement {
    let host = own_host(values);
    let (replication, cluster) = (&values.replication, &values.ha.cluster);
    let reached = |ip: &str, announced: u16, port: u16| {
        let port = if announced == 0 { port } else { announced };
        join_host_port(if ip.is_empty() { &host } else { ip }, port)
    };
    let (ip, announced, bus) = match cluster.enabled {
        true => (&cluster.announce_ip, cluster.announce_port, cluster.announce_bus_port),
        false => (&replication.replica_announce_ip, replication.replica_announce_port, 0),
    };
    let clients = reached(ip, announced, client_port);
    Announcement {
        clients: if values.ha.announce_clients.is_empty() {
            clients
        } else {
            values.ha.announce_clients.clone()
        },
        peers: match values.ha.announce_peers.as_str() {
            "" if cluster.enabled => reached(ip, bus, port),
            "" => reached("", 0, port),
            text => text.to_owned(),
        },
        zone: values.ha.zone.clone(),
        priority: replication.replica_priority,
    }
}

/// Returns the IP address at which others reach this machine: the one listened on, or the one from which the peers are
/// reached.
fn own_host(values: &Values) -> String {
    let bound = values.bind.iter().map(|bind| bind.trim_start_matches('-'));
    let mut bound = bound.filter_map(|bind| bind.parse::<IpAddr>().ok());
    let loopback_is_enough =
        values.ha.peers.iter().all(|peer| addresses(peer).all(|at| at.ip().is_loopback()));
    if let Some(ip) = bound.find(|ip| !ip.is_unspecified() && (loopback_is_enough || !ip.is_loopback())) {
        return ip.to_string();
    }
    let mut peers = values.ha.peers.iter().flat_map(addresses);
    peers.find_map(source).map_or_else(|| "127.0.0.1".into(), |ip| ip.to_string())
}

/// Returns the local IP address that this machine would send from to reach `to`. Nothing is sent.
fn source(to: SocketAddr) -> Option<IpAddr> {
    let any: SocketAddr = if to.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(to).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}
