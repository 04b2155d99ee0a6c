//! Decides when this node announces an address, and follows later changes of the machine's addresses (docs/decisions/0058-own-address.md).

use crate::driver::HaDriver;
use crate::network::own_address::{AddressFacts, COMPLAINT, NodePort, or_else};
use redoubt_config::Values;
use redoubt_consensus::OwnAddress;
use redoubt_ha::TimeSpan;
use redoubt_ha::contact::Severed;
use redoubt_ha::topology::Announcement;
use redoubt_os::listen::open_tcp_at;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time between two looks at this machine's routes.
const ROUTES_EVERY: Duration = Duration::from_secs(1);
/// Time that members which have not reached a node's new address get to correct it.
const CORRECTIONS_WITHIN: TimeSpan = TimeSpan::millis(1000);
/// Time after which a node logs again what it waits for.
const COMPLAINT_AGAIN: Duration = Duration::from_secs(30);

impl HaDriver {
    fn is_only_node(&self) -> bool {
        let standing = self.node.standing();
        standing.learners.is_empty() && standing.voters.iter().eq([&self.node.me().node])
    }

    /// Returns the address with which this node introduces itself to others; empty while it has none.
    pub(crate) fn offered_address(&self) -> String {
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
    pub(crate) fn follow_address(&mut self) {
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
            has_wrong_mode: crate::network::shape::has_wrong_mode(&values, self.node.topology()),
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
    pub(crate) fn missing_address(&self) -> Option<String> {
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
    pub(crate) async fn follow_network(&mut self) {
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
