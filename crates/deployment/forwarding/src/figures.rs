//! Statistics of forwarding.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// Counters of the clients and commands that are forwarded to the primary.
#[derive(Debug, Default)]
pub struct Figures {
    /// Clients of this node that are being forwarded.
    pub clients: AtomicUsize,
    /// Times a client began to be forwarded.
    pub total: AtomicU64,
    /// Requests forwarded to the primary.
    pub commands: AtomicU64,
    /// Requests answered with an error because nobody knows their outcome.
    pub unknown: AtomicU64,
    /// Requests that were under way in a lost session, and whose outcome a primary has told.
    pub resolved: AtomicU64,
    /// Requests that had to wait for a primary.
    pub waits: AtomicU64,
    /// Requests that waited in vain, or could not be forwarded at all.
    pub failed: AtomicU64,
    /// Times a node said that it is not the primary, and requests went to another.
    pub rerouted: AtomicU64,
    /// Sessions here in which other nodes forward their clients.
    pub serves: AtomicUsize,
    /// Has one more reference for each socket that carries such sessions.
    pub sockets: Arc<()>,
}
