//! The sockets between two nodes. A link is one socket that carries the sessions of all forwarded clients of one worker thread
//! (docs/decisions/0012-links.md).
//!
//! - `sockets` dials and serves links, and `frames` has their format and the flow control of each session.
//! - `session_state` copies a client's database, user and protocol to its session on the other node.
//! - `served` is the other node's list of the sessions that it serves.

pub(crate) mod frames;
pub(crate) mod served;
pub(crate) mod session_state;
pub(crate) mod sockets;
