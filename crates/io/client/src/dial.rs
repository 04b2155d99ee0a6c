//! Connections to the client port of another server. Those to a node do not wait for DNS: its name is looked up in the
//! background, and the IP address at which the control plane reaches it comes first.

use redoubt_consensus::PeerAddresses;
use redoubt_locks::Mutex;
use redoubt_os::socket::{Socket, connect_from};
use redoubt_os::tls::Tls;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// Time for each known address of a node, and for one that another follows when a client waits.
const KNOWN_IP_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_IP_TIMEOUT: Duration = Duration::from_millis(250);

/// Connects to the first of these addresses that answers within `timeout`, from the address `source` unless that is empty.
pub(crate) fn connect_to_first(
    addresses: impl IntoIterator<Item = SocketAddr>,
    source: &str,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in addresses {
        match connect_from(source, address, timeout) {
            Ok(stream) => {
                redoubt_os::socket::tune(&stream, None);
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// A server's certificates, and the IP addresses behind the names of the other nodes.
pub struct Dialer {
    pub(super) tls: Arc<Tls>,
    pub(super) addresses: Mutex<Arc<PeerAddresses>>,
    /// By the address that a node announces to clients, its host among the nodes.
    pub(super) internal_hosts: Mutex<HashMap<(String, u16), String>>,
}

impl Dialer {
    /// Sets the source of the other nodes' IP addresses.
    pub fn use_addresses(&self, addresses: Arc<PeerAddresses>) {
        *self.addresses.lock() = addresses;
    }

    /// Sets the hosts that are tried before the addresses which nodes announce to clients.
    pub fn use_internal_hosts(&self, hosts: HashMap<(String, u16), String>) {
        *self.internal_hosts.lock() = hosts;
    }

    /// Returns the known addresses of a node, internal ones first, and has its names looked up again for the next time. Empty for other hosts.
    fn known_addresses(&self, host: &str, port: u16) -> Vec<SocketAddr> {
        let internal = self.internal_hosts.lock().get(&(host.to_owned(), port)).cloned();
        if internal.is_none() && host.parse::<IpAddr>().is_ok() {
            return Vec::new();
        }
        let (addresses, mut known) = (Arc::clone(&self.addresses.lock()), Vec::new());
        for host in internal.as_deref().into_iter().chain([host]) {
            let (reached, answer) = (addresses.ip_of(host), addresses.lookups().answer(host));
            if reached.is_none() && answer.is_known() {
                addresses.lookups().refresh(host);
            }
            for address in reached.into_iter().chain(answer.ips).map(|ip| (ip, port).into()) {
                if !known.contains(&address) {
                    known.push(address);
                }
            }
        }
        known
    }

    /// Connects to another server, from the address `source` unless that is empty. `timeout` is for each of its addresses.
    ///
    /// # Errors
    /// Returns the error of the last address.
    pub fn dial(&self, (host, port): (&str, u16), source: &str, timeout: Duration) -> io::Result<TcpStream> {
        match self.known_addresses(host, port) {
            known if known.is_empty() => connect_to_first((host, port).to_socket_addrs()?, source, timeout),
            known => connect_to_first(known, source, KNOWN_IP_TIMEOUT),
        }
    }

    /// Connects to another node of the deployment, with TLS if the nodes use it.
    ///
    /// # Errors
    /// When it cannot be reached.
    pub async fn dial_node(&self, host: &str, port: u16) -> io::Result<Socket> {
        let ips: Vec<String> =
            self.known_addresses(host, port).iter().map(|at| at.ip().to_string()).collect();
        let (last, others) = ips.split_last().map_or((host, &[][..]), |(last, others)| (last, others));
        for ip in others {
            let connecting = Socket::connect(ip, port, self.tls.to_nodes());
            if let Ok(Ok(socket)) = tokio::time::timeout(FIRST_IP_TIMEOUT, connecting).await {
                return Ok(socket);
            }
        }
        let connecting = Socket::connect(last, port, self.tls.to_nodes());
        let Some(first) = others.first() else { return connecting.await };
        // The first address may only have been slow, and the last may lead nowhere.
        let again = Socket::connect(first, port, self.tls.to_nodes());
        tokio::pin!(connecting, again);
        tokio::select! {
            outcome = &mut connecting => if outcome.is_ok() { outcome } else { again.await },
            outcome = &mut again => if outcome.is_ok() { outcome } else { connecting.await },
        }
    }
}
