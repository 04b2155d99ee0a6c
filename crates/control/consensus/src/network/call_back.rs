//! Calls a node back at the address that it offers, and applies to this node's own address what the others report
//! (docs/decisions/0058-own-address.md).

use super::RaftTransport;
use super::greeting::{AddressStatus, CallPurpose};
use super::own_address::{AddressSearch, Arrival, OwnAddress};
use super::trust::TrustedPeer;
use redoubt_ha::NodeId;
use redoubt_locks::Mutex;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The attempts after which an address counts as missed, and the least time for each.
const ATTEMPTS: usize = 3;
const ATTEMPT: Duration = Duration::from_millis(150);

/// True if this machine has the address.
///
/// A successful `bind` is no proof: with `ip_nonlocal_bind`, as beside keepalived, it takes any address. But Linux finds no route from an
/// IPv4 address that it lacks, and it sends to an IPv6 address from that same address only if it has it. Nothing is sent.
///
/// # Errors
/// If no socket of that family can be opened.
pub fn is_own_ip(ip: IpAddr) -> std::io::Result<bool> {
    let (ip, port) = (ip.to_canonical(), 9);
    match UdpSocket::bind((ip, 0)) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrNotAvailable => Ok(false),
        Err(error) => Err(error),
        Ok(_) if ip.is_unspecified() || ip.is_loopback() => Ok(true),
        Ok(socket) if ip.is_ipv4() => Ok(socket.connect((ip, port)).is_ok()),
        Ok(_) => Ok(route_source((ip, port).into()) == Some(ip)),
    }
}

/// Like `is_own_ip`. A node that is out of descriptors has not lost its address.
fn has_ip(ip: IpAddr) -> bool {
    is_own_ip(ip).unwrap_or(true)
}

