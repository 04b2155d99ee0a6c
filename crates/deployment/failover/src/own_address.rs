//! This node's client address, which follows changes of its port or address at runtime.

use super::address::addresses;
use crate::FailoverContext;
use redoubt_config::{Values, join_host_port};
use redoubt_ha::topology::Announcement;
use redoubt_locks::Mutex;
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
    pub(super) fn new(context: &FailoverContext) -> OwnAddress {
        OwnAddress {
            settings: context.server.values(),
            port: context.server.port.load(Relaxed) as u16,
            found: Arc::default(),
        }
    }

    /// `host:port`; empty as long as it is where it was at the start.
    pub(super) fn now(&mut self, context: &FailoverContext) -> String {
        let (settings, port) = (context.server.values(), context.server.port.load(Relaxed) as u16);
        if Arc::ptr_eq(&settings, &self.settings) && port == self.port {
            return self.found.lock().clone();
        }
        // While the sockets are exchanged there is no port.
        if port != 0 && seen(&settings, port) != seen(&self.settings, self.port) {
            let (settings, found) = (Arc::clone(&settings), Arc::clone(&self.found));
            // It may have to look names up. Where nodes reach each other stays as it is.
            context.server.in_background("own-address", move || {
                *found.lock() = announcement(&settings, port, 0).clients
            });
        }
        (self.settings, self.port) = (settings, port);
        self.found.lock().clone()
    }
}

/// Builds the announcement of a node with these settings and ports.
pub(super) fn announcement(values: &Values, client_port: u16, port: u16) -> Announcement {
    let host = std::cell::LazyCell::new(|| own_host(values));
    let (replication, cluster) = (&values.replication, &values.ha.cluster);
    let reached = |ip: &str, announced: u16, port: u16| {
        let port = if announced == 0 { port } else { announced };
        join_host_port(if ip.is_empty() { host.as_str() } else { ip }, port)
    };
    let (ip, announced, bus) = match cluster.enabled {
        true => (&cluster.announce_ip, cluster.announce_port, cluster.announce_bus_port),
        false => (&replication.replica_announce_ip, replication.replica_announce_port, 0),
    };
    Announcement {
        clients: if values.ha.announce_clients.is_empty() {
            reached(ip, announced, client_port)
        } else {
            values.ha.announce_clients.clone()
        },
        peers: match values.ha.announce_peers.as_str() {
            "" if cluster.enabled => reached(ip, bus, port),
            "" => reached("", 0, port),
            text => text.to_owned(),
        },
        zone: values.ha.zone.clone(),
        priority: if values.ha.is_witness { 0 } else { replication.replica_priority },
        witness: values.ha.is_witness,
    }
}

/// Returns the IP address at which others reach this machine: the one listened on, or the one from which the peers are
/// reached.
fn own_host(values: &Values) -> String {
    let bound = values.bind.iter().map(|bind| bind.trim_start_matches('-'));
    let mut bound = bound.filter_map(|bind| bind.parse::<IpAddr>().ok());
    let peers = std::cell::LazyCell::new(|| look_up_peers(values));
    let is_enough = |ip: &IpAddr| !ip.is_loopback() || peers.iter().all(|at| at.ip().is_loopback());
    let ip = bound
        .find(|ip| !ip.is_unspecified() && is_enough(ip))
        .or_else(|| peers.iter().copied().find_map(source));
    ip.map_or_else(|| "127.0.0.1".into(), |ip| ip.to_string())
}

/// Returns the addresses of `ha-peers`, which are looked up side by side.
fn look_up_peers(values: &Values) -> Vec<SocketAddr> {
    let pool = redoubt_threads::JobPool::<16>::default();
    let start = |peer: &(String, u16)| {
        let ((found, answer), peer) = (std::sync::mpsc::channel(), peer.clone());
        let look_up = move || drop(found.send(addresses(&peer)));
        pool.run("lookup", look_up.clone()).unwrap_or_else(|_| look_up());
        answer
    };
    Vec::from_iter(values.ha.peers.iter().map(start)).into_iter().flatten().flatten().collect()
}

/// Returns the local IP address that this machine would send from to reach `to`. Nothing is sent.
fn source(to: SocketAddr) -> Option<IpAddr> {
    let any: SocketAddr = if to.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(to).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}
