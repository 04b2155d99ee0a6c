//! The ids and hosts by which clients know the nodes.

use redoubt_config::EndpointType;
use redoubt_ha::NodeId;
use redoubt_ha::topology::Topology;
use std::net::IpAddr;

/// The id that a node has as a Sentinel and as an instance: 40 hex digits, the first 16 as in the log.
pub fn run_id(node: NodeId) -> String {
    let mixed = |salt: u64| {
        // SplitMix64's finalizer: the same node has the same digits for ever.
        let mut word = node.0.wrapping_add(salt.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        word = (word ^ (word >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        word ^ (word >> 31)
    };
    format!("{:016x}{:016x}{:08x}", node.0, mixed(1), mixed(2) >> 32)
}

/// Returns the announced hostname of a node.
pub fn name_of(topology: &Topology, node: NodeId) -> Option<&str> {
    topology.hostnames.get(&node).map(String::as_str)
}

/// Returns the IP address or hostname to report to clients, as `cluster-preferred-endpoint-type` selects, or "?" if
/// a hostname is wanted and none is known. Returns `None` for an unknown endpoint: clients keep the host they use.
pub fn told_host<'h>(host: &'h str, name: Option<&'h str>, kind: EndpointType) -> Option<&'h str> {
    match kind {
        EndpointType::Ip => Some(host),
        EndpointType::Hostname if name.is_some() => name,
        EndpointType::Hostname if host.parse::<IpAddr>().is_ok() => Some("?"),
        EndpointType::Hostname => Some(host),
        EndpointType::Unknown => None,
    }
}
