//! Settings that all nodes of a deployment have in common: agreed on through Raft, then taken over by each.

use crate::FailoverContext;
use crate::network::peers::HaRaftGroup;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;
use redoubt_ha::topology::{ACKS, MIN_REPLICAS};
use redoubt_store::search::codec::decode;
use redoubt_store::search::{AgreedDefinitions, OwnedCall};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The primary outside of the deployment that it follows.
pub const FOLLOW: &str = "ha-follow";
/// The setting with the nodes of the followed deployment.
pub(crate) const FOLLOWED_NODES: &str = "ha-follow-nodes";
/// The setting with the names of the users that came from the source.
pub(crate) const COPIED_USERS: &str = "ha-follow-copied";
/// Setting for the number of replicas per shard. Primaries that used different numbers would move slots back and forth.
const COPIES: &str = "cluster-replicas-per-shard";
/// Time for which a new deployment may be without a leader.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between two tries while a new deployment has no leader.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Applies the committed search indexes and the source to follow. Call it on a thread that may block.
pub(crate) fn take_over(context: &Arc<FailoverContext>, topology: &Topology) {
    let Topology { settings, search_indexes, .. } = topology;
    let calls = decode::<Vec<OwnedCall>>(&search_indexes.calls).ok().map(Into::into);
    context
        .server
        .keyspace
        .indexes()
        .set_agreed(AgreedDefinitions { version: search_indexes.version, calls });
    // Not what this node's own file says: nodes may have different ones.
    let source = settings.get(FOLLOW).filter(|source| !source.is_empty());
    match (source, settings.get(FOLLOWED_NODES)) {
        (None, _) => context.server.peers.followed().set(""),
        (_, Some(roster)) if !roster.is_empty() => context.server.peers.followed().set(roster),
        _ => {}
    }
    context.server.replication.follow_outside(&context.server, source.and_then(|source| source.parse().ok()));
    context.server.replication.repeat_follow(topology.follow_repeated);
}

/// Commits the first settings of a new deployment, once it has a leader.
async fn begin_with(group: HaRaftGroup, ha: redoubt_node::Ha, settings: Vec<(String, String)>) {
    let end = Instant::now() + PATIENCE;
    for (name, value) in settings {
        let entry = TopologyEntry::Set { name, value: Some(value) }.into();
        while let Err(error) = crate::network::leader::propose_through_leader(&group, &ha, &entry).await {
            if Instant::now() > end {
                return tracing::warn!(
                    "The new deployment begins with a default instead of this node's setting; CONFIG SET changes it: {error}"
                );
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}

/// Proposes the first settings of a new deployment: the replicated settings of the node that bootstrapped it.
pub(crate) fn begin(context: &FailoverContext, group: &HaRaftGroup) {
    let config = context.server.config.read();
    let value = |name: &str| config.get(&[name]).into_iter().next().map(|(_, value)| value);
    let min_replicas = value(MIN_REPLICAS).filter(|value| value != "0").unwrap_or_else(|| "auto".into());
    let mut first = vec![(MIN_REPLICAS.to_owned(), min_replicas)];
    if let Some(acks) = value(ACKS).filter(|value| value != "in-sync") {
        first.push((ACKS.to_owned(), acks));
    }
    if value("cluster-enabled").is_some_and(|value| value == "yes") {
        first.extend(value(COPIES).map(|value| (COPIES.to_owned(), value)));
    }
    if let Some(source) = value(FOLLOW).filter(|value| !value.is_empty()) {
        first.push((FOLLOW.to_owned(), source));
    }
    tokio::spawn(begin_with(group.clone(), context.ha.clone(), first));
}
