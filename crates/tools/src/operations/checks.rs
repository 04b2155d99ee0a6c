//! Decides whether a change of the members is safe. No I/O.

use redoubt_status::NodeStatus;

/// Returns the reason why `node` must not be removed. `min_replicas` is `min-replicas-to-write`, if that is a number.
pub(super) fn removal_obstacle(
    node: &NodeStatus,
    members: &[NodeStatus],
    is_cluster: bool,
    min_replicas: Option<usize>,
    is_forced: bool,
) -> Option<String> {
    let (others, address) = (|| members.iter().filter(|other| other.id != node.id), &node.address);
    let copies = || others().filter(|other| other.shard == node.shard && other.in_sync && !other.down);
    let has_copy = !node.shard.is_empty();
    if node.down {
        return (has_copy && !copies().any(|copy| copy.leads)).then(|| format!("{address} may have writes that no other node has. Start it, or give them up with CLUSTER FORGET"));
    }
    if let Some(other) = others().find(|other| other.down || other.is_behind()) {
        return Some(format!(
            "{} is {}. Wait for that node, or remove it first",
            other.address,
            if other.down { "down" } else { "not in sync" }
        ));
    }
    // A cluster moves the node's slots or another replica first.
    let left = if is_cluster { others().count() } else { copies().count() };
    if has_copy && (left == 0 || !others().any(|other| other.may_lead)) {
        return Some(format!("no other node can take over from {address}"));
    }
    if has_copy && min_replicas.is_some_and(|needed| left <= needed) {
        return Some(format!("without {address}, too few replicas are left for min-replicas-to-write"));
    }
    (others().count() < 3 && !is_forced).then(|| "fewer than three nodes would be left, which do not survive every failure. Add a node first, or give --force".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges the first node of one shard. P is the primary, R a replica, B one that is behind, W a witness; lower case is down.
    fn obstacle(nodes: &str, min_replicas: Option<usize>, is_forced: bool) -> Option<String> {
        let members = Vec::from_iter(nodes.char_indices().map(|(id, kind)| NodeStatus {
            id: id.to_string(),
            shard: if kind == 'W' { "" } else { "0" }.into(),
            leads: "Pp".contains(kind),
            in_sync: "PpRr".contains(kind),
            down: kind.is_lowercase(),
            may_lead: kind != 'W',
            ..NodeStatus::default()
        }));
        removal_obstacle(&members[0], &members, false, min_replicas, is_forced)
    }

    #[test]
    fn force_waives_only_the_number_of_nodes() {
        for safe in ["PRRR", "BPRR", "bPR", "WPRR"] {
            assert_eq!(obstacle(safe, None, false), None, "{safe}");
        }
        assert!(obstacle("RPR", None, false).is_some() && obstacle("RPR", None, true).is_none());
        for (nodes, why) in [
            ("pBW", "no other node has"),
            ("rpBBB", "no other node has"),
            ("RPRb", "is down"),
            ("PRBR", "not in sync"),
            ("PW", "take over"),
            ("PRRR", "min-replicas"),
        ] {
            assert!(obstacle(nodes, Some(3), true).unwrap().contains(why), "{nodes}");
        }
    }
}
