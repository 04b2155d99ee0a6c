//! What a server says of its role to those who ask: INFO, ROLE and HELLO. Proxies send writes where they are told `master`.

/// A role, as it is told.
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
