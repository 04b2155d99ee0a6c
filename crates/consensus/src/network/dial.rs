//! Opens the connection of a link: tries the IP addresses that are known for its target, and runs the handshake.

use super::addresses::is_name;
use super::handshake::HandshakeError;
use super::lookup::NameLookup;
use super::trust::TrustedPeer;
use super::wire::{AddressReport, ReadTimeouts, WireError};
use super::{RaftTransport, Stream};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// Time for which a connection through a load balancer stays open: both ends tell their addresses meanwhile.
const BALANCED: Duration = Duration::from_millis(200);

/// An outgoing connection that has passed the handshake.
pub(super) struct DialledPeer {
    pub(super) stream: Box<dyn Stream>,
    pub(super) other: TrustedPeer,
    /// The address that was asked for, and the IP address that answered.
    pub(super) at: AddressReport,
}

impl RaftTransport {
    /// Connects to `host:port`, and to no other node than `node` if that is given.
    pub(super) async fn dial(
        &self,
        address: &str,
        node: Option<u64>,
        lookup: &mut NameLookup,
    ) -> Result<DialledPeer, HandshakeError> {
        let mut failure = None;
        for candidate in self.candidates(address, lookup).await {
            match tokio::time::timeout(self.times.connect, self.greet(candidate, node)).await {
                Ok(Ok((stream, other))) => {
                    let (address, incarnation) = (address.to_owned(), other.peer.incarnation);
                    let at = AddressReport { address, incarnation, ip: candidate.ip() };
                    self.ips.reached(at.clone());
                    lookup.reset();
                    return Ok(DialledPeer { stream, other, at });
                }
                // A refusal says more than the silence of an outdated address.
                _ if failure.as_ref().is_some_and(HandshakeError::is_refusal) => {}
                Ok(Err(error)) => failure = Some(error),
                Err(_) => failure = Some(WireError::Silent(self.times.connect).into()),
            }
        }
        if is_name(address) {
            // The link to a node that has lost its disk is refused by its successor, whose address is right.
            if !failure.as_ref().is_some_and(HandshakeError::is_refusal) {
                self.ips.failed(address);
            }
            lookup.start_if_due(address);
        }
        Err(failure.unwrap_or_else(|| WireError::from(lookup.error()).into()))
    }

    async fn candidates(&self, address: &str, lookup: &mut NameLookup) -> Vec<SocketAddr> {
        if let Ok(address) = address.parse() {
            return vec![address];
        }
        let mut known = self.ips.candidates(address);
        if known.is_empty() {
            lookup.start_if_due(address);
        }
        let limit = if known.is_empty() { self.times.connect } else { Duration::ZERO };
        known.extend(lookup.found(limit).await);
        let mut seen = std::collections::HashSet::new();
        known.retain(|candidate| seen.insert(*candidate));
        known
    }

    async fn greet(
        &self,
        address: SocketAddr,
        node: Option<u64>,
    ) -> Result<(Box<dyn Stream>, TrustedPeer), HandshakeError> {
        let broken = |error: io::Error| HandshakeError::from(WireError::from(error));
        let timeouts = ReadTimeouts { silence: self.times.connect, frame: self.times.connect };
        let mut party = self.party(timeouts).map_err(broken)?;
        loop {
            let stream = TcpStream::connect(address).await.map_err(broken)?;
            stream.set_nodelay(true).map_err(broken)?;
            let own_ip = self.own_ip(stream.local_addr().map_err(broken)?.ip());
            let mut stream = self.encryption.call(stream).map_err(broken)?;
            match party.call(&mut stream, node).await {
                Err(HandshakeError::NextCredential) => party.refused += 1,
                outcome => return Ok((stream, self.trust(outcome?, true, own_ip))),
            }
        }
    }

    /// Returns once an open connection is to be made anew: the name has moved, or a load balancer has chosen the peer, and
    /// may lead to another next time.
    pub(super) async fn outdated(&self, at: &AddressReport, other: &TrustedPeer) {
        if is_name(&at.address) {
            return self.ips.moved(at).await;
        }
        tokio::time::sleep(BALANCED).await;
        if other.ip.get().is_none_or(|ip| *ip == at.ip.to_canonical()) {
            std::future::pending::<()>().await;
        }
    }
}
