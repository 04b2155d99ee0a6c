//! The Sentinel ports of the other nodes. The topology has only their data ports, so each process is asked once.

use redoubt_config::Values;
use redoubt_ha::{NodeId, Process};
use redoubt_locks::Mutex;
use redoubt_node::Ha;
use redoubt_node::View;
use redoubt_replication::NodeCommand;
use std::collections::BTreeMap;

/// The last port that each node has reported, and the process that it was heard as then.
#[derive(Default)]
pub struct SentinelPorts(Mutex<BTreeMap<NodeId, (Option<Process>, u16)>>);

fn process_of(view: &View, node: NodeId) -> Option<Process> {
    view.heard.get(&node).map(|heard| heard.process)
}

impl SentinelPorts {
    /// Returns a node's Sentinel port; `None` if it is unknown, or if clients are to use its data port.
    pub fn of(&self, node: NodeId) -> Option<u16> {
        self.0.lock().get(&node).map(|(_, port)| *port).filter(|port| *port != 0)
    }

    /// True if every other node that is up has reported its port since its start.
    pub fn are_current(&self, view: &View) -> bool {
        let (known, now) = (self.0.lock(), redoubt_consensus::now());
        let has_reported =
            |node| known.get(&node).is_some_and(|(process, _)| *process == process_of(view, node));
        view.others().all(|other| has_reported(other.node) || view.is_down(other.node, now))
    }

    /// Asks the other nodes, and blocks until they have answered or are down.
    pub fn refresh(&self, ha: &Ha, view: &View) {
        let reports = ha.ask_others(NodeCommand::SentinelPort, &[]);
        let parse = |report: &Vec<u8>| {
            let (node, port) = std::str::from_utf8(report).ok()?.split_once(' ')?;
            let node = NodeId(node.parse().ok()?);
            Some((node, (process_of(view, node), port.parse().ok()?)))
        };
        let mut known = self.0.lock();
        known.extend(reports.iter().filter_map(parse));
        known.retain(|node, _| view.topology.members.contains_key(node));
    }
}

/// Returns this node's answer to `NodeCommand::SentinelPort`.
pub fn port_report(view: &View, values: &Values) -> String {
    // An announced address may be a mapping of the data port alone. That port will do if the password is the same.
    let prefers_data_port = !values.ha.announce_clients.is_empty() && values.ha.sentinel_auth;
    format!("{} {}", view.me.node.0, if prefers_data_port { 0 } else { values.ha.sentinel_port })
}
