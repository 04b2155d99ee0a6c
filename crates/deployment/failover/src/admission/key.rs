//! The keys of the members in the replicated state, and the entries that keep them current. No I/O.

use redoubt_consensus::{MemberKeys, PublicKey, Standing};
use redoubt_ha::Fact;
use redoubt_ha::NodeId;
use redoubt_ha::topology::Topology;

/// Returns the bytes as hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the keys that admit a node: those of members, and of a forgotten voter until it has helped to vote itself out.
pub(crate) fn valid_keys(topology: &Topology, standing: &Standing) -> MemberKeys {
    let is_leaving = |node: &NodeId| topology.forgotten.contains(node) && standing.voters.contains(node);
    let valid = topology
        .keys
        .iter()
        .copied()
        .filter(|(node, _)| topology.members.contains_key(node) || is_leaving(node));
    valid.map(|(node, key)| (node.0, key)).collect()
}

/// Returns the change of keys that this node should propose next.
pub(crate) fn next_fact(
    topology: &Topology,
    standing: &Standing,
    (me, own): (NodeId, PublicKey),
) -> Option<Fact> {
    standing.leader?;
    let Topology { keys, members, shared_key, .. } = topology;
    let is_gone = |node| standing.leads && !members.contains_key(&node) && !standing.knows(node);
    if let Some((node, key)) = keys.iter().find(|(node, key)| (*node == me && *key != own) || is_gone(*node))
    {
        return Some(Fact::RemoveKey(*node, *key));
    }
    if !keys.contains(&(me, own)) && standing.knows(me) {
        return Some(Fact::AddKey(me, own));
    }
    // After a rollback it would admit nodes again.
    (standing.leads && shared_key.is_some()).then_some(Fact::SharedKey(None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::entry::TopologyEntry;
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
                    witness: false,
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
        fn run(&mut self, node: u64, key: u8) {
            let standing = Standing { leads: node == 1, ..self.standing.clone() };
            for _ in 0..10 {
                match next_fact(&self.topology, &standing, (NodeId(node), [key; 32])) {
                    Some(fact) => {
                        drop(self.topology.apply(&TopologyEntry::Fact(fact), SafetyRules::default()).unwrap())
                    }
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
    fn the_shared_key_of_an_old_folder_is_removed() {
        let mut all = KeyFixture::new();
        all.topology.shared_key = Some("old".into());
        all.run(1, 1);
        assert_eq!(all.topology.shared_key, None);
    }

    #[test]
    fn a_key_ends_when_its_node_has_another_or_is_forgotten() {
        let mut all = KeyFixture::new();
        for (node, key) in [(1, 1), (2, 9), (2, 2), (3, 3)] {
            all.run(node, key);
        }
        assert_eq!((all.valid(), all.topology.keys.len()), (vec![(1, 1), (2, 2), (3, 3)], 3));
        all.topology.members.remove(&NodeId(3));
        all.topology.forgotten.insert(NodeId(3));
        all.run(1, 1);
        assert_eq!(all.valid().len(), 3, "its vote may be needed to remove it");
        all.standing.voters.remove(&NodeId(3));
        assert_eq!(all.valid(), [(1, 1), (2, 2)]);
        all.run(1, 1);
        all.run(3, 3);
        assert_eq!(all.topology.keys.len(), 2);
    }
}
