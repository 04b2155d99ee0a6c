//! Raft membership changes, made on the leader one at a time.

use super::group::GroupError;
use super::node::Node;
use super::types::MemberAddress;
use futures_util::future::BoxFuture;
use openraft::ChangeMembers;
use redoubt_ha::NodeId;
use std::collections::{BTreeMap, BTreeSet};

impl Node {
    /// Makes a node a learner: it gets the log from now on. Its id was never in the group before. Returns when that is
    /// committed; how far the node has come is told by the standing.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn add_learner<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
    ) -> BoxFuture<'a, Result<(), GroupError>> {
        Box::pin(async move {
            self.net.learn(node.0, address, 0);
            let member = MemberAddress { address: address.to_owned() };
            self.raft.add_learner(node.0, member, false).await?;
            Ok(())
        })
    }

    /// Like `add_learner`, for many nodes in one entry.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn add_learners(&self, nodes: Vec<(NodeId, String)>) -> BoxFuture<'_, Result<(), GroupError>> {
        let nodes = nodes.into_iter().map(|(node, address)| (node.0, MemberAddress { address }));
        Box::pin(self.change(ChangeMembers::AddNodes(nodes.collect()), true))
    }

    /// Makes exactly these nodes voters. They must be learners or voters now; other voters become learners. Returns
    /// once committed; every step keeps a majority of the old and of the new voters.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn change_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move {
            let ids: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
            self.change(ChangeMembers::ReplaceAllVoters(ids), true).await
        })
    }

    /// Ends a change of the voters that was left half done ([`Standing::half_changed`](super::Standing)).
    ///
    /// # Errors
    /// Returns the reason.
    pub fn end_change(&self) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move { self.change(ChangeMembers::AddVoterIds(BTreeSet::new()), true).await })
    }

    /// Enters joint consensus with these voter sets and stops there. For tests of a leader that dies during a change.
    pub async fn begin_change(&self, config: Vec<BTreeSet<u64>>) {
        let member = |(node, address): (NodeId, String)| (node.0, MemberAddress { address });
        let addresses: BTreeMap<u64, MemberAddress> = self.members().into_iter().map(member).collect();
        let membership = openraft::Membership::new(config, addresses).expect("all have places");
        let payload = openraft::EntryPayload::Blank;
        self.raft.append_membership(membership, payload, []).await.expect("it is the leader");
    }

    /// Removes a node from the group, whether it votes or learns.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn remove(&self, node: NodeId) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move {
            let voters: BTreeSet<u64> = self.raft.voter_ids().collect();
            if voters.contains(&node.0) {
                self.change(ChangeMembers::RemoveVoters([node.0].into()), false).await
            } else {
                self.change(ChangeMembers::RemoveNodes([node.0].into()), false).await
            }
        })
    }

    /// Voters and learners with the addresses the group has of them.
    #[must_use]
    pub fn members(&self) -> BTreeMap<NodeId, String> {
        use openraft::type_config::async_runtime::WatchReceiver;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.nodes();
        nodes.map(|(node, member)| (NodeId(*node), member.address.clone())).collect()
    }

    async fn change(
        &self,
        change: ChangeMembers<u64, MemberAddress>,
        retain: bool,
    ) -> Result<(), GroupError> {
        Ok(self.raft.change_membership(change, retain).await.map(drop)?)
    }
}
