//! The ways in which one node is lost to the others, and what clients see of a node meanwhile.

use crate::deployment::{E2eDeployment, PATIENCE, SERVICE_PORT};
use crate::network::{NetworkSite, PortGroup};
use anyhow::{Result, ensure};
use redoubt_tests::TestClient;
use std::time::Duration;

/// Longer than a failover takes.
const CALL: Duration = Duration::from_secs(3);

/// A fault of one node, which leaves the others healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeOutage {
    /// Its process dies, and its machine closes the connections.
    Kill,
    /// Its machine dies: packets vanish, and nothing is closed.
    SilentDeath,
    /// Its links to the other nodes are cut. Clients reach it.
    Partition,
    /// The connections that other nodes dial to these ports of it are cut.
    Inbound(&'static [PortGroup]),
    /// The connections that it dials to these ports of other nodes are cut.
    Outbound(&'static [PortGroup]),
}

impl NodeOutage {
    /// Draws a cut that depends on who dialled.
    pub(crate) fn choose_firewall(rng: &mut fastrand::Rng) -> NodeOutage {
        let ports = [PortGroup::BOTH, &[PortGroup::Clients], &[PortGroup::Nodes]][rng.usize(..3)];
        if rng.bool() { NodeOutage::Inbound(ports) } else { NodeOutage::Outbound(ports) }
    }
}

impl E2eDeployment {
    /// Begins an outage of a node.
    ///
    /// # Errors
    /// When links cannot be cut.
    pub fn begin_outage(&mut self, node: usize, outage: NodeOutage) -> Result<()> {
        let (network, site) = (&self.network, NetworkSite::Node(node));
        let mut others = (0..self.nodes.len()).filter(|other| *other != node);
        match outage {
            NodeOutage::Kill => {
                self.nodes[node].kill();
                Ok(())
            }
            NodeOutage::SilentDeath => network.isolate(&[site]).map(|()| self.nodes[node].kill()),
            NodeOutage::Partition => others
                .map(NetworkSite::Node)
                .try_for_each(|other| network.cut(site, other).and_then(|()| network.cut(other, site))),
            NodeOutage::Inbound(ports) => {
                others.try_for_each(|other| network.cut_dialled(other, node, ports))
            }
            NodeOutage::Outbound(ports) => {
                others.try_for_each(|other| network.cut_dialled(node, other, ports))
            }
        }
    }

    /// Ends all outages, and waits until each node is ready and takes writes. Returns the primary.
    ///
    /// # Errors
    /// When that does not happen in time.
    pub fn restore(&mut self) -> Result<usize> {
        self.network.heal()?;
        self.start_missing();
        self.until("all nodes are ready, and take writes", PATIENCE, |all| {
            (0..all.nodes.len())
                .all(|node| all.is_ready(node) && all.write_through(node).is_ok())
                .then_some(())
        })?;
        self.wait_ready()
    }

    /// Waits until a primary counts this node as down, and takes writes. Returns that primary.
    ///
    /// # Errors
    /// When that does not happen in time.
    pub fn wait_down(&mut self, node: usize) -> Result<usize> {
        let address = self.nodes[node].address().to_string();
        self.until("the node counts as down, and writes go on", PATIENCE, |all| {
            let primary = all.primary()?;
            let members = all.facts(primary)?.members();
            let is_down = members.iter().any(|member| member["address"] == address && member["down"] == "1");
            (is_down && all.write_through(primary).is_ok()).then_some(primary)
        })
    }

    /// True if the node says that a balancer may send it clients.
    pub fn is_ready(&self, node: usize) -> bool {
        self.facts(node).is_some_and(|facts| facts.get("ha_ready") == "1")
    }

    /// Connects to a node's service port.
    ///
    /// # Errors
    /// When the node does not accept that.
    pub fn service_client(&self, node: usize) -> Result<TestClient> {
        TestClient::connect_within((self.nodes[node].ip, SERVICE_PORT).into(), CALL)
    }

    /// Sends PING and a write to a node's service port, as a new client does.
    ///
    /// # Errors
    /// When one of them fails.
    pub fn write_through(&self, node: usize) -> Result<()> {
        let mut client = self.service_client(node)?;
        for call in [&["PING"][..], &["INCR", "e2e:through"]] {
            let reply = client.call_within(call, CALL)?;
            ensure!(!reply.is_error(), "{}: {reply}", call[0]);
        }
        Ok(())
    }
}
