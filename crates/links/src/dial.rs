//! Connections to the client port of another server. A node is tried first at the IP address that the control plane knows for its
//! name, because DNS may still answer with its former one.

use crate::Replicated;
use redoubt_consensus::PeerAddresses;
use redoubt_system::socket::{Socket, connect_from};
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// Time after which the name is looked up after all.
const KNOWN_IP_TIMEOUT: Duration = Duration::from_millis(250);

impl Replicated {
    /// Sets the source of the other nodes' IP addresses.
    pub fn use_addresses(&self, addresses: Arc<PeerAddresses>) {
        *self.replication.deployment.addresses.lock() = addresses;
    }

    fn known_address(&self, host: &str, port: u16) -> Option<SocketAddr> {
        self.replication.deployment.addresses.lock().ip_of(host).map(|ip| (ip, port).into())
    }

    /// Connects to another server, from the address `source` unless that is empty. `timeout` is for each of its addresses.
    ///
    /// # Errors
    /// Returns the error of the last address.
    pub fn dial(&self, (host, port): (&str, u16), source: &str, timeout: Duration) -> io::Result<TcpStream> {
        let known = self.known_address(host, port);
        if let Some(Ok(stream)) = known.map(|address| connect_from(source, address, KNOWN_IP_TIMEOUT)) {
            return Ok(stream);
        }
        let mut failed = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in (host, port).to_socket_addrs()? {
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
        if let Some(address) = self.known_address(host, port) {
            let ip = address.ip().to_string();
            let connecting = Socket::connect(&ip, port, self.tls.to_nodes());
            if let Ok(Ok(socket)) = tokio::time::timeout(KNOWN_IP_TIMEOUT, connecting).await {
                return Ok(socket);
            }
        }
        Socket::connect(host, port, self.tls.to_nodes()).await
    }
}
