//! The subscribers and caching clients of other nodes. No forwarded call passes through here.
//!
//! - `subscribers` reports this node's counts of subscribers to the others.
//! - `listening` fetches the messages, calls and changed keys of other nodes, where no replication stream brings them.
//! - `redirects` sends invalidations to a client of another node.

pub mod listening;
pub mod redirects;
pub mod subscribers;
