//! The role that INFO, ROLE and HELLO report. Proxies send writes to the server that reports `master`.

/// The role that a server reports to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportedRole {
    /// A primary that takes writes.
    Primary,
    /// A replica, with a link to its primary.
    Replica,
    /// One of a deployment that neither serves nor follows. Where the primary is, as far as it knows.
    Lonely {
        /// Name or address; `?` if nobody is known.
        host: String,
        /// The port.
        port: u16,
    },
}
