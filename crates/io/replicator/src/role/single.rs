//! The role of a server outside of a deployment, which REPLICAOF and FAILOVER change.

use crate::link::PrimaryAddress;
use crate::{Replicated, Replication, new_id};
use redoubt_config::Values;
use redoubt_replication::OutsideStream;
use std::sync::Arc;

/// The result of REPLICAOF: the role or primary has changed, or was already as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaofOutcome {
    /// The role or the primary is another now.
    Changed,
    /// This server is already a replica of that primary.
    Same,
}

impl Replication {
    /// Follows a primary from now on. Writes that were admitted before may still end: the link waits for them, so that the
    /// new primary sees how far we are.
    pub fn follow(
        &self,
        shared: &Arc<Replicated>,
        host: &str,
        port: u16,
    ) -> std::io::Result<ReplicaofOutcome> {
        if self.is_linked_to(host, port) {
            return Ok(ReplicaofOutcome::Same);
        }
        self.become_replica();
        self.follow_settled(shared, host, port)
    }

    /// Refuses new writes as a replica does, before there is a link.
    pub fn begin_to_follow(&self, _values: &Values) {
        self.become_replica();
    }

    pub(crate) fn become_replica(&self) {
        self.conditions.follow();
        self.changes.send_replace(());
    }

    /// As `follow`, where new writes are refused already.
    pub(crate) fn follow_settled(
        &self,
        shared: &Arc<Replicated>,
        host: &str,
        port: u16,
    ) -> std::io::Result<ReplicaofOutcome> {
        let _change = self.change.lock();
        self.become_replica();
        // A call of an embedding program's term that still waits must not run in the next term.
        let bound = shared.clients.iter().filter(|client| client.is_bound_to_term());
        Vec::from_iter(bound.map(|client| Arc::clone(&client))).iter().for_each(|client| shared.kill(client));
        self.end_link();
        self.drop_feeds(shared);
        self.start_link(shared, PrimaryAddress::Server(host.to_owned(), port))?;
        Ok(ReplicaofOutcome::Changed)
    }

    /// Stops following. False if this server did not follow anybody.
    pub fn lead(&self, shared: &Arc<Replicated>) -> bool {
        let _change = self.change.lock();
        if !self.end_link() {
            return false;
        }
        // Replicas of ours that know the primary's id may stay where they are, and so may its other replicas.
        shared.while_all_held(|_| {
            self.history.lock().branch(new_id(), shared.log.end());
            shared.log.set_foreign(false);
        });
        self.conditions.lead();
        self.note_outside(OutsideStream::None);
        self.changes.send_replace(());
        // Replicas learn the new replication id when they reconnect.
        self.drop_feeds(shared);
        *self.primary.no_replica_since.lock() = Some(std::time::Instant::now());
        self.count_replicas();
        redoubt_durability::aof::rewrite::resume(shared);
        true
    }
}
