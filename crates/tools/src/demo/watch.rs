//! Polls the nodes' status, and describes the changes between two polls.

use super::node::DemoNode;
use crate::connection::{InfoFacts, RemoteError, RemoteServer};
use redoubt_config::Source;
use redoubt_status::ServerInfo;
use std::collections::BTreeMap;
use std::time::Duration;

/// A node that does not answer within this time does not answer.
const TIMEOUT: Duration = Duration::from_millis(200);

/// The failover status that one demo node reports: serving or not, epoch, in-sync count, and the last failover's cause
/// and duration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct DemoNodeStatus {
    serving: bool,
    epoch: u64,
    in_sync: u64,
    cause: String,
    took_ms: Option<u64>,
}

/// One poll of the demo: the status of all nodes that answer, and their ports and process IDs, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DemoSnapshot {
    nodes: BTreeMap<String, DemoNodeStatus>,
    /// Port and process.
    processes: BTreeMap<String, (u16, u32)>,
}

impl DemoSnapshot {
    pub(super) fn of(nodes: &mut [DemoNode]) -> DemoSnapshot {
        let mut snapshot = DemoSnapshot::default();
        for node in nodes {
            snapshot.processes.insert(node.name().to_owned(), (node.port(), node.pid()));
            if let Ok(facts) = facts(node.port()) {
                node.answered();
                snapshot.nodes.insert(node.name().to_owned(), DemoNodeStatus::from(&facts));
            }
        }
        snapshot
    }

    /// The node that serves in the newest epoch.
    fn primary(&self) -> Option<(&String, &DemoNodeStatus)> {
        self.nodes.iter().filter(|(_, seen)| seen.serving).max_by_key(|(_, seen)| seen.epoch)
    }

    /// Returns a line for each change since `before`.
    pub(super) fn changes(&self, before: &DemoSnapshot) -> Vec<String> {
        let mut lines = Vec::new();
        for name in self.processes.keys() {
            match (before.nodes.contains_key(name), self.nodes.contains_key(name)) {
                (true, false) => lines.push(format!("{name} does not answer")),
                (false, true) if !before.processes.is_empty() => lines.push(format!("{name} answers")),
                _ => {}
            }
        }
        let (old, new) = (before.primary(), self.primary());
        match (old, new) {
            (Some((name, _)), None) => lines.push(format!("no primary: {name} has stopped serving")),
            (_, Some((name, seen)))
                if old.is_none_or(|(other, was)| (other, was.epoch) != (name, seen.epoch)) =>
            {
                let (port, pid) = self.processes.get(name).copied().unwrap_or_default();
                let took = seen.took_ms.map(|ms| format!(", {ms} ms after the last sign of the old one"));
                lines.push(format!(
                    "{name} (port {port}) is the primary of epoch {}: {}{}",
                    seen.epoch,
                    seen.cause,
                    took.unwrap_or_default()
                ));
                lines.push(format!("to see a failover:  kill -9 {pid}"));
            }
            _ => {}
        }
        let in_sync = |primary: Option<(&String, &DemoNodeStatus)>| primary.map(|(_, seen)| seen.in_sync);
        if let Some(count) = in_sync(new)
            && in_sync(old) != Some(count)
        {
            lines.push(format!("{count} of {} copies are in sync", self.processes.len()));
        }
        lines
    }
}

impl DemoNodeStatus {
    fn from(facts: &ServerInfo) -> DemoNodeStatus {
        let number = |name: &str| facts.number(name);
        DemoNodeStatus {
            serving: number("ha_serving") == Some(1),
            epoch: number("ha_epoch").unwrap_or(0),
            in_sync: number("ha_in_sync").unwrap_or(0),
            cause: facts.get("ha_last_cause").into(),
            took_ms: number("ha_last_failover_took_ms"),
        }
    }
}

/// INFO ha of the node at this port.
fn facts(port: u16) -> Result<ServerInfo, RemoteError> {
    let address = Source { hosts: vec![("127.0.0.1".into(), port)], ..Source::default() };
    RemoteServer::new(&address).open_within(TIMEOUT)?.info("ha")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(nodes: &[(&str, bool, u64, u64)]) -> DemoSnapshot {
        let mut snapshot = DemoSnapshot::default();
        for name in ["a", "b"] {
            snapshot.processes.insert(name.into(), (7000, 42));
        }
        for &(name, serving, epoch, in_sync) in nodes {
            let cause = "first primary".into();
            snapshot
                .nodes
                .insert(name.into(), DemoNodeStatus { serving, epoch, in_sync, cause, took_ms: None });
        }
        snapshot
    }

    #[test]
    fn what_changes_is_told_once() {
        let nobody = snapshot(&[("a", false, 0, 0)]);
        let first = snapshot(&[("a", true, 1, 1), ("b", false, 1, 0)]);
        let lines = first.changes(&nobody);
        assert_eq!(
            lines,
            [
                "b answers",
                "a (port 7000) is the primary of epoch 1: first primary",
                "to see a failover:  kill -9 42",
                "1 of 2 copies are in sync"
            ]
        );
        assert!(first.changes(&first).is_empty());
        let gone = snapshot(&[("b", false, 1, 0)]);
        assert_eq!(gone.changes(&first), ["a does not answer", "no primary: a has stopped serving"]);
        let next = snapshot(&[("b", true, 2, 1)]);
        assert!(next.changes(&gone)[0].starts_with("b (port 7000) is the primary of epoch 2"));
    }

    #[test]
    fn fields_of_info() {
        let seen = DemoNodeStatus::from(&ServerInfo::parse("# Ha\r\nha_serving:1\r\nha_epoch:7\r\n"));
        assert_eq!((seen.serving, seen.epoch), (true, 7));
    }
}
