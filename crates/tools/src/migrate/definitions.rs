//! The function libraries and search indexes of a copy. They are read again in each of its last rounds, since no key stands for them.

use super::indexes;
use super::libraries::{self, NamedLibraries};
use super::nodes::primaries;
use super::plan::CheckedMigration;
use redoubt_server::store::search::OwnedCall;
use std::collections::BTreeMap;

/// The definitions that have been copied.
#[derive(Default)]
pub(super) struct CopiedDefinitions {
    libraries: NamedLibraries,
    /// The calls that define each index and its aliases.
    indexes: BTreeMap<String, Vec<OwnedCall>>,
    /// Definitions of indexes that the target has refused.
    pub(super) refused: usize,
}

impl CopiedDefinitions {
    /// Gives each primary of the target the libraries and indexes that are new or have changed, and removes those that are gone.
    pub(super) fn update(&mut self, plan: &CheckedMigration<'_>) -> Result<(), String> {
        let (mut from, mut to) = plan.servers();
        let mut libraries = libraries::read(&mut from)?;
        let deleted = Vec::from_iter(self.libraries.extract_if(.., |name, _| !libraries.contains_key(name)));
        libraries.retain(|name, code| self.libraries.get(name) != Some(code));
        let mut indexes = BTreeMap::new();
        for name in indexes::names(&mut from, plan.options().skips_unknown)? {
            indexes.insert(name.clone(), indexes::definitions(&mut from, &[name])?);
        }
        let dropped =
            Vec::from_iter(self.indexes.extract_if(.., |name, calls| indexes.get(name) != Some(calls)));
        indexes.retain(|name, _| !self.indexes.contains_key(name));
        let (calls, mut targets) = (Vec::from_iter(indexes.values().flatten().cloned()), primaries(&mut to)?);
        for primary in &mut targets {
            // A shard may have lost them together with another, and the target may have refused an index.
            deleted
                .iter()
                .try_for_each(|(name, _)| primary.call_if_present(&["FUNCTION", "DELETE", name]).map(drop))?;
            dropped
                .iter()
                .try_for_each(|(name, _)| primary.call_if_present(&["FT.DROPINDEX", name]).map(drop))?;
        }
        indexes::name_existing(&mut to, &calls)?;
        for primary in &mut targets {
            libraries::load(primary, &libraries)?;
            self.refused += indexes::define(primary, &calls)?;
        }
        self.libraries.extend(libraries);
        self.indexes.extend(indexes);
        Ok(())
    }
}
