//! Findings: faults of the deployment in words, with their severity.

use crate::info::{NodeStatus, ServerInfo};
use std::collections::BTreeMap;

/// The number of hash slots.
const SLOTS: usize = 16384;
/// Seconds of lag from which a standby counts as behind.
const STANDBY_LAG_MAX: u64 = 10;

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthLevel {
    /// Nothing needs attention.
    Good,
    /// Clients notice nothing, and the next failure may be another matter.
    Warning,
    /// Clients get errors.
    Bad,
}

/// A message, with its severity.
pub type HealthFinding = (HealthLevel, String);

/// Returns the findings, the worst first. There is always one.
pub fn findings(status: &ServerInfo) -> Vec<HealthFinding> {
    let members = status.members();
    let mut found = of_this_node(status);
    if status.get("ha_majority") == "0" {
        found.push((HealthLevel::Bad, no_majority(&members)));
    } else {
        found.extend(of_shards(&members, status));
    }
    found.extend(members.iter().filter(|node| node.has_wrong_clock).map(|node| {
        (HealthLevel::Warning, format!("The clock of {} is wrong. Check its time service.", node.address))
    }));
    if found.is_empty() {
        found.push((HealthLevel::Good, all_is_well(&members)));
    }
    found.extend(Some((HealthLevel::Good, verdict(status))).filter(|_| status.get("ha_majority") == "1"));
    found.sort_by_key(|(level, _)| std::cmp::Reverse(*level));
    found
}

/// Returns the failures that the deployment would survive now, or else what it lacks for that.
pub fn verdict(status: &ServerInfo) -> String {
    let (is, members) = (|name, value| status.get(name) == value, status.members());
    let text = match status.get("ha_survives_node_loss") {
        _ if !is("ha_enabled", "1") => {
            "A single server has no failover. Run three nodes with ha-enabled for that."
        }
        _ if is("ha_majority", "0") => {
            "The deployment needs a majority. Start the missing nodes, or repair the network."
        }
        "" => "This node's version does not report which failures are survived.",
        "1" if is("ha_survives_zone_loss", "1") => "The deployment survives the loss of any node or zone.",
        "1" if is("ha_zones", "1") => "The deployment survives the loss of any node.",
        "1" => {
            "The deployment survives the loss of any node, but not of every zone. Spread its nodes over three zones."
        }
        _ if members.iter().any(|node| node.down) => {
            "The deployment may not survive another failure. Start or replace the nodes that do not answer."
        }
        _ if status.has_faulty_contact() => {
            "The deployment may not survive a failure. Let all nodes reach both ports of each other."
        }
        _ if members.iter().any(NodeStatus::is_behind) => {
            "The deployment may not survive a failure. Stop no node until all are in sync."
        }
        _ if members.len() < 3 => {
            "The deployment does not survive the loss of every node. Add nodes or a witness, until there are three."
        }
        _ => {
            "The deployment does not survive the loss of every node. Add replicas, or check min-replicas-to-write and replica-priority."
        }
    };
    let risk = if is("ha_acks", "local") {
        " With ha-acks local, a failover can lose acknowledged writes."
    } else {
        ""
    };
    format!("{text}{risk}")
}

fn of_standby(status: &ServerInfo) -> Option<String> {
    let (source, lag) = (status.get("ha_follows"), status.get("ha_follow_lag_seconds").parse().unwrap_or(0));
    let error = ["ha_follow_stopped", "ha_follow_error"]
        .map(|name| status.get(name))
        .into_iter()
        .find(|why| !why.is_empty());
    if let Some(why) = error {
        return Some(format!("This standby may lack the last {lag} s of {source}: {why}."));
    }
    if lag >= STANDBY_LAG_MAX {
        return Some(format!("This standby is {lag} s behind {source}."));
    }
    (status.get("ha_follow_default_user_differs") == "1").then(|| format!("The default user has other passwords or rules than at {source}, so its clients may be refused after a switch."))
}

