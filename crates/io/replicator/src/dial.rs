//! Connections to the client port of another server. Those to a node do not wait for DNS: its name is looked up in the
//! background, and the IP address at which the control plane reaches it comes first.

use crate::Replicated;
use redoubt_consensus::PeerAddresses;
use redoubt_os::socket::{Socket, connect_from};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// Time for each known address of a node, and for one that another follows when a client waits.
const KNOWN_IP_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_IP_TIMEOUT: Duration = Duration::from_millis(250);

impl Replicated {
    /// Sets the source of the other nodes' IP addresses.
    pub fn use_addresses(&self, addresses: Arc<PeerAddresses>) {
        *self.replication.deployment.addresses.lock() = addresses;
    }

    /// Returns the known addresses of a node's host name, and has that looked up again for the next time. Empty for other hosts.
    fn known_addresses(&self, host: &str, port: u16) -> Vec<SocketAddr> {
        let addresses = Arc::clone(&self.replication.deployment.addresses.lock());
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
        let (addresses, timeout) = match self.known_addresses(host, port) {
            known if known.is_empty() => ((host, port).to_socket_addrs()?.collect(), timeout),
            known => (known, KNOWN_IP_TIMEOUT),
        };
        let mut failed = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in addresses {
            match connect_from(source, address, timeout) {
                Ok(stream) => return Ok(stream),
                Err(error) => failed = error,
            }
        }
        Err(failed)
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
