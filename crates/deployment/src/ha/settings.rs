//! Settings that all nodes of a deployment have in common: agreed on through Raft, then taken over by each.

use super::peers::HaRaftGroup;
use super::{Request, await_applied};
use crate::Shared;
use crate::settings::change;
use redoubt_config::Config;
use redoubt_ha::departure::LEAVING;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::{ACKS, MIN_REPLICAS, SHARDS};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The primary outside of the deployment that it follows.
pub const FOLLOW: &str = "ha-follow";
/// Setting for the number of replicas per shard. Primaries that used different numbers would move slots back and forth.
const COPIES: &str = "cluster-replicas-per-shard";
/// Prefix of the entries that hold a node's hostname instead of a setting. The node id follows.
pub(crate) const HOST_NAME: &str = "hostname of ";
/// Timeout for this node to apply a committed value.
const TAKE_OVER: Duration = Duration::from_secs(5);
/// Between two tries while a new deployment has no leader.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Commits these settings through Raft. Returns when they hold on all nodes that answer.
///
/// # Errors
/// Returns why they do not.
pub fn agree(shared: &Arc<Shared>, settings: Vec<(String, String)>) -> Result<(), String> {
    let Some(ha) = &shared.ha else { return Err("failover is switched off".into()) };
    let source = settings.iter().find(|(name, _)| name == FOLLOW).map(|(_, source)| source.clone());
    if source.as_ref().is_some_and(|source| !source.is_empty()) && shared.slots.is_some() {
        return Err("a cluster follows no other server, because each of its shards has a part of the keys: \
                    'redoubt-server migrate --copy' writes those of another server into it"
            .into());
    }
    if source.as_ref().is_some_and(String::is_empty) {
        await_copies(shared);
    }
    for (name, value) in &settings {
        let (name, value) = (name.clone(), Some(value.clone()));
        ha.request_blocking(|done| Request::Set { name, value, done })?;
    }
    let end = Instant::now() + TAKE_OVER;
    let is_applied = || settings.iter().all(|(name, value)| holds(&shared.config.read(), name, value));
    await_applied(is_applied, end)?;
    if let Some(source) = source {
        await_primary(shared, || shared.follows() != source.is_empty());
        // The primary says so in the log once the other nodes have everything.
        let is_left = || shared.replication.outside_stream().is_none();
        while source.is_empty() && !is_left() && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    crate::other_nodes::await_decisions(shared);
    Ok(())
}

fn holds(config: &Config, name: &str, value: &str) -> bool {
    config.get(&[name]).iter().any(|(_, found)| found == value)
}

/// On the primary, waits for a limited time until the other nodes have everything that an external primary has sent. It is
/// not fetched again once the deployment stops following.
fn await_copies(shared: &Shared) {
    let held = shared.log.held(shared.log.end());
    await_primary(shared, || shared.log.released().frees(held));
}

/// Blocks until `done` is true, for a limited time and only while this node is the serving primary.
fn await_primary(shared: &Shared, done: impl Fn() -> bool) {
    let is_primary = || shared.gate.as_ref().is_some_and(|gate| gate.is_serving());
    let end = Instant::now() + TAKE_OVER;
    while is_primary() && !done() && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Applies the committed settings. Call it on a thread that may block.
pub(super) fn take_over(shared: &Arc<Shared>, settings: &BTreeMap<String, String>) {
    for (name, value) in settings {
        if name.starts_with(HOST_NAME)
            || name.starts_with(LEAVING)
            || holds(&shared.config.read(), name, value)
        {
            continue;
        }
        if name == SHARDS {
            // Nobody sets it: CONFIG GET is to tell how many there are, whatever this node's own file says.
            shared.note(name, value);
            continue;
        }
        match change(shared, &shared.control, &[(name, value)], true) {
            Ok(()) => tracing::info!("The deployment has agreed on {name}"),
            Err(error) => tracing::warn!("This node cannot do as the deployment has agreed: {error}"),
        }
    }
    // Not what this node's own file says: nodes may have different ones.
    let source = settings.get(FOLLOW).filter(|source| !source.is_empty());
    shared.replication.follow_outside(shared, source.and_then(|source| source.parse().ok()));
}

/// Commits the first settings of a new deployment, once it has a leader.
async fn begin_with(driver: HaRaftGroup, settings: Vec<(String, String)>) {
    let end = Instant::now() + TAKE_OVER;
    for (name, value) in settings {
        let entry = TopologyEntry::Set { name, value: Some(value) };
        while let Err(error) = driver.propose_anywhere(&entry).await {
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
pub(super) fn begin(config: &Config, group: &HaRaftGroup) {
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
    tokio::spawn(begin_with(group.clone(), first));
}
