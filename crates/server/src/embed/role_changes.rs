//! Notifications of the changes of the server's role.

use super::role::{NodeRole, role};
use super::term::{PrimaryTerm, RoleWatch};
use crate::net::workers::WeakWorkers;
use redoubt_os::wait::{block_on, within};
use std::time::Duration;

/// An iterator over the roles that an embedded server takes. The first is its current role; it ends with the server.
///
/// A program that reads it late misses roles, but never the end of a term: between two terms as the primary it gets at least
/// [`NodeRole::Undecided`]. For work that only one program may do, use a [`PrimaryTerm`].
pub struct RoleChanges {
    watch: RoleWatch,
    last: Option<NodeRole>,
    /// The term for which it has last returned `Primary`.
    term: Option<PrimaryTerm>,
}

impl RoleChanges {
    pub(crate) fn new(server: &WeakWorkers) -> RoleChanges {
        RoleChanges { watch: RoleWatch::new(server), last: None, term: None }
    }

    /// The next role; nothing once the server has ended. Nothing is lost if the future is dropped.
    pub async fn changed(&mut self) -> Option<NodeRole> {
        loop {
            let role = self.next_role()?;
            if self.last.replace(role) != Some(role) {
                return Some(role);
            }
            self.watch.changed().await;
        }
    }

    fn next_role(&mut self) -> Option<NodeRole> {
        let now = role(&*self.watch.server()?);
        self.term = match self.term.take() {
            Some(term) => Some(term).filter(|term| !term.has_ended()),
            None => self.watch.term(),
        };
        Some(match now {
            _ if self.term.is_some() => NodeRole::Primary,
            NodeRole::Primary => NodeRole::Undecided,
            other => other,
        })
    }

    /// The next role, if it changes in time.
    pub fn next_within(&mut self, limit: Duration) -> Option<NodeRole> {
        within(Some(limit), self.changed()).flatten()
    }
}

impl Iterator for RoleChanges {
    type Item = NodeRole;

    fn next(&mut self) -> Option<NodeRole> {
        block_on(self.changed())
    }
}
