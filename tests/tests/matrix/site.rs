//! The servers of one event. They are brought back to the same state before each round.

use super::event::Event;
use super::hook::can_hold_calls;
use super::hook::within;
use redoubt_tests::client::REPLY_TIMEOUT;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::PORT;
use redoubt_tests::wait::{until, until_some};
use std::collections::BTreeSet;

/// The arrangement of the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topology {
    /// A primary and a replica by REPLICAOF.
    Pair,
    /// Three nodes with `ha-enabled`.
    Deployment,
    /// Two shards with one replica each.
    Cluster,
}

const OPTIONS: &[(&str, &str)] = &[
    ("enable-debug-command", "yes"),
    // A held call may block its worker. With more workers than connections, no other connection is on that one.
    ("io-threads", "32"),
    ("hz", "30"),
    ("maxmemory-policy", "volatile-random"),
    ("repl-diskless-sync-delay", "0"),
    // A ping would move the offset, and a comparison of the copies sends pings too.
    ("ha-verify-interval", "0"),
    ("repl-ping-replica-period", "3600"),
    ("repl-timeout", "7200"),
    ("ha-sentinel-port", "0"),
    ("ha-route", "forward"),
];

/// Returns the hash slot of a tag: CRC-16/XMODEM, as in Redis Cluster.
pub(super) fn slot_of(tag: &str) -> i64 {
    let step = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    i64::from(tag.bytes().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(byte) << 8), step)) % 16384)
}

/// Returns hash tags of which no two are in the same one of the 64 partitions.
pub(super) fn tags() -> impl Iterator<Item = String> {
    let mut partitions = BTreeSet::new();
    (0..1000).map(|number| format!("t{number}")).filter(move |tag| partitions.insert(slot_of(tag) / 256))
}

/// Returns the slot of a call that has its round to itself.
pub(super) fn first_slot() -> i64 {
    slot_of(&tags().next().unwrap())
}

/// Running servers.
pub(super) struct Site {
    pub(super) topology: Topology,
    pub(super) servers: TestDeployment,
}

impl Site {
    pub(super) fn start(topology: Topology, event: Event) -> Site {
        let with = |more: &[(&'static str, &'static str)]| [OPTIONS, more].concat();
        let servers = match topology {
            Topology::Pair => {
                let options =
                    with(&[("ha-enabled", "no"), ("ha-peers", ""), ("shutdown-on-sigterm", "save")]);
                let mut pair = TestDeployment::new(2, &options);
                for node in &mut pair.nodes {
                    // FAILOVER connects to this address. The replica's link comes from another.
                    node.set("replica-announce-ip", &node.ip.to_string());
                    node.start();
                }
                pair.nodes.iter().for_each(wait_loaded);
                pair
            }
            // Each round waits for the lease to end.
            Topology::Deployment if event.ends_lease() => {
                TestDeployment::start(3, &with(&[("ha-node-timeout", "1000")]))
            }
            Topology::Deployment => TestDeployment::start(3, OPTIONS),
            Topology::Cluster => TestDeployment::start_cluster(2, 1, OPTIONS),
        };
        Site { topology, servers }
    }

    pub(super) fn nodes(&self) -> &[TestNode] {
        &self.servers.nodes
    }

    /// True if the server is a build that can hold calls.
    pub(super) fn has_hook(&self) -> bool {
        can_hold_calls(&self.nodes()[0])
    }

    /// Waits until there is a primary whose replicas follow it, and returns it. In a cluster it has `first_slot`.
    pub(super) fn primary(&self) -> usize {
        match self.topology {
            Topology::Deployment => self.servers.wait_ready(),
            Topology::Cluster => self.servers.primary_of(first_slot()),
            Topology::Pair => {
                let primary = until_some("one is the primary", || self.servers.leader());
                let replica = &self.nodes()[1 - primary];
                let is_up = || replica.field("replication", "master_link_status") == "up";
                if !is_up() {
                    // By itself it would try again only in a second.
                    let follow = format!("REPLICAOF {} {PORT}", self.nodes()[primary].ip);
                    replica.client().run_all(&["REPLICAOF NO ONE", &follow]);
                    until("the replica has its link", is_up);
                }
                primary
            }
        }
    }

    /// Returns the replicas of the current primary.
    pub(super) fn replicas(&self, primary: usize) -> Vec<&TestNode> {
        match self.topology {
            Topology::Cluster => vec![&self.nodes()[self.servers.replica_of(first_slot())]],
            _ => self.nodes().iter().filter(|node| node.ip != self.nodes()[primary].ip).collect(),
        }
    }

    /// Returns the primaries of all shards.
    pub(super) fn primaries(&self, primary: usize) -> BTreeSet<usize> {
        if self.topology == Topology::Cluster { self.servers.leaders() } else { BTreeSet::from([primary]) }
    }

    /// Removes all data, and returns the primary, which is ready to hold calls.
    pub(super) fn reset(&self) -> usize {
        let primary = self.primary();
        for each in self.primaries(primary) {
            self.nodes()[each].client().run("FLUSHALL");
        }
        let node = &self.nodes()[primary];
        node.client().call(&["DEBUG", "HOLD-CALLS", node.dir.to_str().unwrap()]);
        until("the last round's clients are gone", || !has_waiter(node));
        primary
    }

    /// Waits until the replica of a pair has what was prepared. In a deployment the replies have waited for that.
    pub(super) fn wait_copied(&self, primary: usize) {
        assert!(
            self.topology != Topology::Pair || self.agree(primary),
            "the replica lacks the prepared keys"
        );
    }

    /// Waits until the replicas have the same data as the primary. Returns false if they never do.
    pub(super) fn agree(&self, primary: usize) -> bool {
        // Keys that have expired count too, until they are removed.
        let data = |node: &TestNode| {
            let keys = node.field("keyspace", "db0").split(',').next().map(str::to_owned);
            (keys, node.ask("DEBUG DIGEST"))
        };
        let (leader, replicas) = (&self.nodes()[primary], self.replicas(primary));
        within(REPLY_TIMEOUT, || {
            let wanted = data(leader);
            replicas.iter().all(|replica| data(replica) == wanted)
        })
    }
}

/// True if a call is blocked on this node. CLIENT LIST would show a replica's client as soon as its call is on the way.
pub(super) fn has_waiter(node: &TestNode) -> bool {
    node.field("clients", "blocked_clients") != "0"
}

/// Waits until a node that was started has read its files.
pub(super) fn wait_loaded(node: &TestNode) {
    until("the node has loaded its data", || node.field("persistence", "loading") == "0");
}
