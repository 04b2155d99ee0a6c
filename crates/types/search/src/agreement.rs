//! The definitions of indexes that the shards of a cluster have agreed on, and the relation of one shard's catalog to them.

use crate::catalog::{CatalogChange, ChangeKind};
use crate::words::OwnedCall;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One version of the definitions of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgreedDefinitions {
    /// Counts the changes.
    pub version: u64,
    /// The calls that create all indexes and aliases. `None` while each shard keeps what it has: before the first change,
    /// and while one shard has all slots.
    pub calls: Option<Arc<[OwnedCall]>>,
}

/// The relation of a shard's catalog to the agreed definitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogStanding {
    /// The catalog comes from a file or from another node, and has not been compared yet.
    #[default]
    Unknown,
    /// The catalog is this version.
    Follows(u64),
    /// The catalog was this version until a client changed it on this shard alone, as FLUSHALL does.
    ChangedSince(u64),
}

impl CatalogStanding {
    /// Returns the standing after a client has changed the catalog on this shard alone.
    #[must_use]
    pub fn changed_here(self) -> CatalogStanding {
        match self {
            CatalogStanding::Follows(version) => CatalogStanding::ChangedSince(version),
            other => other,
        }
    }
}

impl AgreedDefinitions {
    /// True if a shard with this standing may answer queries.
    pub fn admits(&self, standing: CatalogStanding) -> bool {
        let (follows, changed) =
            (CatalogStanding::Follows(self.version), CatalogStanding::ChangedSince(self.version));
        self.calls.is_none() || standing == follows || standing == changed
    }

    /// Returns the definitions that the next change begins from. They are the agreed ones, unless there are none or a
    /// shard was flushed since. Then only those remain that every shard has. The first agreement also keeps what a new shard
    /// cannot have yet: synonyms and dictionaries, and everything if its catalog is empty.
    pub fn next_base(&self, shards: &[(CatalogStanding, Vec<OwnedCall>)]) -> Vec<OwnedCall> {
        let is_changed =
            shards.iter().any(|(standing, _)| *standing == CatalogStanding::ChangedSince(self.version));
        if let Some(calls) = self.calls.as_ref().filter(|_| !is_changed) {
            return calls.to_vec();
        }
        let may_lack = |calls: &[OwnedCall], call: &OwnedCall| {
            self.calls.is_none() && (calls.is_empty() || has_words(call))
        };
        // A shard that has missed an FT.ALTER has the beginning of the others' call.
        let all_have = |call: &&OwnedCall| {
            shards
                .iter()
                .all(|(_, calls)| may_lack(calls, call) || calls.iter().any(|own| own.starts_with(call)))
        };
        shards.iter().flat_map(|(_, calls)| calls).filter(all_have).cloned().collect()
    }
}

/// True for a call that defines synonyms or a dictionary.
fn has_words(call: &OwnedCall) -> bool {
    let words = Vec::from_iter(call.iter().map(Vec::as_slice));
    CatalogChange::from_call(&words)
        .is_some_and(|change| matches!(change.kind, ChangeKind::SynUpdate | ChangeKind::DictAdd))
}

#[cfg(test)]
mod tests {
    use super::CatalogStanding::{ChangedSince, Follows, Unknown};
    use super::*;

    fn calls(lines: &[&str]) -> Vec<OwnedCall> {
        lines.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect()
    }

    #[test]
    fn only_a_flush_of_the_current_version_overrules_the_agreement() {
        let agreed = AgreedDefinitions { version: 3, calls: Some(calls(&["a x"]).into()) };
        let base = |standing| agreed.next_base(&[(Follows(3), calls(&["a x"])), (standing, Vec::new())]);
        assert_eq!([Unknown, Follows(2), ChangedSince(2)].map(base), [(); 3].map(|()| calls(&["a x"])));
        assert_eq!(base(ChangedSince(3)), calls(&[]));
        assert_eq!(
            [Unknown, Follows(2), Follows(3)].map(|standing| agreed.admits(standing)),
            [false, false, true]
        );
    }

    #[test]
    fn the_first_agreement_has_what_all_shards_have() {
        let shards =
            [calls(&["a x y", "b old", "c z"]), calls(&["a x", "b new"])].map(|calls| (Unknown, calls));
        assert_eq!(AgreedDefinitions::default().next_base(&shards), calls(&["a x"]));
    }
}
