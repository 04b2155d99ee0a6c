//! Reads formats 2 and 3. Their state is a `Topology`, so they keep further facts as the
//! names of deleted users. Such a name has a blank, which no real user's has. No other module knows that.
//!
//! | Fact | The name in these formats |
//! |---|---|
//! | a `LoginFact` | its note |
//! | the program that has set `ha-control-format` | `limit ha-control-format <its newest format>` |
//!
//! `v1` reads format 1 as such a state.

use super::v1::V1Record;
use crate::codec::{self, CodecError, NUMBERED, RecordKind, VERSION};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;
use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts, LoginFact, SafetyRules};
use serde::de::DeserializeOwned;
use std::sync::Arc;

const LIMIT: &str = "limit ha-control-format ";
/// Decodes a record of format 1, 2 or 3 as the type that these formats have.
pub(super) fn decode<T: V1Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match codec::decode_as(NUMBERED, T::KIND, bytes) {
        Err(CodecError::Version(VERSION)) => T::decode_v1(bytes),
        outcome => outcome,
    }
}

/// A record of format 4 that may have a form in the earlier formats.
pub(super) trait V3Record: Sized {
    const KIND: RecordKind;

    fn decode_v3(bytes: &[u8]) -> Result<Self, CodecError>;
}

/// Returns the entry that stands for this one, if these formats have one.
fn disguise(entry: &DeploymentEntry) -> Option<TopologyEntry> {
    let (name, exists) = match entry {
        DeploymentEntry::Topology(entry) => return Some(entry.clone()),
        DeploymentEntry::AddLogin(fact) => (fact.to_string(), true),
        DeploymentEntry::RemoveLogin(fact) => (fact.to_string(), false),
        DeploymentEntry::LimitSetter(format) => (format!("{LIMIT}{}", format.0), true),
        _ => return None,
    };
    Some(TopologyEntry::User { name, rules: exists.then(String::new) })
}

/// Returns the entry for which one of these formats stands. A name that would not be written back in the same way stays a user's, as
/// in every release that has applied it.
fn reveal(entry: TopologyEntry) -> DeploymentEntry {
    let TopologyEntry::User { name, rules } = &entry else { return entry.into() };
    let typed = match name.strip_prefix(LIMIT) {
        Some(format) => format.parse().ok().map(ControlFormat).map(DeploymentEntry::LimitSetter),
        None if rules.is_some() => LoginFact::parse(name).map(DeploymentEntry::AddLogin),
        None => LoginFact::parse(name).map(DeploymentEntry::RemoveLogin),
    };
    typed.filter(|typed| disguise(typed).as_ref() == Some(&entry)).unwrap_or_else(|| entry.into())
}

impl V3Record for DeploymentEntry {
    const KIND: RecordKind = RecordKind::Proposal;

    fn decode_v3(bytes: &[u8]) -> Result<DeploymentEntry, CodecError> {
        decode(bytes).map(reveal)
    }
}

impl V3Record for DeploymentFacts {
    const KIND: RecordKind = RecordKind::Facts;

    fn decode_v3(bytes: &[u8]) -> Result<DeploymentFacts, CodecError> {
        let (mut topology, mut facts) = (decode::<Topology>(bytes)?, DeploymentFacts::default());
        topology.users.retain(|name, rules| {
            match reveal(TopologyEntry::User { name: name.clone(), rules: Some(rules.clone()) }) {
                DeploymentEntry::Topology(_) => true,
                typed => facts.apply(&typed, SafetyRules::default()).is_err(),
            }
        });
        facts.topology = Arc::new(topology);
        Ok(facts)
    }
}
