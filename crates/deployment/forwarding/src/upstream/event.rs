//! Events that a connection to the primary reports to its client's task.

/// An I/O event that a forwarding connection to the primary reports to its client's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpstreamEvent {
    /// The connection is established.
    Connected,
    /// Bytes were read.
    Read,
    /// Bytes were written.
    Wrote,
    /// The connection was lost, or could not be made.
    Lost,
    /// The node rejected the client's login.
    Refused,
}
