//! Readiness of a node: clients may be sent to it, and the next node may be stopped.

use super::{Ha, View};
use redoubt_config::ClusterValues;
use redoubt_ha::contact::Severed;
use std::sync::atomic::Ordering::Relaxed;

fn is_in_sync(view: &View) -> Result<(), &'static str> {
    if view.cluster.is_none() {
        return Err("looking for the deployment");
    }
    if view.is_cut_off {
        return Err("a majority of the deployment's nodes cannot be reached");
    }
    // A failover ends sooner.
    if view.shard().is_some_and(|shard| view.contact(shard.primary.node).outgoing >= Severed::Streams) {
        return Err("the primary cannot be reached");
    }
    let (calls, messages) = view.cut_from_shards();
    if calls.max(messages) >= Severed::Streams {
        return Err("the link to the primary of another shard is broken");
    }
    match view.topology.shard_of(view.me.node) {
        None if view.topology.shards.is_empty() => Err("the deployment has no primary yet"),
        None if view.is_witness() => Ok(()),
        Some(_) if !view.is_behind() => Ok(()),
        _ => Err("not in sync with the primary"),
    }
}

impl Ha {
    /// Checks that this node has joined, is in sync or merely slow, and has been able to serve writes. A later lack of replicas or of another
    /// shard does not make it unready, because its reads go on. An unfit node is unready only while a better copy runs.
    ///
    /// # Errors
    /// Returns what it lacks.
    pub fn readiness(&self) -> Result<(), &'static str> {
        if self.is_stopping.load(Relaxed) {
            return Err("this node is stopping");
        }
        let view = self.view();
        is_in_sync(&view)?;
        if self.lacks_subscribers() {
            return Err("the other nodes have not reported their subscribers yet");
        }
        let fitness = view.fitness(view.me.node);
        if fitness.is_stood_down {
            return Err(fitness.verdict.problem());
        }
        match self.has_served.load(Relaxed) == view.me.node.0 {
            true => Ok(()),
            false if !view.has_all_votes() => Err("the votes are being given out"),
            false => Err("writes wait for a primary or for more copies"),
        }
    }

    /// Makes this node unready until `stay`. Returns false if that was done before.
    pub fn announce_stop(&self) -> bool {
        !self.is_stopping.swap(true, Relaxed)
    }

    /// Notes the first view in which this node is able to serve.
    pub fn note_service(&self, view: &View, cluster: &ClusterValues) {
        let is_new = self.has_served.load(Relaxed) != view.me.node.0;
        if is_new && is_in_sync(view).is_ok() && view.has_all_votes() && view.is_ready(cluster) {
            self.has_served.store(view.me.node.0, Relaxed);
        }
    }
}
