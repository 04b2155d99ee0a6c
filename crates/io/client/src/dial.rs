//! Connections to the client port of another server. Those to a node do not wait for DNS: its name is looked up in the
//! background, and the IP address at which the control plane reaches it comes first.

use redoubt_consensus::PeerAddresses;
use redoubt_locks::Mutex;
use redoubt_os::socket::{Socket, connect_from};
use redoubt_os::tls::Tls;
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
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// A server's certificates, and the IP addresses behind the names of the other nodes.
pub struct Dialer {
    pub(super) tls: Arc<Tls>,
    pub(super) addresses: Mutex<Arc<PeerAddresses>>,
}

impl Dialer {
    /// Sets the source of the other nodes' IP addresses.
    pub fn use_addresses(&self, addresses: Arc<PeerAddresses>) {
        *self.addresses.lock() = addresses;
    }

    /// Returns the known addresses of a node's host name, and has that looked up again for the next time. Empty for other hosts.
    fn known_addresses(&self, host: &str, port: u16) -> Vec<SocketAddr> {
        let addresses = Arc::clone(&self.addresses.lock());
        let (reached, answer) = (addresses.ip_of(host), addresses.lookups().answer(host));
        if host.parse::<IpAddr>().is_ok() {
            return Vec::new();
        }
        if reached.is_none() && answer.is_known() {
            addresses.lookups().refresh(host);
        }
        let others = answer.ips.into_iter().filter(|ip| Some(*ip) != reached);
        reached.into_iter().chain(others).map(|ip| (ip, port).into()).collect()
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
        Socket::connect(last, port, self.tls.to_nodes()).await
    }
}
