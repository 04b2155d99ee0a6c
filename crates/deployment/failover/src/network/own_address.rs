//! The addresses that this node announces: those that its settings name, or else the one at which another node has reached it
//! (docs/decisions/0058-own-address.md).

use crate::network::peers::RAFT_PORT_OFFSET;
use redoubt_config::{Values, host_and_port, join_host_port};
use redoubt_consensus::OwnAddress;
use redoubt_ha::Time;
use redoubt_ha::topology::Announcement;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time after which a node logs that nobody has reached it.
pub(crate) const COMPLAINT: Duration = Duration::from_secs(5);

/// The port for nodes, and the address that the settings have named for it at the start.
#[derive(Clone, Debug)]
pub(crate) struct NodePort {
    pub(crate) port: u16,
    pub(crate) set_address: Option<String>,
}

impl NodePort {
    pub(crate) fn new(values: &Values, port: u16) -> NodePort {
        let cluster = &values.ha.cluster;
        let set_address = match values.ha.announce_peers.as_str() {
            "" if cluster.enabled && !cluster.announce_ip.is_empty() => {
                Some(join_host_port(&cluster.announce_ip, or_else(cluster.announce_bus_port, port)))
            }
            "" => None,
            text => Some(with_port(text, port)),
        };
        NodePort { port, set_address }
    }

    /// Builds the announcement of a node that was reached at `found`. Without that, a host that no setting names is empty.
    pub(crate) fn announcement(
        &self,
        values: &Values,
        client_port: u16,
        found: Option<SocketAddr>,
    ) -> Announcement {
        let host = found.map(|at| at.ip().to_string()).unwrap_or_default();
        let port = found.map_or(self.port, |at| at.port());
        // The others have derived a translated port from the client port in their `ha-peers`.
        let client_port =
            port.checked_sub(RAFT_PORT_OFFSET).filter(|_| port != self.port).unwrap_or(client_port);
        let (replication, cluster) = (&values.replication, &values.ha.cluster);
        let (ip, announced, bus) = match cluster.enabled {
            true => (&cluster.announce_ip, cluster.announce_port, cluster.announce_bus_port),
            false => (&replication.replica_announce_ip, replication.replica_announce_port, 0),
        };
        Announcement {
            clients: match values.ha.announce_clients.as_str() {
                "" => join_host_port(if ip.is_empty() { &host } else { ip }, or_else(announced, client_port)),
                text => with_port(text, client_port),
            },
            peers: self.set_address.clone().unwrap_or_else(|| join_host_port(&host, or_else(bus, port))),
            zone: values.ha.zone.clone(),
            priority: if values.ha.is_witness { 0 } else { replication.replica_priority },
            witness: values.ha.is_witness,
        }
    }
}

/// Adds the port to a host that has none.
fn with_port(address: &str, port: u16) -> String {
    match host_and_port(address) {
        Some(_) => address.to_owned(),
        None => join_host_port(address.trim_matches(['[', ']']), port),
    }
}

pub(crate) fn or_else(set: u16, port: u16) -> u16 {
    if set == 0 { port } else { set }
}

/// The inputs from which the announced addresses follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AddressFacts {
    pub(crate) own: OwnAddress,
    /// The last address that may be announced.
    pub(crate) found: Option<SocketAddr>,
    pub(crate) client_port: u16,
    pub(crate) has_wrong_mode: bool,
}

/// The driver's state about this node's addresses.
pub(crate) struct AddressFollower {
    pub(crate) node_port: NodePort,
    /// The facts and settings that the state machine was last told of.
    pub(crate) facts: AddressFacts,
    pub(crate) settings: Option<Arc<Values>>,
    /// The time at which `facts.own` has last changed.
    pub(crate) changed_at: Time,
    /// The addresses for clients and for nodes that were last logged.
    pub(crate) logged: Option<(String, String)>,
    pub(crate) routes_due_at: Instant,
    pub(crate) complains_at: Instant,
}

impl AddressFollower {
    pub(crate) fn new(node_port: NodePort) -> AddressFollower {
        AddressFollower {
            node_port,
            facts: AddressFacts::default(),
            settings: None,
            changed_at: redoubt_consensus::now(),
            logged: None,
            routes_due_at: Instant::now(),
            complains_at: Instant::now() + COMPLAINT,
        }
    }

    /// Has the routes looked at again soon, because the peers have other addresses.
    pub(crate) fn expect_other_peers(&mut self) {
        self.routes_due_at = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;

    fn announced(settings: &[(&str, &str)], found: &str) -> [String; 2] {
        let config =
            settings.iter().fold(Config::new(), |config, (name, value)| config.with(name, value).unwrap());
        let values = config.values();
        let said = NodePort::new(&values, 17001).announcement(&values, 7001, found.parse().ok());
        [said.clients, said.peers]
    }

    #[test]
    fn settings_count_more_than_the_address_that_was_reached() {
        assert_eq!(announced(&[], ""), [":7001", ":17001"]);
        assert_eq!(announced(&[], "[fd00::1]:17001"), ["[fd00::1]:7001", "[fd00::1]:17001"]);
        assert_eq!(announced(&[], "192.0.2.1:18000"), ["192.0.2.1:8000", "192.0.2.1:18000"]);
        let named = [("replica-announce-ip", "redis-0.example"), ("ha-announce-peers", "10.0.0.1:9000")];
        assert_eq!(announced(&named, ""), ["redis-0.example:7001", "10.0.0.1:9000"]);
        assert_eq!(announced(&named[1..], "10.0.0.2:17001"), ["10.0.0.2:7001", "10.0.0.1:9000"]);
        let hosts = [("ha-announce-clients", "[fd00::1]"), ("ha-announce-peers", "a.example")];
        assert_eq!(announced(&hosts, ""), ["[fd00::1]:7001", "a.example:17001"]);
        let of_cluster = [
            ("cluster-enabled", "yes"),
            ("cluster-announce-ip", "10.0.0.1"),
            ("cluster-announce-bus-port", "9001"),
        ];
        assert_eq!(announced(&of_cluster, "127.0.0.1:17001"), ["10.0.0.1:7001", "10.0.0.1:9001"]);
    }
}
