//! The addresses that this node announces: those that its settings name, or else the one at which another node has reached it
//! (docs/decisions/0058-own-address.md).

use super::driver::HaDriver;
use super::peers::RAFT_PORT_OFFSET;
use redoubt_config::{Values, host_and_port, join_host_port};
use redoubt_consensus::OwnAddress;
use redoubt_ha::contact::Severed;
use redoubt_ha::topology::Announcement;
use redoubt_ha::{Time, TimeSpan};
use redoubt_os::listen::open_tcp_at;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time between two looks at this machine's routes.
const ROUTES_EVERY: Duration = Duration::from_secs(1);
/// Time that members which have not reached a node's new address get to correct it.
const CORRECTIONS_WITHIN: TimeSpan = TimeSpan::millis(1000);
/// Time after which a node logs that nobody has reached it, and the time until that is repeated.
const COMPLAINT: Duration = Duration::from_secs(5);
const COMPLAINT_AGAIN: Duration = Duration::from_secs(30);

/// The port for nodes, and the address that the settings have named for it at the start.
#[derive(Clone, Debug)]
pub(crate) struct NodePort {
    pub(super) port: u16,
    pub(super) set_address: Option<String>,
}

impl NodePort {
    pub(super) fn new(values: &Values, port: u16) -> NodePort {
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
    pub(super) fn announcement(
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

fn or_else(set: u16, port: u16) -> u16 {
    if set == 0 { port } else { set }
}

/// The inputs from which the announced addresses follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct AddressFacts {
    own: OwnAddress,
    /// The last address that may be announced.
    found: Option<SocketAddr>,
    client_port: u16,
    has_wrong_mode: bool,
}

/// The driver's state about this node's addresses.
pub(super) struct AddressFollower {
    node_port: NodePort,
    /// The facts and settings that the state machine was last told of.
    facts: AddressFacts,
    settings: Option<Arc<Values>>,
    /// The time at which `facts.own` has last changed.
    changed_at: Time,
    /// The addresses for clients and for nodes that were last logged.
    logged: Option<(String, String)>,
    routes_due_at: Instant,
    complains_at: Instant,
}

impl AddressFollower {
    pub(super) fn new(node_port: NodePort) -> AddressFollower {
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
    pub(super) fn expect_other_peers(&mut self) {
        self.routes_due_at = Instant::now();
    }
}

impl HaDriver {
    fn is_only_node(&self) -> bool {
        let standing = self.node.standing();
        standing.learners.is_empty() && standing.voters.iter().eq([&self.node.me().node])
    }

    /// Returns the address with which this node introduces itself to others; empty while it has none.
    pub(super) fn offered_address(&self) -> String {
        let found = || self.group.own_address().offered.map(|at| at.to_string());
        self.address.node_port.set_address.clone().or_else(found).unwrap_or_default()
    }

    /// True once all other members have sent a heartbeat to this node's present address, or have had the time to correct it.
    fn is_checked_by_members(&self) -> bool {
        let (me, members, since) =
            (self.node.me().node, &self.node.topology().members, self.address.changed_at);
        let has_called = |node| self.node.heard().get(node).is_some_and(|heard| heard.at > since);
        !members.contains_key(&me)
            || redoubt_consensus::now().since(since) > self.timing.with_slack(CORRECTIONS_WITHIN)
            || members.keys().all(|node| *node == me || has_called(node))
    }

    /// Returns the address that this node may announce.
    fn found_address(&self, own: OwnAddress, values: &Values) -> Option<SocketAddr> {
        let NodePort { port, set_address } = &self.address.node_port;
        let is_only_node = self.is_only_node();
        // By the time that a node is in a deployment, all founders have checked its address.
        let is_proven = own.is_reached && !self.node.is_alone() && self.is_checked_by_members();
        let offered = own.offered.filter(|_| is_proven || set_address.is_some() || is_only_node);
        // A member goes on with the host that the others know, until they reach it at another.
        let known = || {
            let Announcement { clients, peers, .. } =
                &self.node.topology().members.get(&self.node.me().node)?.announcement;
            let at: SocketAddr = if set_address.is_some() { clients } else { peers }.parse().ok()?;
            Some(SocketAddr::new(at.ip(), *port))
        };
        // A node that knows of no other has nothing to wait for.
        let local = (is_only_node && values.ha.peers.is_empty()).then(|| (Ipv4Addr::LOCALHOST, *port).into());
        offered.or(local).or(self.address.facts.found).or_else(known)
    }

    /// Tells the state machine this node's addresses, if they may have changed.
    pub(super) fn follow_address(&mut self) {
        let (values, own) = (self.context.server.values(), self.group.own_address());
        let before = self.address.facts;
        if own != before.own {
            self.address.changed_at = redoubt_consensus::now();
        }
        let facts = AddressFacts {
            own,
            found: self.found_address(own, &values),
            // While the sockets are exchanged there is no port.
            client_port: or_else(self.context.server.port.load(Relaxed) as u16, before.client_port),
            has_wrong_mode: super::shape::has_wrong_mode(&values, self.node.topology()),
        };
        if facts == before && self.address.settings.as_ref().is_some_and(|known| Arc::ptr_eq(known, &values))
        {
            return;
        }
        if before.found.zip(facts.found).is_some_and(|(old, new)| old.ip() != new.ip()) {
            // The link to the primary may come from an address that is gone. The next tick lets it dial again.
            self.context.server.replication.follow_contact(Severed::All);
        }
        if facts.has_wrong_mode && !before.has_wrong_mode {
            tracing::error!(
                "This node stays out: its deployment is a cluster, and 'cluster-enabled' is no here"
            );
        }
        let Announcement { clients, peers, .. } =
            self.address.node_port.announcement(&values, facts.client_port, facts.found);
        let has_hosts = facts.found.is_some() || !(clients.starts_with(':') || peers.starts_with(':'));
        let announced = (has_hosts && !facts.has_wrong_mode).then_some((clients, peers));
        self.node.set_addresses(
            &self.offered_address(),
            announced.as_ref().map(|(clients, peers)| (&**clients, &**peers)),
        );
        if let Some((clients, peers)) = announced.as_ref().filter(|_| announced != self.address.logged) {
            let id = self.node.me().node.0;
            tracing::info!(
                "Clients reach this node at {clients}, other nodes at {peers}. Its id is {id:016x}"
            );
        }
        (self.address.facts, self.address.settings, self.address.logged) = (facts, Some(values), announced);
        self.shown.may_differ();
    }

    /// Returns the reason why this node has no proven address, if it has none.
    pub(super) fn missing_address(&self) -> Option<String> {
        let is_set = self.address.node_port.set_address.is_some();
        let own = self.address.facts.own;
        if own.is_reached || (self.address.logged.is_some() && (is_set || self.is_only_node())) {
            return None;
        }
        Some(match own.offered {
            None => "it has no route to any other node yet. Check the network, and the names in ha-peers"
                .to_owned(),
            Some(at) => format!(
                "no other node has reached it at {at} yet. Start the others, or check 'bind', the firewall and ha-announce-peers"
            ),
        })
    }

    /// Follows this machine's routes and the addresses of `bind`, and logs what a node without a proven address waits for.
    pub(super) async fn follow_network(&mut self) {
        let now = Instant::now();
        if now < self.address.routes_due_at {
            return;
        }
        self.address.routes_due_at = now + ROUTES_EVERY;
        let bound = self.context.bound.lock().take();
        if let Some(ips) = bound {
            self.listen_at(ips).await;
        }
        self.group.expect_peers(&self.search.addresses());
        match self.missing_address() {
            None => self.address.complains_at = now + COMPLAINT,
            Some(why) if now >= self.address.complains_at => {
                self.address.complains_at = now + COMPLAINT_AGAIN;
                tracing::warn!("This node waits for its address: {why}");
            }
            Some(_) => {}
        }
    }

    async fn listen_at(&mut self, ips: Vec<IpAddr>) {
        let (port, backlog) = (self.address.node_port.port, self.context.server.values().tcp_backlog);
        if let Err(error) = self.group.listen_anew(|| open_tcp_at(&ips, port, backlog)).await {
            tracing::error!(
                "This node does not listen on the new addresses of 'bind': {error}. The port is that of 'ha-port'"
            );
            self.context.bound.lock().get_or_insert(ips);
        }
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
