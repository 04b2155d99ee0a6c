//! The changes of the topology that set one fact beside members, shards, settings and users.

use crate::ids::NodeId;
use crate::topology::{ControlFormat, Departure, SearchDefinitions};
use serde::{Deserialize, Serialize};

/// A new value for one field of the topology. The position of a variant is its number in files, so new ones go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// Changes nothing. Its commit shows that a majority answers.
    Nothing,
    /// The rules of this format apply the entries from now on. Void unless it is a later one.
    Format(ControlFormat),
    /// Registers a node's public key.
    AddKey(NodeId, [u8; 32]),
    /// Revokes a node's public key.
    RemoveKey(NodeId, [u8; 32]),
    /// Sets or removes the key that all members share.
    SharedKey(Option<String>),
    /// Sets or removes a node's hostname.
    Hostname(NodeId, Option<String>),
    /// Marks a node as leaving, or with `None` as staying.
    Departure(NodeId, Option<Departure>),
    /// Replaces the definitions of search indexes. Void unless it raises their version.
    SearchIndexes(SearchDefinitions),
    /// An operator has named the same external primary again, at this Unix time in milliseconds.
    FollowRepeated(i64),
    /// These members have wrong clocks, and no others.
    WrongClocks(std::collections::BTreeSet<NodeId>),
    /// These users come from the users file.
    FileUsers(std::collections::BTreeSet<String>),
    /// The present drain is to keep at least so many shards.
    KeptShards(u64),
    /// These members run without persistence, and no others.
    Caches(std::collections::BTreeSet<NodeId>),
    /// This new node has come with data, so it replaces no member at its address.
    ReplacesNobody(NodeId),
    /// An operator wants this node to lead its shard.
    ChosenPrimary(NodeId),
    /// An operator wants this replica to stay in its shard.
    ChosenReplica(NodeId),
    /// The former password with this digest is accepted until this Unix time in milliseconds. `None` once it is withdrawn.
    PasswordGrace(String, Option<i64>),
}
