//! Finds and reaches the other nodes.
//!
//! - `peers` has the Raft group and the notes in its file, and `seeking` with `node_ports` resolves `ha-peers`.
//! - `own_address` makes the addresses that this node announces, and `address` those by which it dials others.
//! - `shape` names the settings that must be equal on all nodes, and `encryption` gives the links their TLS.
//! - `port_probes` checks the client ports of other members.

pub(crate) mod address;
pub(crate) mod encryption;
pub(crate) mod leader;
pub(crate) mod node_ports;
pub(crate) mod own_address;
pub(crate) mod peers;
pub(crate) mod port_probes;
pub(crate) mod seeking;
pub(crate) mod shape;