/// Returns the findings that only the node itself knows.
pub fn of_this_node(status: &ServerInfo) -> Vec<HealthFinding> {
    let is = |name: &str, value: &str| status.get(name) == value;
    let mut found = Vec::from_iter(of_standby(status).map(|text| (HealthLevel::Warning, text)));
    found.extend(status.blocked_members().map(|(address, port)| {
        (
            HealthLevel::Warning,
            format!("This node does not reach the {port} of {address}. Check the firewall."),
        )
    }));
    if let name @ [_, ..] = status.get("ha_follow_set_aside").as_bytes() {
        let name = name.escape_ascii();
        found.push((HealthLevel::Warning, format!("The source of this standby may have lost writes. The data from before are in {name}: take what you need, and remove the file.")));
    }
    if is("ha_copy_lost", "1") {
        found.push((HealthLevel::Warning, "The files of this node are damaged: see the log.".into()));
    }
    if let Ok(slots @ 1..) = status.get("ha_verify_last_differing_slots").parse::<u64>() {
        found.push((
            HealthLevel::Warning,
            format!("The copies differed in {slots} slots at the last comparison. Run verify."),
        ));
    }
    if !status.get("ha_outage_cause").is_empty() {
        found.push((HealthLevel::Bad, format!("No primary: {}.", status.get("ha_outage_cause"))));
    }
    if is("loading", "1") {
        found.push((HealthLevel::Warning, "This node is loading its data.".to_owned()));
    }
    if !is("ha_catch_up_percent", "") {
        let left = match status.get("ha_catch_up_seconds_left") {
            "-1" => String::new(),
            seconds => format!(", about {seconds} s left"),
        };
        found.push((
            HealthLevel::Warning,
            format!(
                "This node is catching up: {}, {}%{left}.",
                status.get("ha_catch_up"),
                status.get("ha_catch_up_percent")
            ),
        ));
    }
    if is("master_link_status", "down") && !is("ha_enabled", "1") {
        found.push((HealthLevel::Warning, "This replica has no connection to its primary.".into()));
    }
    if is("rdb_last_bgsave_status", "err") || is("aof_last_write_status", "err") {
        found.push((HealthLevel::Bad, "The disk does not take what is written: see the log.".into()));
    }
    if let Ok(bytes @ 1..) = status.get("ha_slots_lacking_bytes").parse::<u64>() {
        found.push((HealthLevel::Bad, format!("Slots cannot leave this node: the other shards lack {} MB. Raise maxmemory, or keep more nodes.", bytes.div_ceil(1 << 20))));
    }
    if !status.get("ha_refuses").is_empty() {
        found.push((HealthLevel::Bad, format!("This node holds no copy: {}", status.get("ha_refuses"))));
    }
    found
}

fn no_majority(members: &[NodeStatus]) -> String {
    let down: Vec<&NodeStatus> = members.iter().filter(|member| member.down).collect();
    match down.len() {
        0 => "No majority: this node waits for the others. Writes are refused.".into(),
        count => format!(
            "No majority: {count} of {} nodes cannot be reached from here ({}). Writes are refused until they are back.",
            members.len(),
            addresses(&down)
        ),
    }
}

fn of_shards(members: &[NodeStatus], status: &ServerInfo) -> Vec<HealthFinding> {
    let mut shards: BTreeMap<&str, Vec<&NodeStatus>> = BTreeMap::new();
    members.iter().for_each(|member| shards.entry(&member.shard).or_default().push(member));
    let mut found: Vec<HealthFinding> = Vec::new();
    for (shard, copies) in &shards {
        let down: Vec<&NodeStatus> = copies.iter().copied().filter(|member| member.down).collect();
        let slots =
            copies.iter().find_map(|member| status.slots.get(&member.address).filter(|it| !it.is_empty()));
        let lacks =
            slots.map_or_else(String::new, |slots| format!(" Keys in the slots {slots} have no server."));
        if !down.is_empty() {
            let (who, verb) = (addresses(&down), if down.len() == 1 { "does" } else { "do" });
            let leads = |member: &&NodeStatus| member.leads;
            found.push(match copies.len() - down.len() {
                _ if shard.is_empty() => (HealthLevel::Warning, format!("{who} {verb} not answer.")),
                0 => (HealthLevel::Bad, format!("A shard is lost: {who} {verb} not answer.{lacks}")),
                _ if down.iter().any(leads) => {
                    (HealthLevel::Bad, format!("A shard has no primary: {who} {verb} not answer.{lacks}"))
                }
                left => (
                    HealthLevel::Warning,
                    format!(
                        "{who} {verb} not answer. Its shard goes on with {left} of {} copies.",
                        copies.len()
                    ),
                ),
            });
        }
        let late: Vec<&NodeStatus> = copies.iter().copied().filter(|it| it.is_behind()).collect();
        if !late.is_empty() {
            let verb = if late.len() == 1 { "does" } else { "do" };
            found.push((HealthLevel::Warning, format!("{} {verb} not have all data yet.", addresses(&late))));
        }
    }
    if let Ok(assigned) = status.get("cluster_slots_assigned").parse::<usize>()
        && assigned < SLOTS
    {
        let missing = SLOTS - assigned;
        found.push((HealthLevel::Bad, format!("{missing} slots have no shard.")));
    }
    found
}

