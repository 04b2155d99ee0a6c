//! HAProxy as a round-robin balancer that asks each node's `/readyz`, and leaves open connections alone.

use redoubt_tests::data::TestDir;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::until;
use redoubt_tests::{http, needs};
use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

/// A running HAProxy, which is killed on drop.
pub(super) struct Balancer {
    /// The address for clients.
    pub(super) address: SocketAddr,
    statistics: SocketAddr,
    _process: ChildGuard,
}

impl Balancer {
    /// Requires HAProxy, and starts it in front of one port of the nodes.
    pub(super) fn start(nodes: &[TestNode], port: u16, http_port: u16, folder: &TestDir) -> Option<Balancer> {
        let [address, statistics] = [(); 2].map(|()| SocketAddr::from((Ipv4Addr::LOCALHOST, free_port())));
        // Without `timeout check`, a node would have to answer within the interval of the checks.
        let mut text = format!(
            "global
                maxconn 200
            defaults
                timeout connect 10s
                timeout check 10s
                timeout client 1h
                timeout server 1h
            listen statistics
                bind {statistics}
                mode http
                stats uri /
            listen nodes
                bind {address}
                balance roundrobin
                option redispatch 1
                option httpchk GET /readyz
                default-server check port {http_port} inter 100ms fall 2 rise 1\n"
        );
        for node in nodes {
            writeln!(text, "server {0} {0}:{port}", node.ip).unwrap();
        }
        let mut command = Command::new(needs::program("haproxy")?);
        command.args(["-db", "-f", &folder.file("haproxy.cfg", text)]);
        Some(Balancer { address, statistics, _process: ChildGuard::start(&mut command) })
    }

    /// Waits until the last check of each of the nodes has succeeded.
    pub(super) fn wait_until_up(&self, nodes: &[TestNode]) {
        until("the balancer uses all nodes", || {
            let (_, table) = http::get(self.statistics, "/;csv").unwrap_or_default();
            table.lines().filter(|row| row.contains(",UP,") && row.contains("L7OK")).count() == nodes.len()
        });
    }
}
