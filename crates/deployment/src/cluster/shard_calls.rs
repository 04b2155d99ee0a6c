//! Calls to the primaries of all shards, for commands that answer for all of them. They block the thread of their caller.

use super::agreed_indexes;
use super::slot_route::UNSERVED;
use crate::Shared;
use crate::blocking_link::BlockingLink;
use crate::ha::{Endpoint, View};
use redoubt_commands::CommandError;
use redoubt_commands::search_call::ShardCaller;
use redoubt_ha::ShardId;
use redoubt_store::search::AgreedDefinitions;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for which a call begins again, after its first failure, and the pause before each attempt.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Errors of a node that is not, or not yet, the serving primary of the slots, or that wants another login.
const TRANSIENT: [&str; 7] =
    ["TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "MASTERDOWN", "NOAUTH", "NOPERM"];

/// The server's `ShardCaller`: sends a command to the primary of every shard and collects the replies, with retries.
pub struct AllShards(pub Arc<Shared>);

/// The reason why an attempt to call all shards failed: a transient one, or a final error for the client.
enum ShardFailure {
    /// Another attempt may succeed.
    Transient(String),
    /// The error for the client.
    Final(String),
}

impl From<io::Error> for ShardFailure {
    fn from(error: io::Error) -> ShardFailure {
        ShardFailure::Transient(error.to_string())
    }
}

/// Returns the primary of a shard, unless it is down.
pub(super) fn primary_of(view: &View, shard: ShardId) -> Option<Endpoint> {
    let node = view.topology.shards.get(&shard)?.primary.node;
    view.endpoint(node).filter(|_| !view.is_down(node, redoubt_consensus::now()))
}

impl AllShards {
    fn send(&self, to: &Endpoint, words: &[&[u8]]) -> io::Result<BlockingLink> {
        let mut link = self.0.idle_links.take(to).map_or_else(|| BlockingLink::connect(&self.0, to), Ok)?;
        link.add(0, words);
        link.send().map(|()| link)
    }

    /// Waits for the reply of a shard, for as long as its primary is the same and alive.
    fn receive(
        &self,
        (shard, to, mut link): (ShardId, Endpoint, BlockingLink),
    ) -> Result<Vec<u8>, ShardFailure> {
        let is_primary =
            || self.0.ha.as_ref().and_then(|ha| primary_of(&ha.view(), shard)).as_ref() == Some(&to);
        let reply = link.receive(|| is_primary() && !*self.0.stop.borrow())?;
        self.0.idle_links.conclude(to, link, &reply).map_err(|text| {
            let is_transient = TRANSIENT.iter().any(|code| text.starts_with(code));
            if is_transient { ShardFailure::Transient(text) } else { ShardFailure::Final(text) }
        })
    }

    fn attempt(
        &self,
        view: &View,
        (command, arguments): (&str, &[&[u8]]),

        replies: &mut Vec<Vec<u8>>,
    ) -> Result<(), ShardFailure> {
        let (mut ranges, mut shards) =
            (view.topology.slots.to_vec(), BTreeMap::<ShardId, Vec<String>>::new());
        ranges.sort_by_key(|range| range.first);
        ranges.iter().for_each(|range| {
            shards.entry(range.shard).or_default().push(format!("{}-{}", range.first, range.last))
        });
        let is_lost = |shard| {
            view.topology.shards.get(shard).is_none_or(|shard| view.is_lost(shard, redoubt_consensus::now()))
        };
        if shards.keys().any(is_lost) {
            return Err(ShardFailure::Final(UNSERVED.into()));
        }
        let mut waiting = Vec::new();
        for (shard, slots) in shards {
            let to = primary_of(view, shard).ok_or_else(|| io::Error::other("it has no primary"))?;
            let link =
                self.send(&to, &[&[command.as_bytes(), slots.join(",").as_bytes()], arguments].concat())?;
            waiting.push((shard, to, link));
        }
        replies.extend(waiting.into_iter().map(|call| self.receive(call)).collect::<Result<Vec<_>, _>>()?);
        Ok(())
    }
}

impl ShardCaller for AllShards {
    fn agree(&self, definitions: &AgreedDefinitions) -> Result<bool, CommandError> {
        agreed_indexes::agree(&self.0, definitions)
    }

    fn await_version(&self, version: u64) -> Result<(), CommandError> {
        agreed_indexes::await_version(&self.0, version)
    }

    fn call_all(&self, command: &str, arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, CommandError> {
        let (ha, mut replies, mut first_failure) =
            (self.0.ha.as_ref().ok_or(CommandError::NO_CLUSTER)?, Vec::new(), None);
        loop {
            let why = match self.attempt(&ha.view(), (command, arguments), &mut replies) {
                Ok(()) => return Ok(replies),
                Err(ShardFailure::Final(text)) => return Err(CommandError::owned(text)),
                Err(ShardFailure::Transient(why)) => why,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() > RETRY_FOR || *self.0.stop.borrow() {
                return Err(CommandError::owned(format!("CLUSTERDOWN A shard does not answer: {why}")));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}