fn all_is_well(members: &[NodeStatus]) -> String {
    let servers = members.iter().filter(|member| !member.is_witness).count();
    if servers < members.len() {
        return format!(
            "All is well: {} nodes answer, and the {servers} that are no witness have all data.",
            members.len()
        );
    }
    let mut shards: Vec<&str> = members.iter().map(|member| &*member.shard).collect();
    shards.sort_unstable();
    shards.dedup();
    match (members.len(), shards.len()) {
        (0 | 1, _) => "All is well.".into(),
        (nodes, 1) => format!("All is well: {nodes} nodes answer and have all data."),
        (nodes, shards) => {
            format!(
                "All is well: {nodes} nodes answer, and each has all data of its shard ({shards} shards)."
            )
        }
    }
}

fn addresses(members: &[&NodeStatus]) -> String {
    members.iter().map(|member| &*member.address).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes as INFO tells of them: address, shard, whether it leads, is in sync, and is down.
    fn status(majority: &str, nodes: &[(&str, &str, bool, bool, bool)]) -> ServerInfo {
        let mut fields = vec![("ha_majority".to_owned(), majority.to_owned())];
        for (at, (address, shard, leads, in_sync, down)) in nodes.iter().enumerate() {
            let role = if *leads { "primary" } else { "replica" };
            let (in_sync, down) = (u8::from(*in_sync), u8::from(*down));
            fields.push((
                format!("ha_node{at}"),
                format!(
                    "id={at},address={address},shard={shard},shard_role={role},shard_in_sync={in_sync},down={down}"
                ),
            ));
        }
        let slots = [("a".to_owned(), "0-5460".to_owned())].into();
        ServerInfo { sections: vec![("Ha".into(), fields)], slots }
    }

    fn worst(status: &ServerInfo) -> (HealthLevel, String) {
        findings(status).swap_remove(0)
    }

    #[test]
    fn what_is_wrong_is_said() {
        let (a, b) = (("a", "0", true, true, false), ("b", "0", false, true, false));
        let (c, d) = (("c", "1", true, true, false), ("d", "1", false, true, false));
        let gone = |mut node: (_, _, _, _, bool)| {
            node.4 = true;
            node
        };
        let all = worst(&status("1", &[a, b, c, d]));
        assert_eq!(all.0, HealthLevel::Good);
        assert!(all.1.contains("4 nodes") && all.1.contains("2 shards"), "{}", all.1);
        let one = worst(&status("1", &[a, gone(b), c, d]));
        assert_eq!(
            one,
            (HealthLevel::Warning, "b does not answer. Its shard goes on with 1 of 2 copies.".into())
        );
        let lost = worst(&status("1", &[gone(a), gone(b), c, d]));
        let text = "A shard is lost: a, b do not answer. Keys in the slots 0-5460 have no server.";
        assert_eq!(lost, (HealthLevel::Bad, text.into()));
        let (level, text) = worst(&status("0", &[a, gone(b), gone(c), gone(d)]));
        assert!(level == HealthLevel::Bad && text.starts_with("No majority: 3 of 4 nodes"), "{text}");
        let late = ("b", "0", false, false, false);
        assert_eq!(worst(&status("1", &[a, late])).1, "b does not have all data yet.");
        assert_eq!(worst(&ServerInfo::default()), (HealthLevel::Good, "All is well.".into()));
    }
}
