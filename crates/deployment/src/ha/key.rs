//! The keys of the members in the replicated state, and the entries that keep them current. No I/O.
//!
//! A member's public key is the name of a removed user, `node <id> <key>`, which nodes of earlier versions apply without
//! effect. No real user has such a name, because it contains blanks. The shared key, which these nodes need, is a setting.

use super::settings::HOST_NAME;
use redoubt_consensus::{MemberKeys, PublicKey, Standing};
use redoubt_ha::NodeId;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;
use std::sync::LazyLock;

/// The name of the shared key. It begins as those that nodes of earlier versions do not take for settings.
static SHARED: LazyLock<String> = LazyLock::new(|| format!("{HOST_NAME}all nodes, proved by"));

const PREFIX: &str = "node ";

/// True if a replicated setting is the shared key and not a hostname.
pub(crate) fn is_key(fact: &str) -> bool {
    fact == *SHARED
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn entry(node: NodeId, key: &PublicKey, is_valid: bool) -> TopologyEntry {
    TopologyEntry::User {
        name: format!("{PREFIX}{:016x} {}", node.0, hex(key)),
        rules: is_valid.then(String::new),
    }
}

fn parse(name: &str) -> Option<(NodeId, PublicKey)> {
    let (node, digits) = name.strip_prefix(PREFIX)?.split_once(' ')?;
    let byte = |at: usize| u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok();
    let key = (0..32).map(byte).collect::<Option<Vec<u8>>>()?;
    Some((NodeId(u64::from_str_radix(node, 16).ok()?), key.try_into().ok()?))
}

fn registered(topology: &Topology) -> impl Iterator<Item = (NodeId, PublicKey)> {
    topology.users.keys().filter_map(|name| parse(name))
}

/// Returns the key that all members share, if they have one.
pub(super) fn shared_key(topology: &Topology) -> Option<&String> {
    topology.settings.get(&*SHARED)
}

/// Returns the keys that admit a node: those of members, and of a forgotten voter until it has helped to vote itself out.
pub(super) fn valid_keys(topology: &Topology, standing: &Standing) -> MemberKeys {
    let is_leaving = |node: &NodeId| topology.forgotten.contains(node) && standing.voters.contains(node);
    let valid =
        registered(topology).filter(|(node, _)| topology.members.contains_key(node) || is_leaving(node));
    valid.map(|(node, key)| (node.0, key)).collect()
}

/// Returns the entry that this node should propose next. `all_use_keys` is what the heartbeats say of the members' programs.
pub(super) fn next_entry(
    topology: &Topology,
    standing: &Standing,
    (me, own): (NodeId, PublicKey),
    all_use_keys: Option<bool>,
) -> Option<TopologyEntry> {
    standing.leader?;
    let keys: Vec<(NodeId, PublicKey)> = registered(topology).collect();
    let is_gone = |node| standing.leads && !topology.members.contains_key(&node) && !standing.knows(node);
    if let Some((node, key)) = keys.iter().find(|(node, key)| (*node == me && *key != own) || is_gone(*node))
    {
        return Some(entry(*node, key, false));
    }
    if !keys.contains(&(me, own)) && standing.knows(me) {
        return Some(entry(me, &own, true));
    }
    let has_key = |member: &NodeId| keys.iter().any(|(node, _)| node == member);
    let value = match (all_use_keys.filter(|_| standing.leads)?, shared_key(topology)) {
        (false, None) => {
            let mut bytes = [0; 32];
            getrandom::fill(&mut bytes).ok()?;
            Some(hex(&bytes))
        }
        (true, Some(_)) if topology.members.keys().all(has_key) => None,
        _ => return None,
    };
    Some(TopologyEntry::Set { name: SHARED.clone(), value })
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::topology::Announcement;
    use redoubt_ha::{Incarnation, Process, SafetyRules};

    /// Three members, of which the first leads.
    struct KeyFixture {
        topology: Topology,
        standing: Standing,
    }

    impl KeyFixture {
        fn new() -> KeyFixture {
            let (mut topology, voters) = (Topology::default(), [1, 2, 3].map(NodeId));
            for node in voters {
                let process = Process { node, incarnation: Incarnation(1) };
                let announcement = Announcement {
                    clients: String::new(),
                    peers: String::new(),
                    zone: String::new(),
                    priority: 100,
                };
                let entry = TopologyEntry::Announce { process, announcement };
                topology.apply(&entry, SafetyRules::default()).unwrap();
            }
            KeyFixture {
                topology,
                standing: Standing { leader: Some(NodeId(1)), voters: voters.into(), ..Standing::default() },
            }
        }

        /// Applies everything that a node with this key proposes.
        fn run(&mut self, node: u64, key: u8, all_use_keys: Option<bool>) {
            let standing = Standing { leads: node == 1, ..self.standing.clone() };
            for _ in 0..10 {
                match next_entry(&self.topology, &standing, (NodeId(node), [key; 32]), all_use_keys) {
                    Some(entry) => drop(self.topology.apply(&entry, SafetyRules::default()).unwrap()),
                    None => return,
                }
            }
            panic!("node {node} proposes for ever");
        }

        fn valid(&self) -> Vec<(u64, u8)> {
            valid_keys(&self.topology, &self.standing).into_iter().map(|(node, key)| (node, key[0])).collect()
        }
    }

    #[test]
    fn the_shared_key_exists_from_the_first_old_member_until_all_have_their_own() {
        let mut all = KeyFixture::new();
        all.run(1, 1, Some(true));
        all.run(2, 2, Some(false));
        assert_eq!(shared_key(&all.topology), None, "only the leader makes it");
        all.run(1, 1, Some(false));
        all.run(1, 1, Some(true));
        assert!(shared_key(&all.topology).is_some(), "the third has no key yet");
        all.run(3, 3, None);
        all.run(1, 1, None);
        assert!(shared_key(&all.topology).is_some(), "a silent member may come back with the old program");
        all.run(1, 1, Some(true));
        assert_eq!(shared_key(&all.topology), None);
    }

    #[test]
    fn a_key_ends_when_its_node_has_another_or_is_forgotten() {
        let mut all = KeyFixture::new();
        for (node, key) in [(1, 1), (2, 9), (2, 2), (3, 3)] {
            all.run(node, key, Some(true));
        }
        assert_eq!((all.valid(), all.topology.users.len()), (vec![(1, 1), (2, 2), (3, 3)], 3));
        all.topology.members.remove(&NodeId(3));
        all.topology.forgotten.insert(NodeId(3));
        all.run(1, 1, Some(true));
        assert_eq!(all.valid().len(), 3, "its vote may be needed to remove it");
        all.standing.voters.remove(&NodeId(3));
        assert_eq!(all.valid(), [(1, 1), (2, 2)]);
        all.run(1, 1, Some(true));
        all.run(3, 3, Some(true));
        assert_eq!(all.topology.users.len(), 2);
    }
}
