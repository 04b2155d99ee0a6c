//! Findings of the status page: faults of the deployment in words, with their severity.

use super::status_data::{StatusData, parts};
use std::collections::BTreeMap;

/// Severity of a health message on the status page: good, warning or bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HealthLevel {
    Good,
    /// Clients notice nothing, and the next failure may be another matter.
    Warning,
    /// Clients get errors.
    Bad,
}

/// A message of the status page, with its severity.
pub(super) type HealthFinding = (HealthLevel, String);

/// A node of the deployment as the node that serves the HTTP request sees it: address, zone, shard, role, liveness and
/// replication offset.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeStatus {
    pub(super) id: String,
    pub(super) address: String,
    /// Empty: it holds no copy of any shard.
    pub(super) shard: String,
    pub(super) leads: bool,
    pub(super) is_witness: bool,
    pub(super) in_sync: bool,
    pub(super) down: bool,
    /// Milliseconds since it was heard.
    pub(super) silent_ms: Option<i64>,
    /// Replication offset.
    pub(super) offset: Option<i64>,
    pub(super) zone: String,
}

/// The nodes of the deployment, shard by shard; none without one.
pub(super) fn members(status: &StatusData) -> Vec<NodeStatus> {
    let numbered = |name: &str| {
        let rest = name.strip_prefix("ha_node").unwrap_or_default();
        rest.starts_with(|digit: char| digit.is_ascii_digit())
    };
    let nodes = status.section("Ha").iter().filter(|(name, _)| numbered(name));
    let mut nodes: Vec<NodeStatus> = nodes.map(|(_, line)| member(&parts(line))).collect();
    // Each shard with its primary first, and nodes without one at the end.
    nodes.sort_by_cached_key(|it| (it.shard.parse().unwrap_or(u64::MAX), !it.leads, it.address.clone()));
    nodes
}

fn member(fields: &BTreeMap<&str, &str>) -> NodeStatus {
    let text = |name: &str| fields.get(name).copied().unwrap_or_default().to_owned();
    let number = |name: &str| text(name).parse().ok().filter(|number: &i64| *number >= 0);
    NodeStatus {
        id: text("id"),
        address: text("address"),
        shard: text("shard"),
        leads: text("shard_role") == "primary",
        is_witness: text("role") == "witness",
        in_sync: text("shard_in_sync") == "1",
        down: text("down") == "1",
        silent_ms: number("silent_ms"),
        offset: number("offset"),
        zone: text("zone"),
    }
}

/// Returns the findings, the worst first. There is always one.
pub(super) fn findings(status: &StatusData) -> Vec<HealthFinding> {
    let members = members(status);
    let mut found = of_this_node(status);
    if status.get("ha_majority") == "0" {
        found.push((HealthLevel::Bad, no_majority(&members)));
    } else {
        found.extend(of_shards(&members, status));
    }
    if found.is_empty() {
        found.push((HealthLevel::Good, all_is_well(&members)));
    }
    found.sort_by_key(|(level, _)| std::cmp::Reverse(*level));
    found
}

fn of_this_node(status: &StatusData) -> Vec<HealthFinding> {
    let is = |name: &str, value: &str| status.get(name) == value;
    let mut found = Vec::new();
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

fn of_shards(members: &[NodeStatus], status: &StatusData) -> Vec<HealthFinding> {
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
        let late: Vec<&NodeStatus> =
            copies.iter().copied().filter(|it| !it.down && !it.in_sync && !it.shard.is_empty()).collect();
        if !late.is_empty() {
            let verb = if late.len() == 1 { "does" } else { "do" };
            found.push((HealthLevel::Warning, format!("{} {verb} not have all data yet.", addresses(&late))));
        }
    }
    if let Ok(assigned) = status.get("cluster_slots_assigned").parse::<usize>()
        && assigned < redoubt_store::SLOTS
    {
        let missing = redoubt_store::SLOTS - assigned;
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
    fn status(majority: &str, nodes: &[(&str, &str, bool, bool, bool)]) -> StatusData {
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
        StatusData { sections: vec![("Ha".into(), fields)], slots, ..StatusData::default() }
    }

    fn worst(status: &StatusData) -> (HealthLevel, String) {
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
        assert_eq!(worst(&StatusData::default()), (HealthLevel::Good, "All is well.".into()));
    }
}
