//! Startup settings and startup errors of a Raft node.

use super::network::Secret;
use redoubt_ha::Timing;
use std::io;
use std::path::PathBuf;

/// Startup settings of a Raft node.
#[derive(Debug)]
pub struct Settings {
    /// The data directory.
    pub directory: PathBuf,
    /// Sockets for connections from other nodes: client port + 10000.
    pub listeners: Vec<std::net::TcpListener>,
    /// The address announced to other nodes, `host:port`. It may change with every start. If it is empty, the node
    /// finds it out with the help of the others: see [`Node::own_address`](crate::Node::own_address).
    pub address: String,
    /// The secret of the password that admits a node.
    pub secret: Secret,
    /// The durations.
    pub timing: Timing,
}

/// The reason why a Raft node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The file cannot be used; the text names it.
    #[error("{0}")]
    Storage(io::Error),
    /// A listening socket cannot be used.
    #[error("{0}")]
    Listen(io::Error),
    /// openraft does not accept what it was given.
    #[error("{0}")]
    Raft(String),
}
