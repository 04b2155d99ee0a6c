//! What a connection to the primary tells its client's task.

/// What happened to the connection to the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpstreamEvent {
    /// It is there.
    Connected,
    /// Bytes were read.
    Read,
    /// Bytes were written.
    Wrote,
    /// It is gone, or could not be made.
    Lost,
    /// It could not be made, because the node does not accept how the client logs in.
    Refused,
}
