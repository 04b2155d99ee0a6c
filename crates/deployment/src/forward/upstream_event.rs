//! Events that a connection to the primary reports to its client's task.

/// An event on the connection to the primary.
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
