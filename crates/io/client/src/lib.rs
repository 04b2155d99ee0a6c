//! The one client for the client port of other servers. Forwarding and replication take an open connection from here, and read it
//! themselves.
//!
//! - [`Client`]: a blocking connection to any server. [`remote`] finds one by a URL, through Sentinels too.
//! - [`PeerClient`]: a server's way to the other nodes of its deployment, for threads and for tasks.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod blocking;
mod dial;
mod error;
mod followed;
mod node_login;
mod peers;
pub mod remote;

pub use blocking::{Client, write_renamed};
pub use dial::Dialer;
pub use error::PeerError;
pub use followed::{FollowedNodes, SOURCE_TIMEOUT, SourceNode};
pub use node_login::{NodeCredentials, NodeLogin};
pub use peers::{Endpoint, PeerClient, TIMEOUT, read_replies};
