//! Free ports and loopback addresses, for tests that run side by side in many processes.
//!
//! A TCP port is reserved by binding the UDP port of the same number. The reservation holds while a test's server is down for a
//! restart, and ends with the test's process.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};

/// The standard port of clients.
pub const PORT: u16 = 6379;
/// The standard port of the Sentinel API.
pub const SENTINEL_PORT: u16 = 26379;
/// Nodes of a deployment listen for each other this much above their client port.
const NODE_PORT_OFFSET: u16 = 10_000;
/// Client ports come from here.
const CLIENT_PORTS: std::ops::Range<u16> = 11_100..16_000;
/// Linux gives the ports from this one on to outgoing connections.
const FIRST_EPHEMERAL: u16 = 32_768;
/// Reservations that a process keeps. Each is a file descriptor, and `cargo test` runs hundreds of tests in one process.
const RESERVATIONS_MAX: usize = 400;

/// Reserves a free port of 127.0.0.1, together with the one on which a node listens for other nodes.
pub fn free_port() -> u16 {
    free_ports(&[0, NODE_PORT_OFFSET])
}

/// Reserves the ports of 127.0.0.1 at these offsets from one port, and returns that port.
pub fn free_ports(offsets: &[u16]) -> u16 {
    let end = offsets.iter().map(|offset| FIRST_EPHEMERAL - offset).fold(CLIENT_PORTS.end, u16::min);
    loop {
        let port = fastrand::u16(CLIENT_PORTS.start..end);
        if reserve(offsets.iter().map(|offset| (Ipv4Addr::LOCALHOST, port + offset))) {
            return port;
        }
    }
}

/// Reserves the ports of `redoubt-server demo`, and returns the first.
pub fn demo_port() -> u16 {
    let offsets: Vec<u16> =
        (0..3).flat_map(|node| [0, 2121, 10_000, 20_000].map(|more| node + more)).collect();
    free_ports(&offsets)
}

/// Reserves `count` loopback addresses in a row, each with the standard ports of a node.
pub fn free_addresses(count: u8) -> Vec<Ipv4Addr> {
    loop {
        let (a, b) = (fastrand::u8(10..250), fastrand::u8(1..250));
        let ips: Vec<Ipv4Addr> = (1..=count).map(|number| Ipv4Addr::new(127, a, b, number)).collect();
        let ports = [PORT, PORT + NODE_PORT_OFFSET, SENTINEL_PORT];
        if reserve(ips.iter().flat_map(|ip| ports.map(|port| (*ip, port)))) {
            return ips;
        }
    }
}

/// Reserves all of these addresses, or none.
fn reserve(addresses: impl Iterator<Item = (Ipv4Addr, u16)>) -> bool {
    static RESERVED: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());
    let take = |address| UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok());
    let Some(sockets) = addresses.map(take).collect::<Option<Vec<_>>>() else { return false };
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    reserved.extend(sockets);
    let excess = reserved.len().saturating_sub(RESERVATIONS_MAX);
    reserved.drain(..excess);
    true
}