/// Returns the address from which this machine would send to `to`. Nothing is sent.
fn route_source(to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

impl RaftTransport {
    pub(crate) fn own_address(&self) -> OwnAddress {
        *self.own.borrow()
    }

    /// Returns the status of an address that this node offers.
    pub(super) fn status_of(&self, offered: &str) -> AddressStatus {
        match self.own_address().is_reached && self.me.lock().address == offered {
            _ if self.has_set_address => AddressStatus::Set,
            true => AddressStatus::Reached,
            false => AddressStatus::Offered,
        }
    }

    /// True while no other node has reached this one at the address that it offers.
    pub(super) fn awaits_call(&self) -> bool {
        !self.has_set_address && !self.own_address().is_reached
    }

    fn change_address<T>(&self, change: impl FnOnce(&mut AddressSearch) -> T) -> T {
        let (outcome, own) = {
            let mut search = self.search.lock();
            (change(&mut search), search.own())
        };
        if own.offered != self.own_address().offered && !self.has_set_address {
            let address = own.offered.map(|at| at.to_string()).unwrap_or_default();
            self.places.lock().move_to(NodeId(self.me().node), &address);
            self.me.lock().address = address;
        }
        self.own.send_if_modified(|known| std::mem::replace(known, own) != own);
        outcome
    }

    /// Begins the search for this node's address anew, with these sockets.
    pub(crate) fn set_listening(&self, sockets: &[std::net::TcpListener], former: Option<SocketAddr>) {
        let listening = sockets.iter().filter_map(|socket| socket.local_addr().ok()).collect();
        self.change_address(|search| search.listen(listening, former, has_ip));
    }

    /// Prepares an offer for these peers, by this machine's routes.
    pub(crate) fn expect_peers(&self, peers: &[SocketAddr]) {
        let (near, far): (Vec<SocketAddr>, _) = peers.iter().partition(|at| at.ip().is_loopback());
        let routes = (if far.is_empty() { near } else { far })
            .into_iter()
            .filter_map(route_source)
            .map(|ip| ip.to_canonical());
        // Only the first look needs all of them.
        let routes = Vec::from_iter(routes.take(if self.search.lock().is_former() { usize::MAX } else { 1 }));
        self.change_address(|search| search.follow_routes(&routes, has_ip));
    }

    /// Returns the address with which this node introduces itself to a peer that sees it at `local`.
    pub(super) fn offer(&self, local: IpAddr) -> String {
        if self.has_set_address {
            return self.me().address;
        }
        self.search.lock().offer(local.to_canonical(), has_ip).map(|at| at.to_string()).unwrap_or_default()
    }

    /// Notes that a peer sees this node at `local`.
    pub(super) fn note_connection(&self, local: IpAddr) {
        self.change_address(|search| search.connect(local.to_canonical(), has_ip));
    }

    /// Notes the call of another node, which has ended at `local`.
    pub(super) fn note_call(&self, local: IpAddr, purpose: &CallPurpose) {
        self.note_connection(local);
        let arrival = match *purpose {
            _ if self.has_set_address => return,
            CallPurpose::Unknown => return,
            CallPurpose::Link(dialled) | CallPurpose::Probe(dialled) => Arrival::At(dialled),
            CallPurpose::Correction { found, missed } => Arrival::Instead { found, missed },
        };
        if !self.change_address(|search| search.arrive(Instant::now(), arrival, has_ip)) {
            self.warn(format!(
                "The other nodes reach this one at different addresses, and not all at {}. Name one that all reach in \
                 ha-announce-peers and ha-announce-clients",
                self.me().address
            ));
        }
    }

    /// Returns once this node has another address than the one with which it has introduced itself to a peer.
    pub(super) async fn has_moved(&self, other: &TrustedPeer) {
        let mut changes = self.own.subscribe();
        while self.me().address == other.offered {
            // The sender lives as long as this transport.
            let _ = changes.changed().await;
        }
    }

    /// Checks the address that a peer offers, and never returns. `seen` is the other end of the connection with it.
    pub(super) async fn call_back<T>(&self, other: &TrustedPeer, seen: SocketAddr) -> T {
        let (node, status) = (other.peer.node, other.greeting.address);
        let offered = other.peer.address.parse::<SocketAddr>().ok();
        let awaits_call = AtomicBool::new(status == AddressStatus::Offered);
        let confirm = async {
            let Some(offered) = offered.filter(|_| awaits_call.load(Relaxed)) else { return };
            while !self.probe(offered, node, CallPurpose::Probe(offered)).await {
                sleep(self.times.silence).await;
            }
            awaits_call.store(false, Relaxed);
        };
        let correct = async {
            // A caller's port says nothing, and neither does the loopback address of a sidecar.
            let found = match other.is_caller {
                true => offered.map(|at| (seen.ip(), at.port()).into()).filter(|_| !seen.ip().is_loopback()),
                false => (!seen.ip().is_loopback() || offered.is_none_or(|at| at.ip().is_loopback()))
                    .then_some(seen),
            };
            if let Some(found) = found.filter(|found| Some(*found) != offered) {
                while self.correct(node, offered, found).await || awaits_call.load(Relaxed) {
                    sleep(self.times.ping).await;
                }
            }
        };
        if status != AddressStatus::Set && node != self.me().node {
            tokio::join!(confirm, correct);
        }
        std::future::pending().await
    }

    /// Tells a node that it is not at the offered address, if it answers at `found` both before and after that has shown. A node that
    /// was merely away for a moment thus keeps its address. Returns true if it was told.
    async fn correct(&self, node: u64, offered: Option<SocketAddr>, found: SocketAddr) -> bool {
        let began = Instant::now();
        if !self.probe(found, node, CallPurpose::Probe(found)).await {
            return false;
        }
        let limit = began.elapsed().max(ATTEMPT);
        for at in offered.into_iter().cycle().take(ATTEMPTS) {
            let is_open = matches!(timeout(limit, TcpStream::connect(at)).await, Ok(Ok(_)));
            if is_open && self.probe(at, node, CallPurpose::Probe(at)).await {
                return false;
            }
        }
        self.probe(found, node, CallPurpose::Correction { found, missed: offered }).await
    }

    /// True if this node completes a handshake at the address.
    async fn probe(&self, at: SocketAddr, node: u64, purpose: CallPurpose) -> bool {
        let accepted = Mutex::new(None);
        matches!(
            timeout(self.times.handshake, self.greet((at, Some(node)), purpose, &accepted)).await,
            Ok(Ok(_))
        )
    }
}
