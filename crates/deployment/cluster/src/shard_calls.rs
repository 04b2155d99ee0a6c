//! Calls to the primaries of all shards, for commands that answer for all of them. They block the thread of their caller.

use super::agreed_indexes;
use crate::ClusterContext;
use redoubt_client::PeerError;
use redoubt_commands::CommandError;
use redoubt_commands::search_call::ShardCaller;
use redoubt_ha::ShardId;
use redoubt_node::Ha;
use redoubt_node::slots::UNSERVED;
use redoubt_node::{Endpoint, View};
use redoubt_store::search::AgreedDefinitions;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for which a call begins again, after its first failure, and the pause before each attempt.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Errors of a node that is not, or not yet, the serving primary of the slots.
const TRANSIENT: [&str; 5] = ["TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "MASTERDOWN"];

/// The server's `ShardCaller`: sends a command to the primary of every shard and collects the replies, with retries.
pub struct AllShards(pub Arc<ClusterContext>);

/// Returns the primary of a shard, unless it is down.
pub(super) fn primary_of(view: &View, shard: ShardId) -> Option<Endpoint> {
    let node = view.topology.shards.get(&shard)?.primary.node;
    view.endpoint(node).filter(|_| !view.is_down(node, redoubt_consensus::now()))
}

fn attempt(ha: &Ha, command: &str, arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, PeerError> {
    let view = &ha.view();
    let (mut ranges, mut shards) = (view.topology.slots.to_vec(), BTreeMap::<ShardId, Vec<String>>::new());
    ranges.sort_by_key(|range| range.first);
    ranges.iter().for_each(|range| {
        shards.entry(range.shard).or_default().push(format!("{}-{}", range.first, range.last))
    });
    let is_lost = |shard| {
        view.topology.shards.get(shard).is_none_or(|shard| view.is_lost(shard, redoubt_consensus::now()))
    };
    if shards.keys().any(is_lost) {
        return Err(PeerError::Reply(UNSERVED.into()));
    }
    let mut requests = Vec::new();
    for (shard, slots) in &shards {
        let to = primary_of(view, *shard).ok_or_else(|| io::Error::other("it has no primary"))?;
        requests.push((
            to,
            ha.peers.request(&[&[command.as_bytes(), slots.join(",").as_bytes()], arguments].concat()),
        ));
    }
    let is_primary = |node| {
        let view = ha.view();
        view.leads(node) && !view.is_down(node, redoubt_consensus::now())
    };
    ha.ask_each(requests, is_primary).collect()
}

impl ShardCaller for AllShards {
    fn agree(&self, definitions: &AgreedDefinitions) -> Result<bool, CommandError> {
        agreed_indexes::agree(&self.0, definitions)
    }

    fn await_version(&self, version: u64) -> Result<(), CommandError> {
        agreed_indexes::await_version(&self.0, version)
    }

    fn call_all(&self, command: &str, arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, CommandError> {
        let (ha, mut first_failure) = (&self.0.ha, None);
        let is_final = |text: &str| text == UNSERVED || !TRANSIENT.iter().any(|code| text.starts_with(code));
        loop {
            let why = match attempt(ha, command, arguments) {
                Ok(replies) => return Ok(replies),
                Err(PeerError::Reply(text)) if is_final(&text) => return Err(CommandError::owned(text)),
                Err(why) => why,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() > RETRY_FOR
                || *self.0.core.stop.borrow()
            {
                return Err(CommandError::owned(format!("CLUSTERDOWN A shard does not answer: {why}")));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}
